// Uploads files into a folder of a volume (ADR 69).
//
// Small files that the volume lacks are sent together, as entries that replace nothing.
// A large file is appended to a partial file, in requests of a few seconds. It gets its name only
// after the checksums of all its sections were compared with the local file, read again.

import { packBytes, packEntry } from "./tar.js";
import { Failure, below, isPartial, partialName, readChecksums, unpack } from "./volume-api.js";
import { Names } from "./volume-names.js";

/** A smaller file is sent in one request. */
const RESUMABLE_BYTES_MIN = 1 << 20;
/** The small files in one request. */
const BATCH_FILES_MAX = 256;
/** The bytes in one request. They double or halve, so that it takes about the interval. */
const PART_BYTES_MIN = 256 << 10;
const PART_BYTES_MAX = 64 << 20;
const PART_INTERVAL_MS = 2000;
/** The bytes of a local file that a comparison holds in memory. */
const READ_BYTES = 4 << 20;
const BACKOFF_MIN_MS = 250;
const BACKOFF_MAX_MS = 5000;
/** The limit of file systems on Linux. */
const NAME_BYTES_MAX = 255;
const FILE_MODE = 0o644;
const PARTIAL_ID_DIGITS = 24;

const encode = (text) => new TextEncoder().encode(text);

/** Throws unless a volume can have a file or folder of this name. */
function checkName(name) {
  const refuse = (cause) => {
    throw new Failure(cause, "Use another name.");
  };
  if (["", ".", ".."].includes(name) || isPartial(name)) refuse("the name is empty or reserved");
  if (/[\p{Cc}\\/]/u.test(name)) refuse("the name has a slash, a backslash or a control character");
  if (encode(name).length > NAME_BYTES_MAX) refuse(`the name has over ${NAME_BYTES_MAX} bytes`);
}

export async function createFolder(parent, name) {
  checkName(name);
  await unpack(parent, packEntry(name, new Blob(), { type: "5" }));
}

/** One upload of several `{ path, file }`. */
export class Upload {
  /** The paths of the files, by their outcome. */
  written = [];
  equal = [];
  skipped = [];
  /** Each has `path` and `error`. */
  failed = [];
  /** Bytes of written files that an earlier upload has left in the volume. */
  reusedBytes = 0;

  #totalBytes = 0;
  /** The sizes of the files that have an outcome. */
  #finishedBytes = 0;
  #currentBytes = 0;
  #partBytes = PART_BYTES_MIN;

  /**
   * `onProgress(step, doneBytes, totalBytes)` shows the progress. `mayReplace(paths)` asks the user
   * about existing files that differ.
   */
  constructor({ folder, user, signal, onProgress, mayReplace }) {
    Object.assign(this, { folder, user, signal, onProgress, mayReplace });
  }

  /** Asks about all existing files first, so that the user need not wait for the transfer. */
  async run(entries) {
    const items = entries.map((entry) => this.#locate(entry));
    this.#totalBytes = items.reduce((sum, { file }) => sum + file.size, 0);
    const paths = new Set();
    const names = new Names(this.folder, items.length, this.signal);
    const missing = [];
    for (const item of items) {
      const isFinished = await this.#process(item, async () => {
        item.path.split("/").forEach(checkName);
        if (paths.has(item.path)) throw new Failure("two files have this name", "Rename one.");
        paths.add(item.path);
        if (await names.seemsMissing(item.path)) return undefined;
        const existing = await this.#compareExisting(item);
        item.replaces = existing?.version;
        return existing?.isEqual ? this.equal : undefined;
      });
      if (!isFinished) missing.push(item);
      if (this.failed.at(-1)?.error.endsAll) return;
    }
    const different = missing.filter(({ replaces }) => replaces).map(({ path }) => path);
    const skips = different.length > 0 && !(await this.mayReplace(different));
    const isNew = ({ file, replaces }) => file.size < RESUMABLE_BYTES_MIN && !replaces;
    // Chromium lists the files of a folder in any order, and a node writes neighbours together.
    const small = missing.filter(isNew).toSorted((one, other) => (one.path < other.path ? -1 : 1));
    const others = missing.filter((item) => !isNew(item));
    const sendEach = async (items) => {
      for (const item of items) {
        await this.#process(item, () => (skips && item.replaces ? this.skipped : this.#send(item)));
        if (this.failed.at(-1)?.error.endsAll) return false;
      }
      return true;
    };
    while (small.length > 0) {
      const batch = this.#takeBatch(small);
      if (!(await this.#sendNew(batch)) && !(await sendEach(batch))) return;
    }
    await sendEach(others);
  }

  /** Removes the first files of a list, as many as one request takes. */
  #takeBatch(items) {
    let bytes = 0;
    const isBeyond = ({ file }) => (bytes += file.size) > this.#partBytes;
    const count = items.slice(0, BATCH_FILES_MAX).findIndex(isBeyond);
    return items.splice(0, count < 0 ? BATCH_FILES_MAX : Math.max(count, 1));
  }

  /** Returns false after a failure. Sending the files one by one then finds its cause. */
  async #sendNew(items) {
    this.#show(`Sending ${items[0].path}`);
    const load = async ({ path, file }) => ({
      path,
      bytes: await read(file, 0, file.size),
      attributes: { mode: FILE_MODE, modifiedMs: file.lastModified, type: "R", linkName: "new" },
    });
    try {
      const archive = packBytes(await Promise.all(items.map(load)));
      for (const item of items) item.isSent = true;
      const started = performance.now();
      await unpack(this.folder, archive, this.signal);
      // A short request says little about the speed of the connection.
      if (archive.size > this.#partBytes / 2) this.#adaptPartBytes(started);
    } catch (error) {
      if (error instanceof Failure) return false;
      throw error;
    }
    for (const item of items) await this.#process(item, () => this.written);
    return true;
  }

  #adaptPartBytes(started) {
    const factor = performance.now() - started < PART_INTERVAL_MS ? 2 : 0.5;
    this.#partBytes = Math.min(Math.max(this.#partBytes * factor, PART_BYTES_MIN), PART_BYTES_MAX);
  }

  #locate({ path, file }) {
    const slash = path.lastIndexOf("/");
    const parent = below(this.folder, path.slice(0, Math.max(0, slash)));
    return { path, file, parent, name: path.slice(slash + 1) };
  }

  /** Records the outcome of `work`, which returns the list of that outcome if there is one. */
  async #process(item, work) {
    try {
      const outcome = await work();
      if (!outcome) return false;
      outcome.push(item.path);
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      this.failed.push({ path: item.path, error });
    }
    this.#finishedBytes += item.file.size;
    this.#currentBytes = 0;
    return true;
  }

  async #send(item) {
    const { file } = item;
    if (file.size < RESUMABLE_BYTES_MIN) {
      this.#show(`Sending ${item.path}`);
      const content = new Blob([await read(file, 0, file.size)]);
      return this.#commit(item, content, {});
    }
    // Users cannot continue each other's partial files.
    const id = (await sha256(encode(`${this.user}/${item.name}`))).slice(0, PARTIAL_ID_DIGITS);
    const partial = below(item.parent, partialName(id));
    let found = await this.#compare(item, partial, "Looking for an earlier upload of");
    const reusedBytes = found?.equalBytes ?? 0;
    if (reusedBytes < file.size) {
      await this.#append(item, id, reusedBytes);
      found = await this.#compare(item, partial, "Verifying");
    }
    if (found?.equalBytes !== file.size) {
      throw new Failure(
        "it has changed during the upload, on your computer or in the volume",
        "Choose it again when nothing writes to it any more.",
      );
    }
    const linkName = `continue ${id} ${file.size} ${found.version}`;
    const outcome = await this.#commit(item, new Blob(), { type: "R", linkName });
    if (outcome === this.written) this.reusedBytes += reusedBytes;
    return outcome;
  }

  /** Sends a file from an offset to its partial file. */
  async #append(item, id, offset) {
    const { file } = item;
    while (offset < file.size) {
      this.#currentBytes = offset;
      offset += await this.#retry(async () => {
        this.#show(`Sending ${item.path}`);
        await checkUnchanged(file);
        const part = file.slice(offset, offset + this.#partBytes);
        const started = performance.now();
        await this.#put(item, part, { type: "R", linkName: `append ${id} ${offset}` });
        if (part.size === this.#partBytes) this.#adaptPartBytes(started);
        return part.size;
      });
    }
    this.#currentBytes = file.size;
  }

  /** Sends the entry that gives a file its name, unless the user keeps a file that has appeared. */
  #commit(item, content, attributes) {
    let isSent = item.isSent ?? false;
    return this.#retry(async () => {
      // An earlier try may have succeeded, and only its response be lost.
      const existing = await this.#compareExisting(item, isSent ? undefined : item.replaces);
      if (existing?.isEqual) return isSent ? this.written : this.equal;
      if (existing && existing.version !== item.replaces) {
        if (!(await this.mayReplace([item.path]))) return this.skipped;
        item.replaces = existing.version;
      }
      await checkUnchanged(item.file);
      this.#show(`Sending ${item.path}`);
      isSent = true;
      await this.#put(item, content, attributes);
      return this.written;
    });
  }

  #put({ parent, name, file }, content, attributes) {
    const header = { mode: FILE_MODE, modifiedMs: file.lastModified, ...attributes };
    return unpack(parent, packEntry(name, content, header), this.signal);
  }

  /** Compares with the file that has the final name, unless that is the `different` version. */
  async #compareExisting(item, different) {
    const { file, parent, name } = item;
    const mayEqual = ({ size, version }) => size === file.size && version !== different;
    const found = await this.#compare(item, below(parent, name), "Checking", mayEqual);
    return found && { ...found, isEqual: mayEqual(found) && found.equalBytes === file.size };
  }

  /**
   * Finds how many bytes at the start of a file of the volume are those of the local file. Its
   * `version` is its size and time, as an instruction names them. Undefined if it does not exist.
   */
  async #compare({ path, file }, location, verb, mayEqual = () => true) {
    const readSection = sectionReader(file);
    let found;
    // A retry goes on at the offset that the comparison has reached.
    const readOn = async () => {
      this.#show(`${verb} ${path}`);
      for await (const record of readChecksums(location, found?.equalBytes, this.signal)) {
        if (record.kind === "absent") return undefined;
        if (record.kind !== "file") {
          throw new Failure("the volume has a folder of this name", "Use another name or folder.");
        }
        const version = `${record.size_bytes} ${record.modified_ms}`;
        if (version !== found?.version) found = { version, size: record.size_bytes, equalBytes: 0 };
        if (record.offset !== found.equalBytes) return readOn();
        if (!mayEqual(found)) break;
        const length = record.checksum?.length ?? record.content.length;
        const expected = record.checksum?.sha256 ?? (await sha256(record.content));
        if ((await sha256(await readSection(record.offset, length))) !== expected) break;
        found.equalBytes += length;
        this.#show(`${verb} ${path}: ${Math.floor((100 * found.equalBytes) / (found.size || 1))}%`);
      }
      return found;
    };
    return this.#retry(readOn);
  }

  async #retry(request) {
    // An outage does not use up the retries of an error that follows it.
    const retriesByLimit = new Map();
    for (;;) {
      try {
        return await request();
      } catch (error) {
        if (!(error instanceof Failure)) throw error;
        const retries = retriesByLimit.get(error.retriesMax) ?? 0;
        // An enclosing retry must not begin the wait again.
        if (retries >= error.retriesMax) throw Object.assign(error, { retriesMax: 0 });
        retriesByLimit.set(error.retriesMax, retries + 1);
        this.#partBytes = PART_BYTES_MIN;
        this.#show(`Trying again, because ${error.reason}`);
        await sleep(Math.min(BACKOFF_MIN_MS * 2 ** retries, BACKOFF_MAX_MS), this.signal);
      }
    }
  }

  #show(step) {
    this.onProgress(step, this.#finishedBytes + this.#currentBytes, this.#totalBytes);
  }
}

/** Returns a function that reads consecutive sections of a file, many of them at once. */
function sectionReader(file) {
  let start = 0;
  let buffer = new Uint8Array();
  return async (offset, length) => {
    if (offset < start || offset + length > start + buffer.length) {
      start = offset;
      buffer = await read(file, offset, Math.max(length, READ_BYTES));
    }
    return buffer.subarray(offset - start, offset - start + length);
  };
}

/** Chromium refuses to read a file that has changed since the user chose it. */
async function read(file, offset, length) {
  const part = file.slice(offset, offset + length);
  const bytes = await part.arrayBuffer().catch(() => undefined);
  if (bytes?.byteLength === part.size) return new Uint8Array(bytes);
  throw new Failure(
    "it has changed on your computer since you chose it, or cannot be read",
    "Choose it again when nothing writes to it any more.",
  );
}

function checkUnchanged(file) {
  return read(file, Math.max(0, file.size - 1), 1);
}

async function sha256(bytes) {
  const hash = new Uint8Array(await crypto.subtle.digest("SHA-256", bytes));
  return Array.from(hash, (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/** Ends early if the signal is aborted. */
function sleep(milliseconds, signal) {
  return new Promise((resolve) => {
    const wake = () => {
      signal.removeEventListener("abort", wake);
      resolve();
    };
    signal.addEventListener("abort", wake);
    setTimeout(wake, milliseconds);
  });
}
