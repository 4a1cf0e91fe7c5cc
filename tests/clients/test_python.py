"""The package `godocker`. The programs that use it are in `python/` and in the handbook."""

import os
import re
import subprocess
from pathlib import Path

import pytest

from support import environments, faulty_proxy, packages

PROGRAMS = Path(__file__).parent / "python"
WITHOUT_VARIABLES = {"GOCTL_SERVER": None, "GOCTL_TOKEN": None, "GOCTL_CA_FILE": None}


@pytest.fixture
def python(cluster, venv, request):
    """Starts Python with the package, in a directory of its own."""

    def start(program, *args, env=None):
        # SSL_CERT_FILE would hide that the package ignores the configured CA.
        env = {"PYTHONPATH": packages.installed(), "SSL_CERT_FILE": None, **(env or {})}
        argv = [venv("tools") / "bin/python", "-", *args]
        return cluster.start(argv, input=program, env=env, cwd=cluster.directory(request.node.name))

    return start


def test_examples_of_the_handbook(cluster, python):
    program = "\n".join(packages.examples("python")).replace("debian:12", cluster.python_image)
    assert python(program).wait().stdout == "".join(packages.examples("text"))


def test_jobs_files_and_errors(cluster, python):
    python((PROGRAMS / "jobs.py").read_text(), cluster.image).wait()


def test_uploads_and_rows(cluster, python):
    python((PROGRAMS / "uploads.py").read_text(), cluster.image).wait()


def test_job_uploads_and_downloads_with_the_goctl_of_its_node(cluster, venv):
    program = f"""import godocker, pathlib
pathlib.Path("sent").write_text("text")
job = godocker.Cluster().submit(image={cluster.image!r}, script="cp sent copy", uploads="sent")
job.wait(check=True)
job.download("work/copy", "back")
print(pathlib.Path("back").read_text())
"""
    run = ["goctl", "run", "--image", cluster.python_image, "--volume", "environments"]
    run += ["--env", f"PYTHONPATH={packages.installed()}", "--", venv("tools") / "bin/python"]
    assert cluster.run([*run, "-c", program]).stdout == "text\n"


def test_studies(cluster, python):
    python((PROGRAMS / "studies.py").read_text(), cluster.image).wait()


def test_tasks_logs_and_downloads_of_arrays(cluster, python):
    with faulty_proxy.running(cluster.head_urls[0], cluster.ca) as (url, faults):
        python((PROGRAMS / "downloads.py").read_text(), url, cluster.image).wait()
    # Two streams of 458 kB, and one of 240 kB.
    assert faults["interrupted"] == 2 * 6 + 3


@pytest.mark.parametrize("program", ["plans.py", "progress.py"])
def test_with_a_scripted_head(venv, tmp_path, program):
    argv = [venv("tools") / "bin/python", PROGRAMS / program]
    env = {"PYTHONPATH": str(packages.installed()), "PATH": os.environ["GODOCKER_BIN_DIR"]}
    subprocess.run(argv, env=env, cwd=tmp_path, check=True)


def test_goctl_copies_and_forwards_once_a_job_starts(cluster):
    script = "exec sleep 600"
    job = cluster.api("POST", "/jobs", {"image": cluster.image, "script": script, "hold": True})
    job = str(job["id"])
    copy = cluster.start(["goctl", "cp", cluster.write("early", "text"), f"{job}:"])
    forward = cluster.start(["goctl", "port-forward", job, ":80"])
    copy.wait_until(lambda: "waiting for job" in copy.stderr)
    forward.wait_until(lambda: "waiting for job" in forward.stderr)
    assert not forward.stdout
    cluster.run(["goctl", "release", job])
    copy.wait()
    forward.wait_until(lambda: "Forwarding from" in forward.stdout)
    cluster.run(["goctl", "cancel", job])
    forward.wait(check=False)
    refused = cluster.run(["goctl", "cp", f"{job}:./early", "."], check=False)
    [command] = re.findall("goctl files get .*", refused.stderr)
    assert cluster.run([*command.split(), "-"]).stdout == "text"


def test_lost_responses_and_interrupted_bodies(cluster, python):
    with faulty_proxy.running(cluster.head_urls[0], cluster.ca) as (url, faults):
        python((PROGRAMS / "faults.py").read_text(), url, cluster.image).wait()
    assert faults["lost"] == 1
    # Four bodies of 229 kB, and one of 150 kB.
    assert faults["interrupted"] == 4 * 3 + 2


def test_logs_and_waits_survive_the_head(cluster, python):
    client = python((PROGRAMS / "failover.py").read_text(), cluster.image)
    [job] = client.wait_until(lambda: re.findall(r"following (\d+)\n", client.stdout), "output")
    cluster.kill_head()
    cluster.run(["goctl", "files", "put", job, cluster.write("continue", "")])
    client.wait()


def test_configuration_of_goctl(cluster, python):
    program = """
import godocker
try:
    list(godocker.Cluster().jobs())
    print("connected")
except godocker.ConfigError as error:
    print(error)
"""

    def outcome(**variables):
        return python(program, env={**WITHOUT_VARIABLES, **variables}).wait().stdout

    assert "no cluster configured" in outcome()
    login = ["goctl", "login", cluster.head_urls[0], "--user", cluster.user, "--password-stdin"]
    login += ["--ca-file", cluster.ca]
    other = cluster.shared / "other.toml"
    for variables in ({"GOCTL_CONFIG": other}, {}):
        cluster.run(login, input=cluster.password, env={**WITHOUT_VARIABLES, **variables})
        assert outcome(**variables) == "connected\n"
    assert outcome(GOCTL_SERVER=cluster.url) == "connected\n"
    assert "context `lab` not found" in outcome(GOCTL_CONTEXT="lab")
    # A token is sent neither to strangers nor without TLS.
    assert "set GOCTL_TOKEN" in outcome(GOCTL_SERVER=cluster.url, GOCTL_CA_FILE=cluster.ca)
    assert "https://HOST:PORT" in outcome(GOCTL_SERVER="http://head1:8443", GOCTL_TOKEN="x")
    assert "CERTIFICATE_VERIFY_FAILED" in outcome(
        GOCTL_CA_FILE="/etc/ssl/certs/ca-certificates.crt"
    )
    other.write_text(re.sub(r'ca_sha256 = ".*"', f'ca_sha256 = "{"0" * 64}"', other.read_text()))
    assert "does not match its ca_sha256" in outcome(GOCTL_CONFIG=other)


def test_types(venv, tmp_path):
    def mypy(*args, platform="linux"):
        cache = environments.CACHE / "mypy" / platform
        argv = [
            venv("tools") / "bin/mypy",
            "--strict",
            f"--platform={platform}",
            "--cache-dir",
            cache,
            *args,
        ]
        env = {"PYTHONPATH": str(packages.installed())}
        return subprocess.run(argv, env=env, cwd=tmp_path, capture_output=True, text=True).stdout

    for platform in ("linux", "darwin", "win32"):
        assert mypy("--package", "godocker", platform=platform).startswith("Success")
    (tmp_path / "handbook.py").write_text("\n".join(packages.examples("python")))
    assert mypy("handbook.py", *PROGRAMS.glob("*.py")).startswith("Success")
    mistakes = """import godocker
job = godocker.Cluster().submit(cpus=2)
godocker.Cluster().submit(env={"N": 1})
job.wait().state == "sucseeded"
godocker.AsyncCluster().job(1).wait().state
"""
    assert set(re.findall(r"<string>:(\d): error", mypy("-c", mistakes))) == set("2345")
