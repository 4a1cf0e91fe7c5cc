"""Finds the errors of writes that a file server reports late, and that `close` does not raise."""

import os
from pathlib import Path
from typing import BinaryIO


def check_writes(file: BinaryIO) -> None:
    """Call it before a file is closed. On Windows, only a sync reports a full network drive."""
    if os.name == "nt" and Path(file.name).resolve().drive.startswith("\\\\"):
        file.flush()
        os.fsync(file.fileno())
