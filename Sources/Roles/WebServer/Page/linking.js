// Lets the viewers of a query and a result follow each other.
import { button, h } from "/dom.js";
import { linkedIndex } from "/levels.js";

// The reader's choice outlasts a search.
const linked = new Set(["Window"]);

const COPIES = {
  // Only Hounsfield units mean the same in two files.
  Window: (from, to) => {
    if (!from.hounsfieldWindow || !to.isHounsfield) return;
    to.wake();
    to.viewport.setWindow(from.hounsfieldWindow);
  },
  Zoom: ({ viewport: { scale, x, y } }, to) => Object.assign(to.viewport, { scale, x, y }).draw(),
  Scroll: (from, to) => to.go(linkedIndex(from, to)),
};

export class Linking {
  // `onWindow()` runs after each change of a window.
  constructor(query, result, onWindow) {
    Object.assign(this, { query, result, onWindow });
    for (const what of Object.keys(COPIES)) {
      query.on(what, () => this.follow(what, query, result));
      result.on(what, () => this.follow(what, result, query));
    }
    this.element = h(
      "div.group.linking",
      { role: "group", "aria-label": "Link both pictures" },
      h("span.muted", "Link"),
      Object.keys(COPIES).map((what) => this.toggle(what)),
    );
  }

  toggle(what) {
    const change = () => {
      if (!linked.delete(what)) linked.add(what);
      node.ariaPressed = linked.has(what);
      this.follow(what, this.query, this.result);
    };
    const node = button(what, change, {
      id: `link-${what}`,
      "aria-label": `Link ${what.toLowerCase()}`,
      "aria-pressed": linked.has(what),
    });
    return node;
  }

  follow(what, from, to) {
    if (this.isFollowing) return;
    this.isFollowing = true;
    if (linked.has(what) && to.slice) COPIES[what](from, to);
    this.isFollowing = false;
    if (what === "Window") this.onWindow();
  }

  // Gives a new result the zoom of the query.
  align() {
    this.follow("Zoom", this.query, this.result);
  }
}
