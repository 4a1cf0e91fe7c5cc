// The form of an analysis: see src/pages/analyses/form.rs. Dropped files stay in the browser until
// the head has accepted everything else.

import { droppedFiles } from "./dropped.js";
import { size } from "./format.js";
import { pickFiles } from "./picker.js";
import { SampleTable } from "./samples.js";
import { pack } from "./tar.js";
import { Refusal, hashParts, hex, send, upload } from "./upload.js";

/** See `UploadedFile` in the REST API. */
const DIGEST_DIGITS = 16;
const SHEET = /\.(csv|tsv|xlsx)$/i;

const form = document.getElementById("analysis");
const shown = JSON.parse(form.dataset.form);
const table = new SampleTable(shown.samples, shown.request.table.rows, shown.causes);
const find = (selector) => form.querySelector(selector);
const element = (tag, properties) => Object.assign(document.createElement(tag), properties);
const project = () => form.elements.project?.value ?? shown.request.project;

/** The files for samples on this computer, by name. */
const dropped = new Map();
/** The file on this computer for each field. Its name is the value of that field. */
const chosen = new Map();
/** The names of the files for samples that this form was given. */
const known = new Set();
/** The samples that the names of files have made, and no sheet. */
const proposed = new Set();
/** A request that is sent again starts no second run. */
let last = { body: "", key: "" };
/** The request whose doubtful table the user has confirmed. Any change needs a new confirmation. */
let confirmedBody = "";
let pending = Promise.resolve();

async function post(url, body, signal, headers) {
  const content = body instanceof Blob ? body : JSON.stringify(body);
  return (await send("POST", url, content, signal, headers)).json();
}

function note(tone, text) {
  const line = element("p", { className: `alert ${tone}` });
  line.append(element("span", { className: "sentence", textContent: text.replaceAll("`", "") }));
  return line;
}

function alertOf(error) {
  if (error.alert) return error.alert;
  const cause = error.name === "NotReadableError" || error.name === "NotFoundError"
    ? "A file has changed or moved since you added it. Add it again."
    : `The head did not respond (${error.message}). Try again: what was sent is not lost.`;
  const alert = note("bad", error instanceof Refusal ? error.message : cause);
  return Object.assign(alert, { role: "alert" });
}

// Samples

/** Changes of the table take turns, so that none is lost. */
function change(work) {
  pending = pending.then(async () => {
    find("#outcome").replaceChildren();
    const notes = await work().then(
      (texts) => texts.map((text) => note("warn", `${text}.`)),
      (error) => [alertOf(error)],
    );
    find("#notes").replaceChildren(...notes);
  });
}

async function arrange(base, files, isSheet) {
  const given = { known_files: [...known], earlier_files: shown.earlierFiles, files };
  const body = { samples: shown.samples, table: base, ...given };
  const arranged = await post("/samples/arrange", body);
  table.set(arranged.table.rows);
  for (const name of files) known.add(name);
  if (isSheet) proposed.clear();
  for (const sample of arranged.proposed) proposed.add(sample);
  return arranged.notes;
}

/** A browser does not tell the folder of a file, so a namesake may belong to another sample. */
function refuseNamesake(base, { path, file }) {
  const earlier = dropped.get(path);
  const isSame = earlier?.size === file.size && earlier.lastModified === file.lastModified;
  if (!earlier || isSame || !base.rows.some((row) => row.includes(path))) return;
  throw new Refusal(
    `The table has another file ${path}. For a further sample, drop the folder of that file. ` +
      "To replace the first file, empty its cell, and add the new one again.",
  );
}

async function addFiles(base, entries, isSheet) {
  for (const entry of entries) refuseNamesake(base, entry);
  const notes = await arrange(base, entries.map(({ path }) => path), isSheet);
  for (const { path, file } of entries) dropped.set(path, file);
  return notes;
}

async function attachSheet(file, others = []) {
  const expected = shown.samples.map(({ name }) => name).join(",");
  const query = new URLSearchParams({ name: file.name, expected });
  const { columns, rows, notes, warnings } = await post(`/samples/sheet?${query}`, file);
  const earlier = new Set(table.fileNames);
  const arranged = await addFiles({ columns, rows }, others, true);
  const used = new Set(table.fileNames);
  const unused = [...earlier].filter((name) => name !== "" && !used.has(name));
  if (unused.length > 0) {
    arranged.push(`the table no longer has ${unused.length} of its files, such as ${unused[0]}`);
  }
  return [...warnings, ...notes, ...arranged];
}

/** A table among the dropped files is the sheet, unless the samples themselves can be tables. */
async function addDropped(given) {
  const entries = given.map(({ path, file }) => ({ path: path.trim(), file }));
  if (new Set(entries.map(({ path }) => path)).size < entries.length) {
    throw new Refusal("Two of the files have the same name. Drop their folders instead.");
  }
  const takesTables = shown.samples.some(({ type, pattern }) =>
    type === "file" && (!pattern || pattern.split(" ").some((own) => SHEET.test(own))));
  const isSheet = ({ path }) => SHEET.test(path) && !path.includes("/");
  const sheets = takesTables ? [] : entries.filter(isSheet);
  if (sheets.length > 1) throw new Refusal("There are several sheets. Drop only one of them.");
  const others = entries.filter((entry) => !sheets.includes(entry));
  return sheets.length > 0 ? attachSheet(sheets[0].file, others) : addFiles(table.value, others);
}

if (shown.samples.length > 0) {
  document.addEventListener("dragover", (event) => {
    if (!event.dataTransfer.types.includes("Files")) return;
    event.preventDefault();
    form.classList.add("is-target");
  });
  document.addEventListener("dragleave", () => form.classList.remove("is-target"));
  document.addEventListener("drop", (event) => {
    if (event.dataTransfer.files.length === 0) return;
    event.preventDefault();
    form.classList.remove("is-target");
    if (form.classList.contains("is-busy")) return;
    const entries = droppedFiles(event.dataTransfer).catch(({ message }) => {
      throw new Refusal(message);
    });
    change(async () => addDropped(await entries));
  });
}

form.addEventListener("change", ({ target }) => {
  if (target.type !== "file" || target.files.length === 0) return;
  const files = [...target.files];
  target.value = "";
  if (target.id === "sheet") return change(() => attachSheet(files[0]));
  const entries = files.map((file) => ({ path: file.name, file }));
  if (target.id === "sample-files") return change(() => addDropped(entries));
  chosen.set(target.dataset.field, files[0]);
  form.elements[target.dataset.field].value = files[0].name;
});

form.addEventListener("click", async ({ target }) => {
  if (target.dataset.choose) document.getElementById(target.dataset.choose).click();
  if (target.id === "add-row") table.addRow();
  if (target.id === "pick-samples") {
    const files = await pickFiles({ multiple: true, project: project() });
    if (files.length > 0) change(() => arrange(table.value, files));
  }
  if (target.dataset.pick) {
    const [file] = await pickFiles({ multiple: false, project: project() });
    if (file) form.elements[target.dataset.pick].value = file;
  }
});

// Enter in a cell must not start the run.
form.addEventListener("keydown", (event) => {
  if (event.key === "Enter" && event.target.matches("input[type=text]")) event.preventDefault();
});

// The run

/** The request without its files, and those of them that are on this computer, by name. */
function read() {
  const request = { version: shown.request.version, project: project(), values: {} };
  const local = new Map();
  for (const name of table.fileNames) if (dropped.has(name)) local.set(name, dropped.get(name));
  for (const control of form.elements) {
    const { name, type, value, checked } = control;
    if (name === "title") request.title = value;
    if (["memory_bytes", "time_limit_seconds"].includes(name) && value) request[name] = +value;
    if (!name.startsWith("value.")) continue;
    const field = name.slice("value.".length);
    request.values[field] = type === "checkbox" ? String(checked) : value;
    const isChosen = chosen.get(name)?.name === value;
    // See `field_file` in the types of the REST API.
    const ownName = `(${field})/${value.trim()}`;
    if (isChosen || ownName === shown.request.values[field]) request.values[field] = ownName;
    if (isChosen) local.set(ownName, chosen.get(name));
  }
  if (shown.samples.length > 0) request.table = table.value;
  const used = new Set(table.fileNames);
  request.left_out = [...known].filter((name) => !used.has(name));
  request.proposed = [...proposed];
  return { request, local };
}

function showProgress(verb, done, total) {
  find("progress").value = total && done / total;
  find("#transfer span").textContent = total ? `${verb} ${size(done)} of ${size(total)}` : verb;
}

/** Uploads each file into a folder that is named by its digest. */
async function sendFiles(local, signal) {
  const total = [...local.values()].reduce((sum, file) => sum + file.size, 0);
  const files = [];
  const entries = new Map();
  let done = 0;
  for (const [name, file] of local) {
    const hashes = [];
    for await (const { hash, content } of hashParts(file, signal)) {
      hashes.push(hash);
      showProgress("Checking", (done += content.size), total);
    }
    const joined = await new Blob(hashes).arrayBuffer();
    const digest = hex(await crypto.subtle.digest("SHA-256", joined)).slice(0, DIGEST_DIGITS);
    const path = `form-files/${digest}/${name.split(/[/\\]/).at(-1)}`;
    entries.set(path, { path, file });
    files.push({ name, digest });
  }
  const label = local.size === 1 ? files[0].name : `${files[0].name} and ${local.size - 1} more`;
  const { id } = await upload(label, pack([...entries.values()]), signal, showProgress);
  return files.map((file) => ({ ...file, upload: id }));
}

async function start(signal) {
  const { action } = form.dataset;
  const { request, local } = read();
  request.confirmed = JSON.stringify(request) === confirmedBody;
  if (local.size > 0) {
    const files = [...local.keys()].map((name) => ({ name }));
    await post(action, { ...request, files, dry_run: true }, signal);
    request.files = await sendFiles(local, signal);
  }
  const body = JSON.stringify(request);
  if (body !== last.body) last = { body, key: `web-${crypto.randomUUID()}` };
  showProgress("Starting", 0, 0);
  find("#transfer button").hidden = true;
  return post(action, request, undefined, { "Idempotency-Key": last.key });
}

function setBusy(isBusy) {
  form.classList.toggle("is-busy", isBusy);
  for (const card of form.querySelectorAll(".card")) card.inert = isBusy;
  find("#start").disabled = isBusy;
  find("#transfer").hidden = !isBusy;
  find("#transfer button").hidden = false;
  showProgress("Checking", 0, 0);
  window.onbeforeunload = isBusy ? (event) => event.preventDefault() : null;
}

function showStarted({ id, summary, warnings }) {
  if (summary.length === 0 && warnings.length === 0 && form.dataset.action.startsWith("/runs/")) {
    warnings.push("nothing has failed or changed, so nothing runs");
  }
  if (warnings.length === 0) return location.assign(`/runs/${id}`);
  const link = { className: "button", href: `/runs/${id}`, textContent: "Open the run" };
  const notes = warnings.map((text) => note("warn", `${text}.`));
  if (summary.length > 0) notes.unshift(note("good", "The run has started."));
  find("#outcome").replaceChildren(...notes, element("a", link));
  find("#start").hidden = summary.length > 0;
}

/** Offers to run a table about which the head has doubts. */
function askForConfirmation(alert) {
  const body = JSON.stringify(read().request);
  const textContent = "The table is right: run";
  const button = element("button", { type: "button", textContent });
  button.addEventListener("click", () => {
    confirmedBody = body;
    form.requestSubmit();
  });
  alert.classList.replace("bad", "warn");
  alert.querySelector(".muted").textContent = "Nothing has started. Correct or confirm the table.";
  alert.append(button);
}

form.addEventListener("submit", async (event) => {
  event.preventDefault();
  const transfer = new AbortController();
  find("#transfer button").onclick = () => transfer.abort();
  setBusy(true);
  await pending;
  find("#outcome").replaceChildren();
  try {
    const response = await start(transfer.signal);
    setBusy(false);
    showStarted(response);
  } catch (error) {
    setBusy(false);
    if (transfer.signal.aborted) return;
    const alert = alertOf(error);
    if (alert.dataset.field === "confirmed") askForConfirmation(alert);
    find("#outcome").replaceChildren(alert);
    table.markErrors([...alert.querySelectorAll("p, li")].map((line) => line.textContent));
    alert.querySelector("ul")?.setAttribute("tabindex", "0");
    alert.scrollIntoView({ block: "nearest" });
  }
});
