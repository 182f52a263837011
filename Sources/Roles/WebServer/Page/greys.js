// Turns the samples of a frame into what the reader sees, by the rules of the server's pictures
// (docs/reference/pictures.md).

/**
 * @typedef {{center: number, width: number}} Window
 * @typedef {{outlines: number[][], circle: number[], grey: number}} Shutter
 * @typedef {{least: number, greatest: number, only_at_ends: boolean}} Padding
 * @typedef {{width: number, height: number, display_width: number, display_height: number,
 *   channels: number, bits: number, samples: Uint8Array | Uint16Array, slope: number,
 *   intercept: number, window_center: number, window_width: number, window_function: string,
 *   inverted: boolean, padding?: Padding, shutter?: Shutter, tableOutput?: Values}} Values
 */

/**
 * Returns the function from values to grey (DICOM PS3.3 C.11.2.1). 0 is black, and 1 is white.
 * @param {string} name
 * @param {Window} window
 * @returns {(value: number) => number}
 */
function windowFunction(name, { center, width }) {
  if (name === "sigmoid") return (value) => 1 / (1 + Math.exp((-4 * (value - center)) / width));
  if (name !== "linear" || width < 1) return (value) => (value - center) / width + 0.5;
  if (width === 1) return (value) => (value > center - 0.5 ? 1 : 0);
  return (value) => (value - center + 0.5) / (width - 1) + 0.5;
}

/**
 * Returns the frame's pixels, without its shutter.
 * @param {Values} picture
 * @param {Window | null} chosen The reader's window. It replaces the file's window or table.
 * @param {boolean} isInverted Whether the reader has inverted the picture.
 */
export function rendered(picture, chosen, isInverted) {
  const source = (!chosen && picture.tableOutput) || picture;
  const { width, height, channels, bits, slope, intercept, samples } = source;
  const own = { center: source.window_center, width: source.window_width };
  const grey = windowFunction(source.window_function, chosen ?? own);
  const greys = new Uint8ClampedArray(2 ** bits);
  for (let sample = 0; sample < greys.length; sample++) {
    const level = 255 * grey(sample * slope + intercept);
    greys[sample] = source.inverted === isInverted ? level : 255 - level;
  }
  const image = new ImageData(width, height);
  const pixels = image.data.fill(255);
  const step = channels === 3 ? 1 : 0;
  for (let from = 0, to = 0; from < samples.length; from += channels, to += 4) {
    pixels[to] = greys[samples[from]];
    pixels[to + 1] = greys[samples[from + step]];
    pixels[to + 2] = greys[samples[from + 2 * step]];
  }
  if (picture.padding) blacken(pixels, picture, picture.padding);
  const canvas = new OffscreenCanvas(width, height);
  canvas.getContext("2d")?.putImageData(image, 0, 0);
  return canvas;
}

/**
 * @param {Uint8ClampedArray} pixels
 * @param {Values} picture
 * @param {Padding} padding
 */
function blacken(pixels, { width, samples, slope, intercept }, padding) {
  const ends = [padding.least, padding.greatest].map((value) => (value - intercept) / slope);
  const least = Math.round(Math.min(...ends));
  const greatest = Math.round(Math.max(...ends));
  /** @param {number} at */
  const clear = (at) => {
    if (samples[at] < least || samples[at] > greatest) return false;
    pixels[4 * at] = pixels[4 * at + 1] = pixels[4 * at + 2] = 0;
    return true;
  };
  if (!padding.only_at_ends) {
    for (let at = 0; at < samples.length; at++) clear(at);
    return;
  }
  for (let start = 0; start < samples.length; start += width) {
    let first = start;
    let last = start + width - 1;
    while (first <= last && clear(first)) first++;
    while (first < last && clear(last)) last--;
  }
}

/**
 * Covers what the frame's shutter hides. The context's units are displayed pixels.
 * @param {CanvasRenderingContext2D} context
 * @param {Values} picture
 */
export function paintShutter(context, { shutter, display_width, display_height }) {
  if (!shutter) return;
  const shapes = shutter.outlines.map((corners) => new Path2D(`M${corners.join(" ")}Z`));
  if (shutter.circle.length) {
    const [x, y, radius] = shutter.circle;
    const circle = new Path2D();
    circle.arc(x, y, radius, 0, 2 * Math.PI);
    shapes.push(circle);
  }
  context.fillStyle = `rgb(${shutter.grey} ${shutter.grey} ${shutter.grey})`;
  for (const outside of shapes) {
    // A shape may exceed the picture, and the caller has clipped the context to the picture.
    outside.rect(-display_width, -display_height, 3 * display_width, 3 * display_height);
    context.fill(outside, "evenodd");
  }
}
