// Who is who: the doubtful patients and studies on which staff decide, and the move of a study.
import { get, newCommand, request, retrying, session } from "./api.js";
import { patientName } from "./cases.js";
import { offerUndo, undoCommand } from "./changes.js";
import { $, ask, button, counted, field, fill, h, joined, link, notify } from "./dom.js";
import { reload, sentences, state } from "./dom.js";
import { sheet } from "./lists.js";

/**
 * @typedef {{patient: string, issuer: string, patient_name: string, birth_date: string,
 *   sex: string, confirmed?: boolean}} Alias
 * @typedef {{study_id: string, date: string, description: string, modalities: string[],
 *   files: number, stated: Alias}} Study
 * @typedef {Alias & {patient_id: string, aliases: Alias[], studies: Study[]}} Patient
 * @typedef {{text: string, patients: Patient[], merge: string[], split: string[],
 *   announced: Alias[]}} Doubt
 * @typedef {"confirm" | "accept" | "reject"} Answer
 * @typedef {{reason: string, text: string, advice: string, study_id: string,
 *   other_study_id: string, patients: Patient[], waiting: string[], answers: Answer[]}} StudyDoubt
 * @typedef {{doubts: Doubt[], studies: StudyDoubt[], more: boolean, withheld: number}} Doubts
 * @typedef {{title: Node | string, aliases: Alias[], studies: Study[]}} Side
 * @typedef {{act: "merge" | "split" | "move" | Answer, subjects: string[], to?: string}} Change
 * @typedef {Alias & {study_id: string, patient_id: string, site: string, own: boolean}} Case
 */

const LISTED_PATIENTS = 100;
const SHOWN_STUDIES = 6;
const OFFERED_PATIENTS = 6;
const TYPING_PAUSE_MILLISECONDS = 250;
const SEPARATORS = /([^\p{L}\p{N}]+)/u;

/** @type {Record<Answer, [string, string]>} */
const ANSWERS = {
  confirm: ["The study is right", "C"],
  accept: ["It belongs to the study", "A"],
  reject: ["It does not belong", "R"],
};

/** @type {[string, string][]} */
const PAIR_ANSWERS = [
  ["One person", "O"],
  ["Different people", "D"],
];

/** @type {[string, string][]} */
const CHANGE_ANSWERS = [
  ["Accept", "A"],
  ["Reject", "R"],
];

/** @param {Alias} alias */
const birthDate = (alias) => alias.birth_date.replace(/^(\d{4})(\d\d)(\d\d)$/, "$1-$2-$3");

/** @type {[string, (alias: Alias) => string][]} */
const TRAITS = [
  ["Name", patientName],
  ["Born", birthDate],
  ["Sex", (alias) => alias.sex],
  ["Patient ID", (alias) => alias.patient],
  ["Issuer", (alias) => alias.issuer],
];

/** @param {Alias} alias */
const describe = (alias) =>
  joined(
    patientName(alias) || "No name",
    alias.birth_date && `born ${birthDate(alias)}`,
    alias.sex,
    alias.patient && `ID ${alias.patient}${alias.issuer ? ` of ${alias.issuer}` : ""}`,
  );

/** @param {Doubts} answer */
function showCount({ doubts, studies, more }) {
  const all = doubts.length + studies.length;
  const count = all ? `${all}${more ? "+" : ""}` : "";
  Object.assign($("#doubt-count"), { textContent: count, hidden: !count });
}

/** Shows in the navigation how many decisions wait. */
export async function countDoubts() {
  showCount(await get(`doubts?studies=false&limit=${LISTED_PATIENTS}`));
}

/**
 * Carries out a decision, and offers its undo.
 * @param {Change} json
 */
async function decide(json) {
  const command = newCommand();
  const answer = await retrying(() =>
    request("POST", `patients/changes?command=${command}`, { json }),
  );
  if (!answer.changed) return notify("Nothing has changed. Someone has decided this already.");
  const remark = answer.remark && `; ${answer.remark}`;
  const text = `${answer.text} Saved as the command ${command.slice(0, 12)}${remark}.`;
  offerUndo(text, () => undoCommand(command));
}

/**
 * Returns the two people whom a doubt compares.
 * @param {Doubt} doubt
 * @returns {Side[]}
 */
function sidesOf({ patients, split, announced }) {
  const stored = patients.map(({ patient_id: id, aliases, studies }) => ({
    title: h("a", { href: link(`patient/${id}`) }, `Patient ${id.slice(0, 12)}`),
    aliases: aliases.filter(({ confirmed }) => confirmed),
    studies,
  }));
  if (patients.length > 1) return stored;
  if (announced.length) return [...stored, { title: "Announced", aliases: announced, studies: [] }];
  return [false, true].map((isLeaving) => {
    const studies = patients[0].studies.filter((one) => split.includes(one.study_id) === isLeaving);
    const title = isLeaving ? "Seems to be another person" : "Stays with the patient";
    return { title, aliases: studies.map(({ stated }) => stated), studies };
  });
}

/**
 * Marks the words and numbers of a value that the other side states differently.
 * @param {string} value
 * @param {string[]} others
 */
function marked(value, others) {
  const known = others.map((other) => other.toLowerCase().split(SEPARATORS));
  const pieces = value.split(SEPARATORS).map((part, at) => {
    const word = part.toLowerCase();
    // Names may be in another order, but a day must not pass for a month.
    const isIn = (/** @type {string[]} */ parts) =>
      /\d/.test(word) ? parts[at] === word : parts.includes(word);
    const isSame = at % 2 === 1 || !part || !known.length || known.some(isIn);
    return isSame ? part : h("mark", part);
  });
  const sharesNothing = pieces.every((piece, at) => at % 2 || !piece || piece instanceof Node);
  return sharesNothing ? h("mark", value) : pieces;
}

/** @param {Study[]} studies */
function studyList(studies) {
  const lines = studies.slice(0, SHOWN_STUDIES).map((study) => {
    const text = joined(study.modalities.join(", "), study.description) || "Study";
    const href = link(`study/${study.study_id}`);
    const title = study.files ? h("a", { href }, text) : h("span.muted", `${text} (removed)`);
    return h("p", h("time", study.date || "No date"), title);
  });
  const rest = studies.length - lines.length;
  return [lines, rest > 0 && h("p.muted", `and ${rest} earlier`)];
}

/** @param {Side[]} sides */
function comparison(sides) {
  const row = (/** @type {string} */ title, /** @type {unknown[]} */ cells) =>
    h(
      "tr",
      h("th", { scope: "row" }, title),
      cells.map((cell) => h("td", cell)),
    );
  const traits = TRAITS.map(([title, read]) => {
    const values = sides.map(({ aliases }) => [...new Set(aliases.map(read).filter(Boolean))]);
    const cells = values.map((own, at) =>
      own.length
        ? own.map((value) => h("p", marked(value, values[1 - at] ?? [])))
        : h("span.muted", "Not stated"),
    );
    return values.flat().length > 0 && row(title, cells);
  });
  const titles = sides.map(({ title }) => h("th", { scope: "col" }, title));
  const studies = sides.map((side) => h("div.visits", studyList(side.studies)));
  const head = h("thead", h("tr", h("td"), titles));
  return h("table", head, h("tbody", traits, row("Studies", studies)));
}

/** @type {(text: string, key: string, onclick: () => void) => Node} */
const choice = (text, key, onclick) =>
  button([text, h("kbd", { "aria-hidden": true }, key)], onclick, { "aria-keyshortcuts": key });

/**
 * @param {StudyDoubt} doubt
 * @param {(change: Change) => void} onDecide
 */
function studyCard(doubt, onDecide) {
  const named = [doubt.study_id, doubt.other_study_id];
  const sides = doubt.patients.map(({ patient_id: id, aliases, studies }, at) => {
    const own = studies.filter((one) => named.includes(one.study_id));
    return {
      title: h("a", { href: link(`patient/${id}`) }, at ? "The other patient" : "Its patient"),
      aliases: aliases.filter(({ confirmed }) => confirmed),
      studies: own.length ? own : studies,
    };
  });
  const choices = doubt.answers.map((act) =>
    choice(...ANSWERS[act], () => onDecide({ act, subjects: [doubt.study_id] })),
  );
  return h(
    "section.doubt",
    { tabIndex: -1, "aria-label": doubt.text },
    h("h2", doubt.text),
    comparison(sides),
    doubt.waiting.map((text) => [h("h3", "This waits"), h("p.report", text)]),
    h("div.row", h("span.muted.gap", doubt.advice), choices),
    doubt.reason === "refiled" &&
      h("p.muted", `To remove the study, run: sfmedir rm ${doubt.study_id.slice(0, 12)}`),
  );
}

/**
 * @param {Doubt} doubt
 * @param {(change: Change) => void} onDecide
 */
function card(doubt, onDecide) {
  const isPair = doubt.patients.length > 1;
  const [announced] = doubt.announced;
  const isChange = !isPair && Boolean(announced);
  const [yes, no] = isChange ? CHANGE_ANSWERS : PAIR_ANSWERS;
  const effectOnOne = isChange
    ? "If you accept, the patient gets the values on the right."
    : "As different people, the studies on the right get a new patient.";
  const effectOnPair = announced
    ? "As one person they get the announced values."
    : "As one person they keep the left values.";
  const effect = isPair ? effectOnPair : effectOnOne;
  const sides = h("div", comparison(sidesOf(doubt)));
  const swap = () => {
    doubt.patients.reverse();
    doubt.merge.reverse();
    fill(sides, comparison(sidesOf(doubt)));
  };
  return h(
    "section.doubt",
    { tabIndex: -1, "aria-label": doubt.text },
    h("h2", doubt.text),
    sides,
    isPair && announced && h("p", `Announced: ${describe(announced)}`),
    h(
      "div.row",
      isPair && choice("Swap sides", "S", swap),
      h("span.muted.gap", effect),
      choice(...yes, () => onDecide({ act: "merge", subjects: doubt.merge })),
      choice(...no, () => onDecide({ act: "split", subjects: doubt.split })),
    ),
  );
}

/**
 * J and K go to the next and the previous doubt. The keys of buttons act on the focused one.
 * @param {KeyboardEvent} event
 */
function followKey(event) {
  if (event.ctrlKey || event.metaKey || event.altKey || $("dialog")) return;
  const cards = /** @type {HTMLElement[]} */ ([...document.querySelectorAll(".doubt")]);
  const at = cards.findIndex((node) => node.contains(document.activeElement));
  const key = event.key.toUpperCase();
  if (key === "J" || key === "K") return cards[at < 0 ? 0 : at + (key === "J" ? 1 : -1)]?.focus();
  // A key that is held down must not decide the following doubts.
  if (event.repeat) return;
  const choices = [...(cards[at]?.querySelectorAll("button") ?? [])];
  choices.find((node) => node.ariaKeyShortcuts === key)?.click();
}

/**
 * The view #patients.
 * @param {{signal: AbortSignal}} place
 */
export function patients({ signal }) {
  let isBusy = false;
  const focus = (/** @type {number} */ at) => {
    const cards = view.element.querySelectorAll(".doubt");
    cards[Math.min(at, cards.length - 1)]?.focus();
  };
  /** @type {(change: Change, at: number) => Promise<void>} */
  const onDecide = async (change, at) => {
    if (isBusy) return;
    isBusy = true;
    await decide(change).catch((error) => notify(sentences(error), true));
    await view.load();
    isBusy = false;
    focus(at);
  };
  const draw = (/** @type {Doubts} */ answer) => {
    showCount(answer);
    const { doubts, studies, more, withheld } = answer;
    const intro =
      "The archive keeps these records as they are until you decide. No original changes, and " +
      "you can undo each decision. J and K move through the list.";
    const empty =
      "Patients and studies appear here if their files disagree about who they are. " +
      "To correct a single study, open it and choose “Move to another patient”.";
    const hidden =
      `Not shown: ${counted(withheld, "doubt")} about withheld patients. ` +
      "'sfmedir patient show' lists them.";
    return [
      h("div.heading", h("h1", "Doubtful patients and studies")),
      doubts.length + studies.length ? h("p.muted", intro) : state("No decision waits", empty),
      h(
        "div.doubts",
        doubts.map((doubt, at) => card(doubt, (change) => onDecide(change, at))),
        studies.map((one, at) => studyCard(one, (change) => onDecide(change, doubts.length + at))),
        more && h("p.muted", "More appear when you have decided these."),
        withheld > 0 && h("p.muted", hidden),
      ),
    ];
  };
  const view = sheet("Patients", `doubts?limit=${LISTED_PATIENTS}`, signal, draw);
  addEventListener("keydown", followKey, { signal });
  return { ...view, ready: view.ready.then(() => focus(0)) };
}

/**
 * Finds patients of the study's site by the beginning of a name or by a number.
 * @param {string} text
 * @param {Case} found
 * @returns {Promise<Patient[]>}
 */
async function findPatients(text, found) {
  /** @type {(name: string) => Promise<Patient[]>} */
  const lookUp = (name) =>
    get(`patients?${new URLSearchParams({ name })}`).then(
      (answer) => answer.patients,
      (error) => ([400, 404].includes(error.status) ? [] : Promise.reject(error)),
    );
  const query = new URLSearchParams({ find: text, site: found.site, counts: "false" });
  const [named, { cases }] = await Promise.all([lookUp(text), get(`cases?${query}`)]);
  /** @type {Set<string>} */
  const ids = new Set(cases.map((/** @type {Case} */ one) => one.patient_id));
  for (const one of [found, ...named]) ids.delete(one.patient_id);
  const others = await Promise.all([...ids].slice(0, OFFERED_PATIENTS).map(lookUp));
  return [...named, ...others.flat()].filter((one) => one.patient_id !== found.patient_id);
}

/**
 * @param {string} value
 * @param {string} title
 * @param {string} detail
 */
const option = (value, title, detail) =>
  h(
    "label.check",
    h("input", { type: "radio", name: "patient", value }),
    h("span", h("b", title), h("p.muted", detail)),
  );

/** @param {Patient} patient */
function patientOption(patient) {
  const [latest] = patient.studies;
  const last = latest && joined(latest.date, latest.modalities.join(", "), latest.description);
  const count = counted(patient.studies.length, "study", "studies");
  const detail = last ? `${count}, the latest: ${last}` : count;
  return option(patient.patient_id, describe(patient), detail);
}

/**
 * @param {Case} found
 * @param {string} title
 */
function askToMove(found, title) {
  const offers = h("div.offers", { "aria-live": "polite" });
  const input = h("input", { autofocus: true, maxLength: 64, autocomplete: "off" });
  let timer = 0;
  async function search() {
    const text = input.value.trim();
    if (!text) return;
    const content = await findPatients(text, found).then(
      (all) => (all.length ? all.map(patientOption) : h("p.muted", "No other patient matches.")),
      (error) => h("p.problem", sentences(error)),
    );
    if (text === input.value.trim()) fill(offers, content);
  }
  input.oninput = () => {
    clearTimeout(timer);
    fill(offers);
    timer = setTimeout(search, TYPING_PAUSE_MILLISECONDS);
  };
  const fields = [
    h("div", h("b", title), h("p.muted", `Now filed under ${describe(found)}`)),
    field("The right patient: name, Patient ID or accession number", input),
    offers,
    option("", "A new patient", "The study is of a person who has no other study here."),
    h("p.muted", "The files keep the name that they state. You can undo the move."),
  ];
  ask("Move to another patient", fields, "Move", async () => {
    const chosen = input.form.querySelector("[name=patient]:checked");
    if (!chosen) throw new Error("Choose the patient who gets the study.");
    const subjects = [found.study_id];
    const to = chosen.value;
    await decide(to ? { act: "move", subjects, to } : { act: "split", subjects });
    countDoubts().catch(() => {});
    reload();
  });
}

/**
 * The button that moves the study of a case, for those who may.
 * @param {Case} found
 * @param {string} title
 */
export const moveButton = (found, title) =>
  found.own &&
  found.study_id &&
  session.has("uploader") &&
  !session.isResearcher() &&
  button("Move to another patient…", () => askToMove(found, title));
