"""Tools that call Slurm's commands run a workflow on Docker while their head dies."""

import json
import re
import socket
import urllib.request
from pathlib import Path

import pytest

from support.processes import TIMEOUT_SECONDS, wait_until

WORKFLOWS = Path(__file__).with_name("slurm_tools")
SNAKEMAKE = "snakemake --executor slurm --jobs 3 --default-resources mem_mb=1000 runtime=20"
SNAKEMAKE += " --slurm-init-seconds-before-status-checks 1 --seconds-between-status-checks 1"


@pytest.fixture(scope="module", autouse=True)
def _site(cluster):
    cluster.goctl("slurm", "link", cluster.bin)
    defaults = ["--slurm-image", cluster.python_image, "--slurm-network", "host"]
    cluster.goctl("admin", "policy", "set", *defaults, "--slurm-volumes", ",".join(cluster.volumes))


def start(cluster, environment, name, argv, **variables):
    """Starts a tool in a new directory with the workflows, and returns both."""
    for file in WORKFLOWS.iterdir():
        if file.is_file():
            directory = cluster.write(f"{name}/{file.name}", file.read_text()).parent
    path = f"{environment}/bin:{cluster.env['PATH']}"
    env = {"PATH": path, "PYTHONPATH": directory, "WORKFLOW_DIR": directory, **variables}
    return cluster.start(argv, cwd=directory, env=env), directory


def active_jobs(cluster):
    return cluster.run(["squeue", "--noheader", "--format=%i"]).stdout.split()


@pytest.mark.parametrize("tool", ["submitit", "dask", "parsl", "toil", "snakemake"])
def test_workflow_survives_its_head(cluster, venv, tool):
    if tool == "snakemake":
        client, directory = start(cluster, venv("snakemake"), tool, SNAKEMAKE.split())
    else:
        client, directory = start(cluster, venv("slurm-tools"), tool, ["python", f"with_{tool}.py"])
    client.wait_until((directory / "started").exists, "a job runs")
    cluster.kill_head()
    (directory / "continue").touch()
    assert "result 14" in client.wait().stdout
    wait_until(lambda: not active_jobs(cluster), "the tool has ended all its jobs")


def test_jupyterhub_starts_polls_and_stops_a_notebook_server(cluster, venv):
    with socket.create_server(("127.0.0.1", 0)) as unused:
        url = f"http://127.0.0.1:{unused.getsockname()[1]}"
    token, user = "token-of-the-test", f"{url}/hub/api/users/{cluster.user}"

    def call(method, url):
        request = urllib.request.Request(url, method=method)
        request.add_header("Authorization", f"token {token}")
        http = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with http.open(request, timeout=TIMEOUT_SECONDS) as response:
            return json.loads(response.read() or "{}")

    variables = {"HUB_URL": url, "HUB_TOKEN": token}
    hub, _ = start(cluster, venv("slurm-tools"), "hub", ["jupyterhub"], **variables)
    hub.wait_until(lambda: "JupyterHub is now running" in hub.stderr, "the hub runs")
    call("POST", f"{user}/server")
    route = hub.wait_until(lambda: re.search(r"route (/user/\S+) (\S+)", hub.stdout), "a server")
    server = route[2] + route[1]
    [job] = active_jobs(cluster)
    cluster.kill_head()
    assert call("POST", f"{server}api/contents")["name"] == "untitled"
    assert (cluster.shared / "untitled").exists()
    assert call("GET", user)["server"] and active_jobs(cluster) == [job]
    call("DELETE", f"{user}/server")
    hub.wait_until(lambda: not active_jobs(cluster), "the hub has cancelled the job")


def test_arrays_of_snakemake_end(cluster, venv):
    argv = [*SNAKEMAKE.split(), "--slurm-array-jobs=all"]
    client, directory = start(cluster, venv("snakemake"), "arrays", argv)
    (directory / "continue").touch()
    assert "result 14" in client.wait().stdout
