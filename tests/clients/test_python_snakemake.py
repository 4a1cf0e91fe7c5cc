"""Snakemake with the executor plugin in `ctl/python`."""

import re
import shlex
import signal

import pytest

from support import packages
from support.processes import wait_until

FAILURES = """
rule all:
    input: "third", "broken", "greedy", "lost", "bare"

rule first:
    output: "first"
    resources: godocker_queue="short"
    shell: "touch started; until [ -e continue ]; do sleep 0.1; done; echo $WORD > {output}"

rule second:
    input: "first"
    output: "second"
    group: "pair"
    shell: "cp {input} {output}"

rule third:
    input: "second"
    output: "third"
    group: "pair"
    shell: "cp {input} {output}"

rule broken:
    output: "broken"
    shell: "echo no such $((1 + 1))nd sample >&2; exit 7"

rule greedy:
    output: "greedy"
    resources: godocker_queue="absent"
    shell: "touch {output}"

rule bare:
    output: "bare"
    container: "docker://godocker/busybox:1"
    shell: "touch {output}"

rule lost:
    output: "lost"
    container: "library://alpine"
    shell: "touch {output}"
"""
ENDLESS = """
rule all:
    input: "running", "pending"

rule running:
    output: "running"
    shell: "touch started; sleep 600"

rule pending:
    output: "pending"
    resources: gpu=2, gpu_model="a100"
    shell: "touch {output}"
"""


@pytest.fixture
def start(cluster, venv):
    """Starts the command of the handbook with more options, in a directory with this Snakefile."""

    def start(name, snakefile, *options, env=None):
        directory = cluster.write(f"{name}/Snakefile", snakefile).parent
        [command] = packages.examples("sh")
        program, *args = shlex.split(command.replace("python:3.11", cluster.python_image))
        argv = [venv("snakemake") / "bin" / program, *args, *options]
        env = {"PYTHONPATH": packages.installed(), **(env or {})}
        return cluster.start(argv, cwd=directory, env=env), directory

    return start


def jobs_of(cluster, snakemake):
    """Returns the jobs of a run by name."""
    [tag] = re.findall(r"--tag (\S+)", snakemake.stderr)
    listed = cluster.api("GET", f"/jobs?include_finished=true&tag={tag}")["items"]
    return {job["name"]: cluster.api("GET", f"/jobs/{job['id']}") for job in listed}


def test_example_of_the_handbook(cluster, start):
    [snakefile] = packages.examples("snakemake")
    snakefile = snakefile.replace("python:3.11", cluster.python_image)
    auto = ["--godocker-auto-mem", "--godocker-auto-time"]
    snakemake, directory = start("handbook", snakefile, *auto)
    snakemake.wait()
    assert (directory / "total.txt").read_text() == "30\n"
    count = jobs_of(cluster, snakemake)["count"]
    assert (count["cpu"], count["time_limit_seconds"]) == (2, 600)
    request = cluster.api("GET", f"/jobs/{count['id']}")["spec"]
    assert request["auto_memory"] and request["auto_time"]
    assert request["memory_bytes"] == pytest.approx(500e6, abs=1 << 20)


def test_failing_rules_and_death_of_the_head(cluster, start):
    cluster.goctl("admin", "queue", "set", "short")
    cluster.goctl("admin", "project", "set", "lab")
    cluster.api("PUT", f"/projects/lab/members/{cluster.user}", {}, admin=True)
    options = ["--keep-going", "--godocker-project", "lab", "--envvars", "WORD"]
    options += ["--default-resources", "runtime=7"]
    snakemake, directory = start("failures", FAILURES, *options, env={"WORD": "it's"})
    snakemake.wait_until((directory / "started").exists, "the first rule")
    snakemake.wait_until(lambda: "no such 2nd sample" in snakemake.stderr, "the failure")
    cluster.kill_head()
    (directory / "continue").touch()
    done = snakemake.wait(check=False)
    assert done.returncode == 1, done.stderr
    assert (directory / "third").read_text() == "it's\n"
    jobs = jobs_of(cluster, snakemake)
    assert {name: (job["state"], job["queue"], job["project"]) for name, job in jobs.items()} == {
        "first": ("succeeded", "short", "lab"),
        "pair_second_third": ("succeeded", "default", "lab"),
        "broken": ("failed", "default", "lab"),
        "bare": ("failed", "default", "lab"),
    }
    assert jobs["first"]["time_limit_seconds"] == 7 * 60
    assert jobs["pair_second_third"]["time_limit_seconds"] == 14 * 60
    assert jobs["bare"]["image"] == cluster.image
    assert "must work in the image" in done.stderr
    assert f"GO-Docker job {jobs['broken']['id']} ended as failed on worker-1" in done.stderr
    assert re.search("Cannot submit the job: queue.*absent", done.stderr), done.stderr
    assert "library://alpine is not a Docker image" in done.stderr


def test_outage_is_awaited_and_interrupt_cancels_the_jobs(cluster, start, venv):
    # PATH makes this like an image that contains Snakemake.
    options = ["--envvars", "PATH", "--godocker-volumes", "environments", "--shared-fs-usage"]
    options += ["input-output", "persistence", "sources", "storage-local-copies"]
    env = {"GOCTL_SERVER": cluster.head_urls[0], "PATH": f"{venv('snakemake')}/bin:/usr/bin:/bin"}
    snakemake, directory = start("endless", ENDLESS, *options, env=env)
    snakemake.wait_until((directory / "started").exists, "the running rule")
    snakemake.wait_until(lambda: snakemake.stderr.count("is GO-Docker job") == 2, "both jobs")
    cluster.kill_head()
    snakemake.wait_until(lambda: "The jobs continue" in snakemake.stderr, "the warning")
    cluster.restart_head()
    snakemake.send_signal(signal.SIGINT)
    snakemake.wait(check=False)
    spec = jobs_of(cluster, snakemake)["pending"]["spec"]
    assert (spec["gpus"], spec["gpu_model"]) == (2, "a100")
    wait_until(
        lambda: {job["state"] for job in jobs_of(cluster, snakemake).values()} == {"cancelled"},
        "the cancellation",
    )


def test_path_outside_the_volumes_is_named(cluster, start):
    cache = cluster.root / "cache"
    cluster.directory("../cache")
    snakemake, _ = start("outside", ENDLESS, env={"XDG_CACHE_HOME": cache})
    done = snakemake.wait(check=False)
    assert done.returncode == 1
    assert re.search(f"jobs need {cache}.* without source-cache", done.stderr), done.stderr
