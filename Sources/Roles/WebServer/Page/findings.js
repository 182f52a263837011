// The findings that the search learns from reports: their cards, their words, and saving one.
import { get, request, session } from "./api.js";
import { ask, button, counted, field, h, link, notify, sentences, table } from "./dom.js";
import { sheet } from "./lists.js";

/**
 * @typedef {{name: string, text: string, author: string, source: string, off: boolean}} Finding
 * @typedef {{name: string, present: number, absent: number, unknown: number,
 *   auroc: number | null, auroc_without: number | null, used: boolean, obstacle: string,
 *   campaign: string}} Status
 * @typedef {{kind: string, patients: number, obstacle: string, findings: Status[]}} Card
 * @typedef {{cards: Card[], learning: boolean, obstacle: string}} Learned
 * @typedef {{kind: string, plausible: string[], used: string[], caution: string}} Groups
 */

const REFRESH_MILLISECONDS = 3000;
const TITLES = ["Finding", "With", "Without", "Unknown", "Pictures", "Device alone", "Used"];

/** @param {Status} one */
function statusRow(one) {
  const source = one.campaign && `, from the campaign ${one.campaign}`;
  return [
    h("bdi", one.name),
    ...[one.present, one.absent, one.unknown].map((count) => count.toLocaleString("en")),
    ...[one.auroc, one.auroc_without].map((auroc) => auroc?.toFixed(2) ?? "–"),
    one.used ? h("b.good", `Yes${source}`) : h("span.muted", `No: ${one.obstacle}`),
  ];
}

/** @param {Card} card */
function cardOf({ kind, patients, obstacle, findings }) {
  const title = h("b", kind[0].toUpperCase() + kind.slice(1));
  if (obstacle) return h("p", title, `: ${obstacle}.`);
  const used = findings.filter((one) => one.used);
  const rows = [...used, ...findings.filter((one) => !one.used && one.present > 0)];
  const unseen = findings.filter((one) => one.present === 0).map((one) => one.name);
  const about = `${counted(patients, "patient")}; ${used.length} of ${findings.length} used`;
  return h(
    "section.findings",
    h("p", title, h("span.muted", ` · ${about}`)),
    rows.length > 0 && table(TITLES, rows.map(statusRow)),
    unseen.length > 0 && h("p.muted", `No report affirms: ${unseen.join(", ")}.`),
  );
}

/** @param {Learned} learned */
function cards({ cards, learning, obstacle }) {
  return [
    learning && h("p.muted", { role: "status" }, "Recent changes are not learned yet."),
    obstacle && h("p.muted", `Not learned: ${obstacle}.`),
    cards.map(cardOf),
    cards.length > 0 &&
      h(
        "p.muted",
        "The counts are patients; a suspicion is unknown. “Pictures” says how well they predict " +
          "the finding for new patients of one device, projection and site. “Device alone” says " +
          "how well these three do. 0.5 is chance, and 1 is perfect (AUROC).",
      ),
  ];
}

/**
 * The section of Health.
 * @param {Learned} learned
 */
export const findingSection = (learned) => [
  h("h2", "Findings from reports"),
  cards(learned),
  session.has("reader") && h("p", h("a", { href: "#findings" }, "Add or change findings")),
];

/**
 * Asks for the name and the words of a finding, and saves it.
 * @param {{name?: string, text?: string}} known
 * @param {() => unknown} onSaved
 */
function askToSave({ name = "", text = "" }, onSaved) {
  const title = h("input", { value: name, required: true, maxLength: 60, readOnly: !!name });
  const words = h("textarea", { value: text, required: true, maxLength: 400, rows: 3 });
  const advice =
    "The search learns it for all readers, from the reports that affirm these words. Join other " +
    "wordings with “or”. It is offered only if the pictures predict it.";
  const fields = [field("Name", title), field("Words", words), h("p.muted", advice)];
  ask(name ? "Change the finding" : "Save as a finding", fields, "Save", async () => {
    const json = { name: title.value.trim(), text: words.value.trim() };
    /** @type {{findings: Finding[]}} */
    const { findings } = await get("findings");
    const stored = json.name.toLowerCase().replace(/[\s_]+/g, " ");
    if (!name && findings.some((one) => one.name === stored && !one.off))
      throw new Error("A finding has this name already. Choose another one.");
    await request("PATCH", "findings", { json });
    await onSaved();
  });
}

/**
 * The library's button that saves the searched words, or nothing if there are none.
 * @param {URLSearchParams} filters
 */
export function saveAsFinding(filters) {
  const text = [filters.get("find"), filters.get("text")].filter(Boolean).join(", ");
  const onSaved = () =>
    notify("The finding is saved.", false, h("a", { href: "#findings" }, "See how well it works"));
  return (
    text !== "" &&
    session.has("reader") &&
    button("Save as a finding…", () => askToSave({ text }, onSaved), { id: "save-finding" })
  );
}

/**
 * @param {Finding} finding
 * @param {boolean} hasStarter
 * @param {() => unknown} load
 */
function findingRow(finding, hasStarter, load) {
  const { name, text, source, author, off } = finding;
  const change = async (/** @type {object} */ action) => {
    await request("PATCH", "findings", { json: { name, ...action } });
    await load();
  };
  const verb = hasStarter ? "Switch off" : "Delete";
  const remove = () =>
    ask(`${verb} “${name}”?`, h("p", "No reader's search will offer it any more."), verb, () =>
      change({ delete: true }),
    );
  const restore = () => change({ restore: true }).catch((error) => notify(sentences(error), true));
  const mayChange = !hasStarter || session.has("uploader");
  return [
    h("bdi", name),
    off ? h("span.muted", "Switched off") : h("a", { href: link("library", { text }) }, text),
    h("span.muted", source || author),
    mayChange &&
      h(
        "div.row",
        !off && button("Change…", () => askToSave(finding, load)),
        !off && button(`${verb}…`, remove),
        hasStarter && !source && button("Restore", restore),
      ),
  ];
}

/** @param {{signal: AbortSignal}} place */
export function findings({ signal }) {
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  let timer;
  /**
   * @param {Learned & {findings: (Finding & {listed: boolean})[]}} state
   * @param {() => unknown} load
   */
  function draw(state, load) {
    clearTimeout(timer);
    if (state.learning) timer = setTimeout(() => signal.aborted || load(), REFRESH_MILLISECONDS);
    const add = button("Add a finding…", () => askToSave({}, load), { className: "primary" });
    const rows = state.findings.map((one) => findingRow(one, one.listed, load));
    return h(
      "div.health",
      h("div.heading", h("h1", "Findings from reports"), add),
      cards(state),
      h("h2", "Their words"),
      h("div.wordings", table(["Finding", "A report must affirm", "From", ""], rows)),
    );
  }
  return sheet("Findings", "findings", signal, draw);
}

/**
 * The note below a list that is grouped by findings.
 * @param {Groups} groups
 */
export const groupNote = ({ used, caution }) => [
  "Grouped by the findings in the cases' reports; the number of cases in a group is no vote. ",
  h("b", caution),
  ` The search knows only: ${used.join(", ")}.`,
];

/** Whether the search offers any finding. */
export async function offersFindings() {
  /** @type {Learned | null} */
  const learned = session.has("reader") ? await get("findings").catch(() => null) : null;
  return learned?.cards.some((card) => card.findings.some((one) => one.used)) ?? false;
}
