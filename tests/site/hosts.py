"""A cluster whose workers have their own network, host name and engine, and share a volume."""

import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

import pytest

from lab import PROGRAMS, Lab
from nodes import PASSWORD
from support.processes import Process, wait_until

HERE = Path(__file__).parent
PACKAGING = HERE.parents[1] / "packaging"
CACHE = Path(os.environ["GODOCKER_CACHE"])
IMAGE = "godocker/hpc:1"
HEAD_ADDRESS = "10.77.0.1"
# Slurm and Apptainer need an account that the host knows.
UID = 65534
# Images do not know the accounts of a site.
UNKNOWN_UID = 4322
RUNTIMES = ["process", pytest.param("docker", marks=pytest.mark.long)]


def conda_prefix(package):
    if not (CACHE / "conda" / package).exists():
        pytest.skip(f"needs {package} from conda-forge")
    return CACHE / "conda" / package


def processes_with(word):
    """The IDs of the processes of the user that have this argument."""
    found = subprocess.run(
        ["pgrep", "-u", f"{UID},{UNKNOWN_UID}", "-f", word], capture_output=True, text=True
    )
    return [int(pid) for pid in found.stdout.split()]


def ip(*commands, enter=()):
    subprocess.run([*enter, "ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)


@contextlib.contextmanager
def host(name, addresses):
    """Yields the command that runs a program there. Its own name resolves as on Debian."""
    address = addresses[name]
    lines = {"localhost": "127.0.0.1"} | addresses | {name: "127.0.1.1"}
    hosts = tempfile.NamedTemporaryFile("w", buffering=1)  # noqa: SIM115
    hosts.write("".join(f"{address} {name}\n" for name, address in lines.items()))
    os.chmod(hosts.name, 0o644)
    script = f'hostname {name} && echo $$ "$DOCKER_HOST" && exec sleep infinity'
    argv = ["unshare", "--uts", "--net", "--mount"]
    argv += ["sh", "-ec", 'mount --bind "$0" /etc/hosts; exec "$@"', hosts.name]
    if name.startswith("docker"):
        argv += [PACKAGING / "current-engine.sh", "run"]
        script = f"{PACKAGING}/images.sh {IMAGE} >&2 && {script}"
    holder = Process([*argv, "sh", "-c", script], name=name, stop_signal=signal.SIGTERM)
    try:
        pid, engine = holder.wait_until(lambda: holder.stdout.split(), "it has started")
        enter = ["nsenter", "--target", pid, "--net", "--uts", "--mount"]
        ip(f"link add {name} up master lan type veth peer eth0 netns {pid}")
        ip("link set lo up", f"addr add {address}/24 dev eth0", "link set eth0 up", enter=enter)
        yield [*enter, "env", f"GODOCKER_RUNTIME__DOCKER_SOCKET={engine}"]
        ip(f"link delete {name}")
        os.kill(int(pid), signal.SIGTERM)
        holder.wait(check=False)
    finally:
        holder.stop()
        hosts.close()


class Cluster(Lab):
    """Its user is `nobody`, and each worker has 4 CPUs."""

    @classmethod
    @contextlib.contextmanager
    def with_workers(cls, runtime, count):
        with contextlib.ExitStack() as stack:
            ip("link add lan up address 02:00:00:00:77:01 type bridge")
            stack.callback(ip, "link delete lan")
            ip(f"addr add {HEAD_ADDRESS}/24 dev lan")
            addresses = {f"{runtime}{n}": f"{HEAD_ADDRESS}{n}" for n in range(1, count + 1)}
            launchers = {name: stack.enter_context(host(name, addresses)) for name in addresses}
            # Jobs without an image do not see /tmp.
            shared = stack.enter_context(tempfile.TemporaryDirectory(prefix="shared.", dir=CACHE))
            site = stack.enter_context(cls.create(PROGRAMS, is_isolated=True))
            site.runtime, site.shared, site.addresses = runtime, Path(shared), addresses
            site.launchers = launchers
            site.start_nodes()
            site.add_user()
            yield site
            site.cancel_all()
            wait_until(lambda: not site.mounts(), "the workers have unmounted the volumes", 90)

    def mounts(self):
        holders = (self.launchers[name][2] for name in self.addresses)
        tables = "".join(Path(f"/proc/{pid}/mounts").read_text() for pid in holders)
        points = (line.split()[1] for line in tables.splitlines())
        return [point for point in points if point.startswith(f"{self.root}/")]

    def start_nodes(self):
        port = self.ports["head1"] = 8381
        self.launchers["head1"] = [
            "env",
            f"GODOCKER_NODE__ADVERTISE={HEAD_ADDRESS}",
            f"GODOCKER_NODE__PEER_LISTEN=0.0.0.0:{port}",
            f"GODOCKER_NODE__API_LISTEN=0.0.0.0:{port}",
        ]
        self.init()
        self.admin("policy", "set", "--lease", "20s", "--lease-margin", "5s")
        for name, address in self.addresses.items():
            # The first two advertise their names, as by default.
            advertised = address if name.endswith("3") else name
            self.launchers[name] += [
                f"GODOCKER_NODE__ADVERTISE={advertised}",
                f"GODOCKER_NODE__PEER_LISTEN={address}:8400",
                f"GODOCKER_HOOKS__DIR={self.root}/{name}",
                "GODOCKER_RUNTIME__CPUS=4",
                "GODOCKER_RUNTIME__CPUSET=none",
                "GODOCKER_STORAGE__SCRATCH_MIB=2048",
            ]
            self.join(name)
        self.wait_ready()
        wait_until(lambda: self.cluster_version() > 1, "the cluster has its version")

    def add_user(self):
        self.uid = UNKNOWN_UID if self.runtime == "docker" else UID
        account = {"uid": self.uid, "gid": self.uid, "shared_uid": True}
        self.api("admin", "PUT", "/users/nobody", account)
        self.api("admin", "PUT", "/users/nobody/password", {"password": PASSWORD})
        self.login("nobody")
        self.shared.chmod(0o755)
        self.goctl("nobody", "slurm", "link", self.root / "bin")
        (CACHE / "conda").mkdir(exist_ok=True)
        for name, path, mode in [
            ("shared", self.shared, "--rw"),
            ("conda", CACHE / "conda", "--ro"),
        ]:
            self.admin("volume", "set", name, "--path", path, "--mount", path, mode)
        self.admin("policy", "set", "--host-network-everyone", "--slurm-volumes", "shared,conda")
        self.options = "--network host --mem 1G -v shared -v conda"
        if self.runtime == "docker":
            self.admin("policy", "set", "--slurm-image", IMAGE)
            self.options += f" --image {IMAGE}"

    def add_venv(self, name):
        """Gives the jobs of sbatch an environment of `tests/clients`."""
        script = HERE.parent / "clients/support/environments.py"
        venv = subprocess.check_output([script, name], text=True).strip()
        self.admin("volume", "set", "python", "--path", venv, "--mount", venv, "--ro")
        self.admin("policy", "set", "--slurm-volumes", "shared,conda,python")
        return venv

    def new_directory(self):
        """Changes to a new directory of the user, with the files of `programs`."""
        self.cwd = Path(tempfile.mkdtemp(dir=self.shared))
        shutil.copytree(HERE / "programs", self.cwd, dirs_exist_ok=True)
        os.chown(self.cwd, self.uid, self.uid)
        return self.cwd

    def shell(self, text, code=0, input=""):
        """Runs bash on the login node. Returns its output, or the errors if `code` is not 0."""
        env = self.goctl_env("nobody")
        env |= {"PATH": f"{self.root}/bin:{PROGRAMS}:/usr/bin:/bin", "HOME": str(self.cwd)}
        env["SHELL"] = "/bin/bash"
        argv = ["timeout", "240", "bash", "-ec", text]
        done = subprocess.run(
            argv, env=env, cwd=self.cwd, input=input, capture_output=True, text=True
        )
        assert done.returncode == code, f"{text}\n{done.stdout}{done.stderr}{self.read('out')}"
        return (done.stderr if code else done.stdout).strip()

    def sbatch(self, options, body, before="", code=0):
        text = f"{before}\nsbatch --parsable -t 3 -o out {options}"
        return self.shell(text, input=f"#!/bin/bash\n{body}\n", code=code)

    def output_of(self, options, body, **more):
        self.sbatch(f"--wait {options}", body, **more)
        return self.read("out")

    def read(self, name):
        file = self.cwd / name
        return file.read_text().strip() if file.exists() else ""

    def wait_for_lines(self, name, count):
        wait_until(
            lambda: len(self.read(name).splitlines()) >= count, f"{count} lines in {name}", 90
        )

    def cancel_all(self):
        self.shell("scancel --me")
        wait_until(lambda: not self.shell("squeue -h"), "all jobs have ended")

    def crash(self, name):
        self.nodes[name].send_signal(signal.SIGKILL)
        self.stop(name)
