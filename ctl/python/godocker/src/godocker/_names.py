"""The names of files in the API, on this computer and in messages."""

import os
import re
import stat
from collections.abc import Iterable
from pathlib import Path

# Paths that one message names.
NAMED_MAX = 20
# The reparse tag of a junction, which is a link to a directory on Windows.
JUNCTION = 0xA0000003


def components(path: str) -> list[str]:
    r"""Splits a path of the API, and decodes its `\xNN`. Windows gets `%NN` instead."""
    if os.name == "nt":
        path = path.replace("\\x", "%")
    else:
        escaped = rb"\\x([0-9a-fA-F]{2})"
        path = os.fsdecode(re.sub(escaped, lambda byte: bytes([int(byte[1], 16)]), path.encode()))
    return [part for part in path.split("/") if part not in ("", ".")]


def is_link(status: os.stat_result) -> bool:
    """Returns whether a result of `lstat` is that of a symbolic link or a junction."""
    return stat.S_ISLNK(status.st_mode) or getattr(status, "st_reparse_tag", 0) == JUNCTION


def listed(paths: Iterable[Path | str]) -> str:
    """Names paths in a message. A job chooses them, so they may have control characters."""
    names = sorted(set(map(str, paths)))
    shown = ", ".join(name if name.isprintable() else repr(name) for name in names[:NAMED_MAX])
    return f"{shown}, and {len(names) - NAMED_MAX} more" if len(names) > NAMED_MAX else shown
