"""Records a release from its checkout and its programs: see README.md."""

import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import bucket
import interfaces
import layouts
import plugins
import python_api
import scenario
import scenario_2
import scenario_3
import scenario_4
import workstation
from nodes import Site
from release import HERE, PROGRAMS, TAR, save
from sign_on import Provider
from support.processes import wait_until

# Programs and sockets that a node creates again, and the log of RocksDB.
OMITTED = ("goshim*", "shims/client", "shims/users", "LOG*")


def output(*argv):
    return subprocess.check_output(argv, text=True).split()[-1]


def pack(site, folder, name, *more):
    options = ["--create", "--xz", "--sparse", "--format=posix", "--warning=no-file-ignored"]
    options += [f"--exclude={pattern}" for pattern in OMITTED]
    archive = folder / f"{name}.tar.xz"
    subprocess.run([*TAR, *options, "--file", archive, name, *more], cwd=site.root, check=True)


def schedule_backups(site, directory):
    site.stop("head1")
    site.start(
        "head1",
        GODOCKER_BACKUP__DIR=str(directory),
        GODOCKER_BACKUP__PASSPHRASE_FILE=str(site.root / "passphrase"),
    )


def record_backups(site, folder):
    """One that an administrator saves, and a scheduled one with its folder of kept results."""
    backups = site.root / "backups"
    backups.mkdir()
    schedule_backups(site, backups)
    wait_until(lambda: any(backups.glob("*.snap")), "a scheduled backup")
    assert any(backups.glob("*-kept/*"))
    # An alarm is stored too.
    schedule_backups(site, site.root / "missing")
    wait_until(lambda: "/missing" in str(site.api("admin", "GET", "/health")), "an alarm")
    pack(site, folder, "backups")
    backup = ["admin", "snapshot", "save", folder / "backup.snap"]
    site.goctl("admin", *backup, "--passphrase-file", "passphrase")
    (folder / "backup.snap").chmod(0o644)


def record_data(site, provider, folder):
    site.init()
    site.join("process1")
    # A node condition is stored too: this disk is too small.
    site.join("process2", GODOCKER_STORAGE__MIN_FREE_MIB=str(10**9))
    scenario.fill(site)
    scenario_2.fill(site, provider)
    jobs_4 = scenario_4.fill(site)
    jobs_3 = scenario_3.fill(site)
    job = scenario.start_long_job(site)
    # A node measures the files of finished jobs when it starts.
    site.stop("process1")
    site.start("process1")
    wait_until(lambda: site.api("alice", "GET", "/users/alice/quota")["used"]["disk_bytes"])
    expected_2 = scenario_2.observe(site, provider)
    expected_3 = scenario_3.observe(site, jobs_3)
    expected_4 = scenario_4.observe(site, jobs_4)
    expected = scenario.observe(site)
    record_backups(site, folder)
    [log] = [file for file in site.root.rglob("stdout.log") if file.read_bytes() == b"before\n"]
    chains = scenario_2.start_chains(site)
    scenario_2.freeze_with_chains(site, chains, "process1")
    # A worker that stops in order gives its prefetched tasks back.
    os.kill(site.nodes["process1"].pid, signal.SIGKILL)
    for name in list(site.nodes):
        site.stop(name)
    # Only the status file of its shim has the end of this job.
    (log.parent / "work/end").touch()
    for status in list((site.root / "process1").rglob("*status")):
        subprocess.run(["flock", status, "true"], check=True)
    assert any((site.root / "process1").rglob("slot-*"))
    for name in ("head1", "process1", scenario_3.FOLDER):
        pack(site, folder, name)
    pack(site, folder, scenario_4.NODE)
    pack(site, folder, *scenario_4.FOLDERS)
    pack(site, folder, workstation.NAME, "cards")
    bucket.save(folder / "bucket.zip")
    data = {"time": int(time.time()), "tokens": site.tokens, "long_job": job, "view": expected}
    data |= {"chains": chains, "view_2": expected_2, "jobs_3": jobs_3, "view_3": expected_3}
    data |= {"jobs_4": jobs_4, "view_4": expected_4}
    save(folder / "data.json.gz", data)


def record_purged(site, folder):
    """A second cluster, because a purge would take the jobs of the first."""
    site.init()
    site.join("process1")
    consumer = scenario_4.fill_purged(site)
    for name in list(site.nodes):
        site.stop(name)
    (folder / "purged").mkdir()
    for name in ("head1", "process1"):
        pack(site, folder / "purged", name)
    data = {"time": int(time.time()), "tokens": site.tokens, "consumer": consumer}
    save(folder / "purged/data.json.gz", data)


def record_extensions(source, folder):
    extensions = {
        "plugins": plugins.of_source(source),
        "policy.py": (source / "docs/examples/policy.py").read_text(),
        "python": python_api.of_source(source),
    }
    save(folder / "extensions.json.gz", extensions)


def main(source):
    folder = HERE / output(PROGRAMS / "goagent", "--version")
    folder.mkdir()
    version = int(output(PROGRAMS / "goagent", "-c", "/dev/null", "package", "cluster-versions"))
    offered = {
        "commands": interfaces.command_lines(source, PROGRAMS),
        "configuration": interfaces.configuration(source),
        "golden_files": interfaces.golden_files(source),
        "layouts": layouts.of_source(source, version),
        "rest_api": interfaces.rest_api(source),
    }
    save(folder / "interfaces.json.gz", offered)
    record_extensions(source, folder)
    with (
        Site.create(PROGRAMS) as site,
        Provider.start(site) as provider,
        scenario_2.mount_point(),
        bucket.serve(site),
    ):
        record_data(site, provider, folder)
    with Site.create(PROGRAMS) as site:
        record_purged(site, folder)
    commit = output("git", "-C", source, "rev-parse", "HEAD")
    save(folder / "release.json", {"commit": commit, "cluster_version": version})


if __name__ == "__main__":
    main(Path(sys.argv[1]))
