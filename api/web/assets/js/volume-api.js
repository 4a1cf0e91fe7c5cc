// Requests for the files of volumes: see src/pages/volumes/transfer.rs.
//
// A location is `{ volume, path, project, node }`. Its path is in the encoding of the API.

/** How long a response, or its next chunk, may take. A lost connection does not always fail. */
const RESPONSE_TIMEOUT_MS = 120_000;
/** Retries, of up to five seconds each, while no head or node responds. */
const OUTAGE_RETRIES_MAX = 120;
/** Retries of an error that may pass: a node starts, or has not yet unlocked a partial file. */
const NODE_RETRIES_MAX = 15;
const NEWLINE = 10;

/** Replaces the hints of the API, which are written for jobs and for the command line. */
const REMEDIES = {
  FORBIDDEN: "Choose another folder, or ask its owner or an administrator for the permission.",
  DISK_FULL: "Remove files from the volume, or ask an administrator for more space.",
  FILE_NOT_FOUND: "Choose another folder.",
  IS_A_DIRECTORY: "Use another name or folder.",
  NOT_A_DIRECTORY: "Use another name or folder.",
  NOT_A_FILE: "Use another name or folder.",
  NODE_FAILED: "Try again. If that fails too, use goctl cp, or ask an administrator.",
};

/** An error whose message tells the user its cause and its remedy. */
export class Failure extends Error {
  /** `endsAll` is true if other files would fail in the same way. */
  constructor(cause, remedy, { retriesMax = 0, endsAll = retriesMax > 0 } = {}) {
    super(`${cause}. ${remedy}`.replaceAll("`", ""));
    Object.assign(this, { reason: cause.replaceAll("`", ""), retriesMax, endsAll });
  }
}

export const isPartial = (name) => /^\.go-copy-[0-9a-f]*\.part$/.test(name);
export const partialName = (id) => `.go-copy-${id}.part`;

/** The location of `path` in a folder. */
export function below(folder, path) {
  return { ...folder, path: [folder.path, path].filter(Boolean).join("/") };
}

/** The address of the page of a folder. */
export function pageOf({ volume, ...query }) {
  return withQuery(`/storage/${encodeURIComponent(volume)}`, query);
}

export async function listVolumes(signal) {
  return (await readJson("/volume-files", signal)).items;
}

/** Yields the entries of a folder, a page at a time. */
export async function* listFiles(folder, signal) {
  let position = {};
  do {
    const page = await readJson(routeOf({ ...folder, ...position }, ""), signal);
    yield page.items;
    position = { cursor: page.next_cursor, node: page.node };
  } while (position.cursor);
}

/** Unpacks a tar archive into a folder. */
export async function unpack(folder, archive, signal) {
  await readAll(request(routeOf(folder, "/content"), signal, "PUT", archive));
}

/** Yields the records of a file from an offset. A tiny file has `content`, others `checksum`. */
export async function* readChecksums(file, offset, signal) {
  const route = routeOf({ ...file, from_path: file.path, from_offset: offset }, "/checksums");
  const decoder = new TextDecoder();
  let rest = new Uint8Array();
  for await (const chunk of request(route, signal)) {
    rest = concat([rest, chunk]);
    for (let end; (end = rest.indexOf(NEWLINE) + 1) > 0; ) {
      const record = JSON.parse(decoder.decode(rest.subarray(0, end)));
      const next = end + (record.length ?? 0);
      if (next > rest.length) break;
      if (record.kind === "end") return;
      if (record.kind !== "file" && record.message) throw unreadable(record);
      const content = rest.subarray(end, next);
      yield { offset: 0, size_bytes: 0, modified_ms: 0, ...record, content };
      rest = rest.subarray(next);
    }
  }
  throw outage();
}

/** A record without a path reports a failure of the node. */
function unreadable({ path, message }) {
  if (message.includes("permission denied")) return new Failure(message, REMEDIES.FORBIDDEN);
  if (path) return new Failure(message, REMEDIES.NOT_A_FILE);
  return new Failure(message, REMEDIES.NODE_FAILED, { retriesMax: NODE_RETRIES_MAX });
}

function routeOf({ volume, ...query }, suffix) {
  return withQuery(`/volume-files/${encodeURIComponent(volume)}${suffix}`, query);
}

function withQuery(path, query) {
  const text = `${new URLSearchParams(Object.entries(query).filter(([, value]) => value))}`;
  return text ? `${path}?${text}` : path;
}

async function readJson(route, signal) {
  return JSON.parse(new TextDecoder().decode(await readAll(request(route, signal))));
}

async function readAll(response) {
  const chunks = [];
  for await (const chunk of response) chunks.push(chunk);
  return concat(chunks);
}

/** Yields the chunks of the response. The request ends when the caller stops reading. */
async function* request(route, signal, method = "GET", body = null) {
  signal?.throwIfAborted();
  const connection = new AbortController();
  const abort = () => connection.abort();
  const inTime = async (promise) => {
    const timer = setTimeout(abort, RESPONSE_TIMEOUT_MS);
    try {
      return await promise;
    } catch {
      signal?.throwIfAborted();
      throw outage();
    } finally {
      clearTimeout(timer);
    }
  };
  signal?.addEventListener("abort", abort);
  try {
    const options = { method, body, signal: connection.signal, redirect: "manual" };
    const response = await inTime(fetch(route, options));
    if (!response.ok) throw failureOf(response, await inTime(response.text()));
    const reader = response.body?.getReader();
    for (let chunk; reader && (chunk = (await inTime(reader.read())).value); ) yield chunk;
  } finally {
    signal?.removeEventListener("abort", abort);
    abort();
  }
}

function failureOf({ type, status, headers }, text) {
  // Without a session, a page redirects to the login.
  if (type === "opaqueredirect" || status === 401) {
    const remedy = "Log in again in another tab, then repeat this.";
    return new Failure("your session has ended", remedy, { endsAll: true });
  }
  if (!headers.get("Content-Type")?.includes("json")) {
    if (status >= 500 || status === 408 || status === 429) return outage();
    const remedy = "Ask an administrator to check the load balancer or proxy.";
    return new Failure(`the request was refused with status ${status}`, remedy, { endsAll: true });
  }
  const { code, detail, hint = "" } = JSON.parse(text);
  const remedy = REMEDIES[code] ?? (hint && `${hint[0].toUpperCase()}${hint.slice(1)}.`);
  if (code === "DISK_FULL") return new Failure(detail, remedy, { endsAll: true });
  if (["NODE_FAILED", "NOT_FOUND", "CONFLICT", "BAD_REQUEST"].includes(code)) {
    return new Failure(detail, remedy, { retriesMax: NODE_RETRIES_MAX });
  }
  if (status >= 500 || status === 408 || status === 429) return outage(detail);
  return new Failure(detail, remedy);
}

function outage(cause = "the cluster does not respond") {
  const remedy = "Check your connection, and try again.";
  return new Failure(cause, remedy, { retriesMax: OUTAGE_RETRIES_MAX });
}

function concat(chunks) {
  const all = new Uint8Array(chunks.reduce((sum, { length }) => sum + length, 0));
  let offset = 0;
  for (const chunk of chunks) {
    all.set(chunk, offset);
    offset += chunk.length;
  }
  return all;
}
