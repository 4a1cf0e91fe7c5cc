// Selects the files of a folder that are uploaded, as `goctl submit --upload` does without Git.

import { Refusal } from "./upload.js";

const RULE_FILES = [".gitignore", ".goignore"];
/** What version control, editors and interpreters keep for themselves. */
const TOOL_FILES = [
  ".git", ".hg", ".svn", ".pixi", "__pycache__", ".ipynb_checkpoints", ".Rproj.user", ".DS_Store",
];
/** Has the receipts of downloads, and the results that they have moved aside. No rule brings it back. */
const RECEIPTS = ".goctl-results/";
/** Captures the directory of downloaded results, or of an environment, which works only in place. */
const ENVIRONMENT = /^(.+\/)(?:pyvenv\.cfg$|\.goctl-download$|conda-meta\/)/;
const TOKENS = /(?<=^|\/)\*\*(?:\/|$)|\*+|\[(?:\[:\w+:\]|[^\]])+\]|\{[^{}]*\}|\\?./gs;
const CLASSES = {
  alnum: "a-zA-Z0-9",
  alpha: "a-zA-Z",
  digit: "0-9",
  lower: "a-z",
  upper: "A-Z",
  xdigit: "0-9a-fA-F",
  blank: " \t",
  space: " \t-\r",
  punct: "!-/:-@[-`{-~",
};

/** Returns the `{ path, file }` to upload, and the paths that are left out. */
export async function select(files) {
  const all = new Map(files.map((file) => [file.webkitRelativePath.replace(/^[^/]*\//, ""), file]));
  const environments = new Set([...all.keys()].map((path) => path.match(ENVIRONMENT)?.[1]));
  const rulesByDirectory = new Map();

  async function rulesOf(directory, inherited) {
    if (!rulesByDirectory.has(directory)) {
      const own = [];
      for (const name of RULE_FILES) {
        const lines = (await decode(all.get(directory + name))).replaceAll("\ufeff", "").split(/\r\n?|\n/);
        for (const rule of lines.flatMap((line) => parse(directory, name, line))) {
          own.push({ ...rule, isFinal: name === ".goignore" || !rule.isNegated });
        }
      }
      rulesByDirectory.set(directory, [...inherited, ...own]);
    }
    return rulesByDirectory.get(directory);
  }

  /** The outermost part of a path that is left out. Directories end in a slash. */
  async function ignoredPart(path) {
    let part = "";
    let rules = [];
    for (const name of path.split(/(?<=\/)/)) {
      rules = await rulesOf(part, rules);
      part += name;
      if (name === RECEIPTS) return part;
      const rule = rules.findLast(({ pattern, offset }) => pattern.test(part.slice(offset)));
      const isOfTool = TOOL_FILES.includes(name.replace("/", "")) || environments.has(part);
      if (rule?.isFinal ? !rule.isNegated : isOfTool) return part;
    }
  }

  const entries = [];
  const leftOut = new Set();
  for (const [path, file] of all) {
    const part = await ignoredPart(path);
    if (part) leftOut.add(part);
    else entries.push({ path, file });
  }
  return { entries, leftOut: [...leftOut].sort() };
}

/** The text of a file, if there is one. PowerShell writes UTF-16. */
async function decode(file) {
  const bytes = new Uint8Array(file ? await file.arrayBuffer() : 0);
  return new TextDecoder({ 0xff: "utf-16le", 0xfe: "utf-16be" }[bytes[0]]).decode(bytes);
}

/** The rule in a line of a `.gitignore`, as a list of one or none. */
function parse(directory, name, line) {
  const [, negation, glob, slash] = line.match(/^(!?)(.*?)(\/?)(?:(?<!\\) +)?$/s);
  if (glob === "" || line.startsWith("#")) return [];
  const start = glob.includes("/") ? "^" : "(?:^|/)";
  try {
    const source = glob.replace(/^\//, "").replace(TOKENS, translate);
    const pattern = new RegExp(`${start}${source}(?<!/)${slash || "/?"}$`);
    return [{ pattern, offset: directory.length, isNegated: negation !== "" }];
  } catch {
    // Git skips a malformed pattern too.
    if (name === ".gitignore") return [];
    throw new Refusal(`${directory}${name} has the invalid rule ${line}. Correct or remove that rule.`);
  }
}

function translate(token, offset, whole) {
  if (token === "\\" || token === "{") throw new SyntaxError("nothing completes it");
  if (token === "**/") return "(?:.*/)?";
  if (token === "**" && whole.slice(offset - 1) === "/**") return ".+";
  if (token.startsWith("*")) return "[^/]*";
  if (token === "?") return "[^/]";
  if (token.length <= 2) return token.at(-1).replace(/\W/, "\\$&");
  if (token.startsWith("[")) {
    return token.replace(/\[:(\w+):\]/g, (_, name) => CLASSES[name] ?? "").replace(/^\[!/, "[^");
  }
  const choices = token.slice(1, -1).split(",");
  return `(?:${choices.map((choice) => choice.replace(TOKENS, translate)).join("|")})`;
}
