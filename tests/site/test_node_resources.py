"""Cores, scratch space, named resources and hooks of one node."""

import os

import pytest

from lab import IMAGE, PROGRAMS, Lab
from support.processes import wait_until

long = pytest.mark.long
CPUS = sorted(os.sched_getaffinity(0))[:2]
ALLOWED = "sed -n 's/^Cpus_allowed:\\s*//p' /proc/self/status"


@pytest.fixture(scope="module", params=["process1", "docker1"])
def node(request, lab):
    with Lab.create(PROGRAMS, is_isolated=True) as site:
        site.ports["head1"] = 8371
        site.worker, site.hooks = request.param, site.root / "hooks"
        site.hooks.mkdir(mode=0o755)
        site.launchers[site.worker] = [
            "env",
            "GODOCKER_RUNTIME__CPUS=2",
            f"GODOCKER_RUNTIME__CPUSET={CPUS[0]},{CPUS[1]}",
            "GODOCKER_STORAGE__SCRATCH_MIB=100",
            f"GODOCKER_STORAGE__SCRATCH_DIR={site.root}/scratch",
            f"GODOCKER_HOOKS__DIR={site.hooks}",
            "GODOCKER_HOOKS__TIMEOUT_SECONDS=10",
            "GODOCKER_HOOKS__HEALTH_INTERVAL_SECONDS=1",
        ]
        site.init()
        site.add_alice()
        site.join(site.worker)
        site.wait_ready()
        wait_until(lambda: site.cluster_version() > 1, "the cluster has its version")
        yield site


@pytest.fixture
def site(node):
    yield node
    for hook in node.hooks.iterdir():
        hook.unlink()
    node.goctl("alice", "slurm", "scancel", "--me")
    wait_until(lambda: not node.goctl("alice", "slurm", "squeue", "-h"), "all jobs have ended")
    node.admin("node", "undrain", node.worker)


def submit(site, text, *options, cpu=0.5):
    image = ["--image", IMAGE] if site.worker == "docker1" else []
    options = [*image, "--cpu", cpu, "--mem", "64M", "--network", "none", *options]
    return site.goctl("alice", "submit", "-q", *options, "--wrap", text)


def output(site, job):
    return wait_until(lambda: site.goctl("alice", "logs", job), "the job has printed", 60)


def cpus_of(site, job):
    mask = int(output(site, job).split()[-1].replace(",", ""), 16)
    return {cpu for cpu in range(mask.bit_length()) if mask >> cpu & 1}


def add_hook(site, name, text, mode=0o755):
    (site.root / name).write_text(f"#!/bin/sh\n{text}\n")
    (site.root / name).chmod(mode)
    (site.root / name).rename(site.hooks / name)


def wait_until_drained(site, reason):
    wait_until(lambda: reason in site.goctl("admin", "nodes", site.worker), reason, 60)


def test_whole_cpus_are_exclusive_and_fractions_share_the_rest(site):
    report = f"nproc; while {ALLOWED}; do sleep 0.2; done"
    fraction = submit(site, f"while {ALLOWED}; do sleep 0.2; done")
    assert cpus_of(site, fraction) == set(CPUS)
    whole = submit(site, report, cpu=1)
    wait_until(lambda: len(output(site, whole).split()) > 1)
    assert output(site, whole).split()[0] == "1"
    rest = set(CPUS) - cpus_of(site, whole)
    wait_until(lambda: cpus_of(site, fraction) == rest, "the fraction has moved", 60)
    site.goctl("alice", "cancel", whole)
    wait_until(lambda: cpus_of(site, fraction) == set(CPUS), "it has all again", 60)


@long
def test_cores_and_scratch_stay_taken_after_a_restart(site):
    hold = f"echo kept >$TMPDIR/file; {ALLOWED}; sleep 600"
    first, second = (submit(site, hold, "--scratch", "20M", cpu=1) for _ in range(2))
    assert cpus_of(site, first) != cpus_of(site, second)
    site.stop(site.worker)
    site.start(site.worker)
    site.goctl("alice", "cancel", second)
    array = submit(site, ALLOWED, "--array", "1-20", cpu=1)
    site.goctl("alice", "wait", array)
    for task in 1, 10, 20:
        assert cpus_of(site, f"{array}_{task}") == cpus_of(site, second)
    assert site.goctl("alice", "exec", first, "--", "cat", "/run/scratch/file") == "kept"


def test_df_finds_the_scratch_space(site):
    job = submit(site, "busybox df $TMPDIR", "--scratch", "20M")
    site.goctl("alice", "wait", job)
    assert site.goctl("alice", "logs", job).endswith("/run/scratch")


def test_scratch_is_limited_scheduled_and_deleted(site):
    first = submit(site, "touch $TMPDIR/first; echo up; sleep 600", "--scratch", "90M")
    output(site, first)
    fill = "exec </dev/zero; cd $TMPDIR; dd of=a bs=1M count=20 && ls && dd of=b bs=1M count=5"
    second = submit(site, fill, "--scratch", "20M")
    wait_until(lambda: "scratch" in site.goctl("alice", "why", second), "it waits for scratch", 60)
    site.goctl("alice", "cancel", first)
    site.goctl("alice", "wait", second, code=1)
    logs = site.run_goctl("alice", "logs", second)
    assert logs.stdout == "a\n"
    assert "No space left on device" in logs.stderr
    assert "--scratch" in site.goctl("alice", "show", second)
    assert not [file for file in (site.root / "scratch").rglob("*") if file.is_file()]


@long
def test_a_named_resource_is_counted(site):
    site.admin("node", "label", site.worker, "resource.fpga=3")
    first = submit(site, "echo up; sleep 600", "--resource", "fpga:2")
    output(site, first)
    second = submit(site, "true", "--resource", "fpga:2")
    wait_until(lambda: "fpga" in site.goctl("alice", "why", second), "it waits for them", 60)
    assert site.job(second)["state"] == "pending"
    site.goctl("alice", "cancel", first)
    site.goctl("alice", "wait", second)


def test_a_failed_prolog_drains_the_node_and_the_job_runs_later(site):
    add_hook(site, "prolog", "echo /data is not mounted; exit 3")
    job = submit(site, "echo ran; exit 7")
    wait_until_drained(site, "prolog failed: exit code 3: /data is not mounted")
    wait_until(lambda: site.job(job)["state"] == "pending", "the job is back in the queue", 60)
    calls = site.root / "calls"
    add_hook(site, "prolog", f"echo before $GO_JOB_ID $GO_USER $(id -u) >{calls}")
    add_hook(site, "epilog", f"echo after $GO_STATE $GO_EXIT_CODE >>{calls}")
    site.admin("node", "undrain", site.worker)
    site.goctl("alice", "wait", job, code=7)
    assert output(site, job) == "ran"
    assert calls.read_text() == f"before {job} alice 0\nafter failed 7\n"


@long
def test_an_epilog_that_hangs_drains_the_node_and_keeps_the_result(site):
    add_hook(site, "epilog", "sleep 600")
    site.goctl("alice", "wait", submit(site, "true"))
    wait_until_drained(site, "epilog failed: no end within 10 s")


@long
@pytest.mark.parametrize(
    ("mode", "reason"), [(0o755, "GPU is lost"), (0o775, "writable by nobody else")]
)
def test_the_health_program_drains_the_node(site, mode, reason):
    add_hook(site, "health", "echo GPU is lost; exit 1", mode)
    wait_until_drained(site, reason)


def test_scratch_has_room_for_small_files(site):
    script = "cd $TMPDIR; for name in $(seq 4500); do echo x >$name || exit; done"
    site.goctl("alice", "wait", submit(site, script, "--scratch", "20M", cpu=1))
