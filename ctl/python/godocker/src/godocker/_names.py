"""The names of files in the API, on this computer and in messages."""

import os
import re
import stat
import unicodedata
import uuid
from collections.abc import Iterable
from pathlib import Path

# Paths that one message names.
NAMED_MAX = 20
# The reparse tag of a junction, which is a link to a directory on Windows.
JUNCTION = 0xA0000003
# Names that mean a drive, a stream, another name or a device on Windows.
WINDOWS_SPECIAL = re.compile(
    r"[\\:]|[. ]$|^(CON|CONIN\$|CONOUT\$|PRN|AUX|NUL|(COM|LPT)[\d¹²³]) *(\.|$)", re.IGNORECASE
)


class Spellings:
    """The paths of one download, on a disk that may ignore case or the form of accents."""

    def __init__(self) -> None:
        self._by_folded: dict[str, list[str]] = {}

    def __contains__(self, path: Path) -> bool:
        return str(path) in self._by_folded.get(_fold(path), ()) or bool(self.alias_of(path))

    def add(self, path: Path) -> None:
        """Notes a path. Raises `OSError` if another path of the download is the same file here."""
        spellings = self._by_folded.setdefault(_fold(path), [])
        if str(path) not in spellings:
            if alias := self.alias_of(path):
                raise FileExistsError(f"{alias} and {path} are one name on this disk")
            spellings.append(str(path))

    def alias_of(self, path: Path) -> str | None:
        """Returns the other spelling under which the download has written this file."""
        for other in self._by_folded.get(_fold(path), ()):
            if other != str(path) and _are_one(path, Path(other)):
                return other
        return None


def components(path: str) -> list[str]:
    r"""Splits a path of the API, and decodes its `\xNN`. Windows gets `%NN` instead."""
    if os.name == "nt":
        path = path.replace("\\x", "%")
    else:
        escaped = rb"\\x([0-9a-fA-F]{2})"
        path = os.fsdecode(re.sub(escaped, lambda byte: bytes([int(byte[1], 16)]), path.encode()))
    return [part for part in path.split("/") if part not in ("", ".")]


def escape(path: Path) -> str:
    """Returns a relative path as the API writes it."""
    return os.fsencode(path.as_posix().replace("\\", "\\x5c")).decode(errors="backslashreplace")


def is_name(part: str) -> bool:
    """Returns whether a component names an entry of its directory, and nothing else."""
    is_special = os.name == "nt" and WINDOWS_SPECIAL.search(part)
    return part != ".." and "\0" not in part and not is_special


def is_link(status: os.stat_result) -> bool:
    """Returns whether a result of `lstat` is that of a symbolic link or a junction."""
    return stat.S_ISLNK(status.st_mode) or getattr(status, "st_reparse_tag", 0) == JUNCTION


def first_link(path: Path, below: Iterable[str]) -> Path | None:
    """Returns the first link on the way down from `path` through these names."""
    for name in below:
        path /= name
        if os.path.lexists(path) and is_link(path.lstat()):
            return path
    return None


def create_directory(top: Path, *below: str) -> Path:
    """Creates a directory whose components below `top` must not be links."""
    if link := first_link(top, below):
        raise OSError(f"{link} is a link here")
    path = top.joinpath(*below)
    path.mkdir(parents=True, exist_ok=True)
    return path


def temporary_beside(path: Path) -> Path:
    """Returns a new name of a fixed length, which goctl recognizes as temporary too."""
    return path.parent / f".goctl-{uuid.uuid4().hex}.part"


def is_temporary(path: Path) -> bool:
    """Returns whether a file is the unfinished part of a download."""
    return path.name.startswith(".goctl-") and path.name.endswith(".part")


def listed(paths: Iterable[Path | str]) -> str:
    """Names paths in a message. A job chooses them, so they may have control characters."""
    names = sorted(set(map(str, paths)))
    shown = ", ".join(name if name.isprintable() else repr(name) for name in names[:NAMED_MAX])
    return f"{shown}, and {len(names) - NAMED_MAX} more" if len(names) > NAMED_MAX else shown


def _fold(path: Path) -> str:
    return unicodedata.normalize("NFD", str(path).upper().casefold())


def _are_one(path: Path, other: Path) -> bool:
    """Asks the listing of the directory, because not all file systems have stable inodes."""
    if not (os.path.lexists(path) and os.path.lexists(other)):
        return False
    parent = Path()
    for name, other_name in zip(path.parts, other.parts, strict=True):
        if name != other_name and {name, other_name} <= set(os.listdir(parent)):
            return False
        parent /= name
    return True
