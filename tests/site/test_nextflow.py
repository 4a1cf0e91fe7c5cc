"""The profile for Nextflow. Processes with a container are in test_chosen_image.py."""

import subprocess
from pathlib import Path

import pytest

from hosts import RUNTIMES, Cluster
from nextflow import Nextflow

CHECK_MEMORY = Path(__file__).parents[2] / "ctl/slurm/src/nextflow_memory.sh"
# The kernel kills `sort`, and the pipe succeeds.
SORT = "head -c 200m /dev/zero | sort | wc -c"
KILLED = "a process of this task was killed for lack of memory"
V1 = "5:cpu:/other\n4:memory:/job\n0::/other\n"


@pytest.fixture(scope="module", params=RUNTIMES)
def site(request):
    with Cluster.with_workers(request.param, 1) as cluster:
        cluster.new_directory()
        yield cluster


@pytest.mark.parametrize(
    ("cgroups", "kills", "variable", "code"),
    [
        ("0::/\n", {"memory.events": 1}, "", 137),
        ("0::/job\n", {"job/memory.events": 10}, "", 137),
        ("0::/job\n", {"job/memory.events": 0, "memory.events": 1}, "", 0),
        ("0::/job\n", {"job/memory.events": 1}, "GO_ALLOW_OOM_KILLS=1", 0),
        ("0::/job\n", {"job/memory.events": 1}, "GO_JOB_ID=", 0),
        (V1, {"memory/job/memory.oom_control": 1}, "", 137),
        (V1, {"memory/job/memory.oom_control": 0, "memory/memory.oom_control": 1}, "", 0),
        (V1, {"memory/memory.oom_control": 1}, "", 137),
        (V1, {}, "", 0),
    ],
)
def test_kill_is_found_in_the_own_cgroup_of_either_version(
    tmp_path, cgroups, kills, variable, code
):
    files = {f"cgroup/{path}": f"oom 3\noom_kill {count}\n" for path, count in kills.items()}
    for path, text in (files | {"proc/self/cgroup": cgroups, "cgroup/tasks": ""}).items():
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).write_text(text)
    script = "mount --bind cgroup /sys/fs/cgroup; mount --bind proc /proc"
    script += f"; source {CHECK_MEMORY}; GO_JOB_ID=1; {variable} godocker_check_memory"
    argv = ["unshare", "--mount", "bash", "-euc", script]
    assert subprocess.run(argv, cwd=tmp_path, check=False).returncode == code


def test_process_without_a_container_runs_and_reports_a_kill_for_memory(site):
    own_scripts = [{}, {"afterScript": "true"}, {"beforeScript": "true"}]
    nextflow = Nextflow(site.shell("goctl slurm nextflow"), *own_scripts)
    for task in nextflow.tasks:
        assert task.modules == []
        assert task.run(site, "echo ran") == (0, "ran")
        assert task.run(site, "exit 3") == (3, "")
        status, log = task.run(site, SORT, "--mem 64M")
        assert (status, log.count(KILLED)) == (137, 1)


def test_jobs_are_listed_for_a_login_with_another_name(site):
    job = site.sbatch("--wait", "true")
    nextflow = Nextflow(site.shell("goctl slurm nextflow"))
    assert nextflow.states(site, "local-name")[job] == "CD"
