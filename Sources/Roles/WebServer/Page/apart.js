// The cases that a search by words lists below its matches. They cannot be selected, so no label,
// list or export gets them.
import { card, patient, studyDate } from "./cases.js";
import { button, changed, counted, h, joined, link } from "./dom.js";

/**
 * @typedef {"suspected" | "unknown" | "related"} Reason
 * @typedef {{id: string, study_id: string, width: number, date: string, pseudonymised: boolean,
 *   reason: Reason}} Case
 * @typedef {{suspected: number, unknown: number, unembedded: number, has_sentence_model: boolean,
 *   cases: Case[]}} Apart
 */

/** @type {[Reason, string, string][]} */
const REASONS = [
  ["suspected", "Only suspected", "The report calls it possible, or tells of it in the past."],
  ["unknown", "In another language", "No word list knows the language, so it may deny the words."],
  [
    "related",
    "Related by meaning",
    "A sentence model finds these clauses similar. Read them: they may mean something else.",
  ],
];

/**
 * @param {Apart} apart
 * @param {Reason} reason
 */
const casesOf = (apart, reason) => apart.cases.filter((found) => found.reason === reason);

/** @param {Case} found */
function tile(found) {
  const view = found.width > 0 ? `case/${found.id}` : `study/${found.study_id || found.id}`;
  return h(
    "section.study",
    h("div.about", h("p", patient(found) || "Unknown patient"), h("p.muted", studyDate(found))),
    h("div.tiles", h("div.tile", card(found, link(view), { isInStudy: true }))),
  );
}

/**
 * Returns a section for each reason.
 * @param {Apart} apart
 * @param {URLSearchParams} parameters those of the library's address
 */
export function apartSections(apart, parameters) {
  const sections = REASONS.map(([reason, title, meaning]) => {
    const cases = casesOf(apart, reason);
    const href = link("library", changed(parameters, { verdict: reason }));
    const all = reason !== "related" && h("a", { href }, `List ${counted(apart[reason], "case")}`);
    return (
      cases.length > 0 &&
      h(
        "section.apart",
        { id: `apart-${reason}`, tabindex: -1 },
        h("div.heading", h("h2", title), h("span.muted.gap", meaning), all),
        h("div.grid", cases.map(tile)),
      )
    );
  });
  const gap = `Not compared by meaning: ${counted(apart.unembedded, "case")}.`;
  return [sections, apart.unembedded > 0 && h("p.muted", gap)];
}

/**
 * Returns the line above the matches that leads to the sections, which may be far below.
 * @param {Apart} apart
 */
export function apartLinks(apart) {
  const links = REASONS.filter(([reason]) => casesOf(apart, reason).length > 0).map(
    ([reason, title]) => {
      const count = reason === "related" ? casesOf(apart, reason).length : apart[reason];
      const show = () => document.getElementById(`apart-${reason}`)?.focus();
      return button(joined(title, count.toLocaleString("en")), show, { id: `to-${reason}` });
    },
  );
  return links.length > 0 && [h("span.muted", "Listed apart:"), links];
}
