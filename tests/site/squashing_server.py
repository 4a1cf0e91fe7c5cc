"""Mounts the directory $1 at $2. Like a file server with `root_squash`, it denies root what only
the owner may do. Only for reading."""

import errno
import os
import sys
from pathlib import Path

import fusepy

SOURCE = Path(sys.argv[1])


def permitted(path):
    real = SOURCE / path.lstrip("/")
    for parent in real.relative_to(SOURCE).parents:
        status = (SOURCE / parent).stat()
        if not status.st_mode & 1 and status.st_uid != fusepy.fuse_get_context()[0]:
            raise fusepy.FuseOSError(errno.EACCES)
    return real


class Export(fusepy.Operations):
    def getattr(self, path, _=None):
        status = permitted(path).lstat()
        return {key: getattr(status, key) for key in ("st_mode", "st_uid", "st_size", "st_nlink")}

    def readdir(self, path, _):
        return os.listdir(permitted(path))

    def read(self, path, size, offset, _):
        return permitted(path).read_bytes()[offset : offset + size]


# NFS checks each lookup, but gives the attributes of an open file to anybody.
fusepy.FUSE(
    Export(), sys.argv[2], foreground=True, allow_other=True, entry_timeout=0, attr_timeout=600
)
