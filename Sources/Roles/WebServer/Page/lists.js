// Lists of saved cases.
import { download, get, request, session } from "/api.js";
import { ageAndSex, diagnosis, kind, patient, studyDate, thumbnail } from "/cases.js";
import { offerUndo } from "/changes.js";
import {
  ask,
  button,
  closeNotice,
  copyLink,
  counted,
  day,
  dialog,
  failed,
  field,
  fill,
  h,
  joined,
  link,
  loading,
  notify,
  reload as reloadView,
  state,
} from "/dom.js";
import { askForPages, viewEditor, viewOf } from "/teaching.js";

const MAXIMUM_ENTRIES = 1000;

const change = (id, json) => request("PATCH", `lists/${id}`, { json });
const nameInput = (value = "") => h("input", { required: true, maxLength: 60, value });

function noteFields(label, note) {
  const inputs = {
    label: h("input", { value: label, maxLength: 60, placeholder: "if empty, the diagnosis" }),
    note: h("textarea", { value: note, rows: 4, maxLength: 1000 }),
  };
  return {
    fields: [field("Title", inputs.label), field("Note", inputs.note)],
    write: (entry) => {
      inputs.label.value = entry.label;
      inputs.note.value = [entry.note, inputs.note.value].filter(Boolean).join("\n");
    },
    read: () => ({ label: inputs.label.value.trim(), note: inputs.note.value.trim() }),
  };
}

// Chooses one of the lists, or names a new one.
function listPicker(lists, startsNew, onChange = () => {}) {
  const name = nameInput();
  const nameField = field("Name of the new list", name);
  const update = () => (nameField.hidden = name.disabled = choice.value !== "");
  const onchange = () => {
    update();
    return onChange();
  };
  const choice = h(
    "select",
    { onchange },
    lists.map((list) => h("option", { value: list.id }, list.name)),
    h("option", { value: "" }, "New list"),
  );
  if (startsNew) choice.value = "";
  update();
  let made;
  return {
    fields: [lists.length > 0 && field("List", choice), nameField],
    chosen: () => choice.value,
    entries: async () => (choice.value ? (await get(`lists/${choice.value}`)).entries : []),
    async put(put) {
      // A second attempt must not make a second list.
      if (!choice.value)
        made ??= await request("POST", "lists", { json: { name: name.value.trim() } });
      return change(choice.value || made.id, { put });
    },
  };
}

export async function askToSave(viewer) {
  const { source } = viewer.slice;
  const { frame, view } = viewOf(viewer);
  const [file, { lists }] = [source.split("/")[1], await get("lists")];
  const picker = listPicker(lists, false, update);
  const { fields, read, write } = noteFields("", "");
  const warning = h(
    "p.muted",
    { hidden: true },
    "This list has the case already. Saving changes its entry.",
  );
  // A list has each file once, so the reader must see the note that is replaced.
  async function update() {
    const id = picker.chosen();
    const entry = (await picker.entries()).find((entry) => entry.case.file_id === file);
    if (id !== picker.chosen()) return;
    warning.hidden = !entry;
    if (entry) write(entry);
  }
  await update();
  const editor = viewEditor({ source, frame }, view);
  const texts = h("div.teaching-texts", picker.fields, warning, fields);
  ask("Save to a list", [texts, editor.element], "Save", async () => {
    notify(`Saved to ${(await picker.put([{ id: file, ...editor.read(), ...read() }])).name}.`);
  });
}

// `resolve(signal, report)` returns the cases. Those that the list has keep their notes.
export async function askToAdd(what, resolve) {
  const picker = listPicker((await get("lists")).lists, true);
  ask(`Add ${what} to a list`, picker.fields, "Add", async (signal, report) => {
    const entries = await picker.entries();
    const known = new Set(entries.map((entry) => entry.case.id));
    const ids = (await resolve(signal, report)).map(({ id }) => id).filter((id) => !known.has(id));
    if (!ids.length) throw new Error("The list has all these cases already.");
    if (entries.length + ids.length > MAXIMUM_ENTRIES)
      throw new Error(`A list can have ${counted(MAXIMUM_ENTRIES, "case")}. Use a label instead.`);
    const list = await picker.put(ids.map((id) => ({ id })));
    offerUndo(`Added ${counted(ids.length, "case")} to ${list.name}.`, async () => {
      const rest = await change(list.id, { remove: ids });
      if (!picker.chosen() && !rest.cases) await request("DELETE", `lists/${list.id}`);
      closeNotice();
      notify(`Undone: ${counted(ids.length, "change")}.`);
      if (location.hash.startsWith("#list")) reloadView();
    });
  });
}

function showLeftOut(files) {
  const value = files.map(({ id, cause }) => `${id}: ${cause}`).join("\n");
  const list = h("textarea", { readOnly: true, rows: 12, cols: 72, value });
  const close = button("Close", () => node.close());
  const node = dialog("Files that are left out", field("Ids and causes", list), h("div.row", close));
}

// The parameters name the cases, or else `resolve(signal, report)` returns them.
export function askToExport(what, parameters, resolve) {
  const option = (checked) => h("input", { type: "radio", name: "form", checked });
  const nameless = option(true);
  const choice = (input, title, text) =>
    h("label.check", input, h("span", h("b", title), h("p.muted", text)));
  const fields = [
    choice(
      nameless,
      "Without names",
      "Pseudonyms, shifted dates, and known or approved diagnoses. Other labels, reports, " +
        (session.has("reader") ? "a list's titles and notes, " : "") +
        "and heads are left out. Text in pictures is painted out. omissions.csv lists both.",
    ),
    session.has("reader") &&
      choice(option(false), "With names", "The originals and their labels, without HL7 reports."),
  ];
  ask(`Export ${what}`, fields, "Download", async (signal, report) => {
    const json = resolve && { cases: (await resolve(signal, report)).map(({ id }) => id) };
    report("Preparing the file");
    const ticket = await download({ ...parameters, pseudonymised: nameless.checked }, json);
    const { left_out_ids: ids, left_out_causes: causes } = ticket;
    const leftOut = ids.map((id, at) => ({ id, cause: causes[at] }));
    if (leftOut.length === 0) return notify("The download has begun.");
    const files = counted(leftOut.length, "file");
    const show = button("Show why", () => showLeftOut(leftOut));
    notify(`The download has begun. ${files} cannot be pseudonymised: left out.`, true, show);
  });
}

// A view that fetches `path` and draws it. `draw(answer, reload)` returns its content.
export function sheet(title, path, signal, draw) {
  const element = h("div.sheet");
  async function load() {
    if (!element.firstChild) fill(element, loading("Loading"));
    try {
      fill(element, draw(await get(path, signal), load));
    } catch (error) {
      fill(element, failed(`The ${title.toLowerCase()} cannot be shown`, error, load));
    }
  }
  return { title, element, load, ready: load() };
}

export function lists({ signal }) {
  return sheet("Lists", "lists", signal, (answer) => [
    h(
      "div.heading",
      h("h1", "Lists"),
      session.person.links &&
        session.has("reader") &&
        h("a", { href: "#links" }, "Your links to studies"),
    ),
    answer.lists.length
      ? h(
          "div.rows",
          answer.lists.map((list) =>
            h(
              "a.line",
              { href: link(`list/${list.id}`) },
              h("b", list.name),
              h("span", counted(list.cases, "case")),
              h("span", day(list.changed_at)),
            ),
          ),
        )
      : state(
          "You have no list yet",
          "Open a case, and choose “Save to a list”.",
          h("a.button", { href: "#library" }, "Open the library"),
        ),
  ]);
}

export function list({ id, parameters, signal }) {
  const isHidden = parameters.has("hide");
  const toggle = () => (location.hash = link(`list/${id}`, isHidden ? {} : { hide: true }));
  return sheet("List", `lists/${encodeURIComponent(id)}`, signal, (found, reload) => [
    h(
      "div.heading",
      h("h1", found.name),
      h(
        "span.muted",
        joined(counted(found.entries.length, "case"), !found.own && `by ${found.author}`),
      ),
    ),
    h(
      "div.bar",
      button("Hide the diagnosis", toggle, {
        id: "hide",
        className: "chip",
        "aria-pressed": isHidden,
      }),
      h("span.gap"),
      button("Copy link", () => copyLink()),
      found.entries.length > 0 && [
        button("Teaching pages", () => askForPages(id)),
        button("Export", () => askToExport("the list", { list: id })),
      ],
      found.own && [
        button("Rename", () => rename(found, reload)),
        button("Delete", () => remove(found)),
      ],
    ),
    found.entries.length
      ? h(
          "div.rows",
          found.entries.map((entry, at) => row(found, entry, at, isHidden, reload)),
        )
      : state(
          "This list is empty",
          "Open a case, and choose “Save to a list”. Cases that were " +
            "erased or withheld disappear from lists.",
        ),
  ]);
}

function row(owner, entry, at, isHidden, reload) {
  const [center, width] = entry.view?.window ?? [];
  const found = { ...entry.case, frame: entry.frame, window: width && { center, width } };
  const href = link(`case/${found.file_id}`, { list: owner.id, ...(isHidden && { hide: true }) });
  const title = (!isHidden && (entry.label || diagnosis(found))) || `Case ${at + 1}`;
  const edit = () => {
    const { fields, read } = noteFields(entry.label, entry.note);
    const editor = viewEditor({ source: `files/${found.file_id}`, frame: entry.frame }, entry.view);
    ask("Edit the note", [h("div.teaching-texts", fields), editor.element], "Save", async () => {
      await change(owner.id, { put: [{ id: found.file_id, ...editor.read(), ...read() }] });
      await reload();
    });
  };
  const mover = (text, name, step) => {
    const other = owner.entries[at + step]?.case.file_id;
    const id = `${name}-${found.file_id}`;
    const move = async () => {
      await change(owner.id, { order: step < 0 ? [found.file_id, other] : [other, found.file_id] });
      await reload();
      document.getElementById(id)?.focus();
    };
    const label = `Move case ${at + 1} ${name}`;
    return button(text, move, { id, disabled: !other, "aria-label": label });
  };
  const drop = () =>
    ask(
      "Remove the case from the list?",
      h("p", "Its note is deleted. The case stays in the library."),
      "Remove",
      async () => {
        await change(owner.id, { remove: [found.file_id] });
        await reload();
      },
    );
  return h(
    "div.entry",
    h(
      "a",
      { href },
      thumbnail(found),
      h(
        "div",
        h("b", title),
        h(
          "p.muted",
          joined(
            !isHidden && title !== diagnosis(found) && diagnosis(found),
            kind(found),
            ageAndSex(found),
            !isHidden && patient(found),
            studyDate(found),
          ),
        ),
        !isHidden && h("p.report", entry.note),
      ),
    ),
    owner.own && !isHidden && [
        owner.entries.length > 1 && h("div.group", mover("↑", "up", -1), mover("↓", "down", 1)),
        button("Edit", edit),
        button("Remove", drop),
      ],
  );
}

function rename(found, reload) {
  const name = nameInput(found.name);
  ask("Rename the list", field("Name", name), "Rename", async () => {
    await change(found.id, { name: name.value.trim() });
    await reload();
  });
}

function remove(found) {
  ask(
    "Delete the list?",
    h(
      "p",
      "Its notes are deleted, and its link stops working. " + "The cases stay in the library.",
    ),
    "Delete",
    async () => {
      await request("DELETE", `lists/${found.id}`);
      location.hash = "#lists";
    },
  );
}
