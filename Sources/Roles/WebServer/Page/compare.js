// A case in the viewer: alone, as one of a list, or beside the query that has found it.
import { get, retrying, request, session } from "/api.js";
import { ageAndSex, card, description, kind, labelText, sliceOf, thumbnail } from "/cases.js";
import { askBoxLabel, details } from "/details.js";
import {
  button,
  changed,
  copyLink,
  counted,
  dialog,
  failed,
  fill,
  h,
  joined,
  link,
  loading,
  state,
} from "/dom.js";
import { FILTERS, Filters, only, uncomparedText } from "/filters.js";
import { groupNote, offersFindings } from "/findings.js";
import { Linking } from "/linking.js";
import { drawable, marksOf } from "/marks.js";
import { Stack, windowOfCT, windowText, withQuery } from "/stack.js";
import { keptMarks, showView } from "/teaching.js";
import { KEYS, Viewer } from "/viewer.js";

const OPTIONS = ["k", "frame", "region", "every_series", "any_kind", "robust", "head"];
const EXAMPLES = { like: "Like", unlike: "Not like" };
const REMARKS = {
  nearly_constant: "The query is almost blank.",
  may_be_manipulated: "The query may be manipulated.",
  nothing_alike: "Nothing in the archive is like the query.",
  region_ignored: "The box was not compared.",
  no_encoder: "Less accurate: the server has no encoder.",
  encoder_failed: "Less accurate: the encoder has failed.",
  example_ignored: "An example is no longer available, and was ignored.",
  only_noise: "The query shows only noise; choose another slice.",
  middle_tile: "Only the middle tile of the mosaic was compared.",
  taken_for_ct: "The query states no modality, and was compared as CT because of its values.",
  groups_pending: "No groups yet: the search is still learning. Repeat it soon.",
  roughly_compared: "New pictures were compared only roughly.",
  incomplete: "Some cases could not be compared.",
};

// What meets the filter, but was not compared.
function notComparedText(left) {
  const { between_key_slices: between, mask_series: masks, unindexed_files: files } = left;
  return [
    files > 0 && `The index is being filled, and lacks ${counted(files, "file")}. `,
    between && "Series were compared only by their key slices. ",
    left.mosaic_tiles && "Stored mosaics were compared only by their middle tile. ",
    left.edges && "The encoder cuts off the edges of pictures. ",
    masks === 1 && "1 series was taken for a mask, and not compared. ",
    masks > 1 && `${masks} series were taken for masks, and not compared. `,
  ];
}

const boxOf = ([x, y, width, height] = []) => (height ? { x, y, width, height } : null);

// The parameters of a search from this slice. `kept` are those that stay.
function searchFrom({ source, frame }, box, window, kept) {
  const [folder, id] = source.split("/");
  return link(
    "search",
    changed(kept, {
      [folder === "files" ? "id" : "query"]: id,
      frame: frame || null,
      region: box && [box.x, box.y, box.width, box.height].join(),
      window: window && windowText(window),
    }),
  );
}

function groupTitle({ group, labels }, key) {
  const hasText = group && key === "diagnosis" && labels.diagnosis === group;
  return (hasText && labelText(labels.diagnosis_text)) || group || "By appearance";
}

function showKeys() {
  const node = dialog(
    "Keys and mouse",
    h(
      "dl.keys",
      KEYS.map(([keys, text]) => [h("dt", keys), h("dd", text)]),
    ),
    h("p.muted", "Keys act on the picture that has the focus, or else on the case."),
    h(
      "div.row",
      button("Close", () => node.close()),
    ),
  );
}

// The viewer of a case with its details, and the strip of cases to choose from.
class Reading {
  constructor(signal, kept = {}) {
    this.signal = signal;
    this.viewer = new Viewer(
      "Case",
      (...start) => (location.hash = searchFrom(...start, kept)),
    );
    this.aside = h("aside.details");
    this.strip = h("div.strip", { role: "group", "aria-label": "Cases" });
    this.items = [];
    addEventListener("keydown", (event) => this.press(event), { signal });
  }

  // An item is { found, href, title, entry, isHidden, heading, onSteer }.
  setItems(items, more) {
    Object.assign(this, { items, more });
    items.forEach((item, index) => {
      const title = item.isHidden ? `Case ${index + 1}` : undefined;
      item.card = card(item.found, item.href, { badge: `${index + 1}`, title });
      const { clause } = item.found;
      if (clause) item.card.append(h("span.quote", h("q", { title: clause }, clause)));
      item.card.onclick = (event) => {
        if (event.ctrlKey || event.metaKey || event.shiftKey) return;
        event.preventDefault();
        this.select(item);
      };
    });
    const groups = [];
    for (const { heading, card, found } of items) {
      if (!groups.length || groups.at(-1).value !== found.group)
        groups.push({ value: found.group, heading, cards: [] });
      groups.at(-1).cards.push(card);
    }
    const section = ({ heading, cards }) =>
      heading ? h("section", h("h3", { title: heading }, heading), h("div", cards)) : cards;
    fill(this.strip, groups.map(section), more);
  }

  // Shows all CT cases in the query's window. Thumbnails follow when it has stopped changing.
  setWindow(window) {
    this.window = window;
    clearTimeout(this.timer);
    this.timer = setTimeout(() => {
      for (const { found, card } of this.items.filter((item) => item.found.modality === "CT"))
        card.firstChild.replaceWith(thumbnail(Object.assign(found, { window })));
    }, 400);
  }

  async select(item) {
    if (!item || this.signal.aborted) return;
    history.replaceState(null, "", item.href);
    for (const other of this.items) other.card.ariaCurrent = other === item;
    item.card?.scrollIntoView({ block: "nearest", inline: "nearest" });
    this.item = item;
    await this.open(item.found);
  }

  // Shows a series of the selected case.
  async open(found) {
    const { item, viewer } = this;
    Object.assign(this, { shown: found, study: [], marks: [] });
    const remark = found.rank && "best match";
    const window = found.modality === "CT" ? this.window : null;
    const view = found === item.found ? item.entry?.view : null;
    viewer.start({ ...sliceOf(found), window, remark, tile: view?.tile }, boxOf(found.matched_box));
    if (view) showView(viewer, view);
    this.onOpen?.();
    this.describe();
    const isCurrent = () => this.item === item && this.shown === found;
    try {
      const series = await this.refresh();
      if (isCurrent()) viewer.setStack(Stack.ofCase(series), found.modality === "CT");
    } catch (error) {
      if (isCurrent())
        fill(
          this.aside,
          failed("The case cannot be read", error, () => this.open(found)),
        );
    }
  }

  async refresh() {
    const found = this.shown;
    const series = await get(`cases/${found.file_id}`, this.signal);
    Object.assign(found, series.case);
    if (this.shown !== found) return series;
    this.study = series.study.filter((other) => other.width > 0);
    this.marks = marksOf(series.files);
    this.describe();
    return series;
  }

  describe() {
    const { item, shown, study, marks } = this;
    const focus = document.activeElement.id;
    const name = (series, at) =>
      joined(
        item.isHidden ? `Series ${at + 1}` : description(series) || kind(series),
        counted(series.slices || series.files, "slice"),
      );
    const own = (series) => (series.id === item.found.id ? item.found : series);
    const picker = h(
      "select",
      {
        id: "series",
        "aria-label": "Series",
        onchange: () => this.open(own(study[picker.selectedIndex])),
      },
      study.map((series, at) =>
        h("option", { selected: series.id === shown.id }, name(series, at)),
      ),
    );
    fill(
      this.viewer.caption,
      h("b", item.title),
      study.length > 1 ? picker : h("span", !item.isHidden && description(shown)),
    );
    const kept = keptMarks(sliceOf(item.found), item.entry?.view);
    this.viewer.setMarks(item.isHidden ? [] : [...drawable(marks), ...kept]);
    const onReveal = () => {
      item.isHidden = false;
      this.describe();
      this.aside.firstChild.focus();
    };
    const onChange = async () => {
      await this.refresh();
      if (item.card) this.setItems(this.items, this.more);
      if (item.card) this.item.card.ariaCurrent = true;
    };
    fill(this.aside, details(shown, { ...item, viewer: this.viewer, marks, onReveal, onChange }));
    if (focus) document.getElementById(focus)?.focus();
  }

  press(event) {
    const isTyping = event.target.closest("input, select, textarea, dialog, .facts, details");
    const isClick = event.target.closest("a, button") && [" ", "Enter"].includes(event.key);
    if (event.defaultPrevented || isTyping || isClick || event.altKey) return;
    const step = !event.shiftKey && { ArrowLeft: -1, ArrowRight: 1 }[event.key];
    if (event.key === "?") showKeys();
    else if (step) this.select(this.items[this.items.indexOf(this.item) + step]);
    else this.viewer.press(event);
  }
}

// #case/ID, and #case/ID?list=LIST to step through a list.
export function single({ id, parameters, signal }) {
  const reading = new Reading(signal);
  const body = h("div.body");
  const [list, isHidden] = [parameters.get("list"), parameters.has("hide")];
  const back = list ? link(`list/${list}`, only(parameters, ["hide"])) : "#library";
  const backLink = h("a.back", { href: back }, list ? "← List" : "← Library");

  async function load() {
    fill(body, loading("Loading the case"));
    try {
      const items = list ? await ofList() : [];
      const item = items.find(({ found }) => found.file_id === id) ?? {
        found: (await get(`cases/${encodeURIComponent(id)}`, signal)).case,
        href: location.hash,
        title: "Case",
        isHidden,
      };
      fill(
        body,
        h("div.stages.single", reading.viewer.element, reading.aside),
        list && reading.strip,
      );
      reading.setItems(items);
      await reading.select(item);
    } catch (error) {
      fill(body, failed("The case cannot be opened", error, load));
    }
  }

  async function ofList() {
    const { name, entries } = await get(`lists/${encodeURIComponent(list)}`, signal);
    backLink.textContent = `← ${name}`;
    return entries.map((entry, at) => ({
      found: { ...entry.case, frame: entry.frame },
      entry,
      isHidden,
      href: link(`case/${entry.case.file_id}`, parameters),
      title: `Case ${at + 1} of ${entries.length}`,
    }));
  }

  const bar = h(
    "div.bar",
    backLink,
    h("span.gap"),
    button("Copy link", () => copyLink()),
    button("Keys", showKeys),
  );
  return { title: "Case", element: h("div.compare", bar, body), ready: load() };
}

// #search?id=ID, ?query=ID or ?series=UID, with filters and options.
export function search({ parameters, signal }) {
  const view = new Search(parameters, signal);
  return { title: "Compare", element: view.element, ready: view.load() };
}

class Search {
  constructor(all, signal) {
    const parameters = changed(all, { case: null });
    const kept = only(parameters, [...Object.keys(FILTERS), "any_kind", "same_patient"]);
    Object.assign(this, { parameters, signal, chosen: all.get("case") });
    this.reading = new Reading(signal, kept);
    Object.assign(this.reading.viewer.banner, { textContent: "OTHER PATIENT, NOT FOR DIAGNOSIS" });
    this.query = new Viewer(
      "Query",
      (...start) => (location.hash = searchFrom(...start, kept)),
    );
    this.linking = new Linking(this.query, this.reading.viewer, () => {
      if (this.query.hounsfieldWindow) this.reading.setWindow(this.query.hounsfieldWindow);
    });
    this.reading.onOpen = () => this.linking.align();
    // Keeps both pictures at the same height.
    this.query.banner.hidden = false;
    fill(this.query.caption, h("b", "Query"));
    [this.right, this.notes] = [h("div.found"), h("p.notes", { role: "status" })];
    this.element = h(
      "div.compare",
      this.bar(),
      h(
        "div.body",
        h("div.stages", this.query.element, this.right),
        this.reading.strip,
        this.notes,
      ),
    );
    this.grouping.hidden = !parameters.has("head", "none");
    this.byFindings.hidden = !parameters.has("head", "findings");
    // The id of a file begins with f. For a wider level, the search names the file.
    if (parameters.get("id")?.startsWith("f")) this.showQuery(`files/${parameters.get("id")}`);
    if (parameters.has("query")) this.showQuery(`queries/${parameters.get("query")}`);
  }

  go(changes) {
    location.hash = link("search", changed(this.parameters, changes));
  }

  bar() {
    const { parameters, signal } = this;
    const filters = new Filters(parameters, (next) => (location.hash = link("search", next)));
    const count = async () =>
      (
        await get(
          `cases?${changed(only(parameters, Object.keys(FILTERS)), {
            searchable: true,
            limit: 1,
          })}`,
          signal,
        )
      ).counts;
    const option = (name, text) => filters.chip(name, "true", text);
    const region = parameters.get("region");
    const example = ([name, value]) => {
      const chip = filters.chip(name, value, EXAMPLES[name]);
      const [, id, frame] = value.match(/^([0-9a-f]+)(?::(\d+))?$/) ?? [];
      const source = `${id?.length === 16 ? "queries" : "files"}/${id}`;
      chip.append(thumbnail({}, { source, frame: Number(frame ?? 0) }));
      return Object.assign(chip, { title: "Remove this example" });
    };
    return h(
      "div.bar",
      filters.form,
      filters.popup(count),
      filters.chosen(),
      region && filters.chip("region", region, "Only the box"),
      (this.boxSaver = h("span", { hidden: true })),
      [...only(parameters, Object.keys(EXAMPLES))].map(example),
      (this.grouping = filters.chip("head", "none", "No groups")),
      (this.byFindings = filters.chip("head", "findings", "By findings")),
      option("any_kind", "Any modality"),
      option("same_patient", "Same patient too"),
      h("span.gap"),
      this.linking.element,
      button("Copy link", () => copyLink()),
      button("Keys", showKeys),
    );
  }

  async showQuery(source) {
    if (!/^\w+\/[0-9a-f]+$/.test(source)) return;
    const box = this.parameters.get("region")?.split(",").map(Number);
    const frame = Number(this.parameters.get("frame"));
    const [center, width] = this.parameters.get("window")?.split(",").map(Number) ?? [];
    const window = width > 0 && isFinite(center + width) ? { center, width } : null;
    this.query.start({ source, frame, window, remark: "query" }, boxOf(box));
    if (!source.startsWith("files/")) return this.query.setStack(Stack.ofDropped(source), !!window);
    // The viewer reports the errors of its picture.
    const series = await get(source.replace("files", "cases"), this.signal).catch(() => null);
    if (series) this.query.setStack(Stack.ofCase(series), series.case.modality === "CT");
    if (!box || !series?.case.own || !session.has("uploader")) return;
    const save = () => askBoxLabel(source.split("/")[1], frame, box);
    this.boxSaver.replaceWith(button("Save the box…", save, { id: "save-box" }));
  }

  async load() {
    const { parameters, signal } = this;
    const options = only(parameters, [...Object.keys({ ...FILTERS, ...EXAMPLES }), ...OPTIONS]);
    options.set(parameters.has("same_patient") ? "every_series" : "other_patients", true);
    const json = { queries: [Object.fromEntries(only(parameters, ["id", "query", "series"]))] };
    fill(this.right, loading("Searching"));
    const search = async () => {
      const { searches } = await retrying(
        () => request("POST", `search?${options}`, { json, signal }),
        signal,
      );
      const { problem } = searches[0];
      if (!problem) return searches[0];
      const isTemporary = problem.status > 499;
      throw Object.assign(new Error(problem.detail), problem, { isTemporary });
    };
    try {
      await this.show(await withQuery(parameters.get("query"), search));
    } catch (error) {
      fill(
        this.right,
        failed("The search has failed", error, () => this.load()),
      );
    }
  }

  async show({ query, results, remarks, compared_with: compared, head, ...answer }) {
    const uncompared = answer.uncompared_series;
    const { parameters, reading } = this;
    if (!this.query.slice) this.showQuery(`files/${query.file_id}`);
    this.query.isCT = query.modality === "CT";
    this.query.describe();
    if (this.query.isCT && this.query.found) {
      const ofFile = () => windowOfCT(this.query.found).catch(() => null);
      reading.window = this.query.hounsfieldWindow ?? (await ofFile());
    }
    // A box or examples give another order than the terms for whole pictures.
    const isSteered = ["region", ...Object.keys(EXAMPLES)].some((name) => parameters.has(name));
    for (const found of results) {
      if (found.modality === "CT") found.window = reading.window;
      if (isSteered) found.likeness = "";
    }
    fill(this.query.caption, h("b", "Query"), h("span", joined(kind(query), ageAndSex(query))));
    // A filter for modalities leaves only the plane to the query.
    const unstated = parameters.has("modality") ? "plane" : "modality, such as JPEG files";
    fill(
      this.notes,
      h("b", [...remarks.map((one) => REMARKS[one]), uncomparedText(uncompared) || ""].join(" ")),
      " ",
      results.length > 0 && "Similar in appearance; the disease may differ. ",
      parameters.has("region") &&
        !remarks.includes("region_ignored") &&
        "Ordered by the box, saved boxes first. ",
      compared && `Compared only with ${compared}, and with pictures that state no ${unstated}. `,
      notComparedText(answer.not_compared ?? {}),
      answer.findings
        ? groupNote(answer.findings)
        : head && `Grouped by ${head}; the number of cases in a group is no vote.`,
    );
    if (head) this.grouping.hidden = false;
    if (head && !answer.findings) offersFindings().then((yes) => (this.byFindings.hidden = !yes));
    if (!results.length) return this.showNothing(compared);
    const count = Number(parameters.get("k") ?? 10);
    const items = results.map((found) => ({
      found,
      href: link("search", changed(parameters, { case: found.id })),
      title: `Case ${found.rank} of ${results.length}`,
      heading: head && groupTitle(found, head),
      onSteer: (name) => {
        const next = changed(parameters, {});
        next.append(name, `${found.file_id}:${found.frame}`);
        location.hash = link("search", next);
      },
    }));
    const more = () => this.go({ k: count + 10, case: reading.item.found.id });
    reading.viewer.banner.hidden = false;
    if (parameters.has("same_patient"))
      reading.viewer.banner.textContent = "MAY BE ANOTHER PATIENT, NOT FOR DIAGNOSIS";
    fill(this.right, reading.viewer.element, reading.aside);
    reading.setItems(
      items,
      results.length >= count && count < 200 && button("More", more, { id: "more" }),
    );
    await reading.select(items.find(({ found }) => found.id === this.chosen) ?? items[0]);
  }

  showNothing(compared) {
    const filters = only(this.parameters, Object.keys(FILTERS));
    const cleared = Object.fromEntries([...filters.keys()].map((name) => [name, null]));
    fill(
      this.right,
      state(
        "No similar case was found",
        filters.size
          ? "No case of another patient matches the filters." +
            (filters.has("text") ? " The library also lists suspicions and other languages." : "")
          : `The archive has no ${compared || "picture"} of another patient.`,
        filters.size > 0 && button("Remove the filters", () => this.go(cleared)),
        compared && button("Compare with any modality", () => this.go({ any_kind: true })),
      ),
    );
  }
}
