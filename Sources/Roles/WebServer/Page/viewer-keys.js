// What the keys do in a viewer.

/** @typedef {any} Viewer The class of viewer.js, which has no types. */

/** @type {Record<string, number[]>} */
const ARROWS = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] };
/** @type {Record<string, number[]>} */
const PAN_KEYS = { a: [1, 0], d: [-1, 0], w: [0, 1], s: [0, -1] };

export const KEYS = [
  ["← →", "previous or next case"],
  ["↑ ↓, wheel", "slice"],
  ["Space", "play the series"],
  ["Shift arrows, drag", "window"],
  ["1 2 3 4", "lung, soft tissue, bone, brain"],
  ["+ −, Ctrl wheel", "zoom"],
  ["W A S D, Shift drag", "pan"],
  ["I", "invert"],
  ["R, double click", "reset"],
  ["Enter", "search from this slice, or for the box"],
  ["M", "ruler: arrows move its end, Shift arrows its start, Escape removes it"],
  ["Ctrl Z", "undo the last change of labels, or removal"],
  ["B", "box: arrows move it, Shift arrows resize it, Escape removes it"],
];

/**
 * Returns the function that a key runs, or undefined if the key belongs to the page.
 * @param {KeyboardEvent} event
 * @param {Viewer} viewer
 * @param {string[]} presets The names of the windows for CT.
 * @returns {(() => unknown) | undefined}
 */
export function actionOf({ key, shiftKey }, viewer, presets) {
  const { viewport } = viewer;
  const [x, y] = ARROWS[key] ?? [];
  if (key in ARROWS && viewer.tool === "box" && viewport.box)
    return () => nudge(viewer, x, y, shiftKey);
  if (key in ARROWS && viewer.tool === "ruler" && viewport.ruler)
    return () => moveEnd(viewer, shiftKey ? "from" : "to", x, y);
  if (key in ARROWS && shiftKey) return () => viewport.changeWindow(x / 10, y / 20);
  if (y) return () => viewer.go(viewer.index + y);
  const pan = PAN_KEYS[key.toLowerCase()];
  if (pan) return () => viewport.pan(30 * pan[0], 30 * pan[1]);
  const preset = !viewer.presets.hidden && presets[Number(key) - 1];
  if (preset) return () => viewer.preset(preset);
  return {
    "+": () => viewport.zoom(1.25),
    "=": () => viewport.zoom(1.25),
    "-": () => viewport.zoom(0.8),
    " ": () => viewer.play(!viewer.loop.isPlaying),
    i: () => viewport.invert(),
    r: () => viewer.reset(),
    b: () => startBox(viewer),
    m: () => startRuler(viewer),
    enter: () => viewer.search(),
    escape: () => {
      viewer.clearDrawn();
      viewer.useTool("window");
    },
  }[key.toLowerCase()];
}

/** @param {Viewer} viewer */
function startRuler(viewer) {
  const { viewport } = viewer;
  if (!viewport.picture) return;
  viewer.useTool("ruler");
  viewer.canvas.focus();
  viewer.measure(viewport.at(0.4, 0.5), viewport.at(0.6, 0.5));
}

/**
 * Moves an end of the ruler. A step has three pixels of the page, so zooming makes it finer.
 * @param {Viewer} viewer
 * @param {"from" | "to"} end
 * @param {number} right
 * @param {number} down
 */
function moveEnd(viewer, end, right, down) {
  const { ruler, picture } = viewer.viewport;
  if (!picture) return;
  const step = 3 / viewer.viewport.layout.unit;
  ruler[end] = { x: ruler[end].x + right * step, y: ruler[end].y + down * step };
  viewer.measure(ruler.from, ruler.to);
}

/** @param {Viewer} viewer */
function startBox(viewer) {
  const { viewport } = viewer;
  if (!viewport.picture) return;
  viewer.useTool("box");
  viewer.pointer = null;
  viewport.setBox(viewport.at(0.4, 0.4), viewport.at(0.6, 0.6));
}

/**
 * Moves the box, or its lower right corner.
 * @param {Viewer} viewer
 * @param {number} right
 * @param {number} down
 * @param {boolean} resizes
 */
function nudge({ viewport }, right, down, resizes) {
  const { box, picture } = viewport;
  if (!picture) return;
  const step = Math.ceil(Math.max(viewport.area.width, viewport.area.height) / 50);
  const [dx, dy] = [right * step, down * step];
  viewport.setBox(resizes ? box : { x: box.x + dx, y: box.y + dy }, {
    x: box.x + box.width + dx,
    y: box.y + box.height + dy,
  });
}
