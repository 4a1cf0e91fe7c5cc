// Sends what the user attaches to the page Submit: see src/pages/submit/transfer.rs.

import { select } from "./folder.js";
import { size } from "./format.js";
import { FILE_BYTES_MAX, pack } from "./tar.js";
import { Refusal, alertOf, parse, send, upload } from "./upload.js";

/** Paths that one message names. */
const NAMED_MAX = 8;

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
    if (!transfer.signal.aborted) find("#attachment-error").append(alertOf(error));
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

/** Sends a sheet or an environment file. It replaces the previous one. */
async function attachFile(kind, [file], bytesMax, signal) {
  if (file.size > bytesMax) {
    throw new Refusal(`${file.name} is larger than ${size(bytesMax)}. Submit it with goctl.`);
  }
  const query = new URLSearchParams({ name: file.name });
  for (const { dataset, value } of document.querySelectorAll("#sheet-options input")) {
    if (kind === "sheet" && value) query.set(dataset.key, value);
  }
  const path = `/submit/attach/${kind}?${query}`;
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
  const { id, sent } = await upload(name, pack(entries), signal, showProgress);
  const item = await parse(await send("POST", `/submit/attach/files/${id}`, null, signal));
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

function list(names) {
  const more = names.length > NAMED_MAX ? ` and ${names.length - NAMED_MAX} more` : "";
  return names.slice(0, NAMED_MAX).join(", ") + more;
}
