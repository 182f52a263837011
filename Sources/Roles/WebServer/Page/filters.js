// The search box, and chips for filters. The parameters of the URL are the only state.
import { session } from "/api.js";
import { ask, button, changed, counted, field, fill, h } from "/dom.js";

export const FILTERS = {
  find: "Search",
  text: "Words",
  verdict: "In the report",
  site: "Site",
  label: "Label",
  age: "Age",
  since: "From",
  until: "Until",
  patient: "Patient",
  uid: "Accession or UID",
  collection: "Collection",
  within: "Id",
};
// These have no list of values.
const TYPED = {
  age: { placeholder: "40-59", pattern: "\\d{1,3}(-\\d{0,3})?" },
  since: { type: "date" },
  until: { type: "date" },
  patient: {},
  uid: {},
};

// The searchable attributes that this person may filter by.
export const attributes = () =>
  session.person?.attributes.filter((one) => one.for_researchers || !session.isResearcher()) ?? [];

// Makes a filter of each attribute that the server has declared.
export function addAttributes(declared) {
  for (const { name, title } of declared) FILTERS[name] = title;
}

// The warning for the field `uncompared_series` of an answer.
export const uncomparedText = (count) =>
  count > 0 &&
  `${counted(count, "case")} could not be compared with the filter, because the archive has ` +
    "not read their attributes yet.";

export const only = (parameters, names) =>
  new URLSearchParams([...parameters].filter(([name]) => names.includes(name)));

function words(name, value) {
  if (name !== "label") return [FILTERS[name], value.replace(/\^+/g, " ").trim()];
  const [key, ...rest] = value.split("=");
  return [key[0].toUpperCase() + key.slice(1).replaceAll("_", " "), rest.join("=") || "any"];
}

export class Filters {
  // `onChange(parameters)` navigates. `boxName` is the filter that the box sets.
  constructor(parameters, onChange, boxName = "text") {
    Object.assign(this, { parameters, boxName });
    // A verdict needs words.
    this.onChange = (next) =>
      onChange(next.has("find") || next.has("text") ? next : changed(next, { verdict: null }));
    const box = h("input", {
      type: "search",
      id: "words",
      value: parameters.get(boxName) ?? "",
      "aria-label": FILTERS[boxName],
      placeholder: session.isResearcher()
        ? "Pseudonym, or description: T1 axial"
        : boxName === "find"
          ? "Patient, accession number, or findings: left effusion, no pneumothorax"
          : "left effusion, no pneumothorax",
      title: 'Finds what reports and labels affirm. "Quotation marks" find exactly these words.',
      // The cross in the box sends no form.
      oninput: () => !box.value && parameters.has(boxName) && this.change({ [boxName]: null }),
    });
    const onsubmit = (event) => {
      event.preventDefault();
      this.change({ [boxName]: box.value.trim() });
    };
    this.form = h("form.words", { role: "search", onsubmit }, box, h("button", "Find"));
  }

  change(changes) {
    this.onChange(changed(this.parameters, changes));
  }

  chip(name, value, text, count) {
    const isChosen = this.parameters.has(name, value);
    const toggle = () => {
      const copy = new URLSearchParams(this.parameters);
      if (isChosen) copy.delete(name, value);
      else copy.append(name, value);
      this.onChange(copy);
    };
    const node = button(
      [h("span", text), count && h("small", count.toLocaleString("en"))],
      toggle,
      { id: `chip-${name}-${value}`, title: text, "aria-pressed": isChosen },
    );
    node.classList.add("chip");
    return node;
  }

  // A chip for each filter that is set, except the words.
  chosen() {
    return [...this.parameters]
      .filter(([name]) => name in FILTERS && name !== this.boxName)
      .map(([name, value]) => this.chip(name, value, words(name, value).join(": ")));
  }

  // A group of chips for each filter, from the `counts` of GET /api/cases.
  groups(counts) {
    const groups = new Map();
    const isCounted = (name, value) => counts.some((c) => c.filter === name && c.value === value);
    const rest = [...this.parameters]
      .filter(([name]) => name in FILTERS && name !== this.boxName)
      .filter(([name, value]) => !isCounted(name, value))
      .map(([filter, value]) => ({ filter, value }));
    const order = ["find", "text", ...attributes().map(({ name }) => name), ...Object.keys(FILTERS)];
    const all = [...counts, ...rest].sort(
      (a, b) => order.indexOf(a.filter) - order.indexOf(b.filter),
    );
    for (const { filter, value, cases } of all) {
      const [title, text] = words(filter, value);
      groups.set(title, [...(groups.get(title) ?? []), this.chip(filter, value, text, cases)]);
    }
    // Each kept measurement has another value.
    if (!this.parameters.has("label")) groups.delete("Measurement");
    if (groups.get("Site")?.length === 1 && !this.parameters.has("site")) groups.delete("Site");
    return [
      [...groups].map(([title, chips]) => h("section", h("h3", title), h("div.chips", chips))),
      h(
        "section",
        button("Age, date, patient…", () => this.askTyped()),
      ),
    ];
  }

  askTyped() {
    const texts = attributes().flatMap(({ name, is_text }) => (is_text ? [[name, {}]] : []));
    const given = (name) => this.parameters.get(name) ?? "";
    const inputs = [...Object.entries(TYPED), ...texts].map(([name, more]) =>
      h("input", { name, value: given(name), ...more }),
    );
    // A field shows one value. Those that chips have added stay unless it is edited.
    const edits = () =>
      inputs.map(({ name, value }) => [name, value.trim()]).filter(([n, v]) => v !== given(n));
    ask(
      "More filters",
      inputs.map((input) => field(FILTERS[input.name], input)),
      "Apply",
      () => this.change(Object.fromEntries(edits())),
    );
  }

  // Fills an element that lets the reader open the groups. `count()` fetches the counts.
  popup(count) {
    const panel = h("div.panel.filters");
    const ontoggle = async () => {
      if (!node.open) return;
      fill(panel, h("p.muted", "Counting…"));
      fill(panel, this.groups(await count().catch(() => [])));
    };
    const onkeydown = (event) => {
      if (event.key !== "Escape") return;
      node.open = false;
      node.firstChild.focus();
    };
    const node = h(
      "details.popup",
      { ontoggle, onkeydown },
      h("summary", { id: "filters" }, "Filters"),
      panel,
    );
    return node;
  }
}
