"""The results of earlier jobs at the place of a download: which it supersedes, and which stay.

Nothing is deleted. A file that is replaced or superseded is moved beside the receipt.
"""

import logging
import os
import re
import shutil
from collections import defaultdict
from collections.abc import Iterable
from contextlib import suppress
from enum import IntEnum
from pathlib import Path

from ._lineage import (
    Key,
    belongs_to,
    corrects,
    follows_failure,
    has_same_row,
    is_same_attempt,
    keys,
    supersedes,
)
from ._names import Spellings, create_directory, first_link, is_temporary, listed
from ._receipt import DIRECTORY, FileEntry, JobEntry, Receipt, TaskEntry, sha256_of
from ._records import Record

log = logging.getLogger("godocker")


class MoveAside(IntEnum):
    """The results of other jobs that a download moves aside. Each has those before it."""

    # Only those before a correction, and the files that it replaces.
    NONE = 0
    # Those of its samples in the same study.
    SUPERSEDED = 1
    # Those of its samples, and all if it has all tasks of its job.
    ALL_IF_WHOLE = 2
    ALL = 3

    @classmethod
    def of(cls, *, supersede: bool, move_aside: bool | None) -> "MoveAside":
        """Returns what the arguments of a download mean."""
        if move_aside:
            return cls.ALL
        if not supersede:
            return cls.NONE
        return cls.ALL_IF_WHOLE if move_aside is None else cls.SUPERSEDED


class Earlier:
    """What the download of `job` does about the entries of its receipt.

    Attributes:
        paths: the local paths of this download, also those that it has refused to replace
        edited: the superseded files that stay because the user has changed them
    """

    def __init__(self, receipt: Receipt, job: JobEntry, moves: MoveAside) -> None:
        self._task = TaskEntry(job)
        self.paths = Spellings()
        self.edited: set[Path] = set()
        self._moves = moves
        self._receipt = receipt
        self._files = receipt.files
        self._job = job
        # The superseded files that were not moved.
        self._stale: set[Path] = set()
        # The unsuccessful runs of its script of which the current task has replaced a file.
        self._failed_runs: list[TaskEntry] = []
        # What was moved aside, by the directory that has it now.
        self._moved: dict[Path, set[Path]] = defaultdict(set)
        self._by_key: dict[Key, list[Path]] = defaultdict(list)
        for path, file in self._files.items():
            for key in keys(file.task):
                self._by_key[key].append(path)

    def begin_task(self, task: TaskEntry) -> None:
        """Sets the task to which the following files belong."""
        self._task = task
        self._failed_runs.clear()

    def knows(self, path: Path) -> bool:
        """Returns whether the receipt has this path."""
        return path in self._files

    def is_outdated(self, path: Path) -> bool:
        """Returns whether a file is an unchanged result that this later job replaces."""
        old = self._files.get(path)
        if not old or not old.is_unchanged(path):
            return False
        if corrects(self._job, old.task.job):
            return True
        return old.task.job.id < self._task.job.id and self._supersedes(old.task)

    def add(self, path: Path, record: Record, sha256: str | None) -> None:
        """Records what the current task is about to put at `path`. Moves other content aside."""
        new = FileEntry(self._task, record.size_bytes, record.modified_ms if sha256 else 0, sha256)
        new.written_by = record.written_by
        if sha256 and os.path.lexists(path):
            old = self._files.get(path)
            new.replaces_own = not old or old.replaces_own
            if old and follows_failure(self._task, old.task) and old.task not in self._failed_runs:
                self._failed_runs.append(old.task)
            if not old or not old.is_unchanged(path):
                if sha256_of(path) != sha256:
                    self._move_aside(path, None)
            # A file of a running job is fetched again and again.
            elif old.sha256 != sha256 and not is_same_attempt(old.task, self._task):
                self._move_aside(path, old.task.job.id)
        self.edited.discard(path)
        self._stale.discard(path)
        if not record.input:
            self._receipt.add(path, new)

    def supersede(self) -> None:
        """Moves aside what the current task supersedes. Call it once that has delivered."""
        paths = {path for key in keys(self._task) for path in self._by_key.get(key, ())}
        known = filter(self.knows, paths)
        old = [path for path in known if self._supersedes(self._files[path].task)]
        if self._moves >= MoveAside.SUPERSEDED or self._job.corrects:
            self.edited.update(self._clear(old))
        else:
            self._stale.update(old)
        # What a failed run has left, such as the journal of a database, can change the new files.
        for run in self._failed_runs:
            known = filter(self.knows, self._by_key["index", run.index])
            self._clear([path for path in known if is_same_attempt(run, self._files[path].task)])

    def clear_corrected(self) -> None:
        """Moves aside what remains of the jobs that this one corrects."""
        old = [path for path, file in self._files.items() if corrects(self._job, file.task.job)]
        self.edited.update(self._clear(old))

    def clear_others(self, *, is_whole: bool, is_shared: bool) -> None:
        """Moves aside the results of all other jobs, such as samples that the study has dropped.

        `is_shared` is for a download to `.`, where the user collects what single jobs have written.
        """
        paths = self._others()
        if self._moves != MoveAside.ALL:
            # A repair has only some tasks of its study.
            if self._moves != MoveAside.ALL_IF_WHOLE or not is_whole or self._job.repairs:
                return
            if is_shared:
                paths = [one for one in paths if self._task.label and self._files[one].task.label]
        self.edited.update(self._clear(paths))

    def clear_unknown_copies(self, top: Path, unknown: list[Path]) -> None:
        """Moves aside files whose paths differ from delivered ones only in the index of the task.

        They are in no receipt, because the user has deleted that, or has copied the folder.
        """
        if self._moves < MoveAside.ALL_IF_WHOLE or not unknown:
            return
        delivered = {
            _without_index(top, path)
            for path, file in self._files.items()
            if file.task.sample_is_unique and path in self.paths
        }
        for path in unknown:
            rest = _without_index(top, path)
            if rest and rest in delivered and not first_link(top, path.relative_to(top).parts[:-1]):
                self._move_aside(path, None)
                _remove_empty_directories(top / path.relative_to(top).parts[0])

    def report(self) -> None:
        """Names what was moved, and what stays of other jobs. Call it also after an error."""
        for directory, paths in self._moved.items():
            log.warning("moved aside to %s: %s", directory, listed(paths))
        by_origin: dict[str, set[Path]] = defaultdict(set)
        for path in self._others():
            task = self._files[path].task
            tasks = "" if task.state == "succeeded" else "unsuccessful tasks of "
            by_origin[f'{tasks}job {task.job.id} "{listed([task.job.name])}"'].add(
                self._shown(path)
            )
        for origin, paths in by_origin.items():
            log.warning("also here, from %s: %s", origin, listed(paths))

    def _supersedes(self, old: TaskEntry) -> bool:
        is_of_any_study = self._moves >= MoveAside.ALL_IF_WHOLE
        return supersedes(self._task, old) or (is_of_any_study and has_same_row(self._task, old))

    def _others(self) -> list[Path]:
        return [
            path
            for path, file in self._files.items()
            if path in self._stale or not belongs_to(file.task, self._job)
        ]

    def _clear(self, paths: Iterable[Path]) -> list[Path]:
        """Moves files aside, and removes folders that are then empty. Returns the changed files."""
        edited = []
        base = self._receipt.base
        # The contents of a folder come first.
        for path in sorted(paths, reverse=True):
            file = self._files[path]
            if self.paths.alias_of(path) or not os.path.lexists(path):
                del self._files[path]
            elif path in self.paths:
                continue
            elif first_link(base, path.relative_to(base).parts[:-1]):
                edited.append(path)
            elif file.sha256 is None:
                _remove_empty_directories(path)
                del self._files[path]
            elif file.is_unchanged(path):
                self._move_aside(path, file.task.job.id)
            else:
                edited.append(path)
        return edited

    def _move_aside(self, path: Path, job: int | None) -> None:
        """`job` is None for a file of the user."""
        top = self._receipt.base / DIRECTORY
        relative = path.relative_to(self._receipt.base)
        name = stem = f"job-{job}" if job else f"yours-before-{self._task.job.id}"
        number = 1
        while os.path.lexists(top / name / relative):
            number += 1
            name = f"{stem}.{number}"
        shutil.move(path, create_directory(top, name, *relative.parts[:-1]) / path.name)
        self._moved[top / name].add(self._shown(path) if job else path)
        self._files.pop(path, None)

    def _shown(self, path: Path) -> Path:
        """The folder of its task stands for a file, unless another job has that folder now."""
        for parent in filter(self.knows, path.parents):
            if self._files[parent].task.job.id == self._files[path].task.job.id:
                return parent
        return path


def _without_index(top: Path, path: Path) -> str | None:
    """Returns `liver/n.txt` for `0_liver/n.txt` in `top`."""
    relative = path.relative_to(top).as_posix() if path.is_relative_to(top) else ""
    match = re.fullmatch(r"[0-9]+_(.+)", relative, re.DOTALL)
    return match[1] if match else None


def _remove_empty_directories(top: Path) -> None:
    if first_link(top.parent, [top.name]):
        return
    for directory, _, names in os.walk(top, topdown=False):
        # A directory with files stays.
        with suppress(OSError):
            for path in filter(is_temporary, (Path(directory, name) for name in names)):
                path.unlink()
            os.rmdir(directory)
