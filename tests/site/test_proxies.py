"""The proxy of a site and that of a client's context, with tinyproxy."""

import contextlib
import subprocess

import pytest

from hosts import PACKAGING
from lab import IMAGE, PROGRAMS, Lab, server
from nodes import PASSWORD
from support import environments
from support.packages import installed
from support.processes import wait_until

PORT = 3128
PROXY = f"http://127.0.0.1:{PORT}"
SSH_PORT = 8322
NO_PROXY = ".lab.example,127.0.0.1,::1,docker3,localhost"
PRINT = 'echo "$http_proxy $HTTPS_PROXY $no_proxy"'


@pytest.fixture(scope="module")
def lab():
    subprocess.run([PACKAGING / "images.sh", IMAGE], check=True)
    with Lab.create(PROGRAMS, is_isolated=True) as site:
        site.ports["head1"] = 8321
        site.more_config = f"""
            [proxy]
            url = "{PROXY}"
            exceptions = [".lab.example"]
            [influxdb]
            url = "http://metrics.invalid:8086"
            database = "lab"
            interval_seconds = 1
        """
        site.init(GODOCKER_NODE__SSH_LISTEN=f"127.0.0.1:{SSH_PORT}")
        site.join("docker3")
        site.add_alice()
        site.admin("policy", "set", "--host-network-everyone")
        site.wait_ready()
        yield site


@contextlib.contextmanager
def tinyproxy(folder, *settings):
    """Yields a function that returns its log."""
    log = folder / "proxy.log"
    lines = [f"Port {PORT}", "Listen 127.0.0.1", f'LogFile "{log}"', "LogLevel Connect", *settings]
    (folder / "proxy.conf").write_text("\n".join([*lines, ""]))
    with server(["tinyproxy", "-d", "-c", folder / "proxy.conf"], PORT):
        yield log.read_text


class Laptop:
    """The computer of alice, with a configuration of its own."""

    def __init__(self, lab, home):
        self.env = {"HOME": str(home), "PYTHONPATH": str(installed())}
        self.url = f"https://127.0.0.1:{lab.ports['head1']}"
        self.ca = lab.root / "head1/tls/ca.crt"

    def run(self, *argv, input="", **env):
        options = {"env": self.env | env, "input": input, "capture_output": True}
        return subprocess.run(argv, text=True, errors="replace", timeout=60, **options)

    def goctl(self, *args, **options):
        return self.run(PROGRAMS / "goctl", *args, **options)

    def login(self, *args):
        options = ["--ca-file", self.ca, "--user", "alice", "--password-stdin", *args]
        return self.goctl("login", self.url, *options, input=PASSWORD)

    def python(self, call):
        program = f"import godocker; cluster = godocker.Cluster(retry_seconds=0); print({call})"
        return self.run(environments.environment("tools") / "bin/python", "-c", program)


@pytest.fixture
def laptop(lab, tmp_path):
    return Laptop(lab, tmp_path)


def test_jobs_with_a_network_get_the_proxy_unless_they_set_their_own(lab):
    def printed(*options):
        job = ["run", "-q", "--image", IMAGE, "--mem", "64M", *options, "--wrap", PRINT]
        return lab.goctl("alice", *job)

    assert printed("--network", "host") == f"{PROXY} {PROXY} {NO_PROXY}"
    assert printed("--network", "host", "--env", "https_proxy=own") == f"{PROXY}  {NO_PROXY}"
    assert printed("--network", "none") == ""
    tasks = printed("--network", "host", "--array", "1-40%1").splitlines()
    assert [line for line in tasks if "==>" not in line] == 40 * [f"{PROXY} {PROXY} {NO_PROXY}"]


def test_head_reaches_other_servers_through_the_proxy(lab, tmp_path):
    with tinyproxy(tmp_path) as log:
        wait_until(lambda: "http://metrics.invalid:8086/" in log(), "the proxy is asked")


def test_context_keeps_its_proxy_for_goctl_ssh_and_python(lab, laptop, tmp_path):
    job = lab.submit("--", "sleep", "600")
    wait_until(lambda: lab.job(job)["state"] == "running", "the job runs")
    with tinyproxy(tmp_path) as log:
        assert laptop.login("--proxy", PROXY).returncode == 0
        assert laptop.login().returncode == 0
        assert laptop.goctl("exec", job, "--", "echo", "inside").stdout == "inside\n"
        assert laptop.python(f"cluster.job({job}).status().state").stdout == "running\n"
        assert laptop.goctl("ssh-proxy", f"{job}.go").stdout.startswith("SSH-2.0-")
        assert f"CONNECT 127.0.0.1:{SSH_PORT}" in log()
    lab.goctl("alice", "cancel", job)

    assert f"through the proxy {PROXY}" in laptop.goctl("ps").stderr
    assert f"through the proxy {PROXY}" in laptop.python("list(cluster.jobs())").stderr
    assert laptop.login("--proxy", "none").returncode == 0
    assert laptop.goctl("ps").returncode == 0


def test_proxy_that_allows_only_port_443_is_named(laptop, tmp_path):
    with tinyproxy(tmp_path, "ConnectPort 443"):
        refused = laptop.login("--proxy", PROXY)
    assert refused.returncode == 7
    assert "allow CONNECT to these ports" in refused.stderr


def test_variables_of_the_shell_are_ignored_and_named_on_failure(laptop):
    assert laptop.login().returncode == 0
    assert laptop.goctl("ps", HTTPS_PROXY=PROXY, ALL_PROXY=PROXY).returncode == 0
    failed = laptop.goctl("login", "https://127.0.0.1:9", HTTPS_PROXY=PROXY)
    assert "goctl ignores HTTPS_PROXY" in failed.stderr
    refused = laptop.login("--proxy", "http://alice:secret@proxy")
    assert refused.returncode == 2
    assert "secret" not in refused.stderr
