// Files from the reader's machine: to search with them, or to store them.
import { newCommand, retrying, request, session } from "/api.js";
import { askToUndo } from "/changes.js";
import {
  $,
  button,
  counted,
  dialog,
  field,
  fill,
  h,
  joined,
  link,
  loading,
  reload,
  sentences,
} from "/dom.js";
import { keepQuery, rememberDropped } from "/stack.js";
import { isTable, openTable } from "/tables.js";

// Progress is shown, and work is repeated, request by request. A request ends with a folder once
// it has this size, and inside a folder at ten times the size.
const REQUEST = { files: 200, bytes: 64e6 };
const MAXIMUM_FILES = 100_000;
// So many files of a series are tried as the query.
const QUERY_ATTEMPTS = 5;
// The server chooses the query by the starts of so many files.
const HEADERS = { files: 1000, bytes: 16_000_000, fileBytes: 64 << 10 };
const REDRAW_MILLISECONDS = 300;
const GROUP_ROWS = 100;
const OUTCOMES = {
  stored: "stored",
  already_stored: "already stored",
  unpacked: "unpacked",
  dropped: "dropped",
  skipped: "no picture",
  damaged: "damaged",
  failed: "failed",
};

const LEVELS = ["patient_id", "study_id", "series_id", "id"];

const isHidden = (path) => path.split("/").some((part) => part.startsWith("."));

const nameOf = (file) => file.path.split("/").pop();
const folderOf = ({ path }) => path.slice(0, path.lastIndexOf("/") + 1);

export function followDrops() {
  const hasFiles = (event) => session.person && event.dataTransfer.types.includes("Files");
  let timer;
  addEventListener("dragenter", (event) => event.preventDefault());
  addEventListener("dragover", (event) => {
    event.preventDefault();
    $("#dropping").hidden = !hasFiles(event) || !!$("dialog");
    clearTimeout(timer);
    timer = setTimeout(() => ($("#dropping").hidden = true), 200);
  });
  addEventListener("drop", async (event) => {
    event.preventDefault();
    if (!hasFiles(event) || $("dialog")) return;
    const found = [];
    // The browser empties the list at the first await.
    const tops = [...event.dataTransfer.items].map(
      (item) => item.webkitGetAsEntry() ?? item.getAsFile(),
    );
    for (const top of tops.filter(Boolean)) await collect(top, found);
    offer(found);
  });
}

async function collect(entry, found) {
  if (entry instanceof File) return found.push({ path: entry.name, open: async () => entry });
  const call = (target, method) => new Promise((done, fail) => target[method](done, fail));
  if (entry.isFile)
    return found.push({ path: entry.fullPath.slice(1), open: () => call(entry, "file") });
  const reader = entry.createReader();
  for (
    let batch;
    found.length <= MAXIMUM_FILES && (batch = await call(reader, "readEntries")).length;
  ) {
    for (const child of batch) await collect(child, found);
  }
}

export function pickFiles(wantsFolder) {
  const input = h("input", { type: "file", multiple: true, webkitdirectory: wantsFolder });
  input.onchange = () =>
    offer(
      [...input.files].map((file) => ({
        path: file.webkitRelativePath || file.name,
        open: async () => file,
      })),
    );
  input.click();
}

function offer(all) {
  const order = new Intl.Collator("en", { numeric: true });
  const files = all
    .filter(({ path }) => !isHidden(path))
    .sort((a, b) => order.compare(a.path, b.path));
  if (files.length === 1 && isTable(files[0].path)) return files[0].open().then(openTable);
  const body = h("div");
  const node = dialog(files.length === 1 ? files[0].path : counted(files.length, "file"), body);
  const cancel = button("Cancel", () => node.close());
  if (!files.length || all.length > MAXIMUM_FILES) {
    return fill(
      body,
      h("p", `Choose 1 to ${counted(MAXIMUM_FILES, "file")}.`),
      h("div.row", cancel),
    );
  }
  const label = h("input", { maxLength: 200, placeholder: "optional" });
  const find = button("Find similar cases", () => searchWith(files, node, body), {
    className: "primary",
  });
  const store = button("Store", () => new Upload(files, label.value.trim(), node, body).run(files));
  fill(
    body,
    session.opensFiles() &&
      h(
        "section.choice",
        h(
          "p",
          h("b", "Search"),
          h("br"),
          files.length > 1 && "The middle slice is the query. ",
          "Nothing enters the library. What you view is kept encrypted for 28 days, for links.",
        ),
        find,
      ),
    session.has("uploader") &&
      h(
        "section.choice",
        h("div", h("p", h("b", "Store in the library")), field("Diagnosis", label)),
        store,
      ),
    h("div.row", cancel),
  );
  body.querySelector("button").focus();
}

// The files to try as the query, the best one first, and the series of that one.
async function middleSlices(all, signal) {
  if (all.length === 1) return { tried: all, series: [] };
  const count = Math.min(all.length, HEADERS.files);
  const files = Array.from({ length: count }, (_, at) => all[Math.floor((at * all.length) / count)]);
  const parts = [];
  for (const { open } of files) {
    const start = (await open()).slice(0, Math.min(HEADERS.fileBytes, HEADERS.bytes / count));
    const length = new DataView(new ArrayBuffer(4));
    length.setUint32(0, start.size);
    parts.push(length, start);
  }
  const options = { file: new Blob(parts), signal };
  const ranked = await retrying(() => request("POST", "middle", options), signal);
  const tried = ranked.files.slice(0, QUERY_ATTEMPTS).map((at) => files[at]);
  const { levels } = ranked;
  if (count === all.length) return { tried, series: ranked.series.map((at) => files[at]), levels };
  // A sample lacks slices, so the folder of its best file is read again.
  const near = all.filter((file) => folderOf(file) === folderOf(tried[0] ?? file));
  return near.length < all.length ? middleSlices(near, signal) : { tried, series: [] };
}

async function searchWith(files, node, body) {
  const stop = new AbortController();
  node.addEventListener("close", () => stop.abort());
  fill(body, loading("Sending the query"));
  let problem;
  const { tried, series, levels } = await middleSlices(files, stop.signal).catch((error) => {
    problem = error;
    return { tried: [] };
  });
  for (const file of tried) {
    try {
      const id = await keepQuery(file, stop.signal);
      rememberDropped(series, file, `queries/${id}`, levels);
      node.close();
      location.hash = link("search", { query: id });
      return;
    } catch (error) {
      problem ??= error;
      if (error.status !== 400) break;
    }
  }
  fill(
    body,
    h("p.problem", { role: "alert" }, sentences(problem)),
    h(
      "div.row",
      button("Close", () => node.close()),
    ),
  );
}

class Upload {
  constructor(files, diagnosis, node, body) {
    Object.assign(this, { files, diagnosis, node, counts: {}, unshown: [] });
    this.command = newCommand();
    // The ids of all levels that the stored files have.
    this.subjects = LEVELS.map(() => new Set());
    // The series that have a picture which the library shows.
    this.cases = new Set();
    this.totals = h("p.totals.muted");
    // The folders that have a DICOMDIR.
    this.media = files.filter((file) => nameOf(file).toUpperCase() === "DICOMDIR").map(folderOf);
    this.progress = h("progress", { max: files.length, value: 0, "aria-label": "Progress" });
    [this.summary, this.actions] = [h("p.summary", { role: "status" }), h("div.row")];
    this.table = h("div.outcomes", {
      tabIndex: 0,
      role: "log",
      "aria-live": "off",
      "aria-label": "Files",
    });
    fill(body, this.progress, this.summary, this.table, this.totals, this.actions);
    node.oncancel = (event) => this.isRunning && event.preventDefault();
    node.addEventListener("close", () => {
      this.stop.abort();
      reload();
    });
  }

  async run(files) {
    const warn = (event) => event.preventDefault();
    for (const file of files) this.finish(file, null);
    Object.assign(this, { stop: new AbortController(), isRunning: true });
    addEventListener("beforeunload", warn);
    fill(
      this.actions,
      button("Stop", () => this.stop.abort()),
    ).firstChild.focus();
    this.show();
    const redraw = setInterval(() => this.show(), REDRAW_MILLISECONDS);
    await this.sendAll(files);
    clearInterval(redraw);
    removeEventListener("beforeunload", warn);
    this.isRunning = false;
    const open = this.files.filter((file) => !file.outcome || file.isTemporary);
    this.show();
    // A request that was stopped or has failed may have stored files too.
    const mayUndo = this.hasChanged() || open.length > 0;
    fill(
      this.actions,
      mayUndo && button("Undo…", () => askToUndo(this.command, () => this.node.close())),
      open.length > 0 && button(`Send ${counted(open.length, "file")} again`, () => this.run(open)),
      button("Done", () => this.node.close(), { className: "primary" }),
    ).lastChild.focus();
  }

  hasChanged() {
    const { stored, damaged, already_stored: known } = this.counts;
    return stored > 0 || damaged > 0 || (known > 0 && this.diagnosis !== "");
  }

  async sendAll(files) {
    let parts = [];
    let bytes = 0;
    for (const [at, file] of files.entries()) {
      if (this.stop.signal.aborted) return;
      try {
        const body = await file.open();
        // A file that cannot be read would look like a broken network.
        await body.slice(0, 1).arrayBuffer();
        parts.push({ file, body });
        bytes += body.size;
      } catch (error) {
        this.finish(file, "failed", sentences(error));
      }
      const next = files[at + 1];
      const size = Math.max(parts.length / REQUEST.files, bytes / REQUEST.bytes);
      if (next && size < (folderOf(next) === folderOf(file) ? 10 : 1)) continue;
      if (parts.length) await this.send(parts);
      parts = [];
      bytes = 0;
    }
  }

  async send(parts) {
    const { signal } = this.stop;
    const query = new URLSearchParams({ command: this.command });
    if (this.diagnosis) query.set("label", `diagnosis=${this.diagnosis}`);
    const pieces = parts.flatMap(({ file, body }) => {
      const isOnMedium = this.media.some((folder) => file.path.startsWith(folder));
      const line = { name: nameOf(file), bytes: body.size, on_medium: isOnMedium };
      return [`${JSON.stringify(line)}\n`, body];
    });
    try {
      const options = { file: new Blob(pieces), signal };
      const { files } = await retrying(() => request("POST", `files?${query}`, options), signal);
      for (const answer of files) this.take(answer, parts[answer.index].file);
    } catch (error) {
      if (signal.aborted) return;
      for (const { file } of parts) {
        file.isTemporary = error.isTemporary || error.status === 401;
        this.finish(file, "failed", sentences(error));
      }
      // The next files would wait and fail in the same way.
      if (parts[0].file.isTemporary && error.status !== 502) this.stop.abort();
    }
  }

  take(answer, sent) {
    const { inner_path: inner, outcome, problem, remarks } = answer;
    const file = inner ? { path: `${sent.path}/${inner}` } : sent;
    const text = problem ? `${problem.detail} ${problem.advice}` : remarks.join("; ");
    file.isTemporary = problem?.status >= 500;
    this.finish(file, outcome, text);
    LEVELS.forEach((key, level) => answer[key] && this.subjects[level].add(answer[key]));
    if (answer.series_id && !answer.no_case) this.cases.add(answer.series_id);
  }

  // An outcome of null forgets the earlier one.
  finish(file, outcome, text) {
    file.row?.remove();
    if (file.outcome) this.counts[file.outcome] -= 1;
    file.outcome = outcome;
    if (!outcome) return void (file.isTemporary = false);
    this.counts[outcome] = (this.counts[outcome] ?? 0) + 1;
    file.row = h(`p.${outcome}`, h("span", file.path), h("span", joined(OUTCOMES[outcome], text)));
    this.unshown.push(file);
  }

  // Rows come in groups, which the browser skips while they are out of sight. Failures come first.
  show() {
    const { counts, table } = this;
    for (const { row, outcome } of this.unshown.splice(0)) {
      if (["failed", "damaged", "dropped"].includes(outcome)) table.prepend(row);
      else if (this.group?.children.length < GROUP_ROWS) this.group.append(row);
      else table.append((this.group = h("div", row)));
    }
    const [patients, studies, series, files] = this.subjects.map(({ size }) => size);
    if (files) {
      const all = [
        counted(patients, "patient"),
        counted(studies, "study", "studies"),
        counted(this.cases.size, "case"),
        counted(files, "file"),
      ];
      const hidden = counted(series - this.cases.size, "further series", "further series");
      fill(
        this.totals,
        `${all.join(", ")}.`,
        series > this.cases.size && ` The library leaves out ${hidden}, such as reports.`,
        this.hasChanged() && ` To take it back: sfmedir undo ${this.command.slice(0, 12)}`,
      );
    }
    const rest = this.files.filter((file) => !file.outcome).length;
    this.progress.value = this.files.length - rest;
    this.summary.textContent = joined(
      ...Object.entries(OUTCOMES).map(
        ([key, text]) => counts[key] && `${counts[key].toLocaleString("en")} ${text}`,
      ),
      rest && `${rest.toLocaleString("en")} ${this.isRunning ? "to go" : "not sent"}`,
    );
  }
}
