"""The marker of a downloaded folder, in the format of `ctl/src/upload/results.rs`.

A later job begins without the results in such a folder, but with the empty directories that the
user has made: a script may need a directory to exist, or not to exist.
"""

import os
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
