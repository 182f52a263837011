// A line between two positions of a picture, and its length.

// The remarks on lengths that do not hold everywhere in the patient, by the frame's `spacing`.
const PLACES = {
  calibrated: " (calibrated)",
  detector: " (at the detector)",
  film: " (on the film)",
  projection: " (projected)",
};

// The millimetres of a displayed pixel between two positions, or else why they are not known.
function scaleBetween(picture, ends) {
  const scale = ({ width_millimetres: width, height_millimetres: height }, across, down) =>
    width && height ? { x: width / across, y: height / down } : { doubt: "no spacing" };
  if (!picture.regions) return scale(picture, picture.display_width, picture.display_height);
  const count = ({ box: [left, top, width, height] }) =>
    ends.filter(({ x, y }) => x >= left && x <= left + width && y >= top && y <= top + height)
      .length;
  const touched = picture.regions.filter(count);
  const scales = touched.map((region) => scale(region, ...region.box.slice(2)));
  const common = scales[touched.findIndex((region) => count(region) === 2)];
  if (!common) return { doubt: "not within one region" };
  if (common.doubt) return common;
  // A region of colour flow lies in one of tissue, and has its scale.
  const differs = ({ x, y }) => !(Math.hypot(x / common.x - 1, y / common.y - 1) < 0.005);
  return scales.some(differs) ? { doubt: "regions overlap" } : common;
}

export class Ruler {
  constructor(from, to) {
    Object.assign(this, { from, to });
  }

  // In millimetres only if the file states them for this line.
  text(picture) {
    const across = this.to.x - this.from.x;
    const down = this.to.y - this.from.y;
    const { x, y, doubt } = scaleBetween(picture, [this.from, this.to]);
    if (doubt) return `${Math.round(Math.hypot(across, down))} pixels (${doubt})`;
    const length = Math.hypot(across * x, down * y);
    const digits = length < 1 ? length.toPrecision(2) : length.toFixed(1);
    return `${digits} mm${PLACES[picture.spacing] ?? (picture.magnified ? PLACES.projection : "")}`;
  }

  paint(context, picture, { unit, left, top }, colour = "#7fd1c7") {
    const ends = [this.from, this.to].map(({ x, y }) => [left + unit * x, top + unit * y]);
    const path = new Path2D(`M${ends.join("L")}`);
    for (const [x, y] of ends) path.rect(x - 2, y - 2, 4, 4);
    const [x, y] = ends[1];
    const isRight = x > context.canvas.clientWidth / 2;
    const label = [this.text(picture), x, Math.max(16, y + (y > ends[0][1] ? 20 : -10))];
    Object.assign(context, { font: "bold 14px sans-serif", textAlign: isRight ? "right" : "left" });
    // The black edge keeps line and text visible on bone.
    Object.assign(context, { strokeStyle: "#000", lineWidth: 4, lineJoin: "round" });
    context.stroke(path);
    context.strokeText(...label);
    Object.assign(context, { strokeStyle: colour, fillStyle: colour, lineWidth: 1.5 });
    context.stroke(path);
    context.fillText(...label);
  }
}

const KEPT = "#f2c14e";

// Draws a kept ruler or box.
export function paintMark(context, { kind, points: [x0, y0, x1, y1] }, picture, layout) {
  if (kind === "ruler")
    return new Ruler({ x: x0, y: y0 }, { x: x1, y: y1 }).paint(context, picture, layout, KEPT);
  const { unit, left, top } = layout;
  Object.assign(context, { strokeStyle: KEPT, lineWidth: 2 });
  context.strokeRect(left + unit * x0, top + unit * y0, unit * (x1 - x0), unit * (y1 - y0));
}
