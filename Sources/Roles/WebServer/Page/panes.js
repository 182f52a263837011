// The viewports of a comparison, whose slices follow each other in millimetres.
import { studyDate } from "./cases.js";
import { FARTHEST_MILLIMETRES, areComparable, nearest, shifted } from "./levels.js";
import { drawable, marksOf } from "./marks.js";
import { Stack } from "./stack.js";
import { Viewer } from "./viewer.js";

/**
 * @typedef {{id: string, date: string, differences: string[]}} Prior
 * @typedef {{id: string, file_id: string, study_id: string, patient_id: string, modality: string,
 *   date: string, own: boolean, slices: number, files: number, width: number, report: string,
 *   pseudonymised: boolean, study_description: string, labels: object, priors?: Prior[],
 *   plane: string, patient: string, patient_name: string,
 *   no_prior?: {reason: string, detail: string} | null, open_doubt?: boolean}} Case
 * @typedef {{offset_millimetres: number, basis: string, sure: boolean}} Match
 * @typedef {{case: Case, files: import("./marks.js").File[], level?: Match | null}} Side
 */

export class Pane {
  /**
   * @param {string} title
   * @param {Side} side
   */
  constructor(title, { case: found, files, level }) {
    this.title = title;
    this.found = found;
    this.match = level;
    // The level of this series minus that of the first one. Null: they have no common levels.
    this.offset = level === undefined ? 0 : (level?.offset_millimetres ?? null);
    this.isCorrected = false;
    this.hasMoved = false;
    /** @type {{distance: number, isOutside: boolean} | null} */
    this.miss = null;
    this.remark = "";
    this.marks = marksOf(files);
    /** @type {any} */
    this.viewer = new Viewer(title, null);
    this.stack = Stack.ofCase({ files });
    this.viewer.banner.hidden = false;
  }

  /** @returns {import("./levels.js").Slice[]} */
  get slices() {
    return this.stack.slices;
  }

  // Shows a slice from its values at once, because its window follows the other panes.
  /** @param {number} index */
  open(index) {
    this.viewer.start(null);
    Object.assign(this.viewer, { found: this.slices[index] ?? null, isAwake: true });
    this.viewer.setStack(this.stack, this.found.modality === "CT");
    this.viewer.setMarks(drawable(this.marks));
  }

  /** @param {import("./marks.js").File[]} files */
  renewMarks(files) {
    this.marks = marksOf(files);
    this.viewer.setMarks(drawable(this.marks));
  }

  /**
   * Returns the slice that shows what a slice of another pane does, or null without common levels.
   * @param {Pane} other
   * @param {number} index
   */
  following(other, index) {
    const level = other.slices[index]?.place;
    if (!level || this.offset === null || other.offset === null) return null;
    return nearest(this.slices, shifted(level, this.offset - other.offset), this.viewer.index);
  }

  get isBeyond() {
    return (this.miss?.distance ?? 0) > FARTHEST_MILLIMETRES;
  }

  // Says which study the pane shows, and how far its level can be trusted.
  /**
   * @param {boolean} isLinked
   * @param {Pane} first
   */
  describe(isLinked, first) {
    const [text, isWarning] = this.standing(isLinked, first);
    const { banner, element } = this.viewer;
    banner.textContent = banner.title = text;
    banner.classList.toggle("prior-calm", !isWarning);
    element.classList.toggle("prior-beyond", isLinked && this.isBeyond);
  }

  /**
   * @param {boolean} isLinked
   * @param {Pane} first
   * @returns {[string, boolean]}
   */
  standing(isLinked, first) {
    const { match, miss } = this;
    if (this.remark) return [this.remark, true];
    // The tiles of a mosaic and the reference picture of a reformat have no such levels.
    const [own, other] = [this, first].map(({ viewer }) => viewer.slice?.place);
    if (this.offset === null || !own || !other || !areComparable(own, other))
      return [this !== first && this.slices.length > 1 ? "No common levels" : "", false];
    if (!isLinked) return ["Scrolls alone; L links it here", true];
    if (miss && this.isBeyond) {
      const away = `${Math.round(miss.distance)} mm`;
      return [miss.isOutside ? `Ends ${away} before this level` : `No slice within ${away}`, true];
    }
    if (!match) return ["", false];
    if (this.isCorrected) return ["Same level, set by you", false];
    if (!match.sure) return ["The level is unsure; hold L and scroll", true];
    return [`Same level, by the ${match.basis === "positions" ? "positions" : "pictures"}`, false];
  }

  get heading() {
    return `${this.title} · ${studyDate(this.found) || "no date"}`;
  }
}

export class Panes {
  /**
   * @param {Pane[]} all the current series first
   * @param {() => void} onLink runs when the links or the offsets have changed
   */
  constructor(all, onLink) {
    this.all = all;
    this.onLink = onLink;
    this.active = all[0];
    this.links = new Set(["Scroll", "Window", "Zoom"]);
    for (const pane of all) {
      const { viewer } = pane;
      viewer.on("Scroll", () => this.scrolled(pane));
      viewer.on("Window", () => this.copyWindow(pane));
      viewer.on("Picture", () => this.describe());
      viewer.on("Zoom", () => this.copyZoom(pane));
      for (const name of ["pointerenter", "focusin"])
        viewer.element.addEventListener(name, () => this.activate(pane));
    }
    let isFirst = true;
    all[0].viewer.on("Picture", () => {
      if (isFirst) this.copyWindow(all[0]);
      isFirst = false;
    });
    this.activate(all[0]);
  }

  /** @param {Pane} pane */
  activate(pane) {
    this.active = pane;
    for (const other of this.all) other.viewer.element.ariaCurrent = `${other === pane}`;
  }

  /** @param {Pane} pane */
  others(pane) {
    return this.all.filter((other) => other !== pane);
  }

  /**
   * Shows a slice of the first pane, and its level in the others.
   * @param {number} index
   * @param {boolean} mayMove to the middle of what the first two series have in common
   */
  open(index, mayMove) {
    const [first, second] = this.all;
    if (mayMove && second?.following(first, index)?.isOutside) {
      const stride = Math.ceil(first.slices.length / 100);
      const common = [...first.slices.keys()].filter(
        (at) => at % stride === 0 && second.following(first, at)?.isOutside === false,
      );
      index = common[common.length >> 1] ?? index;
    }
    first.open(index);
    for (const pane of this.others(first)) {
      const found = pane.following(first, index);
      const middle = { source: `files/${pane.found.file_id}`, frame: 0, tile: undefined };
      pane.miss = found;
      pane.open(found?.index ?? pane.stack.indexOf(middle));
    }
    this.describe();
  }

  describe() {
    for (const pane of this.all) pane.describe(this.links.has("Scroll"), this.all[0]);
  }

  /** @param {Pane} pane */
  scrolled(pane) {
    pane.hasMoved = true;
    for (const one of this.all) one.remark = "";
    if (this.links.has("Scroll")) this.align(pane);
    this.describe();
  }

  /** @param {Pane} pane */
  align(pane) {
    pane.miss = null;
    for (const other of this.others(pane)) {
      const found = other.following(pane, pane.viewer.index);
      other.miss = found;
      if (found) other.viewer.setView({ index: found.index });
    }
  }

  /** @param {Pane} pane */
  copyWindow(pane) {
    // Only Hounsfield units mean the same in two files.
    const window = this.links.has("Window") && pane.viewer.hounsfieldWindow;
    for (const { viewer } of this.others(pane))
      if (window && viewer.isHounsfield) viewer.setView({ window });
  }

  /** @param {Pane} pane */
  copyZoom(pane) {
    const { zoom, x, y } = pane.viewer.view;
    if (this.links.has("Zoom"))
      for (const { viewer } of this.others(pane)) viewer.setView({ zoom, x, y });
  }

  /** @param {string} what */
  toggle(what) {
    if (!this.links.delete(what)) this.links.add(what);
    if (what === "Window") this.copyWindow(this.active);
    if (what === "Zoom") this.copyZoom(this.active);
    if (what === "Scroll" && this.links.has(what)) this.correct();
    if (what === "Scroll") for (const pane of this.all) pane.hasMoved = false;
    this.describe();
    this.onLink();
  }

  // Takes the shown slices of the panes that have scrolled alone as one level.
  correct() {
    const [first] = this.all;
    const level = first.viewer.slice?.place;
    for (const pane of this.others(first)) {
      const own = pane.viewer.slice?.place;
      // Scrolling the current series says nothing about one that is exact, or that has ended.
      const isExact = pane.match?.basis === "positions" && this.all.length > 2;
      const isMeant = pane.hasMoved || (first.hasMoved && !isExact && !pane.isBeyond);
      if (!level || !own || pane.offset === null || !isMeant) continue;
      Object.assign(pane, { offset: own.millimetres - level.millimetres, isCorrected: true });
    }
    this.align(first);
  }

  // Returns to the levels that the archive has found.
  resetLevels() {
    for (const pane of this.others(this.all[0]))
      Object.assign(pane, { offset: pane.match?.offset_millimetres ?? null, isCorrected: false });
    this.links.add("Scroll");
    this.scrolled(this.all[0]);
    this.onLink();
  }
}
