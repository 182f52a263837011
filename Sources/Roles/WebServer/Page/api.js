// The HTTP API (openapi.yaml).
import { atAnyServer, serverInUse } from "/servers.js";

// docs/reference/http-api.md#trying-again
const BUSY = [408, 429, 500, 502, 503, 504];

export class Problem extends Error {
  constructor({ status, detail, advice = "", reason = "" }, response) {
    super(detail);
    Object.assign(this, { status, advice, reason });
    this.isTemporary = status === 0 || BUSY.includes(status) || status >= 500;
    const field = response?.headers.get("Retry-After");
    const isFinal = response?.headers.get("Content-Type") === "application/problem+json" && !field;
    this.mayPass = (status === 0 || BUSY.includes(status)) && !isFinal;
    this.retryAfter = 1000 * Number(field) || 0;
  }
}

// `person` is what GET /api/session has answered. `onEnd` runs when the server has ended it.
export const session = {
  person: null,
  onEnd: () => {},
  has: (role) => session.person?.roles.includes(role),
  opensFiles: () => session.has("reader") || session.has("researcher"),
  reviews: () => session.has("uploader") && session.has("reader"),
  isResearcher: () => session.has("researcher") && !session.has("reader"),
};

// The id of a command begins with a.
export const newCommand = () => `a${crypto.randomUUID().replaceAll("-", "").slice(1)}`;

// Half of the session's secret. The other half is in a cookie.
export const keepToken = (token) => localStorage.setItem("token", token);
export const keptToken = () => localStorage.getItem("token") ?? "none";

function unreachable() {
  return new Problem({
    status: 0,
    detail: "The server cannot be reached.",
    advice: "Check the network, and try again.",
  });
}

// Lists and searches have the field As-Of while the masters do not answer.
function showOutage(asOf) {
  const banner = document.getElementById("outage");
  banner.hidden = !asOf;
  if (!asOf) return;
  const time = new Date(asOf).toLocaleString([], { dateStyle: "medium", timeStyle: "short" });
  banner.textContent =
    `The link to the archive is down. You see your site's own cases as of ${time}. ` +
    "Only recently viewed pictures can be opened.";
}

// Returns `read(response)`. The body is `json` or `file`.
export function request(method, path, options = {}) {
  const attempt = (origin, signal) => send(origin, method, path, options, signal);
  // A login belongs to the server of the page.
  if (options.token) return attempt("", options.signal);
  const makesAnother = method === "POST" && ["tokens", "lists", "links"].includes(path);
  return atAnyServer(attempt, options.signal, !makesAnother);
}

async function send(origin, method, path, { json, file, signal, token, read, accept }, stop) {
  const bearer = token ?? keptToken();
  const headers = { Authorization: `Bearer ${bearer}` };
  if (accept) headers.Accept = accept;
  if (json || file)
    headers["Content-Type"] = json ? "application/json" : "application/octet-stream";
  let response;
  try {
    const body = json ? JSON.stringify(json) : file;
    const options = { method, headers, body, signal: stop, credentials: "include" };
    response = await fetch(`${origin}/api/${path}`, options);
    if (response.ok && /^(cases|search)/.test(path)) showOutage(response.headers.get("As-Of"));
    if (response.status === 204) return read?.(response) ?? null;
    // An upload with a failed file has the status 422, and the outcome of each file.
    if (response.ok || response.status === 422)
      return await (read ? read(response) : response.json());
  } catch (error) {
    throw signal?.aborted ? error : unreachable();
  }
  // Another tab may have logged in meanwhile.
  if (response.status === 401 && !token && bearer === keptToken()) session.onEnd();
  const fallback = { status: response.status, detail: `The server answers ${response.status}.` };
  throw new Problem(await response.json().catch(() => fallback), response);
}

export const get = (path, signal) => retrying(() => request("GET", path, { signal }), signal, 8);

// Repeats a request that has failed for a passing reason, such as the restart of a server.
export async function retrying(attempt, signal, seconds = 30) {
  const deadline = Date.now() + 1000 * seconds;
  for (let pause = 250; ; pause = Math.min(2 * pause, 4000)) {
    try {
      return await attempt();
    } catch (error) {
      const wait = Math.max(pause, error.retryAfter);
      if (!error.mayPass || signal?.aborted || Date.now() + wait > deadline) throw error;
      await new Promise((resume) => setTimeout(resume, wait));
    }
  }
}

// Starts a download, and returns what POST /api/downloads has answered.
export async function download(parameters, json) {
  const ticket = await request("POST", `downloads?${new URLSearchParams(parameters)}`, { json });
  const href = serverInUse() + ticket.url;
  Object.assign(document.createElement("a"), { href, download: "" }).click();
  return ticket;
}

// Yields the matching cases page by page.
export async function* pages(filters, limit, signal) {
  const query = new URLSearchParams([...filters, ["limit", limit], ["counts", false]]);
  for (;;) {
    const page = await get(`cases?${query}`, signal);
    yield page;
    if (!page.next) return;
    query.set("after", page.next);
  }
}
