"""`sbatch --container-image`, and the profile for Nextflow, which uses it."""

import json
import subprocess

import pytest

from hosts import IMAGE, Cluster, conda_prefix
from lab import docker

CHOSEN = "quay.io/biocontainers/tool:1"
# Like Nextflow, evaluates the directives for each task.
EVALUATE = """
def config = new ConfigSlurper().parse(System.in.text)
def process = config.profiles.godocker.process
def tasks = new groovy.json.JsonSlurper().parseText(args[0]).collect {
    def scope = [task: it, params: config.params]
    ['clusterOptions', 'module', 'beforeScript'].collect { name ->
        process[name].rehydrate(scope, scope, scope)()
    }
}
println groovy.json.JsonOutput.toJson([process.resourceLimits, tasks])
"""


@pytest.fixture(scope="module")
def site():
    with Cluster.with_workers("docker", 1) as cluster:
        [socket] = [word for word in cluster.launchers["docker1"] if "DOCKER_SOCKET=" in word]
        engine = "--host=" + socket.partition("=")[2]
        container = docker(engine, "create", IMAGE, "true")
        changes = ["--change=ENV JAVA_HOME=/image", '--change=ENTRYPOINT ["env", "TOOL=found"]']
        docker(engine, "commit", *changes, container, CHOSEN)
        cluster.new_directory()
        yield cluster


@pytest.mark.long
def test_image_keeps_its_variables_unless_they_are_named(site):
    body, login = "echo $JAVA_HOME $OTHER", "export JAVA_HOME=/login OTHER=1"
    for export, expected in [("ALL", "/image 1"), ("ALL,JAVA_HOME", "/login 1")]:
        options = f"--container-image={CHOSEN} --export={export}"
        assert site.output_of(options, body, before=login) == expected


@pytest.mark.long
def test_entry_point_runs_only_on_request(site):
    for options, expected in [
        ("", "none"),
        ("--container-entrypoint", "found"),
        ("--container-entrypoint --no-container-entrypoint", "none"),
    ]:
        options += f" --container-image={CHOSEN}"
        assert site.output_of(options, "echo ${TOOL-none}") == expected
        assert site.shell(f"srun {options} sh -c 'echo ${{TOOL-none}}'") == expected


@pytest.mark.long
def test_profile_of_nextflow_runs_a_process_as_docker_would(site):
    assert "your volumes: conda, shared" in site.shell("goctl slurm nextflow nowhere", code=2)
    profile = site.shell("goctl slurm nextflow conda:ro")
    tool = {"container": "biocontainers/tool:1"}
    on_gpus = {"container": "docker.io/lab/tool:2", "accelerator": {"request": 2, "type": "a100"}}
    tasks = json.dumps([tool, tool | {"containerOptions": "-e MODE=fast"}, on_gpus, {}])
    prefix = conda_prefix("groovy")
    env = {"PATH": f"{prefix}/bin:/usr/bin:/bin", "JAVA_HOME": f"{prefix}/lib/jvm"}
    env["CONDA_PREFIX"] = str(prefix)
    argv = ["groovy", "-e", EVALUATE, tasks]
    output = subprocess.check_output(argv, input=profile, env=env, text=True)
    limits, ((options, module, before), with_options, other, plain) = json.loads(output)
    assert {"--container-image=docker.io/lab/tool:2", "--gpus=a100:2"} < set(other[0].split())
    assert module != other[1] and plain == ["--container-mounts=shared,conda:ro", [], ""]

    def script(before):
        return f"set -eu\n{before}\nnxf_module_load {module}\necho $GO_IMAGE $TOOL ${{R_LIBS-none}}"

    largest = f"-c {limits['cpus']} --mem {limits['memory'].removesuffix(' MB')}M"
    assert limits["cpus"] == 4
    body = f"#SBATCH {options}\n{script(before)}"
    assert site.output_of(largest, body, before="export R_LIBS=/r") == f"{CHOSEN} found none"
    lost = site.output_of("", script(before), code=1)
    assert lost == "another clusterOptions has removed the image"
    body = f"#SBATCH {options}\n{script(with_options[2])}"
    assert "cannot apply the containerOptions" in site.output_of("", body, code=1)
