// The page of a folder in a writable volume: see `upload_form` in src/pages/volumes.rs.

import { droppedFiles } from "./dropped.js";
import { size } from "./format.js";
import { below, pageOf } from "./volume-api.js";
import { Upload, createFolder } from "./volume-upload.js";

/** Paths or errors that one message names. */
const NAMED_MAX = 8;

const section = document.getElementById("volume-upload");
const { user, ...folder } = section.dataset;
const find = (selector) => section.querySelector(selector);
const element = (tag, properties) => Object.assign(document.createElement(tag), properties);
const files = (count) => `${count} ${count === 1 ? "file" : "files"}`;
const isBusy = () => find("fieldset").disabled;

section.addEventListener("change", ({ target }) => {
  if (target.type !== "file" || target.files.length === 0) return;
  upload([...target.files].map((file) => ({ path: file.webkitRelativePath || file.name, file })));
  // Otherwise, choosing the same files again would be no change.
  target.value = "";
});

document.addEventListener("dragover", (event) => {
  if (!event.dataTransfer.types.includes("Files")) return;
  event.preventDefault();
  event.dataTransfer.dropEffect = isBusy() ? "none" : "copy";
  section.classList.toggle("dropping", !isBusy());
});

document.addEventListener("dragleave", () => section.classList.remove("dropping"));

document.addEventListener("drop", (event) => {
  if (!event.dataTransfer.types.includes("Files")) return;
  event.preventDefault();
  section.classList.remove("dropping");
  if (!isBusy()) upload(droppedFiles(event.dataTransfer));
});

addEventListener("beforeunload", (event) => isBusy() && event.preventDefault());

find("#new-folder").addEventListener("submit", async (event) => {
  event.preventDefault();
  const name = event.target.elements.name.value.trim();
  try {
    await createFolder(folder, name);
    location.assign(pageOf(below(folder, name)));
  } catch (error) {
    const alert = message("bad", [`${name} was not created: ${error.message}`]);
    find(".form-error").replaceChildren(Object.assign(alert, { role: "alert" }));
  }
});

/** `chosen` has, or resolves to, the `{ path, file }` to upload. */
async function upload(chosen) {
  const cancel = new AbortController();
  const { signal } = cancel;
  const mayReplace = (paths) => askToReplace(paths, signal);
  const transfer = new Upload({ folder, user, signal, mayReplace, onProgress: showProgress });
  const focused = document.activeElement;
  find("#upload-progress button").onclick = () => cancel.abort();
  find("#upload-outcome").replaceChildren();
  setBusy(true);
  find("#upload-progress button").focus();
  const messages = [];
  try {
    const entries = await chosen;
    if (entries.length === 0) throw new Error("The folder has no files, so nothing was uploaded.");
    await transfer.run(entries);
    if (transfer.failed.length > 0) messages.push(failures(transfer, entries.length));
  } catch (error) {
    if (transfer.failed.length > 0) messages.push(failures(transfer, 0));
    const cancelled = "The upload is cancelled. Choose the same files again to continue it.";
    messages.push(signal.aborted ? message("warn", [cancelled]) : message("bad", [error.message]));
  }
  const hasFocus = section.contains(document.activeElement);
  setBusy(false);
  if (hasFocus) focused.focus();
  find("#upload-outcome").append(...successes(transfer), ...messages);
  // If this fails, the outcome is still true, and a reload shows the files.
  await updateList().catch(() => {});
}

function setBusy(isBusy) {
  showProgress("Reading", 0, 0);
  find("fieldset").disabled = isBusy;
  find("#upload-progress").hidden = !isBusy;
  find("#upload-question").hidden = true;
}

function showProgress(step, doneBytes, totalBytes) {
  find("progress").value = totalBytes && doneBytes / totalBytes;
  find("#upload-bytes").textContent = `${size(doneBytes)} of ${size(totalBytes)}`;
  find("#upload-step").textContent = step;
}

async function askToReplace(paths, signal) {
  signal.throwIfAborted();
  const question = find("#upload-question");
  const what = paths.length === 1 ? "a different file" : `${paths.length} different files`;
  question.querySelector("p").textContent =
    `The volume already has ${what} of the same name: ${list(paths)}. Replacing cannot be undone.`;
  question.hidden = false;
  find("#upload-step").textContent = "Waiting for your answer";
  question.querySelector("button").focus();
  const answer = await new Promise((resolve, reject) => {
    question.onclick = ({ target }) => target.value && resolve(target.value);
    signal.onabort = () => reject(signal.reason);
  });
  find("#upload-progress button").focus();
  question.hidden = true;
  return answer === "replace";
}

function successes({ written, equal, skipped, reusedBytes }) {
  const lines = [];
  if (written.length > 0) lines.push(`Uploaded ${files(written.length)}.`);
  if (reusedBytes > 0) lines.push(`${size(reusedBytes)} were left from an earlier upload.`);
  if (equal.length > 0) lines.push(`The volume already had ${files(equal.length)}.`);
  if (skipped.length > 0) lines.push(`Skipped: ${list(skipped)}.`);
  return lines.length > 0 ? [message("good", [lines.join(" ")])] : [];
}

function failures({ written, equal, skipped, failed }, chosenCount) {
  // The last error may be the one that has ended the upload.
  const named = failed.slice(-NAMED_MAX);
  const lines = named.map(({ path, error }) => `${path} was not uploaded: ${error.message}`);
  const rest = chosenCount - written.length - equal.length - skipped.length - named.length;
  if (rest > 0) lines.push(`Not uploaded either: ${files(rest)}.`);
  lines.push("If you choose the same files again, only what the volume lacks is sent.");
  return message("bad", lines);
}

function message(tone, lines) {
  const alert = element("div", { className: `alert ${tone}` });
  alert.append(...lines.map((textContent) => element("p", { textContent })));
  return alert;
}

function list(paths) {
  const more = paths.length > NAMED_MAX ? ` and ${paths.length - NAMED_MAX} more` : "";
  return paths.slice(0, NAMED_MAX).join(", ") + more;
}

async function updateList() {
  const response = await fetch(pageOf(folder), { headers: { "HX-Request": "true" } });
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  const current = page.getElementById("volume-files");
  if (current) document.getElementById("volume-files").replaceWith(current);
}
