"""A node unpacks an upload once, and each task has its own view of it."""

import json
import os
import signal
import subprocess
from pathlib import Path

import pytest

from lab import IMAGE, PROGRAMS, Lab
from support.processes import wait_until

LARGE = 4 << 20
CHANGE = "echo $GO_TASK_ID >>data/a; rm data/b; mkdir out; mv data out/renamed; chmod 600 kept"


@pytest.fixture(scope="module", params=["process1", "docker1"])
def site(request, lab):
    with Lab.create(PROGRAMS, is_isolated=True) as site:
        site.ports["head1"] = 8397
        site.worker = request.param
        site.attempts = site.root / site.worker / "attempts"
        site.init()
        site.add_alice()
        site.join(site.worker)
        site.wait_ready()
        wait_until(lambda: site.cluster_version() > 2, "the cluster has its version")
        yield site
        wait_unmounted(site)
        warm = site.root / site.worker / "shims/warm"
        wait_until(lambda: not list(warm.glob("*")), "the warm containers are removed")


@pytest.fixture
def folder(tmp_path):
    (tmp_path / "data").mkdir()
    for name in "data/a", "data/b", "data/c", "kept":
        (tmp_path / name).write_text(f"{name}\n")
    (tmp_path / "large").write_bytes(os.urandom(LARGE))
    return tmp_path


def submit(site, folder, script, *options):
    image = ["--image", IMAGE] if site.worker == "docker1" else []
    args = ["-q", *image, "--cpu=8", "--mem=64M", "--network=none", "--upload=.", *options]
    return site.goctl("alice", "submit", *args, "--wrap", f"set -e; {script}", cwd=folder)


def files(site, *args, **options):
    return site.goctl("alice", "files", *args, **options)


def names(site, job, path):
    return {entry["name"] for entry in json.loads(files(site, "ls", "-o", "json", job, path))}


def wait_unmounted(site):
    wait_until(lambda: str(site.attempts) not in Path("/proc/mounts").read_text(), "no mount")


def disk_bytes(site):
    du = subprocess.run(["du", "-sxB1", site.attempts], capture_output=True)
    return int((du.stdout.split() or [0])[0])


def restart(site, **env):
    site.nodes[site.worker].send_signal(signal.SIGKILL)
    site.stop(site.worker)
    site.start(site.worker, **env)


def test_tasks_change_their_inputs_unseen_by_others(site, folder):
    before = disk_bytes(site)
    job = submit(site, folder, CHANGE, "--array=1-60")
    site.goctl("alice", "wait", job)
    wait_unmounted(site)
    assert disk_bytes(site) - before < 2 * LARGE
    files(site, "get", job, "work/out/renamed", "got", cwd=folder)
    for task in range(1, 61):
        found = {file.name: file.read_text() for file in (folder / f"got/{task}").iterdir()}
        assert found == {"a": f"data/a\n{task}\n", "c": "data/c\n"}
    assert names(site, f"{job}_60", "work") == {"cmd.sh", "kept", "large", "out"}


def test_kept_job_tells_an_uploaded_folder_from_one_with_results(site, folder):
    for name in "same/sub", "changed/sub":
        (folder / name).mkdir(parents=True)
        (folder / name / "a").write_text("a\n")
    job = submit(site, folder, "echo b >changed/sub/b; echo 1 >out", "--wait", "--keep=out")
    site.goctl("alice", "keep", job)
    site.stop(site.worker)
    try:
        files(site, "archive", job, "work", "--to", folder / "a.tar", code=1)
    finally:
        site.start(site.worker)
        site.wait_ready()
    notes = (folder / "a.tar").read_bytes()
    assert b"same: this input" in notes
    assert b"changed: it was not kept" in notes, "a folder with a result counts as an input"


def test_tasks_that_are_given_back_get_their_inputs_again(site, folder):
    script = "[ $GO_TASK_ID != 25 ] || sleep 2.5; cat kept; rm kept"
    job = submit(site, folder, script, "--array=1-60")
    site.goctl("alice", "wait", job)
    assert site.goctl("alice", "logs", job).count("kept") == 60


def test_sessions_and_files_reach_a_job_through_a_restart(site, folder):
    job = submit(site, folder, "until [ -e data/go ]; do sleep 0.05; done; cat data/*")
    wait_until(lambda: site.job(job)["state"] == "running")
    assert site.goctl("alice", "exec", job, "--", "cat", "kept") == "kept"
    files(site, "rm", job, "work/data/b")
    restart(site)
    wait_until(lambda: site.request("head1", "alice", "GET", f"/jobs/{job}/files")[0] == 200)
    files(site, "put", job, folder / "kept", "work/data/go")
    assert site.goctl("alice", "logs", "-f", job) == "data/a\ndata/c\nkept"
    wait_unmounted(site)
    files(site, "put", job, folder / "kept", "work/data/later")
    files(site, "rm", job, "work/data/a")
    assert names(site, job, "work/data") == {"c", "go", "later"}


def test_inputs_count_against_the_disk_limit_until_they_are_deleted(site, folder):
    for first, state in [(":", "disk_limit_exceeded"), ("rm large", "succeeded")]:
        job = submit(site, folder, f"{first}; head -c {LARGE} /dev/zero >new", "--disk-limit=6M")
        wait_until(lambda job=job: site.job(job).get("finished_at"))
        assert site.job(job)["state"] == state


def test_layer_counts_once_and_stays_until_its_last_job_is_emptied(site, folder):
    layers = site.attempts / "inputs"
    before = set(layers.glob("*"))
    first, second = submit(site, folder, "true"), submit(site, folder, "true")
    site.goctl("alice", "wait", first, second)
    wait_unmounted(site)
    [layer] = set(layers.glob("*")) - before
    for job in first, second:
        assert "kept" in names(site, job, "work")
        for name in names(site, job, "work"):
            files(site, "rm", job, f"work/{name}")
        wait_until(lambda job=job: not list(site.attempts.glob(f"{job}-*.inputs")))
    wait_until(lambda: not layer.exists(), "the layer is removed")
    assert names(site, second, "work") == set()


def test_node_without_overlays_makes_copies_and_submission_warns(folder):
    with Lab.create(PROGRAMS, is_isolated=True) as site:
        site.ports["head1"] = 8398
        site.init()
        site.add_alice()
        # An overlay cannot be the upper layer of another.
        mount = "mount -t overlay overlay -o lowerdir=low,upperdir=up,workdir=work process1"
        subprocess.run(
            f"mkdir low up work process1; {mount}", shell=True, cwd=site.root, check=True
        )
        try:
            site.join("process1")
            site.wait_ready()
            wait_until(lambda: "copies_uploads" in site.goctl("alice", "nodes", "-o", "json"))
            held = ["submit", "--hold", "--upload=large", "--array=1-512", "--", "true"]
            warning = site.run_goctl("alice", *held, cwd=folder).stderr
            assert "process1, each task gets a copy" in warning
            assert (
                site.goctl("alice", "run", "--upload=.", "--", "cat", "kept", cwd=folder) == "kept"
            )
        finally:
            subprocess.run(["umount", "-l", site.root / "process1"], check=True)
