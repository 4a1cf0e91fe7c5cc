"""Nodes of any release, in a network namespace: stored data has their addresses."""

import contextlib
import ctypes
import json
import os
import re
import signal
import ssl
import subprocess
import tempfile
import time
import urllib.error
import urllib.request
from pathlib import Path

from support.processes import TIMEOUT_SECONDS, Process, wait_until

CLONE_NEWNET = 0x40000000
PORTS = {"head1": 8401, "head2": 8402, "head3": 8403, "head4": 8404}
PASSWORD = "made up for these tests"
CONFIG = """
[node]
name = "{name}"
data_dir = "{root}/{name}"
advertise = "127.0.0.1"
peer_listen = "127.0.0.1:{port}"
api_listen = "127.0.0.1:{port}"
ssh_listen = ""
[runtime]
kind = "{runtime}"
docker_socket = "{docker}"
cpus = 16.0
memory_mib = 16384
gpus = "none"
[raft]
heartbeat_interval_ms = 200
election_timeout_min_ms = 1000
election_timeout_max_ms = 2000
"""


class Site:
    """The nodes of one cluster. Their names begin with `head`, `process` or `docker`."""

    def __init__(self, root, programs):
        self.root = root
        # Of goctl, and of the nodes that are started next.
        self.programs = programs
        self.env = {"PATH": os.environ["PATH"], "TZ": "UTC"}
        self.tokens = {}
        # The variables with which each node has joined. They also apply after a restart.
        self.settings = {}
        self.nodes = {}
        self.heads = ["head1"]
        self.ports = dict(PORTS)
        # For each node, the command that starts its goagent.
        self.launchers = {}
        self.more_config = ""

    @classmethod
    @contextlib.contextmanager
    def create(cls, programs, is_isolated=False):
        assert is_isolated or ctypes.CDLL(None).unshare(CLONE_NEWNET) == 0, "these tests need root"
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        signal.signal(signal.SIGTERM, signal.default_int_handler)
        with tempfile.TemporaryDirectory(prefix="godocker-release-", dir="/tmp") as root:
            site = cls(Path(root), programs)
            site.root.chmod(0o755)
            (site.root / "passphrase").write_text(PASSWORD)
            (site.root / "passphrase").chmod(0o600)
            try:
                yield site
            except BaseException:
                for name, node in site.nodes.items():
                    print(f"--- {name}\n{node.stderr[-3000:]}")
                raise
            finally:
                for name in reversed(list(site.nodes)):
                    site.stop(name)
                # A stopped worker leaves the inputs and volumes of its attempts mounted for its
                # next start, also of one that has just ended.
                mounts = Path("/proc/mounts").read_text()
                inputs = re.findall(rf" ({root}/\w+/attempts/\S+) overlay ", mounts)
                volumes = re.findall(rf" ({root}/\w+/mounts/[^/ ]+) ", mounts)
                for mount in inputs + volumes:
                    subprocess.run(["umount", "-l", mount], check=True)

    def set_clock(self, seconds):
        """Lets the programs continue from this time, so that nothing has expired."""
        self.env |= self.shifted_clock(seconds - time.time())

    @staticmethod
    def shifted_clock(seconds):
        """The variables that make the wall clock of a program wrong."""
        [library] = Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")
        return {
            "LD_PRELOAD": str(library),
            "FAKETIME": f"{round(seconds):+}",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
            "FAKETIME_FORCE_MONOTONIC_FIX": "0",
            "NO_FAKE_STAT": "1",
        }

    def goagent(self, name, *args, **env):
        config = self.root / f"{name}.toml"
        runtime = "none" if name in PORTS else name.rstrip("0123456789")
        docker = os.environ.get("DOCKER_HOST", "unix:///missing.sock")
        port = self.ports.get(name, 8400)
        config.write_text(
            CONFIG.format(name=name, root=self.root, port=port, runtime=runtime, docker=docker)
            + self.more_config
        )
        argv = [*self.launchers.get(name, []), self.programs / "goagent", "--config", config, *args]
        return Process(argv, name=name, stop_signal=signal.SIGTERM, env=self.env | env)

    def init(self, **env):
        output = self.goagent("head1", "init", "--name", "lab", "--no-check", "--no-start").wait()
        self.start("head1", **env)
        password = re.search(r"one-time password +(\S+)", output.stdout)[1]
        self.login("admin", password=password, new_password=PASSWORD)

    def join(self, name, **env):
        role = "head" if name in PORTS else "worker"
        token = self.api("admin", "POST", "/join-tokens", {"role": role})["token"]
        self.goagent(name, "join", "--no-check", "--no-start", token).wait()
        self.settings[name] = env
        self.start(name)

    def start(self, name, needs_quorum=True, **env):
        ready = self.root / "ready"
        ready.unlink(missing_ok=True)
        env = self.settings.get(name, {}) | env
        node = self.nodes[name] = self.goagent(name, "run", "--ready-file", ready, **env)
        node.wait_until(ready.exists, "it is ready")
        if name in PORTS and needs_quorum:
            node.wait_until(lambda: self.request(name, "", "GET", "/readyz")[0] == 200, "a quorum")

    def stop(self, name):
        self.nodes.pop(name).stop()

    def login(self, user, **fields):
        body = {"user": user, "password": PASSWORD} | fields
        self.tokens[user] = self.api("", "POST", "/login", body)["token"]

    def goctl(self, user, *args, code=0, **options):
        """Returns the standard output, or the standard error if `code` is not 0."""
        done = self.run_goctl(user, *args, code=code, **options)
        return (done.stderr if code else done.stdout).strip()

    def goctl_env(self, user):
        return self.env | {
            "HOME": str(self.root),
            "GOCTL_SERVER": ",".join(
                f"https://127.0.0.1:{self.ports[head]}" for head in self.heads
            ),
            "GOCTL_TOKEN": self.tokens[user],
            "GOCTL_CA_FILE": str(self.root / "head1/tls/ca.crt"),
        }

    def run_goctl(self, user, *args, input="", code=0, programs=None, cwd=None):
        argv = [(programs or self.programs) / "goctl", *map(str, args)]
        done = subprocess.run(
            argv,
            env=self.goctl_env(user),
            cwd=cwd or self.root,
            input=input,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_SECONDS,
        )
        assert done.returncode == code, (
            f"goctl {args}: {done.returncode} {done.stdout}{done.stderr}"
        )
        return done

    def api(self, user, method, path, body=None):
        """Calls the first of `heads`. Repeats the request while it is unavailable."""

        def call():
            response = self.request(self.heads[0], user, method, path, body)
            return response[0] not in (429, 502, 503) and response

        status, content = wait_until(call, f"{method} {path}")
        assert status < 300, f"{method} {path}: {status} {content}"
        return content

    def request(self, head, user, method, path, body=None):
        request = urllib.request.Request(
            f"https://127.0.0.1:{self.ports[head]}/api/v1{path}", method=method
        )
        if user:
            request.add_header("Authorization", f"Bearer {self.tokens[user]}")
        if isinstance(body, bytes):
            request.data = body
        elif body is not None:
            request.data = json.dumps(body).encode()
            request.add_header("Content-Type", "application/json")
        # This process has the real time, by which stored certificates expire. goctl verifies them.
        tls = urllib.request.HTTPSHandler(context=ssl._create_unverified_context())
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), tls)
        try:
            response = opener.open(request, timeout=TIMEOUT_SECONDS)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            text = response.read().decode(errors="backslashreplace")
            is_json = "json" in response.headers.get_content_type()
            return response.status, json.loads(text) if is_json else text

    def cluster_version(self):
        return self.api("admin", "GET", "/upgrade")["cluster_version"]
