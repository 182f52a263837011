// The measurements and boxes that are kept with a case. They are labels of its files
// (docs/formats/labels.md#keys-with-a-meaning).
import { get, request, session } from "./api.js";
import { offerUndo, undoCommand } from "./changes.js";
import { ask, field, h, notify } from "./dom.js";

/**
 * @typedef {{key: string, value: string, frame?: number, box?: number[], level?: string}} Label
 * @typedef {{kind: string, source: string, frame: number, points: number[], text: string}} Drawn
 * @typedef {Drawn & {label: Label}} Mark
 * @typedef {{id: string, labels?: Label[]}} File
 */

const KEY = "measurement";
const RULER = /^(.*) from ([\d.]+),([\d.]+) to ([\d.]+),([\d.]+)$/s;

/**
 * Returns the marks of a series. A label that names only a frame has no points.
 * @param {File[]} files
 * @returns {Mark[]}
 */
export function marksOf(files) {
  return files.flatMap(({ id, labels = [] }) =>
    labels.flatMap((label) => {
      const { key, value, frame = 0, box } = label;
      const place = { label, source: `files/${id}`, frame };
      const text = key === KEY ? value : `${key} ${value}`;
      const [, name, ...ends] = (key === KEY && value.match(RULER)) || [];
      if (name) return [{ ...place, kind: "ruler", points: ends.map(Number), text: name }];
      if (!box) return frame ? [{ ...place, kind: "frame", points: [], text }] : [];
      const [x, y, width, height] = box;
      return [{ ...place, kind: "box", points: [x, y, x + width, y + height], text }];
    }),
  );
}

/** @param {Mark[]} marks */
export const drawable = (marks) => marks.filter(({ points }) => points.length > 0);

/** @param {number[]} corners */
export const boxOf = ([x0, y0, x1, y1]) => [x0, y0, x1 - x0, y1 - y0];

/** @param {{own: boolean}} found */
export const mayKeep = (found) => found.own && session.has("uploader");

/**
 * Changes the values of one key of a file.
 * @param {string} source
 * @param {string} key
 * @param {(present: Label[]) => Label[]} change
 * @param {string} done
 */
async function rewrite(source, key, change, done) {
  const id = source.split("/")[1];
  /** @type {File[]} */
  const files = (await get(`cases/${id}`)).files;
  // A change replaces all values of its key, so it repeats those that the file has now.
  const present = files.find((file) => file.id === id)?.labels ?? [];
  const labels = change(present.filter((label) => label.key === key)).map((label) => ({
    ...label,
    level: undefined,
  }));
  const json = { changes: [{ id, labels: labels.length ? labels : [{ key, value: "" }] }] };
  const answer = await request("PATCH", "labels?verbatim=true", { json });
  if (answer.results[0].problem) throw new Error(answer.results[0].problem.detail);
  offerUndo(done, () => undoCommand(answer.command_id));
}

/**
 * Asks for a name, and keeps the reader's ruler or box with the case.
 * @param {{drawn: Drawn | null, clearDrawn: () => void}} viewer
 * @param {{own: boolean}} found
 * @param {() => Promise<unknown>} onChange
 */
export function askToKeep(viewer, found, onChange) {
  const { drawn } = viewer;
  if (!drawn) return notify("First draw a ruler or a box.");
  if (!mayKeep(found))
    return notify("Keeping a mark needs the role uploader at the site of the case.", true);
  const { kind, source, frame, points, text } = drawn;
  const name = h("input", { maxLength: 200, autofocus: true, placeholder: "for example nodule" });
  const title = kind === "ruler" ? `Keep the measurement of ${text}` : "Keep the box";
  ask(title, [field("Name (optional)", name)], "Keep", async () => {
    const [x0, y0, x1, y1] = points.map((at) => Math.max(0, +at.toFixed(2)));
    const typed = name.value.trim();
    const value = `${typed && `${typed}: `}${text} from ${x0},${y0} to ${x1},${y1}`;
    const label =
      kind === "ruler"
        ? { key: KEY, value, frame }
        : { key: KEY, value: typed || "box", frame, box: boxOf(points.map(Math.round)) };
    await rewrite(source, KEY, (present) => [...present, label], "It is kept with the case.");
    viewer.clearDrawn();
    await onChange();
  });
}

/** @param {Mark} mark */
export async function remove({ source, label }) {
  /** @param {Label} one */
  const name = ({ value, frame, box }) => JSON.stringify([value, frame, box]);
  /** @param {Label[]} present */
  const others = (present) => present.filter((one) => name(one) !== name(label));
  await rewrite(source, label.key, others, "The mark is removed.");
}
