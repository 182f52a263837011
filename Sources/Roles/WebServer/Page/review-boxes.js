// The boxes on the original of a picture: drawing and deleting them, by pointer or by keyboard.
import { fill, h } from "./dom.js";
import { isIn } from "./review-parts.js";

/**
 * @typedef {import("./review-parts.js").Box} Box
 * @typedef {import("./review-parts.js").Picture} Picture
 * @typedef {import("./review-parts.js").Scope} Scope
 * @typedef {{kind: "found" | "added" | "cleared", box: Box, scope?: Scope}} Mark
 */

const SMALLEST_SIDE = 3;
const KINDS = { found: "Found text", added: "Added box", cleared: "Text that stays readable" };
/** @type {Record<string, number[]>} */
const ARROWS = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] };

/** @type {(value: number, least: number, most: number) => number} */
const within = (value, least, most) => Math.max(least, Math.min(Math.round(value), most));

/** @type {(outer: Box, inner: Box) => boolean} */
const covers = ({ box: outer, frame }, { box: inner, frame: own }) =>
  (frame === 0 || frame === own) &&
  [0, 1].every(
    (at) => outer[at] <= inner[at] && outer[at] + outer[at + 2] >= inner[at] + inner[at + 2],
  );

/**
 * Returns the boxes that a person can delete in a frame.
 * @param {Picture} picture
 * @param {number} frame
 * @returns {Mark[]}
 */
function marksOf({ found, painted, decisions, width, height }, frame) {
  const key = (/** @type {Box} */ { box, frame }) => `${box} ${frame}`;
  const isPainted = new Set(painted.map(key));
  const fits = (/** @type {Box} */ box) => box.frame_width === width && box.frame_height === height;
  /** @type {Mark[]} */
  const marks = [];
  for (const { scope, added, cleared } of decisions) {
    for (const box of cleared.filter(fits)) marks.push({ kind: "cleared", box, scope });
    for (const box of added) marks.push({ kind: "added", box, scope });
  }
  const texts = found.filter((box) => isPainted.has(key(box)) && isIn(box, frame));
  // The removal of a box also removes those within it, so these need no marks of their own.
  const isOuter = (/** @type {Box} */ box) =>
    !texts.some((other) => covers(other, box) && !covers(box, other));
  for (const box of texts.filter(isOuter)) marks.push({ kind: "found", box });
  return marks.filter(({ box }) => isIn(box, frame));
}

/**
 * Places an element over its part of the frame.
 * @param {HTMLElement} node
 * @param {Pick<Box, "box" | "frame_width" | "frame_height">} place
 */
function placed(node, { box: [x, y, width, height], frame_width: across, frame_height: down }) {
  const share = (/** @type {number} */ part) => `${100 * part}%`;
  Object.assign(node.style, { left: share(x / across), top: share(y / down) });
  Object.assign(node.style, { width: share(width / across), height: share(height / down) });
  return node;
}

/** The layer of boxes above the original. */
export class BoxLayer {
  /**
   * @param {Picture} picture
   * @param {(box: number[]) => void} onAdd
   * @param {(mark: Mark) => void} onDelete
   * @param {(text: string) => void} onHint says what the keys do now
   */
  constructor(picture, onAdd, onDelete, onHint) {
    this.picture = picture;
    this.onAdd = onAdd;
    this.onDelete = onDelete;
    this.onHint = onHint;
    /** @type {Mark | null} */
    this.selected = null;
    /** @type {HTMLElement} */
    this.element = h("div.boxes", { onpointerdown: this.drag.bind(this) });
  }

  /** @param {number} frame */
  show(frame) {
    this.selected = null;
    fill(this.element, marksOf(this.picture, frame).map(this.markButton, this));
  }

  /** @param {Mark} mark */
  markButton(mark) {
    const [x, y, width, height] = mark.box.box;
    const owner = mark.scope && mark.scope !== "file" ? ` of the ${mark.scope}` : "";
    const name = `${KINDS[mark.kind]}${owner}, ${width} × ${height} at ${x}, ${y}`;
    const effect = mark.kind === "cleared" ? "paints it again" : "removes it";
    const node = h(`button.box.is-${mark.kind}`, { type: "button", title: name });
    node.ariaLabel = name;
    node.onfocus = () => {
      this.selected = mark;
      for (const other of this.element.children) other.classList.toggle("chosen", other === node);
      this.onHint(`${name}. Delete ${effect}.`);
    };
    node.onkeydown = (/** @type {KeyboardEvent} */ { key, repeat }) => {
      if (["Delete", "Backspace"].includes(key) && !repeat) this.onDelete(mark);
    };
    return placed(node, mark.box);
  }

  /**
   * @param {HTMLElement} node
   * @param {number[]} box
   */
  place(node, box) {
    const { width, height } = this.picture;
    placed(node, { box, frame_width: width, frame_height: height });
  }

  /** Begins a box that the arrow keys move and resize. */
  begin() {
    const { width, height } = this.picture;
    let box = [0, 0, Math.ceil(width / 4), Math.ceil(height / 12)];
    const node = h("button.box.draft", { type: "button", "aria-label": "New box" });
    const update = () => {
      this.place(node, box);
      this.onHint(
        `New box, ${box[2]} × ${box[3]} at ${box[0]}, ${box[1]}. Arrows move it, with Shift they ` +
          "resize it, with Ctrl by one pixel. Enter saves it, and Escape cancels.",
      );
    };
    node.onkeydown = (/** @type {KeyboardEvent} */ event) => {
      if (event.key === "Escape") document.getElementById("key-B")?.focus();
      if (!ARROWS[event.key]) return;
      event.preventDefault();
      const step = event.ctrlKey ? 1 : Math.ceil(Math.max(width, height) / 50);
      const [right, down] = ARROWS[event.key].map((sign) => sign * step);
      const [x, y, across, high] = box;
      box = event.shiftKey
        ? [x, y, within(across + right, 1, width - x), within(high + down, 1, height - y)]
        : [within(x + right, 0, width - across), within(y + down, 0, height - high), across, high];
      update();
    };
    node.onclick = () => this.onAdd(box);
    node.onblur = () => {
      node.hidden = true;
      this.onHint("");
    };
    this.element.append(node);
    node.focus();
    update();
  }

  /** @param {PointerEvent} start */
  drag(start) {
    if (start.button !== 0) return;
    const { width, height } = this.picture;
    const area = this.element.getBoundingClientRect();
    const point = (/** @type {PointerEvent} */ event) => [
      within(((event.clientX - area.left) / area.width) * width, 0, width),
      within(((event.clientY - area.top) / area.height) * height, 0, height),
    ];
    const [left, top] = point(start);
    const node = h("span.box.draft", { hidden: true });
    const ended = new AbortController();
    const { signal } = ended;
    let box = [left, top, 0, 0];
    const move = (/** @type {PointerEvent} */ event) => {
      const [x, y] = point(event);
      box = [Math.min(x, left), Math.min(y, top), Math.abs(x - left), Math.abs(y - top)];
      // A click on a box moves the pointer a little too.
      const distance = Math.hypot(event.clientX - start.clientX, event.clientY - start.clientY);
      node.hidden = distance < 2 * SMALLEST_SIDE || Math.min(box[2], box[3]) < SMALLEST_SIDE;
      this.place(node, box);
    };
    const end = (/** @type {PointerEvent} */ event) => {
      ended.abort();
      node.remove();
      if (event.type === "pointerup" && !node.hidden) this.onAdd(box);
    };
    this.element.append(node);
    addEventListener("pointermove", move, { signal });
    addEventListener("pointerup", end, { signal });
    addEventListener("pointercancel", end, { signal });
  }
}
