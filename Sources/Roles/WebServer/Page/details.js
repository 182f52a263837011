// What is known about a case, and what a reader can do with it.
import { get, request, session } from "/api.js";
import {
  LITERAL,
  ageAndSex,
  diagnosis,
  kind,
  labelText,
  otherLabels,
  patientName,
  quotes,
  reportBlocks,
  studyDate,
  valuesOf,
} from "/cases.js";
import { askToRemove, offerUndo, showHistory, undoCommand } from "/changes.js";
import { ask, button, field, h, joined, link } from "/dom.js";
import { attributes } from "/filters.js";
import { askToSave } from "/lists.js";
import { askToKeep, boxOf, mayKeep } from "/marks.js";
import { doubtBanner } from "/visits.js";

// `found` has a `report` once its series has been fetched. `entry` is that of a list. `marks` are
// the labels that have a frame or a box.
export function details(found, { viewer, entry, marks, isHidden, onReveal, onChange, onSteer }) {
  const { labels } = found;
  const linkTo = (level, text) => {
    const id = found[`${level}_id`];
    return !isHidden && id && text && h("a", { href: link(`${level}/${id}`) }, text);
  };
  const leave = () => (location.hash = link(`study/${found.study_id}`));
  const hasPriors = found.own && !!found.modality && !isHidden && !session.isResearcher();
  const compare = () => {
    const { source, frame } = viewer.slice;
    location.hash = link(`priors/${source.slice(6)}`, frame > 1 ? { frame } : {});
  };
  const keep = () => askToKeep(viewer, found, onChange);
  const facts = [
    ["Similarity", found.likeness && `${found.likeness} (${found.similarity} of 100)`],
    ["Finding", found.clause && [found.group, ": ", h("q", found.clause)]],
    ["Matched", found.matched_box && (found.matched_label.replace("=", " ") || "an unmarked part")],
    ["Patient", linkTo("patient", joined(patientName(found), found.patient))],
    ["Age, sex", ageAndSex(found)],
    ["Picture", joined(kind(found), found.body_part, `${found.width} × ${found.height}`)],
    ["Study", linkTo("study", found.study_description || (found.modality && "All series"))],
    ["File", !isHidden && !found.modality && found.file_name],
    ["Date", studyDate(found)],
    ["Accession", found.accession],
    ...attributes().map(({ name, title, is_text }) => [
      title,
      is_text && !isHidden && found[name]?.replace(/\^+/g, " ").replaceAll("\\", ", ").trim(),
    ]),
    ["Site", !found.own && found.site],
    ...(isHidden ? [] : otherLabels(found)),
  ].filter(([, text]) => text);
  const code = [labels.diagnosis_system, labels.diagnosis_text && labelText(labels.diagnosis)];
  const evidence = joined(
    code.filter(Boolean).join(" "),
    labels.diagnosis_withdrawn && "withdrawn",
    labels.diagnosis_source,
    labels.diagnosis_date?.replace(/^(\d{4})(\d\d)(\d\d).*/, "$1-$2-$3"),
  );
  const noReport = session.isResearcher()
    ? "Researchers get no reports."
    : found.own
      ? "No report."
      : "The report stays at the site of the case.";
  return [
    h(
      "div.facts",
      { tabIndex: 0, role: "region", "aria-label": "About the case" },
      doubtBanner(found),
      h("h3", "Diagnosis"),
      isHidden
        ? h("p", button("Show the diagnosis", onReveal, { id: "reveal" }))
        : [
            h("p.diagnosis", diagnosis(found) || h("span.muted", "Not recorded")),
            h("p.muted", evidence),
          ],
      h(
        "dl",
        facts.map(([name, text]) => [h("dt", name), h("dd", text)]),
      ),
      !isHidden &&
        marks.length > 0 && [h("h3", "Marks"), markButtons(marks, viewer, hasPriors)],
      found.clauses && [h("h3", "Found"), quotes(found).map((quote) => h("p", quote))],
      found.searched_literally && h("p.literal", LITERAL),
      !isHidden &&
        entry &&
        (entry.label || entry.note) && [
          h("h3", "Note"),
          h("p.report", h("b", entry.label), entry.label && "\n", entry.note),
        ],
      !isHidden && reportBlocks(found, found.report === undefined ? "…" : noReport),
    ),
    h(
      "div.actions",
      button("Search from here", () => viewer.search(), { id: "from-here", className: "primary" }),
      button("Save to a list", () => askToSave(viewer), { id: "save" }),
      !onSteer && hasPriors && button("Compare with prior", compare, { id: "with-prior" }),
      !onSteer && !isHidden && mayKeep(found) && button("Keep mark", keep, { id: "keep-mark" }),
      found.own &&
        !isHidden &&
        session.has("uploader") &&
        h(
          "div.steering",
          button("Label", () => askLabels(found, onChange), { id: "label" }),
          button("History", () => showHistory(found), { id: "history" }),
          !onSteer &&
            session.reviews() &&
            button("Review", () => (location.hash = `review/${viewer.slice.source.slice(6)}`)),
          !onSteer && button("Remove", () => askToRemove("this case", () => [found], leave)),
        ),
      onSteer &&
        h(
          "div.steering",
          button("More like this", () => onSteer("like"), { id: "like" }),
          button("Not like this", () => onSteer("unlike"), { id: "unlike" }),
        ),
    ),
  ];
}

function markButtons(marks, viewer, hasPriors) {
  const row = ({ kind, source, frame, points, text }, find) => {
    const box = kind === "box" ? boxOf(points) : null;
    const show = () => viewer.showMark({ source, frame, box });
    const href = link(`priors/${source.slice(6)}`, { find });
    return [
      button(h("span", text), show, { className: "chip", title: "Show it in the picture" }),
      hasPriors && points.length > 0 && h("a", { href }, "Find in prior"),
    ];
  };
  return h("div.chips.marks", marks.map(row));
}

// Saves a box on a stored file with its label. For a box that has one, it changes or removes that.
export async function askBoxLabel(id, frame, box) {
  const read = async () => (await get(`cases/${id}`)).files.find((file) => file.id === id);
  const file = await read();
  const isThis = (label) => `${label.box}` === `${box}` && (!label.frame || label.frame === frame);
  const old = file.labels?.find(isThis);
  const key = h("input", { value: old?.key ?? "finding", maxLength: 64, required: true });
  const value = h("input", { value: old?.value ?? "", maxLength: 500, required: !old });
  Object.assign(value, { autofocus: true, placeholder: "for example nodule" });
  const fields = [
    h("div.pair", field("Label", key), field("Its value", value)),
    h("p.muted", "Searches by a box compare saved boxes first. An empty value removes this one."),
  ];
  ask("Save the box", fields, "Save", async () => {
    const name = keyOf(key);
    const names = [...new Set([name, old?.key ?? name])];
    // A change replaces all values of its keys, so it repeats those that the file has now.
    const labels = ((await read()).labels ?? [])
      .filter((label) => names.includes(label.key) && !isThis(label))
      .map(({ level, ...label }) => label);
    const place = file.frames > 1 ? { frame, box } : { box };
    if (value.value.trim()) labels.push({ key: name, value: value.value.trim(), ...place });
    for (const one of names) {
      if (!labels.some((label) => label.key === one)) labels.push({ key: one, value: "" });
    }
    const json = { changes: [{ id, labels }] };
    const answer = await request("PATCH", "labels?verbatim=true", { json });
    if (answer.results[0].problem) throw new Error(answer.results[0].problem.detail);
    const command = answer.command_id.slice(0, 12);
    offerUndo(`The change is saved as the command ${command}.`, () => undoCommand(command));
  });
}

export const keyOf = (input) => input.value.trim().toLowerCase().replace(/\s+/g, "_");

function askLabels(found, onChange) {
  // A field for each value.
  const names = ["diagnosis", ...otherLabels(found).map(([name]) => name)];
  const inputs = names.flatMap((name) =>
    valuesOf(found.labels[name] ?? "").map((value) => h("input", { name, value, maxLength: 500 })),
  );
  const before = inputs.map((input) => input.value);
  const key = h("input", { maxLength: 64, placeholder: "for example grade" });
  const value = h("input", { maxLength: 500, oninput: () => (key.required = !!value.value) });
  const fields = [
    inputs.map((input) => field(input.name === "diagnosis" ? "Diagnosis" : input.name, input)),
    h("div.pair", field("New label", key), field("Its value", value)),
    h(
      "p.muted",
      "Labels describe the whole series. An empty value removes a label. " +
        "A new label with a known name adds a value.",
    ),
  ];
  const sorted = (values) => `${[...new Set(valuesOf(values))].sort()}`;
  ask("Label the case", fields, "Save", async () => {
    const added = { name: keyOf(key), value: value.value };
    const all = [...inputs, added].filter(({ name }) => name);
    const valuesNamed = (name) =>
      all.flatMap((one) => (one.name === name && one.value.trim()) || []);
    const edits = all
      .filter((one, at) => one.value !== before[at])
      .map(({ name }) => [name, valuesNamed(name)]);
    if (!edits.length) return;
    const seen = found.labels;
    await onChange();
    const [clash] = edits.find(([name]) => sorted(seen[name]) !== sorted(found.labels[name])) ?? [];
    if (clash) {
      const now = labelText(found.labels[clash]);
      throw new Error(`Someone has changed ${clash} to “${now}”. Save again to replace that.`);
    }
    const changes = [{ id: found.id, labels: Object.fromEntries(edits) }];
    const answer = await request("PATCH", "labels", { json: { changes } });
    const [{ problem, remark }] = answer.results;
    if (problem) throw new Error(problem.detail);
    await onChange();
    const isOverridden = edits.some(([name, all]) => sorted(found.labels[name]) !== sorted(all));
    const note = remark || (isOverridden && "a label of the file, study or patient still applies");
    const command = answer.command_id.slice(0, 12);
    const text = `The labels are saved as the command ${command}${note ? `; ${note}` : ""}.`;
    offerUndo(text, () => undoCommand(command), !!note);
  });
}
