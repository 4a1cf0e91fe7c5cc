"""Arrays of short tasks: prefetched, run in slots, and without a directory if they are silent."""

import json
import os
import signal
from contextlib import suppress

import pytest

from lab import IMAGE, PROGRAMS, Lab
from support.processes import wait_until

# Two tasks at a time.
HALF = ["--cpu", "8", "--mem", "64M", "--network", "none"]
NOTE = "echo $GO_TASK_ID >> /srv/$GO_JOB_ID"


@pytest.fixture(scope="module", params=["process1", "docker1"])
def site(request, lab):
    with Lab.create(PROGRAMS, is_isolated=True) as site:
        site.ports["head1"] = 8391
        site.worker = request.param
        site.init()
        site.add_alice()
        site.admin("volume", "set", "notes", "--path", site.data, "--mount", "/srv", "--rw")
        site.join(site.worker)
        site.wait_ready()
        wait_until(lambda: site.cluster_version() > 1, "the cluster has its version")
        yield site
        warm = site.root / site.worker / "shims/warm"
        wait_until(lambda: not list(warm.glob("*")), "the warm containers are removed")


def submit(site, text, *options):
    (site.root / "task.sh").write_text(text)
    image = ["--image", IMAGE] if site.worker == "docker1" else []
    options = [*image, *HALF, "--volume", "notes", *options]
    return site.goctl("alice", "submit", "-q", *options, "task.sh")


def notes(site, job):
    file = site.data / job
    return [int(line) for line in file.read_text().split()] if file.exists() else []


def wait_for_notes(site, job, count):
    wait_until(lambda: len(notes(site, job)) >= count, f"{count} tasks have run", 60)


def counts(site, job):
    return {group["state"]: group["count"] for group in site.job(job)["array"]["states"]}


def restart(site, name):
    site.nodes[name].send_signal(signal.SIGKILL)
    site.stop(name)
    site.start(name)


def test_each_task_runs_once_with_its_result_while_nodes_are_killed(site):
    text = f"{NOTE}; [ $((GO_TASK_ID % 10)) != 0 ] || {{ echo $GO_TASK_ID; exit 3; }}"
    job = submit(site, text, "--array", "1-600")
    for count, name in [(100, site.worker), (250, "head1"), (350, site.worker)]:
        wait_for_notes(site, job, count)
        restart(site, name)
    wait_for_notes(site, job, 450)
    site.stop(site.worker)
    site.start(site.worker)
    site.goctl("alice", "wait", job, code=3)
    assert sorted(notes(site, job)) == list(range(1, 601))
    assert counts(site, job) == {"succeeded": 540, "failed": 60}
    lines = site.goctl("alice", "logs", f"{job}_*").splitlines()
    assert [int(line) for line in lines] == list(range(10, 601, 10))


def test_no_task_fails_because_goagent_stops(site):
    job = submit(site, NOTE, "--array", "1-50000")
    for _ in range(15):
        wait_for_notes(site, job, len(notes(site, job)) + 30)
        site.stop(site.worker)
        site.start(site.worker)
    site.goctl("alice", "cancel", job)
    wait_until(lambda: site.job(job)["state"] in ("cancelled", "failed"), "it has ended")
    assert set(counts(site, job)) == {"succeeded", "cancelled"}


def test_printing_tasks_keep_their_lines_while_their_node_is_killed(site):
    """Without a volume, and each with its own name in the files of its slot."""
    image = ["--image", IMAGE] if site.worker == "docker1" else []
    script = 'grep -qw "$(hostname)" /etc/hosts && echo $GO_TASK_ID'
    job = site.goctl("alice", "submit", "-q", *image, *HALF, "--array=1-400", "--wrap", script)
    for count in 60, 200:
        wait_until(lambda n=count: counts(site, job).get("succeeded", 0) > n, "tasks have run", 60)
        restart(site, site.worker)
    site.goctl("alice", "wait", job)
    assert site.goctl("alice", "logs", job).split() == [str(index) for index in range(1, 401)]


def test_prepared_tasks_run_once_in_their_turn_and_in_a_clean_container(site):
    """They last long enough for the next to prepare. Some leave a socket in TIME_WAIT."""
    script = """
        [ $(wc -l < /proc/net/tcp) = 1 ] && [ $(wc -l < /proc/net/tcp6) = 1 ] || exit 9
        read start rest < /proc/uptime
        [ $((GO_TASK_ID % 25)) != 0 ] || { busybox nc -l -p 9999 -e true &
            until busybox nc 127.0.0.1 9999 < /dev/null 2> /dev/null; do :; done; }
        sleep 0.06
        read end rest < /proc/uptime
        echo $GO_TASK_ID $start $end
    """
    image = ["--image", IMAGE] if site.worker == "docker1" else []
    options = [*image, *HALF, "--array=1-200", "--wrap", script]
    shims = site.root / site.worker / "shims/attempts"
    # For each restart, whether a task was waiting in its sandbox.
    restarts = []

    def is_prepared():
        with suppress(FileNotFoundError):
            return any(file.read_bytes().endswith(b"its turn") for file in shims.glob("*.status"))

    def restart_when_prepared(job):
        """On a busy host, tasks can last too long for any to be prefetched."""
        if not image or is_prepared():
            restarts.append(True)
        elif site.job(job)["state"] in ("succeeded", "failed"):
            restarts.append(False)
        else:
            return False
        restart(site, site.worker)
        return True

    def run_array():
        job = site.goctl("alice", "submit", "-q", *options)
        for count in 40, 100:
            wait_until(lambda n=count: counts(site, job).get("succeeded", 0) > n, "tasks ran", 60)
            wait_until(lambda: restart_when_prepared(job), "a task is prepared, or all ended", 120)
        site.goctl("alice", "wait", job)
        lines = site.goctl("alice", "logs", job).split("\n")
        runs = [list(map(float, line.split())) for line in lines]
        assert [index for index, _, _ in runs] == list(range(1, 201))
        assert max(sum(start <= at < end for _, start, end in runs) for _, at, _ in runs) == 2
        with suppress(AssertionError):
            wait_until(lambda: not list(shims.glob(f"{job}-*")), timeout=30)
        assert not list(shims.glob(f"{job}-*"))
        return sum(restarts) >= 2

    wait_until(run_array, "two restarts have met a prepared task", 600)


def test_node_continues_without_a_head_and_yields_to_another_job(site):
    job = submit(site, f"{NOTE}; sleep 0.02", "--array", "1-5000")

    def runs_without_head():
        wait_for_notes(site, job, len(notes(site, job)) + 50)
        site.nodes["head1"].send_signal(signal.SIGSTOP)
        try:
            # More than the two that have resources.
            goal = len(notes(site, job)) + 6
            return wait_until(lambda: len(notes(site, job)) >= goal, timeout=1)
        except AssertionError:
            return False
        finally:
            site.nodes["head1"].send_signal(signal.SIGCONT)

    wait_until(runs_without_head, "tasks are prefetched", 30)
    site.goctl("alice", "update", job, "--nice", "100")
    site.goctl("alice", "wait", submit(site, "true"))
    site.goctl("alice", "cancel", job)
    wait_until(lambda: site.job(job)["state"] == "cancelled", "it has ended")
    ran = notes(site, job)
    assert len(set(ran)) == len(ran)
    assert len(ran) - counts(site, job)["succeeded"] in range(5)


def test_each_short_task_gets_its_own_input_and_result(site):
    folder = site.data / "inputs"
    folder.mkdir()
    for index in range(1, 151):
        (folder / str(index)).write_text(f"{index * 7}\n")
    (site.root / "uploaded").write_text("3\n")
    array = ["--array", "1-150", "--upload", "uploaded"]
    first = submit(site, "cp in a", *array, "--input", "notes/inputs/{task}:in")
    text = "read a <a; read b <uploaded; echo $((a + b))"
    second = submit(site, text, *array, "--results-of", f"{first}_{{task}}:a")
    site.goctl("alice", "wait", second)
    sums = site.goctl("alice", "logs", second).split()
    assert sums == [str(index * 7 + 3) for index in range(1, 151)]
    for job in first, second:
        assert "prefetching" not in site.job(job)["reuse_prevented"]


def test_short_tasks_deliver_their_own_outputs_while_no_head_answers(site):
    def delivered(job):
        return len(list(site.data.glob(f"kept/{job}/*/a")))

    def delivers_without_head():
        goal = delivered(first) + 50
        wait_until(lambda: delivered(first) >= goal, "tasks deliver", 60)
        site.nodes["head1"].send_signal(signal.SIGSTOP)
        try:
            # More than the two that have resources.
            goal = delivered(first) + 6
            return wait_until(lambda: delivered(first) >= goal, timeout=1)
        except AssertionError:
            return False
        finally:
            site.nodes["head1"].send_signal(signal.SIGCONT)

    keep = ["--keep", "a", "--keep-on", "notes/kept"]
    first = submit(site, "echo $GO_TASK_ID >a", "--array", "1-5000", *keep)
    wait_until(delivers_without_head, "tasks with outputs are prefetched", 60)
    site.goctl("alice", "cancel", first)
    wait_until(lambda: site.job(first)["state"] == "cancelled", "it has ended")

    array = ["--array", "1-150"]
    second = submit(site, "echo $((GO_TASK_ID * 7)) >a", *array, *keep)
    taken = ["--results-of", f"{second}_{{task}}:a", "--output", "b:notes/sums/{task}"]
    third = submit(site, "read a <a; echo $((a + 3)) >b", *array, *taken)
    site.goctl("alice", "wait", third)
    sums = [(site.data / f"sums/{index}").read_text() for index in range(1, 151)]
    assert sums == [f"{index * 7 + 3}\n" for index in range(1, 151)]
    assert "prefetching" not in site.job(third)["reuse_prevented"]


def test_task_whose_delivery_lasts_shows_as_running_and_can_be_cancelled(site):
    keep = ["--keep", "a", "--keep-on", "notes/slow"]
    job = submit(site, "truncate -s 900G a", "--array", "1-2", *keep)
    wait_until(lambda: counts(site, job).get("running") == 2, "the heads know of both starts")
    site.goctl("alice", "cancel", job)
    wait_until(lambda: site.job(job)["state"] == "cancelled", "it has ended")
    assert not list(site.data.glob(f"slow/{job}/*"))


def test_long_task_holds_up_no_other(site):
    wait = "until [ $(wc -l < /srv/$GO_JOB_ID) = 149 ]; do sleep 0.1; done"
    job = submit(
        site, f"[ $GO_TASK_ID != 70 ] || {wait}; {NOTE}; echo $GO_TASK_ID", "--array", "1-150"
    )
    lines = site.goctl("alice", "logs", "-f", f"{job}_*").splitlines()
    assert [int(line) for line in lines] == list(range(1, 151))
    site.goctl("alice", "wait", job)
    for index in range(60, 120):
        assert site.job(f"{job}_{index}")["attempt"] == f"{job}_{index}#1"


def test_silent_task_has_its_files_once_they_are_asked_for(site):
    text = '[ "$(ls -A)" = cmd.sh ] && { [ $GO_TASK_ID != 9 ] || touch result; }'
    job = submit(site, text, "--array", "1-80")
    site.goctl("alice", "wait", job)
    restart(site, site.worker)
    site.goctl("alice", "wait", submit(site, "true"))
    attempts = site.root / site.worker / "attempts"
    assert site.goctl("alice", "logs", f"{job}_*") == ""
    assert site.goctl("alice", "logs", "-f", f"{job}_*") == ""
    site.goctl("alice", "files", "get", f"{job}_*", "work/result", code=3)
    assert [path.parent.name for path in attempts.glob(f"{job}-*/work")] == [f"{job}-9-1"]

    summary = json.loads(site.goctl("alice", "files", "get", f"{job}_50", "summary.json", "-"))
    assert (summary["attempt"], summary["exit_code"]) == (f"{job}_50#1", 0)
    assert summary["cpu_micros"] > 0
    modified = (attempts / f"{job}-50-1/stdout.log").stat().st_mtime_ns
    assert modified == summary["finished_ms"] * 10**6
    assert site.goctl("alice", "files", "get", f"{job}_51", "work/cmd.sh", "-") == text

    def tree(index):
        root = attempts / f"{job}-{index}-1"
        files = {path: os.lstat(path) for path in [root, *root.rglob("*")] if path.name != "result"}
        return {
            path.relative_to(root): (s.st_mode, s.st_uid, s.st_gid) for path, s in files.items()
        }

    assert tree(50) == tree(9)
