"""Records a release from its checkout and its programs: see README.md."""

import subprocess
import sys
import time
from pathlib import Path

import interfaces
import layouts
import scenario
from nodes import Site
from release import HERE, PROGRAMS, save
from support.processes import wait_until


def output(*argv):
    return subprocess.check_output(argv, text=True).split()[-1]


def record_data(site, folder):
    # An alarm and a node condition are stored too: a backup fails, and a disk is too small.
    site.init(
        GODOCKER_BACKUP__DIR=str(site.root / "missing"),
        GODOCKER_BACKUP__PASSPHRASE_FILE=str(site.root / "passphrase"),
    )
    site.join("process1")
    site.join("process2", GODOCKER_STORAGE__MIN_FREE_MIB=str(10**9))
    scenario.fill(site)
    job = scenario.start_long_job(site)
    # A node measures the files of finished jobs when it starts.
    site.stop("process1")
    site.start("process1")
    wait_until(lambda: site.api("alice", "GET", "/users/alice/quota")["used"]["disk_bytes"])
    expected = scenario.observe(site)
    backup = ["admin", "snapshot", "save", folder / "backup.snap"]
    site.goctl("admin", *backup, "--passphrase-file", "passphrase")
    (folder / "backup.snap").chmod(0o644)
    [log] = [file for file in site.root.rglob("stdout.log") if file.read_bytes() == b"before\n"]
    for name in list(site.nodes):
        site.stop(name)
    # Only the status file of its shim has the end of this job.
    (log.parent / "work/end").touch()
    [status] = (site.root / "process1").rglob("*status")
    subprocess.run(["flock", status, "true"], check=True)
    for name in ("head1", "process1"):
        omitted = ["--exclude=goshim*", "--exclude=LOG*", "--warning=no-file-ignored"]
        archive = ["tar", "--create", "--xz", "--sparse", "--format=posix", "--numeric-owner"]
        subprocess.run(
            [*archive, *omitted, "--file", folder / f"{name}.tar.xz", name],
            cwd=site.root,
            check=True,
        )
    data = {"time": int(time.time()), "tokens": site.tokens, "long_job": job, "view": expected}
    save(folder / "data.json.gz", data)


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
    with Site.create(PROGRAMS) as site:
        record_data(site, folder)
    commit = output("git", "-C", source, "rev-parse", "HEAD")
    save(folder / "release.json", {"commit": commit, "cluster_version": version})


if __name__ == "__main__":
    main(Path(sys.argv[1]))
