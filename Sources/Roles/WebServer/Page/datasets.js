// Frozen data sets: their list, the card of one, and freezing a selection.
import { request, session } from "./api.js";
import { ask, button, counted, day, field, h, joined, link, notify, state, table } from "./dom.js";
import { sheet } from "./lists.js";

/**
 * @typedef {{train: number, validation: number, test: number}} Parts
 * @typedef {{id: string, name: string, version: number, digest: string, author: string,
 *   frozen_at: string, frozen_cases: number, target: string, pseudonymised: boolean,
 *   filters: string[], deleted: boolean, own: boolean}} Dataset
 * @typedef {{property: string, value: string, further_values: number, cases: Parts}} Count
 * @typedef {{property: string, value: string, auroc: number, predicts: boolean}} Shortcut
 * @typedef {Dataset & {cases: Parts, persons: Parts, files: number, slices: number,
 *   counts: Count[], shortcuts: Shortcut[], warnings: string[], joined_persons: number,
 *   unembedded_cases: number, dropped: number, present_digest: string,
 *   left_out: {cases: number, text: string}[]}} Card
 */

/** @type {(keyof Parts)[]} */
const PARTS = ["train", "validation", "test"];
const PROPERTIES = ["label", "device", "site", "year", "modality"];

/** @param {Parts} parts */
const total = (parts) => parts.train + parts.validation + parts.test;
/** @param {Dataset} set */
const reference = (set) => `${set.name}:${set.version}`;
/** @param {string} text */
const capital = (text) => text[0].toUpperCase() + text.slice(1);

/** @param {{signal: AbortSignal}} view */
export function datasets({ signal }) {
  return sheet("Data sets", "datasets", signal, (/** @type {{datasets: Dataset[]}} */ answer) => {
    const sets = answer.datasets.filter((set) => !set.deleted);
    sets.sort((one, other) => other.frozen_at.localeCompare(one.frozen_at));
    return [
      h("div.heading", h("h1", "Data sets")),
      sets.length
        ? h("div.rows", sets.map(line))
        : state(
            "There is no data set",
            "Select cases in the library, and choose “Freeze”. A set keeps their files and " +
              "labels as they are, and splits the patients for training and testing.",
            h("a.button", { href: "#library" }, "Open the library"),
          ),
    ];
  });
}

/** @param {Dataset} set */
function line(set) {
  return h(
    "a.line",
    { href: link(`dataset/${reference(set)}`) },
    h("b", reference(set)),
    set.pseudonymised && h("span", "pseudonymised"),
    h("span", counted(set.frozen_cases, "case")),
    h("span", h("bdi", set.author)),
    h("span", day(set.frozen_at)),
  );
}

/** @param {{id: string, signal: AbortSignal}} view */
export function dataset({ id, signal }) {
  const path = `datasets/${encodeURIComponent(id.replace(/%3A/i, ":"))}`;
  return sheet("Data set", path, signal, (/** @type {Card} */ card) => [
    h("a.back", { href: "#datasets" }, "← Data sets"),
    h(
      "div.heading",
      h("h1", reference(card)),
      h(
        "div.row",
        button("Copy the citation", () => cite(card)),
        card.own && button("Delete", () => askToDelete(card)),
      ),
    ),
    facts(card),
    card.warnings.map((text) => h("p.ds-warning", `${capital(text)}.`)),
    h("div.ds-parts", PARTS.map((part) => partOf(card, part))),
    h("div.ds-plots", PROPERTIES.map((property) => plot(card, property)), shortcuts(card)),
    omissions(card),
    h(
      "section.ds-section",
      h("h3", "In Python"),
      h("pre", `loader = DataLoader(db.datasets["${reference(card)}"].train, num_workers=4)`),
    ),
  ]);
}

/** @param {Card} card */
function facts(card) {
  const size = joined(
    counted(total(card.cases), "case"),
    counted(total(card.persons), "patient"),
    counted(card.slices, "slice"),
    card.pseudonymised ? "pseudonymised" : "originals, hidden from researchers",
  );
  const rows = [
    ["Contents", size],
    ["Frozen", `${day(card.frozen_at)} by ${card.author}`],
    ["Selection", card.filters.join(", ") || "all cases"],
    ["Digest", h("code", card.digest)],
  ];
  return h("dl.ds-facts", rows.map(([name, value]) => [h("dt", name), h("dd", value)]));
}

/**
 * @param {Card} card
 * @param {keyof Parts} part
 */
function partOf(card, part) {
  return h(
    "div",
    h("h3", h(`i.ds-key.ds-${part}`), part),
    h("b", counted(card.cases[part], "case")),
    h("span.muted", counted(card.persons[part], "patient")),
  );
}

/**
 * A bar for each value, divided by the parts.
 * @param {Card} card
 * @param {string} property
 */
function plot(card, property) {
  const counts = card.counts.filter((count) => count.property === property);
  if (!counts.some((count) => count.value)) return null;
  const most = Math.max(...counts.map((count) => total(count.cases)));
  const rows = counts.map(({ value, further_values: further, cases }) => {
    const text = PARTS.map((part) => `${cases[part]} ${part}`).join(", ");
    const pieces = PARTS.map((part) => {
      const piece = h(`i.ds-${part}`);
      piece.style.width = `${(100 * cases[part]) / most}%`;
      return piece;
    });
    const name = further ? counted(further, "other value") : value || "none";
    return [
      h(value ? "bdi" : "span.muted", { title: name }, name),
      h("div.ds-bar", { role: "img", title: text, "aria-label": text }, pieces),
      h("span.ds-number", total(cases).toLocaleString("en")),
    ];
  });
  const title = property === "label" ? card.target : property;
  return h("section.ds-section", h("h3", `Cases by ${title}`), h("div.ds-plot", rows));
}

/** @param {Card} card */
function shortcuts(card) {
  const labels = [...new Set(card.shortcuts.map((one) => one.value))];
  /** @type {(label: string, property: string) => unknown} */
  const cell = (label, property) => {
    const found = card.shortcuts.find((one) => one.value === label && one.property === property);
    if (!found) return "–";
    const auroc = found.auroc.toFixed(2);
    return found.predicts ? h("b.literal", `${auroc}, predicts`) : auroc;
  };
  const rows = labels.map((label) => [h("bdi", label), cell(label, "device"), cell(label, "site")]);
  return (
    rows.length > 0 &&
    h(
      "section.ds-section",
      h("h3", "Labels without the pictures"),
      table([capital(card.target), "From the device", "From the site"], rows),
      h("p.muted", "AUROC for new patients: 0.5 is chance, and 1 is perfect."),
    )
  );
}

/** @param {Card} card */
function omissions(card) {
  const lines = card.left_out.map((one) => `${counted(one.cases, "case")}: ${one.text}.`);
  const together = counted(card.joined_persons, "patient");
  const plain = counted(card.unembedded_cases, "case");
  return [
    h(
      "section.ds-section",
      h("h3", "Left out"),
      lines.length ? lines.map((text) => h("p", text)) : h("p", "Nothing."),
    ),
    h(
      "section.ds-section",
      h("h3", "Near copies"),
      card.joined_persons > 0
        ? h("p", `${together} stay with others, for a possible copy or a proposed merge.`)
        : h("p", "None was found among different patients."),
      card.unembedded_cases > 0 &&
        h("p.muted", `${plain} had no embedding, so their mirrored or cut copies may be missed.`),
    ),
  ];
}

/** @param {Card} card */
async function cite(card) {
  const text = `${reference(card)}, frozen on ${day(card.frozen_at)}, SHA-256 ${card.digest}`;
  const rest = `; without ${counted(card.dropped, "case")}, SHA-256 ${card.present_digest}`;
  await navigator.clipboard.writeText(text + (card.dropped ? rest : ""));
  notify("The citation is copied.");
}

/** @param {Dataset} set */
function askToDelete(set) {
  const text =
    "Nobody can load it again, and the removed files that only this set has kept will expire. " +
    "A later version forgets its split. This cannot be undone.";
  ask(`Delete ${reference(set)}?`, h("p", text), "Delete", async () => {
    await request("DELETE", `datasets/${reference(set)}`);
    location.hash = "#datasets";
  });
}

/**
 * @param {string} text says how many cases are selected.
 * @param {URLSearchParams | null} filters select the cases, unless people have picked some.
 * @param {(signal: AbortSignal, report: (text: string) => void) => Promise<{id: string}[]>} resolve
 */
export function askToFreeze(text, filters, resolve) {
  const pattern = "[A-Za-z0-9][A-Za-z0-9_.\\-]*";
  const name = h("input", { required: true, maxLength: 64, pattern, placeholder: "such as knee" });
  const target = h("input", { maxLength: 64, placeholder: "diagnosis" });
  const split = h("input", { maxLength: 20, placeholder: "70,15,15" });
  const pseudonymised = h("input", { type: "checkbox" });
  const fields = [
    field("Name, without spaces", name),
    h("div.pair", field("Stratify by the label", target), field("Train, validation, test", split)),
    !session.isResearcher() &&
      h("label.check", pseudonymised, "Pseudonymised, so that researchers can read it"),
    h(
      "p.muted",
      "An existing name gets its next version, in which each patient keeps their part. ",
      "A pseudonymised set stays pseudonymised.",
    ),
  ];
  // A repeated request must not make a second version.
  const id = crypto.randomUUID().replaceAll("-", "");
  /** @type {(signal: AbortSignal, report: (text: string) => void) => Promise<void>} */
  const submit = async (signal, report) => {
    const json = {
      request: id,
      name: name.value,
      target: target.value.trim() || undefined,
      split: split.value.trim() || undefined,
      pseudonymised: pseudonymised.checked,
      cases: filters ? undefined : (await resolve(signal, report)).map((one) => one.id),
    };
    report("Freezing");
    const set = await request("POST", `datasets?${filters ?? ""}`, { json, signal });
    location.hash = link(`dataset/${reference(set)}`);
  };
  ask(`Freeze ${text}`, fields, "Freeze", submit);
}
