// The studies of the archive, found by names, words and filters. One patient, or one study.
import { get, pages, session } from "/api.js";
import { apartLinks, apartSections } from "/apart.js";
import { patient, patientName } from "/cases.js";
import { button, changed, counted, failed, fill, h, joined, link, loading, state } from "/dom.js";
import { pickFiles } from "/drop.js";
import { FILTERS, Filters, only, uncomparedText } from "/filters.js";
import { saveAsFinding } from "/findings.js";
import { Selection } from "/selection.js";
import { sorted, studiesOf, studyGrid, studyTable, timeline } from "/studies.js";
import { pickTable } from "/tables.js";

const PAGE_CASES = 60;
// The server has only this order. The browser sorts at most so many cases in another one.
const LATEST_FIRST = "-date";
const SORTED_CASES = 5000;

export function library({ parameters, signal }) {
  const view = new Library(parameters, signal);
  return { title: "Library", element: view.element, ready: view.start() };
}

class Library {
  constructor(all, signal) {
    const parameters = only(all, [...Object.keys(FILTERS), "table", "sort"]);
    Object.assign(this, { parameters, signal, cases: [], next: null, shown: 0 });
    this.order = parameters.get("sort") ?? LATEST_FIRST;
    this.chosen = only(parameters, Object.keys(FILTERS));
    this.query = changed(this.chosen, { searchable: true });
    const go = (next) => (location.hash = link("library", next));
    this.filters = new Filters(parameters, go, "find");
    this.selection = new Selection(this.query);
    this.side = h("aside.filters", { "aria-label": "Filters" }, h("p.muted", "Counting…"));
    this.total = h("h1");
    this.body = h("div");
    this.end = h("div.more");
    this.toApart = h("div.row.to-apart");
    this.apart = h("div");
    const form = (text, table) =>
      button(text, () => this.filters.change({ table, sort: null }), {
        id: `as-${text}`,
        "aria-pressed": parameters.has("table") === !!table,
      });
    this.element = h(
      "div.library",
      h(
        "div.bar",
        this.filters.form,
        saveAsFinding(this.chosen),
        button("Open files…", () => pickFiles(false)),
        button("Open a folder…", () => pickFiles(true)),
        (session.has("uploader") || session.opensFiles()) && button("Open a table…", pickTable),
      ),
      this.side,
      h(
        "section.results",
        h("div.heading", this.total, h("div.group", form("Grid", null), form("Table", true))),
        this.toApart,
        this.body,
        this.end,
        this.apart,
      ),
    );
  }

  async start() {
    const digits = (this.query.get("find") ?? "").trim().toLowerCase();
    const isID = /^[c-f][0-9a-f]{11,31}$/.test(digits);
    const found = isID && (await get(`ids/${digits}`, this.signal).catch(() => null));
    if (found) {
      this.query.delete("find");
      this.query.set("within", found.id);
    }
    await this.load();
  }

  async load() {
    const isFirst = !this.shown;
    fill(this.end, loading("Loading cases"));
    try {
      await this.fetchMore();
      this.show();
    } catch (error) {
      if (isFirst) fill(this.side, this.filters.groups([]));
      return fill(this.end, failed("The cases cannot be listed", error, () => this.load()));
    }
    // Counting takes longer than a page, so it follows.
    if (isFirst) await this.count();
  }

  async fetchMore() {
    const isSorted = this.order !== LATEST_FIRST;
    if (isSorted && this.shown) return;
    const query = changed(this.query, { after: this.next });
    for await (const page of pages(query, isSorted ? 500 : PAGE_CASES, this.signal)) {
      this.cases.push(...page.cases);
      this.next = page.next;
      this.uncompared ??= page.uncompared_series;
      if (!isSorted || this.cases.length >= SORTED_CASES) return;
    }
  }

  show() {
    const { selection, order, cases } = this;
    const isSorted = order !== LATEST_FIRST;
    const all = isSorted ? sorted(studiesOf(cases), order) : studiesOf(cases);
    // The last study may continue on the next page.
    const whole = this.next && all.length > this.shown + 1 ? all.length - 1 : all.length;
    const studies = all.slice(0, isSorted ? this.shown + PAGE_CASES : whole);
    const hasMore = isSorted ? studies.length < all.length : this.next;
    selection.boxes = [];
    const content = this.parameters.has("table")
      ? studyTable(studies, selection, order, (sort) => this.filters.change({ sort }))
      : studyGrid(studies, selection);
    selection.update();
    const limit = `Only the latest ${counted(cases.length, "case")} are sorted. Add a filter.`;
    const warning = isSorted && this.next && h("p.literal", limit);
    const gap = uncomparedText(this.uncompared);
    fill(
      this.body,
      gap && h("p.literal", gap),
      cases.length ? [selection.element, warning, content] : empty(this.chosen),
    );
    fill(this.end, hasMore && button("Show more", () => this.load()));
    const firstNew = this.shown > 0 && content.querySelectorAll(".patient")[this.shown];
    if (firstNew) firstNew.focus({ preventScroll: true });
    this.shown = studies.length;
  }

  async count() {
    const path = `cases?${changed(this.query, { limit: 1 })}`;
    const page = await get(path, this.signal).catch(() => null);
    const hasFilters = this.cases.length > 0 || this.chosen.size > 0;
    fill(this.side, hasFilters && this.filters.groups(page?.counts ?? []));
    if (!page) return;
    fill(this.toApart, page.apart && apartLinks(page.apart));
    fill(this.apart, page.apart && apartSections(page.apart, this.parameters));
    const total = (page.total_is_partial ? "More than " : "") + counted(page.total, "case");
    this.total.textContent = total;
    this.selection.total = total.toLowerCase();
    this.selection.update();
  }
}

// #patient/ID and #study/ID. Also has the series that no search finds, such as reports.
// The parameter `study` chooses some of a patient's studies.
export function subject({ id, parameters, signal }) {
  const element = h("div.sheet.broad");
  const chosen = parameters.getAll("study");
  const ids = chosen.length ? chosen : [id];
  const filters = new URLSearchParams(ids.map((one) => ["within", one]));
  const isPatient = id.startsWith("c");
  const isPart = !isPatient || chosen.length > 0;
  let priors = session.isResearcher() ? null : true;

  async function load() {
    fill(element, loading("Loading"));
    try {
      const cases = [];
      for await (const page of pages(changed(filters, { priors }), 500, signal)) {
        if (cases.push(...page.cases) >= SORTED_CASES) return show(cases, page.next);
      }
      show(cases);
    } catch (error) {
      fill(element, failed("The studies cannot be listed", error, load));
    }
  }

  function show(listed, hasMore) {
    const back = h("a.back", { href: "#library" }, "← Library");
    // A study may have moved to another person since the link was made.
    const cases = listed.filter((one) => !chosen.length || one.patient_id === id);
    if (!cases.length) return fill(element, state("Nothing is here", "It may be removed.", back));
    const [first] = cases;
    const studies = studiesOf(cases);
    const selection = new Selection(filters);
    selection.total = (hasMore ? "more than " : "") + counted(cases.length, "case");
    const facts = joined(
      patientName(first) && first.patient,
      first.birth_date && `born ${first.birth_date.replace(/^(\d{4})(\d\d)/, "$1-$2-")}`,
      !first.own && first.site,
      isPatient && (hasMore ? "the latest " : "") + counted(studies.length, "study", "studies"),
    );
    const href = link(`patient/${first.patient_id}`);
    fill(
      element,
      back,
      h(
        "div.heading",
        h("h1", patient(first) || "Unknown patient"),
        h("span.muted.gap", facts),
        isPart && first.patient_id && h("a.button", { href }, "All studies"),
      ),
      selection.element,
      timeline(studies, selection),
    );
  }

  // The browser's history keeps titles, so they have no name.
  return { title: isPatient ? "Patient" : "Study", element, ready: load() };
}

function empty(chosen) {
  if (chosen.size) {
    return state(
      "No case matches",
      session.isResearcher()
        ? "Researchers cannot search names, true ids or reports. All filters must match."
        : "Names and numbers are found by their beginning. A report must affirm the words in one " +
            "clause, so put commas between findings. All filters must match.",
      h("a.button", { href: "#library" }, "Show all cases"),
    );
  }
  if (session.isResearcher()) {
    return state(
      "No case is open for research",
      "Researchers get only cases that can be pseudonymised, and whose pixels show no text or face.",
    );
  }
  return state(
    "The library is empty",
    session.has("uploader")
      ? "Drop DICOM files, pictures, archives or whole folders on this page to store them."
      : "A person with the role uploader, or the PACS, can store cases.",
  );
}
