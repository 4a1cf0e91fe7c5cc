"""A node on which people also work directly, with a stand-in for nvidia-smi."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from lab import PROGRAMS, Lab
from support.processes import wait_until

DEVICE = ["--", "printenv", "CUDA_VISIBLE_DEVICES"]
SMALL = ["--cpu", "0.5", "--mem", "64M"]


@pytest.fixture
def site():
    with Lab.create(PROGRAMS, is_isolated=True) as site:
        site.cards = site.root / "cards"
        site.cards.mkdir()
        site.init()
        path = f"{Path(__file__).parent}/programs/gpus:{site.env['PATH']}"
        site.env |= {"PATH": path, "CARDS": str(site.cards), "GODOCKER_RUNTIME__GPUS": "auto"}
        site.join("process1")
        site.add_alice()
        site.wait_ready()
        yield site


def run(site, *args, code=0):
    return site.goctl("alice", "run", *SMALL, *args, code=code)


def submit(site, *args):
    return site.goctl("alice", "submit", "-q", *SMALL, *args)


def node(site, user="admin"):
    return site.api(user, "GET", "/nodes/process1")


def sleeper(site, *args):
    """Starts a job. Returns its ID and the pid of its program."""
    site.sleepers = getattr(site, "sleepers", 0) + 1
    seconds = f"60.{os.getpid()}{site.sleepers}"
    job = submit(site, *args, "--", "sleep", seconds)
    find = ["pgrep", "-xf", f"sleep {seconds}"]
    return job, int(wait_until(lambda: subprocess.run(find, capture_output=True).stdout, "it runs"))


def test_tasks_avoid_a_gpu_that_is_used_outside(site):
    (site.cards / f"0.{os.getpid()}").write_text("C 23000\n")
    (site.cards / "1.1").write_text("C+G 600\n")
    job = submit(site, "--wait", "--no-requeue", "--gpus", "1", "--array", "1-30", *DEVICE)
    assert site.goctl("alice", "logs", "-q", job).split() == ["GPU-1"] * 30
    assert [node(site, user)["gpus"][0].get("detail") for user in ("admin", "alice")] == [
        "root",
        None,
    ]
    assert "1 gpu used outside" in site.goctl("alice", "nodes")
    assert 'gpu="GPU-0",state="used_outside",users="root"' in site.api("admin", "GET", "/metrics")
    job = submit(site, "--gpus", "2", *DEVICE)
    assert site.job(job)["reason_code"] == "Resources"
    assert "GPU GPU-0 of process1 is used outside" in site.goctl("alice", "why", job)


def test_fault_withdraws_one_gpu_and_raises_an_alarm(site):
    faults = {"lost0": "[GPU is lost]", "gone0": "device handle", "reset0": "asks for: Reset"}
    for name, text in faults.items():
        (site.cards / name).touch()
        assert run(site, "--gpus", "1", *DEVICE) == "GPU-1"
        site.wait_finding("node_degraded", text)
        (site.cards / name).unlink()
    assert run(site, "--gpus", "2", *DEVICE) == "GPU-0,GPU-1"
    (site.cards / "gone0").touch()
    site.stop("process1")
    site.start("process1")
    assert run(site, "--gpus", "1", *DEVICE) == "GPU-1"


def test_start_with_missing_cards_raises_an_alarm_and_offers_the_others(site):
    for name, text in ("none", "lists 0 of 2 GPUs"), ("gone0", "fails for some GPUs"):
        site.stop("process1")
        (site.cards / "none").unlink(missing_ok=True)
        (site.cards / name).touch()
        site.start("process1")
        site.wait_finding("node_degraded", text)
    site.admin("node", "undrain", "process1")
    assert run(site, "--gpus", "1", "--gpu-mem", "24G", *DEVICE) == "GPU-1"


def test_sound_card_is_offered_also_if_gpus_are_not_watched(site):
    site.stop("process1")
    (site.cards / "gone0").touch()
    site.start("process1", GODOCKER_RUNTIME__GPU_BUSY_MIB="0")
    site.wait_finding("node_degraded", "fails for some GPUs")
    site.admin("node", "undrain", "process1")
    assert run(site, "--gpus", "1", *DEVICE) == "GPU-1"


def test_retry_and_drain_choose_the_other_gpu(site):
    run(site, "--gpus", "1", "--retry", "1", "--wrap", "[ $CUDA_VISIBLE_DEVICES = GPU-1 ]")
    for verb, expected in ("drain", "GPU-1"), ("undrain", "GPU-0"):
        site.admin("node", verb, "process1", "--gpu", "GPU-0")
        assert run(site, "--gpus", "1", *DEVICE) == expected
    assert "no such GPU" in site.goctl(
        "admin", "admin", "node", "drain", "process1", "--gpu", "7", code=2
    )


def test_job_that_exceeds_its_share_is_ended_alone(site):
    (greedy, pid), (modest, other), (idle, _) = (
        sleeper(site, "--gpu-share", "6G") for _ in range(3)
    )
    (site.cards / f"0.{other}").write_text("C 6000\n")
    assert run(site, "--gpus", "1", *DEVICE) == "GPU-1"
    assert f"job {modest} of alice (6G)" in site.goctl("alice", "nodes", "process1")
    (site.cards / f"0.{pid}").write_text("C 6200\n")
    wait_until(lambda: site.job(greedy)["state"] == "failed", "it is ended")
    assert "--gpu-share" in site.job(greedy)["message"]
    assert run(site, "--gpu-share", "12G", *DEVICE) == "GPU-0"
    assert "can never start" in run(site, "--gpu-share", "25G", *DEVICE, code=125)
    usage = ["alice", "usage", "-o", "json"]
    wait_until(lambda: '"gpu_peak_percent": 80' in site.goctl(*usage, modest), "it is busy")
    wait_until(lambda: '"gpu_peak_percent": 0' in site.goctl(*usage, idle), "it is idle")
    site.goctl("alice", "cancel", modest, idle)
    wait_until(lambda: node(site)["jobs"] == 0, "they have ended")
    rows = json.loads(site.goctl("alice", "eff", "-o", "json", modest, idle))
    assert [row["gpu_used_ratio"] > 0 for row in rows] == [True, False]
    total = site.api("alice", "GET", "/usage")["total"]
    assert 0 < total["gpu_hours_unused"] < total["gpu_hours"] < total["elapsed_hours"] / 2


@pytest.mark.long
def test_gpu_returns_when_its_user_has_left(site):
    (site.cards / "0.1").write_text("C 300\n")
    job = submit(site, "--gpus", "2", *DEVICE)
    wait_until(lambda: node(site)["gpus"][0].get("condition"), "it is withheld")
    (site.cards / "0.1").unlink()
    site.goctl("alice", "wait", job)


@pytest.mark.long
def test_hanging_driver_blocks_no_other_job(site):
    (site.cards / "hang").touch()
    job = submit(site, "--gpus", "1", "--", "true")
    run(site, "--", "true")
    site.wait_finding("node_degraded", "does not answer")
    wait_until(lambda: site.job(job)["state"] == "pending", "it is given back")


def test_memory_and_cpus_that_others_use_are_not_promised(site):
    site.stop("process1")
    settings = {
        "SHARED": "true",
        "SYSTEM_MEMORY_MIB": "0",
        "SYSTEM_CPUS": "0",
        "MEMORY_MIB": "1048576",
    }
    site.start("process1", **{f"GODOCKER_RUNTIME__{key}": text for key, text in settings.items()})
    wait_until(lambda: node(site).get("offered"), "it offers all of the machine")
    site.admin("node", "undrain", "process1")
    own, pid = sleeper(site)
    wait_until(lambda: Path(f"/proc/{pid}/oom_score_adj").read_text() == "1000\n", "it goes first")
    site.goctl("alice", "cancel", own)
    program = "data = b'x' * (2 << 30); print(flush=True)\nwhile True: pass"
    with subprocess.Popen([sys.executable, "-c", program], stdout=subprocess.PIPE) as other:
        try:
            other.stdout.readline()
            job = site.goctl(
                "alice", "submit", "-q", "--mem", "1022G", "--no-requeue", "--", "true"
            )
            wait_until(lambda: node(site).get("used_outside", {}).get("cpu"), "a CPU is withheld")
            wait_until(lambda: "used outside" in site.goctl("alice", "why", job), "it waits")
            assert node(site)["used_outside"]["memory_bytes"] > 2 << 30
            scores = {Path(f"/proc/{pid}/oom_score_adj").read_text() for pid in ("self", other.pid)}
            assert other.poll() is None and len(scores) == 1
        finally:
            other.kill()
    site.stop("process1")
    site.start("process1", GODOCKER_RUNTIME__MEMORY_MIB="1048576")
    site.goctl("alice", "wait", job)
