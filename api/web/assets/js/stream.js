// The one event stream of a page. It reconnects by itself, and is closed while the tab is hidden.

/** Milliseconds before the next try to connect, at most. */
const RETRY_MS = 2000;
/** Milliseconds without a message after which the head counts as lost; it sends one every 15 s. */
const SILENCE_MS = 40000;

const listeners = new Map();
let source = null;
let lastEventId = "";
let timer = 0;
let failures = 0;

/** Calls `listener` with the data of each event of this type. */
export function on(type, listener) {
  if (!listeners.has(type)) {
    listeners.set(type, []);
    source?.addEventListener(type, receive);
  }
  listeners.get(type).push(listener);
}

/** False while the head does not respond. */
export function isConnected() {
  return failures === 0;
}

/** Continues the stream after the event with this ID. An empty ID starts it anew. */
export function resumeAt(id) {
  if (!id && !lastEventId) return;
  lastEventId = id;
  if (source) connect();
}

function receive(event) {
  lastEventId = event.lastEventId || lastEventId;
  setFailures(0);
  schedule(fail, SILENCE_MS);
  for (const listener of listeners.get(event.type)) listener(event.data);
}

function schedule(action, milliseconds) {
  clearTimeout(timer);
  timer = setTimeout(action, milliseconds);
}

function setFailures(count) {
  failures = count;
  // One failure is normal: behind a load balancer, the next try reaches another head.
  const alert = document.getElementById("disconnected");
  if (alert) alert.hidden = count < 2;
}

function close() {
  source?.close();
  source = null;
  clearTimeout(timer);
}

function fail() {
  const isRefused = source.readyState === EventSource.CLOSED;
  close();
  setFailures(failures + 1);
  if (isRefused) listeners.get("refused")?.forEach((listener) => listener());
  schedule(connect, RETRY_MS * (0.25 + 0.75 * Math.random()));
}

/** Opens the stream. The parameter `resume` is the ID of the last event that had one. */
function connect() {
  close();
  const path = document.querySelector("[data-stream]")?.dataset.stream;
  if (!path || document.hidden) return;
  const url = new URL(path, location);
  if (lastEventId) url.searchParams.set("resume", lastEventId);
  source = new EventSource(url);
  source.onerror = fail;
  for (const type of listeners.keys()) source.addEventListener(type, receive);
  schedule(fail, SILENCE_MS);
}

on("alive", () => {});
for (const link of document.querySelectorAll("[data-head]")) {
  link.href = new URL(location.pathname + location.search, link.href);
  link.hidden = link.origin === location.origin;
}
// After all modules of the page have added their listeners.
document.addEventListener("DOMContentLoaded", connect);
document.addEventListener("visibilitychange", connect);
document.addEventListener("htmx:after:settle", ({ target }) => target.matches("main") && connect());
addEventListener("pagehide", close);
