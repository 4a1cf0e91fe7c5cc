"""Mounts the directory $1 at $2. Like NFS over a quota, it accepts all writes, drops the bytes of a
file beyond the first $3, and reports that once, when the file is closed or synced."""

import errno
import os
import sys

import fusepy

SOURCE, LIMIT = sys.argv[1], int(sys.argv[3])


class Export(fusepy.Operations):
    def __init__(self):
        self.failed = set()

    def __call__(self, operation, path, *args):
        return super().__call__(operation, SOURCE + path, *args)

    def getattr(self, path, _=None):
        status = os.lstat(path)
        keys = "st_mode", "st_uid", "st_size", "st_nlink", "st_mtime"
        return {key: getattr(status, key) for key in keys}

    def readdir(self, path, _):
        return os.listdir(path)

    def create(self, path, mode):
        return os.open(path, os.O_RDWR | os.O_CREAT, mode)

    def open(self, path, _):
        return os.open(path, os.O_RDWR)

    def read(self, _, size, offset, handle):
        return os.pread(handle, size, offset)

    def write(self, _, data, offset, handle):
        os.pwrite(handle, data[: max(LIMIT - offset, 0)], offset)
        if offset + len(data) > LIMIT:
            self.failed.add(handle)
        return len(data)

    def flush(self, _, handle):
        if handle in self.failed:
            self.failed.remove(handle)
            raise fusepy.FuseOSError(errno.EDQUOT)

    def fsync(self, path, _, handle):
        self.flush(path, handle)

    def release(self, _, handle):
        self.failed.discard(handle)
        os.close(handle)

    def truncate(self, path, length, _=None):
        os.truncate(path, length)

    def rename(self, old, new):
        os.rename(old, SOURCE + new)

    chmod, mkdir, rmdir, unlink, utimens = os.chmod, os.mkdir, os.rmdir, os.unlink, os.utime


fusepy.FUSE(Export(), sys.argv[2], foreground=True, nothreads=True, attr_timeout=600)
