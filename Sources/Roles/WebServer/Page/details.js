// What is known about a case, and what a reader can do with it.
import { request, session } from "/api.js";
import { ageAndSex, diagnosis, kind, otherLabels } from "/cases.js";
import { ask, button, field, fill, h, joined, notify } from "/dom.js";
import { askToSave } from "/lists.js";

// `found` has a `report` once its series has been fetched. `entry` is that of a list.
export function details(found, { viewer, entry, isHidden, onReveal, onChange }) {
  const { labels } = found;
  const facts = [
    ["Similarity", found.likeness && `${found.likeness} (${found.similarity} of 100)`],
    ["Patient", joined(ageAndSex(found), found.own && found.patient)],
    ["Picture", joined(kind(found), found.body_part, `${found.width} × ${found.height}`)],
    ["Study", !isHidden && found.study_description],
    ["File", !isHidden && !found.modality && found.file_name],
    ["Date", found.date && found.date + (found.own ? "" : " (shifted)")],
    ["Accession", found.accession],
    ["Site", !found.own && found.site],
    ...(isHidden ? [] : otherLabels(found)),
  ].filter(([, text]) => text);
  const code = [labels.diagnosis_system, labels.diagnosis_text && labels.diagnosis];
  const evidence = joined(
    code.filter(Boolean).join(" "),
    labels.diagnosis_withdrawn && "withdrawn",
    labels.diagnosis_source,
    labels.diagnosis_date?.replace(/^(\d{4})(\d\d)(\d\d).*/, "$1-$2-$3"),
  );
  const noReport = found.own ? "No report." : "The report stays at the site of the case.";
  return [
    h(
      "div.facts",
      { tabIndex: 0, role: "region", "aria-label": "About the case" },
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
        entry &&
        (entry.label || entry.note) && [
          h("h3", "Note"),
          h("p.report", h("b", entry.label), entry.label && "\n", entry.note),
        ],
      !isHidden && [
        h("h3", "Report"),
        h("p.report", found.report || h("span.muted", found.report === undefined ? "…" : noReport)),
      ],
    ),
    h(
      "div.actions",
      button("Search from here", () => viewer.search(), { id: "from-here", className: "primary" }),
      button("Save to a list", () => askToSave(viewer.slice, isHidden ? "" : diagnosis(found)), {
        id: "save",
      }),
      found.own &&
        !isHidden &&
        session.has("uploader") &&
        button("Label", () => askLabels(found, onChange), { id: "label" }),
      found.likeness && feedback(found),
    ),
  ];
}

function feedback(found) {
  const node = h("p.feedback");
  const send = async (answer) => {
    await request("POST", "feedback", { json: { answer } });
    found.isRated = true;
    fill(node, "Thank you.");
  };
  return fill(
    node,
    found.isRated
      ? "Thank you."
      : [
          "Is this result useful?",
          button("Yes", () => send("useful")),
          button("No", () => send("not_useful")),
        ],
  );
}

function askLabels(found, onChange) {
  const known = [["diagnosis", found.labels.diagnosis ?? ""], ...otherLabels(found)];
  const inputs = known.map(([name, value]) => h("input", { name, value, maxLength: 500 }));
  const key = h("input", { maxLength: 64, placeholder: "for example grade" });
  const value = h("input", { maxLength: 500, oninput: () => (key.required = !!value.value) });
  const fields = [
    inputs.map((input) => field(input.name === "diagnosis" ? "Diagnosis" : input.name, input)),
    h("div.pair", field("New label", key), field("Its value", value)),
    h("p.muted", "Labels describe the whole series. An empty value removes a label."),
  ];
  ask("Label the case", fields, "Save", async () => {
    const edits = inputs
      .filter((input, at) => input.value.trim() !== known[at][1])
      .map((input) => [input.name, input.value.trim()]);
    if (key.value.trim()) edits.push([key.value.trim(), value.value.trim()]);
    if (!edits.length) return;
    const changes = [{ case: found.id, labels: Object.fromEntries(edits) }];
    const [{ problem, files }] = (await request("PATCH", "labels", { json: { changes } })).results;
    if (problem || !files) throw new Error(problem?.detail ?? "This case is no longer stored.");
    notify("The labels are saved.");
    onChange();
  });
}
