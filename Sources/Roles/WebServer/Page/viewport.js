// Draws a picture on a canvas, with window, zoom and pan. Positions in the picture are in its
// displayed pixels, which are square.
import { paintShutter, rendered } from "/greys.js";
import { paintMark } from "/ruler.js";
import { areaOf } from "/tiles.js";

const clamp = (value, low, high) => Math.min(high, Math.max(low, value));

export class Viewport {
  // `onDraw` runs after each drawing, and `onChange(what)` after a new window, zoom or pan.
  constructor(canvas, onDraw, onChange) {
    Object.assign(this, { canvas, onDraw, onChange, picture: null, box: null, marks: [] });
    this.reset();
    new ResizeObserver(() => this.draw()).observe(canvas);
  }

  // A picture has a `bitmap`, or `samples` with the numbers that turn them into values. Of a
  // mosaic, only `tile` is shown.
  show(picture, tile = this.tile) {
    Object.assign(this, { picture, tile, rendered: null });
    this.draw();
  }

  // The shown part of the picture.
  get area() {
    return areaOf(this.picture, this.tile);
  }

  // The nearest position in the shown part.
  inside({ x, y }) {
    const { x: left, y: top, width, height } = this.area;
    return { x: clamp(x, left, left + width), y: clamp(y, top, top + height) };
  }

  // The position at these shares of the shown part.
  at(across, down) {
    const { x, y, width, height } = this.area;
    return { x: x + across * width, y: y + down * height };
  }

  reset(chosen = null) {
    Object.assign(this, { chosen, scale: 1, x: 0, y: 0, isInverted: false, rendered: null });
    this.ruler = null;
    this.draw();
  }

  // `x` and `y` move the picture from the middle, in shares of its width and height.
  set({ window, isInverted, zoom, x, y }) {
    Object.assign(this, { chosen: window, isInverted, scale: clamp(zoom, 0.5, 30), x, y });
    this.show(this.picture);
  }

  // The reader's window, or else that of the file.
  get window() {
    if (!this.picture?.samples) return this.chosen;
    return this.chosen ?? { center: this.picture.window_center, width: this.picture.window_width };
  }

  setWindow(window) {
    this.chosen = window;
    this.show(this.picture);
    this.onChange("Window");
  }

  // Both are fractions of the present width.
  changeWindow(wider, higher) {
    if (!this.picture?.samples) return;
    const { center, width } = this.window;
    const least = Math.abs(this.picture.slope) || 1;
    this.setWindow({
      center: center + higher * width,
      width: clamp(width * Math.exp(wider), least, least * 3e5),
    });
  }

  invert() {
    this.isInverted = !this.isInverted;
    this.show(this.picture);
  }

  zoom(factor) {
    this.scale = clamp(this.scale * factor, 0.5, 30);
    this.draw();
    this.onChange("Zoom");
  }

  // In pixels of the page.
  pan(right, down) {
    if (!this.picture) return;
    const { unit } = this.layout;
    this.x += right / unit / this.area.width;
    this.y += down / unit / this.area.height;
    this.draw();
    this.onChange("Zoom");
  }

  // The picture's upper left corner on the canvas, and the size of its pixels there.
  get layout() {
    const { clientWidth, clientHeight } = this.canvas;
    const { x, y, width, height } = this.area;
    const unit = this.scale * Math.min(clientWidth / width, clientHeight / height);
    return {
      unit,
      left: (clientWidth - unit * width) / 2 + unit * (this.x * width - x),
      top: (clientHeight - unit * height) / 2 + unit * (this.y * height - y),
    };
  }

  position({ clientX, clientY }) {
    const frame = this.canvas.getBoundingClientRect();
    const { unit, left, top } = this.layout;
    return { x: (clientX - frame.left - left) / unit, y: (clientY - frame.top - top) / unit };
  }

  // The values of a pixel, one for each channel, with its column and row. Null outside.
  valueAt({ x, y }) {
    const { width, height, display_width, display_height, channels, samples } = this.picture;
    const column = Math.floor((x * width) / display_width);
    const row = Math.floor((y * height) / display_height);
    const nearest = this.inside({ x, y });
    if (!samples || nearest.x !== x || nearest.y !== y || column >= width || row >= height)
      return null;
    const start = (row * width + column) * channels;
    const found = [...samples.subarray(start, start + channels)];
    return {
      column,
      row,
      values: found.map((s) => s * this.picture.slope + this.picture.intercept),
    };
  }

  draw() {
    if (this.isScheduled) return;
    this.isScheduled = true;
    requestAnimationFrame(() => {
      this.isScheduled = false;
      this.paint();
      this.onDraw();
    });
  }

  paint() {
    const { canvas, picture, box } = this;
    canvas.width = canvas.clientWidth * devicePixelRatio;
    canvas.height = canvas.clientHeight * devicePixelRatio;
    if (!picture) return;
    const { unit, left, top } = this.layout;
    const context = canvas.getContext("2d");
    context.scale(devicePixelRatio, devicePixelRatio);
    this.paintPicture(context);
    for (const mark of this.marks) paintMark(context, mark, picture, this.layout);
    this.ruler?.paint(context, picture, this.layout);
    if (!box) return;
    Object.assign(context, { strokeStyle: "#7fd1c7", lineWidth: 2 });
    context.strokeRect(
      left + unit * box.x,
      top + unit * box.y,
      unit * box.width,
      unit * box.height,
    );
  }

  paintPicture(context) {
    const { picture, area } = this;
    const { unit, left, top } = this.layout;
    this.rendered ??= picture.bitmap ?? rendered(picture, this.chosen, this.isInverted);
    const across = this.rendered.width / picture.display_width;
    const down = this.rendered.height / picture.display_height;
    const { x, y, width, height } = area;
    const part = [x * across, y * down, width * across, height * down];
    context.save();
    context.transform(unit, 0, 0, unit, left, top);
    context.imageSmoothingQuality = "high";
    context.drawImage(this.rendered, ...part, x, y, width, height);
    if (picture.shutter) {
      // The margin covers the picture's smoothed edge.
      const margin = 1 / unit;
      context.rect(x - margin, y - margin, width + 2 * margin, height + 2 * margin);
      context.clip();
      paintShutter(context, picture);
    }
    context.restore();
  }

  // Draws the box between two corners, in whole pixels inside the shown part.
  setBox(from, to) {
    const span = (first, length, ends) => {
      const last = Math.floor(first + length);
      const start = clamp(Math.round(Math.min(...ends)), Math.ceil(first), last - 1);
      return [start, clamp(Math.round(Math.max(...ends)) - start, 1, last - start)];
    };
    const { area } = this;
    const [x, width] = span(area.x, area.width, [from.x, to.x]);
    const [y, height] = span(area.y, area.height, [from.y, to.y]);
    this.box = { x, y, width, height };
    this.draw();
  }
}
