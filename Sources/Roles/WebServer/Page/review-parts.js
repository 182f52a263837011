// What the views of the review share: its words, its decisions, its history and the painted copy.
import { get, newCommand, request, retrying, session } from "./api.js";
import { whenSeen } from "./cases.js";
import { offerUndo, undoCommand } from "./changes.js";
import { $, button, dialog, fill, h, moment, notify, table } from "./dom.js";
import { preview } from "./stack.js";

/**
 * @typedef {"file" | "series" | "device"} Scope
 * @typedef {"none" | "release" | "release_unpainted" | "block"} Verdict
 * @typedef {"none" | "text" | "head" | "document" | "unchecked" | "person"} Reason
 * @typedef {"unchanged" | "painted" | "held" | "blocked"} State
 * @typedef {{box: number[], frame: number, frame_width: number, frame_height: number}} Box
 * @typedef {{scope: Scope, verdict: Verdict, added: Box[], cleared: Box[]}} Decision
 * @typedef {{file_id: string, series_id: string, device_id: string, device: string,
 *   reason: Reason, state: State, remark: string, files: number, series_files: number,
 *   frames: number, width: number, height: number, description: string, date: string,
 *   found: Box[], painted: Box[], decisions: Decision[]}} Picture
 * @typedef {{id?: string, diagnosis?: string, scope?: Scope, verdict?: Verdict, add?: Box[],
 *   clear?: Box[], remove?: Box[], reset?: boolean}} Change
 * @typedef {{command_id: string, person: string, time_milliseconds: number, change: string,
 *   undo: boolean}} PastChange
 * @typedef {{id: string, parameters: URLSearchParams, signal: AbortSignal}} Place
 */

export const PAGE_SIZE = 60;

/** @type {Record<Reason, string>} */
export const REASONS = {
  none: "Nothing found",
  text: "Text in the pixels",
  head: "A head, whose face could be rebuilt",
  document: "A page of text",
  unchecked: "Not checked",
  person: "Changed by a person",
};

/** @type {Record<State, string>} */
export const STATES = {
  held: "Held back",
  painted: "Leaves painted",
  blocked: "Blocked",
  unchanged: "Leaves as it is",
};

/** @type {Record<Verdict, string>} */
const VERDICTS = {
  none: "",
  release: "released",
  release_unpainted: "released unpainted",
  block: "blocked",
};

/**
 * Says what a decision does, or returns an empty text.
 * @param {Decision} decision
 */
export function decisionText({ verdict, added, cleared }) {
  const boxes = (/** @type {Box[]} */ all, /** @type {string} */ verb) =>
    all.length > 0 && `${all.length} ${all.length === 1 ? "box" : "boxes"} ${verb}`;
  return [VERDICTS[verdict], boxes(added, "added"), boxes(cleared, "cleared")]
    .filter(Boolean)
    .join(", ");
}

/** @param {Picture} picture */
export const titleOf = (picture) => picture.description || `File ${picture.file_id.slice(0, 12)}`;

/** @param {{waiting: number}} overview */
export function showCount({ waiting }) {
  Object.assign($("#review-count"), { textContent: waiting.toLocaleString("en"), hidden: !waiting });
}

/** Shows in the navigation how many decisions wait. */
export async function countReview() {
  showCount(await get("review"));
}

/**
 * Carries out a decision, and offers its undo.
 * @param {Change} json
 */
export async function decide(json) {
  const command = newCommand();
  const { changed, change, remark } = await retrying(() =>
    request("POST", `review/decisions?command=${command}`, { json }),
  );
  const more = remark && `; ${remark}`;
  if (!changed) return notify(`Nothing has changed${more}.`);
  const text = `${change[0].toUpperCase()}${change.slice(1)}${more}.`;
  offerUndo(text, () => undo(command), !!remark);
}

/** @param {string} command */
async function undo(command) {
  await undoCommand(command);
  await countReview();
}

/** Shows the latest decisions. A person can take back their own ones. */
export async function showHistory() {
  /** @type {{changes: PastChange[]}} */
  const { changes } = await get("review/history");
  const person = /** @type {{name: string} | null} */ (session.person);
  const rows = changes.map((past) => [
    h("time", moment(past.time_milliseconds)),
    past.person.replace(/-[0-9a-f]{16}$/, ""),
    past.change + (past.undo ? " (undo)" : ""),
    past.person.split("/").pop() === person?.name &&
      button("Undo", () => undo(past.command_id).finally(() => node.close())),
  ]);
  const list = rows.length
    ? table(["Time", "Person", "Decision", ""], rows)
    : h("p.muted", "Nobody has decided anything yet.");
  const close = button("Close", () => node.close(), { autofocus: true });
  const node = dialog("History of the review", list, h("div.row", close));
  node.className = "wide decisions";
  node.scrollTop = 0;
}

/**
 * Returns a button that the given key presses too.
 * @param {string} text
 * @param {string} key
 * @param {() => unknown} onclick
 * @param {object} more
 * @returns {HTMLButtonElement}
 */
export const keyed = (text, key, onclick, more = {}) =>
  button([text, h("kbd", { "aria-hidden": true }, key)], onclick, {
    id: `key-${key}`,
    "aria-keyshortcuts": key,
    ...more,
  });

/**
 * Presses the button of a key. A key that is held down decides only once.
 * @param {KeyboardEvent} event
 */
export function pressKeyed(event) {
  const isTyping = event.target instanceof Element && event.target.matches("input[type=search]");
  if (event.ctrlKey || event.metaKey || event.altKey || isTyping || $("dialog")) return;
  if (event.repeat || !/^[a-z]$/i.test(event.key)) return;
  document.getElementById(`key-${event.key.toUpperCase()}`)?.click();
}

/**
 * @param {Box} box
 * @param {number} frame
 */
export const isIn = (box, frame) => box.frame === 0 || box.frame === frame;

/**
 * Returns the frame to show first: one that has a box of its own, or else the middle one.
 * @param {Picture} picture
 */
export const firstFrame = ({ found, painted, frames }) =>
  [...painted, ...found].find((box) => box.frame > 0)?.frame ?? Math.floor(frames / 2) + 1;

/**
 * Draws a frame with the given boxes painted out.
 * @param {Picture} picture
 * @param {number} frame
 * @param {Box[]} boxes
 * @param {number} size
 * @returns {Promise<HTMLCanvasElement>}
 */
export async function drawn(picture, frame, boxes, size) {
  // Text behind a shutter leaves with the file, so the reviewer must see it.
  const slice = { source: `files/${picture.file_id}`, frame, window: 0 };
  const { bitmap } = await preview(slice, size, true);
  const canvas = h("canvas", { width: bitmap.width, height: bitmap.height });
  const context = canvas.getContext("2d");
  context.drawImage(bitmap, 0, 0);
  context.scale(bitmap.width / picture.width, bitmap.height / picture.height);
  for (const { box } of boxes.filter((one) => isIn(one, frame))) context.fillRect(...box);
  return canvas;
}

/**
 * Returns a small copy as it would leave, with its boxes outlined. It loads when it comes into view.
 * @param {Picture} picture
 * @returns {HTMLElement}
 */
export function smallCopy(picture) {
  const node = h("span.thumbnail", { "aria-busy": true });
  return whenSeen(node, async () => {
    const frame = firstFrame(picture);
    try {
      const canvas = await drawn(picture, frame, picture.painted, 256);
      const context = /** @type {CanvasRenderingContext2D} */ (canvas.getContext("2d"));
      context.strokeStyle = "#f5b041";
      context.lineWidth = picture.width / 200;
      for (const { box } of picture.painted.filter((one) => isIn(one, frame))) {
        context.strokeRect(box[0], box[1], box[2], box[3]);
      }
      fill(node, canvas);
    } catch (error) {
      fill(node, h("span", { title: /** @type {Error} */ (error).message }, "No preview"));
    }
    node.ariaBusy = false;
  });
}
