// The words for a case, and its card.
import { counted, fill, h, joined } from "/dom.js";
import { preview } from "/stack.js";

// These have places of their own.
const SPECIAL_LABELS = [
  "patient",
  "study",
  "diagnosis",
  "diagnosis_text",
  "diagnosis_system",
  "diagnosis_source",
  "diagnosis_date",
  "diagnosis_withdrawn",
  "measurement",
];

export const LITERAL = "The report is in a language without word lists, and may deny the words.";

const VERDICTS = { suspected: "Suspected", denied: "Denied" };

// The quoted clauses of a case. Those that do not affirm the words say so.
export const quotes = ({ clauses = [], verdicts = [] }) =>
  clauses.map((clause, at) =>
    h(
      "span.quote",
      VERDICTS[verdicts[at]] && h("em", `${VERDICTS[verdicts[at]]}: `),
      h("q", { title: clause }, clause),
    ),
  );

const REPORT_TITLES = { preliminary: "Preliminary report (draft)", corrected: "Corrected report" };

// Each report of a case with its status, its date and its sections. `none` stands for no report.
export function reportBlocks(found, none = "") {
  const { report, reports = [] } = found;
  if (!reports.length) return [h("h3", "Report"), h("p.report", report || h("span.muted", none))];
  return reports.map(({ status, date, partial, sections }) => [
    h(status === "preliminary" ? "h3.is-draft" : "h3", REPORT_TITLES[status] ?? "Report"),
    (date || partial) &&
      h("p.muted", joined(status === "final" && "Final", date, partial && "Not read in full")),
    h(
      "p.report",
      sections.map(({ role, text }, at) => [
        at > 0 && "\n",
        h(`span.role-${role}`, { title: role === "other" ? "" : role }, text),
      ]),
    ),
  ]);
}

// A key with several values has a list.
export const valuesOf = (value) => [value ?? []].flat();
export const labelText = (value) => valuesOf(value).join(", ");
export const diagnosis = ({ labels }) => labelText(labels.diagnosis_text || labels.diagnosis);
export const otherLabels = ({ labels }) =>
  Object.entries(labels)
    .filter(([key]) => !SPECIAL_LABELS.includes(key))
    .map(([key, value]) => [key, labelText(value)]);
export const kind = ({ modality, plane, format = "" }) =>
  [modality, plane].filter(Boolean).join(" ") || format.toUpperCase();
export const description = (found) =>
  found.series_description || found.study_description || (found.modality ? "" : found.file_name);

// Ages from 90 on are rare enough to identify a patient.
export function ageAndSex({ age, sex }) {
  const [number, unit] = [parseInt(age), { Y: "y", M: "mo", W: "wk", D: "d" }[age.slice(-1)]];
  const years = unit && (unit === "y" && number >= 90 ? "90+ y" : `${number} ${unit}`);
  return [years, sex].filter(Boolean).join(" ");
}

// "Family, Given" from a DICOM name (PS3.5 6.2.1). Empty if it only repeats the id.
export function patientName({ patient_name: name = "", patient: id }) {
  if (name === id) return "";
  const group = name.split("=").find((one) => one.replaceAll("^", "")) ?? "";
  const [family, ...rest] = group.split("^");
  return [family, rest.join(" ").trim()].filter(Boolean).join(", ");
}
export const patient = (found) => patientName(found) || found.patient;
export const studyDate = ({ date, pseudonymised }) =>
  date && date + (pseudonymised ? " (shifted)" : "");

// `window` is that of the query, if the case is a result.
export const sliceOf = ({ file_id: id, frame = 0, window }) => ({
  source: `files/${id}`,
  frame,
  window,
});

// The thumbnails that have come into view. Few load at a time, so that the viewer does not wait.
const waiting = [];
let workers = 0;

async function work() {
  workers++;
  for (let node; (node = waiting.shift()); ) if (node.isConnected) await node.load();
  workers--;
}

const watcher = new IntersectionObserver(
  (entries) => {
    for (const { isIntersecting, target } of entries) {
      if (!isIntersecting) continue;
      watcher.unobserve(target);
      waiting.push(target);
    }
    while (workers < 4 && waiting.length) work();
  },
  { rootMargin: "200px" },
);

// Runs `load` when the node comes into view.
export function whenSeen(node, load) {
  watcher.observe(Object.assign(node, { load }));
  return node;
}

// It loads when it comes into view.
export function thumbnail(found, slice = sliceOf(found)) {
  const node = h("span.thumbnail", { "aria-busy": true });
  return whenSeen(node, async () => {
    try {
      const { bitmap } = await preview(slice, 256);
      const canvas = h("canvas", { width: bitmap.width, height: bitmap.height });
      const context = canvas.getContext("2d");
      context.drawImage(bitmap, 0, 0);
      Object.assign(context, { strokeStyle: "#f5b041", lineWidth: bitmap.width / 80 });
      const scale = bitmap.width / found.display_width;
      if (found.matched_box) context.strokeRect(...found.matched_box.map((at) => at * scale));
      fill(node, canvas);
    } catch (error) {
      fill(node, h("span", { title: error.message }, "No preview"));
    }
    node.ariaBusy = false;
  });
}

// `title` replaces the diagnosis, and hides all that could reveal it.
export function card(found, href, { title, badge, isInStudy } = {}) {
  const lines = [
    title ??
      (found.matched_label?.replace("=", " ") ||
        diagnosis(found) ||
        (isInStudy && found.modality && description(found)) ||
        otherLabels(found)[0]?.join(" ") ||
        description(found) ||
        kind(found)),
    joined(kind(found), ageAndSex(found)),
    isInStudy
      ? (found.modality && otherLabels(found)[0]?.join(" ")) ||
        (diagnosis(found) && description(found))
      : joined(!found.own && found.site, !title && patient(found)),
  ];
  return h(
    "a.card",
    { href, title: lines.filter(Boolean).join("\n") },
    found.width > 0 ? thumbnail(found) : h("span.thumbnail", "No picture"),
    badge && h("i.badge", badge),
    found.slices > 1 && !badge && h("i.badge", counted(found.slices, "slice")),
    h("b", lines[0]),
    found.likeness && h("span.likeness", found.likeness),
    lines.slice(1).map((line) => h("span", line || "\u00a0")),
    doubtMark(found),
    !title && !badge && quotes(found),
    found.searched_literally && h("span.literal", { title: LITERAL }, "Searched literally"),
  );
}

export function doubtMark({ doubts }) {
  const title = doubts?.map(({ text }) => text).join(" ");
  return !!title && h("span.warning", { title }, " In doubt");
}
