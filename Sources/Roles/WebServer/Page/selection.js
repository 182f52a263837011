// Selected cases, and the actions on them.
import { pages, request, session } from "/api.js";
import { askToRemove, changeAll } from "/changes.js";
import { askToFreeze } from "/datasets.js";
import { keyOf } from "/details.js";
import { ask, button, counted, field, fill, h, reload } from "/dom.js";
import { askToAdd, askToExport } from "/lists.js";

const MAXIMUM_CASES = 100_000;

export class Selection {
  // `filters` name all matching cases, also those that are not loaded.
  constructor(filters) {
    Object.assign(this, { filters, isAll: false, total: "matching cases", boxes: [] });
    // The selected cases by id. With `isAll`, the exceptions.
    this.marked = new Map();
    this.all = h("input", { type: "checkbox", id: "select-all", onchange: () => this.toggleAll() });
    this.count = h("span", { role: "status" });
    const resolve = (signal, report) => this.resolve(signal, report);
    const mayChange = session.has("uploader");
    this.actions = h(
      "div.row",
      mayChange && button("Label", () => this.askLabel()),
      session.opensFiles() && [
        button("Add to a list", () => askToAdd(this.text, resolve)),
        button("Export", () => askToExport(this.text, {}, resolve)),
        button("Freeze", () =>
          askToFreeze(this.text, this.isAll && !this.marked.size ? filters : null, resolve),
        ),
      ],
      mayChange && button("Remove", () => askToRemove(this.text, resolve, reload)),
    );
    this.element = h(
      "div.selection",
      h("label.check", this.all, "Select all"),
      this.count,
      h("span.gap"),
      this.actions,
    );
    this.update();
  }

  get text() {
    const { isAll, marked, total } = this;
    if (!isAll) return counted(marked.size, "case");
    return marked.size ? `${total} except ${marked.size.toLocaleString("en")}` : total;
  }

  has({ id }) {
    return this.marked.has(id) !== this.isAll;
  }

  toggleAll() {
    this.isAll = this.all.checked;
    this.marked.clear();
    this.update();
  }

  // A check box for some cases. With Shift it reaches back to the box that was used before.
  box(cases, label) {
    const node = h("input", { type: "checkbox", "aria-label": `Select ${label}` });
    const at = this.boxes.push({ node, cases }) - 1;
    node.onclick = ({ shiftKey }) => {
      const from = shiftKey ? (this.last ?? at) : at;
      const range = this.boxes
        .slice(Math.min(from, at), Math.max(from, at) + 1)
        .filter((box) => box.node.className === node.className);
      for (const found of range.flatMap((box) => box.cases)) {
        if (node.checked === this.isAll) this.marked.delete(found.id);
        else this.marked.set(found.id, found);
      }
      this.last = at;
      this.update();
    };
    return node;
  }

  update() {
    for (const { node, cases } of this.boxes) {
      node.checked = cases.every((found) => this.has(found));
      node.indeterminate = !node.checked && cases.some((found) => this.has(found));
    }
    const hasAny = this.isAll || this.marked.size > 0;
    this.all.indeterminate = this.marked.size > 0;
    fill(this.count, hasAny && h("b", this.text));
    for (const node of this.actions.children) node.disabled = !hasAny;
  }

  // Lists all cases before the first change, because that may alter what matches.
  async resolve(signal, report) {
    if (!this.isAll) return [...this.marked.values()];
    const cases = [];
    for await (const page of pages(this.filters, 500, signal)) {
      cases.push(...page.cases.filter((one) => this.has(one)).map(({ id, own }) => ({ id, own })));
      report(`Listing ${counted(cases.length, "case")}`);
      if (cases.length > MAXIMUM_CASES)
        throw new Error(`A selection can have ${counted(MAXIMUM_CASES, "case")}. Add a filter.`);
    }
    if (!cases.length) throw new Error("No case is selected.");
    return cases;
  }

  askLabel() {
    const key = h("input", { maxLength: 64, required: true, placeholder: "for example cohort" });
    const value = h("input", { maxLength: 500 });
    const fields = [
      h("div.pair", field("Label", key), field("Its value", value)),
      h("p.muted", "The value replaces all values of this label. An empty one removes the label."),
    ];
    ask(`Label ${this.text}`, fields, "Save", async (signal, report) => {
      const labels = [{ key: keyOf(key), value: value.value.trim() }];
      const send = (ids, command) =>
        request("PATCH", `labels?command=${command}`, {
          json: { changes: ids.map((id) => ({ id, labels })) },
        });
      await changeAll(await this.resolve(signal, report), "Labelled", send, signal, report);
      reload();
    });
  }
}
