// The cases of the archive, found by words and filters.
import { download, get, session } from "/api.js";
import { card } from "/cases.js";
import { button, changed, counted, failed, fill, h, link, loading, state } from "/dom.js";
import { pickFiles } from "/drop.js";
import { FILTERS, Filters, only } from "/filters.js";

const PAGE_CASES = 48;

export function library({ parameters, signal }) {
  const chosen = only(parameters, Object.keys(FILTERS));
  const filters = new Filters(chosen, (next) => (location.hash = link("library", next)));
  const [side, total, body] = [h("aside.filters", { "aria-label": "Filters" }), h("h1"), h("div")];
  const [grid, end] = [h("div.grid"), h("div.more")];
  const exporter = button("Export", () => download(chosen), { hidden: true });

  async function load(after) {
    const query = changed(chosen, { searchable: true, limit: PAGE_CASES, after });
    fill(after ? end : body, loading("Loading cases"));
    try {
      show(await get(`cases?${query}`, signal), after);
    } catch (error) {
      if (!after) fill(side, filters.groups([]));
      fill(
        after ? end : body,
        failed("The cases cannot be listed", error, () => load(after)),
      );
    }
  }

  function show(page, after) {
    const cards = page.cases.map((found) => card(found, link(`case/${found.id}`)));
    grid.append(...cards);
    fill(end, page.next && button("Show more", () => load(page.next)));
    if (after) return cards[0]?.focus({ preventScroll: true });
    total.textContent = (page.total_is_partial ? "More than " : "") + counted(page.total, "case");
    exporter.hidden = !page.total || !session.has("reader");
    fill(side, (page.total > 0 || chosen.size > 0) && filters.groups(page.counts));
    fill(body, page.total ? [grid, end] : empty(chosen));
  }

  return {
    title: "Library",
    ready: load(),
    element: h(
      "div.library",
      h(
        "div.bar",
        filters.form,
        button("Open files…", () => pickFiles(false)),
        button("Open a folder…", () => pickFiles(true)),
      ),
      side,
      h("section.results", h("div.heading", total, exporter), body),
    ),
  };
}

function empty(chosen) {
  if (chosen.size) {
    return state(
      "No case matches",
      "All filters must match, and a report must affirm the words in one clause. " +
        "Put commas between findings, or try fewer of them.",
      h("a.button", { href: "#library" }, "Show all cases"),
    );
  }
  return state(
    "The library is empty",
    session.has("uploader")
      ? "Drop DICOM files, pictures, archives or whole folders on this page to store them."
      : "A person with the role uploader, or the PACS, can store cases.",
  );
}
