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
    const name = encode(`${path}\0`);
    const seconds = Math.max(0, Math.floor(file.lastModified / 1000));
    const entry = [header(name, "0", file.size, seconds), file, padding(file.size)];
    if (name.length <= NAME_BYTES_MAX) return entry;
    const longName = header(encode("././@LongLink"), "L", name.length, 0);
    return [longName, name, padding(name.length), ...entry];
  });
  return new Blob([...blocks, new Uint8Array(2 * BLOCK_BYTES)]);
}

/** A header in the GNU format. Browsers do not reveal modes, so every file is executable. */
function header(name, type, size, seconds) {
  const octal = (number, digits) => number.toString(8).padStart(digits, "0");
  const [mode, owner, checksum] = ["0000755\0", "0000000\0", " ".repeat(8)];
  const fields = [mode, owner, owner, octal(size, 12), octal(seconds, 12), checksum, type];
  const block = new Uint8Array(BLOCK_BYTES);
  block.set(name.subarray(0, NAME_BYTES_MAX));
  block.set(encode(fields.join("")), NAME_BYTES_MAX);
  block.set(encode("ustar  "), 257);
  block.set(encode(`${octal(block.reduce((sum, byte) => sum + byte), 6)}\0`), 148);
  return block;
}
