"""GPUs through CDI, their memory and hours, and RDMA devices. Other devices stand in for them."""

import json
import os
import subprocess
from pathlib import Path

import pytest

from lab import PROGRAMS, Lab
from support.processes import wait_until

long = pytest.mark.long
SPECIFICATION = (
    Path(os.environ["DOCKER_HOST"].removeprefix("unix://")).with_name("cdi") / "gpu.json"
)


def describe_cards(library_of_second="/etc/passwd"):
    devices = []
    for name, library in ("0", "/etc/passwd"), ("1", library_of_second):
        nodes = [{"path": f"/dev/card{name}", "hostPath": "/dev/zero"}]
        mounts = [{"hostPath": library, "containerPath": f"/lib{name}", "options": ["bind", "ro"]}]
        devices.append({"name": name, "containerEdits": {"deviceNodes": nodes, "mounts": mounts}})
    written = SPECIFICATION.with_suffix(".new")
    written.write_text(
        json.dumps({"cdiVersion": "0.6.0", "kind": "amd.com/gpu", "devices": devices})
    )
    written.rename(SPECIFICATION)


@pytest.fixture(scope="module")
def site(lab):
    describe_cards()
    with Lab.create(PROGRAMS, is_isolated=True) as site:
        site.ports["head1"] = 8361
        site.init()
        site.add_alice()
        site.join(
            "docker1",
            GODOCKER_RUNTIME__GPUS="0:mi100:32G,1:mi250:64G",
            GODOCKER_RUNTIME__RDMA_DEVICES='["/dev/fuse"]',
        )
        site.wait_ready()
        wait_until(lambda: site.cluster_version() > 1, "the cluster has its version")
        yield site
    SPECIFICATION.unlink()


@long
def test_a_job_gets_only_a_gpu_with_enough_memory(site):
    cards = ["--", "find", "/dev", "-name", "card*"]
    assert site.run(*cards) == ""
    assert site.run("--gpus", "1", "--gpu-mem", "40G", *cards) == "/dev/card1"
    assert "can never start" in site.run("--gpus", "2", "--gpu-mem", "40G", *cards, code=125)


def test_gpu_that_the_engine_cannot_provide_fails_no_task(site):
    large = ["--gpus=1", "--gpu-mem=40G", "--no-requeue"]
    site.run(*large, "--", "true")
    # An upgrade of the driver removes the libraries that the CDI file names.
    describe_cards("/usr/lib/libcuda.so.535.1")
    try:
        job = site.submit(*large, "--array=1-3", "--", "ls", "/dev/card1")
        site.wait_finding("node_degraded", "GPU 1 is faulty: Docker cannot give it")
        assert "write the CDI file again" in site.findings()["node_degraded"]
        assert site.run("--gpus=1", "--", "find", "/dev", "-name", "card*") == "/dev/card0"
        assert "finished_at" not in site.job(job)
    finally:
        describe_cards()
    site.goctl("alice", "wait", job)
    wait_until(lambda: "node_degraded" not in site.findings(), "the alarm has ended", 60)


@long
def test_gpu_hours_limit_only_jobs_with_gpus(site):
    site.admin("quota", "set", "alice", "--gpu-hours", "3")
    site.run("--time", "9h", "--", "true")
    hours = ["--gpus", "1", "--time", "2h", "--"]
    first, second = site.submit(*hours, "sleep", "600"), site.submit(*hours, "true")
    wait_until(lambda: "GPU-hours" in site.goctl("alice", "why", second), "it waits for hours", 60)
    site.goctl("alice", "cancel", first)
    site.goctl("alice", "wait", second)
    site.admin("quota", "clear", "alice")


@long
@pytest.mark.parametrize("options", [[], ["--warm"]])
def test_only_jobs_on_the_host_network_get_rdma(site, options):
    site.admin("policy", "set", "--host-network-everyone")
    script = [*options, "--", "sh", "-c", "find /dev -name fuse; ulimit -l"]
    highest = subprocess.getoutput("ulimit -l unlimited 2>/dev/null; ulimit -Hl")
    assert site.run("--network", "host", *script) == f"/dev/fuse\n{highest}"
    assert "fuse" not in site.run(*script)


@long
def test_a_client_of_the_first_release_neither_sees_nor_erases_new_settings(site):
    before = site.api("admin", "GET", "/policy")
    site.admin("policy", "set", "--user-gpu-hours", "731", "--slurm-qos", "long=")
    assert site.api("admin", "GET", "/policy") == before
    site.api("admin", "PUT", "/policy", before)
    assert all(text in site.admin("policy", "show") for text in ["731", "long="])
    site.admin("policy", "set", "--user-gpu-hours", "none")
    assert "731" not in site.admin("policy", "show")
