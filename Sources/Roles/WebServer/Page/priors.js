// A series beside its priors, with the reports and the marks of each (docs/use/priors.md).
import { get, pages } from "./api.js";
import { description, diagnosis, kind, patient, patientName, reportBlocks } from "./cases.js";
import { button, changed, copyLink, counted, dialog, failed, fill, h, joined } from "./dom.js";
import { link, loading, notify, state } from "./dom.js";
import { findPlace } from "./finder.js";
import { askToKeep, mayKeep, remove } from "./marks.js";
import { Pane, Panes } from "./panes.js";
import { doubtNote, interval } from "./visits.js";
import { KEYS } from "./viewer-keys.js";

/**
 * @typedef {import("./panes.js").Case} Case
 * @typedef {import("./panes.js").Side} Side
 * @typedef {import("./marks.js").Mark} Mark
 * @typedef {import("./marks.js").Drawn} Drawn
 */

const MAXIMUM_PANES = 4;
const OWN_KEYS = [
  ["L", "correct the level: hold it and scroll one series, or press it before and after"],
  ["Shift L", "return to the level that the archive has found"],
  ["F", "find the ruler or box in the other series"],
  ["K", "keep the ruler or box with the case"],
];

function showKeys() {
  const shared = KEYS.filter(([keys]) => !["← →", "Enter"].includes(keys));
  const rows = [...OWN_KEYS, ...shared].map(([keys, text]) => [h("dt", keys), h("dd", text)]);
  const close = button("Close", () => node.close());
  const note = h("p.muted", "Keys act on the picture under the pointer.");
  const node = dialog("Keys and mouse", h("dl.keys", rows), note, h("div.row", close));
}

/** @param {Case} found */
const seriesName = (found) =>
  joined(
    kind(found),
    description(found),
    found.slices > 1 && counted(found.slices, "slice"),
  );

/**
 * #priors/ID. `with` names the other series, and `offset` each corrected level as ID:MILLIMETRES.
 * @param {{id: string, parameters: URLSearchParams, signal: AbortSignal}} place
 */
export function priors({ id, parameters, signal }) {
  const element = h("div.compare.prior-view");
  const query = new URLSearchParams(parameters.getAll("with").map((one) => ["with", one]));
  async function load() {
    fill(element, loading("Looking for priors"));
    try {
      const answer = await get(`cases/${encodeURIComponent(id)}/priors?${query}`, signal);
      await new Comparison(answer, parameters, signal).show(element, id);
    } catch (error) {
      fill(element, failed("The series cannot be compared", error, load));
    }
  }
  // The browser's history keeps titles, so they have no name.
  return { title: "Compare with prior", element, ready: load() };
}

class Comparison {
  /**
   * @param {Side & {compared: Side[]}} answer
   * @param {URLSearchParams} parameters
   * @param {AbortSignal} signal
   */
  constructor(answer, parameters, signal) {
    this.parameters = parameters;
    this.signal = signal;
    this.current = answer.case;
    const others = answer.compared.slice(0, parameters.has("with") ? MAXIMUM_PANES : 1);
    const all = others.map((side) => new Pane(this.titleOf(side.case), side));
    this.panes = new Panes([new Pane("Current", answer), ...all], () => this.showLinks());
    for (const [id, text] of parameters.getAll("offset").map((one) => one.split(":"))) {
      const pane = all.find(({ found, offset }) => found.id === id && offset !== null);
      if (pane && isFinite(parseFloat(text)))
        Object.assign(pane, { offset: parseFloat(text), isCorrected: true });
    }
    /** @type {Case[]} */
    this.series = this.panes.all.map(({ found }) => found);
    this.aside = h("aside.details");
    this.links = h("div.group.linking", { role: "group", "aria-label": "Link the pictures" });
    this.adder = h("span");
    this.isHoldingL = false;
    addEventListener("keydown", (event) => this.press(event), { signal });
    addEventListener("keyup", (event) => this.release(event), { signal });
  }

  /** @param {Case} found */
  titleOf({ study_id: study, date }) {
    if (study === this.current.study_id) return "Same study";
    if (!date || !this.current.date) return "Other study";
    return date > this.current.date ? "Later" : "Prior";
  }

  /**
   * @param {HTMLElement} element
   * @param {string} id
   */
  async show(element, id) {
    const { current, panes, parameters } = this;
    const viewers = panes.all.map(({ viewer }) => viewer.element);
    const grid = h("div.prior-grid", { "data-panes": viewers.length }, viewers);
    if (viewers.length < 2) grid.append(this.nothing());
    fill(element, this.bar(), h("div.prior-body", grid, this.aside));
    const start = { source: `files/${current.file_id}`, frame: Number(parameters.get("frame")) };
    const [first] = panes.all;
    panes.open(first.stack.indexOf({ ...start, tile: undefined }), !id.startsWith("f"));
    this.showLinks();
    this.showCaptions();
    this.showFacts();
    const wanted = first.marks[Number(parameters.get("find") ?? -1)];
    if (wanted) await this.find(first, wanted);
    await this.listSeries().catch(() => {});
  }

  nothing() {
    const text = `${this.current.no_prior?.detail ?? ""} You can add any series of this patient.`;
    const node = state("No fitting prior", text);
    node.classList.add("prior-none");
    return node;
  }

  bar() {
    const { current } = this;
    const back = link(`patient/${current.patient_id}`);
    const keep = () => this.keep();
    const find = () => this.findDrawn();
    return h(
      "div.bar",
      h("a.back", { href: back }, "← All studies"),
      h("b.prior-name", patient(current) || "Unknown patient"),
      h("span.muted.gap", patientName(current) && current.patient),
      this.adder,
      this.panes.all.length > 1 && [
        this.links,
        button("Find in prior", find, { id: "find-in-prior", title: "F" }),
      ],
      mayKeep(current) && button("Keep mark", keep, { id: "keep-mark", title: "K" }),
      button("Copy link", () => copyLink(new URL(this.address(), location.href).href)),
      button("Keys", showKeys),
    );
  }

  /**
   * The link to the present slice, beside these series.
   * @param {string[]} others
   */
  address(others = this.panes.all.slice(1).map(({ found }) => found.id)) {
    const [first, ...rest] = this.panes.all;
    const { source = `/${this.current.id}`, frame = 1 } = first.viewer.slice ?? {};
    const next = changed(new URLSearchParams(), { frame: frame > 1 ? frame : null });
    for (const id of others) next.append("with", id);
    for (const { found, offset, isCorrected } of rest)
      if (isCorrected && others.includes(found.id))
        next.append("offset", `${found.id}:${offset?.toFixed(1)}`);
    return link(`priors/${source.split("/")[1]}`, next);
  }

  showLinks() {
    const { panes } = this;
    const focus = document.activeElement?.id;
    /** @param {string} what */
    const toggle = (what) =>
      button(what, () => panes.toggle(what), {
        id: `link-${what}`,
        "aria-label": `Link ${what.toLowerCase()}`,
        "aria-pressed": panes.links.has(what),
      });
    fill(this.links, h("span.muted", "Link"), ["Scroll", "Window", "Zoom"].map(toggle));
    if (focus) document.getElementById(focus)?.focus();
    // A correction outlasts a reload.
    if (panes.all.some((pane) => pane.isCorrected) || location.hash.includes("offset="))
      history.replaceState(null, "", this.address());
  }

  async listSeries() {
    const filters = new URLSearchParams({ within: this.current.patient_id });
    const { value: page } = await pages(filters, 500, this.signal).next();
    /** @type {Case[]} */
    const listed = page.cases.filter((/** @type {Case} */ one) => one.width > 0);
    const lacking = this.series.filter((one) => !listed.some(({ id }) => id === one.id));
    this.series = [...listed, ...lacking];
    this.showCaptions();
  }

  /**
   * A list of the patient's series, the fitting priors first.
   * @param {Case[]} choices
   * @param {Case | null} chosen
   * @param {string} label
   * @param {(id: string) => string} target
   */
  picker(choices, chosen, label, target) {
    const fitting = (this.current.priors ?? []).flatMap(
      ({ id }) => choices.find((one) => one.id === id) ?? [],
    );
    /** @param {Case} one */
    const option = (one) => {
      const text = joined(one.id !== chosen?.id && one.date, seriesName(one));
      return h("option", { value: one.id, selected: one.id === chosen?.id }, text);
    };
    const others = choices.filter((one) => !fitting.includes(one));
    const node = h(
      "select",
      { "aria-label": label, onchange: () => (location.hash = target(node.value)) },
      !chosen && h("option", { value: "", hidden: true, selected: true }, `${label}…`),
      fitting.length > 0 && h("optgroup", { label: "Fitting priors" }, fitting.map(option)),
      others.length > 0 && h("optgroup", { label: "Other series" }, others.map(option)),
    );
    return node;
  }

  showCaptions() {
    const [first, ...rest] = this.panes.all;
    const ids = rest.map(({ found }) => found.id);
    const free = this.series.filter(({ id }) => id !== first.found.id && !ids.includes(id));
    const own = this.picker(this.series, first.found, "Current series", (id) => `#priors/${id}`);
    fill(first.viewer.caption, h("b", first.heading), own);
    for (const { found, viewer, heading, title } of rest) {
      /** @param {string} id */
      const replaced = (id) => this.address(ids.map((one) => (one === found.id ? id : one)));
      const close = () => (location.hash = this.address(ids.filter((id) => id !== found.id)));
      fill(
        viewer.caption,
        h("b", heading),
        this.picker([found, ...free], found, `${title} series`, replaced),
        rest.length > 1 && button("×", close, { "aria-label": `Close ${heading}` }),
      );
    }
    const mayAdd = free.length > 0 && this.panes.all.length < MAXIMUM_PANES;
    const add = (/** @type {string} */ id) => this.address([...ids, id]);
    fill(this.adder, mayAdd && this.picker(free, null, "Add a series", add));
  }

  showFacts() {
    const { current, panes } = this;
    /** @param {Pane} pane */
    const section = (pane) => {
      const { found, marks } = pane;
      const fit = current.priors?.find(({ id }) => id === found.id);
      const differences = fit?.differences.join(", ");
      const isOwn = found.study_id === current.study_id;
      const isRepeated = panes.all.find((one) => one.found.study_id === found.study_id) !== pane;
      return h(
        "section.prior-facts",
        h("h2", pane.heading),
        h("p.muted", joined(!isOwn && interval(found.date, current.date), found.study_description)),
        differences && h("p.literal", `Differs: ${differences}`),
        !fit && !isOwn && h("p.literal", "Chosen by you, not as a fitting prior"),
        diagnosis(found) && h("p.prior-diagnosis", diagnosis(found)),
        marks.length > 0 && [h("h3", "Marks"), marks.map((mark) => this.markRow(pane, mark))],
        !isRepeated && reportBlocks(found, "No report."),
      );
    };
    const region = { tabIndex: 0, role: "region", "aria-label": "Reports and marks" };
    const doubt = current.open_doubt && doubtNote();
    fill(this.aside, h("div.facts", region, doubt, panes.all.map(section)));
  }

  /**
   * @param {Pane} pane
   * @param {Mark} mark
   */
  markRow(pane, mark) {
    const isFirst = pane === this.panes.all[0];
    const drop = () => remove(mark).then(() => this.renewMarks(pane));
    return h(
      "div.prior-mark",
      button(h("span", mark.text), () => this.goTo(pane, mark), {
        className: "chip",
        title: mark.text,
      }),
      this.panes.all.length > 1 &&
        mark.points.length > 0 &&
        button(isFirst ? "Find in prior" : "Find in current", () => this.find(pane, mark)),
      mayKeep(pane.found) && button("×", drop, { "aria-label": `Remove ${mark.text}` }),
    );
  }

  /** @param {Pane} pane */
  async renewMarks(pane) {
    pane.renewMarks((await get(`cases/${pane.found.id}`, this.signal)).files);
    this.showFacts();
  }

  // The pane with the reader's ruler or box. The one under the pointer comes first.
  get drawnOn() {
    const { active, all } = this.panes;
    return [active, ...all].find(({ viewer }) => viewer.drawn) ?? active;
  }

  keep() {
    const pane = this.drawnOn;
    askToKeep(pane.viewer, pane.found, () => this.renewMarks(pane));
  }

  async findDrawn() {
    const pane = this.drawnOn;
    const mark = pane.viewer.drawn ?? pane.viewer.viewport.marks?.at(-1);
    if (this.panes.all.length < 2) notify("First add a series.");
    else if (mark) await this.find(pane, mark);
    else notify("First draw a ruler or a box, or choose a mark beside the pictures.");
  }

  /**
   * @param {Pane} pane
   * @param {Drawn} mark
   */
  goTo(pane, mark) {
    const { source, frame } = pane.viewer.slice ?? {};
    if (source !== mark.source || frame !== mark.frame)
      pane.viewer.go(pane.stack.indexOf({ ...mark, tile: undefined }));
  }

  /**
   * Shows the place of a mark in the other series.
   * @param {Pane} pane
   * @param {Drawn} mark
   */
  async find(pane, mark) {
    const { panes } = this;
    this.goTo(pane, mark);
    panes.align(pane);
    const { index } = pane.viewer;
    const search = async (/** @type {Pane} */ other) => {
      const isLinked = other.following(pane, index) !== null;
      if (other.isBeyond || (!isLinked && other.slices.length > 1)) return;
      other.viewer.clearDrawn();
      other.remark = "Looking for the place…";
      panes.describe();
      const found = await findPlace(mark, other.slices, other.viewer.index).finally(() => {
        other.remark = "";
        panes.describe();
      });
      if (pane.viewer.index !== index) return;
      other.remark = found ? "The box is the most similar place" : "No similar place was found";
      if (found) {
        const [x, y, width, height] = found.box;
        other.viewer.setView({ index: found.index });
        Object.assign(other.viewer.viewport, { box: { x, y, width, height } }).draw();
      }
    };
    await Promise.all(panes.others(pane).map(search));
    panes.describe();
  }

  /** @param {KeyboardEvent} event */
  press(event) {
    const target = /** @type {HTMLElement} */ (event.target);
    const isTyping = target.closest('input:not([type="range"]), select, dialog');
    const isClick = target.closest("a, button") && [" ", "Enter"].includes(event.key);
    const isModified = event.altKey || event.ctrlKey || event.metaKey;
    if (event.defaultPrevented || isTyping || isClick || isModified) return;
    const { panes } = this;
    const level = () => {
      if (event.shiftKey) return panes.resetLevels();
      panes.toggle("Scroll");
      this.isHoldingL = !panes.links.has("Scroll");
    };
    /** @type {Record<string, () => unknown>} */
    const actions = { l: level, f: () => this.findDrawn(), k: () => this.keep(), "?": showKeys };
    const action = actions[event.key.toLowerCase()];
    if (!action) return target.closest(".facts, input") || panes.active.viewer.press(event);
    event.preventDefault();
    if (!event.repeat) action();
  }

  /** @param {KeyboardEvent} event */
  release(event) {
    const { panes, isHoldingL } = this;
    if (event.key.toLowerCase() !== "l") return;
    this.isHoldingL = false;
    if (isHoldingL && panes.all.some((pane) => pane.hasMoved)) panes.toggle("Scroll");
  }
}
