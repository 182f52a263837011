// Whether the archive is safe: the answers of 'sfmedir status'.
import { get, session } from "/api.js";
import { $, button, counted, fill, h, moment, place, table } from "/dom.js";
import { findingSection } from "/findings.js";
import { forecast } from "/forecast.js";
import { sheet } from "/lists.js";
import { messageSections } from "/messages.js";
import { mirrorSection } from "/mirror.js";
import { waitingSection } from "/waiting.js";

const REFRESH_MILLISECONDS = 5000;
const BACKLOGS = {
  shadows_to_repair: "Shadows to rebuild",
  shadows_without_slave: "Shadows that wait for a slave",
  messages_to_apply: "HL7 messages to apply",
  files_to_index: "Files to index",
  files_to_embed: "Files to embed",
  reports_to_embed: "Series whose reports are not yet compared by meaning",
  series_to_derive: "Series whose attributes are not searchable yet",
  series_to_check: "Series whose pixels wait for their check",
  files_to_recode: "Files to code with the new model",
};
// What to do, and the runbook, for a state of a slave or an alarm.
const ADVICE = [
  [/^(unreachable|given up)$/, "Check its machine and network, and start it.", "images-endangered"],
  [/^wrong store$/, "Mount its disk, or declare the disk new.", "images-endangered"],
  [/^silent$/, "Check its machine and network, and start it.", "daemon-down"],
  [/^(full|read-only)$/, "Check its disk, make room, or add a slave.", "slow-or-full-disk"],
  [/^not locked$/, "A thief could delete this. Check the Object Lock.", "images-endangered"],
  [/^bucket/, "Check the bucket and its credentials.", "images-endangered"],
  [/^(lost|distrusted|bad shadows)$/, "Check its disk, and watch the repair.", "images-endangered"],
  [/^mass change|removal/, "Ask who has changed so much. A mistake can be undone.", "wrong-change"],
  [/^patient changed$/, "Check that the files now have the right patient.", "wrong-change"],
  [/^partial import$/, "Import the file of labels again.", "audit-alarm"],
  [/^study in doubt$/, "Decide whose the study is.", "audit-alarm"],
  [/^refused messages$/, "An uploader can see why, and retry or discard them.", "daemon-down"],
  [/^refused files$/, "'sfmedir admin pacs status' says why, and what to do.", "daemon-down"],
  [/unreadable|missing/, "Run 'sfmedir check' to learn which files are affected.", "audit-alarm"],
  [/^(forbidden|emergency|officer|root)/, "Ask an officer whether this was meant.", "key-stolen"],
  [/^(forged|false|rows)/, "A master may be in wrong hands. Call an operator now.", "voter-stolen"],
  [/^wrong date/, "Check the clocks of the masters.", "audit-alarm"],
  [/^(entries|audit)/, "The audit is incomplete. Check the daemon's disk.", "daemon-down"],
  [/^fault$/, "Tell an operator; 'sfmedir status' has the details.", "daemon-down"],
  [/^/, "Tell an operator; 'sfmedir status' has the details.", "audit-alarm"],
];

function size(bytes) {
  const power = Math.min(Math.floor(Math.log2(bytes || 1) / 10), 5);
  const unit = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"][power];
  return `${(bytes / 1024 ** power).toFixed(power ? 1 : 0)} ${unit}`;
}

const NAMED_ALARMS = 3;

export const hideAlarms = () => (fill($("#alarms")).hidden = true);

// Shows the open alarms above all views, because few people look into Health by themselves.
export async function announceAlarms() {
  const { name } = session.person;
  const { daemons, loss_alarms_at: holders } = await get("health");
  const kinds = [...new Set((daemons ?? []).flatMap(({ alarms }) => alarms))];
  const named = kinds.slice(0, NAMED_ALARMS).map((kind) => `“${kind}”`);
  if (kinds.length > NAMED_ALARMS) named.push(`${kinds.length - NAMED_ALARMS} more`);
  if (holders.length) named.push("data may be lost");
  if (!named.length || session.person?.name !== name || place().view === "health") return;
  fill(
    $("#alarms"),
    h("span", `The archive has open alarms: ${named.join(", ")}.`),
    h("a", { href: "#health" }, "What to do"),
    button("×", hideAlarms, { "aria-label": "Hide the alarms" }),
  ).hidden = false;
}

export function health({ signal }) {
  hideAlarms();
  const messages = messageSections(signal);
  const reports = waitingSection(signal);
  const view = sheet("Health", "health", signal, (state) => draw(state, messages, reports));
  const refresh = () =>
    setTimeout(() => signal.aborted || view.load().then(refresh), REFRESH_MILLISECONDS);
  view.ready.then(refresh);
  return view;
}

function draw(state, messages, reports) {
  const todo = problems(state);
  const waiting = Object.entries(BACKLOGS).filter(([key]) => state.backlogs[key] > 0);
  const backlog = ([key, text]) =>
    h("div.line", h("b", text), h("span", state.backlogs[key].toLocaleString("en")));
  return h(
    "div.health",
    h("div.heading", h("h1", "Health"), h("span.muted", `As of ${moment(Date.now())}`)),
    h("div.answers", answers(state)),
    h("h2", "Alarms and faults"),
    todo.length ? todo : h("p.muted", "None is known."),
    (state.daemons ?? []).map(messages),
    reports,
    state.mirrors.map(mirrorSection),
    state.slaves.length > 0 && [
      h("h2", "Slaves"),
      table(["Slave", "State", "Fill", "Stored", "Free"], state.slaves.map(slaveRow)),
    ],
    forecast(state, size),
    state.pixel_limitation && [
      h("h2", "Pictures without names"),
      h("p", `Only original CT, MR and PET slices leave, because ${state.pixel_limitation}.`),
    ],
    findingSection(state.findings),
    state.encoders.length > 0 && [
      h("h2", "Encoders"),
      table(["Pictures", "Encoder", "Version"], state.encoders.map(encoderRow)),
      state.encoder_problem && h("p.problem", `Less accurate: ${state.encoder_problem}.`),
    ],
    h("h2", "Backlogs"),
    waiting.length ? waiting.map(backlog) : h("p.muted", "No work is known to wait."),
  );
}

function answers(state) {
  const { store_problem: store, find_problem: find, slaves_may_fail: margin } = state;
  const answer = (title, mood, text, detail) =>
    h(`div.answer.${mood}`, h("h3", title), h("b", text), h("p.muted", detail));
  const time = (words, value) => [words, h("time", moment(value))];
  const hasLoss = state.loss_alarms_at.length > 0;
  const safety = margin ? `${counted(margin, "slave")} may fail` : "No slave may fail";
  const unsafe = state.not_yet_safe_files;
  const spooled = unsafe > 0 && `not yet safe: ${counted(unsafe, "file")} only at a gateway`;
  return [
    store
      ? answer("Can store", "bad", "No", store)
      : answer("Can store", state.store_doubt ? "warning" : "good", "Yes", state.store_doubt),
    find
      ? answer("Can find", "bad", "No", find)
      : answer("Can find", state.find_doubt ? "warning" : "good", "Yes", state.find_doubt),
    state.safe_until
      ? answer("Safe", margin && !hasLoss && !spooled ? "good" : "warning", safety, [
          time("up to ", state.safe_until),
          hasLoss && "; but an alarm about loss is open",
          spooled && `; ${spooled}`,
        ])
      : answer("Safe", "warning", "Unknown", spooled),
    state.all_read_at
      ? answer("All bytes read", "good", "Yes", time("those stored before ", state.all_read_at))
      : answer("All bytes read", "warning", state.slaves.length ? "Not yet" : "Unknown"),
  ];
}

function problems({ slaves, daemons, loss_alarms_at: holders }) {
  const line = (node, text, cause, isAlarm) => {
    const [, advice, runbook] = ADVICE.find(([pattern]) => pattern.test(cause));
    const end = isAlarm ? " Then an administrator runs 'sfmedir admin acknowledge'." : "";
    const steps = h("p.muted", `${advice}${end} Runbook: ${runbook}.md`);
    return h("div.fault", h("b", `${node}: ${text}`), steps);
  };
  const ill = slaves.filter(({ well }) => !well);
  const ofLock = ({ node, unlocked_bytes: bytes, lock_problem: problem }) =>
    problem && line(node, `${size(bytes)} not locked: ${problem}`, "not locked");
  const isListed = (list, name) => list?.some(({ node }) => node === name);
  const ofDaemon = ({ node, reports, problem, alarms, refused_files: refused, ...spool }) => [
    !reports && !isListed(ill, node) && line(node, "it does not report", "silent"),
    problem && line(node, problem, "fault"),
    refused > 0 && line(node, `the archive refuses ${counted(refused, "file")}`, "refused files"),
    spool.refused_messages > 0 &&
      line(node, `${counted(spool.refused_messages, "HL7 message")} refused`, "refused messages"),
    alarms.map((alarm) => line(node, `alarm “${alarm}”`, alarm, true)),
  ];
  return [
    !slaves.length && line("Masters", "the slaves are unknown", "fault"),
    ill.map(({ node, state }) => line(node, state, state)),
    slaves.map(ofLock),
    daemons?.map(ofDaemon) ?? line("Key control", "no answer, so alarms are unknown", "silent"),
    holders.map((node) => !isListed(daemons, node) && line(node, "an alarm about loss", "", true)),
  ]
    .flat(Infinity)
    .filter(Boolean);
}

function encoderRow({ name, version, modalities, default: isDefault }, _, all) {
  const rest = all.some((one) => one.modalities.length) ? "All others" : "All";
  const pictures = isDefault ? rest : modalities.join(", ") || "Those that it has embedded before";
  return [pictures, name, version.slice(0, 16)];
}

function slaveRow({ node, state, well, stored_bytes: stored, free_bytes: free, backlog_bytes }) {
  const name = [node, h(well ? "span" : "b.problem", state)];
  if (!stored && !free) return [...name, "", "", ""];
  const value = stored / (stored + free);
  return [
    ...name,
    [h("progress", { value, "aria-label": `Fill of ${node}` }), ` ${Math.round(100 * value)}%`],
    size(stored) + (backlog_bytes ? `; ${size(backlog_bytes)} not yet in the bucket` : ""),
    size(free),
  ];
}
