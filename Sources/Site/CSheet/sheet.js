// Lets a reader step through the pictures of each figure. Without this script, a page shows one
// picture of each, and links to the others.

/**
 * Shows the kept zoom and pan, and offers the whole picture.
 * @param {HTMLElement} view
 * @param {HTMLElement} toggle
 */
function offerZoom(view, toggle) {
  const apply = () => {
    const isZoomed = !view.style.transform;
    view.style.transform = isZoomed ? (view.dataset.transform ?? "") : "";
    toggle.textContent = isZoomed ? "Show the whole picture" : "Show the chosen part";
  };
  Object.assign(toggle, { hidden: false, onclick: apply });
  apply();
}

/** @param {HTMLElement} figure */
function animate(figure) {
  const find = (/** @type {string} */ part) =>
    /** @type {HTMLInputElement} */ (figure.querySelector(part));
  const image = figure.querySelector("img");
  if (!image) return;
  const [slider, problem] = [find("input"), find(".problem")];
  if (find(".zoom")) offerZoom(find(".view"), find(".zoom"));
  const check = () => (problem.hidden = !image.complete || image.naturalWidth > 0);
  image.onerror = check;
  check();
  if (!slider) return;
  const sources = [...figure.querySelectorAll(".all a")].map((one) => one.getAttribute("href"));
  const start = slider.valueAsNumber;
  let shown = start;
  let isLoading = false;

  const describe = () => {
    find("output").textContent = `Picture ${shown + 1} of ${sources.length}`;
    find("svg")?.toggleAttribute("hidden", shown !== start);
  };
  // Loads one picture at a time, and skips those that the reader has passed meanwhile.
  const load = () => {
    if (isLoading || shown === slider.valueAsNumber) return;
    isLoading = true;
    const wanted = slider.valueAsNumber;
    image.onload = image.onerror = () => {
      isLoading = false;
      shown = wanted;
      check();
      describe();
      load();
    };
    image.src = sources[wanted] ?? "";
  };
  const step = (/** @type {number} */ by) => {
    slider.valueAsNumber += by;
    load();
  };
  slider.oninput = load;
  find(".back").onclick = () => step(-1);
  find(".next").onclick = () => step(1);
  find(".stage").onclick = () => slider.focus({ preventScroll: true });
  // The wheel scrolls the page until the reader has turned to this figure.
  find(".stage").onwheel = (event) => {
    if (!figure.contains(document.activeElement) || event.ctrlKey) return;
    event.preventDefault();
    step(Math.sign(event.deltaY));
  };
  find(".all").hidden = true;
  find(".controls").hidden = false;
  describe();
}

document.querySelectorAll("figure").forEach(animate);
