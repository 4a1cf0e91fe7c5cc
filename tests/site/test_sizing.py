"""Automatic memory, `--debug` and the comparison of failures, on both runtimes."""

import random
import signal
from datetime import datetime

import pytest

from lab import IMAGE, PROGRAMS, Lab
from support.processes import wait_until

MIB = 1 << 20
# The buffer of dd stays full while the given command runs.
USE = "dd if=/dev/zero bs={}M count=1 | (head -c 1; {}; cat) >/dev/null"


@pytest.fixture(
    scope="module", params=[pytest.param("process1", marks=pytest.mark.long), "docker1"]
)
def site(request, lab):
    with Lab.create(PROGRAMS, is_isolated=True) as site:
        site.ports |= {"head1": 8471, "head2": 8473, "head3": 8475}
        site.worker = request.param
        site.init()
        site.add_alice()
        site.admin("volume", "set", "notes", "--path", site.data, "--mount", "/srv")
        site.join("head2")
        site.join("head3")
        site.join(site.worker, GODOCKER_RUNTIME__MEMORY_MIB="1024")
        site.wait_ready()
        wait_until(lambda: site.cluster_version() > 1, "the cluster has its version")
        yield site
        warm = site.root / site.worker / "shims/warm"
        wait_until(lambda: not list(warm.glob("*")), "the warm containers are removed")


def submit(site, name, text, *options):
    image = ["--image", IMAGE] if site.worker == "docker1" else []
    options = [*image, "--name", name, "--network", "none", "--mem", "64M", *options]
    return site.goctl("alice", "submit", "-q", *options, "--wrap", text)


def run(site, *args, code=0):
    job = submit(site, *args)
    site.goctl("alice", "wait", job, code=code)
    return job


def wait_kept(site, job):
    wait_until(lambda: "is kept" in site.job(job).get("reason", ""), "it is kept")


@pytest.mark.long
def test_array_of_unequal_tasks_succeeds_with_a_change_of_leader(site):
    def voters():
        return sum(member["voter"] for member in site.api("admin", "GET", "/raft")["members"])

    wait_until(lambda: voters() == 3, "all heads vote")
    rng = random.Random(1)
    sizes = [50] * 14 + [400, 150, 300] + [rng.randint(50, 400) for _ in range(19)]
    (site.root / "sizes").write_text("\n".join(map(str, sizes)))
    text = USE.format("${GO_ENTRY}", "sleep 1")
    job = submit(site, "mix", text, "--each-line=sizes", "--mem=auto:500M")
    wait_until(lambda: site.job(f"{job}_14")["attempts"], "the first large task starts", 60)
    nodes = site.api("admin", "GET", "/nodes")["items"]
    [leader] = [node["name"] for node in nodes if node.get("leader")]
    site.heads = sorted({"head1", "head2", "head3"} - {leader})
    site.nodes[leader].send_signal(signal.SIGKILL)
    site.stop(leader)
    site.goctl("alice", "wait", job)
    site.start(leader)
    tasks = [site.job(f"{job}_{index}") for index in range(len(sizes))]
    for size, task in zip(sizes, tasks, strict=True):
        assert task["state"] == "succeeded" and len(task["attempts"]) <= 2
        assert size <= task["usage"]["memory_peak_bytes"] / MIB < size + 30
    assert tasks[13]["memory_bytes"] < 150 * MIB
    assert "tasks of this array" in site.goctl("alice", "show", job)


def test_task_grows_in_place_or_runs_again(site):
    auto = ["--mem", "auto:600M", "--volume", "notes"]
    for name in ["grow", "again"]:
        run(site, name, "true", "--mem", "32M")
    job = submit(site, "grow", USE.format(300, "until [ -e /srv/go ]; do sleep 0.1; done"), *auto)
    wait_until(lambda: site.job(job)["memory_bytes"] > 300 * MIB, "it has grown")
    (site.data / "go").touch()
    site.goctl("alice", "wait", job)
    grown = site.job(job)
    assert len(grown["attempts"]) == 1 and "grown in place" in grown["message"]
    assert 300 < grown["memory_bytes"] / MIB < 450

    other = submit(site, "other", "sleep 600", "--mem", "800M")
    wait_until(lambda: site.job(other)["state"] == "running", "the node is nearly full")
    text = USE.format(300, "[ $GO_ATTEMPT = 2 ] || sleep 600") + "; echo $GO_MEMORY"
    job = submit(site, "again", text, *auto)
    wait_until(lambda: site.job(job)["memory_bytes"] == 600 * MIB, "it waits for more")
    site.goctl("alice", "cancel", other)
    site.goctl("alice", "wait", job)
    assert [it["state"] for it in site.job(job)["attempts"]] == ["out_of_memory", "succeeded"]
    assert str(600 * MIB) in site.goctl("alice", "logs", job)


def test_run_says_that_it_keeps_a_failure_and_why_shows_the_error(lab):
    options = ["--mem", "64M", "--debug", "--time", "8s", "--wrap", "echo no index >&2; exit 3"]
    said = lab.run_goctl("alice", "run", "--image", IMAGE, *options, code=3).stderr
    assert "failed with exit code 3, and is kept" in said
    assert "no index" in lab.goctl("alice", "why", "last")


def test_failed_task_is_kept_and_stays_failed(site):
    run(site, "fine", "true", "--debug")
    job = submit(site, "broken", "echo clue >/tmp/state; exit 3", "--debug")
    wait_kept(site, job)
    site.stop(site.worker)
    site.start(site.worker)
    site.wait_ready()
    limited = submit(site, "broken", "exit 4", "--debug", "--time", "2s")
    cancelled = submit(site, "slow", "sleep 600", "--debug")
    wait_until(lambda: site.job(cancelled)["state"] == "running", "it runs")
    assert site.goctl("alice", "exec", "-n", job, "--", "cat", "/tmp/state") == "clue"
    site.goctl("alice", "cancel", job, cancelled)
    site.goctl("alice", "wait", job, code=3)
    site.goctl("alice", "wait", limited, code=4)
    wait_until(lambda: site.job(cancelled)["state"] == "cancelled", "it is not kept")


def test_changed_file_of_an_upload_is_named(site):
    folder = site.root / "work"
    folder.mkdir()
    (folder / "same").write_text("same")
    for code in [0, 1]:
        (folder / "step").write_text(f"exit {code}")
        job = run(site, "step", "sh work/step", "--upload", "work", code=code)
    assert site.goctl("alice", "why", job).endswith("files differ: work/step has changed")


@pytest.mark.long
def test_kept_task_ends_after_ten_minutes(lab):
    wait_until(lambda: lab.cluster_version() > 1, "the cluster has its version")
    job = lab.submit("--debug", "--wrap", "exit 3")
    wait_until(lambda: lab.job(job)["state"] == "failed", "it ends", 700)
    start, end = (datetime.fromisoformat(lab.job(job)[at]) for at in ["started_at", "finished_at"])
    assert (end - start).total_seconds() >= 600
