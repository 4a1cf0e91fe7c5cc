// Tells which paths of an upload a volume seems to lack, with one request for each folder.
//
// That is only a hint: a file may appear, and a volume may ignore the case of names.

import { Failure, below, listFiles } from "./volume-api.js";

export class Names {
  /** By the path of a folder, a promise of its names, or of undefined if they are not known. */
  #folders = new Map();

  /** Listing ends after `pagesMax` pages in all, since asking for each file is faster then. */
  constructor(folder, pagesMax, signal) {
    Object.assign(this, { folder, pagesMax, signal });
  }

  async seemsMissing(path) {
    const slash = path.lastIndexOf("/");
    const parent = path.slice(0, Math.max(0, slash));
    if (parent && (await this.seemsMissing(parent))) return true;
    if (!this.#folders.has(parent)) this.#folders.set(parent, this.#list(parent));
    const names = await this.#folders.get(parent);
    return names?.has(path.slice(slash + 1)) === false;
  }

  async #list(path) {
    if (this.pagesMax <= 0) return undefined;
    const names = new Set();
    try {
      for await (const page of listFiles(below(this.folder, path), this.signal)) {
        for (const { name } of page) names.add(name);
        if (--this.pagesMax <= 0) return undefined;
      }
      return names;
    } catch (error) {
      // The request for each file meets the same error, and names that file.
      if (error instanceof Failure) return undefined;
      throw error;
    }
  }
}
