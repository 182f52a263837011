// Sends requests to a web server of the site that answers
// (docs/operate/web-server.md#add-a-second-web-server).

// The origins, the one in use first. The empty one is that of the page.
let origins = [""];
// Aborts the requests to the server in use when that is given up.
let inUse = new AbortController();
let probe = null;

export const serverInUse = () => origins[0];

export function useStandIns() {
  const others = JSON.parse(localStorage.getItem("stand-ins") ?? "[]");
  origins = [...new Set([origins[0], "", ...others])];
}

// Gets the cookie of a new session from each stand-in. Only those that answer can stand in.
export async function logInAtStandIns(standIns, secret) {
  const options = {
    method: "POST",
    headers: { Authorization: `Bearer ${secret}` },
    credentials: "include",
    signal: AbortSignal.timeout(10_000),
  };
  const answers = await Promise.allSettled(
    standIns.map((origin) => fetch(`${origin}/api/session`, options)),
  );
  const ready = standIns.filter((_, place) => answers[place].value?.ok);
  localStorage.setItem("stand-ins", JSON.stringify(ready));
  useStandIns();
}

function giveUp(origin) {
  if (origin !== origins[0]) return;
  origins.push(origins.shift());
  inUse.abort();
  inUse = new AbortController();
}

// A machine that is switched off closes no connection. Without credentials the probe has a
// connection of its own, so it does not wait behind uploads.
function check(origin) {
  const options = { credentials: "omit", signal: AbortSignal.timeout(2000) };
  probe ??= fetch(`${origin}/api/server`, options)
    .catch(() => giveUp(origin))
    .finally(() => (probe = null));
}

// Returns `attempt(origin, signal)`. If the server fails, each other one is tried once.
export async function atAnyServer(attempt, signal, mayRepeat) {
  if (origins.length === 1) return attempt("", signal);
  for (let left = origins.length - 1; ; left--) {
    const origin = origins[0];
    const watch = setInterval(() => check(origin), 700);
    try {
      return await attempt(origin, AbortSignal.any([inUse.signal, signal ?? inUse.signal]));
    } catch (error) {
      if (signal?.aborted || error.status !== 0) throw error;
      giveUp(origin);
      if (left === 0 || !mayRepeat) throw error;
    } finally {
      clearInterval(watch);
    }
  }
}
