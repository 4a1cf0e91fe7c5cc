"""A head and a worker whose kept results are damaged, backed up and restored."""

import contextlib
import shutil

from lab import PROGRAMS, Lab
from support.processes import wait_until


@contextlib.contextmanager
def small_site():
    with Lab.create(PROGRAMS, is_isolated=True) as site:
        site.ports["head1"] = 8396
        site.init()
        site.add_alice()
        site.join("process1")
        site.wait_ready()
        wait_until(lambda: site.cluster_version() > 3, "the cluster has its version")
        yield site


def kept(site, job):
    return site.job(job)["lineage"]["kept"]


def restart_head(site, **env):
    site.stop("head1")
    site.start("head1", **env)


def restart_worker(site, **env):
    site.stop("process1")
    site.start("process1", **env)


def back_up_often(site):
    """Returns the directory of the backups, once it has one."""
    backups = site.root / "backups"
    backups.mkdir(exist_ok=True)
    restart_head(
        site,
        GODOCKER_BACKUP__DIR=str(backups),
        GODOCKER_BACKUP__PASSPHRASE_FILE=str(site.root / "passphrase"),
        GODOCKER_BACKUP__INTERVAL_SECONDS="1",
    )
    wait_until(lambda: list(backups.glob("*.snap")), "a backup", 60)
    return backups


def damage(file, position):
    content = bytearray(file.read_bytes())
    content[position] ^= 1
    file.write_bytes(content)
    return content


def wait_kept(site, job):
    wait_until(lambda: kept(site, job)["state"] == "kept", f"job {job} is kept", 90)


def save_backup(site):
    file = site.root / "saved.snap"
    site.admin("snapshot", "save", file, "--passphrase-file", site.root / "passphrase")
    return file


def restore(site, backup):
    """Replaces the head by one on an empty machine."""
    site.stop("head1")
    shutil.rmtree(site.root / "head1")
    passphrase = site.root / "passphrase"
    site.goagent("head1", "restore", "--passphrase-file", passphrase, "--yes", backup).wait()
    site.start("head1")
