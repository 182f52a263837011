// The view #review/FILE: the original beside the copy that would leave, and the decisions about it.
import { get } from "./api.js";
import { $, ask, button, counted, failed, fill, h, joined, link } from "./dom.js";
import { loading, notify, sentences, state } from "./dom.js";
import { BoxLayer } from "./review-boxes.js";
import { PAGE_SIZE, REASONS, STATES, countReview, decide, decisionText } from "./review-parts.js";
import { drawn, firstFrame, keyed, showHistory, titleOf } from "./review-parts.js";

/**
 * @typedef {import("./review-parts.js").Change} Change
 * @typedef {import("./review-parts.js").Picture} Picture
 * @typedef {import("./review-parts.js").Place} Place
 * @typedef {import("./review-parts.js").Scope} Scope
 * @typedef {import("./review-parts.js").Verdict} Verdict
 * @typedef {import("./review-boxes.js").Mark} Mark
 * @typedef {{previous?: string, next?: string, text?: string}} Neighbours
 */

const SIDE = 2048;
const HINT = "Drag on the original to paint a box. Tab goes through the boxes.";
/** @type {Record<Scope, string>} */
const SUBJECTS = { file: "This picture", series: "The series", device: "The device" };
/** @type {Record<Verdict, string>} */
const WARNINGS = {
  none: "",
  release: "All its pictures that are held back leave, also later ones. Found text stays painted.",
  release_unpainted:
    "All text in its pictures leaves readable, also in later ones that nobody has seen. Only " +
    "boxes that people have added are painted.",
  block: "None of its pictures leaves any more, and other sites lose those that they have now.",
};

/**
 * Returns the links to the pictures before and after this one in its gallery.
 * @param {Place} place
 * @returns {Promise<Neighbours>}
 */
async function neighbours({ id, parameters, signal }) {
  const device = parameters.get("device") ?? "";
  if (!/^[0-9a-f]{32}$/.test(device)) return {};
  const group = new URLSearchParams([...parameters].filter(([key]) => key !== "device"));
  /** @type {{pictures: Picture[], next: string}} */
  const page = await get(`review/pictures/${device}?limit=${PAGE_SIZE}&${group}`, signal);
  const at = page.pictures.findIndex((one) => one.file_id === id);
  const to = (/** @type {Picture | undefined} */ one) =>
    one && link(`review/${one.file_id}`, parameters);
  group.set("after", page.next);
  return {
    previous: to(page.pictures[at - 1]),
    next: to(page.pictures[at + 1]) ?? (page.next && link(`review/${device}`, group)),
    text: at < 0 ? "" : `${at + 1} of ${page.pictures.length}${page.next ? "+" : ""}`,
  };
}

/** @param {string} id of a button, which a decision may have disabled */
const focusOn = (id) => ($(`#${id}:enabled`) ?? $("#key-J:enabled") ?? $("#key-B"))?.focus();

/** The view of one picture. It keeps the frame and the scope from one decision to the next. */
class PictureReview {
  /**
   * @param {Place} place
   * @param {Picture} picture
   */
  constructor(place, picture) {
    this.place = place;
    this.picture = picture;
    this.frame = firstFrame(picture);
    /** @type {Scope} */
    this.scope = picture.reason === "head" && picture.series_files > 1 ? "series" : "file";
    this.inAllFrames = true;
    this.isBusy = false;
    this.element = h("div.inspect");
    this.steps = h("div.row");
    this.original = h("div.frame", loading("Loading"));
    this.copy = h("div.frame");
    this.hint = h("p.muted.hint", { role: "status" });
    this.layer = this.newLayer();
  }

  newLayer() {
    const onHint = (/** @type {string} */ text) => {
      this.hint.textContent = text || HINT;
      $("#delete-box").disabled = !this.layer.selected;
    };
    return new BoxLayer(this.picture, this.add.bind(this), this.delete.bind(this), onHint);
  }

  /** @param {number[]} box */
  add(box) {
    const { width, height, frames } = this.picture;
    const frame = frames > 1 && !this.inAllFrames ? this.frame : 0;
    this.change({ add: [{ box, frame, frame_width: width, frame_height: height }] }, "key-B");
  }

  /** @param {Mark} mark */
  delete({ kind, box, scope }) {
    if (kind !== "found") return this.change({ scope, remove: [box] }, "key-B");
    const warning = "Text at this place stays readable in all its pictures, also in later ones.";
    // The same text gets a slightly different box in the next picture.
    const margin = this.scope === "file" ? 0 : Math.ceil(box.box[3] / 4);
    const [x, y] = box.box.map((start) => Math.max(0, start - margin));
    const wider = [x, y, box.box[2] + 2 * margin, box.box[3] + 2 * margin];
    const frame = this.scope === "file" ? box.frame : 0;
    this.confirm("Remove the box", warning, { clear: [{ ...box, box: wider, frame }] }, "key-B");
  }

  /**
   * Asks first if the change is about a whole device, or lets all found text leave: the key U is
   * next to J, and what another site has fetched cannot be recalled.
   * @param {string} verb
   * @param {string} warning
   * @param {Change} change
   * @param {string} focus
   */
  confirm(verb, warning, change, focus) {
    const isWide = this.scope === "device";
    if (!isWide && change.verdict !== "release_unpainted") return this.change(change, focus);
    const text = isWide
      ? [h("p", h("b", this.picture.device)), h("p", warning)]
      : h("p", `${SUBJECTS[this.scope]} leaves with all found text readable, also to other sites.`);
    ask(isWide ? `${verb} for the whole device?` : `${verb}?`, text, verb, async () => {
      await this.carryOut(change);
      $("dialog")?.addEventListener("close", () => focusOn(focus));
    });
  }

  /**
   * @param {Change} change
   * @param {string} focus the id of the control at which a reader at the keyboard continues
   */
  async change(change, focus) {
    if (this.isBusy) return;
    await this.carryOut(change).catch((error) => notify(sentences(error), true));
    focusOn(focus);
  }

  /** @param {Change} change */
  async carryOut(change) {
    this.isBusy = this.element.ariaBusy = true;
    try {
      await decide({ id: this.place.id, scope: this.scope, ...change });
      this.picture = await read(this.place);
      await this.draw();
    } finally {
      this.isBusy = this.element.ariaBusy = false;
    }
    if (change.verdict || change.reset) countReview().catch(() => {});
  }

  async drawFrame() {
    const { picture, frame, layer } = this;
    layer.show(frame);
    this.hint.textContent = HINT;
    $("#delete-box")?.setAttribute("disabled", "");
    try {
      const both = [[], picture.painted].map((boxes) => drawn(picture, frame, boxes, SIDE));
      const [original, copy] = await Promise.all(both);
      if (frame !== this.frame || layer !== this.layer) return;
      const stays = ["held", "blocked"].includes(picture.state);
      fill(this.original, original, layer.element);
      fill(this.copy, copy, stays && h("p.stays", "Does not leave"));
    } catch (error) {
      fill(this.original, state("No preview", sentences(error)));
      fill(this.copy);
    }
  }

  frameControls() {
    const { frames, found, painted } = this.picture;
    const number = h("output", `Frame ${this.frame} of ${frames}`);
    const go = (/** @type {number} */ frame) => {
      slider.value = this.frame = frame;
      number.textContent = `Frame ${frame} of ${frames}`;
      this.drawFrame();
    };
    const slider = h("input.gap", { type: "range", min: 1, max: frames, value: this.frame });
    Object.assign(slider, { ariaLabel: "Frame", oninput: () => go(slider.valueAsNumber) });
    const own = [...found, ...painted].map((box) => box.frame).filter(Boolean);
    own.sort((one, other) => one - other);
    const toNext = () => go(own.find((frame) => frame > this.frame) ?? own[0]);
    const all = h("input", { type: "checkbox", checked: this.inAllFrames });
    all.onchange = () => (this.inAllFrames = all.checked);
    return h(
      "div.row.frames",
      number,
      slider,
      own.length > 0 && keyed("Next with a box", "F", toNext),
      h("label.check", all, "New boxes in all frames"),
    );
  }

  scopeChoice() {
    const { series_files: files } = this.picture;
    const details = { file: "", series: counted(files, "file"), device: "also later pictures" };
    const option = (/** @type {Scope} */ scope) => {
      const input = h("input", { type: "radio", name: "scope", checked: scope === this.scope });
      input.onchange = () => (this.scope = scope);
      return h("label.check", input, SUBJECTS[scope], h("span.muted", details[scope]));
    };
    const scopes = /** @type {Scope[]} */ (["file", "series", "device"]);
    return h("fieldset", h("legend", h("h3", "Decide for")), scopes.map(option));
  }

  panel() {
    const { decisions, found, state: now } = this.picture;
    /** @type {(text: string, key: string, verdict: Verdict, more?: object) => Node} */
    const verdict = (text, key, verdict, more) =>
      keyed(text, key, () => this.confirm(text, WARNINGS[verdict], { verdict }, `key-${key}`), more);
    const decided = decisions.filter(decisionText).map((decision) =>
      h(
        "p.row",
        h("span.gap", `${SUBJECTS[decision.scope]}: ${decisionText(decision)}`),
        button("Drop", () => this.change({ scope: decision.scope, reset: true }, "key-B"), {
          "aria-label": `Drop the decision about ${SUBJECTS[decision.scope].toLowerCase()}`,
        }),
      ),
    );
    const remove = () => this.layer.selected && this.delete(this.layer.selected);
    return h(
      "aside",
      this.scopeChoice(),
      h(
        "div.choices",
        h("h3", "Boxes"),
        keyed("New box", "B", () => this.layer.begin()),
        button(["Remove the box", h("kbd", { "aria-hidden": true }, "Del")], remove, {
          id: "delete-box",
          disabled: true,
        }),
      ),
      h(
        "div.choices",
        h("h3", "Decision"),
        verdict("Release", "R", "release", { disabled: now !== "held" }),
        verdict("Release unpainted", "U", "release_unpainted", { disabled: !found.length }),
        verdict("Block", "X", "block"),
      ),
      decided.length > 0 && h("div.choices.decided", h("h3", "In force"), decided),
    );
  }

  /** @param {Neighbours} others */
  showSteps({ previous, next, text }) {
    /** @type {(title: string, key: string, href?: string) => Node} */
    const step = (title, key, href) =>
      keyed(title, key, () => (location.hash = href ?? ""), { disabled: !href });
    fill(
      this.steps,
      text && [h("span.muted", text), step("Previous", "K", previous), step("Next", "J", next)],
      keyed("History", "H", showHistory),
    );
  }

  async draw() {
    const { picture } = this;
    const group = new URLSearchParams(this.place.parameters);
    const gallery = group.get("device") ?? picture.device_id;
    group.delete("device");
    this.layer = this.newLayer();
    const figure = (/** @type {unknown[]} */ caption, /** @type {HTMLElement} */ frame) => {
      frame.style.setProperty("--ratio", `${picture.width / picture.height}`);
      return h("figure.viewer", h("figcaption", caption), h("div.holder", frame));
    };
    const whole = h("a", { href: link(`case/${picture.file_id}`) }, "Open the case");
    const outcome = h(`span.is-${picture.state}`, STATES[picture.state]);
    // For these reasons, the remark says the same in the words of the configuration.
    const remark = !["head", "document"].includes(picture.reason) && picture.remark;
    fill(
      this.element,
      h(
        "div.heading",
        h(
          "div",
          h("a", { href: link(`review/${gallery}`, group) }, `← ${picture.device}`),
          h("h1", titleOf(picture)),
          h("p.muted", joined(picture.date, REASONS[picture.reason], remark)),
        ),
        this.steps,
      ),
      figure([h("b", "Original"), whole], this.original),
      figure([h("b", "Copy without names"), outcome], this.copy),
      h("div.below", picture.frames > 1 && this.frameControls(), this.hint),
      this.panel(),
    );
    await this.drawFrame();
  }
}

/**
 * @param {Place} place
 * @returns {Promise<Picture>}
 */
const read = async ({ id, signal }) => (await get(`review/pictures/${id}`, signal)).pictures[0];

/** @param {Place} place */
export function pictureReview(place) {
  const element = h("div.review", loading("Loading"));
  async function load() {
    try {
      const [picture, others] = await Promise.all([read(place), neighbours(place)]);
      const view = new PictureReview(place, picture);
      view.showSteps(others);
      fill(element, view.element);
      await view.draw();
    } catch (error) {
      fill(element, failed("The picture cannot be shown", error, load));
    }
  }
  return { title: "Review", element, ready: load() };
}
