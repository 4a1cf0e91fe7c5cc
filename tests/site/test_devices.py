"""GPUs through CDI, their memory and hours, and RDMA devices. Other devices stand in for them."""

import json
import os
import subprocess
from pathlib import Path

import pytest

from lab import PROGRAMS, Lab
from support.processes import wait_until

pytestmark = pytest.mark.long


@pytest.fixture(scope="module")
def site(lab):
    devices = [
        {
            "name": n,
            "containerEdits": {"deviceNodes": [{"path": f"/dev/card{n}", "hostPath": "/dev/zero"}]},
        }
        for n in "01"
    ]
    specification = (
        Path(os.environ["DOCKER_HOST"].removeprefix("unix://")).with_name("cdi") / "gpu.json"
    )
    specification.write_text(
        json.dumps({"cdiVersion": "0.6.0", "kind": "amd.com/gpu", "devices": devices})
    )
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
    specification.unlink()


def test_a_job_gets_only_a_gpu_with_enough_memory(site):
    cards = ["--", "find", "/dev", "-name", "card*"]
    assert site.run(*cards) == ""
    assert site.run("--gpus", "1", "--gpu-mem", "40G", *cards) == "/dev/card1"
    assert "can never start" in site.run("--gpus", "2", "--gpu-mem", "40G", *cards, code=125)


def test_gpu_hours_limit_only_jobs_with_gpus(site):
    site.admin("quota", "set", "alice", "--gpu-hours", "3")
    site.run("--time", "9h", "--", "true")
    hours = ["--gpus", "1", "--time", "2h", "--"]
    first, second = site.submit(*hours, "sleep", "600"), site.submit(*hours, "true")
    wait_until(lambda: "GPU-hours" in site.goctl("alice", "why", second), "it waits for hours", 60)
    site.goctl("alice", "cancel", first)
    site.goctl("alice", "wait", second)
    site.admin("quota", "clear", "alice")


@pytest.mark.parametrize("options", [[], ["--warm"]])
def test_only_jobs_on_the_host_network_get_rdma(site, options):
    site.admin("policy", "set", "--host-network-everyone")
    script = [*options, "--", "sh", "-c", "find /dev -name fuse; ulimit -l"]
    highest = subprocess.getoutput("ulimit -l unlimited 2>/dev/null; ulimit -Hl")
    assert site.run("--network", "host", *script) == f"/dev/fuse\n{highest}"
    assert "fuse" not in site.run(*script)


def test_a_client_of_the_first_release_neither_sees_nor_erases_new_settings(site):
    before = site.api("admin", "GET", "/policy")
    site.admin("policy", "set", "--user-gpu-hours", "731", "--slurm-qos", "long=")
    assert site.api("admin", "GET", "/policy") == before
    site.api("admin", "PUT", "/policy", before)
    assert all(text in site.admin("policy", "show") for text in ["731", "long="])
    site.admin("policy", "set", "--user-gpu-hours", "none")
    assert "731" not in site.admin("policy", "show")
