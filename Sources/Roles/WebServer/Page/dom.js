// Elements, messages and dialogs. Texts come from files and other sites, so none becomes markup.

export const $ = (selector) => document.querySelector(selector);

// h("a.button", { href }, "text"). Names with a hyphen are attributes. Children that are
// false, null or empty are left out.
export function h(name, ...parts) {
  const [tag, ...classes] = name.split(".");
  const node = document.createElement(tag);
  node.classList.add(...classes);
  if (parts[0]?.constructor === Object) {
    for (const [key, value] of Object.entries(parts.shift())) {
      if (key.includes("-")) node.setAttribute(key, value);
      else node[key] = value;
    }
  }
  return fill(node, ...parts);
}

export function fill(node, ...children) {
  node.replaceChildren(...children.flat(Infinity).filter((child) => child || child === 0));
  return node;
}

export const button = (text, onclick, more = {}) =>
  h("button", { type: "button", onclick, ...more }, text);
export const field = (label, input) => h("label.field", h("span", label), input);
export const joined = (...parts) => parts.filter(Boolean).join(" · ");
export const counted = (count, one, many = `${one}s`) =>
  `${count.toLocaleString("en")} ${count === 1 ? one : many}`;
export const day = (time) => time.slice(0, 10);
export const sentences = (error) => [error.message, error.advice].filter(Boolean).join(" ");

// A view, or a part of one, that is empty or has failed.
export const state = (title, text, ...actions) =>
  h("div.state", h("h2", title), text && h("p", text), h("div.row", actions));
export const loading = (text) => h("div.state", { role: "status" }, h("i.spinner"), h("p", text));

export function failed(title, error, retry) {
  const node = state(title, sentences(error), error.isTemporary && button("Try again", retry));
  node.role = "alert";
  return node;
}

export const moment = (time) =>
  new Date(time).toLocaleString("sv", { dateStyle: "short", timeStyle: "short" });

export const table = (titles, rows) =>
  h(
    "table",
    h("thead", h("tr", titles.map((title) => (title.tagName === "TH" ? title : h("th", title))))),
    h("tbody", rows.map((cells) => h("tr", cells.map((cell) => h("td", cell))))),
  );

// Loads the shown view again.
export const reload = () => dispatchEvent(new HashChangeEvent("hashchange"));

let noticeTimer;
// The notice with an action. It stays until it is closed, and returns after other notices.
let lasting = null;

function showNotice(notice) {
  clearTimeout(noticeTimer);
  const node = fill($("#notice"), notice?.content);
  Object.assign(node, { hidden: !notice, className: notice?.isProblem ? "problem" : "" });
}

export const closeNotice = () => showNotice((lasting = null));

export function notify(text, isProblem = false, action = null) {
  const close = action && button("×", closeNotice, { "aria-label": "Close the notice" });
  const notice = { content: [h("span", text), action, close], isProblem };
  showNotice(notice);
  if (action) lasting = notice;
  else noticeTimer = setTimeout(() => showNotice(lasting), isProblem ? 12_000 : 4000);
}

export function dialog(title, ...content) {
  const node = h(
    "dialog",
    { "aria-label": title, onclose: () => node.remove() },
    h("h2", title),
    content,
  );
  document.body.append(node);
  node.showModal();
  return node;
}

// A form in a dialog. If `submit` fails, the dialog stays open with all that was typed.
// `submit(signal, report)` stops if the dialog is closed, and may report its progress.
export function ask(title, fields, verb, submit) {
  const problem = h("p.problem", { role: "alert", hidden: true });
  const confirm = h("button.primary", verb);
  const progress = h("span.gap.muted", { role: "status" });
  const stop = new AbortController();
  const onsubmit = async (event) => {
    event.preventDefault();
    confirm.disabled = true;
    try {
      await submit(stop.signal, (text) => (progress.textContent = text));
      node.close();
    } catch (error) {
      Object.assign(problem, { hidden: false, textContent: sentences(error) });
      progress.textContent = "";
      confirm.disabled = false;
      confirm.focus();
    }
  };
  const cancel = button("Cancel", () => node.close());
  const node = dialog(
    title,
    h("form", { onsubmit }, fields, problem, h("div.row", progress, cancel, confirm)),
  );
  node.addEventListener("close", () => stop.abort());
}

// The view and the parameters that the URL names: #view/id?name=value.
export function place() {
  const [, view, id, query] = location.hash.match(/^#?([^/?]*)\/?([^?]*)\??(.*)$/);
  return { view, id, parameters: new URLSearchParams(query) };
}

// A copy of the parameters. A value of null removes its name.
export function changed(parameters, changes) {
  const copy = new URLSearchParams(parameters);
  for (const [name, value] of Object.entries(changes)) {
    if (value === null || value === undefined || value === "") copy.delete(name);
    else copy.set(name, value);
  }
  return copy;
}

export const link = (path, parameters = {}) =>
  `#${path}?${new URLSearchParams(parameters)}`.replace(/\?$/, "");

export async function copyLink(url = location.href) {
  await navigator.clipboard.writeText(url);
  notify("The link is copied. It works for all readers of this site.");
}
