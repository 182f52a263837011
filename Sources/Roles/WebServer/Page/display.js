// Opens what a link of the hospital's record system names, or shows the candidates.
import { get } from "./api.js";
import { patient } from "./cases.js";
import { counted, failed, fill, h, joined, link, loading, notify, state } from "./dom.js";

/**
 * @typedef {object} Study
 * @property {string} study_id
 * @property {string} date
 * @property {string} description
 * @property {string} accession
 * @property {string[]} modalities
 * @typedef {object} Candidate
 * @property {string} patient_id
 * @property {string} patient
 * @property {string} issuer
 * @property {string} patient_name
 * @property {string} birth_date
 * @property {string} sex
 * @property {boolean} all_studies
 * @property {boolean} more_studies
 * @property {Study[]} studies
 * @typedef {{candidates: Candidate[], doubt: string | null, missing: number}} Answer
 */

/** @type {Record<string, string>} */
const DOUBTS = {
  several_patients: "The link fits several people. Check the name and the birth date.",
  several_studies: "Several studies have the link's number.",
  other_person: "The name or the birth date differs from the link's. Check who this is.",
  other_issuer: "The issuer of the Patient ID cannot be confirmed. Check who this is.",
};

/**
 * @param {Candidate} candidate
 * @returns {string} The view with the wanted studies, or with all if none is wanted.
 */
function viewOf({ patient_id: id, studies, all_studies: isWhole }) {
  const ids = isWhole ? [] : studies.map((study) => study.study_id);
  if (ids.length === 1) return link(`study/${ids[0]}`);
  return link(`patient/${id}`, ids.map((one) => ["study", one]));
}

/**
 * @param {Study} study
 * @returns {HTMLElement}
 */
function studyLine({ study_id: id, date, description, accession, modalities }) {
  const text = joined(date || "No date", modalities.join(", "), description, accession);
  return h("li", h("a", { href: link(`study/${id}`) }, text));
}

/**
 * @param {Candidate} candidate
 * @returns {HTMLElement}
 */
function section(candidate) {
  const { patient: id, issuer, birth_date: birth, sex, studies } = candidate;
  const facts = joined(
    id && `ID ${id}${issuer ? ` of ${issuer}` : ""}`,
    birth && `born ${birth.replace(/^(\d{4})(\d\d)/, "$1-$2-")}`,
    sex,
  );
  return h(
    "section.visit.candidate",
    h(
      "div.row",
      h("h2", h("a", { href: viewOf(candidate) }, patient(candidate) || "Unknown patient")),
      h("span.muted.gap", facts),
    ),
    studies.length
      ? h("ul", studies.map(studyLine))
      : h("p", "No study has the link's dates and modalities."),
  );
}

/**
 * @param {Answer} answer
 * @param {HTMLElement} element
 * @returns {void}
 */
function show({ candidates, doubt, missing }, element) {
  const [first] = candidates;
  if (!first) {
    const text = "The archive has no pictures that you may see for this link.";
    const back = h("a.button", { href: "#library" }, "Open the library");
    fill(element, state("Nothing was found", text, back));
    return;
  }
  if (missing) {
    notify(`${counted(missing, "study", "studies")} of the link could not be found.`, true);
  } else if (first.more_studies && !first.all_studies) {
    notify(`Only the latest ${first.studies.length} studies are shown.`, true);
  }
  if (!doubt && first.studies.length) {
    // This also takes the hospital's ids out of the address.
    location.replace(viewOf(first));
    return;
  }
  const title = doubt ? "Choose what to open" : "No study matches";
  fill(element, h("h1", title), doubt && h("p", DOUBTS[doubt]), candidates.map(section));
}

/**
 * @param {{parameters: URLSearchParams, signal: AbortSignal}} place
 * @returns {{title: string, element: HTMLElement, ready: Promise<void>}}
 */
export function display({ parameters, signal }) {
  const element = h("div.sheet.broad");
  /** @returns {Promise<void>} */
  async function load() {
    fill(element, loading("Loading"));
    try {
      const answer = await get(`display?${parameters}`, signal);
      if (!signal.aborted) show(answer, element);
    } catch (error) {
      fill(element, failed("The link cannot be opened", error, load));
    }
  }
  return { title: "Open", element, ready: load() };
}
