"""A cluster of `goagent dev` with Docker, a user, and a load balancer."""

import contextlib
import json
import os
import shlex
import shutil
import signal
import ssl
import subprocess
import tempfile
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from support import environments, load_balancer
from support.processes import TIMEOUT_SECONDS, Argv, Process, wait_until

USER = "alice"
PASSWORD = "password of alice"
UID = 23456
# Tolerates a stalled host: the worker becomes suspect after 8 heartbeats.
NODE_OPTIONS = "--heads 3 --runtime docker --cpus 16 --memory-mib 65536"
NODE_OPTIONS += " --heartbeat-ms 2000 --lease-ms 120000"
RAFT_TIMEOUTS = {
    "GODOCKER_RAFT__HEARTBEAT_INTERVAL_MS": "200",
    "GODOCKER_RAFT__ELECTION_TIMEOUT_MIN_MS": "1000",
    "GODOCKER_RAFT__ELECTION_TIMEOUT_MAX_MS": "2000",
}
# Clients have a PID namespace, so that their children end with them, and a mount namespace, in
# which their user has an account.
NAMESPACES = ["unshare", "--pid", "--kill-child", "--mount-proc", "--propagation", "slave"]
AS_USER = f"""
mount --bind "$0/passwd" /etc/passwd && mount --bind "$0/group" /etc/group || exit
trap : INT TERM HUP
setpriv --reuid {UID} --regid {UID} --clear-groups "$@"
exit
"""


def _remove(root: Path) -> None:
    # Removing the files below a mount would remove those of the volume.
    points = [line.split()[1] for line in Path("/proc/mounts").read_text().splitlines()]
    mounts = [point for point in points if Path(point).is_relative_to(root)]
    for mount in reversed(mounts):
        subprocess.run(["umount", "--lazy", mount], check=True)
    subprocess.run(["rm", "-rf", root], check=True)
    assert not mounts, "goagent dev has left mounts behind"


class Cluster:
    """Three heads and a worker. Use the fixture `cluster`.

    Attributes:
        url: the load balancer, which sends requests to the first live head
        head_urls: the heads
        ca: file with the CA of the heads and of the load balancer
        token, admin_token: API tokens of `user` and of the administrator
        env: the environment of clients; goctl is on its PATH and tries the heads in their order
        shared: the user's home, and the writable volume `shared` at the same path in containers
        storage: `storage.shared_dir`, with the job directories
        bin: directory with goctl, first on PATH; tests may add links to it
        volumes: names of the volumes that a job needs to run programs of an environment
    """

    user = USER
    password = PASSWORD
    uid = gid = UID
    image = "godocker/busybox:1"
    python_image = "godocker/python:3"
    volumes = ("shared", "environments")

    def __init__(self, root: Path, cleanup: contextlib.ExitStack) -> None:
        self.root = root
        self.shared, self.storage, self.bin = root / "shared", root / "storage", root / "bin"
        self._dir = root / "cluster"
        self._cleanup = cleanup
        self._programs = Path(os.environ["GODOCKER_BIN_DIR"])
        self._node_env = {
            **os.environ,
            **RAFT_TIMEOUTS,
            "GODOCKER_STORAGE__SHARED_DIR": str(self.storage),
        }
        self._clients: list[Process] = []
        self._killed: list[dict] = []
        cleanup.callback(self._stop_clients)
        self._create_files()
        self._start_nodes()
        balancer, self.url = load_balancer.start(self._dir, self._heads, self.ca)
        cleanup.callback(balancer.stop)
        self._create_user()
        wait_until(self._worker_is_ready, "the worker")

    @classmethod
    @contextlib.contextmanager
    def running(cls) -> Iterator["Cluster"]:
        """Starts a cluster. Stops it and removes its files at the end."""
        with contextlib.ExitStack() as cleanup:
            root = Path(tempfile.mkdtemp(prefix="godocker-clients-"))
            cleanup.callback(_remove, root)
            yield cls(root, cleanup)

    def start(
        self,
        argv: Argv,
        *,
        env: dict[str, str | Path | None] | None = None,
        cwd: Path | None = None,
        input: str = "",
    ) -> Process:
        """Starts a client as the user, in `shared` by default. It ends with the test at the latest.

        `env` is added to `self.env`; None removes a variable.
        """
        merged = {**self.env, **(env or {})}
        client = Process(
            [*NAMESPACES, "sh", "-c", AS_USER, self.root, *argv],
            name=shlex.join(map(str, argv)),
            stop_signal=signal.SIGKILL,
            env={name: str(value) for name, value in merged.items() if value is not None},
            cwd=cwd or self.shared,
            input=input,
        )
        self._clients.append(client)
        return client

    def run(
        self, argv: Argv, *, check: bool = True, timeout: float = TIMEOUT_SECONDS, **options: Any
    ) -> subprocess.CompletedProcess[str]:
        """Runs a client to its end, with the options of `start`. See `Process.wait`."""
        return self.start(argv, **options).wait(timeout, check)

    def goctl(self, *args: str | int | Path) -> str:
        """Runs goctl as the administrator. Returns its output, and fails if it fails."""
        argv = [self.bin / "goctl", *map(str, args)]
        env = {"GOCTL_CONFIG": str(self._dir / "goctl.toml")}
        done = subprocess.run(
            argv, env=env, input="", capture_output=True, text=True, timeout=TIMEOUT_SECONDS
        )
        assert done.returncode == 0, f"goctl {args}: {done.stdout}{done.stderr}"
        return done.stdout.strip()

    def api(self, method: str, path: str, body: Any = None, *, admin: bool = False) -> Any:
        """Calls `/api/v1{path}` as the user. Returns JSON parsed, and other responses as text."""
        request = urllib.request.Request(f"{self.url}/api/v1{path}", method=method)
        if token := self.admin_token if admin else self.token:
            request.add_header("Authorization", f"Bearer {token}")
        if body is not None:
            request.data = json.dumps(body).encode()
            request.add_header("Content-Type", "application/json")
        try:
            with self._http.open(request, timeout=TIMEOUT_SECONDS) as response:
                text = response.read().decode()
                return json.loads(text) if "json" in response.headers.get_content_type() else text
        except urllib.error.HTTPError as error:
            raise AssertionError(f"{method} {path}: {error.code} {error.read().decode()}") from None

    def directory(self, name: str) -> Path:
        """Creates a directory of the user in `shared`, with its parents, unless it exists."""
        path = self.shared / name
        if not path.exists():
            self.directory(str(path.parent))
            path.mkdir()
            os.chown(path, UID, UID)
        return path

    def write(self, name: str | Path, text: str, mode: int = 0o644) -> Path:
        """Writes a file of the user in `shared`. The user may be unable to read the repository."""
        path = self.shared / name
        self.directory(str(path.parent))
        path.write_text(text)
        path.chmod(mode)
        os.chown(path, UID, UID)
        return path

    def kill_head(self) -> None:
        """Kills the head that clients talk to, which is the leader, and waits for the election.

        The head is started again after the test.
        """
        assert not self._killed, "without a second head, the cluster would have no quorum"
        head = self._heads[0]
        os.kill(head["pid"], signal.SIGKILL)
        self._killed.append(head)
        wait_until(lambda: self._ready_head() not in (None, "head1"), "another head")
        # A head reports its last quorum for a moment, so it is ready before the election too.
        wait_until(
            lambda: self.api("GET", "/raft", admin=True).get("leader") not in (None, head["id"]),
            "a new leader",
        )

    def reset(self) -> None:
        """Ends the clients of a test, and restarts the head that it has killed."""
        self._stop_clients()
        self.restart_head()

    def restart_head(self) -> None:
        """Starts the head that was killed, if any, and makes it the leader again."""
        while self._killed:
            head = self._killed.pop()
            argv = [self._programs / "goagent", "--config", head["config"], "run"]
            process = Process(
                ["sh", "-c", 'exec "$@" 2>>"$0"', head["log"], *argv],
                name=head["name"],
                stop_signal=signal.SIGTERM,
                env=self._node_env,
            )
            self._cleanup.callback(process.stop)
            head["pid"] = process.pid
            process.wait_until(lambda: self._ready_head() == "head1", "the head is ready")
            self.goctl("admin", "raft", "transfer", head["name"])

    def save_logs(self, directory: Path) -> None:
        """Copies the logs of the nodes."""
        directory.mkdir(parents=True, exist_ok=True)
        for log in self._dir.glob("*.log"):
            shutil.copy(log, directory)

    def _stop_clients(self) -> None:
        while self._clients:
            self._clients.pop().stop()

    def _create_files(self) -> None:
        for directory in (self.root, self.shared, self.storage, self.bin):
            directory.mkdir(exist_ok=True)
            directory.chmod(0o755)
        os.chown(self.shared, UID, UID)
        try:
            os.link(self._programs / "goctl", self.bin / "goctl")
        except OSError:
            shutil.copy(self._programs / "goctl", self.bin)
        accounts = {"passwd": f"{UID}:{UID}::{self.shared}:/bin/bash", "group": f"{UID}:"}
        for name, entry in accounts.items():
            (self.root / name).write_text(f"{USER}:x:{entry}\n{Path('/etc', name).read_text()}")

    def _start_nodes(self) -> None:
        goagent = self._programs / "goagent"
        argv = [goagent, "dev", "--bare", "--dir", self._dir, *NODE_OPTIONS.split()]
        dev = Process(argv, name="goagent dev", stop_signal=signal.SIGTERM, env=self._node_env)
        self._cleanup.callback(dev.stop)
        dev.wait_until(lambda: "ready;" in dev.stdout, "the cluster is ready")
        info = json.loads((self._dir / "cluster.json").read_text())
        [worker] = info["workers"]
        init = [goagent, "--config", worker["config"], "init-storage"]
        subprocess.run(init, env=self._node_env, stdout=subprocess.DEVNULL, check=True)
        self._heads = info["heads"]
        self.head_urls = [head["api"] for head in self._heads]
        self.admin_token = Path(info["admin_token_file"]).read_text().strip()
        self.ca = self.root / "ca.crt"
        self.ca.write_text(Path(info["ca"]).read_text())
        self._http = urllib.request.build_opener(
            urllib.request.ProxyHandler({}),
            urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.ca)),
        )

    def _create_user(self) -> None:
        account = {"uid": UID, "gid": UID, "home": str(self.shared)}
        self.api("PUT", f"/users/{USER}", account, admin=True)
        self.api("PUT", f"/users/{USER}/password", {"password": PASSWORD}, admin=True)
        self.token = ""
        self.token = self.api("POST", "/login", {"user": USER, "password": PASSWORD})["token"]
        self.goctl("admin", "policy", "set", "--host-network-everyone", "--publish-config", "yes")
        for name, path, access in (
            ("shared", self.shared, "--rw"),
            ("environments", environments.ROOT, "--ro"),
        ):
            self.goctl("admin", "volume", "set", name, "--path", path, "--mount", path, access)
        self.env = {
            "PATH": f"{self.bin}:/usr/bin:/bin",
            "HOME": str(self.shared),
            "TMPDIR": str(self.directory("tmp")),
            "USER": USER,
            "LOGNAME": USER,
            "LANG": "C.UTF-8",
            "GOCTL_SERVER": ",".join(self.head_urls),
            "GOCTL_TOKEN": self.token,
            "GOCTL_CA_FILE": str(self.ca),
            "REQUESTS_CA_BUNDLE": str(self.ca),
            "SSL_CERT_FILE": str(self.ca),
        }

    def _worker_is_ready(self) -> bool:
        nodes = self.api("GET", "/nodes", admin=True)["items"]
        return any(node["name"] == "worker-1" and node["status"] == "ready" for node in nodes)

    def _ready_head(self) -> str | None:
        """Returns the head behind the load balancer, if it has a quorum."""
        try:
            with self._http.open(f"{self.url}/readyz", timeout=TIMEOUT_SECONDS) as response:
                return response.headers["GoDocker-Head"]
        except OSError:
            return None
