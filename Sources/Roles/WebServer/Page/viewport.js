// Draws a picture on a canvas, with window, zoom and pan. Positions in the picture are in its
// displayed pixels, which are square.
import { paintMark } from "/ruler.js";

const clamp = (value, low, high) => Math.min(high, Math.max(low, value));

export class Viewport {
  // `onDraw` runs after each drawing, and `onChange(what)` after a new window, zoom or pan.
  constructor(canvas, onDraw, onChange) {
    Object.assign(this, { canvas, onDraw, onChange, picture: null, box: null, marks: [] });
    this.reset();
    new ResizeObserver(() => this.draw()).observe(canvas);
  }

  // A picture has a `bitmap`, or `samples` with the numbers that turn them into values.
  show(picture) {
    this.picture = picture;
    this.rendered = null;
    this.draw();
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
    this.x += right / unit / this.picture.display_width;
    this.y += down / unit / this.picture.display_height;
    this.draw();
    this.onChange("Zoom");
  }

  // The picture's upper left corner on the canvas, and the size of its pixels there.
  get layout() {
    const { clientWidth, clientHeight } = this.canvas;
    const { display_width: width, display_height: height } = this.picture;
    const unit = this.scale * Math.min(clientWidth / width, clientHeight / height);
    return {
      unit,
      left: (clientWidth - unit * width) / 2 + this.x * unit * width,
      top: (clientHeight - unit * height) / 2 + this.y * unit * height,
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
    if (!samples || column < 0 || row < 0 || column >= width || row >= height) return null;
    const start = (row * width + column) * channels;
    const found = [...samples.subarray(start, start + channels)];
    return {
      column,
      row,
      values: found.map((s) => s * this.picture.slope + this.picture.intercept),
    };
  }

  render() {
    const { width, height, channels, bits, slope, intercept, inverted, samples } = this.picture;
    const { center, width: span } = this.window;
    const gain = (inverted === this.isInverted ? 255 : -255) / span;
    const greys = new Uint8ClampedArray(2 ** bits);
    for (let sample = 0; sample < greys.length; sample++) {
      greys[sample] = 127.5 + (sample * slope + intercept - center) * gain;
    }
    const image = new ImageData(width, height);
    const pixels = image.data.fill(255);
    const step = channels === 3 ? 1 : 0;
    for (let from = 0, to = 0; from < samples.length; from += channels, to += 4) {
      pixels[to] = greys[samples[from]];
      pixels[to + 1] = greys[samples[from + step]];
      pixels[to + 2] = greys[samples[from + 2 * step]];
    }
    const rendered = new OffscreenCanvas(width, height);
    rendered.getContext("2d").putImageData(image, 0, 0);
    return rendered;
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
    this.rendered ??= picture.bitmap ?? this.render();
    context.scale(devicePixelRatio, devicePixelRatio);
    context.imageSmoothingQuality = "high";
    context.drawImage(
      this.rendered,
      left,
      top,
      unit * picture.display_width,
      unit * picture.display_height,
    );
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

  // Draws the box between two corners, in whole pixels inside the picture.
  setBox(from, to) {
    const { display_width: width, display_height: height } = this.picture;
    const x = clamp(Math.round(Math.min(from.x, to.x)), 0, width - 1);
    const y = clamp(Math.round(Math.min(from.y, to.y)), 0, height - 1);
    this.box = {
      x,
      y,
      width: clamp(Math.round(Math.max(from.x, to.x)) - x, 1, width - x),
      height: clamp(Math.round(Math.max(from.y, to.y)) - y, 1, height - y),
    };
    this.draw();
  }
}
