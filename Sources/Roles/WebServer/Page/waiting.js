// The part of Health about the results and merges that wait for their pictures, and need a person.
import { request, session } from "./api.js";
import { ask, button, fill, h, moment, sentences, table } from "./dom.js";

/**
 * @typedef {object} Report
 * @property {string} id
 * @property {string} accession
 * @property {string[]} patient_ids
 * @property {boolean} is_merge
 * @property {string} reason
 * @property {number} received_at_milliseconds
 * @property {number} expires_at_milliseconds
 */

const TITLES = ["Received", "Study", "Patient ID", "Reason", "Is dropped", ""];

/**
 * Returns the section. It loads once for each visit, because the audit records each listing.
 * @param {AbortSignal} signal
 * @returns {HTMLElement}
 */
export function waitingSection(signal) {
  const element = h("div.waiting-reports");
  /** @returns {Promise<void>} */
  async function load() {
    try {
      const { reports } = await request("GET", "waiting-reports", { signal });
      fill(element, draw(reports, load));
    } catch (error) {
      fill(element, h("p.muted", `The waiting reports cannot be shown. ${sentences(error)}`));
    }
  }
  if (session.has("uploader")) load();
  return element;
}

/** @param {Report[]} reports @param {() => Promise<void>} load */
function draw(reports, load) {
  /** @param {Report} report */
  const drop = ({ id }) =>
    ask("Drop this message?", h("p", "This cannot be undone."), "Drop", () =>
      request("POST", "waiting-reports/drop", { json: { id } }).then(load),
    );
  /** @param {Report} report */
  const row = (report) => [
    moment(report.received_at_milliseconds),
    report.is_merge ? "A merge of patients" : report.accession,
    report.patient_ids.join(", "),
    report.reason,
    report.expires_at_milliseconds ? moment(report.expires_at_milliseconds) : "Only by a person",
    button("Drop", () => drop(report)),
  ];
  // Those that do not fit never expire, so they come first.
  const sorted = [...reports].sort((a, b) => a.expires_at_milliseconds - b.expires_at_milliseconds);
  return (
    reports.length > 0 && [
      h("h2", "Waiting reports"),
      h(
        "p.muted",
        "A report that does not fit is delivered once its patient is corrected or merged.",
        " 'sfmedir label --waiting' lists all that wait.",
      ),
      table(TITLES, sorted.map(row)),
    ]
  );
}
