// The views of the page. Tags come from other sites, so text is only ever set as text.
import { Viewport, parsePicture } from "/viewport.js";

const $ = (selector) => document.querySelector(selector);
const all = (selector, root = document) => [...root.querySelectorAll(selector)];
const joined = (...parts) => parts.filter(Boolean).join(" · ");
const day = (date) => date.replace(/^(\d{4})(\d\d)(\d\d)$/, "$1-$2-$3");

// The Reading that is shown, if any.
let reading = null;

class LoggedOut extends Error {}

async function request(path, method = "GET") {
  const response = await fetch(path, { method });
  if (response.status === 403) throw new LoggedOut();
  if (!response.ok) throw new Error(await response.text());
  return response;
}

const json = async (path, method) => (await request(path, method)).json();
const picture = async (path) => parsePicture(await (await request(path)).arrayBuffer());

function filled(template, texts = {}) {
  const copy = $(`template#${template}`).content.cloneNode(true);
  for (const node of all("[data-text]", copy)) node.textContent = texts[node.dataset.text] ?? "";
  return copy;
}

function show(template, texts) {
  reading = null;
  for (const node of all(".member")) node.hidden = template === "login";
  $("main").replaceChildren(filled(template, texts));
}

function showTable(template, rows) {
  show(template);
  for (const cells of rows.length ? rows : [["None yet"]]) {
    const row = $("tbody").insertRow();
    for (const cell of cells) row.insertCell().append(cell);
  }
}

function caseTexts(found, index) {
  const noReport = found.own ? "No report." : "Report text stays at the site of the case.";
  return {
    rank: index + 1,
    code: found.code || "No diagnosis",
    system: found.system,
    evidence: joined(found.source, day(found.diagnosis_date)),
    labels: found.labels || "–",
    likeness: found.likeness,
    similarity: `${found.likeness} (${found.similarity} of 100)`,
    brief: joined(found.modality, found.patient) || "–",
    origin: joined(found.site, day(found.date)),
    patient: found.patient || "–",
    picture: joined(found.modality, found.body_part) || "–",
    series: found.series || "–",
    date: found.date ? day(found.date) + (found.own ? "" : " (shifted)") : "–",
    site: found.site + (found.own ? " (this site)" : found.dicom ? " (pseudonymised)" : ""),
    report: found.report || noReport,
  };
}

// A query beside its cases.
class Reading {
  constructor(search) {
    this.search = search;
    this.query = new Viewport($("#query"));
    this.view = new Viewport($("#case"));
    this.query.followMouse();
    this.view.followMouse((step) => this.scroll(step));
    this.slider = $("#case input");
    this.slider.oninput = () => this.scroll(0);
    picture(`/searches/${search.id}/picture`).then((loaded) => this.query.show(loaded));
    search.cases.forEach((found, index) => {
      $(".cases").append(filled("card", caseTexts(found, index)));
      found.card = all(".card")[index];
      found.card.onclick = () => this.select(index);
      found.picture = picture(found.path);
      found.picture.then((loaded) => new Viewport(found.card).show(loaded));
    });
  }

  async select(index) {
    const found = this.search.cases[index];
    if (!found) return;
    // A late answer must never appear under the diagnosis of another case.
    const selection = (this.selection = { index, found, slices: [] });
    const isCurrent = () => reading === this && this.selection === selection;
    $("#case b").textContent = `Case ${index + 1} of ${this.search.cases.length}`;
    $("#slice").textContent = "Loading…";
    $("aside").replaceChildren(filled("details", caseTexts(found, index)));
    for (const node of all("[data-answer]")) node.onclick = () => this.answer(node.dataset.answer);
    this.mark();
    this.slider.hidden = true;
    this.view.show(null);
    this.view.reset();
    const loaded = await found.picture;
    if (!isCurrent()) return;
    this.view.show(loaded);
    const series = await json(`/cases/${found.token}/open`, "POST");
    if (!isCurrent()) return;
    const slices = (selection.slices = series.slices);
    if (series.report && !found.report) $(".report").textContent = series.report;
    $("#limit").hidden = !series.limited;
    $("#ohif").hidden = !series.ohif;
    $("#ohif").href = `/ohif/viewer/dicomjson?url=/cases/${found.token}.json` +
      `&initialSOPInstanceUID=${encodeURIComponent(found.instance)}`;
    Object.assign(this.slider, {
      max: slices.length - 1, value: slices.indexOf(found.path), hidden: slices.length < 2,
    });
    await this.scroll(0);
  }

  // Loads one slice at a time, and skips those that the reader has passed meanwhile.
  async scroll(step) {
    const selection = this.selection;
    if (!selection?.slices.length) return;
    const { found, slices } = selection;
    this.slider.valueAsNumber += step;
    if (selection.isLoading) return;
    const position = this.slider.valueAsNumber;
    const isFound = slices[position] === found.path;
    selection.isLoading = true;
    const loaded = await (isFound ? found.picture : picture(slices[position]))
      .finally(() => (selection.isLoading = false));
    if (reading !== this || this.selection !== selection) return;
    this.view.show(loaded);
    $("#slice").textContent =
      joined(`Slice ${position + 1} of ${slices.length}`, isFound && "best match");
    if (position !== this.slider.valueAsNumber) await this.scroll(0);
  }

  async answer(answer) {
    const { found } = this.selection;
    await request(`/cases/${found.token}/${answer}`, "POST");
    found.answer = answer;
    if (reading === this) this.mark();
  }

  mark() {
    for (const found of this.search.cases) {
      found.card.ariaCurrent = found === this.selection.found;
      const badge = { className: found.answer, textContent: found.answer.replace("-", " ") };
      Object.assign(found.card.querySelector("em"), badge);
    }
    for (const node of all("[data-answer]")) {
      node.ariaPressed = node.dataset.answer === this.selection.found.answer;
    }
  }

  // What a key does. It acts on the query while the mouse is over it.
  action({ key, shiftKey }) {
    const view = $("#query:hover") ? this.query : this.view;
    const [x, y] =
      { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] }[key] ?? [];
    if (shiftKey && (x || y)) return () => view.window(x / 20, y / 20);
    if (x) return () => this.select(this.selection?.index + x);
    if (y) return () => this.scroll(y);
    return {
      "+": () => view.zoom(1.25),
      "=": () => view.zoom(1.25),
      "-": () => view.zoom(0.8),
      i: () => view.invert(),
      r: () => view.reset(),
      u: () => $("[data-answer=useful]")?.click(),
      n: () => $("[data-answer=not-useful]")?.click(),
      o: () => $("#ohif:not([hidden])")?.click(),
    }[key.toLowerCase()];
  }
}

function searchRow(search) {
  const link = document.createElement("a");
  Object.assign(link, { href: `#search/${search.id}`, textContent: search.id });
  const time = new Date(search.time).toLocaleTimeString([], { timeStyle: "short" });
  return [link, time, search.from, search.query, search.count];
}

function monthRow({ month, page, pacs, opened, useful, "not-useful": notUseful }) {
  const share = useful + notUseful ? `${Math.round((100 * useful) / (useful + notUseful))}%` : "–";
  return [month, page, pacs, opened, useful, notUseful, share];
}

async function route() {
  const hash = location.hash;
  const [, view, id] = hash.match(/^#(\w+)\/?([0-9a-f]*)$/) ?? [];
  $("#problem").hidden = true;
  reading = null;
  $("main").replaceChildren();
  if (view === "login") {
    history.replaceState(null, "", "/");
    return location.replace(`#search/${(await json(`/login/${id}`, "POST")).search}`);
  }
  $("#person").textContent = (await json("/session")).person;
  const data = await json({ search: `/searches/${id}`, months: "/months" }[view] ?? "/searches");
  if (hash !== location.hash) return;
  if (view === "months") return showTable("months", data.months.map(monthRow));
  if (view !== "search") return showTable("searches", data.searches.map(searchRow));
  show("search", {
    query: joined(data.query, `search ${data.id}`),
    title: "No case of another patient was found",
    notes: data.notes.join(" "),
  });
  reading = new Reading(data);
  await reading.select(0);
}

addEventListener("unhandledrejection", (event) => {
  event.preventDefault();
  if (event.reason instanceof LoggedOut) return show("login");
  Object.assign($("#problem"), { hidden: false, textContent: event.reason.message });
});
addEventListener("keydown", (event) => {
  const action = !event.ctrlKey && !event.metaKey && !event.altKey && reading?.action(event);
  if (!action) return;
  event.preventDefault();
  action();
});
addEventListener("hashchange", route);
$("#logout").onclick = () => request("/logout", "POST").then(() => show("login"));
// Clears the screen when the session has ended. This request does not prolong it.
setInterval(() => reading && request("/session"), 10_000);
route();
