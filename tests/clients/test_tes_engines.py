"""Workflow engines that submit with TES. Each runs a workflow while its head dies."""

import json
import subprocess
import textwrap

import pytest

from support.tes import Tes, start_s3


@pytest.fixture
def template(cluster):
    """Saves the defaults of the user's tasks."""
    yield lambda *options: cluster.run(["goctl", "template", "set", "tes", *options, "--", "true"])
    cluster.api("DELETE", "/templates/tes")


def finish_without_head(cluster, client):
    """Kills the head once the client has an unfinished task, and waits for the client."""
    tes = Tes(cluster)
    known = set(tes.ids())
    client.wait_until(lambda: set(tes.ids()) - known, "the first task")
    cluster.kill_head()
    assert client.poll() is None
    done = client.wait(timeout=900)
    tasks = [tes.get(task, "MINIMAL") for task in set(tes.ids()) - known]
    assert {task["state"] for task in tasks} == {"COMPLETE"}
    return done, len(tasks)


def test_cwl_tes(cluster, venv):
    def step(command, source, name):
        tool = {
            "class": "CommandLineTool",
            "baseCommand": command,
            "inputs": {"file": {"type": "File", "inputBinding": {}}},
            "stdout": name,
            "outputs": {"out": "stdout"},
        }
        return {"run": tool, "in": {"file": source}, "out": ["out"]}

    workflow = {
        "cwlVersion": "v1.0",
        "class": "Workflow",
        "requirements": [{"class": "DockerRequirement", "dockerPull": cluster.image}],
        "inputs": {"words": "File"},
        "outputs": {"result": {"type": "File", "outputSource": "unique/out"}},
        "steps": {
            "sort": step("sort", "words", "sorted.txt"),
            "unique": step("uniq", "sort/out", "unique.txt"),
        },
    }
    here = cluster.write("cwl/workflow.cwl", json.dumps(workflow)).parent
    cluster.write("cwl/words.txt", "b\na\nb\n")
    # Its option --token accepts only a JWT.
    netrc = cluster.write("cwl/netrc", f"machine 127.0.0.1 login x password {cluster.token}", 0o600)
    argv = [venv("tes-cwl") / "bin/cwl-tes", "--tes", cluster.url]
    argv += ["workflow.cwl", "--words", "words.txt"]
    _, count = finish_without_head(cluster, cluster.start(argv, cwd=here, env={"NETRC": netrc}))
    assert (count, (here / "unique.txt").read_text()) == (2, "a\nb\n")


TOIL = textwrap.dedent("""
    import os
    from toil.common import Toil
    from toil.job import Job

    SMALL = {"cores": 1, "memory": "1G", "disk": "10M", "preemptible": True}

    def square(job, number):
        return number * number, "GO_JOB_ID" in os.environ

    def fan_out(job):
        return [job.addChildJobFn(square, number, **SMALL).rv() for number in (2, 3)]

    if __name__ == "__main__":
        with Toil(Job.Runner.getDefaultArgumentParser().parse_args()) as toil:
            print(toil.start(Job.wrapJobFn(fan_out, **SMALL)))
""")


def test_toil(cluster, venv, template):
    environment = venv("tes-toil")
    # Instead of Toil's own image, which cannot be pulled, tasks get the environment as a volume.
    path = f"{environment}/bin:/usr/bin:/bin"
    template("--volume=environments", f"--env=PATH={path}")
    here = cluster.write("toil/workflow.py", TOIL).parent
    python = environment / "bin/python"
    commit = cluster.run([python, "-c", "import toil.version as v; print(v.currentCommit)"])
    # With this tag, Toil does not look for the image in a registry.
    image = f"godocker/toil:{commit.stdout.strip()}"
    subprocess.run(["docker", "tag", cluster.python_image, image], check=True)
    argv = [python, "workflow.py", f"file:{here}/store", "--batchSystem", "tes", "--retryCount=0"]
    argv += ["--tesEndpoint", cluster.url, "--disableCaching"]
    env = {"PATH": path, "TOIL_APPLIANCE_SELF": image, "TOIL_TES_BEARER_TOKEN": cluster.token}
    try:
        done, count = finish_without_head(cluster, cluster.start(argv, cwd=here, env=env))
    finally:
        subprocess.run(["docker", "rmi", image], check=True)
    assert done.stdout == "[(4, True), (9, True)]\n"
    assert count >= 3


SNAKEFILE = textwrap.dedent("""
    rule all:
        input: "count.txt"
        localrule: True
        run: print("count:", open(input[0]).read())

    rule count:
        output: "count.txt"
        shell: "seq $GO_JOB_ID | wc -l >{output}"
""")


def test_snakemake(cluster, venv, template, request):
    environment = venv("tes-snakemake")
    server, url = start_s3(venv("tes"), "bucket")
    request.addfinalizer(server.stop)
    # Jobs install the storage plugin with pip: here from a file, and without its dependencies.
    pip = {"PIP_NO_INDEX": "1", "PIP_NO_DEPS": "1", "PIP_FIND_LINKS": f"{environment}/wheels"}
    env = {"PATH": f"{environment}/bin:/usr/bin:/bin", **pip}
    template("--volume=environments", "--network=host", *(f"--env={k}={v}" for k, v in env.items()))
    here = cluster.write("snakemake/Snakefile", SNAKEFILE).parent
    argv = [environment / "bin/snakemake", "--executor", "tes", "--tes-url", cluster.url]
    argv += ["--jobs", "1", "--container-image", cluster.python_image]
    argv += ["--seconds-between-status-checks", "1", "--storage-s3-endpoint-url", url]
    argv += ["--default-storage-provider", "s3", "--default-storage-prefix", "s3://bucket/run"]
    env = {
        "SNAKEMAKE_TES_TOKEN": cluster.token,
        "SNAKEMAKE_STORAGE_S3_ACCESS_KEY": "key",
        "SNAKEMAKE_STORAGE_S3_SECRET_KEY": "secret",
    }
    done, count = finish_without_head(cluster, cluster.start(argv, cwd=here, env=env))
    assert count == 1
    assert f"count: {Tes(cluster).ids()[0]}\n" in done.stdout
