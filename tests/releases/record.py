"""Records a release from its checkout and its programs: see README.md."""

import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import interfaces
import layouts
import plugins
import python_api
import scenario
import scenario_2
from nodes import Site
from release import HERE, PROGRAMS, save
from sign_on import Provider
from support.processes import wait_until

# Programs and sockets that a node creates again, and the log of RocksDB.
OMITTED = ("goshim*", "shims/client", "shims/users", "LOG*")


def output(*argv):
    return subprocess.check_output(argv, text=True).split()[-1]


def record_data(site, provider, folder):
    # An alarm and a node condition are stored too: a backup fails, and a disk is too small.
    site.init(
        GODOCKER_BACKUP__DIR=str(site.root / "missing"),
        GODOCKER_BACKUP__PASSPHRASE_FILE=str(site.root / "passphrase"),
    )
    site.join("process1")
    site.join("process2", GODOCKER_STORAGE__MIN_FREE_MIB=str(10**9))
    scenario.fill(site)
    scenario_2.fill(site, provider)
    job = scenario.start_long_job(site)
    # A node measures the files of finished jobs when it starts.
    site.stop("process1")
    site.start("process1")
    wait_until(lambda: site.api("alice", "GET", "/users/alice/quota")["used"]["disk_bytes"])
    expected_2 = scenario_2.observe(site, provider)
    expected = scenario.observe(site)
    backup = ["admin", "snapshot", "save", folder / "backup.snap"]
    site.goctl("admin", *backup, "--passphrase-file", "passphrase")
    (folder / "backup.snap").chmod(0o644)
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
    for name in ("head1", "process1"):
        omitted = [*(f"--exclude={name}" for name in OMITTED), "--warning=no-file-ignored"]
        archive = ["tar", "--create", "--xz", "--sparse", "--format=posix", "--numeric-owner"]
        subprocess.run(
            [*archive, *omitted, "--file", folder / f"{name}.tar.xz", name],
            cwd=site.root,
            check=True,
        )
    data = {"time": int(time.time()), "tokens": site.tokens, "long_job": job, "view": expected}
    save(folder / "data.json.gz", data | {"chains": chains, "view_2": expected_2})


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
    with Site.create(PROGRAMS) as site, Provider.start(site) as provider, scenario_2.mount_point():
        record_data(site, provider, folder)
    commit = output("git", "-C", source, "rev-parse", "HEAD")
    save(folder / "release.json", {"commit": commit, "cluster_version": version})


if __name__ == "__main__":
    main(Path(sys.argv[1]))
