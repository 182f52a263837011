// Plays slices as a loop, at the times that their file states.

// The time of a slice whose file states none.
const USUAL_MILLISECONDS = 100;
// A longer delay is not made up for: the page was hidden, or a slice had to be fetched.
const LONGEST_DELAY = 100;

export class Player {
  /**
   * @param {() => number | null} duration Returns the milliseconds of the shown slice, 0 if its
   *   file states none, or null while it is loading.
   * @param {(steps: number) => void} advance
   */
  constructor(duration, advance) {
    this.duration = duration;
    this.advance = advance;
    /** @type {number | null} */
    this.request = null;
    // The moment at which the shown slice was due.
    this.since = 0;
  }

  get isPlaying() {
    return this.request !== null;
  }

  start() {
    this.stop();
    this.since = performance.now();
    this.wait();
  }

  stop() {
    if (this.request !== null) cancelAnimationFrame(this.request);
    this.request = null;
  }

  wait() {
    this.request = requestAnimationFrame((now) => {
      this.wait();
      this.tick(now);
    });
  }

  // Counting from the due moment keeps the rate, although the screen has a rate of its own. A loop
  // that is faster than the screen skips frames.
  /** @param {number} now */
  tick(now) {
    const stated = this.duration();
    if (stated === null) {
      this.since = now;
      return;
    }
    const each = stated || USUAL_MILLISECONDS;
    if (now - this.since > each + LONGEST_DELAY) this.since = now - each;
    const steps = Math.floor((now - this.since) / each);
    if (steps < 1) return;
    this.since += steps * each;
    this.advance(steps);
  }
}
