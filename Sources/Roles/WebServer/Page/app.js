// Logs in, and shows the view that the URL names.
import { get, keepToken, keptToken, request, session } from "/api.js";
import { logInAtStandIns, useStandIns } from "/servers.js";
import { search, single } from "/compare.js";
import {
  $,
  closeNotice,
  failed,
  fill,
  h,
  link,
  loading,
  notify,
  place,
  sentences,
  state,
} from "/dom.js";
import { dataset, datasets } from "/datasets.js";
import { display } from "/display.js";
import { addAttributes } from "/filters.js";
import { findings } from "/findings.js";
import { followDrops } from "/drop.js";
import { links } from "/handover.js";
import { announceAlarms, health, hideAlarms } from "/health.js";
import { library, subject } from "/library.js";
import { list, lists } from "/lists.js";
import { countDoubts, patients } from "/patients.js";
import { priors } from "/priors.js";
import { quality } from "/quality.js";
import { countReview } from "/review-parts.js";
import { review } from "/review.js";
import { forgetPictures } from "/stack.js";
import { tokens } from "/tokens.js";

// Each returns { title, element, ready }. `ready` is a promise for the end of its loading.
const VIEWS = new Map(
  Object.entries({
    "": library,
    library,
    patient: subject,
    study: subject,
    display,
    search,
    case: single,
    priors,
    lists,
    list,
    patients,
    quality,
    review,
    tokens,
    links,
    health,
    findings,
    datasets,
    dataset,
  }),
);
const FAILURES = new Map(
  Object.entries({
    provider:
      "The login service does not answer as it should. Try again, or tell your administrator.",
    attempt: "The login has taken too long, or has begun in another window. Try again.",
    refused: "The login service has refused the login.",
    role: "Your account has no role in SFMedIR. Ask your administrator for one.",
  }),
);

// Ends the requests of the shown view.
let shown = new AbortController();
// Why the reader must log in, or empty.
let loginProblem = "";

function setPerson(person, isNewLogin = false) {
  const isLogin = isNewLogin || person?.name !== session.person?.name;
  session.person = person;
  addAttributes(person?.attributes ?? []);
  useStandIns();
  for (const node of document.querySelectorAll(".logged-in")) node.hidden = !person;
  const onlyResearches = `${person?.roles}` === "researcher";
  $("#to-health").hidden = onlyResearches;
  $("#to-datasets").hidden = !session.opensFiles();
  if (isLogin) hideAlarms();
  // The view reports it if the site does not answer.
  if (isLogin && person && !onlyResearches) announceAlarms().catch(() => {});
  const decides = session.has("uploader") && !session.isResearcher();
  $("#to-patients").hidden = !decides;
  if (isLogin) $("#doubt-count").hidden = true;
  if (isLogin && decides) countDoubts().catch(() => {});
  $("#to-quality").hidden = !session.opensFiles();
  $("#to-review").hidden = !session.reviews();
  if (isLogin) $("#review-count").hidden = true;
  if (isLogin && session.reviews()) countReview().catch(() => {});
  $("#person").textContent = (person?.title ?? "") + (onlyResearches ? " (research)" : "");
  $("#person").title = person ? `${person.name} at the site ${person.site}` : "";
}

// A link of someone else, also in another tab, replaces the session.
function followPerson(person, isNewLogin = false) {
  if (session.person && session.person.name !== person.name) {
    closeNotice();
    forgetPictures();
    notify(`You are now logged in as ${person.title}, not as ${session.person.title}.`, true);
  }
  setPerson(person, isNewLogin);
}

// `providerLogout` is the address that ends the session at the provider too.
async function showLogin(providerLogout) {
  closeNotice();
  shown.abort();
  setPerson(null);
  forgetPictures();
  for (const node of document.querySelectorAll("dialog")) node.remove();
  fill($("main"));
  document.title = "Log in · SFMedIR";
  const { provider } = await get("server");
  // The provider's redirects lose the fragment.
  const remember = () => sessionStorage.setItem("view", location.hash);
  fill(
    $("main"),
    h(
      "div.state.login",
      h("h1", "Log in"),
      loginProblem && h("p.problem", { role: "alert" }, loginProblem),
      provider &&
        h(
          "a.button.primary",
          { href: "/auth/start", onclick: remember },
          "Log in with your account",
        ),
      h(
        "p",
        provider
          ? "With a certificate, this command prints a link that logs you in:"
          : "This command prints a link that logs you in:",
      ),
      h("pre", "sfmedir login --browser"),
      providerLogout && h("a", { href: providerLogout }, "Also log out at the login service"),
    ),
  );
  $("main a")?.focus();
}

async function redeem(secret) {
  const wanted = sessionStorage.getItem("view") || "#library";
  sessionStorage.removeItem("view");
  history.replaceState(null, "", wanted);
  try {
    const before =
      session.person ?? (await request("GET", "session", { token: keptToken() }).catch(() => null));
    const { token, view, for_stand_ins } = await request("POST", "session", { token: secret });
    keepToken(token);
    setPerson(before);
    followPerson(await get("session"), true);
    logInAtStandIns(session.person.stand_ins, for_stand_ins);
    if (view) history.replaceState(null, "", `#${view}`);
  } catch (error) {
    loginProblem = sentences(error);
  }
}

async function route() {
  shown.abort();
  const { signal } = (shown = new AbortController());
  const { view, id, parameters } = place();
  // A form belongs to the view that has opened it.
  for (const node of document.querySelectorAll("dialog:has(form)")) node.close();
  if (view === "login") return redeem(id).then(route);
  if (view === "failed") loginProblem = FAILURES.get(id) ?? "";
  if (view === "failed" || view === "q") {
    const next = view === "q" ? link("search", { query: id }) : sessionStorage.getItem("view");
    history.replaceState(null, "", next || "#library");
    return route();
  }
  if (!session.person && !(await findSession(signal))) return;
  const whole = /^[c-f][0-9a-f]{11,30}$/.test(id) && (await get(`ids/${id}`).catch(() => null));
  if (signal.aborted) return;
  if (whole) return location.replace(link(`${view}/${whole.id}`, parameters));
  loginProblem = "";
  for (const node of document.querySelectorAll("nav a")) {
    const parents = { "": "library", list: "lists", dataset: "datasets" };
    node.ariaCurrent = node.hash === `#${parents[view] ?? view}`;
  }
  const focus = document.activeElement.id;
  const { title, element, ready } = VIEWS.get(view)?.({ id, parameters, signal }) ?? {
    title: "Not found",
    element: state("There is no such view", "Check the link."),
  };
  document.title = `${title} · SFMedIR`;
  fill($("main"), element).scrollTop = 0;
  await ready;
  if (signal.aborted) return;
  // A reader at the keyboard continues at the control that has changed the view.
  if (focus && document.activeElement === document.body) document.getElementById(focus)?.focus();
}

async function findSession(signal) {
  fill($("main"), loading("Loading"));
  try {
    setPerson(await get("session", signal));
  } catch (error) {
    if (!signal.aborted) fill($("main"), failed("SFMedIR cannot be opened", error, route));
  }
  return session.person && !signal.aborted;
}

session.onEnd = () => {
  if (session.person) loginProblem = "Your session has ended.";
  if (session.person || !shown.signal.aborted) showLogin();
};
$("#logout").onclick = async () => {
  const read = (response) => response.headers.get("Location");
  const providerLogout = await request("DELETE", "session", { read });
  history.pushState(null, "", "#library");
  await showLogin(providerLogout);
};
addEventListener("unhandledrejection", (event) => {
  if (event.reason.name !== "AbortError" && event.reason.status !== 401)
    notify(sentences(event.reason), true);
  if ("status" in event.reason || event.reason.name === "AbortError") event.preventDefault();
});
addEventListener("hashchange", route);
// Clears the screen when the session has ended. This request does not prolong it.
setInterval(() => session.person && get("session").then(followPerson, () => {}), 15_000);
followDrops();
route();
