// The files that are dropped onto a page, with their paths in the dropped folders.

/** The items of a drop can be read only during its event, so that comes before any `await`. */
export async function droppedFiles({ items }) {
  const tops = [...items]
    .filter(({ kind }) => kind === "file")
    .map((item) => ({ entry: item.webkitGetAsEntry(), file: item.getAsFile() }));
  const found = [];
  for (const { entry, file } of tops) {
    if (entry?.isDirectory) await collect(entry, found);
    else found.push({ path: file.name, file });
  }
  return found;
}

async function collect(entry, found) {
  const path = entry.fullPath.slice(1);
  const call = (object, method) =>
    new Promise((resolve, reject) => {
      const fail = () => reject(new Error(`${path} cannot be read. Check its permissions.`));
      object[method](resolve, fail);
    });
  if (entry.isFile) return found.push({ path, file: await call(entry, "file") });
  const reader = entry.createReader();
  for (let children; (children = await call(reader, "readEntries")).length > 0; ) {
    for (const child of children) await collect(child, found);
  }
}
