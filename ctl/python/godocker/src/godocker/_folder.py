"""Lists the local files that are sent, and those that are left out, by the rules of goctl."""

import codecs
import logging
import os
import re
import shutil
import stat
import tempfile
from collections import Counter, defaultdict
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path

from ._git import Repository, open_repository
from ._ignore import Rule, last_match, outer_rules, rules_of
from ._marker import MARKER, own_directories
from ._names import is_link, listed
from ._receipt import DIRECTORY, results_in
from .errors import InputError

# What version control, editors and interpreters keep for themselves.
TOOL_FILES = ".git .hg .svn .pixi __pycache__ .ipynb_checkpoints .Rproj.user .DS_Store".split()
# A directory with one of these is an environment of Python or conda, which works only in place.
ENVIRONMENT_MARKERS = ("pyvenv.cfg", "conda-meta")
EARLIER_DOWNLOADS = "as earlier downloads"
# Logs and files up to this size may change while they are sent.
GROWING_BYTES_MAX = 1 << 20
LOG = re.compile(r"(?<![a-z])(logs?|err|typescript)(?![a-z])|\.out$", re.IGNORECASE)
# A larger script has an archive after its first lines.
SCRIPT_BYTES_MAX = 1 << 20
ITEMS_MAX = 2_000_000
DEPTH_MAX = 120
# Paths that one message names.
NAMED_MAX = 8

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


@dataclass(frozen=True)
class Level:
    """What decides about the entries of a directory."""

    rules: list[Rule]
    git: Repository | None = None
    # The user wants the directory although Git ignores it, and so all that is in it.
    overrides_git: bool = False


Item = File | Link | Directory
# The components of a path in the job.
Name = tuple[str, ...]


class Folder:
    """What is sent of some paths. A path that is named is never left out, and may be a link."""

    def __init__(self, paths: list[Path], places: list[Name] | None = None) -> None:
        places = places or list(map(_name_in_job, paths))
        self.items: dict[Name, Item] = {}
        # When the directories among the items were modified, unless that is not sent.
        self.directory_times_ns: dict[Name, int] = {}
        self.label = ", ".join(map(_own_name, paths)).encode(errors="replace").decode()
        self._named = set(places)
        self._omitted: dict[str, list[Name]] = defaultdict(list)
        for path, place in zip(paths, places, strict=True):
            status = path.stat()
            if not (path.is_file() or path.is_dir()):
                raise InputError(f"uploads: {path} is neither a file nor a folder")
            self._top = path.resolve()
            self._visit(self._top, place, status, Level(outer_rules(self._top)))
        self.size = sum(item.size for item in self.items.values() if isinstance(item, File))
        for reason, names in self._omitted.items():
            shown = ", ".join(map("/".join, sorted(names, key=len)[:NAMED_MAX]))
            more = f", and {len(names) - NAMED_MAX} more" if len(names) > NAMED_MAX else ""
            if reason == EARLIER_DOWNLOADS:
                # The job may be meant to read them, and no rule of the user has left them out.
                log.warning("left out %s, unless uploads names them: %s%s", reason, shown, more)
            else:
                log.info("left out %s: %s%s", reason, shown, more)
        self._warn_of_results({path.resolve() for path in paths})
        self._warn_of_windows_scripts()

    def copy_changed(self, directory: str) -> bool:
        """Replaces logs and small files that have changed by copies. Returns whether any has."""
        has_copied = False
        for name, item in self.items.items():
            if not isinstance(item, File):
                continue
            now, text = os.stat(item.path), "/".join(name)
            has_changed = (now.st_size, now.st_mtime_ns) != (item.size, item.modified_ns)
            if has_changed and (now.st_size <= GROWING_BYTES_MAX or LOG.search(text)):
                copy = shutil.copy(item.path, tempfile.mkdtemp(dir=directory))
                now = os.stat(copy)
                self.items[name] = replace(
                    item, path=copy, size=now.st_size, modified_ns=now.st_mtime_ns
                )
                log.warning("%s is being written: the job gets it as it is now", text)
                has_copied = True
        return has_copied

    def _warn_of_windows_scripts(self) -> None:
        """Names the shell scripts with CRLF or a byte order mark."""
        names = []
        for name, item in self.items.items():
            if not isinstance(item, File) or item.size > SCRIPT_BYTES_MAX:
                continue
            if name[-1].lower().endswith((".sh", ".bash")):
                text = Path(item.path).read_bytes()
                if b"\0" not in text and (b"\r\n" in text or text.startswith(codecs.BOM_UTF8)):
                    names.append("/".join(name))
        if names:
            log.warning("a shell misreads %s: save with the line endings of Unix", listed(names))

    def _warn_of_results(self, named: set[Path]) -> None:
        """Names the downloads that are sent because they lie among the user's own files."""
        sent = {Path(item.path) for item in self.items.values() if isinstance(item, File)}
        folders = {path.parent for path in sent}
        bases = {base for folder in folders for base in (folder, *folder.parents)}
        results = [
            path
            for base in bases
            for path in results_in(base) & sent
            if not any(path.is_relative_to(top) and base in top.parents for top in named)
        ]
        if results:
            log.warning(
                "earlier downloads are sent, unless .goignore has them: %s", listed(results)
            )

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

    def _visit(self, path: Path, name: Name, status: os.stat_result, level: Level) -> None:
        if is_link(status):
            self._link(path, name)
        elif stat.S_ISDIR(status.st_mode):
            self.directory_times_ns[name] = status.st_mtime_ns
            with ExitStack() as stack:
                self._directory(path, name, _enter(path, level, path == self._top, stack))
        elif stat.S_ISREG(status.st_mode):
            # Windows does not say which files are programs.
            mode = 0o755 if os.name == "nt" else status.st_mode & 0o755 | 0o600
            self._add(name, File(str(path), status.st_size, status.st_mtime_ns, mode))
        else:
            self._omitted["as pipes, sockets or devices"].append(name)

    def _directory(self, directory: Path, parent: Name, level: Level) -> None:
        if parent:
            self._add(parent, Directory())
        for path in directory.iterdir():
            if path.name == DIRECTORY:
                continue
            name = (*parent, path.name)
            status = path.lstat()
            reason = _reason_to_omit(path, stat.S_ISDIR(status.st_mode), level)
            if name in self._named and (reason or is_link(status)):
                continue
            if reason:
                self._omitted[reason].append(name)
                if stat.S_ISDIR(status.st_mode) and os.path.isfile(path / MARKER):
                    for own in own_directories(path):
                        self._add(name + own.parts, Directory())
            else:
                self._visit(path, name, status, level)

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


def _enter(directory: Path, parent: Level, is_top: bool, stack: ExitStack) -> Level:
    roots = [directory, *directory.parents] if is_top else [directory]
    root = next((root for root in roots if (root / ".git").exists()), None)
    git = open_repository(root, stack) if root else parent.git
    if not git or root == directory:
        overrides = False
    elif is_top:
        overrides = bool(git.rule(directory / "\x01"))
    else:
        rule = last_match(parent.rules, directory, True)
        is_own = rule is not None and rule.source == ".goignore"
        overrides = parent.overrides_git or (is_own and bool(git.rule(directory)))
    return Level(parent.rules + rules_of(directory), git, overrides)


def _reason_to_omit(path: Path, is_directory: bool, level: Level) -> str | None:
    rule = last_match(level.rules, path, is_directory)
    reason = f"by {rule.source}" if rule and rule.ignores else None
    if rule and rule.source == ".goignore":
        return reason
    if level.git and level.git.tracks(path):
        reason = None
    elif level.git and not level.overrides_git:
        similar, reason = reason, level.git.rule(path)
        if similar and not reason and path.name not in TOOL_FILES:
            log.warning("Git does not ignore %s, despite a similar rule: use .goignore", path)
    if reason:
        return reason
    if path.name in TOOL_FILES:
        return "as files of local tools"
    if is_directory and (path / MARKER).exists():
        return EARLIER_DOWNLOADS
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
