// Studies with their series: as a grid, as a table, and one below the other with their reports.
// A study is the list of its cases.
import { request, session } from "/api.js";
import {
  ageAndSex,
  card,
  description,
  diagnosis,
  doubtMark,
  kind,
  patient,
  quotes,
  reportBlocks,
  studyDate,
} from "/cases.js";
import { button, h, joined, link, table } from "/dom.js";
import { handOverButton } from "/handover.js";
import { moveButton } from "/patients.js";
import { doubtBanner, doubtNote, visitLine } from "/visits.js";

const distinct = (study, read) => [...new Set(study.map(read).filter(Boolean))];
const reports = (study) => distinct(study, ({ report }) => report);
const title = ([first]) => first.study_description || description(first) || kind(first);
const studyLink = ([first], text) =>
  h("a", { href: link(`study/${first.study_id || first.id}`), title: text }, text);

function patientLink([first]) {
  const text = patient(first) || "Unknown patient";
  const href = link(`patient/${first.patient_id || first.id}`);
  return h("a.patient", { href, title: joined(text, first.patient) }, text);
}

// The title of each column, the text that sorts it, and perhaps another content of its cells.
const COLUMNS = {
  patient: ["Patient", ([first]) => patient(first), patientLink],
  id: ["ID", ([first]) => joined(!first.own && first.site, first.patient)],
  date: ["Date", ([first]) => first.date, ([first]) => h("time", studyDate(first))],
  study: ["Study", title, (study) => [studyLink(study, title(study)), doubtMark(study[0])]],
  modality: ["Modality", (study) => distinct(study, (one) => one.modality || kind(one)).join(", ")],
  series: ["Series", (study) => `${study.length}`],
  diagnosis: ["Diagnosis", (study) => distinct(study, diagnosis).join("; ")],
  report: ["Report", (study) => reports(study).join(" "), excerpt],
};

function excerpt(study) {
  const quoting = study.find(({ clauses }) => clauses);
  return h("p.excerpt", quoting ? quotes(quoting).map((one) => [one, " "]) : reports(study)[0]);
}

export function studiesOf(cases) {
  const studies = new Map();
  for (const found of cases) {
    const id = found.study_id || found.id;
    if (!studies.has(id)) studies.set(id, []);
    studies.get(id).unshift(found);
  }
  return [...studies.values()];
}

// `order` is the name of a column, after "-" if it descends. Empty cells come last.
export function sorted(studies, order) {
  const read = COLUMNS[order.replace("-", "")]?.[1] ?? (() => "");
  const { compare } = new Intl.Collator("en", { numeric: true });
  const sign = order.startsWith("-") ? -1 : 1;
  return studies
    .map((study) => [read(study), study])
    .sort(([a], [b]) => !a - !b || sign * compare(a, b))
    .map(([, study]) => study);
}

const studyBox = (study, selection) =>
  selection.box(study, `the study ${joined(patient(study[0]), study[0].date)}`);

function cards(study, selection) {
  const tile = (found) => {
    const box = selection.box([found], description(found) || kind(found));
    box.className = "of-series";
    // The study shows the text of a report.
    const view = found.width > 0 ? `case/${found.id}` : `study/${found.study_id || found.id}`;
    return h("div.tile", card(found, link(view), { isInStudy: true }), box);
  };
  return h("div.tiles", study.map(tile));
}

export function studyGrid(studies, selection) {
  const origin = (found) => joined(!found.own && found.site, studyDate(found));
  const section = (study) =>
    h(
      "section.study",
      h(
        "div.about",
        h("p", study.length > 1 && studyBox(study, selection), patientLink(study)),
        h("p", studyLink(study, joined(origin(study[0]), title(study)))),
      ),
      cards(study, selection),
      !study[0].clauses && reports(study).length > 0 && h("div.about", excerpt(study)),
    );
  return h("div.grid", studies.map(section));
}

// `onSort(order)` navigates.
export function studyTable(studies, selection, order, onSort) {
  const heading = ([name, [text]]) =>
    h(
      "th",
      { "aria-sort": { [name]: "ascending", [`-${name}`]: "descending" }[order] ?? "none" },
      button(text, () => onSort(order === name ? `-${name}` : name), { id: `sort-${name}` }),
    );
  const row = (study) => [
    studyBox(study, selection),
    ...Object.values(COLUMNS).map(([, read, draw = read]) => draw(study)),
  ];
  return h("div.studies", table(["", ...Object.entries(COLUMNS).map(heading)], studies.map(row)));
}

function viewerButton([first]) {
  const show = async () => {
    const { url } = await request("POST", `cases/${first.id}/viewer`);
    open(url, "_blank", "noopener");
  };
  const isOffered = session.person.viewer && session.opensFiles() && !!first.study_uid;
  return isOffered && button("Open in OHIF", show);
}

export function timeline(studies, selection) {
  const section = (study) => {
    const [first] = study;
    const heading = joined(studyDate(first) || "No date", title(study));
    const facts = joined(ageAndSex(first), first.accession && `Accession ${first.accession}`);
    return h(
      "section.visit",
      h(
        "div.row",
        studyBox(study, selection),
        h("h2", heading),
        h("span.muted.gap", facts),
        handOverButton(first),
        moveButton(first, heading),
        viewerButton(study),
      ),
      doubtBanner(first),
      visitLine(study),
      cards(study, selection),
      reports(study).map((text) =>
        h("div", reportBlocks(study.find(({ report }) => report === text))),
      ),
    );
  };
  return [studies.flat().some((one) => one.open_doubt) && doubtNote(), studies.map(section)];
}
