// The part of Health about the HL7 messages that wait at a gateway.
import { request, session } from "./api.js";
import { ask, button, counted, fill, h, moment, notify, sentences, table } from "./dom.js";

/**
 * @typedef {{node: string, waiting_messages: number, refused_messages: number}} Gateway
 * @typedef {object} Message
 * @property {number} number
 * @property {string} sender
 * @property {string} message_type
 * @property {string} control_id
 * @property {number} received_at_milliseconds
 * @property {string} reason
 * @typedef {object} Messages
 * @property {Message[]} refused
 * @property {number} refused_count
 * @property {Message[]} waiting
 * @property {number} waiting_count
 */

const TITLES = ["Received", "Sender", "Type", "Control ID", "Reason", ""];

/**
 * Returns a function that gives the section of a daemon. The section loads by itself, so that a
 * silent gateway does not delay the rest of Health.
 * @param {AbortSignal} signal
 * @returns {(gateway: Gateway) => HTMLElement | null}
 */
export function messageSections(signal) {
  /** @type {Map<string, {element: HTMLElement, load: () => Promise<void>}>} */
  const sections = new Map();
  return ({ node, waiting_messages: waiting, refused_messages: refused }) => {
    if (!(waiting || refused) || !session.has("uploader")) return null;
    const known = sections.get(node) ?? section(node, signal);
    sections.set(node, known);
    known.load();
    return known.element;
  };
}

/** @param {string} gateway @param {AbortSignal} signal */
function section(gateway, signal) {
  const element = h("div.hl7-messages");
  let isLoading = false;
  async function load() {
    if (isLoading) return;
    isLoading = true;
    try {
      const path = `messages?${new URLSearchParams({ gateway })}`;
      fill(element, draw(gateway, await request("GET", path, { signal }), load));
    } catch (error) {
      const text = `The messages at ${gateway} cannot be shown. ${sentences(error)}`;
      fill(element, h("p.problem", text));
    }
    isLoading = false;
  }
  return { element, load };
}

/** @param {string} gateway @param {Messages} messages @param {() => Promise<void>} load */
function draw(gateway, messages, load) {
  /** @param {number} [number] all refused messages, if it is missing */
  const retry = (number) =>
    request("POST", "messages/retry", { json: { gateway, number } }).then(
      () => (notify("The gateway tries again."), load()),
      (/** @type {Error} */ error) => notify(sentences(error), true),
    );
  /** @param {Message} message */
  const discard = ({ number, sender }) =>
    ask(
      "Discard this message?",
      h("p", `This cannot be undone, and ${sender} will not send it again by itself.`),
      "Discard",
      () => request("POST", "messages/discard", { json: { gateway, number } }).then(load),
    );
  /** @param {Message} message @param {boolean} isRefused */
  const row = (message, isRefused) => [
    moment(message.received_at_milliseconds),
    message.sender,
    message.message_type,
    message.control_id,
    isRefused ? message.reason : `Is retried by itself: ${message.reason}`,
    h(
      "div.row",
      isRefused && button("Retry", () => retry(message.number)),
      button("Discard", () => discard(message)),
    ),
  ];
  const { refused, refused_count: count } = messages;
  const rows = [
    ...refused.map((message) => row(message, true)),
    ...messages.waiting.filter(({ reason }) => reason).map((message) => row(message, false)),
  ];
  const cut = count > refused.length ? ` The oldest ${refused.length} are listed.` : "";
  return (
    rows.length > 0 && [
      h("h2", `HL7 messages at ${gateway}`),
      h("p", `${counted(count, "message")} refused, ${messages.waiting_count} waiting.${cut}`),
      table(TITLES, rows),
      count > 1 && button("Retry all", () => retry()),
    ]
  );
}
