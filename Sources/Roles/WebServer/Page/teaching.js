// Teaching files: the view that an entry of a list keeps, and the export of a list as pages.
import { download } from "./api.js";
import { ask, button, counted, h, notify } from "./dom.js";
import { Viewer } from "./viewer.js";

/**
 * @typedef {{window?: number[] | null, inverted?: boolean, zoom?: number, x?: number, y?: number,
 *   tile?: number, boxes?: number[][]}} View
 * @typedef {{source: string, frame: number}} Slice
 * @typedef {Slice & {kind: string, points: number[]}} Mark
 */

const MAXIMUM_BOXES = 32;

/** @type {(points: number[]) => number[]} */
const boxOf = ([left, top, right, bottom]) =>
  [left, top, right - left, bottom - top].map(Math.round);

/**
 * Returns the boxes of a view as marks of a viewer.
 * @param {Slice} slice
 * @param {View | null | undefined} view
 * @returns {Mark[]}
 */
export const keptMarks = ({ source, frame }, view) =>
  (view?.boxes ?? []).map(([x, y, width, height]) => ({
    kind: "box",
    source,
    frame,
    points: [x, y, x + width, y + height],
  }));

/**
 * Shows the window, the zoom and the pan of a view.
 * @param {any} viewer
 * @param {View} view
 */
export function showView(viewer, { window, inverted = false, zoom = 1, x = 0, y = 0 }) {
  const chosen = window ? { center: window[0], width: window[1] } : null;
  viewer.setView({ window: chosen, isInverted: inverted, zoom, x, y });
}

/**
 * Returns what a viewer shows, as the frame and the view of an entry.
 * @param {any} viewer
 * @returns {{frame: number, view: View}}
 */
export function viewOf(viewer) {
  const { source, tile, window, isInverted: inverted, zoom, x, y } = viewer.view;
  const frame = viewer.view.frame || (viewer.viewport.picture?.frame ?? 0);
  const isHere = (/** @type {Mark | null} */ mark) =>
    mark?.kind === "box" && mark.source === source && (mark.frame || 1) === (frame || 1);
  const all = [...viewer.marks, viewer.drawn].filter(isHere).map(({ points }) => boxOf(points));
  const boxes = [...new Map(all.map((box) => [`${box}`, box])).values()].slice(-MAXIMUM_BOXES);
  const pair = window ? [window.center, window.width] : null;
  return { frame, view: { window: pair, inverted, zoom, x, y, tile, boxes } };
}

/**
 * A small viewer in which a reader arranges the view of an entry. Each drawn box stays.
 * @param {Slice} slice
 * @param {View | null} view
 */
export function viewEditor(slice, view) {
  /** @type {any} */
  const viewer = new Viewer("Saved", null);
  viewer.start({ ...slice, tile: view?.tile });
  showView(viewer, view ?? {});
  viewer.setMarks(keptMarks(slice, view));
  const keepBox = () => {
    if (viewer.drawn?.kind !== "box") return;
    viewer.setMarks([...viewer.marks, viewer.drawn]);
    viewer.clearDrawn();
  };
  const onKey = (/** @type {KeyboardEvent} */ { key }) => key.toLowerCase() === "b" && keepBox();
  viewer.element.addEventListener("pointerdown", keepBox, { capture: true });
  viewer.element.addEventListener("keydown", onKey, { capture: true });
  const clear = () => {
    viewer.setMarks([]);
    viewer.clearDrawn();
  };
  viewer.caption.append(
    h("span", "The list keeps this view, with its boxes."),
    button("Remove the boxes", clear),
  );
  return { element: h("div.teaching-view", viewer.element), read: () => viewOf(viewer) };
}

/** @param {string} list the id of the list */
export function askForPages(list) {
  const notes = h("input", { type: "checkbox" });
  const fields = [
    h(
      "p",
      "A ZIP file with a page for each case, which any browser shows without a server. The " +
        "files' names, dates and reports stay here. Text in pictures is painted out, and heads " +
        "are left out.",
    ),
    h(
      "label.check",
      notes,
      h(
        "span",
        h("b", "My titles and notes have no name and no date"),
        h("p.muted", "Otherwise only those leave that consist of known medical words."),
      ),
    ),
  ];
  /** @type {(signal: AbortSignal, report: (text: string) => void) => Promise<void>} */
  const submit = async (_, report) => {
    report("Checking the pictures");
    const ticket = await download({ list, pages: true, notes: notes.checked });
    const leftOut = [
      ticket.left_out_cases > 0 && counted(ticket.left_out_cases, "case"),
      ticket.left_out_notes > 0 &&
        counted(ticket.left_out_notes, "title or note", "titles or notes"),
    ].filter(Boolean);
    const more = leftOut.length ? ` Left out, to protect patients: ${leftOut.join(" and ")}.` : "";
    notify(`The download has begun.${more}`, leftOut.length > 0);
  };
  ask("Export teaching pages", fields, "Download", submit);
}
