// Sends an archive to the heads as an upload: see src/pages/submit/transfer.rs.

/** The size of a part, as `POST /uploads` limits it. */
const PART_BYTES = 4 << 20;
/** How often the missing parts are sent. Each further round follows the loss of a head. */
const ROUNDS_MAX = 5;

/** An error whose message is for the user. `alert` is set if the head has rendered it. */
export class Refusal extends Error {}

export function alertOf(error) {
  const textContent = error instanceof Refusal
    ? error.message
    : `The upload was interrupted (${error.message}). Choose the same files again to resume it.`;
  const properties = { className: "alert bad", role: "alert", textContent };
  return error.alert ?? Object.assign(document.createElement("p"), properties);
}

/** Yields the SHA-256 of each part of a Blob, with that part and its offset. */
export async function* hashParts(blob, signal) {
  for (let offset = 0; offset < blob.size; offset += PART_BYTES) {
    signal.throwIfAborted();
    const content = blob.slice(offset, offset + PART_BYTES);
    const hash = await crypto.subtle.digest("SHA-256", await content.arrayBuffer());
    yield { hash, content, offset };
  }
}

export function hex(hash) {
  return Array.from(new Uint8Array(hash), (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/** Sends the parts that the cluster lacks, one at a time. */
export async function upload(name, archive, signal, showProgress) {
  const parts = [];
  const contents = new Map();
  for await (const { hash, content, offset } of hashParts(archive, signal)) {
    showProgress("Reading", offset, archive.size);
    const digest = `sha256:${hex(hash)}`;
    parts.push({ digest, size_bytes: content.size });
    contents.set(digest, content);
  }
  let sent = 0;
  for (let round = 0; round < ROUNDS_MAX; round++) {
    const body = JSON.stringify({ name, parts });
    const { id, missing } = await (await send("POST", "/submit/uploads", body, signal)).json();
    if (missing.length === 0) return { id, sent };
    const total = missing.reduce((sum, digest) => sum + contents.get(digest).size, sent);
    for (const digest of missing) {
      showProgress("Sending", sent, total);
      const bytes = await contents.get(digest).arrayBuffer();
      await send("PUT", `/submit/upload-parts/${digest}`, bytes, signal);
      sent += bytes.byteLength;
    }
  }
  throw new Refusal("The heads do not keep the upload. Ask an administrator to check them.");
}

export async function send(method, url, body, signal, moreHeaders = {}) {
  const headers = { "HX-Request": "true", ...moreHeaders };
  const response = await fetch(url, { method, body, signal, headers });
  if (!response.ok) throw new Error(`status ${response.status}`);
  if (response.headers.get("HX-Trigger") !== "failed") return response;
  throw Object.assign(new Refusal(), { alert: await parse(response) });
}

export async function parse(response) {
  return new DOMParser().parseFromString(await response.text(), "text/html").body.firstChild;
}
