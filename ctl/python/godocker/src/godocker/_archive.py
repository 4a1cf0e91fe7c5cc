"""A folder as a tar archive that is never stored: each part is read from the files.

The cuts between parts depend on the files beside them, not on their offsets. So a change of one
file leaves most parts as they were, and the cluster has them already.
"""

import hashlib
import os
import tarfile
from bisect import bisect_left, bisect_right
from itertools import pairwise
from typing import NamedTuple

from ._folder import File, Folder, Item, Link, Name
from .errors import InputError

PART_BYTES_MAX = 4 << 20
# The average size of a part with small files.
PART_BYTES_MEAN = 1 << 20
# Begins the name of the group in a header if the nanoseconds of its time follow.
NANOSECONDS_PREFIX = "ns="
# How much newer than the newest file a directory can be. Files that are not sent change its time
# again and again, which must not change the upload each time.
DIRECTORY_LEAD_MAX_NS = 10**6


class Member(NamedTuple):
    """An item, and the offsets of its header and its content."""

    name: str
    item: Item
    modified_ns: int | None
    start: int
    content_start: int


class Archive:
    """The parts of the archive, by index. A large file has the same parts as with goctl."""

    def __init__(self, folder: Folder) -> None:
        self._members: list[Member] = []
        cuts = [0]
        end = 0
        times_ns = _times_ns(folder)
        for components, item in sorted(folder.items.items()):
            name = "/".join(components)
            modified_ns = times_ns.get(components)
            member = Member(
                name, item, modified_ns, end, end + len(_header(name, item, modified_ns))
            )
            self._members.append(member)
            end = member.content_start
            if isinstance(item, File):
                end += item.size + -item.size % tarfile.BLOCKSIZE
            if end - member.content_start >= 2 * PART_BYTES_MEAN:
                cuts.append(member.content_start)
            threshold = int.from_bytes(hashlib.sha256(os.fsencode(name)).digest()[:4], "little")
            if end - member.start > threshold % PART_BYTES_MEAN:
                cuts.append(end)
        # Two empty blocks end an archive.
        cuts.append(end + 2 * tarfile.BLOCKSIZE)
        self._parts = [
            (start, min(stop, start + PART_BYTES_MAX))
            for cut, stop in pairwise(cuts)
            for start in range(cut, stop, PART_BYTES_MAX)
        ]

    def __len__(self) -> int:
        return len(self._parts)

    def __getitem__(self, index: int) -> bytes:
        start, stop = self._parts[index]
        first = bisect_right(self._members, start, key=lambda member: member.start) - 1
        last = bisect_left(self._members, stop, key=lambda member: member.start)
        part = bytearray()
        for name, item, modified_ns, header_start, content_start in self._members[first:last]:
            header = _header(name, item, modified_ns)
            part += header[max(0, start - header_start) : stop - header_start]
            if isinstance(item, File):
                part += _read(item, max(0, start - content_start), stop - start - len(part))
                part += bytes(-len(part) % tarfile.BLOCKSIZE)
        part += bytes(stop - start - len(part))
        return bytes(part)


def _times_ns(folder: Folder) -> dict[Name, int]:
    files = {
        name: item.modified_ns for name, item in folder.items.items() if isinstance(item, File)
    }
    if not files:
        return {}
    latest = max(files.values()) + DIRECTORY_LEAD_MAX_NS
    return files | {name: min(time, latest) for name, time in folder.directory_times_ns.items()}


def _read(listed: File, offset: int, bytes_max: int) -> bytes:
    with open(listed.path, "rb") as file:
        file.seek(offset)
        content = file.read(max(0, min(bytes_max, listed.size - offset)))
        now = os.fstat(file.fileno())
    if (now.st_size, now.st_mtime_ns) != (listed.size, listed.modified_ns):
        raise InputError(
            f"uploads: {listed.path} has changed while it was read: "
            "submit again once it is complete, or name it in .goignore"
        )
    return content


def _header(name: str, item: Item, modified_ns: int | None) -> bytes:
    header = tarfile.TarInfo(name)
    header.mode = 0o755
    if modified_ns is not None:
        header.mtime, nanoseconds = divmod(max(0, modified_ns), 10**9)
        header.gname = f"{NANOSECONDS_PREFIX}{nanoseconds}"
    if isinstance(item, File):
        header.mode = item.mode
        header.size = item.size
    elif isinstance(item, Link):
        header.type = tarfile.SYMTYPE
        header.linkname = item.target
    else:
        header.type = tarfile.DIRTYPE
    return header.tobuf(tarfile.GNU_FORMAT)
