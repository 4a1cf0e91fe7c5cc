"""Writes file records to a local folder, in the layout of goctl.

The names come from a job, so nothing is written through a link, and no link is created that leads
out of its folder. A file gets its name once it is complete.
"""

import errno
import os
import re
import uuid
from contextlib import suppress
from itertools import dropwhile
from pathlib import Path
from typing import BinaryIO, NamedTuple

from ._folder import is_link
from ._records import Record
from .errors import Missing

SAMPLE_CHARS_MAX = 50
# Uploads and some file systems round times.
TIME_TOLERANCE_SECONDS = 2
# Names that mean a drive, a stream, another name or a device on Windows.
WINDOWS_SPECIAL = re.compile(
    r"[\\:]|[. ]$|^(CON|CONIN\$|CONOUT\$|PRN|AUX|NUL|(COM|LPT)[\d¹²³]) *(\.|$)", re.IGNORECASE
)
CHANGED = "it has changed during the download"


class Unfinished(NamedTuple):
    """A file under a temporary name, with its final path and its first record."""

    file: BinaryIO
    path: Path
    first: Record


class Writer:
    """Writes the records below `source` to `target`. Call `close` at the end.

    Attributes:
        missing: what was not delivered; a resumed stream can report the same again
        unsuccessful: the tasks that have delivered files, and did not succeed
    """

    def __init__(self, source: str, target: Path, *, labels_tasks: bool, force: bool) -> None:
        self.missing: list[Missing] = []
        self.unsuccessful: list[int] = []
        self._has_files = False
        # The paths of this download, and the folder with the entries of tasks.
        self._paths: set[Path] = set()
        self._top = target
        self._source = _components(source)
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

    def write(self, record: Record) -> None:
        """Handles the next record. Raises `OSError` only if the disk is full."""
        self._has_files |= record.kind in ("file", "link")
        try:
            match record.kind:
                case "task":
                    self._begin_task(record)
                case "file":
                    self._section(record)
                case "directory":
                    self._create_directory(*self._place(record))
                case "link":
                    self._link(record)
                case "absent" if self._task.job and self._label:
                    # `close` names it.
                    pass
                case _:
                    self._fail(record)
        except OSError as error:
            if error.errno in (errno.ENOSPC, errno.EDQUOT):
                raise
            self._fail(record._replace(message=error.strerror or str(error)))

    def close(self) -> None:
        """Ends the current task."""
        self._abandon()
        task, self._task = self._task, Record("task")
        if task.job and task.task is not None and self._label:
            if self._has_files:
                self.unsuccessful.append(task.task)
            else:
                self.missing.append(Missing(task.task, "", "it did not succeed, and has no result"))
        self._has_files = False

    def leftovers(self) -> list[Path]:
        """Returns the files that look like results of tasks, and are not of this download."""
        entries = self._top.glob("[0-9]*") if self._label else ()
        paths = (path for entry in entries for path in (entry, *entry.rglob("*")))
        return sorted(path for path in paths if path not in self._paths and not path.is_dir())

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

    def _begin_task(self, record: Record) -> None:
        self.close()
        self._task = record
        if self._labels_tasks and record.task is not None:
            sample = "_".join(re.findall(r"[\w.+-]+", record.entry or ""))
            self._label = f"{record.task:d}_{sample[:SAMPLE_CHARS_MAX]}".rstrip("_.")
        if record.attempt is None and not record.job:
            self.missing.append(Missing(record.task, "", "it has not started"))

    def _section(self, record: Record) -> None:
        if record.offset == 0:
            self._abandon()
            self._skipped = None
            self._open = self._create(record)
        if record.path == self._skipped:
            return
        if not self._open:
            raise OSError(CHANGED)
        file, path, first = self._open
        expected = (first.path, first.size_bytes, first.modified_ms, file.tell())
        if (record.path, record.size_bytes, record.modified_ms, record.offset) != expected:
            raise OSError(CHANGED)
        file.write(record.content)
        if file.tell() >= record.size_bytes:
            file.close()
            # Some file systems do not let users set times.
            with suppress(OSError, OverflowError):
                os.utime(file.name, ns=(record.modified_ms * 10**6,) * 2)
            os.replace(file.name, path)
            self._open = None

    def _create(self, record: Record) -> Unfinished:
        path = self._place_in_directory(record)
        if os.path.lexists(path):
            if not (path.is_symlink() or path.is_file()):
                raise OSError("it exists here, and is not a file")
            lead = path.lstat().st_mtime - record.modified_ms / 1000
            if lead > TIME_TOLERANCE_SECONDS and not self._force:
                raise OSError("the file here is newer, and was kept; force=True replaces it")

        mode = record.mode | 0o600

        def opener(name: str, flags: int) -> int:
            return os.open(name, flags, (0o777 if record.executable else 0o666) & mode)

        temporary = path.with_name(f".godocker-{uuid.uuid4().hex}.part")
        return Unfinished(open(temporary, "xb", opener=opener), path, record)

    def _link(self, record: Record) -> None:
        parts = _components(record.target)
        # `..` after a name could leave the folder through another link.
        names = list(dropwhile(lambda part: part == "..", parts))
        is_above = len(parts) - len(names) >= len(self._relative(record))
        if is_above or record.target.startswith("/") or not all(map(_is_name, names)):
            raise OSError(f"this link leads out of the folder, to {record.target}")
        path = self._place_in_directory(record)
        if path.is_symlink():
            path.unlink()
        path.symlink_to(Path(*parts))

    def _relative(self, record: Record) -> list[str]:
        parts = _components(record.path)
        below = parts[len(self._source) :]
        if parts != self._source + below or not all(map(_is_name, below)):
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
        self._create_directory(top if below else top.parent, below[:-1])
        self._top = top
        self._paths.add(top.joinpath(*below))
        return top.joinpath(*below)

    def _create_directory(self, path: Path, below: list[str]) -> None:
        if self._checked == path.joinpath(*below):
            return
        for name in below:
            path /= name
            if os.path.lexists(path) and is_link(path.lstat()):
                raise OSError(f"{path} is a link here")
        path.mkdir(parents=True, exist_ok=True)
        self._checked = path


def _components(path: str) -> list[str]:
    r"""Splits a path of the API, and decodes its `\xNN`. Windows gets `%NN` instead."""
    if os.name == "nt":
        path = path.replace("\\x", "%")
    else:
        escape = rb"\\x([0-9a-fA-F]{2})"
        path = os.fsdecode(re.sub(escape, lambda byte: bytes([int(byte[1], 16)]), path.encode()))
    return [part for part in path.split("/") if part not in ("", ".")]


def _is_name(part: str) -> bool:
    is_special = os.name == "nt" and WINDOWS_SPECIAL.search(part)
    return part != ".." and "\0" not in part and not is_special
