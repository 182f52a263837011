// Tables and HL7 files from the reader's machine: labels to import, or a cohort.
import { Problem, newCommand, request, retrying, session } from "./api.js";
import { offerUndo, undoCommand } from "./changes.js";
import { button, counted, dialog, field, fill, h, reload, sentences, table } from "./dom.js";
import { askToAdd, askToExport } from "./lists.js";

/**
 * @typedef {"changed" | "unchanged" | "waiting" | "doubt" | "skipped" | "unmatched"
 *   | "failed"} Status
 * @typedef {{type: "label", origin: string, target: string, status: Status, labels: string,
 *   replaced?: string, error?: string, remark?: string, unread?: string[]}} Row
 * @typedef {Record<Status, number> & {type: "summary", refused: boolean, remarks: string[],
 *   command_id: string}} Summary
 * @typedef {{type: "progress", stage: string, done: number, total: number}} Progress
 * @typedef {{type: "problem", status: number, detail: string, advice: string}} Failure
 * @typedef {{rows: Row[], summary: Summary}} Report
 * @typedef {{rows: number, cases: string[], remarks: string[],
 *   unmatched: {line: number, detail: string}[]}} Cohort
 */

const ENDINGS = [".csv", ".tsv", ".txt", ".xlsx", ".xls", ".hl7"];
const SHOWN_ROWS = 100;
/** The groups of a preview, the most urgent first.
 * @type {[Status, string][]} */
const GROUPS = [
  ["failed", "cannot be imported"],
  ["unmatched", "without a stored case"],
  ["doubt", "for staff to decide"],
  ["changed", "to change"],
  ["waiting", "to wait for pictures"],
  ["skipped", "skipped"],
  ["unchanged", "unchanged"],
];

/** @param {string} path */
export const isTable = (path) => ENDINGS.some((ending) => path.toLowerCase().endsWith(ending));

export function pickTable() {
  const input = h("input", { type: "file", accept: ENDINGS.join() });
  input.onchange = () => input.files[0] && openTable(input.files[0]);
  input.click();
}

/** @param {File} file */
export function openTable(file) {
  new TableDialog(file).check(true);
}

/**
 * Passes on each line of an answer in JSON lines.
 * @param {Response} response
 * @param {(line: any) => void} take
 */
async function forEachLine(response, take) {
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (let piece; reader && !(piece = await reader.read()).done; ) {
    const lines = (rest + piece.value).split("\n");
    rest = lines.pop() ?? "";
    for (const line of lines) take(JSON.parse(line));
  }
}

/** @param {Blob} file */
async function digestOf(file) {
  const bytes = new Uint8Array(await crypto.subtle.digest("SHA-256", await file.arrayBuffer()));
  return [...bytes].map((byte) => byte.toString(16).padStart(2, "0")).join("");
}

/**
 * @param {string} title
 * @param {string[]} titles
 * @param {any[][]} shown the first rows
 * @param {number} count
 * @param {boolean} open
 */
function group(title, titles, shown, count, open) {
  const more = count - shown.length;
  return h(
    "details.rows",
    { open },
    h("summary", h("b", counted(count, "row")), ` ${title}`),
    h("div", { tabIndex: 0 }, table(titles, shown)),
    more > 0 && h("p.muted", `and ${counted(more, "more row")}`),
  );
}

/** @param {Row} row */
function cellsOf(row) {
  const notes = [
    row.error,
    row.remark,
    row.replaced && `Replaces ${row.replaced}`,
    ...(row.unread ?? []).map((part) => `Not imported: ${part}`),
  ];
  const note = notes.filter(Boolean).join("; ");
  return [row.origin.replace("line ", ""), row.target, row.labels, note];
}

class TableDialog {
  /** @param {File} file */
  constructor(file) {
    this.file = file;
    /** The SHA-256 of the pictures that the table names by their paths.
     * @type {Record<string, string>} */
    this.digests = {};
    this.stop = new AbortController();
    const onchange = () => this.check();
    const uses = [
      session.has("uploader") && h("option", { value: "labels" }, "Labels and reports"),
      session.opensFiles() && h("option", { value: "cohort" }, "A cohort"),
    ];
    this.use = h("select", { onchange }, uses);
    const isWorkbook = /\.xlsx?$/i.test(file.name);
    this.optionName = isWorkbook ? "sheet" : "encoding";
    const placeholder = isWorkbook ? "the one with the table" : "UTF-8, or such as windows-1252";
    this.option = h("input", { onchange, placeholder, maxLength: 32 });
    this.status = h("span.gap.muted", { role: "status" });
    this.body = h("div");
    this.actions = h("span.row");
    this.cancel = button("Cancel", () => this.node.close());
    this.node = dialog(
      file.name,
      h(
        "div.options",
        field("Use it as", this.use),
        field(isWorkbook ? "Sheet" : "Character set", this.option),
      ),
      this.body,
      h("div.row", this.status, this.cancel, this.actions),
    );
    this.node.className = "wide import";
    this.node.addEventListener("close", () => this.stop.abort());
  }

  /** @param {Record<string, string>} [more] */
  query(more = {}) {
    const value = this.option.value.trim();
    return new URLSearchParams(value ? { [this.optionName]: value, ...more } : more);
  }

  /**
   * Runs a step in place of the former one, and shows its failure.
   * @param {(signal: AbortSignal) => Promise<void>} step
   */
  async attempt(step) {
    this.stop.abort();
    const { signal } = (this.stop = new AbortController());
    fill(this.actions);
    this.status.textContent = "Reading the file";
    try {
      await step(signal);
    } catch (error) {
      if (signal.aborted) return;
      fill(this.body, h("p.problem", { role: "alert" }, sentences(error)));
      this.status.textContent = "";
    }
  }

  /** @returns {Promise<void>} */
  check(isFirst = false) {
    fill(this.body);
    return this.attempt(async (signal) => {
      if (this.use.value === "cohort") {
        const path = `cohorts?${this.query()}`;
        this.showCohort(await request("POST", path, { file: this.file, signal }));
        return;
      }
      const report = await this.send({ preview: "true" }, signal);
      const namesOnly = report.rows.every((row) => row.target && !row.labels && !row.unread);
      if (!isFirst || !namesOnly || !session.opensFiles()) return this.showPreview(report);
      this.use.value = "cohort";
      await this.check();
    });
  }

  /**
   * @param {Record<string, string>} parameters
   * @param {AbortSignal} signal
   * @returns {Promise<Report>}
   */
  send(parameters, signal) {
    const path = `imports?${this.query({ ...parameters, paths: "true" })}`;
    const file = new Blob([`${JSON.stringify(this.digests)}\n`, this.file]);
    /** @param {Response} response */
    const read = async (response) => {
      /** @type {(Row | Summary | Failure)[]} */
      const lines = [];
      await forEachLine(response, (/** @type {Row | Summary | Failure | Progress} */ line) => {
        if (line.type !== "progress") return lines.push(line);
        const verb = line.stage === "checking" ? "Checked" : "Imported";
        const text = `${verb} ${line.done.toLocaleString("en")} of ${counted(line.total, "row")}`;
        return (this.status.textContent = text);
      });
      const last = lines.pop();
      if (!last || last.type === "label") throw new Error("The answer has broken off.");
      return { rows: lines, last };
    };
    return retrying(async () => {
      const { rows, last } = await request("POST", path, { file, signal, read });
      if (last.type === "problem") throw new Problem(last);
      return { rows, summary: last };
    }, signal);
  }

  /** @param {Report} report */
  showPreview({ rows, summary }) {
    const titles = ["Line", "Case", "Labels", "Note"];
    const groups = GROUPS.filter(([status]) => summary[status]).map(([status, title], at) => {
      const own = rows.filter((row) => row.status === status);
      // A row with a note must not hide among thousands.
      const noted = (/** @type {Row} */ row) => Number(!!(row.unread || row.remark));
      const shown = own.sort((a, b) => noted(b) - noted(a)).slice(0, SHOWN_ROWS);
      const open = at === 0 || (!summary.refused && !["skipped", "unchanged"].includes(status));
      return group(title, titles, shown.map(cellsOf), own.length, open);
    });
    const lacksFiles = rows.some((row) => row.error?.startsWith("there is no file "));
    const count = summary.changed + summary.waiting + summary.doubt;
    fill(
      this.body,
      summary.refused &&
        h("p.problem", { role: "alert" }, "No row is imported until the wrong ones are corrected."),
      summary.remarks.map((remark) => h("p.literal", `${remark}.`)),
      lacksFiles &&
        h(
          "p",
          "The table names files by their paths. ",
          button("Choose their folder…", () => this.pickFolder(rows)),
        ),
      groups,
    );
    this.status.textContent = "Nothing has changed yet.";
    const confirm = button(`Import ${counted(count, "row")}`, () => this.apply(), {
      className: "primary",
      disabled: summary.refused || count === 0,
    });
    fill(this.actions, confirm);
    if (document.activeElement !== this.option) (confirm.disabled ? this.cancel : confirm).focus();
  }

  /**
   * The archive knows a file by its content, so the browser reads the named ones.
   * @param {Row[]} rows
   */
  pickFolder(rows) {
    const wanted = new Set(rows.map((row) => row.target));
    const input = h("input", { type: "file", multiple: true, webkitdirectory: true });
    input.onchange = () =>
      this.attempt(async (signal) => {
        for (const file of input.files) {
          const whole = file.webkitRelativePath;
          // Paths begin inside the chosen folder, or with its name.
          const path = [whole.slice(whole.indexOf("/") + 1), whole].find((one) => wanted.has(one));
          if (path && !signal.aborted) this.digests[path] = await digestOf(file);
        }
        this.showPreview(await this.send({ preview: "true" }, signal));
      });
    input.click();
  }

  apply() {
    const command = newCommand();
    // The server finishes the import also if the dialog closes, and the notice must follow.
    const { signal } = new AbortController();
    this.use.disabled = this.option.disabled = true;
    this.cancel.textContent = "Close";
    return this.attempt(async () => {
      const report = await this.send({ command }, signal).catch((error) => {
        if (!this.node.open) offerUndo(sentences(error), () => undoCommand(command), true);
        throw error;
      });
      const { changed, waiting, doubt, unmatched, failed, refused } = report.summary;
      if (refused && this.node.open) return this.showPreview(report);
      const left = unmatched + failed;
      const parts = [
        refused ? "Nothing was imported" : `Imported ${counted(changed, "row")}`,
        !refused && waiting > 0 && `${counted(waiting, "row")} will wait for pictures`,
        doubt > 0 && `${counted(doubt, "change")} of patients in doubt`,
        left > 0 && `${counted(left, "row")} not imported`,
      ];
      this.node.close();
      const text = `${parts.filter(Boolean).join("; ")}.`;
      offerUndo(text, () => undoCommand(command), left + doubt > 0);
      reload();
    });
  }

  /** @param {Cohort} cohort */
  showCohort({ rows, cases, remarks, unmatched }) {
    const what = counted(cases.length, "case");
    const shown = unmatched.slice(0, SHOWN_ROWS).map(({ line, detail }) => [line, detail]);
    const matched = (rows - unmatched.length).toLocaleString("en");
    fill(
      this.body,
      h("p", h("b", what), ` in ${matched} of ${counted(rows, "row")}`),
      remarks.map((remark) => h("p.literal", `${remark}.`)),
      unmatched.length > 0 &&
        group("without a stored case", ["Line", "Note"], shown, unmatched.length, true),
    );
    this.status.textContent = "";
    const resolve = async () => cases.map((id) => ({ id }));
    /**
     * @param {string} text
     * @param {() => void} ask
     */
    const action = (text, ask) =>
      button(text, () => (this.node.close(), ask()), { disabled: cases.length === 0 });
    fill(
      this.actions,
      action("Add to a list", () => askToAdd(what, resolve)),
      action("Export", () => askToExport(what, {}, resolve)),
    );
  }
}
