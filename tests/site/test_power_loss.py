"""A power loss of a worker never leaves a success with empty or short files."""

import fcntl
import os
import signal
import struct
import subprocess
import uuid

import pytest

from lab import PROGRAMS, Lab
from support.processes import wait_until

WORKER = "process1"
# EXT4_IOC_SHUTDOWN, without writing the data or the journal.
SHUTDOWN = (0x8004587D, struct.pack("I", 2))
SIZE = ["--cpu", "8", "--mem", "64M"]
TASK = "mkdir out; cat inputs/a >out/copy; mv inputs out; echo done"
INPUT = "ACGT" * 10_000


@pytest.fixture
def site():
    with Lab.create(PROGRAMS, is_isolated=True) as site:
        site.ports["head1"] = 8396
        site.env["GODOCKER_STORAGE__MIN_FREE_MIB"] = "0"
        site.init()
        site.add_alice()
        site.admin("volume", "set", "data", "--path", site.data, "--mount", "/srv", "--rw")
        (site.directory("inputs") / "a").write_text(INPUT)
        shell(site, "cp -r data/inputs .")
        shell(site, f"mkdir {WORKER}; truncate -s 1G disk; mkfs.ext4 -q disk")
        shell(site, f"mount -o loop,commit=600 disk {WORKER}; rmdir {WORKER}/lost+found")
        try:
            site.join(WORKER)
            site.wait_ready()
            wait_until(lambda: site.cluster_version() > 2, "the cluster has its version")
            yield site
        finally:
            shell(site, f"umount -l {WORKER}")


def shell(site, line):
    subprocess.run(["sh", "-ec", line], cwd=site.root, check=True)


def cut_power_and_boot(site):
    disk = os.open(site.root / WORKER, os.O_RDONLY)
    fcntl.ioctl(disk, *SHUTDOWN)
    os.close(disk)
    site.nodes[WORKER].send_signal(signal.SIGKILL)
    site.stop(WORKER)
    shell(site, f"umount -l {WORKER}; cp --sparse=always disk after; mount -o loop after {WORKER}")
    (site.root / "boot").write_text(str(uuid.uuid4()))
    boot = f'mount --bind {site.root}/boot /proc/sys/kernel/random/boot_id && exec "$@"'
    site.launchers[WORKER] = ["unshare", "-m", "sh", "-c", boot, "sh"]
    site.start(WORKER)
    wait_until(lambda: site.request("head1", "alice", "GET", "/jobs/1_1/files")[0] != 503)
    site.wait_ready()


def assert_complete(site, job, tasks):
    site.goctl("alice", "files", "get", job, "work/out", "out")
    files = [path for path in (site.root / "out").rglob("*") if path.is_file()]
    assert [file.read_text() == INPUT for file in files] == [True] * 2 * tasks
    assert site.goctl("alice", "logs", job).count("done") == tasks


@pytest.mark.parametrize(("tasks", "source"), [(1, "copy"), (150, "copy"), (150, "upload")])
def test_tasks_that_have_succeeded_keep_their_files(site, tasks, source):
    given, first = (
        ("--upload=inputs", ":") if source == "upload" else ("-vdata", "cp -r /srv/inputs .")
    )
    options = ["-q", *SIZE, given, f"--array=1-{tasks}", "--wrap", f"{first}; {TASK}"]
    job = site.goctl("alice", "submit", *options)
    site.goctl("alice", "wait", job)
    cut_power_and_boot(site)
    assert_complete(site, job, tasks)


def test_volume_has_the_folders_of_just_the_tasks_that_have_succeeded(site):
    def published():
        return {folder.name for folder in site.data.glob(f"kept/{job}/*")}

    keep = ["--upload=inputs", "--keep=out", "--keep-on=data/kept"]
    job = site.goctl("alice", "submit", "-q", *SIZE, *keep, "--array=1-300", "--wrap", TASK)
    wait_until(lambda: len(published()) > 100, "short tasks publish", 60)
    cut_power_and_boot(site)
    wait_until(lambda: site.job(job).get("finished_at"), "the job has ended", 120)
    tasks = site.api("alice", "GET", f"/jobs/{job}/tasks?limit=300&state=succeeded")["items"]
    succeeded = {str(task["task"]) for task in tasks}
    assert len(succeeded) > 200
    wait_until(lambda: published() == succeeded, "the other folders are taken back")
    files = [path for path in site.data.glob(f"kept/{job}/*/out/**/*") if path.is_file()]
    assert [file.read_text() == INPUT for file in files] == [True] * 2 * len(succeeded)


def test_tasks_without_a_directory_keep_their_logs(site):
    script = 'echo "<$GO_TASK_ID>"'
    job = site.goctl("alice", "submit", "-q", *SIZE, "--array=1-300", "--wrap", script)
    site.goctl("alice", "wait", job)
    cut_power_and_boot(site)
    assert (site.root / WORKER / "attempts/arrays" / job / "logs").exists()
    lines = site.goctl("alice", "logs", job).splitlines()
    assert [line.split()[-1] for line in lines] == [f"<{index}>" for index in range(1, 301)]
    assert site.goctl("alice", "logs", f"{job}_200") == "<200>"
    attempts = site.root / WORKER / "attempts"
    silent = next(index for index in range(1, 301) if not (attempts / f"{job}-{index}-1").exists())
    site.goctl("alice", "files", "rm", f"{job}_{silent}", "stdout.log")
    lines.remove(f"<{silent}>")
    assert site.goctl("alice", "logs", job).splitlines() == lines
    assert not (attempts / f"{job}-{silent}-1").exists()


@pytest.mark.parametrize(
    ("agent", "state"), [("SIGSTOP", "system_error"), ("SIGKILL", "succeeded")]
)
def test_exit_that_only_the_shim_has_recorded_counts_only_after_a_sync(site, agent, state):
    """A shim syncs the files only if no goagent waits, and its status only after a second."""
    options = ["-vdata", "--upload=inputs", "--output=out:data/copied"]
    script = f"sleep 1.1; touch /srv/up; until [ -e /srv/go ]; do sleep 0.05; done; {TASK}"
    job = site.goctl("alice", "submit", "-q", *SIZE, *options, "--wrap", script)
    wait_until(lambda: (site.data / "up").exists() and site.job(job)["state"] == "running")
    site.nodes[WORKER].send_signal(signal.Signals[agent])
    if agent == "SIGKILL":
        site.nodes[WORKER].wait(check=False)
    (site.data / "go").touch()
    [status] = (site.root / WORKER / "shims").rglob("*status")
    subprocess.run(["flock", status, "true"], check=True)
    cut_power_and_boot(site)
    wait_until(lambda: site.job(job).get("finished_at"), "the job has ended")
    assert site.job(job)["state"] == state
    if state == "succeeded":
        assert_complete(site, job, 1)
        assert [file.read_text() for file in (site.data / "copied").rglob("a")] == [INPUT]
