// Handing a study over: as a ZIP file, or by a link with a code.
import { download, get, request, session } from "./api.js";
import { patient, studyDate } from "./cases.js";
import { ask, button, day, dialog, field, fill, h, joined, notify, state } from "./dom.js";
import { sheet } from "./lists.js";

/**
 * @typedef {{study_id: string, own: boolean, date: string, pseudonymised: boolean,
 *   patient: string, birth_date: string, study_description: string, modality: string}} Case
 * @typedef {{id: string, study_id: string, recipient: string, ends_at: string,
 *   wrong_codes: number, locked: boolean, case?: Case | null}} Link
 */

const PATIENT = "the patient";
const DAYS = [1, 3, 7, 14, 30];

/** @param {Case} found */
const studyText = (found) => joined(studyDate(found), found.study_description || found.modality);

/** @param {Case} found */
const personText = (found) =>
  joined(patient(found), found.birth_date.replace(/^(\d{4})(\d\d)(\d\d)$/, "born $1-$2-$3"));

/** @param {Case} found a series of the study */
export function handOverButton(found) {
  const isOffered = session.has("reader") && found.own && !!found.study_id;
  return isOffered && button("Hand over", () => offer(found));
}

/** @param {Case} found */
async function offer(found) {
  const { allowed, links } = await get("links");
  const open = links.filter((/** @type {Link} */ one) => one.study_id === found.study_id);
  const save = async () => {
    await download({ media: true }, { cases: [found.study_id] });
    notify("The download has begun.");
  };
  /** @type {(text: string, action: () => unknown) => HTMLElement} */
  const leave = (text, action) => button(text, () => (node.close(), action()));
  /** @type {(title: string, text: string, action: unknown) => HTMLElement} */
  const choice = (title, text, action) =>
    h("div.choice", h("p", h("b", title), h("br"), text), action);
  const node = dialog(
    "Hand over this study",
    h("p.handover-subject", h("b", personText(found)), h("br"), studyText(found)),
    choice(
      "As a ZIP file",
      "The original files for any PACS, and a page with the pictures and reports for any browser.",
      leave("Download", save),
    ),
    choice(
      "By a link and a code",
      allowed
        ? "One person can see and download the study with its reports, without a login."
        : "Links are off at this site. An officer can allow them.",
      allowed && leave("Make a link", () => askForLink(found)),
    ),
    open.length > 0 && h("div.rows", open.map(lineOf(() => (node.close(), offer(found)), false))),
    h(
      "div.row",
      allowed && h("a.gap", { href: "#links", onclick: () => node.close() }, "All your links"),
      button("Close", () => node.close()),
    ),
  );
}

/** @param {Case} found */
function askForLink(found) {
  const name = h("input", { maxLength: 60, required: true, placeholder: "name and institution" });
  const nameField = field("Recipient, as the audit will keep it", name);
  const onchange = () => (nameField.hidden = name.disabled = toPatient.checked);
  const toPatient = h("input", { type: "radio", name: "to", checked: true, onchange });
  const toOther = h("input", { type: "radio", name: "to", onchange });
  const absence = h("p.muted", "It ends earlier if you do not log in for 7 days.");
  const days = h(
    "select",
    { onchange: () => (absence.hidden = days.value <= 7) },
    DAYS.map((count) => h("option", { value: count }, count === 1 ? "1 day" : `${count} days`)),
  );
  days.value = 7;
  absence.hidden = true;
  onchange();
  const fields = [
    h("p.handover-subject", h("b", personText(found)), h("br"), studyText(found)),
    h("label.check", toPatient, "For the patient"),
    h("label.check", toOther, "For a colleague or another person"),
    nameField,
    field("The link works for", days),
    absence,
  ];
  ask("Make a link", fields, "Make the link", async () => {
    const recipient = toPatient.checked ? PATIENT : name.value.trim();
    const json = { id: found.study_id, recipient, days: Number(days.value) };
    const made = await request("POST", "links", { json });
    setTimeout(() => show(made));
  });
}

/** @param {Link & {url: string, code: string}} made */
function show({ url, code, recipient, ends_at: end }) {
  const isLong = Date.parse(end) - Date.now() > 8 * 86_400_000;
  const condition = isLong ? ", if you log in at least every 7 days" : "";
  const grouped = code.replace(/^(\d{4})/, "$1 ");
  /** @type {(what: string, text: string) => HTMLElement} */
  const copy = (what, text) =>
    button(`Copy the ${what}`, async (/** @type {{target: HTMLElement}} */ { target }) => {
      await navigator.clipboard.writeText(text);
      target.textContent = "Copied";
    });
  const node = dialog(
    `The link for ${recipient}`,
    h("p", `It works until ${day(end)}${condition}. Link and code are shown only now.`),
    h("p", h("b", "1. Send the link"), ", for example by e-mail."),
    h("div.handover-secret", h("pre", url), copy("link", url)),
    h("p", h("b", "2. Pass the code on separately"), ", by telephone or on paper."),
    h("div.handover-secret", h("pre.handover-code", grouped), copy("code", grouped)),
    h("div.row", button("Done", () => node.close(), { className: "primary" })),
  );
}

/**
 * Returns the function that draws a link.
 * @param {() => unknown} onRevoked
 * @param {boolean} namesStudy
 */
const lineOf = (onRevoked, namesStudy) => (/** @type {Link} */ one) => {
  const revoke = () =>
    ask(
      `Revoke the link for ${one.recipient}?`,
      h("p", "It stops working. What was downloaded cannot be recalled."),
      "Revoke",
      async () => {
        await request("DELETE", `links/${one.id}`);
        setTimeout(onRevoked);
      },
    );
  const problem = !one.case
    ? "Opens nothing: the study was removed, withheld or moved"
    : one.locked
      ? "Locked after wrong codes"
      : one.wrong_codes > 0 && `Wrong codes: ${one.wrong_codes}`;
  const about = namesStudy && one.case && joined(patient(one.case), studyText(one.case));
  return h(
    "div.line",
    h(
      "div.gap",
      h("b", `For ${one.recipient}`),
      about && h("p", h("a", { href: `#study/${one.study_id}` }, about)),
      problem && h("p.problem", problem),
    ),
    h("span", `ends ${day(one.ends_at)}`),
    button("Revoke", revoke),
  );
};

/** @param {{signal: AbortSignal}} place */
export function links({ signal }) {
  /** @type {(answer: {allowed: boolean, links: Link[]}, reload: () => unknown) => unknown} */
  const draw = (answer, reload) => [
    h("div.heading", h("h1", "Links")),
    h("p.muted", "Each opens one study for one person, in your name."),
    answer.links.length
      ? fill(h("div.rows"), answer.links.map(lineOf(reload, true)))
      : answer.allowed
        ? state("You have no link", "Open a study, and choose “Hand over”.")
        : state("Links are off at this site", "An officer can allow them."),
  ];
  return sheet("Links", "links", signal, draw);
}
