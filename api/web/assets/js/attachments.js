// Sends what the user attaches to the page Submit: see src/pages/submit/transfer.rs.

import { select } from "./folder.js";
import { size } from "./format.js";
import { FILE_BYTES_MAX, pack } from "./tar.js";

/** The size of a part, as `POST /uploads` limits it. */
const PART_BYTES = 4 << 20;
/** How often the missing parts are sent. Each further round follows the loss of a head. */
const ROUNDS_MAX = 5;
/** Paths that one message names. */
const NAMED_MAX = 8;

/** An error whose message is for the user. `alert` is set if the head has rendered it. */
class Refusal extends Error {}

const find = (selector) => document.querySelector(`#attachments ${selector}`);
const items = (kind) => [...find("ul").children].filter((item) => item.dataset.kind === kind);
const element = (tag, properties) => Object.assign(document.createElement(tag), properties);

document.addEventListener("change", async ({ target }) => {
  if (!target.matches("#attachments [type=file]") || target.files.length === 0) return;
  const { form, dataset: { kind, bytesMax = Infinity } } = target;
  const files = [...target.files];
  const transfer = new AbortController();
  find("#transfer button").onclick = () => transfer.abort();
  find("#attachment-error").replaceChildren();
  setBusy(form, true);
  try {
    const attach = kind === "files" || kind === "folder" ? attachArchive : attachFile;
    find("ul").append(await attach(kind, files, Number(bytesMax), transfer.signal));
  } catch (error) {
    if (!transfer.signal.aborted) find("#attachment-error").append(error.alert ?? alertOf(error));
  }
  setBusy(form, false);
  target.value = "";
  form.dispatchEvent(new Event("input"));
});

/** While files are sent, no button may submit the job without them or replace the form. */
function setBusy(form, isBusy) {
  for (const control of form.querySelectorAll("button[name], [type=file]")) {
    control.disabled = isBusy;
  }
  showProgress("Reading", 0, 0);
  find("#transfer").hidden = !isBusy;
}

function showProgress(verb, done, total) {
  find("progress").value = total && done / total;
  find("#transfer span").textContent = total ? `${verb} ${size(done)} of ${size(total)}` : verb;
}

function alertOf(error) {
  const textContent = error instanceof Refusal
    ? error.message
    : `The upload was interrupted (${error.message}). Choose the same files again to resume it.`;
  return element("p", { className: "alert bad", role: "alert", textContent });
}

/** Sends a sheet or an environment file. It replaces the previous one. */
async function attachFile(kind, [file], bytesMax, signal) {
  if (file.size > bytesMax) {
    throw new Refusal(`${file.name} is larger than ${size(bytesMax)}. Submit it with goctl.`);
  }
  const query = new URLSearchParams({ name: file.name });
  for (const { dataset, value } of document.querySelectorAll("#sheet-options input")) {
    if (kind === "sheet" && value) query.set(dataset.key, value);
  }
  const path = `attach/${kind}?${query}`;
  const item = await parse(await send("POST", path, file, signal));
  for (const old of items(kind)) old.remove();
  return item;
}

async function attachArchive(kind, files, bytesMax, signal) {
  const { entries, leftOut } = kind === "folder"
    ? await select(files)
    : { entries: files.map((file) => ({ path: file.name, file })), leftOut: [] };
  check(entries, Math.min(bytesMax, FILE_BYTES_MAX));
  const name = files[0].webkitRelativePath.split("/")[0] || list(files.map(({ name }) => name));
  const { id, sent } = await upload(name, pack(entries), signal);
  const item = await parse(await send("POST", `attach/files/${id}`, null, signal));
  const notes = [
    `${entries.length} ${entries.length === 1 ? "file" : "files"}.`,
    sent > 0 ? `Sent ${size(sent)}.` : "The cluster had all of it.",
    leftOut.length > 0 ? `Left out: ${list(leftOut)}` : "",
    leftOut.some((path) => /(^|\/)\.git\/?$/.test(path))
      ? "(A browser cannot ask Git, so only .gitignore and .goignore apply, also to tracked files.)"
      : "",
  ];
  item.append(element("small", { textContent: notes.join(" ") }));
  for (const old of items("files")) {
    if (old.querySelector("input").value === item.querySelector("input").value) old.remove();
  }
  return item;
}

function check(entries, bytesMax) {
  const { uploadsMax } = document.getElementById("attachments").dataset;
  if (items("files").filter((item) => item.querySelector(":checked")).length >= uploadsMax) {
    throw new Refusal(`A job has at most ${uploadsMax} uploads. Attach one folder instead.`);
  }
  if (entries.length === 0) {
    throw new Refusal("All files of the folder are ignored. Check its .gitignore and .goignore.");
  }
  if (entries.some(({ path }) => path === "cmd.sh")) {
    throw new Refusal("The script of the job would replace the file cmd.sh. Rename that file.");
  }
  const sizes = new Map();
  for (const { path, file } of entries) {
    const [top] = path.split("/");
    sizes.set(top, (sizes.get(top) ?? 0) + file.size);
  }
  const total = entries.reduce((sum, { file }) => sum + file.size, 0);
  if (total <= bytesMax) return;
  const largest = [...sizes].sort(([, one], [, other]) => other - one);
  throw new Refusal(
    `${size(total)} exceed the limit of ${size(bytesMax)}. The largest parts are ` +
      `${list(largest.map(([name, bytes]) => `${name} (${size(bytes)})`))}. ` +
      "Name them in .goignore, or put them into a volume with goctl cp.",
  );
}

/** Sends the parts that the cluster lacks, one at a time. */
async function upload(name, archive, signal) {
  const parts = [];
  const contents = new Map();
  for (let offset = 0; offset < archive.size; offset += PART_BYTES) {
    signal.throwIfAborted();
    showProgress("Reading", offset, archive.size);
    const content = archive.slice(offset, offset + PART_BYTES);
    const hash = new Uint8Array(await crypto.subtle.digest("SHA-256", await content.arrayBuffer()));
    const digits = Array.from(hash, (byte) => byte.toString(16).padStart(2, "0"));
    const digest = `sha256:${digits.join("")}`;
    parts.push({ digest, size_bytes: content.size });
    contents.set(digest, content);
  }
  let sent = 0;
  for (let round = 0; round < ROUNDS_MAX; round++) {
    const response = await send("POST", "uploads", JSON.stringify({ name, parts }), signal);
    const { id, missing } = await response.json();
    if (missing.length === 0) return { id, sent };
    const total = missing.reduce((sum, digest) => sum + contents.get(digest).size, sent);
    for (const digest of missing) {
      showProgress("Sending", sent, total);
      const bytes = await contents.get(digest).arrayBuffer();
      await send("PUT", `upload-parts/${digest}`, bytes, signal);
      sent += bytes.byteLength;
    }
  }
  throw new Refusal("The heads do not keep the upload. Ask an administrator to check them.");
}

async function send(method, path, body, signal) {
  const headers = { "HX-Request": "true" };
  const response = await fetch(`/submit/${path}`, { method, body, signal, headers });
  if (!response.ok) throw new Error(`status ${response.status}`);
  if (response.headers.get("HX-Trigger") !== "failed") return response;
  throw Object.assign(new Refusal(), { alert: await parse(response) });
}

async function parse(response) {
  return new DOMParser().parseFromString(await response.text(), "text/html").body.firstChild;
}

function list(names) {
  const more = names.length > NAMED_MAX ? ` and ${names.length - NAMED_MAX} more` : "";
  return names.slice(0, NAMED_MAX).join(", ") + more;
}
