// Changes of many cases as one command, their undo, and the history of a case.
import { get, newCommand, retrying, request, session } from "/api.js";
import {
  ask,
  button,
  closeNotice,
  counted,
  dialog,
  h,
  moment,
  notify,
  reload,
  sentences,
  table,
} from "/dom.js";

const CASES_PER_REQUEST = 250;

// `undo()` reports its own result.
export function offerUndo(text, undo, isProblem = false) {
  const run = async () => {
    node.disabled = true;
    await undo().finally(() => (node.disabled = false));
  };
  const node = button("Undo", run, { id: "undo", title: "Ctrl Z" });
  notify(text, isProblem, node);
}

addEventListener("keydown", (event) => {
  const isTyping = event.target.closest("input:not([type=checkbox]), textarea, dialog");
  if (event.key === "z" && (event.ctrlKey || event.metaKey) && !isTyping)
    document.getElementById("undo")?.click();
});

export async function undoCommand(command) {
  const { undone, staying, obstacles } = await request("POST", "undo", { json: { command } });
  const rest = staying ? ` Not undone: ${counted(staying, "change")}; ${obstacles[0]}.` : "";
  closeNotice();
  notify(`Undone: ${counted(undone, "change")}.${rest}`, staying > 0);
  reload();
}

// `send(ids, command)` changes some cases. What was changed before a failure or a cancellation can
// be undone too.
export async function changeAll(cases, verb, send, signal, report) {
  const command = newCommand();
  const ids = cases.filter(({ own }) => own).map(({ id }) => id);
  let problem = ids.length < cases.length ? "Cases of other sites cannot be changed." : "";
  let done = 0;
  let isUncertain = false;
  for (let at = 0; at < ids.length && !signal.aborted; at += CASES_PER_REQUEST) {
    report(`${at.toLocaleString("en")} of ${counted(ids.length, "case")}`);
    try {
      const part = ids.slice(at, at + CASES_PER_REQUEST);
      for (const result of (await retrying(() => send(part, command), signal)).results) {
        problem = result.problem?.detail || result.remark || problem;
        if (!result.problem) done += 1;
      }
    } catch (error) {
      problem = sentences(error);
      isUncertain = error.isTemporary;
      break;
    }
  }
  if (!done && !isUncertain) throw new Error(problem);
  const part = `${isUncertain ? "at least " : ""}${done.toLocaleString("en")} of `;
  const count = (done < cases.length ? part : "") + counted(cases.length, "case");
  const text = `${verb} ${count}, as the command ${command.slice(0, 12)}. ${problem}`;
  offerUndo(text, () => undoCommand(command), !!problem);
}

// `resolve(signal, report)` returns the cases.
export function askToRemove(what, resolve, onDone) {
  const send = (cases, command) =>
    request("POST", `removals?command=${command}`, { json: { cases } });
  const text =
    "Whole series leave the library and all searches. You can undo this. Reports and other " +
    "series without pictures stay, unless you select them in the view of their patient.";
  ask(`Remove ${what}?`, h("p", text), "Remove", async (signal, report) => {
    await changeAll(await resolve(signal, report), "Removed", send, signal, report);
    onDone();
  });
}

export async function showHistory(found) {
  const { changes } = await get(`cases/${found.id}/history`);
  const askToUndo = (command) => {
    node.close();
    const text = "This takes back all its changes, also those of other cases.";
    ask(`Undo the command ${command}?`, h("p", text), "Undo", () => undoCommand(command));
  };
  const rows = changes.reverse().map(({ time, person, level, change, command_id: id }) => [
    h("time", moment(time)),
    person.replace(/-[0-9a-f]{16}$/, ""),
    level,
    change.replaceAll(" -> ", " → "),
    person.split("/").pop() === session.person.name &&
      button("Undo…", () => askToUndo(id.slice(0, 12))),
  ]);
  const close = button("Close", () => node.close(), { autofocus: true });
  const titles = ["Time", "Person", "Level", "Change", ""];
  const node = dialog("History", table(titles, rows), h("div.row", close));
  node.className = "wide";
  node.scrollTop = 0;
}
