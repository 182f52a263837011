// Shows a grey picture on a canvas, with window, zoom and pan.

const clamp = (value, low, high) => Math.min(high, Math.max(low, value));

// Reads the daemon's format: width, height, the value of white, and the samples; 16 bits each.
export function parsePicture(buffer) {
  const [width, height, white] = new Uint16Array(buffer, 0, 3);
  return { width, height, white, samples: new Uint16Array(buffer, 6) };
}

export class Viewport {
  constructor(element) {
    this.canvas = element.querySelector("canvas");
    this.output = element.querySelector("output");
    this.picture = null;
    this.reset();
    new ResizeObserver(() => this.draw()).observe(this.canvas);
  }

  show(picture) {
    this.picture = picture;
    this.draw();
  }

  reset() {
    Object.assign(this, { level: 0.5, width: 1, scale: 1, x: 0, y: 0, inverted: false });
    this.draw();
  }

  window(wider, higher) {
    this.width = clamp(this.width + wider, 0.01, 3);
    this.level = clamp(this.level + higher, -0.5, 1.5);
    this.draw();
  }

  zoom(factor) {
    this.scale = clamp(this.scale * factor, 0.25, 20);
    this.draw();
  }

  pan(right, down) {
    this.x += right / this.scale;
    this.y += down / this.scale;
    this.draw();
  }

  invert() {
    this.inverted = !this.inverted;
    this.draw();
  }

  followMouse(scroll) {
    const canvas = this.canvas;
    canvas.oncontextmenu = (event) => event.preventDefault();
    canvas.ondblclick = () => this.reset();
    canvas.onpointerdown = (event) => canvas.setPointerCapture(event.pointerId);
    canvas.onpointermove = ({ pointerId, buttons, shiftKey, movementX, movementY }) => {
      if (!canvas.hasPointerCapture(pointerId)) return;
      if (buttons === 2) this.zoom(Math.exp(-movementY / 200));
      else if (buttons === 4 || shiftKey) this.pan(movementX, movementY);
      else this.window(movementX / 400, movementY / 400);
    };
    canvas.onwheel = (event) => {
      event.preventDefault();
      if (event.ctrlKey) this.zoom(Math.exp(-event.deltaY / 600));
      else scroll?.(Math.sign(event.deltaY));
    };
  }

  windowed() {
    const { width, height, white, samples } = this.picture;
    const image = new ImageData(width, height);
    const pixels = image.data.fill(255);
    const slope = (this.inverted ? -255 : 255) / this.width;
    for (let at = 0; at < samples.length; at++) {
      const grey = 127.5 + (samples[at] / white - this.level) * slope;
      pixels[4 * at] = pixels[4 * at + 1] = pixels[4 * at + 2] = grey;
    }
    const source = new OffscreenCanvas(width, height);
    source.getContext("2d").putImageData(image, 0, 0);
    return source;
  }

  draw() {
    const { canvas, picture } = this;
    canvas.width = canvas.clientWidth * devicePixelRatio;
    canvas.height = canvas.clientHeight * devicePixelRatio;
    canvas.ariaBusy = !picture;
    if (!picture) return;
    const fit = Math.min(canvas.width / picture.width, canvas.height / picture.height);
    const context = canvas.getContext("2d");
    const shift = this.scale * devicePixelRatio;
    context.imageSmoothingQuality = "high";
    context.translate(canvas.width / 2 + this.x * shift, canvas.height / 2 + this.y * shift);
    context.scale(fit * this.scale, fit * this.scale);
    context.drawImage(this.windowed(), -picture.width / 2, -picture.height / 2);
    if (!this.output) return;
    const percent = (value) => `${Math.round(100 * value)}%`;
    this.output.textContent =
      `Window ${percent(this.width)} · Level ${percent(this.level)} · Zoom ${percent(this.scale)}`;
  }
}
