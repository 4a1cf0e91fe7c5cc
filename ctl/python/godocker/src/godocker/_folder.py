"""Lists the local files that are sent, and those that are left out, by the rules of goctl."""

import logging
import os
import stat
from collections import Counter, defaultdict
from dataclasses import dataclass
from pathlib import Path

from ._ignore import Rule, last_match, outer_rules, rules_of
from .errors import InputError

# What version control, editors and interpreters keep for themselves.
TOOL_FILES = ".git .hg .svn .pixi __pycache__ .ipynb_checkpoints .Rproj.user .DS_Store".split()
# A directory with one of these is an environment of Python or conda, which works only in place.
ENVIRONMENT_MARKERS = ("pyvenv.cfg", "conda-meta")
ITEMS_MAX = 2_000_000
DEPTH_MAX = 120
# Paths that one message names.
NAMED_MAX = 8
# The reparse tag of a junction, which is a link to a directory on Windows.
JUNCTION = 0xA0000003

log = logging.getLogger("godocker")


@dataclass(frozen=True, slots=True)
class File:
    """A file as it was when it was listed."""

    path: str
    size: int
    modified_ns: int
    mode: int


@dataclass(frozen=True)
class Link:
    """A link with a relative target inside the folder."""

    target: str


@dataclass(frozen=True)
class Directory:
    """A directory, without its entries."""


Item = File | Link | Directory
# The components of a path in the job.
Name = tuple[str, ...]


class Folder:
    """What is sent of some paths. A path that is named is never left out, and may be a link."""

    def __init__(self, paths: list[Path]) -> None:
        self.items: dict[Name, Item] = {}
        self.label = ", ".join(map(_own_name, paths)).encode(errors="replace").decode()
        self._named = set(map(_name_in_job, paths))
        self._omitted: dict[str, list[Name]] = defaultdict(list)
        for path in paths:
            status = path.stat()
            if not (path.is_file() or path.is_dir()):
                raise InputError(f"uploads: {path} is neither a file nor a folder")
            self._top = path.resolve()
            self._visit(self._top, _name_in_job(path), status, outer_rules(self._top))
        self.size = sum(item.size for item in self.items.values() if isinstance(item, File))
        for reason, names in self._omitted.items():
            shown = ", ".join(map("/".join, sorted(names, key=len)[:NAMED_MAX]))
            more = f", and {len(names) - NAMED_MAX} more" if len(names) > NAMED_MAX else ""
            log.info("left out %s: %s%s", reason, shown, more)

    def remedy(self) -> str:
        """Says how to send less, with the largest entries of the first level that has several."""
        for depth in range(1, DEPTH_MAX):
            sizes = Counter[str]()
            for name, item in self.items.items():
                if isinstance(item, File):
                    sizes["/".join(name[:depth])] += item.size
            if len(sizes) > 1:
                break
        largest = ", ".join(f"{name} ({size:,} bytes)" for name, size in sizes.most_common(3))
        return f"the largest parts are {largest}: name them in .goignore, or put them into a volume"

    def _visit(self, path: Path, name: Name, status: os.stat_result, rules: list[Rule]) -> None:
        if is_link(status):
            self._link(path, name)
        elif stat.S_ISDIR(status.st_mode):
            self._directory(path, name, rules + rules_of(path))
        elif stat.S_ISREG(status.st_mode):
            # Windows does not say which files are programs.
            mode = 0o755 if os.name == "nt" else status.st_mode & 0o755 | 0o600
            self._add(name, File(str(path), status.st_size, status.st_mtime_ns, mode))
        else:
            self._omitted["as pipes, sockets or devices"].append(name)

    def _directory(self, directory: Path, parent: Name, rules: list[Rule]) -> None:
        if parent:
            self._add(parent, Directory())
        for path in directory.iterdir():
            name = (*parent, path.name)
            status = path.lstat()
            reason = _reason_to_omit(path, stat.S_ISDIR(status.st_mode), rules)
            if name in self._named and (reason or is_link(status)):
                continue
            if reason:
                self._omitted[reason].append(name)
            else:
                self._visit(path, name, status, rules)

    def _link(self, path: Path, name: Name) -> None:
        if not os.path.exists(path):
            self._omitted["as broken links"].append(name)
            return
        target = path.resolve()
        if not target.is_relative_to(self._top):
            raise InputError(
                f"uploads: the link {'/'.join(name)} leads out of the folder, to {target}: "
                "add the link to uploads to send its target, or name it in .goignore"
            )
        self._add(name, Link(Path(os.path.relpath(target, path.parent)).as_posix()))

    def _add(self, name: Name, item: Item) -> None:
        if len(self.items) == ITEMS_MAX or len(name) > DEPTH_MAX:
            raise InputError(
                f"uploads: {'/'.join(name)}: more than {ITEMS_MAX} files or {DEPTH_MAX} levels: "
                "send less, or an archive of it"
            )
        if self.items.setdefault(name, item) != item:
            raise InputError(
                f"uploads: two files would have the name {'/'.join(name)}: "
                "rename one, or upload a folder that has both"
            )


def is_link(status: os.stat_result) -> bool:
    """Returns whether a result of `lstat` is that of a symbolic link or a junction."""
    return stat.S_ISLNK(status.st_mode) or getattr(status, "st_reparse_tag", 0) == JUNCTION


def _reason_to_omit(path: Path, is_directory: bool, rules: list[Rule]) -> str | None:
    rule = last_match(rules, path, is_directory)
    if rule and rule.ignores:
        return f"by {rule.source}"
    if rule and rule.source == ".goignore":
        return None
    if path.name in TOOL_FILES:
        return "as files of local tools"
    if is_directory and (path / ".goctl-download").exists():
        return "as earlier downloads"
    if is_directory and any((path / marker).exists() for marker in ENVIRONMENT_MARKERS):
        return "as local environments"
    return None


def _name_in_job(path: Path) -> Name:
    """A path below the current directory keeps its place. Any other gets its last component."""
    current = Path.cwd()
    if ".." not in path.parts and path.absolute().is_relative_to(current):
        return path.absolute().relative_to(current).parts
    resolved = Path(os.path.realpath(path))
    if resolved.is_relative_to(current.resolve()):
        return resolved.relative_to(current.resolve()).parts
    return Path(_own_name(path)).parts


def _own_name(path: Path) -> str:
    return path.resolve().name if path.name in ("", "..") else path.name
