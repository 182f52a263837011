// The quality of the data: doubtful labels, copies, outliers and gaps, the likeliest errors first.
import { get, newCommand, request, retrying, session } from "./api.js";
import { thumbnail } from "./cases.js";
import { offerUndo, undoCommand } from "./changes.js";
import {
  button,
  changed,
  closeNotice,
  counted,
  failed,
  fill,
  h,
  link,
  loading,
  notify,
  sentences,
  state,
} from "./dom.js";
import { FILTERS, Filters, only } from "./filters.js";
import { preview } from "./stack.js";

/**
 * @typedef {{id: string, patient_id: string, file_id: string, frame: number,
 *   values: string[]}} Case
 * @typedef {{kind: string, score: number, detail: string, others: Case[]}} Issue
 * @typedef {Case & {score: number, suggested: string, issues: Issue[], outcome?: string}} Row
 * @typedef {{key: string, value: string, level?: string, box?: number[]}} Label
 * @typedef {{key: string, series: number, unembedded: number, compared: number, agreeing: number,
 *   values: string[], keys: string[], cases: Row[]}} Answer
 */

/** @type {Record<string, string>} */
const KINDS = {
  label: "Doubtful label",
  copy: "Copy",
  outlier: "Outlier",
  gap: "Missing slices",
  damaged: "Damaged file",
};
const ROWS_AT_ONCE = 100;
const KEYED_VALUES = 9;
const MAXIMUM_KEPT = 20_000;

/** The cases that this person has found right in this browser. It stores no value of a label. */
const kept = {
  place() {
    const { name } = /** @type {{name: string}} */ (session.person ?? { name: "" });
    return `quality-kept ${name}`;
  },
  all: () => new Set((localStorage.getItem(kept.place()) ?? "").split(" ")),
  /** A decision ends if the case gets another kind of issue. */
  name(/** @type {Row} */ row, /** @type {string} */ key) {
    const kinds = row.issues.map(({ kind }) => (kind === "label" ? encodeURIComponent(key) : kind));
    return [row.id, ...kinds.sort()].join(".");
  },
  set(/** @type {string} */ name, /** @type {boolean} */ isKept) {
    const others = [...kept.all()].filter((one) => one && one !== name);
    const names = [...others, ...(isKept ? [name] : [])].slice(-MAXIMUM_KEPT);
    localStorage.setItem(kept.place(), names.join(" "));
  },
};

const sentence = (/** @type {string} */ text) => `${text[0].toUpperCase()}${text.slice(1)}.`;
const valueOf = (/** @type {Case} */ one) => one.values.join(", ") || "No label";
const keyed = (/** @type {string} */ text, /** @type {string} */ key) => [
  h("bdi", text),
  key && h("kbd", key),
];

/** @param {Case} one */
function largePicture(one) {
  const node = h("a.thumbnail", { href: `#case/${one.file_id}`, "aria-label": "Open the case" });
  node.ariaBusy = "true";
  preview({ source: `files/${one.file_id}`, frame: one.frame, window: null }, 512)
    .then((/** @type {{bitmap: ImageBitmap}} */ { bitmap }) => {
      const canvas = h("canvas", { width: bitmap.width, height: bitmap.height });
      canvas.getContext("2d").drawImage(bitmap, 0, 0);
      fill(node, canvas);
    })
    .catch(() => fill(node, h("span", "No preview")))
    .finally(() => (node.ariaBusy = "false"));
  return node;
}

/** @param {Case} one */
function nameOf(one) {
  const node = h("span.muted", "\u00a0");
  get(`cases?within=${one.id}&counts=false`).then(
    (/** @type {{cases: Record<string, string>[]}} */ { cases: [found] }) => {
      const parts = [found?.patient, found?.series_description || found?.file_name, found?.date];
      node.textContent = parts.filter(Boolean).join(" · ") || "\u00a0";
    },
    () => {},
  );
  return node;
}

/** @param {Case} one */
const figure = (one) =>
  h("figure", h("figcaption", h("b", valueOf(one)), nameOf(one)), largePicture(one));

/** The list of issues, and the chosen one with its evidence. */
class Queue {
  /**
   * @param {Answer} answer
   * @param {Row[]} rows
   */
  constructor(answer, rows) {
    this.answer = answer;
    this.rows = rows;
    this.at = 0;
    this.isSaving = false;
    /** @type {HTMLElement[]} */
    this.lines = [];
    this.list = h("div.quality-list", { role: "group", "aria-label": "Issues" });
    this.detail = h("section.quality-detail", { "aria-live": "polite" });
    this.element = h("div.quality-queue", this.list, this.detail);
    this.list.onscroll = () => {
      const { scrollTop, clientHeight, scrollHeight } = this.list;
      if (scrollTop + 2 * clientHeight > scrollHeight) this.extend(this.lines.length);
    };
    this.go(0);
  }

  /** @param {number} upTo */
  extend(upTo) {
    for (const row of this.rows.slice(this.lines.length, upTo + ROWS_AT_ONCE)) {
      const at = this.lines.length;
      const line = button([thumbnail(row), h("span")], () => this.go(at));
      this.lines.push(line);
      this.list.append(line);
      this.drawLine(at);
    }
  }

  /** @param {number} at */
  drawLine(at) {
    const { issues, values, suggested, outcome } = this.rows[at];
    const [{ kind, detail }] = issues;
    const text = kind === "label" ? `${values[0]} → ${suggested}` : sentence(detail);
    this.lines[at].className = outcome ? "quality-done" : "";
    fill(this.lines[at].lastChild, h("b", KINDS[kind] ?? kind), h("span", outcome ?? text));
  }

  /** @param {number} at */
  go(at) {
    if (!this.rows[at]) return;
    if (at >= this.lines.length) this.extend(at);
    this.lines[this.at].ariaCurrent = null;
    this.at = at;
    this.lines[at].ariaCurrent = "true";
    this.lines[at].scrollIntoView({ block: "nearest" });
    if (this.list.contains(document.activeElement)) this.lines[at].focus();
    this.drawDetail();
  }

  get mayLabel() {
    return session.has("uploader") && !session.isResearcher();
  }

  /** The value that one key gives the chosen case, if its label is in doubt. */
  get suggestion() {
    const { issues, suggested, outcome } = this.rows[this.at];
    return !outcome && issues.some((one) => one.kind === "label") ? suggested : "";
  }

  drawDetail() {
    const row = this.rows[this.at];
    const copy = row.issues.find((one) => one.kind === "copy")?.others[0];
    const near = row.issues.find((one) => one.kind !== "copy" && one.others.length)?.others ?? [];
    const neighbour = (/** @type {Case} */ one) =>
      h("a.card", { href: `#case/${one.file_id}` }, thumbnail(one), h("b", valueOf(one)));
    fill(
      this.detail,
      h(
        "div.heading",
        h("h2", row.issues.map((one) => KINDS[one.kind] ?? one.kind).join(", ")),
        h("span.muted", `${this.at + 1} of ${this.rows.length.toLocaleString("en")}`),
      ),
      row.outcome
        ? h("p.good", row.outcome)
        : row.issues.map((one) => h("p", sentence(one.detail))),
      this.actions(row),
      h(
        "div.quality-evidence",
        figure(row),
        copy && figure(copy),
        near.length > 0 &&
          h("div", h("h3", "The nearest cases of other patients"), h("div", near.map(neighbour))),
      ),
    );
  }

  /** @param {Row} row */
  actions(row) {
    const { suggestion, mayLabel } = this;
    const { values } = this.answer;
    const choice = (/** @type {string} */ value, /** @type {number} */ at) =>
      button(keyed(value, `${at + 1}`), () => this.relabel(value), {
        "aria-pressed": `${row.values}` === value,
      });
    const others = h(
      "select",
      { "aria-label": "Other values", onchange: () => this.relabel(others.value) },
      h("option", { value: "" }, "Other…"),
      values.slice(KEYED_VALUES).map((value) => h("option", { value }, value)),
    );
    const accept = () => this.relabel(suggestion);
    return [
      h(
        "div.row",
        mayLabel &&
          suggestion &&
          button(keyed(`Change to ${suggestion}`, "A"), accept, { className: "primary" }),
        !row.outcome && button(keyed("It is right", "R"), () => this.keep()),
        button(keyed("Next", "↓"), () => this.go(this.at + 1), {
          disabled: this.at + 1 === this.rows.length,
        }),
        h("a.button", { href: `#case/${row.id}` }, "Open the case"),
      ),
      mayLabel &&
        values.length > 0 &&
        h(
          "div.row",
          h("span.muted", `Set ${this.answer.key}:`),
          values.slice(0, KEYED_VALUES).map(choice),
          values.length > KEYED_VALUES && others,
        ),
    ];
  }

  /**
   * Notes what has become of a case, and goes on. Returns the function that takes the note back.
   * @param {number} at
   * @param {string} outcome
   * @param {string[]} values
   */
  finish(at, outcome, values) {
    const row = this.rows[at];
    const before = { outcome: row.outcome, values: row.values };
    Object.assign(row, { outcome, values });
    this.drawLine(at);
    if (this.at === at) this.go(Math.min(at + 1, this.rows.length - 1));
    return () => {
      Object.assign(row, before);
      this.drawLine(at);
      this.go(at);
    };
  }

  keep() {
    const row = this.rows[this.at];
    if (row.outcome) return;
    const name = kept.name(row, this.answer.key);
    kept.set(name, true);
    const restore = this.finish(this.at, "Marked as right", row.values);
    offerUndo("This browser no longer lists the case.", async () => {
      kept.set(name, false);
      restore();
      closeNotice();
    });
  }

  /** @param {string | undefined} value */
  async relabel(value) {
    const { at } = this;
    const row = this.rows[at];
    if (!value || !this.mayLabel || this.isSaving) return;
    if (`${row.values}` === value) return this.keep();
    this.isSaving = true;
    try {
      const { command, obstacle } = await save(row, this.answer.key, value);
      if (obstacle) return offerUndo(obstacle, () => undoCommand(command), true);
      const old = valueOf(row);
      const restore = this.finish(at, `Now ${value}, was ${old}`, [value]);
      offerUndo(`The label is now ${value}.`, async () => {
        const { staying, obstacles } = await request("POST", "undo", { json: { command } });
        if (staying) return notify(`Not undone: ${obstacles[0]}.`, true);
        restore();
        closeNotice();
        notify(`The label is ${old} again.`);
      });
    } catch (error) {
      notify(sentences(error), true);
    } finally {
      this.isSaving = false;
    }
  }

  /** @param {KeyboardEvent} event */
  press(event) {
    const target = /** @type {Element} */ (event.target);
    const isTyping = target.closest("input, select, textarea, dialog");
    if (isTyping || event.ctrlKey || event.metaKey || event.altKey) return;
    const key = event.key.toLowerCase();
    if (key === "arrowdown" || key === "arrowup") this.go(this.at + (key === "arrowup" ? -1 : 1));
    // A held key must not decide about cases that nobody has seen.
    else if (event.repeat) return;
    else if (key === "a") this.relabel(this.suggestion);
    else if (key === "r") this.keep();
    else if (/^[1-9]$/.test(key)) this.relabel(this.answer.values[Number(key) - 1]);
    else return;
    event.preventDefault();
  }
}

/**
 * Reads a case's values of a key, and the changes that give it another one. Files can have their
 * own values, and a change must repeat their boxes.
 * @param {Row} row
 * @param {string} key
 * @param {string} value
 */
async function stored(row, key, value) {
  /** @type {{case: {own: boolean}, labels: Label[], files: {id: string, labels?: Label[]}[]}} */
  const about = await get(`cases/${row.id}`);
  const ofKey = (/** @type {Label[]} */ labels = []) => labels.filter((one) => one.key === key);
  const whole = about.files.map((file) => ofKey(file.labels).filter((one) => !one.box));
  const levels = ["series", "study", "patient"].map((level) =>
    ofKey(about.labels).filter((one) => one.level === level),
  );
  const wider = levels.find((labels) => labels.length) ?? [];
  const ofFiles = about.files.filter((_, at) => whole[at].length);
  const changes = ofFiles.map(({ id, labels }) => {
    const boxes = ofKey(labels).filter((one) => one.box);
    return { id, labels: [...boxes.map((one) => ({ ...one, level: undefined })), { key, value }] };
  });
  const needsWider = !ofFiles.length || (wider.length > 0 && about.files.length > 1);
  if (needsWider) changes.push({ id: row.id, labels: [{ key, value }] });
  const values = [...whole.flat(), ...(needsWider ? wider : [])].map((one) => one.value);
  return { isOwn: about.case.own, values: [...new Set(values)].sort(), changes };
}

/**
 * Gives a case one value, unless someone has changed its label since the review.
 * @param {Row} row
 * @param {string} key
 * @param {string} value
 */
async function save(row, key, value) {
  const { isOwn, values, changes } = await stored(row, key, value);
  if (!isOwn) throw new Error("Only its own site can label this case.");
  if (`${values}` !== `${row.values.toSorted()}`) {
    row.values = values;
    throw new Error(`Someone has changed ${key} to “${values}”. Choose again to replace that.`);
  }
  const command = newCommand();
  const send = () => request("PATCH", `labels?command=${command}`, { json: { changes } });
  /** @type {{results: {problem?: {detail: string}, remark: string}[]}} */
  const { results } = await retrying(send);
  const said = results.map((one) => one.problem?.detail ?? one.remark).find(Boolean);
  const hasChanged = `${(await stored(row, key, value)).values}` === value;
  const obstacle = !hasChanged && `The case does not have this value alone. ${said ?? ""}`;
  return { command, obstacle };
}

/** @param {Answer} answer */
function notes({ key, series, compared, agreeing, unembedded }) {
  const share = Math.round((100 * agreeing) / compared);
  const parts = [
    `${counted(series, "series", "series")} checked.`,
    compared
      ? `The pictures agree with ${share} % of ${counted(compared, "label")}.`
      : `No labels were compared: “${key}” needs two values with three patients each.`,
  ];
  const waiting =
    `${counted(unembedded, "series has", "series have")} no embedding, ` +
    "and cannot be checked for wrong labels or as outliers.";
  return [h("p.muted", parts.join(" ")), unembedded > 0 && h("p.literal", waiting)];
}

/** @param {{parameters: URLSearchParams, signal: AbortSignal}} place */
export function quality({ parameters, signal }) {
  const chosen = only(parameters, Object.keys(FILTERS));
  const go = (/** @type {URLSearchParams} */ next) => (location.hash = link("quality", next));
  const filters = new Filters(parameters, go, "find");
  const count = async () => (await get(`cases?${changed(chosen, { limit: 1 })}`, signal)).counts;
  const keyChoice = h("label.row");
  const body = h("div");
  /** @type {Queue | null} */
  let queue = null;
  addEventListener("keydown", (event) => queue?.press(event), { signal });

  /**
   * @param {Answer} answer
   * @param {string} kind
   */
  function show(answer, kind = "") {
    const hidden = kept.all();
    const ofKind = (/** @type {string} */ wanted) =>
      answer.cases.filter((row) =>
        hidden.has(kept.name(row, answer.key))
          ? wanted === "kept"
          : !wanted || row.issues.some((one) => one.kind === wanted),
      );
    const chip = (/** @type {string[]} */ [name, text]) => {
      const { length } = ofKind(name);
      const more = { className: "chip", "aria-pressed": name === kind };
      const content = [text, h("small", length.toLocaleString("en"))];
      return (length > 0 || !name) && button(content, () => show(answer, name), more);
    };
    const kinds = Object.entries({ "": "All", ...KINDS, kept: "Marked as right" });
    const rows = ofKind(kind);
    queue = rows.length ? new Queue(answer, rows) : null;
    fill(
      body,
      notes(answer),
      answer.cases.length > 0 && h("div.chips", kinds.map(chip)),
      queue?.element ?? state("No issues", "Nothing in this selection looks wrong."),
    );
  }

  async function load() {
    fill(body, loading("Comparing the cases"));
    const path = `quality?${changed(chosen, { key: parameters.get("key") })}`;
    try {
      /** @type {Answer} */
      const answer = await retrying(() => request("POST", path, { json: {}, signal }), signal, 8);
      // A value keeps its key while corrections change how frequent it is.
      const frequent = answer.values.slice(0, KEYED_VALUES).sort();
      answer.values = [...frequent, ...answer.values.slice(KEYED_VALUES).sort()];
      const keys = [...new Set([answer.key, ...answer.keys])];
      const select = h(
        "select",
        { id: "quality-key", onchange: () => filters.change({ key: select.value }) },
        keys.map((value) => h("option", { value }, value)),
      );
      fill(keyChoice, h("span.muted", "Label"), select);
      show(answer);
    } catch (error) {
      if (!signal.aborted) fill(body, failed("The data cannot be checked", error, load));
    }
  }

  const element = h(
    "div.sheet.broad.quality",
    h(
      "div.heading",
      h("h1", "Quality of the data"),
      h("div.row", filters.chosen(), keyChoice, filters.popup(count)),
    ),
    body,
  );
  return { title: "Quality", element, ready: load() };
}
