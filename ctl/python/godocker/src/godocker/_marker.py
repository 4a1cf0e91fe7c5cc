"""The marker of a downloaded folder, in the format of `ctl/src/upload/results.rs`.

A later job begins without the results in such a folder, but with the empty directories that the
user has made: a script may need a directory to exist, or not to exist.
"""

import logging
import os
from contextlib import suppress
from pathlib import Path

from ._receipt import DIRECTORY

MARKER = ".goctl-download"
# The same file in a folder that has files of the user too, and that jobs upload.
MIXED_MARKER = ".goctl-directories"
# The first line of the marker if the user had created the folder. Lines `+PATH` name their empty
# directories, and `-PATH` those of jobs.
EXISTED = "This folder existed before the download."
# Files that do not make a directory a result.
PLACEHOLDERS = {".gitkeep", ".keep", ".gitignore", ".DS_Store", MARKER, MIXED_MARKER}


class Target:
    """A folder before a download."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._own = own_directories(path)
        self._has_only_results = os.path.exists(path / MARKER) or not _directories(path).get(Path())

    def mark(self) -> None:
        """Writes the marker, if later uploads need it."""
        if not self._has_only_results and len(self._own) < 2:
            return
        lines = []
        if self._own:
            empty = {path for path, has_files in _directories(self._path).items() if not has_files}
            paths = sorted((self._own | empty) - {Path()})
            lines = [EXISTED, *(f"{'+' if path in self._own else '-'}{path}" for path in paths)]
        marker = self._path / (MARKER if self._has_only_results else MIXED_MARKER)
        try:
            before = self._path.stat()
            # The job may have delivered a link with this name.
            marker.unlink(missing_ok=True)
            with marker.open("x", encoding="utf-8", errors="replace", newline="\n") as file:
                file.writelines(f"{line}\n" for line in lines)
            with suppress(OSError):
                os.utime(self._path, ns=(before.st_atime_ns, before.st_mtime_ns))
        except OSError as error:
            with suppress(OSError):
                marker.unlink()
            message = "later uploads will include the results in %s: %s"
            logging.getLogger("godocker").warning(message, self._path, error)

    def unmark_if_empty(self) -> None:
        """Leaves the download of an empty folder empty."""
        with suppress(OSError):
            if os.listdir(self._path) == [MARKER]:
                (self._path / MARKER).unlink()


def own_directories(folder: Path) -> set[Path]:
    """Returns the directories that a job gets, relative to the folder."""
    markers = [folder / name for name in (MARKER, MIXED_MARKER) if os.path.isfile(folder / name)]
    lines = markers[0].read_text("utf-8", "replace").splitlines() if markers else [EXISTED]
    if lines[:1] != [EXISTED] or not folder.is_dir():
        return set()
    is_own = {Path(line[1:]): line.startswith("+") for line in lines[1:]}
    directories = _directories(folder).items()
    own = [path for path, has_files in directories if is_own.get(path, not has_files)]
    return {Path(), *own, *(parent for path in own for parent in path.parents)}


def _directories(folder: Path) -> dict[Path, bool]:
    """Returns for each directory whether it has a file or a link at any depth."""
    has_files = {}
    for directory, children, files in os.walk(folder):
        children[:] = [name for name in children if name != DIRECTORY]
        path = Path(directory).relative_to(folder)
        has_files[path] = False
        has_links = any(os.path.islink(Path(directory, name)) for name in children)
        if has_links or set(files) - PLACEHOLDERS:
            has_files.update(dict.fromkeys([path, *path.parents], True))
    return has_files
