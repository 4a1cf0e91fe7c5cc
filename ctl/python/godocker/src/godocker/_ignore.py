"""The rules of `.gitignore` and `.goignore`.

A rule matches a path itself, and not what is below it as in the package pathspec. Otherwise
`!data/` would also bring back the files in it that other rules leave out.
"""

import logging
import re
from dataclasses import dataclass
from pathlib import Path

from .errors import InputError

# The stronger one is last.
RULE_FILES = (".gitignore", ".goignore")
TEXT_BYTES_MAX = 4 << 20
TOKEN = re.compile(r"(?<![^/])\*\*(?:/|$)|\*+|\\.|\[[!^]?\]?(?:\[:\w+:\]|[^\]])*\]|\{[^{}]*\}|.")
CLASSES = {
    "alnum": "a-zA-Z0-9",
    "alpha": "a-zA-Z",
    "digit": "0-9",
    "lower": "a-z",
    "upper": "A-Z",
    "xdigit": "0-9a-fA-F",
    "blank": " \t",
    "space": " \t-\r",
    "punct": "!-/:-@[-`{-~",
}

log = logging.getLogger("godocker")


@dataclass(frozen=True)
class Rule:
    """A line of the file with the name `source`. `pattern` is for absolute paths."""

    source: str
    pattern: re.Pattern[str]
    ignores: bool
    only_directories: bool


def last_match(rules: list[Rule], path: Path, is_directory: bool) -> Rule | None:
    """Returns the rule that decides about a path."""
    text = path.as_posix()
    for rule in reversed(rules):
        if (is_directory or not rule.only_directories) and rule.pattern.fullmatch(text):
            return rule
    return None


def outer_rules(top: Path) -> list[Rule]:
    """Returns the rules above a folder, up to its repository or else to the current directory.

    There are none if they ignore the folder itself, which the user has named.
    """
    repositories = (path for path in (top, *top.parents) if (path / ".git").exists())
    root = next(repositories, Path.cwd().resolve())
    parents = [path for path in reversed(top.parents) if path.is_relative_to(root)]
    rules = [rule for parent in parents for rule in rules_of(parent)]
    # A rule such as `data/*` ignores the folder too, whatever is in it.
    any_file = top / "\x01"
    for path in (any_file, *any_file.parents):
        if rule := last_match(rules, path, path != any_file):
            return [] if rule.ignores else rules
    return rules


def rules_of(directory: Path) -> list[Rule]:
    """Reads the rules of one directory."""
    rules = []
    for file in filter(Path.is_file, map(directory.joinpath, RULE_FILES)):
        for line in read_text(file, "replace").splitlines():
            if line.strip() and not line.startswith("#"):
                try:
                    rules.append(_parse(file, line if line.endswith("\\ ") else line.rstrip()))
                except re.error as error:
                    message = f"{file}: the rule {line!r} is invalid: {error.msg}"
                    # Git may understand its own rules.
                    if file.name != ".gitignore":
                        raise InputError(f"{message}: correct or remove it") from error
                    log.warning("%s", message)
    return rules


def read_text(path: Path, errors: str = "strict") -> str:
    """Reads a small file in UTF-8, or in the UTF-16 that PowerShell writes."""
    with path.open("rb") as file:
        content = file.read(TEXT_BYTES_MAX + 1)
    if len(content) > TEXT_BYTES_MAX:
        raise InputError(f"{path} has more than {TEXT_BYTES_MAX} bytes: shorten it")
    is_wide = content.startswith((b"\xff\xfe", b"\xfe\xff"))
    try:
        return content.decode("utf-16" if is_wide else "utf-8-sig", errors)
    except UnicodeError as error:
        raise InputError(f"{path} is not text: save it as UTF-8") from error


def _parse(file: Path, line: str) -> Rule:
    glob = line.removeprefix("!").removesuffix("/")
    glob = glob.removeprefix("/") if "/" in glob else f"**/{glob}"
    directory = re.escape(file.parent.as_posix().removesuffix("/"))
    pattern = re.compile(f"{directory}/{TOKEN.sub(_translate, glob)}", re.DOTALL)
    return Rule(file.name, pattern, not line.startswith("!"), line.endswith("/"))


def _translate(token: re.Match[str]) -> str:
    match list(token[0]):
        case ["*", "*", "/"]:
            return "(?:.*/)?"
        case ["*", "*"] if token.string[token.start() - 1 :] == "/**" or token.string == "**":
            return ".+"
        case ["*", *_]:
            return "[^/]*"
        case ["?"]:
            return "[^/]"
        case ["[", "!" | "^", *members, "]"]:
            return f"(?!/)[^{_class_members(members)}]"
        case ["[", *members, "]"]:
            return f"[{_class_members(members)}]"
        case ["{", *_, "}"]:
            choices = (TOKEN.sub(_translate, choice) for choice in token[0][1:-1].split(","))
            return f"(?:{'|'.join(choices)})"
    return re.escape(token[0][-1])


def _class_members(members: list[str]) -> str:
    text = re.sub(r"\[:(\w+):\]", lambda name: CLASSES.get(name[1], ""), "".join(members))
    return "".join(member if member == "-" else re.escape(member) for member in text)
