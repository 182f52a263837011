// The view #review: what is painted out or held back, and the diagnoses that need an approval.
import { ask, button, counted, fill, h, joined, link, notify, sentences, state } from "./dom.js";
import { sheet } from "./lists.js";
import { REASONS, STATES, PAGE_SIZE, decide, decisionText, keyed } from "./review-parts.js";
import { pressKeyed, showCount, showHistory, smallCopy, titleOf } from "./review-parts.js";
import { pictureReview } from "./review-picture.js";

/**
 * @typedef {import("./review-parts.js").Picture} Picture
 * @typedef {import("./review-parts.js").Change} Change
 * @typedef {import("./review-parts.js").Place} Place
 * @typedef {import("./review-parts.js").Verdict} Verdict
 * @typedef {{device_id: string, device: string, reason: import("./review-parts.js").Reason,
 *   series: number, held: number, painted: number, blocked: number, unchanged: number,
 *   decision: import("./review-parts.js").Decision, samples: Picture[]}} Group
 * @typedef {{diagnosis: string, count: number, verdict: Verdict}} Diagnosis
 * @typedef {{waiting: number, groups: Group[], diagnoses: Diagnosis[]}} Overview
 */

const SAMPLES = 5;
const SHOWN_DIAGNOSES = 200;
const COUNTED = /** @type {const} */ (["held", "painted", "blocked", "unchanged"]);

/**
 * @param {Picture} picture
 * @param {URLSearchParams | Record<string, string>} group the page of the gallery that has it
 * @param {boolean} withText
 */
function card(picture, group, withText) {
  const amount = picture.files > 1 && counted(picture.files, "file");
  const about = joined(picture.date, amount, picture.frames > 1 && `${picture.frames} frames`);
  const title = titleOf(picture);
  return h(
    "a.card",
    {
      href: link(`review/${picture.file_id}`, group),
      "aria-label": joined(title, about, STATES[picture.state]),
    },
    smallCopy(picture),
    withText && [
      h("b", title),
      h("span", about || "No date"),
      h(`span.is-${picture.state}`, STATES[picture.state]),
    ],
  );
}

/**
 * @param {Group} group
 * @param {(change: Change) => Promise<void>} onDecide
 */
function groupRow(group, onDecide) {
  const { device_id: id, reason } = group;
  const decided = decisionText(group.decision);
  const files = COUNTED.reduce((sum, key) => sum + group[key], 0);
  const counts = COUNTED.filter((key) => group[key] > 0).map((key) =>
    h(`span.is-${key}`, `${STATES[key]}: ${counted(group[key], "file")}`),
  );
  const drop = () =>
    ask(
      "Drop the decision about this device?",
      h("p", `${group.device}: ${decided}. The check and the rules then decide again.`),
      "Drop it",
      () => onDecide({ id, reset: true }),
    );
  return h(
    "section.device",
    h(
      "div",
      h("h2", files ? h("a", { href: link(`review/${id}`, { reason }) }, group.device) : group.device),
      h("p", files ? joined(REASONS[reason], counted(group.series, "series", "series")) : "No pictures"),
      h("p.counts", counts),
      decided && h("p.row", h("span.muted", `Whole device: ${decided}`), button("Drop…", drop)),
    ),
    h(
      "div.samples",
      group.samples.map((picture) => card(picture, { device: id, reason }, false)),
    ),
  );
}

/**
 * @param {Diagnosis[]} diagnoses
 * @param {(change: Change, row: number) => void} onDecide
 */
function diagnosisTable(diagnoses, onDecide) {
  const states = { none: "Waits", release: "Approved", release_unpainted: "", block: "Blocked" };
  const colours = { none: "held", release: "painted", release_unpainted: "", block: "blocked" };
  const row = (/** @type {Diagnosis} */ one, /** @type {number} */ at) => {
    const choice = (/** @type {string} */ text, /** @type {Verdict} */ verdict) =>
      button(text, () => onDecide({ diagnosis: one.diagnosis, verdict }, at), {
        "aria-label": `${text}: ${one.diagnosis}`,
      });
    const choices =
      one.verdict === "none"
        ? [choice("Approve", "release"), choice("Block", "block")]
        : choice("Take back", "none");
    return h(
      "tr",
      h("td", h("bdi", one.diagnosis)),
      h("td", one.count.toLocaleString("en")),
      h(`td.is-${colours[one.verdict]}`, states[one.verdict]),
      h("td", h("div.row", choices)),
    );
  };
  const titles = ["Diagnosis", "Count", "State", ""].map((title) => h("th", title));
  const rest = diagnoses.length - SHOWN_DIAGNOSES;
  return [
    h("table", h("thead", h("tr", titles)), h("tbody", diagnoses.slice(0, SHOWN_DIAGNOSES).map(row))),
    rest > 0 && h("p.muted", `${counted(rest, "more diagnosis", "more diagnoses")}; search for one.`),
  ];
}

/** @param {Place} place */
function overview({ signal }) {
  let isBusy = false;
  const list = h("div.diagnoses");
  const search = h("input", { type: "search", placeholder: "Find a diagnosis" });
  search.ariaLabel = search.placeholder;
  /** @type {(change: Change, row: number) => Promise<void>} */
  const onDiagnosis = async (change, row) => {
    if (isBusy) return;
    isBusy = true;
    await decide(change).catch((error) => notify(sentences(error), true));
    await view.load();
    isBusy = false;
    const rows = list.querySelectorAll("tbody tr");
    rows[Math.min(row, rows.length - 1)]?.querySelector("button").focus();
  };
  const onDevice = (/** @type {Change} */ change) => decide(change).then(view.load);
  const draw = (/** @type {Overview} */ answer) => {
    showCount(answer);
    const { groups, diagnoses } = answer;
    search.oninput = () => {
      const words = search.value.toLowerCase();
      const found = diagnoses.filter((one) => one.diagnosis.toLowerCase().includes(words));
      fill(list, diagnosisTable(found, onDiagnosis));
    };
    search.oninput();
    const intro =
      "What exports without names, researchers and other sites get. No original changes, and you " +
      "can undo each decision.";
    const empty =
      "Pictures appear here if the check paints text out of them or holds them back, and " +
      "diagnoses if they have unknown words.";
    const advice =
      "These values have unknown words, which could be names. They leave only after you have " +
      "approved them.";
    return [
      h("div.heading", h("h1", "Review"), keyed("History", "H", showHistory)),
      groups.length + diagnoses.length ? h("p.muted", intro) : state("Nothing to review", empty),
      groups.length > 0 && h("h3", "Pictures, by device"),
      groups.map((group) => groupRow(group, onDevice)),
      diagnoses.length > 0 && [
        h("h3", "Diagnoses"),
        h("div.heading", h("p.muted", advice), diagnoses.length > 10 && search),
        list,
      ],
    ];
  };
  const view = sheet("Review", `review?samples=${SAMPLES}`, signal, draw);
  view.element.classList.add("review");
  return view;
}

/**
 * The arrow keys move through the cards of a gallery.
 * @param {KeyboardEvent} event
 */
function moveInGallery(event) {
  const cards = /** @type {HTMLElement[]} */ ([...document.querySelectorAll(".gallery .card")]);
  const at = cards.findIndex((node) => node === document.activeElement);
  const columns = cards.filter((node) => node.offsetTop === cards[0].offsetTop).length;
  const step = { ArrowLeft: -1, ArrowRight: 1, ArrowUp: -columns, ArrowDown: columns }[event.key];
  if (!step || at < 0 || event.altKey) return;
  event.preventDefault();
  cards[at + step]?.focus();
}

/** @param {Place} place */
function gallery({ id, parameters, signal }) {
  const group = new URLSearchParams([...parameters].filter(([key]) => key !== "device"));
  const draw = (/** @type {{pictures: Picture[], next: string}} */ { pictures, next }) => {
    const reason = /** @type {Group["reason"] | null} */ (parameters.get("reason"));
    const page = (/** @type {string} */ after) =>
      link(`review/${id}`, { ...(reason && { reason }), ...(after && { after }) });
    const from = new URLSearchParams([["device", id], ...group]);
    const advice = "Open a picture to decide about it, its series or the whole device.";
    return [
      h("a", { href: "#review" }, "← Review"),
      h("div.heading", h("h1", pictures[0]?.device ?? "Review"), keyed("History", "H", showHistory)),
      pictures.length
        ? h("p.muted", `${reason ? `${REASONS[reason]}. ` : ""}${advice}`)
        : state("No pictures", "No picture of this group is in the review any more."),
      h(
        "div.gallery",
        { onkeydown: moveInGallery },
        pictures.map((picture) => card(picture, from, true)),
      ),
      h(
        "div.row",
        parameters.has("after") && h("a.button", { href: page("") }, "First page"),
        next && h("a.button", { href: page(next) }, "Next page"),
      ),
    ];
  };
  const view = sheet("Pictures", `review/pictures/${id}?limit=${PAGE_SIZE}&${group}`, signal, draw);
  view.element.classList.add("review", "broad");
  return { ...view, ready: view.ready.then(() => view.element.querySelector(".card")?.focus()) };
}

/**
 * The views #review, #review/DEVICE, #review/SERIES and #review/FILE.
 * @param {Place} place
 */
export function review(place) {
  addEventListener("keydown", pressKeyed, { signal: place.signal });
  if (!place.id) return overview(place);
  if (!/^[0-9a-f]{32}$/.test(place.id)) {
    return { title: "Not found", element: state("There is no such picture", "Check the link.") };
  }
  return place.id.startsWith("f") ? pictureReview(place) : gallery(place);
}
