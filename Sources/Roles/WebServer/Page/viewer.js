// A viewport with a stack of slices and its tools. It shows a JPEG picture first, and fetches the
// values when the reader turns to it. Other views use view, setView, drawn, clearDrawn, setMarks,
// showMark and on.
import { button, failed, fill, h, joined, loading } from "/dom.js";
import { Player } from "/player.js";
import { Ruler } from "/ruler.js";
import { Stack, preview, values, windowText } from "/stack.js";
import { tileAt, tiled } from "/tiles.js";
import { actionOf } from "/viewer-keys.js";
import { Viewport } from "/viewport.js";

const PRESETS = {
  Lung: { center: -600, width: 1500 },
  "Soft tissue": { center: 40, width: 400 },
  Bone: { center: 400, width: 1800 },
  Brain: { center: 40, width: 80 },
};
const TOOLS = { window: "Window", scroll: "Scroll", pan: "Pan", ruler: "Ruler", box: "Box" };
const OPPOSITES = { L: "R", R: "L", A: "P", P: "A", H: "F", F: "H" };

export { KEYS } from "/viewer-keys.js";

const rounded = (value) =>
  String(Math.abs(value) >= 100 ? Math.round(value) : +value.toPrecision(3));
const corners = ({ x, y, width, height }) => [x, y, x + width, y + height];
const opposite = (letters) => [...letters].map((letter) => OPPOSITES[letter]).join("");

export class Viewer {
  // `onSearch(slice, box, window)` starts a search. Box and window may be null. Without it, a
  // drawn box only stays.
  constructor(name, onSearch) {
    Object.assign(this, { onSearch, stack: new Stack([]), index: 0, tool: "window" });
    this.canvas = h("canvas", {
      tabIndex: 0,
      role: "application",
      "aria-label": `${name} picture`,
    });
    Object.assign(this, { listeners: [], marks: [] });
    this.viewport = new Viewport(this.canvas, () => this.describe(), (what) => this.emit(what));
    this.loop = new Player(() => this.duration, (steps) => this.playOn(steps));
    this.caption = h("figcaption");
    this.banner = h("p.banner", { hidden: true });
    this.cover = h("div.cover");
    this.letters = ["top", "right", "bottom", "left"].map((side) => h(`i.letter.${side}`));
    this.outputs = { window: h("span.window"), value: h("output.value"), slice: h("span.slice") };
    this.slider = h("input", {
      type: "range",
      min: 0,
      hidden: true,
      "aria-label": `${name} slice`,
      oninput: () => this.go(this.slider.valueAsNumber),
    });
    this.element = h(
      "figure.viewer",
      this.caption,
      this.banner,
      h("div.stage", this.canvas, this.letters, this.slider, this.cover),
      h("p.readout", Object.values(this.outputs)),
      this.toolbar(name),
    );
    this.followPointer();
    this.canvas.onkeydown = (event) => this.press(event);
  }

  toolbar(name) {
    this.tools = Object.entries(TOOLS).map(([tool, text]) =>
      button(text, () => this.useTool(tool), { name: tool }),
    );
    this.presets = h(
      "select",
      {
        "aria-label": `${name} window`,
        hidden: true,
        onchange: () => this.preset(this.presets.value),
      },
      h("option", { value: "" }, "File's window"),
      h("option", { hidden: true }, "Other window"),
      Object.keys(PRESETS).map((preset) => h("option", preset)),
    );
    this.player = button("Play", () => this.play(!this.loop.isPlaying), { hidden: true });
    const zoom = (text, label, factor) =>
      button(text, () => this.viewport.zoom(factor), { "aria-label": label });
    return h(
      "div.toolbar",
      { onclick: () => this.wake() },
      h("div.group", this.tools),
      h("div.group", zoom("−", "Zoom out", 0.8), zoom("+", "Zoom in", 1.25)),
      this.presets,
      this.player,
      button("Reset", () => this.reset()),
    );
  }

  // The events are Scroll, Window, Zoom, Picture (a slice has appeared) and Mark (`drawn` is new).
  on(name, listener) {
    this.listeners.push({ name, listener });
  }

  emit(what) {
    for (const { name, listener } of this.listeners) if (name === what) listener(this);
  }

  // What the reader sees, as plain JSON.
  get view() {
    const { source, frame, tile } = this.slice ?? {};
    const { chosen: window, isInverted, scale: zoom, x, y } = this.viewport;
    return { source, frame, tile, window, isInverted, zoom, x, y };
  }

  // Takes any part of a `view`, and sends no event but Picture.
  setView(view) {
    const { source, window, isInverted, zoom, x, y } = { ...this.view, ...view };
    const index = view.index ?? (view.source ? this.stack.indexOf(view) : this.index);
    if ("index" in view || this.stack.slices[index]?.source === source) this.turnTo(index);
    if (view.source) this.wantedTile = view.tile;
    if (view.window || view.isInverted) this.wake();
    this.viewport.set({ window, isInverted, zoom, x, y });
  }

  // The reader's ruler or box, or null.
  get drawn() {
    const { ruler, box, picture } = this.viewport;
    if (!picture || !(ruler || box)) return null;
    const { source, frame, tile } = this.slice;
    const place = { source, frame: frame || picture.frame, tile };
    if (box && (!ruler || this.tool === "box"))
      return { kind: "box", ...place, points: corners(box), text: "" };
    const points = [ruler.from.x, ruler.from.y, ruler.to.x, ruler.to.y];
    return { kind: "ruler", ...place, points, text: ruler.text(picture) };
  }

  clearDrawn() {
    this.viewport.box = this.viewport.ruler = null;
    this.viewport.draw();
  }

  // Kept rulers and boxes, in the form of `drawn`. Each appears on its own slice.
  setMarks(marks) {
    this.marks = marks;
    this.placeMarks();
  }

  placeMarks() {
    const { viewport } = this;
    const { picture } = viewport;
    const { source, tile } = this.stack.slices[this.shownIndex] ?? {};
    // A mark without a frame lies on the middle one.
    const frameOf = (mark) => mark.frame || this.stack.slices[this.stack.indexOf(mark)].frame;
    const isHere = (mark) =>
      picture &&
      mark.source === source &&
      (frameOf(mark) || picture.frame) === picture.frame &&
      tileAt(picture, mark.points) === tile;
    viewport.marks = this.marks.filter(isHere);
    viewport.draw();
  }

  // Shows a slice before its series is known. Null shows nothing.
  start(slice, box = null) {
    this.play(false);
    this.stack.wanted = [];
    Object.assign(this, { found: slice, isAwake: false, pointer: null, marks: [] });
    this.wantedTile = slice?.tile;
    this.viewport.box = box;
    this.viewport.reset(slice?.window);
    this.viewport.show(null);
    this.useTool("window");
    this.setStack(new Stack(slice ? [slice] : []), !!slice?.window);
  }

  // `isCT` offers the presets before the values are here.
  setStack(stack, isCT = false) {
    if (!stack.slices.length && this.found) return;
    Object.assign(this, { stack, isCT, index: this.found ? stack.indexOf(this.found) : 0 });
    this.foundIndex = this.index;
    this.fitSlider();
    this.load();
  }

  fitSlider() {
    const { length } = this.stack.slices;
    Object.assign(this.slider, { max: length - 1, hidden: length < 2 });
    this.player.hidden = this.slider.hidden;
  }

  get slice() {
    return this.stack.slices[this.index];
  }

  get isHounsfield() {
    const { picture } = this.viewport;
    return picture?.samples ? picture.unit === "HU" : this.isCT;
  }

  // The shown window of a CT; null for other pictures, or while it is not known.
  get hounsfieldWindow() {
    return this.isHounsfield ? this.viewport.window : null;
  }

  reset() {
    this.viewport.reset(this.isHounsfield ? this.found?.window : null);
    this.emit("Zoom");
    this.emit("Window");
  }

  wake() {
    if (this.isAwake || !this.slice) return;
    this.isAwake = true;
    this.load();
  }

  go(index) {
    if (this.turnTo(index)) this.emit("Scroll");
  }

  // Returns whether that is another slice.
  turnTo(index) {
    const next = Math.min(Math.max(index, 0), this.stack.slices.length - 1);
    if (next === this.index || !this.slice) return false;
    Object.assign(this, { index: next, isAwake: true });
    this.viewport.box = this.viewport.ruler = null;
    this.load();
    return true;
  }

  // Goes to the slice of a label, and draws its box. A search from here then compares that box.
  showMark(mark) {
    const [x, y, width, height] = mark.box ?? [];
    const box = mark.box ? { x, y, width, height } : null;
    const { picture } = this.viewport;
    const tile = picture && box ? tileAt(picture, corners(box)) : mark.tile;
    const index = this.stack.indexOf({ ...mark, tile });
    if (this.stack.slices[index]?.source !== mark.source) return;
    this.play(false);
    // The box must not appear on the former slice.
    if (index !== this.index) this.viewport.show(null);
    this.go(index);
    this.viewport.box = box;
    this.viewport.draw();
  }

  // Loads one slice at a time, and skips those that the reader has passed meanwhile.
  async load() {
    this.slider.value = this.index;
    if (!this.slice) return fill(this.cover);
    if (!this.viewport.picture) fill(this.cover, loading("Loading the picture"));
    if (this.isLoading) return;
    const { slice, stack, index, isAwake, found } = this;
    const isCurrent = () => this.slice === slice && this.isAwake === isAwake;
    this.isLoading = true;
    try {
      const picture = await (isAwake ? values(slice) : preview(found, 1024));
      // A late picture must never appear under the diagnosis of another case.
      const isOfCase = this.found === found && this.stack === stack;
      if (isOfCase && (!this.viewport.box || index === this.index)) this.display(picture, index);
    } catch (error) {
      if (isCurrent()) this.fail(error);
    }
    this.isLoading = false;
    if (!isCurrent()) await this.load();
    else if (isAwake && this.viewport.picture)
      stack.fetchAround(index, this.loop.isPlaying && ((steps) => this.later(steps)));
  }

  display(picture, index) {
    const slice = this.stack.slices[index];
    if (picture.mosaic?.tiles !== slice.tiles) return this.splitMosaics(picture, slice.source);
    this.shownIndex = index;
    // A screen shot in a CT series has other units than the query.
    if (picture.samples && picture.unit !== "HU" && this.viewport.chosen === this.found.window)
      this.viewport.chosen = null;
    fill(this.cover);
    this.viewport.show(picture, slice.tile ?? null);
    this.placeMarks();
    this.emit("Picture");
    if (this.stack.slices.length > 1 || picture.frames < 2) return;
    const { source } = this.found;
    const count = { length: Math.min(picture.frames, 10_000) };
    this.setStack(new Stack(Array.from(count, (_, at) => ({ source, frame: at + 1 }))), this.isCT);
  }

  // Makes a slice of each tile, and goes to that of the box, or else to the middle one.
  splitMosaics(picture, source) {
    const { box } = this.viewport;
    const tile = box ? tileAt(picture, corners(box)) : this.wantedTile;
    const here = { tile, ...this.slice };
    this.stack.slices = tiled(this.stack.slices, source, picture.mosaic);
    this.index = this.stack.indexOf(here);
    this.foundIndex = this.stack.indexOf({ tile, ...this.found });
    this.fitSlider();
  }

  fail(error) {
    this.play(false);
    this.viewport.show(null);
    fill(
      this.cover,
      failed("This picture cannot be shown", error, () => this.load()),
    );
  }

  play(isOn) {
    if (isOn && this.stack.slices.length > 1) this.loop.start();
    else this.loop.stop();
    this.player.textContent = this.loop.isPlaying ? "Pause" : "Play";
    this.viewport.draw();
  }

  // The milliseconds of the shown slice in a loop: 0 if they are not known, null while it loads.
  get duration() {
    const { picture } = this.viewport;
    return this.isLoading || !picture ? null : picture.frame_milliseconds;
  }

  later(steps) {
    const { frame_milliseconds: time, mosaic } = this.viewport.picture;
    return this.stack.later(this.index, steps, time > 0 || !!mosaic);
  }

  playOn(steps) {
    if (this.element.isConnected) this.go(this.later(steps));
    else this.play(false);
  }

  preset(name) {
    this.wake();
    this.viewport.setWindow(PRESETS[name] ?? null);
  }

  useTool(tool) {
    this.tool = tool;
    for (const node of this.tools) node.ariaPressed = node.name === tool;
    this.canvas.dataset.tool = tool;
  }

  async search() {
    const { slice } = this;
    await slice?.keep?.();
    if (slice) this.onSearch?.(slice, this.viewport.box, this.hounsfieldWindow);
  }

  // Writes what belongs to the drawn picture.
  describe() {
    const { picture, window, chosen, box, ruler, scale } = this.viewport;
    const { right = "", down = "", frame_milliseconds: time } = picture ?? {};
    [opposite(down), right, down, opposite(right)].forEach((text, side) => {
      this.letters[side].textContent = text;
    });
    const count = this.stack.slices.length;
    const centre = box && { x: box.x + box.width / 2, y: box.y + box.height / 2 };
    const pixel =
      picture && (this.pointer ?? centre) && this.viewport.valueAt(this.pointer ?? centre);
    const hasWindow = picture && window && (picture.channels === 1 || chosen);
    const texts = {
      window: joined(
        picture?.tableOutput && !chosen
          ? "File's table"
          : hasWindow && `W ${rounded(window.width)} L ${rounded(window.center)}`,
        scale !== 1 && `${Math.round(100 * scale)}%`,
      ),
      value: pixel
        ? `${pixel.values.map(rounded).join(" ")} ${picture.unit}`.trim() +
          ` at ${pixel.column}, ${pixel.row}`
        : "",
      slice:
        picture && count > 1
          ? joined(
              `${this.shownIndex + 1} of ${count}`,
              this.loop.isPlaying
                ? time > 0 && `${rounded(1000 / time)} frames/s`
                : this.shownIndex === this.foundIndex && this.found.remark,
            )
          : "",
    };
    if (picture && ruler) texts.value = ruler.text(picture);
    for (const [key, text] of Object.entries(texts)) this.outputs[key].textContent = text;
    if (picture) this.presets.hidden = !this.isHounsfield;
    const isChosen = (name) => windowText(PRESETS[name]) === windowText(chosen);
    this.presets.value = chosen ? (Object.keys(PRESETS).find(isChosen) ?? "Other window") : "";
  }

  followPointer() {
    const { canvas, viewport } = this;
    canvas.oncontextmenu = (event) => event.preventDefault();
    canvas.ondblclick = () => this.reset();
    // A finger hides the pixel that it touches, so its value stays.
    canvas.onpointerleave = (event) => event.pointerType === "touch" || this.point(null);
    canvas.onpointerdown = (event) => {
      this.wake();
      if (!viewport.picture || !event.isPrimary) return;
      canvas.setPointerCapture(event.pointerId);
      const tool = event.button === 2 ? "zoom" : event.button || event.shiftKey ? "pan" : this.tool;
      this.drag = { tool, last: event, first: event, index: this.index };
      this.point(event);
    };
    canvas.onpointermove = (event) => {
      this.wake();
      if (!viewport.picture || !event.isPrimary) return;
      if (this.drag) this.move(event);
      this.point(event);
    };
    canvas.onpointerup = canvas.onpointercancel = (event) => {
      const { tool, first } = this.drag ?? {};
      this.drag = null;
      if (tool === "ruler" && viewport.ruler) this.emit("Mark");
      if (tool !== "box" || event.type !== "pointerup") return;
      const sides = [event.clientX - first.clientX, event.clientY - first.clientY].map(Math.abs);
      if (Math.min(...sides) <= 8) viewport.box = null;
      viewport.draw();
      this.emit("Mark");
      if (viewport.box) this.search();
    };
    canvas.onwheel = (event) => {
      if (!event.ctrlKey && this.stack.slices.length < 2) return;
      event.preventDefault();
      this.wake();
      if (event.ctrlKey) viewport.zoom(Math.exp(-event.deltaY / 600));
      else this.go(this.index + Math.sign(event.deltaY));
    };
  }

  point(event) {
    this.pointer = event && this.viewport.position(event);
    this.describe();
  }

  move(event) {
    const { viewport, drag } = this;
    const [right, down] = [event.clientX - drag.last.clientX, event.clientY - drag.last.clientY];
    drag.last = event;
    ({
      window: () => viewport.changeWindow(right / 250, down / 400),
      scroll: () => this.go(drag.index + Math.round((event.clientY - drag.first.clientY) / 8)),
      pan: () => viewport.pan(right, down),
      zoom: () => viewport.zoom(Math.exp(-down / 200)),
      ruler: () => this.measure(viewport.position(drag.first), viewport.position(event)),
      box: () => viewport.setBox(viewport.position(drag.first), viewport.position(event)),
    })[drag.tool]();
  }

  // Handles a key, unless it belongs to the page.
  press(event) {
    const isPlain = !event.ctrlKey && !event.metaKey && !event.altKey;
    const action = isPlain && actionOf(event, this, Object.keys(PRESETS));
    if (!action) return;
    event.preventDefault();
    this.wake();
    const before = JSON.stringify(this.drawn);
    action();
    if (JSON.stringify(this.drawn) !== before) this.emit("Mark");
  }

  measure(from, to) {
    const { viewport } = this;
    // A position beside a tile would lie in another slice.
    const held = (end) => (viewport.picture.mosaic ? viewport.inside(end) : end);
    viewport.ruler = new Ruler(held(from), held(to));
    viewport.draw();
  }
}
