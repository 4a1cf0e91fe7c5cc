"""`sbatch --container-image`, and the profile for Nextflow, which uses it."""

import pytest

from hosts import IMAGE, Cluster
from lab import docker
from nextflow import Nextflow

CHOSEN = "quay.io/biocontainers/tool:1"
TOOL = {"container": "biocontainers/tool:1"}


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
    on_gpus = {"container": "docker.io/lab/tool:2", "accelerator": {"request": 2, "type": "a100"}}
    other_image = {"params": {"godocker_options": f"--container-image={IMAGE}"}}
    processes = [TOOL | other_image, TOOL | {"array": 2}, on_gpus, {}]
    nextflow = Nextflow(site.shell("goctl slurm nextflow conda:ro"), *processes)
    *tools, other, plain = nextflow.tasks
    assert {"--container-image=docker.io/lab/tool:2", "--gpus=a100:2"} < set(other.options.split())
    assert plain.options == "--container-mounts=shared,conda:ro"
    assert nextflow.limits["cpus"] == 4
    largest = f"-c 4 --mem {nextflow.limits['memory'].removesuffix(' MB')}M"
    command = "echo $GO_IMAGE $TOOL ${R_LIBS-no}"
    for tool in tools:
        ran = tool.run(site, command, largest, before="export R_LIBS=/r")
        assert ran == (0, f"{CHOSEN} found no")
    assert tools[0].run(site, "head -c 200m /dev/zero | sort | wc -c", "--mem 64M")[0] == 137


@pytest.mark.long
def test_no_task_of_nextflow_runs_in_another_image(site):
    wrong_image = "not submitted with the container of its process"
    cases = [
        ({"clusterOptions": ""}, wrong_image),
        ({"array": 2, "ext": {"container": "biocontainers/tool:2"}}, wrong_image),
        ({"array": 2, "ext": {"container": None}}, wrong_image),
        ({"array": 2, "containerOptions": "-e MODE=fast"}, "cannot apply the containerOptions"),
        ({"module": "samtools"}, "has a container and its own module"),
    ]
    nextflow = Nextflow(site.shell("goctl slurm nextflow"), *(TOOL | own for own, _ in cases))
    for task, (_, message) in zip(nextflow.tasks, cases, strict=True):
        status, log = task.run(site, "echo has run")
        assert status == 1 and message in log and "has run" not in log


@pytest.mark.long
def test_nextflow_resumes_from_no_other_image(site):
    images = ["biocontainers/tool:1-2", "biocontainers/tool:1_2", "biocontainers/tool_1:2"]
    processes = [TOOL, TOOL | {"params": {"godocker_registry": "docker.io"}}]
    processes += [{"container": image} for image in images]
    tasks = Nextflow(site.shell("goctl slurm nextflow"), *processes).tasks
    assert len({tuple(task.modules) for task in tasks}) == len(processes)
