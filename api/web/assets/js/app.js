// What every page has: live parts, running clocks, copy buttons, and errors of the network.

import { duration } from "./format.js";
import { isConnected, on } from "./stream.js";

document.documentElement.classList.add("has-script");
const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
document.cookie = `zone=${zone}; Path=/; Secure; SameSite=Lax`;

// On a phone, the tabs scroll sideways.
const tab = document.querySelector(".tabs [aria-current]");
if (tab) tab.parentElement.scrollLeft = tab.offsetLeft - innerWidth / 2;

// The other scripts of the page

// These two load before this script.
let isScriptMissing = !globalThis.htmx || !globalThis.Idiomorph;

// The event does not bubble.
document.addEventListener("error", ({ target }) => {
  if (target.matches("script")) isScriptMissing = true;
}, { capture: true });

// This event follows the last script.
addEventListener("DOMContentLoaded", () => {
  if (isScriptMissing) {
    const textContent = "A part of this page could not be loaded. Reload the page.";
    const properties = { className: "alert bad", role: "alert", textContent };
    document.querySelector("main").prepend(Object.assign(document.createElement("p"), properties));
  } else {
    document.documentElement.classList.add("is-ready");
  }
});

// Live parts

// What the user has changed is not overwritten.
const preserveInput = {
  beforeNodeMorphed: (node) => !node.matches?.(":popover-open, input, select, textarea"),
  beforeAttributeUpdated: (name) => name !== "open",
};

let isUpdating = false;
let isOutdated = false;

/** Requests the page again, and updates its live parts. */
export async function update() {
  isOutdated = true;
  if (isUpdating) return;
  isUpdating = true;
  while (isOutdated && document.querySelector("[data-stream]")) {
    isOutdated = false;
    // If this fails, so does the stream, which then reconnects.
    await updateOnce().catch(() => {});
  }
  isUpdating = false;
}

async function updateOnce() {
  const response = await fetch(location.href, { headers: { "HX-Request": "true" } });
  const redirect = response.headers.get("HX-Redirect");
  if (redirect) return location.assign(redirect);
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  // A form may have replaced the page with its result meanwhile.
  if (!document.querySelector("[data-stream]")) return;
  for (const part of page.querySelectorAll("[data-live]")) {
    const old = document.getElementById(part.id);
    if (!old) continue;
    Idiomorph.morph(old, part, { callbacks: preserveInput });
    htmx.process(old);
  }
  document.dispatchEvent(new Event("updated"));
}

on("changed", update);
// The session may have ended. If so, the update leads to the login page.
on("refused", update);
// No event tells of use from outside the cluster.
setInterval(() => isConnected() && document.querySelector(".gpus") && update(), 10_000);

// Clocks

function relative(seconds) {
  const units = [[86400, "d"], [3600, "h"], [60, "m"]];
  const [length, unit] = units.find(([length]) => Math.abs(seconds) >= length) ?? [1, "s"];
  const text = `${Math.floor(Math.abs(seconds) / length)}${unit}`;
  return seconds <= -1 ? `in ${text}` : `${text} ago`;
}

function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

setInterval(() => {
  if (!isConnected()) return;
  const since = (time) => (Date.now() - Date.parse(time)) / 1000;
  for (const clock of document.querySelectorAll("[data-since]")) {
    setText(clock, duration(Math.max(0, since(clock.dataset.since))));
  }
  for (const time of document.querySelectorAll("[data-ago]")) {
    setText(time, relative(since(time.dateTime)));
  }
}, 1000);

// Buttons and forms

document.addEventListener("click", async ({ target }) => {
  if (!target.matches?.("[data-copy]")) return;
  await navigator.clipboard.writeText(target.previousElementSibling.textContent);
  target.textContent = "Copied";
  setTimeout(() => (target.textContent = "Copy"), 1500);
});

function showFailure({ target, detail }) {
  // A head that is overloaded says so in plain text.
  const text = detail.ctx?.response?.status === 429
    ? detail.ctx.text
    : "The head did not respond. Check whether the change was made, then try again.";
  const alert = document.createElement("div");
  alert.className = "alert bad";
  alert.role = "alert";
  for (const textContent of text.trim().split("\n")) {
    const line = alert.appendChild(document.createElement("p"));
    Object.assign(line, { className: "sentence", textContent });
  }
  target.querySelector(".form-error")?.replaceChildren(alert);
}

function focusFirstField({ target, newState }) {
  if (newState !== "open" || !target.matches(".dialog")) return;
  if (target.contains(document.activeElement)) return;
  target.querySelector("input:not([type=hidden]), select, textarea")?.focus();
}

// The event does not bubble.
document.addEventListener("toggle", focusFirstField, { capture: true });
document.addEventListener("htmx:error", showFailure);
document.addEventListener("htmx:response:error", showFailure);
document.addEventListener("htmx:after:settle", ({ target }) => {
  if (target.matches("main")) target.focus({ preventScroll: true });
  if (target.matches(".form-error")) target.scrollIntoView({ block: "nearest" });
});
