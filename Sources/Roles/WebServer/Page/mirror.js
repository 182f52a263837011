// The part of Health about each mirrored PACS: its state, its speed and its calendar.
import { counted, h, joined, moment } from "./dom.js";

/**
 * @typedef {{year: number, days: string}} Year
 * @typedef {object} Mirror
 * @property {string} pacs
 * @property {string} gateway
 * @property {string} state
 * @property {string} hours
 * @property {boolean} paused
 * @property {string} problem
 * @property {number} compared_at_milliseconds
 * @property {number} studies
 * @property {number} waiting_studies
 * @property {number} missing_objects
 * @property {number} incomplete_days
 * @property {number} bytes_per_second
 * @property {number} studies_per_hour
 * @property {number} expected_end_milliseconds
 * @property {string} undated
 * @property {number} undated_studies
 * @property {Year[]} calendar
 */

const DAY = 86_400_000;
const NAMED_DAYS = 12;
const MONTHS = "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec".split(" ");
/** @type {Record<string, [string, string]>} The class and the name of each letter of a calendar. */
const LETTERS = {
  c: ["complete", "complete"],
  i: ["incomplete", "incomplete"],
  w: ["waiting", "not compared yet"],
};
/** @type {Record<string, [string, string]>} */
const STATES = {
  complete: ["good", "Complete"],
  copying: ["warning", "Copying"],
  incomplete: ["bad", "Not complete"],
  failing: ["warning", "Interrupted"],
  behind: ["bad", "Behind"],
};

/** @param {number} year @param {number} day the days since 1 January */
const date = (year, day) => new Date(Date.UTC(year, 0, 1 + day)).toISOString().slice(0, 10);

/** @param {string} title @param {string} mood @param {string} text @param {string} detail */
const answer = (title, mood, text, detail) =>
  h(`div.answer.${mood}`, h("h3", title), h("b", text), h("p.muted", detail));

/** @param {Mirror} mirror */
export function mirrorSection(mirror) {
  const years = withUncomparedDays(mirror);
  const undated = LETTERS[mirror.undated]?.[1] ?? "unknown";
  const count = counted(mirror.undated_studies, "study", "studies");
  return [
    h("h2", `Mirror of ${mirror.pacs}`),
    h("div.answers", answers(mirror)),
    faults(mirror),
    years.length > 0 &&
      h(
        "div.calendar",
        h("span"),
        h("div.months.muted", { "aria-hidden": "true" }, MONTHS.map((name) => h("span", name))),
        years.map(yearRow),
      ),
    h(
      "p.day-legend.muted",
      Object.values(LETTERS).map(([name, text]) => h("span", h(`i.${name}`), text)),
      h("span", h("i"), "no study"),
      h("span", `Without a date: ${mirror.undated === "w" ? "" : `${count}, `}${undated}`),
    ),
  ];
}

/** @param {Mirror} mirror */
function answers(mirror) {
  const { studies, waiting_studies: waiting, compared_at_milliseconds: comparedAt } = mirror;
  const [mood, name] = STATES[mirror.state] ?? ["warning", "Unknown"];
  const detail = joined(
    comparedAt ? `last week compared at ${moment(comparedAt)}` : "last week not compared yet",
    mirror.paused && `paused outside ${mirror.hours}`,
  );
  const share = studies ? Math.floor((100 * (studies - waiting)) / studies) : 0;
  const listed = counted(studies, "study", "studies");
  const end = mirror.state === "unknown" ? 0 : mirror.expected_end_milliseconds;
  const rate = `${(mirror.bytes_per_second / 2 ** 20).toFixed(1)} MiB/s`;
  const hourly = `${counted(mirror.studies_per_hour, "study", "studies")} an hour`;
  const left = `${counted(waiting, "study", "studies")} to go`;
  return [
    answer("State", mood, name, detail),
    waiting
      ? answer("Compared", "plain", `${share}%`, `of ${listed}`)
      : answer("Listed", "plain", listed, `through ${mirror.gateway}`),
    waiting > 0 && answer("Rate", "plain", end ? rate : "Unknown", end ? hourly : ""),
    waiting > 0 && answer("Expected end", "plain", end ? moment(end) : "Unknown", left),
  ];
}

/** @param {Mirror} mirror */
function faults(mirror) {
  const days = mirror.calendar.flatMap(({ year, days }) =>
    [...days.matchAll(/i/g)].map(({ index }) => date(year, index)).reverse(),
  );
  if (mirror.undated === "i") days.unshift("studies without a date");
  const more = mirror.incomplete_days - Math.min(days.length, NAMED_DAYS);
  const named = days.slice(0, NAMED_DAYS).join(", ") + (more > 0 ? ` and ${more} more` : "");
  const missing = mirror.missing_objects ? `, ${counted(mirror.missing_objects, "object")}` : "";
  /** @param {string} text @param {string} advice */
  const fault = (text, advice) => h("div.fault", h("b", text), h("p.muted", advice));
  return [
    mirror.problem && fault(mirror.problem, "The mirror keeps trying. Runbook: daemon-down.md"),
    mirror.incomplete_days > 0 &&
      fault(
        `Not complete: ${counted(mirror.incomplete_days, "day")}${missing}`,
        `${named}. 'sfmedir admin pacs proof' names each difference with its cause.`,
      ),
  ];
}

/**
 * Returns the calendar, in which the days since the last comparison are not complete.
 * @param {Mirror} mirror
 * @returns {Year[]}
 */
function withUncomparedDays({ calendar, state, compared_at_milliseconds: comparedAt }) {
  const years = new Map(calendar.map(({ year, days }) => [year, [...days.padEnd(366, ".")]]));
  const isStale = comparedAt > 0 && ["behind", "failing", "unknown"].includes(state);
  const first = Math.max(comparedAt, Date.now() - 3660 * DAY);
  for (let day = Math.floor(first / DAY); isStale && day * DAY <= Date.now(); day++) {
    const year = new Date(day * DAY).getUTCFullYear();
    const letters = years.get(year) ?? Array(366).fill(".");
    const place = day - Date.UTC(year, 0, 1) / DAY;
    if (letters[place] !== "i") letters[place] = "w";
    years.set(year, letters);
  }
  return [...years]
    .map(([year, letters]) => ({ year, days: letters.join("") }))
    .sort((one, other) => other.year - one.year);
}

/** One element for each run of equal days keeps a calendar of decades small. @param {Year} row */
function yearRow({ year, days }) {
  const runs = [...days.matchAll(/c+|i+|w+/g)].map(({ 0: run, index }) => {
    const [name, text] = LETTERS[run[0]];
    const last = run.length > 1 ? ` to ${date(year, index + run.length - 1)}` : "";
    const node = h(`i.${name}`, { title: `${date(year, index)}${last}: ${text}` });
    node.style.left = `${index / 3.66}%`;
    node.style.width = `${run.length / 3.66}%`;
    return node;
  });
  const counts = Object.entries(LETTERS).map(
    ([letter, [, text]]) => `${counted(days.split(letter).length - 1, "day")} ${text}`,
  );
  const label = `${year}: ${counts.join(", ")}`;
  return [h("span", `${year}`), h("div.year", { role: "img", "aria-label": label }, runs)];
}
