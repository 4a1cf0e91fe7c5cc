// A dialog in which the user chooses files of volumes.

import { size } from "./format.js";
import { below, isPartial, listFiles, listVolumes, pageOf } from "./volume-api.js";

/** Rows that are shown until the user asks for all. A folder can have a million files. */
const ROWS_MAX = 1000;

const TEMPLATE = `
  <h2 id="picker-heading"></h2>
  <div class="fields">
    <div class="field">
      <label for="picker-volume">Volume</label><select id="picker-volume"></select>
    </div>
    <div class="field">
      <label for="picker-filter">Filter by name</label>
      <input id="picker-filter" type="search" autocomplete="off" spellcheck="false">
    </div>
  </div>
  <div class="row spread">
    <nav class="row" id="picker-path" aria-label="Folder"></nav>
    <button type="button" class="small" id="picker-refresh">Refresh</button>
  </div>
  <p class="alert bad sentence" id="picker-error" role="alert" hidden></p>
  <label class="checkbox"><input type="checkbox" id="picker-all"> Select all shown</label>
  <ul id="picker-list" tabindex="-1" aria-label="Files"></ul>
  <div class="row spread">
    <span class="muted" id="picker-status" role="status"></span>
    <button type="button" class="small" id="picker-more" hidden>Show all</button>
    <a id="picker-upload" target="_blank" hidden>Upload large files (new tab)</a>
  </div>
  <div class="row">
    <button type="button" class="primary" id="picker-add" disabled>Add files</button>
    <button type="button" id="picker-cancel">Cancel</button>
    <span id="picker-count" role="status"></span>
  </div>`;

const element = (tag, properties) => Object.assign(document.createElement(tag), properties);
const collator = new Intl.Collator(undefined, { numeric: true });

/** Where the previous dialog of this page has been. */
let lastFolder;

/**
 * Resolves to the chosen files as `VOLUME:PATH`, or to none if the user cancels. A path is in the
 * encoding of the API, which writes backslashes and control characters as `\xNN`.
 */
export async function pickFiles({ multiple = false, project } = {}) {
  const picker = new Picker(multiple, project);
  const { dialog } = picker;
  document.body.append(dialog);
  dialog.showModal();
  picker.start();
  await new Promise((resolve) => dialog.addEventListener("close", resolve));
  picker.listing.abort();
  dialog.remove();
  return dialog.returnValue === "add" ? [...picker.chosen] : [];
}

class Picker {
  dialog = element("dialog", { className: "dialog picker", innerHTML: TEMPLATE });
  /** It outlasts a change of the folder, the volume and the filter. */
  chosen = new Set();
  listing = new AbortController();
  volumes = [];
  entries = [];
  rowsMax = ROWS_MAX;

  constructor(multiple, project) {
    Object.assign(this, { multiple, project });
    this.dialog.setAttribute("aria-labelledby", "picker-heading");
    this.part("heading").textContent = `Choose ${multiple ? "files" : "a file"} from a volume`;
    this.part("all").parentElement.hidden = !multiple;
    this.part("volume").onchange = ({ target }) => this.open({ volume: target.value, project });
    this.part("filter").oninput = () => this.showEntries();
    this.part("refresh").onclick = () => (this.folder ? this.list() : this.start());
    this.part("all").onchange = ({ target }) => this.choose(this.boxes(), target.checked);
    this.part("list").onchange = ({ target }) => this.choose([target], target.checked);
    this.part("more").onclick = () => {
      this.rowsMax = Infinity;
      this.showEntries();
      this.part("list").focus();
    };
    this.part("add").onclick = () => this.dialog.close("add");
    this.part("cancel").onclick = () => this.dialog.close();
  }

  part(name) {
    return this.dialog.querySelector(`#picker-${name}`);
  }

  boxes() {
    return [...this.part("list").querySelectorAll("input")];
  }

  async start() {
    const isLoaded = await this.load(async (signal) => {
      this.volumes = await listVolumes(signal);
    });
    if (!isLoaded) return;
    const names = this.volumes.map(({ name }) => name);
    this.part("volume").replaceChildren(...names.map((name) => new Option(name, name)));
    if (names.length === 0) {
      this.part("status").textContent = "You have no volumes. Ask an administrator for one.";
      return;
    }
    const first = this.volumes.find(({ writable }) => writable) ?? this.volumes[0];
    const folder = names.includes(lastFolder?.volume) ? lastFolder : { volume: first.name };
    this.part("volume").value = folder.volume;
    await this.open({ ...folder, project: this.project });
  }

  async open(folder) {
    this.folder = lastFolder = folder;
    this.rowsMax = ROWS_MAX;
    this.part("filter").value = "";
    const { writable } = this.volumes.find(({ name }) => name === folder.volume);
    Object.assign(this.part("upload"), { href: pageOf(folder), hidden: !writable });
    const names = folder.path?.split("/") ?? [];
    const steps = [folder.volume, ...names].map((name, depth) =>
      this.folderButton(name, { ...folder, path: names.slice(0, depth).join("/") || undefined }),
    );
    steps.at(-1).ariaCurrent = "location";
    this.part("path").replaceChildren(...steps);
    await this.list();
  }

  async list() {
    this.entries = [];
    this.showEntries();
    const isLoaded = await this.load(async (signal) => {
      const entries = [];
      for await (const page of listFiles(this.folder, signal)) {
        entries.push(...page.filter(({ name }) => !isPartial(name)));
        this.part("status").textContent = `Loading, ${entries.length} so far …`;
      }
      const rank = ({ kind }) => (kind === "directory" ? 0 : 1);
      this.entries = entries.sort(
        (one, other) => rank(one) - rank(other) || collator.compare(one.name, other.name),
      );
    });
    if (isLoaded) this.showEntries();
  }

  /** Runs `read` in place of the previous one, and shows its error. True if it has succeeded. */
  async load(read) {
    this.listing.abort();
    const { signal } = (this.listing = new AbortController());
    this.isLoaded = false;
    this.part("error").hidden = true;
    this.part("status").textContent = "Loading …";
    try {
      await read(signal);
      this.isLoaded = true;
    } catch (error) {
      if (signal.aborted) return false;
      Object.assign(this.part("error"), { textContent: error.message, hidden: false });
      this.part("status").textContent = "";
    }
    return this.isLoaded;
  }

  showEntries() {
    const filter = this.part("filter").value.trim().toLowerCase();
    const matches = this.entries.filter(({ name }) => name.toLowerCase().includes(filter));
    const shown = matches.slice(0, this.rowsMax);
    const rows = document.createDocumentFragment();
    for (const entry of shown) rows.append(this.row(entry));
    this.part("list").replaceChildren(rows);
    this.part("more").hidden = shown.length === matches.length;
    this.showChoice();
    if (!this.isLoaded) return;
    this.part("status").textContent = this.entries.length === 0
      ? "This folder is empty."
      : `${shown.length} of ${this.entries.length} shown`;
  }

  row({ name, kind, size_bytes }) {
    const location = below(this.folder, name);
    const row = element("li");
    if (kind === "directory") {
      row.append(this.folderButton(name, location));
    } else if (kind === "file") {
      const type = this.multiple ? "checkbox" : "radio";
      const value = `${location.volume}:${location.path}`;
      const label = element("label", { className: "checkbox" });
      const box = element("input", { type, value, name: "picker-file" });
      box.checked = this.chosen.has(value);
      label.append(box, name);
      row.append(label, element("small", { textContent: size(size_bytes) }));
    } else {
      const textContent = `${name} (${kind === "link" ? "a link" : "no file"}, cannot be chosen)`;
      row.append(element("span", { className: "muted", textContent }));
    }
    return row;
  }

  folderButton(name, folder) {
    const onclick = () => {
      // The button is about to be removed.
      this.part("list").focus();
      this.open(folder);
    };
    const textContent = `${name}/`;
    return element("button", { type: "button", className: "folder", textContent, onclick });
  }

  choose(boxes, isChosen) {
    if (!this.multiple) this.chosen.clear();
    for (const box of boxes) {
      box.checked = isChosen;
      if (isChosen) this.chosen.add(box.value);
      else this.chosen.delete(box.value);
    }
    this.showChoice();
  }

  showChoice() {
    const boxes = this.boxes();
    const ticked = boxes.filter(({ checked }) => checked).length;
    Object.assign(this.part("all"), {
      disabled: boxes.length === 0,
      checked: ticked > 0 && ticked === boxes.length,
      indeterminate: ticked > 0 && ticked < boxes.length,
    });
    this.part("add").disabled = this.chosen.size === 0;
    this.part("count").textContent = this.chosen.size > 0 ? `${this.chosen.size} selected` : "";
  }
}
