"""Writes file records to a local folder, in the layout of goctl.

The names come from a job, so nothing is written through a link, and no link is created that leads
out of its folder. A file gets its name once it is complete.
"""

import errno
import hashlib
import logging
import os
import re
from contextlib import suppress
from dataclasses import dataclass, field, replace
from itertools import dropwhile
from pathlib import Path
from typing import BinaryIO, NamedTuple

from ._earlier import Earlier
from ._marker import MARKER, MIXED_MARKER, Target
from ._names import Spellings, components, create_directory, is_name, is_temporary, temporary_beside
from ._receipt import DIRECTORY, TaskEntry
from ._records import Record
from ._write_errors import check_writes
from .errors import Missing

SAMPLE_CHARS_MAX = 50
# Uploads and some file systems round times.
TIME_TOLERANCE_SECONDS = 2
# Zeros that a download turns into a hole.
HOLE = bytes(16 << 10)
CHANGED = "it has changed during the download"
EDITED = "it was changed here, and was kept although it is superseded: move it out of the folder"
SCRIPT = "work/cmd.sh"

log = logging.getLogger("godocker")


class Unfinished(NamedTuple):
    """A file under a temporary name, with its final path and its first record."""

    file: BinaryIO
    path: Path
    first: Record
    hash: "hashlib._Hash"


@dataclass
class Delivery:
    """What has arrived of one task."""

    has_results: bool = False
    has_inputs: bool = False
    has_directory: bool = False
    # A file could not be written here, so the older result of the task stays.
    has_refused: bool = False
    # The times that its directories get after their contents.
    modified_ms: dict[Path, int] = field(default_factory=dict)


class Writer:
    """Writes the records below `source` to `target`. Call `close` also after an error.

    Attributes:
        missing: what was not delivered; a resumed stream can report the same again
        unsuccessful: the tasks that have delivered files, and have not succeeded
        inputs: the delivered files that their tasks have got and not written
        special: the pipes, sockets and devices, which are left out
    """

    def __init__(
        self, source: str, target: Path, earlier: Earlier | None, *, labels_tasks: bool, force: bool
    ) -> None:
        """`earlier` is None if no receipt can be written."""
        self.missing: list[Missing] = []
        self.unsuccessful: list[Record] = []
        self.inputs: list[Path] = []
        self.special: list[str] = []
        self._has_refused = False
        self._earlier = earlier
        self._delivery = Delivery()
        self._has_delivered = False
        self._paths = earlier.paths if earlier else Spellings()
        # The folders that the download fills, as they were before. None stands for no marker.
        self._folders: dict[Path, Target | None] = {}
        # The folder with the entries of tasks.
        self._top = target
        self._source = components(source)
        self._target = target
        self._labels_tasks = labels_tasks
        self._force = force
        self._task = Record("task")
        self._label = ""
        self._open: Unfinished | None = None
        # The last directory that was created, or found to be no link.
        self._checked: Path | None = None
        # The file whose further sections are not written.
        self._skipped: str | None = None

    def begin_task(self, record: Record, entry: TaskEntry) -> None:
        """Ends the current task, and begins the next."""
        self._end_task()
        self._task = record
        if self._labels_tasks and record.task is not None:
            sample = "_".join(re.findall(r"[\w.+-]+", record.entry or ""))
            self._label = f"{record.task:d}_{sample[:SAMPLE_CHARS_MAX]}".rstrip("_.")
            if record.name:
                self._label = (
                    "_".join(re.findall(r"[\w.+-]+", record.name)).strip(".") or self._label
                )
        if record.attempt is None and not record.job:
            self.missing.append(Missing(record.task, "", "it has not started"))
        if self._earlier:
            self._earlier.begin_task(replace(entry, label=self._label or None))

    def write(self, record: Record) -> None:
        """Handles the next record of a task. Raises `OSError` only if the disk is full."""
        try:
            match record.kind:
                case "file" | "directory" | "link" if self._is_bookkeeping(record):
                    pass
                case "file":
                    self._section(record)
                case "directory":
                    self._directory(record)
                case "link":
                    self._link(record)
                case "absent" if self._task.job and self._label:
                    # `_end_task` names it.
                    pass
                case "unavailable" if (
                    record.input and record.path == SCRIPT and self._relative(record)
                ):
                    log.warning("%s is left out; the record of the job has its script", SCRIPT)
                case "unavailable" if record.special and self._delivery.has_directory:
                    self.special.append(record.path)
                case _:
                    self._fail(record)
        except OSError as error:
            if error.errno in (errno.ENOSPC, errno.EDQUOT):
                raise
            # A link that leads out of the folder replaces nothing.
            if record.kind != "link" or isinstance(error, FileExistsError):
                self._has_refused = self._delivery.has_refused = True
            self._fail(record._replace(message=error.strerror or str(error)))

    def finish(self, *, is_whole: bool) -> None:
        """Ends a complete stream. `is_whole` says that it had all tasks of the job."""
        self._end_task()
        if not self._earlier:
            return
        try:
            if self._has_delivered and not self._has_refused:
                if is_whole:
                    self._earlier.clear_corrected()
                is_shared = self._target.name in ("", "..")
                self._earlier.clear_others(is_whole=is_whole, is_shared=is_shared)
                self._earlier.clear_unknown_copies(self._top, self.leftovers())
        except OSError as error:
            self.missing.append(Missing(None, "", f"older results cannot be moved aside: {error}"))
        self.missing += [Missing(None, str(path), EDITED) for path in sorted(self._earlier.edited)]

    def close(self) -> None:
        """Removes an unfinished file, and adds the directories of the job to the marker."""
        self._abandon()
        for folder in filter(None, self._folders.values()):
            folder.mark()
            folder.unmark_if_empty()

    def leftovers(self) -> list[Path]:
        """Returns the files that look like results of tasks, and whose origin is unknown."""
        entries = self._top.glob("[0-9]*") if self._label else ()
        paths = (path for entry in entries for path in (entry, *entry.rglob("*")))
        unknown = (path for path in paths if not (self._earlier and self._earlier.knows(path)))
        return [
            path
            for path in unknown
            if not (path in self._paths or path.is_dir() or is_temporary(path))
        ]

    def _end_task(self) -> None:
        self._abandon()
        task = self._task
        delivery, self._delivery = self._delivery, Delivery()
        if task.job and self._label and not (delivery.has_results or delivery.has_inputs):
            self.missing.append(Missing(task.task, "", "it did not succeed, and has no result"))
        elif task.state() != "succeeded":
            self.unsuccessful.append(task)
        has_delivered = delivery.has_results or delivery.has_directory
        self._has_delivered |= has_delivered
        if self._earlier and has_delivered and not delivery.has_refused:
            try:
                self._earlier.supersede()
            except OSError as error:
                reason = f"its older result cannot be moved aside: {error}"
                self.missing.append(Missing(task.task, "", reason))
        # That may have removed the directory.
        self._checked = None
        if delivery.has_results and not delivery.has_refused:
            for directory, modified_ms in delivery.modified_ms.items():
                _set_time(directory, modified_ms)

    def _is_bookkeeping(self, record: Record) -> bool:
        """A job can have a marker from an upload, and receipts of its own downloads."""
        below = self._relative(record)
        is_receipt = self._target.name in ("", "..") and below[:1] == [DIRECTORY]
        return is_receipt or below in ([MARKER], [MIXED_MARKER])

    def _record(self, path: Path, record: Record, sha256: str | None) -> None:
        if record.input:
            self.inputs.append(path)
        if self._earlier:
            self._earlier.add(path, record, sha256)

    def _directory(self, record: Record) -> None:
        top, below = self._place(record)
        self._create_directory(top, below)
        if record.modified_ms and (below or self._folders[top]):
            self._delivery.modified_ms[top.joinpath(*below)] = record.modified_ms
        if not self._relative(record):
            self._delivery.has_directory = True
            if below:
                self._record(top.joinpath(*below), record, None)

    def _abandon(self) -> None:
        """Gives up a file whose last section has not arrived."""
        if self._open:
            self._fail(self._open.first._replace(message=CHANGED))

    def _fail(self, record: Record) -> None:
        self.missing.append(record.missing(self._task))
        if record.kind == "file":
            self._skipped = record.path
        if self._open and record.path in ("", self._open.first.path):
            with suppress(OSError):
                self._open.file.close()
            Path(self._open.file.name).unlink(missing_ok=True)
            self._open = None

    def _section(self, record: Record) -> None:
        if record.offset == 0:
            self._abandon()
            self._skipped = None
            self._open = self._create(record)
        if record.path == self._skipped:
            return
        if not self._open:
            raise OSError(CHANGED)
        file, path, first, hash = self._open
        expected = (first.path, first.size_bytes, first.modified_ms, file.tell())
        if (record.path, record.size_bytes, record.modified_ms, record.offset) != expected:
            raise OSError(CHANGED)
        append_sparse(file, record.content)
        hash.update(record.content)
        if file.tell() >= record.size_bytes:
            check_writes(file)
            file.close()
            _set_time(Path(file.name), record.modified_ms)
            self._record(path, first, hash.hexdigest())
            os.replace(file.name, path)
            self._open = None

    def _create(self, record: Record) -> Unfinished:
        self._delivery.has_inputs |= record.input
        self._delivery.has_results |= not record.input
        path = self._place_in_directory(record)
        if os.path.lexists(path):
            if not (path.is_symlink() or path.is_file()):
                raise OSError("it exists here, and is not a file")
            lead = path.lstat().st_mtime - record.modified_ms / 1000
            is_protected = lead > TIME_TOLERANCE_SECONDS and not self._force
            if is_protected and not (self._earlier and self._earlier.is_outdated(path)):
                raise OSError("the file here is newer, and was kept; force=True replaces it")

        mode = record.mode | 0o600

        def opener(name: str, flags: int) -> int:
            return os.open(name, flags, (0o777 if record.executable else 0o666) & mode)

        temporary = temporary_beside(path)
        return Unfinished(open(temporary, "xb", opener=opener), path, record, hashlib.sha256())

    def _link(self, record: Record) -> None:
        self._delivery.has_results = True
        parts = components(record.target)
        # `..` after a name could leave the folder through another link.
        names = list(dropwhile(lambda part: part == "..", parts))
        is_above = len(parts) - len(names) >= len(self._relative(record))
        if is_above or record.target.startswith("/") or not all(map(is_name, names)):
            raise OSError(f"this link leads out of the folder, to {record.target}")
        path = self._place_in_directory(record)
        is_outdated = self._earlier and path.is_file() and self._earlier.is_outdated(path)
        if os.path.lexists(path) and not path.is_symlink() and not is_outdated:
            raise FileExistsError("it exists here, and is not a link")
        target = Path(*parts)
        self._record(path, record, hashlib.sha256(os.fsencode(target)).hexdigest())
        path.unlink(missing_ok=True)
        path.symlink_to(target)

    def _relative(self, record: Record) -> list[str]:
        parts = components(record.path)
        below = parts[len(self._source) :]
        if parts != self._source + below or not all(map(is_name, below)):
            raise OSError("this name is not possible here")
        return below

    def _place(self, record: Record) -> tuple[Path, list[str]]:
        """Returns the local path in two parts: what the user has chosen, and what the job has."""
        below = self._relative(record)
        if not self._label:
            return self._target, below
        name = self._source[-1] if self._source else ""
        stem, dot, extension = name.partition(".")
        if record.kind == "file" and not below and stem and dot:
            # `out.txt` of all tasks becomes `out/0_liver.txt` and so on.
            top = self._target.with_name(stem) if self._target.name == name else self._target
            return top, [f"{self._label}.{extension}"]
        return self._target, [self._label, *below]

    def _place_in_directory(self, record: Record) -> Path:
        top, below = self._place(record)
        if below:
            self._create_directory(top, below[:-1])
        else:
            create_directory(top.parent)
        self._paths.add(top.joinpath(*below))
        return top.joinpath(*below)

    def _create_directory(self, top: Path, below: list[str]) -> None:
        if self._checked == top.joinpath(*below):
            return
        self._top = top
        if top not in self._folders:
            self._create_top(top)
        for depth in range(len(below)):
            self._paths.add(top.joinpath(*below[: depth + 1]))
        self._checked = create_directory(top, *below)

    def _create_top(self, top: Path) -> None:
        """Marks it at once, so that the files of a killed download do not count as the user's."""
        folder = None if top.name in ("", "..") else Target(top)
        create_directory(top)
        self._folders[top] = folder
        if folder:
            folder.mark()


def append_sparse(file: BinaryIO, content: bytes) -> None:
    """Appends to a file, with holes in place of long runs of zeros."""
    for start in range(0, len(content), len(HOLE)):
        block = content[start : start + len(HOLE)]
        if HOLE.startswith(block):
            # `truncate` would flush too, and its error is ignored.
            file.flush()
            # Not all file systems can extend a file in this way.
            with suppress(OSError):
                file.seek(file.truncate(file.tell() + len(block)))
                continue
        file.write(block)


def _set_time(path: Path, modified_ms: int) -> None:
    # Some file systems do not let users set times.
    with suppress(OSError, OverflowError):
        os.utime(path, ns=(modified_ms * 10**6,) * 2)
