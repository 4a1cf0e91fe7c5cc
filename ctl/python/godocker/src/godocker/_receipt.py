"""Finds downloaded files by their receipts, in the format of `ctl/src/receipt.rs`."""

import hashlib
import json
import stat
from contextlib import suppress
from pathlib import Path
from typing import Any

from ._names import components

# The directory with the receipts, and with the files that were moved aside.
DIRECTORY = ".goctl-results"


def results_in(base: Path) -> set[Path]:
    """Returns the unchanged downloaded files that the receipts in a directory know."""
    entries: dict[Path, dict[str, Any]] = {}
    with suppress(OSError):
        for receipt in (base / DIRECTORY).glob("*.jsonl"):
            for line in receipt.read_bytes().splitlines():
                with suppress(ValueError):
                    match json.loads(line):
                        # The last line for a path counts.
                        case {"file": {"path": str(path)} as entry}:
                            entries[base.joinpath(*components(path))] = entry
    return {path for path, entry in entries.items() if _is_unchanged(path, entry)}


def _is_unchanged(path: Path, entry: dict[str, Any]) -> bool:
    with suppress(OSError, ValueError):
        now = path.lstat()
        if stat.S_ISREG(now.st_mode) and now.st_size == entry.get("size_bytes", 0):
            if now.st_mtime_ns // 10**6 == entry.get("modified_ms"):
                return True
            with path.open("rb") as file:
                return hashlib.file_digest(file, "sha256").hexdigest() == entry.get("sha256")
    return False
