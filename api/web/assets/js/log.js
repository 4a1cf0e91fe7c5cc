// The log of a job. The page holds a bounded number of consecutive parts, which the head renders.
// Scrolling loads those before and after them; at the end of the log, the stream adds new ones.

import { on, resumeAt } from "./stream.js";

/** Characters that the page holds. Beyond it, the parts that are farthest away are removed. */
const WEIGHT_MAX = 400_000;
/** The characters that each line counts as, in addition to its text. */
const LINE_WEIGHT = 64;
/** Distance from the top or bottom at which the next part is loaded, in pixels. */
const LOAD_DISTANCE = 600;
/** Distance from the bottom within which the view moves with new output, in pixels. */
const FOLLOW_DISTANCE = 30;
/** Parts that are loaded without further scrolling. One with progress bars may show nothing. */
const LOADS_MAX = 32;

const [view, parts, earlier, later, note] = ["log", "parts", "earlier", "later", "log-note"].map(
  (id) => document.getElementById(id),
);
const start = (part) => Number(part.dataset.start);
const end = (part) => Number(part.dataset.end);
const isLast = (part) => "last" in part.dataset;
const distanceToBottom = () => view.scrollHeight - view.scrollTop - view.clientHeight;
const attemptState = () => document.querySelector("[data-attempt-state]")?.dataset.attemptState;

let isWaiting = attemptState() === "waiting";
let isGrowing = attemptState() === "running";
let isAtEnd = isLast(parts.lastElementChild);
let isLoading = false;
let skippedBytes = 0;

function parse(html) {
  const template = document.createElement("template");
  template.innerHTML = html;
  return template.content;
}

/** Shows a problem, or else what the stream has skipped. */
function showNote(problem = "") {
  const size = `${(skippedBytes / 2 ** 20).toFixed(2)} MiB`;
  const skipped = `The job wrote faster than this page can follow, so ${size} were skipped. \
Scroll up to read them.`;
  note.textContent = problem || (skippedBytes > 0 ? skipped : "");
}

/** Receives new output only while the page has the end of the log. */
function setAtEnd(value) {
  isAtEnd = value;
  resumeAt(isAtEnd && isGrowing ? parts.lastElementChild.dataset.start : "");
}

/** Updates the links, and hides the rest of a folded group in the parts after its title. */
function refresh() {
  earlier.hidden = start(parts.firstElementChild) === 0;
  later.hidden = isAtEnd;
  for (const [link, name, offset] of [
    [earlier, "before", start(parts.firstElementChild)],
    [later, "from", end(parts.lastElementChild)],
  ]) {
    const url = new URL(link.href);
    url.searchParams.set(name, offset);
    link.href = url;
  }
  let isFolded = false;
  for (const section of parts.querySelectorAll(".part > *")) {
    if (section.matches("details, .after-group")) isFolded = section.open === false;
    else if (section.hidden !== isFolded) section.hidden = isFolded;
  }
}

const weights = new WeakMap();

function weight(part) {
  if (!weights.has(part)) {
    weights.set(part, part.textContent.length + LINE_WEIGHT * part.dataset.lines);
  }
  return weights.get(part);
}

function excessWeight() {
  return [...parts.children].reduce((sum, part) => sum + weight(part), -WEIGHT_MAX);
}

/** Removes parts from one side until the rest is small enough. Returns whether it removed any. */
function trim(side) {
  const count = parts.childElementCount;
  for (let excess = excessWeight(); excess > 0 && parts.childElementCount > 1; ) {
    excess -= weight(parts[side]);
    parts[side].remove();
  }
  return parts.childElementCount < count;
}

/** Makes a change above the visible lines without moving them. */
function keepPosition(change) {
  const distance = view.scrollHeight - view.scrollTop;
  change();
  refresh();
  view.scrollTop = view.scrollHeight - distance;
}

// Scrolling

async function fetchPart(name, offset) {
  const url = new URL(view.dataset.parts, location);
  url.searchParams.set(name, offset);
  const response = await fetch(url, { headers: { "HX-Request": "true" } });
  const content = parse(await response.text());
  const part = content.querySelector(".part");
  if (!part) throw new Error(content.querySelector("p")?.textContent ?? "reload the page");
  return part;
}

async function loadEarlier() {
  const part = await fetchPart("before", start(parts.firstElementChild));
  // The stream may have skipped meanwhile.
  if (end(part) !== start(parts.firstElementChild)) return;
  keepPosition(() => parts.prepend(part));
  if (trim("lastElementChild") && isAtEnd) setAtEnd(false);
}

async function loadLater() {
  const last = parts.lastElementChild;
  const part = await fetchPart("from", isLast(last) ? start(last) : end(last));
  if (isLast(last)) last.replaceWith(part);
  else parts.append(part);
  keepPosition(() => trim("firstElementChild"));
  if (isLast(part)) setAtEnd(true);
}

function neededLoad() {
  if (!isAtEnd && distanceToBottom() < LOAD_DISTANCE) return loadLater;
  return start(parts.firstElementChild) > 0 && view.scrollTop < LOAD_DISTANCE ? loadEarlier : null;
}

async function fill(load = neededLoad()) {
  if (isLoading) return;
  isLoading = true;
  try {
    for (let count = 0; load && count < LOADS_MAX; count++, load = neededLoad()) {
      await load();
      refresh();
      showNote();
    }
  } catch (error) {
    showNote(`Cannot load more of the log: ${error.message}`);
  }
  isLoading = false;
}

view.addEventListener("scroll", () => fill());
view.addEventListener("toggle", refresh, { capture: true });
for (const [link, load] of [[earlier, loadEarlier], [later, loadLater]]) {
  link.addEventListener("click", (event) => {
    event.preventDefault();
    fill(load);
  });
}

// New output

on("output", (html) => {
  if (!isAtEnd) return;
  const [received, last] = [parse(html), parts.lastElementChild];
  const offset = start(received.firstElementChild);
  const isFollowing = distanceToBottom() < FOLLOW_DISTANCE;
  // Someone who has scrolled up keeps what they are reading.
  if (!isFollowing && (offset !== start(last) || excessWeight() > 0)) {
    setAtEnd(false);
    return refresh();
  }
  if (offset === start(last)) {
    last.replaceWith(received);
  } else {
    skippedBytes += Math.max(0, offset - end(last));
    parts.replaceChildren(received);
  }
  if (isFollowing) trim("firstElementChild");
  refresh();
  showNote();
  if (isFollowing) view.scrollTop = view.scrollHeight;
});
on("trouble", (reason) => showNote(`No new output can be read: ${reason}. Trying again …`));
on("resumed", () => showNote());
on("end", () => {
  isGrowing = false;
  view.dataset.complete = "";
});

document.addEventListener("updated", () => {
  if (!isWaiting || attemptState() === "waiting") return;
  [isWaiting, isGrowing] = [false, true];
  setAtEnd(true);
});

if (!isGrowing && !isWaiting) view.dataset.complete = "";
// Updates of the page must describe this attempt, also after another one has started.
const address = new URL(location);
address.searchParams.set("attempt", new URL(later.href).searchParams.get("attempt"));
if (isGrowing || isWaiting) history.replaceState(null, "", address);
if (!address.searchParams.has("from")) view.scrollTop = view.scrollHeight;
setAtEnd(isAtEnd);
fill();
