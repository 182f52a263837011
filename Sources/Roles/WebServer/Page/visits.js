// What the time line says about each study of a patient: its diagnoses, and its priors.
import { session } from "./api.js";
import { diagnosis } from "./cases.js";
import { counted, h, link } from "./dom.js";

/** @typedef {import("./panes.js").Case} Case */

const DAY_MILLISECONDS = 86_400_000;

/**
 * The time from one date to another, such as "14 months earlier".
 * @param {string} date
 * @param {string} reference
 */
export function interval(date, reference) {
  const difference = (Date.parse(reference) - Date.parse(date)) / DAY_MILLISECONDS;
  const days = Math.abs(difference);
  if (!days) return days === 0 ? "the same day" : "";
  const span =
    days < 60
      ? counted(days, "day")
      : days < 715
        ? counted(Math.round(days / 30.44), "month")
        : counted(Math.round(days / 36.525) / 10, "year");
  return `${span} ${difference > 0 ? "earlier" : "later"}`;
}

/**
 * The banner of a study in doubt, or nothing for another study.
 * @param {{doubts?: {text: string}[]}} found
 */
export const doubtBanner = ({ doubts }) =>
  !!doubts?.length &&
  h(
    "p.in-doubt",
    { role: "status" },
    h("b", doubts.map(({ text }) => text).join(" ")),
    " Until staff decide, it is no prior, is not handed over, and does not leave for research. ",
    session.has("uploader") && h("a", { href: "#patients" }, "Decide"),
  );

export const doubtNote = () =>
  h(
    "p.literal.prior-doubt",
    "Staff have yet to decide which studies are of this person. Those in doubt are no priors. ",
    session.has("uploader") && h("a", { href: "#patients" }, "Decide"),
  );

/**
 * The diagnoses of a study, and the link to its comparison or why there is none.
 * @param {Case[]} study
 */
export function visitLine(study) {
  const diagnoses = [...new Set(study.map(diagnosis).filter(Boolean))];
  // The server opens the largest series that has a prior.
  const [best] = study.filter((one) => one.priors?.length).sort((a, b) => b.slices - a.slices);
  const prior = best?.priors?.[0];
  const reasons = study.flatMap((one) => one.no_prior ?? []);
  const why = reasons.find(({ reason }) => !["no_scan", "other_site"].includes(reason));
  const href = link(`priors/${best?.id}`);
  const parts = [
    diagnoses.length > 0 && h("p.prior-diagnosis", diagnoses.join("; ")),
    prior && [
      session.opensFiles() && h("a.button.primary", { href }, "Compare with prior"),
      h("span.muted", `${prior.date}, ${interval(prior.date, best.date)}`),
    ],
    !prior && why && h("span.muted", `No prior. ${why.detail}`),
  ];
  return parts.some(Boolean) && h("div.row.prior-line", parts);
}
