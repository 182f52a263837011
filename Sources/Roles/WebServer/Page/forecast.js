// The charts of Health: what the site has stored in each month, and when each slave will be full.
import { counted, day, h } from "./dom.js";

/**
 * @typedef {{month: string, modality: string, files: number, bytes: number}} Part
 * @typedef {{counted_at: string, months: Part[]}} Growth
 * @typedef {{node: string, full_at: string | null, growth_bytes_per_day: number}} Slave
 * @typedef {(bytes: number) => string} Size
 */

const MONTHS = 12;
const DAY_MILLISECONDS = 86_400_000;
// The time in which a hospital can buy a disk.
const NOTICE_DAYS = 90;
const OTHER = "other";

/**
 * @param {{growth: Growth | null, slaves: Slave[]}} state
 * @param {Size} size
 */
export function forecast({ growth, slaves }, size) {
  return [
    h("h2", "Growth"),
    growth ? monthChart(growth, size) : h("p.muted", "The files have not been counted yet."),
    slaves.length > 0 && [h("h2", "When each slave will be full"), slaveChart(slaves, size)],
  ];
}

/** @param {Part[]} parts */
const bytesOf = (parts) => parts.reduce((sum, { bytes }) => sum + bytes, 0);

/**
 * @param {string} name
 * @param {"width" | "height"} side
 * @param {number} share
 * @param {unknown[]} content
 */
function bar(name, side, share, ...content) {
  const node = h(name, ...content);
  node.style[side] = `${100 * share}%`;
  return node;
}

/**
 * @param {Growth} growth
 * @param {Size} size
 */
function monthChart({ counted_at: time, months: parts }, size) {
  if (!parts.length) return h("p.muted", `No file is from the last ${MONTHS} months.`);
  const now = new Date(time);
  const months = Array.from({ length: MONTHS }, (_, at) => {
    const start = new Date(Date.UTC(now.getUTCFullYear(), now.getUTCMonth() + at + 1 - MONTHS));
    return { start, own: parts.filter(({ month }) => start.toISOString().startsWith(month)) };
  });
  const total = (/** @type {string} */ name) =>
    bytesOf(parts.filter(({ modality }) => modality === name));
  const names = [...new Set(parts.map(({ modality }) => modality))].sort(
    (a, b) => Number(a === OTHER) - Number(b === OTHER) || total(b) - total(a),
  );
  const shade = (/** @type {string} */ name) =>
    `i.shade-${name === OTHER ? OTHER : names.indexOf(name)}`;
  const highest = Math.max(1, ...months.map(({ own }) => bytesOf(own)));
  const columns = months.map(({ start, own }, at) => {
    own.sort((a, b) => names.indexOf(a.modality) - names.indexOf(b.modality));
    const sum = bytesOf(own);
    const lines = own.map(
      ({ modality, files, bytes }) => `${modality}: ${size(bytes)} in ${counted(files, "file")}`,
    );
    const title = [start.toISOString().slice(0, 7), ...(sum ? lines : ["nothing"])].join("\n");
    const pieces = own.map(({ modality, bytes }) => bar(shade(modality), "height", bytes / sum));
    const stack = bar("div.stack", "height", sum / highest, pieces, sum > 0 && h("b", size(sum)));
    const name = start.toLocaleString("en", { month: "short", timeZone: "UTC" });
    const year = (at === 0 || start.getUTCMonth() === 0) && `${start.getUTCFullYear()}`;
    const attributes = { title, role: "img", "aria-label": title };
    return h("div.month", attributes, h("div.plot", stack), h("span", name), h("span", year));
  });
  const legend = names.map((name) => h("span", h(shade(name)), `${name} ${size(total(name))}`));
  return h(
    "div.growth",
    h("p.muted", "The originals that your site has stored in each month, and still has."),
    h("div.months", columns),
    h("div.legend", legend),
  );
}

/** @param {number} days */
function distance(days) {
  if (days < 1) return "now";
  if (days <= NOTICE_DAYS) return `in ${counted(Math.floor(days), "day")}`;
  if (days < 731) return `in ${counted(Math.floor(days / 30.44), "month")}`;
  return `in ${counted(Math.floor(days / 365.25), "year")}`;
}

/**
 * @param {Slave[]} slaves
 * @param {Size} size
 */
function slaveChart(slaves, size) {
  const daysLeft = (/** @type {string} */ time) =>
    Math.max(0, (Date.parse(time) - Date.now()) / DAY_MILLISECONDS);
  const longest = Math.max(365, ...slaves.map(({ full_at: time }) => (time ? daysLeft(time) : 0)));
  const rows = slaves.map(({ node, full_at: time, growth_bytes_per_day: rate }) => {
    const gain = h("span.muted", rate > 0 && `${size(rate)} a day`);
    const remark = rate > 0 ? "No day in sight" : "No growth is known";
    if (!time) return [h("span", node), h("span"), h("span.muted", remark), gain];
    const days = daysLeft(time);
    const mood = days <= NOTICE_DAYS ? ".soon" : "";
    const end = h(`span${mood}`, h("time", day(time)), `, ${distance(days)}`);
    return [h("span", node), h("div.track", bar(`i${mood}`, "width", days / longest)), end, gain];
  });
  const caption = "The time that is left, if all sites go on storing as in the last 30 days.";
  return h("div.growth", h("p.muted", caption), h("div.time-left", rows));
}
