// Finds a marked place of one series in another one, by the correlation of its surroundings
// (docs/use/priors.md#keep-a-measurement-and-find-it-in-the-prior).
import { areComparable } from "./levels.js";
import { values } from "./stack.js";

/**
 * @typedef {import("./levels.js").Slice} Slice
 * @typedef {import("./levels.js").Level} Level
 * @typedef {{width: number, height: number, channels: number, display_width: number,
 *   display_height: number, width_millimetres: number, right: string, down: string, unit: string,
 *   slope: number, intercept: number, samples: ArrayLike<number>}} Picture
 * @typedef {{step: number, radius: number, reach: number, depth: number}} Pass
 */

// All lengths are in millimetres. The first pass finds the organ, and the second the place in it.
const PASSES = [
  { step: 4, radius: 44, reach: 96, depth: 16 },
  { step: 1, radius: 16, reach: 8, depth: 6 },
];
const SLICES_OF_PASS = 11;
const LEAST_CORRELATION = 0.7;
// The width of a picture that states no spacing.
const USUAL_WIDTH = 350;
/** @type {Record<string, number[]>} */
const DIRECTIONS = {
  L: [1, 0, 0],
  R: [-1, 0, 0],
  P: [0, 1, 0],
  A: [0, -1, 0],
  H: [0, 0, 1],
  F: [0, 0, -1],
};

// A picture in millimetres from its centre, along the axes of another one.
class Plane {
  /**
   * @param {Picture} picture
   * @param {Picture} like
   */
  constructor(picture, like) {
    this.picture = picture;
    this.pixels = picture.display_width / (picture.width_millimetres || USUAL_WIDTH);
    const [own, other] = [picture, like].map(({ right, down }) =>
      [right, down].map((letters) => DIRECTIONS[letters[0]] ?? [0, 0, 0]),
    );
    // A patient who lay prone or on the side appears turned.
    const turn = own.flatMap((one) =>
      other.map((axis) => one.reduce((sum, part, at) => sum + part * axis[at], 0)),
    );
    this.turn = turn[0] * turn[3] === turn[1] * turn[2] ? [1, 0, 0, 1] : turn;
  }

  /** @param {number[]} point */
  displayed([u, v]) {
    const { picture, pixels, turn } = this;
    return [
      picture.display_width / 2 + pixels * (turn[0] * u + turn[1] * v),
      picture.display_height / 2 + pixels * (turn[2] * u + turn[3] * v),
    ];
  }

  /**
   * The means of the cells of a square, row by row. It has `cells` on each side of its centre.
   * @param {number[]} centre
   * @param {number} cells
   * @param {number} step
   */
  square([u, v], cells, step) {
    const { width, height, channels, samples, slope, intercept, unit } = this.picture;
    const side = 2 * cells + 1;
    const means = new Float32Array(side * side);
    for (let at = 0; at < means.length; at++) {
      for (const part of [0, 1, 2, 3]) {
        const [x, y] = this.displayed([
          u + step * ((at % side) - cells + (part & 1) / 2 - 0.25),
          v + step * (Math.floor(at / side) - cells + (part >> 1) / 2 - 0.25),
        ]);
        const column = inside((x * width) / this.picture.display_width, width);
        const row = inside((y * height) / this.picture.display_height, height);
        const value = samples[(row * width + column) * channels] * slope + intercept;
        // Padding and metal would outweigh the tissue.
        means[at] += unit === "HU" ? Math.min(Math.max(value, -1000), 500) : value;
      }
    }
    return means;
  }
}

/**
 * @param {number} at
 * @param {number} size
 */
const inside = (at, size) => Math.min(Math.max(Math.floor(at), 0), size - 1);

/**
 * Returns the shift in cells at which a square correlates best with the middle of a larger one.
 * @param {Float32Array} pattern
 * @param {Float32Array} area
 */
function bestShift(pattern, area) {
  const [side, wide] = [pattern, area].map(({ length }) => Math.sqrt(length));
  const mean = pattern.reduce((sum, one) => sum + one) / pattern.length;
  const centred = pattern.map((one) => one - mean);
  const power = centred.reduce((sum, one) => sum + one * one, 0);
  const reach = (wide - side) / 2;
  let best = { score: -1, shift: [0, 0] };
  for (let top = 0; top <= 2 * reach; top++) {
    for (let left = 0; left <= 2 * reach; left++) {
      let [sum, squares, product] = [0, 0, 0];
      for (let row = 0; row < side; row++) {
        for (let column = 0, at = (top + row) * wide + left; column < side; column++, at++) {
          sum += area[at];
          squares += area[at] * area[at];
          product += area[at] * centred[row * side + column];
        }
      }
      const spread = power * (squares - (sum * sum) / pattern.length);
      const score = spread > 1e-6 ? product / Math.sqrt(spread) : -1;
      if (score > best.score) best = { score, shift: [left - reach, top - reach] };
    }
  }
  return best;
}

/**
 * Returns some of the slices within a depth around one, in its volume.
 * @param {Slice[]} slices
 * @param {number} index
 * @param {number} depth
 */
function around(slices, index, depth) {
  const { place } = slices[index];
  /** @param {number} at */
  const isNear = (at) => {
    const other = slices[at]?.place;
    if (!place || !other || !areComparable(place, other)) return false;
    return Math.abs(other.millimetres - place.millimetres) <= depth;
  };
  let [first, last] = [index, index];
  while (isNear(first - 1)) first--;
  while (isNear(last + 1)) last++;
  const stride = Math.ceil((last - first + 1) / SLICES_OF_PASS);
  const all = Array.from({ length: last - first + 1 }, (_, at) => first + at);
  return all.filter((at) => (at - index) % stride === 0);
}

/**
 * Returns the slice and the box that show a mark's place, or null if nothing is alike enough.
 * @param {{source: string, frame: number, points: number[]}} mark
 * @param {Slice[]} slices of the other series
 * @param {number} index of the slice at the mark's level
 */
export async function findPlace({ source, frame, points }, slices, index) {
  /** @type {Picture} */
  const picture = await values({ source, frame });
  const marked = new Plane(picture, picture);
  const [x0, y0, x1, y1] = points;
  const centre = [x0 + x1 - picture.display_width, y0 + y1 - picture.display_height].map(
    (twice) => twice / 2 / marked.pixels,
  );
  const half = Math.max(8, Math.hypot(x1 - x0, y1 - y0) / 2 / marked.pixels);
  let found = { index, centre, plane: marked };
  for (const [number, { step, radius, reach, depth }] of PASSES.entries()) {
    const cells = radius / step;
    const pattern = marked.square(centre, cells, step);
    const start = found.centre;
    const tried = around(slices, found.index, depth).map(async (at) => {
      const plane = new Plane(await values(slices[at]), picture);
      const { score, shift } = bestShift(pattern, plane.square(start, cells + reach / step, step));
      const moved = start.map((one, axis) => one + step * shift[axis]);
      return { score, index: at, centre: moved, plane };
    });
    const [best] = (await Promise.all(tried)).sort((one, other) => other.score - one.score);
    // A lesion that has grown or gone fails the second pass, and its organ still gives the place.
    if (best.score >= LEAST_CORRELATION) found = best;
    else if (number === 0) return null;
  }
  const [x, y] = found.plane.displayed(found.centre);
  const { display_width: width, display_height: height } = found.plane.picture;
  if (x < 0 || y < 0 || x > width || y > height) return null;
  const side = (half + 4) * found.plane.pixels;
  const [left, top] = [inside(x - side, width), inside(y - side, height)];
  const box = [left, top, inside(x + side, width) - left, inside(y + side, height) - top];
  return { index: found.index, box };
}
