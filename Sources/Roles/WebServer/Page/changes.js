// Changes of many cases as one command, their undo, and the history of a case.
import { get, newCommand, retrying, request, session } from "/api.js";
import {
  ask,
  button,
  closeNotice,
  counted,
  dialog,
  fill,
  h,
  loading,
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

// `plan` is that of a preview which the person has confirmed.
export async function undoCommand(command, plan) {
  const json = { command, plan };
  const { undone, staying, obstacles } = await request("POST", "undo", { json });
  const rest = staying ? ` Not undone: ${counted(staying, "change")}; ${obstacles[0]}.` : "";
  closeNotice();
  notify(`Undone: ${counted(undone, "change")}.${rest}`, staying > 0);
  reload();
}

// One sentence for each kind of effect that an undo would have.
function effectsOf({ removes, restores, other_changes: others }) {
  const amount = ({ files, series }) =>
    `${counted(files, "file")} of ${counted(series, "series", "series")}`;
  const change = removes.files + restores.files > 0 ? "other change" : "change";
  return [
    removes.files > 0 && `This removes ${amount(removes)}.`,
    restores.files > 0 && `This restores ${amount(restores)}.`,
    others > 0 && `This takes back ${counted(others, change)}, such as labels.`,
  ].filter(Boolean);
}

// A command may have changed many cases, so the person confirms the counts of a preview.
export function askToUndo(command, onDone) {
  const body = h("div.effects", { "aria-live": "polite" }, loading("Counting the changes"));
  let plan;
  async function count() {
    const json = { command, preview: true };
    const { preview, staying, obstacles } = await request("POST", "undo", { json });
    const effects = effectsOf(preview);
    plan = preview.plan;
    fill(
      body,
      effects.map((text) => h("p", h("b", text))),
      staying > 0 && h("p", `Cannot be undone: ${counted(staying, "change")}; ${obstacles[0]}.`),
      effects.length > 0 && h("p.muted", "An undo covers all cases of its command."),
    );
    return effects.length > 0;
  }
  ask(`Undo the command ${command.slice(0, 12)}?`, body, "Undo", async () => {
    await undoCommand(command, plan).catch(async (error) => {
      // The next attempt needs the counts and the plan that hold now.
      await count().catch(() => {});
      throw error;
    });
    onDone();
  });
  const confirm = body.closest("form").querySelector(".primary");
  confirm.disabled = true;
  count().then(
    (isPossible) => (confirm.disabled = !isPossible),
    (error) => fill(body, h("p.problem", { role: "alert" }, sentences(error))),
  );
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
    "series without pictures stay, unless you select them in the view of their patient. " +
    "A frozen data set keeps its cases.";
  ask(`Remove ${what}?`, h("p", text), "Remove", async (signal, report) => {
    await changeAll(await resolve(signal, report), "Removed", send, signal, report);
    onDone();
  });
}

export async function showHistory(found) {
  const { changes } = await get(`cases/${found.id}/history`);
  const rows = changes.reverse().map(({ time, person, level, change, command_id: id }) => [
    h("time", moment(time)),
    person.replace(/-[0-9a-f]{16}$/, ""),
    level,
    change.replaceAll(" -> ", " → "),
    person.split("/").pop() === session.person.name &&
      button("Undo…", () => askToUndo(id, () => node.close())),
  ]);
  const close = button("Close", () => node.close(), { autofocus: true });
  const titles = ["Time", "Person", "Level", "Change", ""];
  const node = dialog("History", table(titles, rows), h("div.row", close));
  node.className = "wide";
  node.scrollTop = 0;
}
