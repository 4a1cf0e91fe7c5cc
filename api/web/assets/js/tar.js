// Packs files into a tar archive, without reading them.

const BLOCK_BYTES = 512;
const NAME_BYTES_MAX = 100;
/** The largest size that a header holds. */
export const FILE_BYTES_MAX = 8 ** 12 - 1;

const encode = (text) => new TextEncoder().encode(text);
const padding = (size) => new Uint8Array((BLOCK_BYTES - (size % BLOCK_BYTES)) % BLOCK_BYTES);

/** Returns a Blob with these `{ path, file }`. The same files give the same bytes. */
export function pack(entries) {
  const sorted = entries.toSorted((one, other) => (one.path < other.path ? -1 : 1));
  const blocks = sorted.flatMap(({ path, file }) => {
    // Browsers do not reveal modes, so every file is executable.
    return entry(path, file, { modifiedMs: file.lastModified });
  });
  return archive(blocks);
}

/** Returns a Blob with one entry. `attributes` are those of `header`, and `content` is a Blob. */
export function packEntry(path, content, attributes) {
  return archive(entry(path, content, attributes));
}

/** Returns a Blob with these `{ path, bytes, attributes }`, whose content is in memory. */
export function packBytes(files) {
  const blocks = files.flatMap(({ path, bytes, attributes }) => entry(path, bytes, attributes));
  return archive(blocks);
}

function archive(blocks) {
  return new Blob([...blocks, new Uint8Array(2 * BLOCK_BYTES)]);
}

function entry(path, content, attributes) {
  const name = encode(`${path}\0`);
  const size = content.size ?? content.length;
  const blocks = [header(name, size, attributes), content, padding(size)];
  if (name.length <= NAME_BYTES_MAX) return blocks;
  const longName = header(encode("././@LongLink"), name.length, { type: "L" });
  return [longName, name, padding(name.length), ...blocks];
}

/** A header in the GNU format. */
function header(name, size, { type = "0", mode = 0o755, modifiedMs = 0, linkName = "" }) {
  const octal = (number, digits) => number.toString(8).padStart(digits, "0");
  const time = octal(Math.max(0, Math.floor(modifiedMs / 1000)), 12);
  const [permissions, owner, checksum] = [`${octal(mode, 7)}\0`, "0000000\0", " ".repeat(8)];
  const fields = [permissions, owner, owner, octal(size, 12), time, checksum, type, linkName];
  const block = new Uint8Array(BLOCK_BYTES);
  block.set(name.subarray(0, NAME_BYTES_MAX));
  block.set(encode(fields.join("")), NAME_BYTES_MAX);
  block.set(encode("ustar  "), 257);
  block.set(encode(`${octal(block.reduce((sum, byte) => sum + byte), 6)}\0`), 148);
  return block;
}
