"""Mounts the directory $1 at $2, like a file server that reports errors of writes late.

A file with the text FAIL-SYNC fails its syncs, and one with FAIL-CLOSE its closes. A folder with an
entry named unsyncable fails its syncs. The inode of all that was synced is appended to the file $3.
"""

import errno
import os
import sys
from pathlib import Path

import fusepy

SOURCE, MOUNT_POINT, SYNCED = sys.argv[1:]
ATTRIBUTES = ("st_mode", "st_uid", "st_gid", "st_size", "st_nlink", "st_ino", "st_blocks")


def give_to_caller(path):
    uid, gid, _ = fusepy.fuse_get_context()
    os.lchown(path, uid, gid)


def record_sync(status):
    with Path(SYNCED).open("a") as synced:
        print(status.st_ino, file=synced)


class Export(fusepy.Operations):
    use_ns = True
    chmod = staticmethod(os.chmod)
    chown = staticmethod(os.lchown)
    readlink = staticmethod(os.readlink)
    rmdir = staticmethod(os.rmdir)
    unlink = staticmethod(os.unlink)

    def __init__(self):
        self.written = set()

    def __call__(self, operation, path, *args):
        return super().__call__(operation, SOURCE + path, *args)

    def getattr(self, path, _=None):
        status = os.lstat(path)
        times = {f"st_{kind}time": getattr(status, f"st_{kind}time_ns") for kind in "amc"}
        return {key: getattr(status, key) for key in ATTRIBUTES} | times

    def statfs(self, path):
        status = os.statvfs(path)
        return {key: getattr(status, key) for key in dir(status) if key.startswith("f_")}

    def utimens(self, path, times):
        os.utime(path, ns=times, follow_symlinks=False)

    def readdir(self, path, _):
        return os.listdir(path)

    def mkdir(self, path, mode):
        os.mkdir(path, mode)
        give_to_caller(path)

    def symlink(self, path, target):
        os.symlink(target, path)
        give_to_caller(path)

    def rename(self, path, new):
        os.rename(path, SOURCE + new)

    def create(self, path, mode):
        file = os.open(path, os.O_RDWR | os.O_CREAT, mode)
        give_to_caller(path)
        return file

    def open(self, path, _):
        return os.open(path, os.O_RDWR)

    def truncate(self, path, length, _=None):
        os.truncate(path, length)

    def read(self, _, size, offset, file):
        return os.pread(file, size, offset)

    def write(self, _, data, offset, file):
        self.written.add(file)
        return os.pwrite(file, data, offset)

    def flush(self, _, file):
        if file in self.written and b"FAIL-CLOSE" in os.pread(file, 1 << 20, 0):
            raise fusepy.FuseOSError(errno.EDQUOT)

    def release(self, _, file):
        self.written.discard(file)
        os.close(file)

    def fsync(self, _, __, file):
        if b"FAIL-SYNC" in os.pread(file, 1 << 20, 0):
            raise fusepy.FuseOSError(errno.EDQUOT)
        record_sync(os.fstat(file))

    def fsyncdir(self, path, *_):
        if "unsyncable" in os.listdir(path):
            raise fusepy.FuseOSError(errno.EDQUOT)
        record_sync(os.stat(path))


os.umask(0)
options = {"allow_other": True, "default_permissions": True, "use_ino": True}
fusepy.FUSE(Export(), MOUNT_POINT, foreground=True, nothreads=True, **options)
