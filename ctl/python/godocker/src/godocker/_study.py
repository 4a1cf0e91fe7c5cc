"""The local files by which the cluster and receipts recognize the jobs of one study."""

import hashlib
import os
from collections.abc import Iterable
from contextlib import suppress
from itertools import islice
from pathlib import Path

from ._folder import File, Folder
from .errors import InputError

# No script is larger, also in UTF-16.
SCRIPT_FILE_BYTES_MAX = 4 << 20
# The entries of the current directory among which an earlier upload is searched.
ENTRIES_MAX = 2_000


def file_name(path: Path) -> str:
    """Returns the parameter `sheet` or `script` for a file, as goctl does."""
    path, here = path.resolve(), Path.cwd().resolve()
    name = path.relative_to(here) if path.is_relative_to(here) else path
    return os.fsencode(name).decode(errors="replace")


def folder_key(uploads: Iterable[Path]) -> str:
    """Returns the parameter `folder`, which is equal for uploads of the same local paths."""
    paths = sorted({os.fsencode(path.resolve()) + b"\0" for path in uploads})
    return hashlib.sha256(b"".join(paths)).hexdigest()


def last_changes(sheets: list[str], folder_keys: list[str]) -> dict[str, int]:
    """Returns when each of these sheets and uploads was changed, in milliseconds, if it is here."""
    paths = {name: Path(name) for name in sheets}
    for path in [*islice(Path().iterdir(), ENTRIES_MAX), Path()] if folder_keys else []:
        if (key := folder_key([path])) in folder_keys:
            paths[key] = path
    changes = {}
    for key, path in paths.items():
        with suppress(OSError, ValueError, InputError):
            folder = Folder([path])
            files = [item.path for item in folder.items.values() if isinstance(item, File)]
            # A copy can have an old time of modification.
            times = [max(it.st_mtime_ns, it.st_ctime_ns) for it in map(os.stat, files)]
            # A folder that takes the place of another changes none of its files.
            top = path.stat()
            if top.st_ctime_ns > top.st_mtime_ns:
                times.append(top.st_ctime_ns)
            changes[key] = max([*times, *folder.directory_times_ns.values()]) // 1_000_000
    return changes


def script_digest(name: str | os.PathLike[str]) -> str | None:
    """Returns the SHA-256 of a local script, if there is one of that name."""
    path = Path(name)
    with suppress(OSError, ValueError):
        if path.is_file() and path.stat().st_size <= SCRIPT_FILE_BYTES_MAX:
            return hashlib.sha256(path.read_bytes()).hexdigest()
    return None
