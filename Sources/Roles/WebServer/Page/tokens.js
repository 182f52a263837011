// The tokens with which a person's scripts log in.
import { request, session } from "/api.js";
import { ask, button, day, dialog, field, h, notify, state } from "/dom.js";
import { sheet } from "/lists.js";

export function tokens({ signal }) {
  return sheet("Tokens", "tokens", signal, (answer, reload) => [
    h(
      "div.heading",
      h("h1", "Tokens"),
      button("New token", () => make(reload), { className: "primary" }),
    ),
    h(
      "p.muted",
      "A token lets a script or a notebook act in your name. It also ends if you do not log in ",
      "for 7 days; an officer can make a service account instead. The API is described in ",
      h("a", { href: "/api/openapi.yaml" }, "openapi.yaml"),
      ".",
    ),
    answer.tokens.length
      ? h(
          "div.rows",
          answer.tokens.map((token) =>
            h(
              "div.line",
              h("b", token.name),
              h("span", token.roles.join(", ")),
              h("span", `used ${day(token.used_at)}`),
              h("span", `ends ${day(token.ends_at)}`),
              button("Revoke", () => revoke(token, reload)),
            ),
          ),
        )
      : state("You have no token", "The page itself needs none."),
  ]);
}

function make(reload) {
  const name = h("input", { required: true, maxLength: 30, placeholder: "for example notebook" });
  const days = h("input", { type: "number", min: 1, max: 90, value: 30, required: true });
  const uses = {
    reader: "search and read, with names",
    researcher: "search and read, without names",
    uploader: "store, label, remove, and list this site's cases",
  };
  const isAllowed = (role) => (role === "researcher" ? session.opensFiles() : session.has(role));
  const roles = Object.keys(uses)
    .filter(isAllowed)
    .map((value) => h("input", { type: "checkbox", value }));
  const fields = [
    field("Name", name),
    field("Days until it ends", days),
    roles.map((box) => h("label.check", box, `May ${uses[box.value]} (${box.value})`)),
  ];
  ask("New token", fields, "Make", async () => {
    const chosen = roles.filter((box) => box.checked).map((box) => box.value);
    if (!chosen.length) throw new Error("Choose at least one role.");
    const json = { name: name.value.trim(), days: days.valueAsNumber, roles: chosen };
    const { token } = await request("POST", "tokens", { json });
    await reload();
    setTimeout(() => show(token));
  });
}

function show(token) {
  const text = `export SFMEDIR_URL=${location.origin}\nexport SFMEDIR_TOKEN=${token}`;
  const copy = () => navigator.clipboard.writeText(text).then(() => notify("Copied."));
  const node = dialog(
    "Your token",
    h("p", "It is shown only now. Keep it like a password."),
    h("pre", text),
    h(
      "div.row",
      button("Copy", copy),
      button("Done", () => node.close()),
    ),
  );
}

function revoke(token, reload) {
  ask(
    `Revoke ${token.name}?`,
    h("p", "Scripts that use it stop working at once."),
    "Revoke",
    async () => {
      await request("DELETE", `tokens/${token.id}`);
      await reload();
    },
  );
}
