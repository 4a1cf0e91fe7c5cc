"""`sbatch --container-image`, and the manual's profile for Nextflow, which uses it."""

import json
import re
import subprocess
from pathlib import Path

import pytest

from hosts import IMAGE, Cluster, conda_prefix
from lab import docker

MANUAL = Path(__file__).parents[2] / "docs/src/user/slurm-commands.md"
CHOSEN = "quay.io/biocontainers/tool:1"
# Like Nextflow, evaluates the directives for each task.
EVALUATE = """
def config = new ConfigSlurper().parse(System.in.text)
println groovy.json.JsonOutput.toJson(new groovy.json.JsonSlurper().parseText(args[0]).collect {
    def scope = [task: it, params: config.params]
    ['clusterOptions', 'module', 'beforeScript'].collect { name ->
        config.profiles.godocker.process[name].rehydrate(scope, scope, scope)()
    }
})
"""


@pytest.fixture(scope="module")
def site():
    with Cluster.with_workers("docker", 1) as cluster:
        [socket] = [word for word in cluster.launchers["docker1"] if "DOCKER_SOCKET=" in word]
        engine = "--host=" + socket.partition("=")[2]
        container = docker(engine, "create", IMAGE, "true")
        docker(engine, "commit", "--change=ENV JAVA_HOME=/image", container, CHOSEN)
        cluster.new_directory()
        yield cluster


@pytest.mark.long
def test_image_keeps_its_variables_unless_they_are_named(site):
    body, login = "echo $JAVA_HOME $OTHER", "export JAVA_HOME=/login OTHER=1"
    for export, expected in [("ALL", "/image 1"), ("ALL,JAVA_HOME", "/login 1")]:
        options = f"--container-image={CHOSEN} --export={export}"
        assert site.output_of(options, body, before=login) == expected


@pytest.mark.long
def test_profile_of_nextflow_runs_a_process_only_in_its_image(site):
    [profile] = re.findall(r"```groovy\n(.*?)```", MANUAL.read_text(), re.S)
    on_gpus = {"container": "docker.io/lab/tool:2", "accelerator": {"request": 2}}
    tasks = json.dumps([{"container": "biocontainers/tool:1"}, on_gpus, {}])
    prefix = conda_prefix("groovy")
    env = {"PATH": f"{prefix}/bin:/usr/bin:/bin", "JAVA_HOME": f"{prefix}/lib/jvm"}
    env["CONDA_PREFIX"] = str(prefix)
    argv = ["groovy", "-e", EVALUATE, tasks]
    output = subprocess.check_output(argv, input=profile, env=env, text=True)
    (options, module, before), other, plain = json.loads(output)
    assert {"--container-image=docker.io/lab/tool:2", "--gpus=2"} < set(other[0].split())
    assert module != other[1] and plain == ["", [], ""]

    body = f"set -eu\n{before}\nnxf_module_load {module}\necho $GO_IMAGE"
    assert site.output_of("", f"#SBATCH {options}\n{body}") == CHOSEN
    assert site.output_of("", body, code=1) == "another clusterOptions has removed the image"
