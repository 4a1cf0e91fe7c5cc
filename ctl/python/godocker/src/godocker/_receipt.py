"""Receipts: which task has written each downloaded file, in the format of `ctl/src/receipt.rs`.

The receipt of `out` is `.goctl-results/out.jsonl` beside it. Each line is a job, a task of the job
before it, or a file of the task before it. A line is appended before its file gets its name, so an
interrupted download leaves no unknown file. The last line for a path counts.
"""

import hashlib
import json
import os
import stat
import sys
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, BinaryIO, TypeVar

from ._names import components, create_directory, escape, is_name, temporary_beside
from ._write_errors import check_writes

if sys.platform == "win32":
    import msvcrt
else:
    import fcntl

# The directory with the receipts, and with the files that were moved aside.
DIRECTORY = ".goctl-results"
# The name of the receipt for a download to `.`, which has no name of its own.
WHOLE_DIRECTORY = "_all"
# Bytes of the name of a download in that of its receipt.
NAME_BYTES_MAX = 200
# The attributes of entries that are no fields of their lines.
UNWRITTEN = ("job", "task", "unknown")
# `isinstance` takes no type with parameters.
CONTAINERS: dict[object, type] = {list[str]: list, dict[str, str]: dict}


@dataclass(kw_only=True)
class Entry:
    """A line. `unknown` has the fields that only another release knows, which are preserved."""

    unknown: dict[str, Any] = field(default_factory=dict)


@dataclass
class JobEntry(Entry):
    """A job, without its variables, arguments and script text, which may be secret."""

    id: int = 0
    name: str = ""
    owner: str = ""
    submitted_at: str = ""
    # The downloaded path in its directory.
    path: str = ""
    rerun_of: int | None = None
    repairs: int | None = None
    corrects: int | None = None
    sheet: str | None = None
    script: str | None = None
    program_sha256: str = ""
    image: str | None = None
    uploads: list[str] = field(default_factory=list)
    environment: str | None = None
    packages: list[str] = field(default_factory=list)
    results_of: list[str] = field(default_factory=list)
    inputs: list[str] = field(default_factory=list)
    volumes: list[str] = field(default_factory=list)
    kept_on: str | None = None
    was_edited: bool = False
    # What the download has said about outdated results.
    warnings: list[str] = field(default_factory=list)


@dataclass
class TaskEntry(Entry):
    """A task of a job."""

    job: JobEntry
    index: int | None = None
    attempt: int | None = None
    # The name of its entry in the folder of an array.
    label: str | None = None
    sample: str | None = None
    sample_is_unique: bool = False
    row_digest: str | None = None
    # Its values in the columns that the inputs of the job name. Others may be secret.
    row: dict[str, str] = field(default_factory=dict)
    state: str = ""
    image_digest: str | None = None
    inherited_from: str | None = None


@dataclass
class FileEntry(Entry):
    """A file, a link, or the directory of a task."""

    task: TaskEntry
    size_bytes: int = 0
    modified_ms: int = 0
    # Of the content, or of the target of a link. A directory has none.
    sha256: str | None = None
    # A file of the user was here before, which jobs may need as an input.
    replaces_own: bool = False
    # The earlier job or task that has written it, if its task has only passed it on.
    written_by: str | None = None
    # Relative to the parent of DIRECTORY, and escaped as in the API.
    path: str = ""

    def is_unchanged(self, path: Path) -> bool:
        """Returns whether the file is as it was downloaded. Trusts an equal size and time."""
        try:
            now = path.lstat()
        except OSError:
            return False
        if self.sha256 is None:
            return stat.S_ISDIR(now.st_mode)
        if stat.S_ISREG(now.st_mode):
            if now.st_size != self.size_bytes:
                return False
            if now.st_mtime_ns == self.modified_ms * 10**6:
                return True
        return sha256_of(path) == self.sha256


AnyEntry = TypeVar("AnyEntry", bound=Entry)


class BusyError(Exception):
    """Another download to the same place is running."""


class Receipt:
    """The locked receipt of a download that is running. Call `close` at the end.

    Attributes:
        base: the parent of DIRECTORY
        files: the entries whose files exist, by their local paths
    """

    def __init__(self, target: Path) -> None:
        has_name = target.name not in ("", "..")
        self.base = target.parent if has_name else target
        name = os.fsencode(target.name).decode(errors="replace") if has_name else WHOLE_DIRECTORY
        name = name.encode()[:NAME_BYTES_MAX].decode(errors="ignore")
        self._path = create_directory(self.base, DIRECTORY) / f"{name}.jsonl"
        with ExitStack() as stack:
            _lock(stack.enter_context(_open(self._path.with_suffix(".lock"))))
            file = stack.enter_context(_open(self._path))
            entries = _read(self.base, file).items()
            self.files = {path: entry for path, entry in entries if os.path.lexists(path)}
            # Ends a line that a full disk has cut.
            file.write(b"\n")
            self._journal = _Journal(file)
            self._open_files = stack.pop_all()

    def add(self, path: Path, entry: FileEntry) -> None:
        """Records the file that is about to appear at `path`."""
        entry.path = escape(path.relative_to(self.base))
        self._journal.write(entry)
        self._journal.file.flush()
        self.files[path] = entry

    def close(self) -> None:
        """Writes the receipt again with only the current files, and unlocks it."""
        temporary = temporary_beside(self._path)
        with self._open_files as stack:
            stack.callback(temporary.unlink, missing_ok=True)
            self._journal.file.close()
            with temporary.open("xb") as file:
                journal = _Journal(file)
                for entry in sorted(self.files.values(), key=_task_order):
                    journal.write(entry)
                check_writes(file)
            temporary.replace(self._path)


class _Journal:
    """Writes files, each after its job and its task unless they are those of the last one."""

    def __init__(self, file: BinaryIO) -> None:
        self.file = file
        self._task: TaskEntry | None = None

    def write(self, entry: FileEntry) -> None:
        if self._task is not entry.task:
            if not self._task or self._task.job != entry.task.job:
                self._write_line("job", entry.task.job)
            self._write_line("task", entry.task)
            self._task = entry.task
        self._write_line("file", entry)

    def _write_line(self, kind: str, entry: Entry) -> None:
        fields = {name: value for name, value in vars(entry).items() if name not in UNWRITTEN}
        line = json.dumps({kind: fields | entry.unknown}, separators=(",", ":"))
        self.file.write(f"{line}\n".encode())


def sha256_of(path: Path) -> str | None:
    """Returns the digest of a file or of the target of a link, if it can be read."""
    try:
        if path.is_symlink():
            return hashlib.sha256(os.fsencode(os.readlink(path))).hexdigest()
        if not path.is_file():
            return None
        with path.open("rb") as file:
            return hashlib.file_digest(file, "sha256").hexdigest()
    except OSError:
        return None


def _task_order(entry: FileEntry) -> tuple[int, int]:
    return entry.task.job.id, entry.task.index or 0


def _open(path: Path) -> BinaryIO:
    def opener(name: str, flags: int) -> int:
        return os.open(name, flags | getattr(os, "O_NOFOLLOW", 0), 0o666)

    return open(path, "a+b", opener=opener)


def _lock(file: BinaryIO) -> None:
    """Does not wait, because the other download may belong to the same event loop."""
    try:
        if sys.platform == "win32":
            msvcrt.locking(file.fileno(), msvcrt.LK_NBLCK, 1)
        else:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        # Other errors come from network file systems that have no locks.
        if isinstance(error, PermissionError if os.name == "nt" else BlockingIOError):
            raise BusyError from error


def results_in(base: Path) -> set[Path]:
    """Returns the unchanged downloaded files that the receipts in a directory know."""
    results: set[Path] = set()
    with suppress(OSError):
        for receipt in (base / DIRECTORY).glob("*.jsonl"):
            with receipt.open("rb") as file:
                files = _read(base, file).items()
            results.update(path for path, one in files if one.sha256 and one.is_unchanged(path))
    return results


def _read(base: Path, file: BinaryIO) -> dict[Path, FileEntry]:
    """After a damaged line, files are unknown until the next job."""
    files = {}
    job: JobEntry | None = None
    task: TaskEntry | None = None
    file.seek(0)
    for line in file:
        try:
            match json.loads(line):
                case {"job": dict(fields)}:
                    job, task = _fill(JobEntry(), fields), None
                case {"task": dict(fields)} if job:
                    task = _fill(TaskEntry(job), fields)
                case {"file": dict(fields)} if task:
                    entry = _fill(FileEntry(task), fields)
                    parts = components(entry.path)
                    if parts and all(map(is_name, parts)) and not entry.path.startswith("/"):
                        files[base.joinpath(*parts)] = entry
                case _:
                    job = task = None
        except ValueError:
            job = task = None
    return files


def _fill(entry: AnyEntry, fields: dict[str, Any]) -> AnyEntry:
    types = type(entry).__annotations__
    for name, value in fields.items():
        if name in UNWRITTEN or name not in types:
            entry.unknown[name] = value
        elif isinstance(value, CONTAINERS.get(types[name]) or types[name]):
            setattr(entry, name, value)
        else:
            raise ValueError(f"{name} has a wrong type")
    return entry
