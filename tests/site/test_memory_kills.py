"""A task is out of memory once the kernel has killed any of its processes for that."""

import json
import subprocess

import pytest

from lab import IMAGE, PROGRAMS, Lab
from support.packages import REPOSITORY
from support.processes import wait_until

# The shell goes on without `dd`, and exits with 0.
HOG = "dd if=/dev/zero bs=200M count=1 2>/dev/null | wc -c"
UNTIL_END = "echo ready; until [ -e end ]; do sleep 0.1; done"
RUNTIMES = {
    "docker": ["--image", IMAGE],
    "warm": ["--image", IMAGE, "--warm"],
    "process": [],
}


@pytest.fixture(scope="module")
def site():
    subprocess.run([REPOSITORY / "packaging/images.sh", IMAGE], check=True)
    with Lab.create(PROGRAMS, is_isolated=True) as site:
        site.ports["head1"] = 8389
        site.init()
        site.add_alice()
        for name in "docker1", "process1", "process2":
            site.join(name)
        site.wait_ready()
        wait_until(lambda: site.cluster_version() >= 5, "the cluster has its version")
        yield site


@pytest.fixture(params=RUNTIMES)
def submit(request, site):
    def submit(script, *options):
        size = ["--cpu", "1", "--mem", "64M"]
        options = [*size, *RUNTIMES[request.param], *options, "--wrap", script]
        return site.goctl("alice", "submit", "-q", *options)

    return submit


def ending(site, job):
    found = site.job(job)
    return found["state"], found["exit_code"], found["oom_killed"]


def start(site, submit, then):
    job = submit(f"{UNTIL_END}; {then}")
    log = ("head1", "alice", "GET", f"/jobs/{job}/logs")
    wait_until(lambda: site.request(*log) == (200, "ready\n"), "the job runs")
    return job


def test_kill_in_a_pipe_fails_the_task_and_its_consumer(site, submit):
    job = submit(f"if [ $GO_TASK_ID = 1 ]; then {HOG}; fi > n", "--array", "0-2")
    consumer = submit("cat n/*", "--results-of", f"{job}:n")
    assert "out_of_memory" in site.goctl("alice", "wait", job, code=137)
    assert ending(site, f"{job}_1") == ("out_of_memory", 137, True)
    assert ending(site, f"{job}_2") == ("succeeded", 0, False)
    assert "--allow-oom-kills" in site.goctl("alice", "show", f"{job}_1")
    site.goctl("alice", "wait", consumer, code=125)
    assert "started_at" not in site.job(consumer)


def test_option_accepts_the_kill(site, submit):
    job = submit(f"{HOG}; echo $GO_ALLOW_OOM_KILLS", "--allow-oom-kills", "--wait")
    assert ending(site, job) == ("succeeded", 0, True)
    assert site.goctl("alice", "logs", job).split() == ["0", "1"]


def test_retry_with_more_memory_gives_the_right_result(site, submit):
    job = submit(HOG, "--retry", "1:oom", "--retry-mem", "5x", "--retry-delay", "1s", "--wait")
    assert site.goctl("alice", "logs", job) == str(200 << 20)


@pytest.mark.parametrize(
    ("then", "expected"),
    [("true", ("succeeded", 0, False)), (HOG, ("out_of_memory", 137, True))],
    ids=["only there", "also in the job"],
)
def test_kill_in_a_session_does_not_count(site, submit, then, expected):
    job = start(site, submit, then)
    assert site.goctl("alice", "exec", job, "--", "sh", "-c", HOG) == "0"
    hog = ["dd", "if=/dev/zero", "of=/dev/null", "bs=200M", "count=1"]
    site.goctl("alice", "exec", job, "--", *hog, code=137)
    site.goctl("alice", "files", "put", job, "passphrase", "work/end")
    site.goctl("alice", "wait", job, code=expected[1])
    assert ending(site, job) == expected


def test_open_session_hides_no_kill_of_the_job(site, submit):
    job = start(site, submit, HOG)
    argv = [PROGRAMS / "goctl", "exec", job, "--", "sh", "-c", "touch end; sleep 600; true"]
    subprocess.run(argv, env=site.goctl_env("alice"), capture_output=True, timeout=120)
    site.goctl("alice", "wait", job, code=137)
    assert ending(site, job) == ("out_of_memory", 137, True)


@pytest.mark.parametrize(
    ("layout", "failure", "code"),
    [
        ("each", "exit 3", 3),
        ("each", HOG, 137),
        ("each", "rm out", 125),
        ("first", HOG, 137),
    ],
    ids=["exit", "kill", "missing-output", "kill-in-step"],
)
def test_rank_replaces_no_output_if_another_fails(site, request, layout, failure, code):
    folder = site.directory(request.node.callspec.id)
    site.admin("volume", "set", "ranks", "--path", folder, "--mount", "/mnt", "--rw")
    options = ["--nodes=2", "--mem=64M", "-v", "ranks", "--output=out:ranks/{task}"]
    if layout == "first":
        options.append("--first-node-only")

    def run(content, other_rank, code):
        mark = f"/mnt/{content}"
        script = f"echo {content} >out; "
        if layout == "first":
            script += f"srun sh -c '[ $GO_RANK = 0 ] || {other_rank}'"
        else:
            script += f"[ $GO_RANK != 0 ] || exec touch {mark}; "
            script += f"until [ -e {mark} ]; do sleep 0.1; done; {other_rank}"
        job = site.goctl("alice", "submit", "-q", *options, "--wrap", script)
        site.goctl("alice", "wait", job, code=code)
        return {path.read_text() for path in folder.glob("[01]")}

    assert run("good", "true", 0) == {"good\n"}
    assert run("bad", failure, code) == {"good\n"}


def test_rank_that_waits_with_its_outputs_is_suspended_with_the_others(site):
    folder = site.directory("suspended")
    site.admin("volume", "set", "paused", "--path", folder, "--mount", "/mnt", "--rw")
    options = ["--nodes=2", "--mem=64M", "-v", "paused", "--output=out:paused/{task}"]
    script = "echo >out; [ $GO_RANK != 0 ] || exec touch /mnt/ended; "
    script += "until [ -e /mnt/go ]; do sleep 0.1; done"
    job = site.goctl("alice", "submit", "-q", *options, "--wrap", script)
    wait_until((folder / "ended").exists, "the first rank has ended")
    site.goctl("alice", "suspend", job)
    wait_until(lambda: site.job(job)["state"] == "suspended", "the job is suspended")
    (folder / "go").touch()
    assert not list(folder.glob("[01]"))
    site.goctl("alice", "resume", job)
    site.goctl("alice", "wait", job)
    assert len(list(folder.glob("[01]"))) == 2


def test_kill_on_another_rank_fails_the_job(site):
    script = f"srun sh -c '[ $GO_RANK = 0 ] || {HOG}'"
    options = ["-N2", "--mem=64M", "-w", "process1,process2", "-o", "/dev/null", "-D", "/"]
    job = site.goctl("alice", "slurm", "sbatch", "--parsable", *options, "--wrap", script)
    site.goctl("alice", "wait", job, code=137)
    shown = json.loads(site.goctl("alice", "show", "-o", "json", job))
    assert (shown["state"], shown["exit_code"]) == ("out_of_memory", 137)
    fields = ["-nPX", "-o", "State,ExitCode", "-j", job]
    state, code = site.goctl("alice", "slurm", "sacct", *fields).split("|")
    assert (state, code == "0:0") == ("OUT_OF_MEMORY", False)
