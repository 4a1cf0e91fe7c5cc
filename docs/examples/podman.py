#!/usr/bin/python3
"""A runtime plugin for GO-Docker that runs jobs with Podman 4.3 or later, as root.

See docs/src/admin/runtime-plugins.md. Standard output is for answers only: print everything else
with file=sys.stderr.
"""

import functools
import glob
import json
import os
import resource
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

# The network of jobs with `--network bridge`. It is created if it does not exist.
NETWORK = "godocker"
# The image of the container with which goagent tests the node.
EMPTY_IMAGE = "localhost/godocker-empty:1"
SECCOMP_DEFAULT = Path("/usr/share/containers/seccomp.json")
# Podman allows these system calls and Docker does not. Most are for user namespaces and mounts.
SECCOMP_DENIED = set(
    """clone clone3 fsconfig fsmount fsopen fspick keyctl mount mount_setattr move_mount open_tree
    pidfd_getfd pivot_root reboot setns syslog umount umount2 unshare""".split()
)
CLONE_NAMESPACE_FLAGS = 0x7E020000

current = threading.local()
output_lock, setup_lock = threading.Lock(), threading.Lock()


class Failure(Exception):
    """The arguments are the kind of the error and its message."""


def podman(*args, failure="unavailable", stdin=""):
    """Runs Podman within the time-out of the request, and returns its output."""
    timeout = current.deadline - time.monotonic()
    done = subprocess.run(
        ["podman", *args], input=stdin, capture_output=True, errors="replace", timeout=timeout
    )
    if done.returncode != 0:
        lines = done.stderr.strip().splitlines() or [f"podman exited with {done.returncode}"]
        raise Failure(failure, lines[-1].removeprefix("Error: "))
    return done.stdout.strip()


def hello(params):
    return {"version": 1, "engine": podman("--version")}


def image(params):
    reference = params["reference"]
    if params["pull"]:
        # Without the prefix, a reference could name a file of this host.
        podman("pull", "--quiet", "docker://" + reference, failure="image")
    try:
        [found] = json.loads(podman("image", "inspect", reference))
    except Failure as error:
        if "image not known" in error.args[1]:
            raise Failure("image", "not present on this node") from error
        raise
    config = {key.lower(): value for key, value in found["Config"].items()}
    lists = {key: config.get(key) or [] for key in ("entrypoint", "cmd", "env")}
    texts = {"workdir": config.get("workingdir", ""), "stop_signal": config.get("stopsignal", "")}
    return {"id": found["Id"], "digest": found["Digest"], **lists, **texts}


def run(spec):
    for mount in spec["mounts"]:
        if not os.path.exists(mount["source"]):
            raise Failure("invalid", f"{mount['source']} does not exist")
    if spec["image"]:
        reject_links(spec["image"], tuple(spec["no_links"]))
    bridge = ensure_network() if spec["network"] == "bridge" else None
    manager = "systemd" if spec["cgroup_parent"].endswith(".slice") else "cgroupfs"
    with tempfile.NamedTemporaryFile("w") as profile:
        json.dump(seccomp_profile(), profile)
        profile.flush()
        args = [*options(spec), f"--security-opt=seccomp={profile.name}"]
        podman(f"--cgroup-manager={manager}", "run", *args, spec["image"] or empty_image())
    # Jobs must not reach each other. The job starts only after this request is answered.
    for port in glob.glob(f"/sys/class/net/{bridge}/brif/*/isolated") if bridge else []:
        try:
            Path(port).write_text("1")
        except OSError:
            if os.path.exists(port):
                raise
    return {"ports": published_ports(spec["name"]) if spec["ports"] else []}


def options(spec):
    user, limits = spec["user"], spec["limits"]
    yield from ["--detach", "--pull=never", "--log-driver=none", "--sdnotify=ignore"]
    yield from ["--no-healthcheck", "--image-volume=ignore", "--systemd=false", "--workdir=/"]
    yield from ["--cap-drop=all", "--security-opt=no-new-privileges", "--http-proxy=false"]
    yield from ["--cgroups=no-conmon", "--cgroupns=private", "--ipc=private"]
    yield f"--name={spec['name']}"
    yield f"--entrypoint={json.dumps(spec['argv'])}"
    yield f"--user={user['uid']}:{user['gid']}"
    yield f"--passwd-entry={user['name']}:x:$UID:$GID:{user['name']}:{user['home']}:/bin/sh"
    yield f"--cgroup-parent={spec['cgroup_parent']}"
    yield f"--cpus={limits['millicpus'] / 1000}"
    yield f"--pids-limit={limits['pids']}"
    # Equal limits for memory and for memory with swap allow no swap.
    for option in ("memory", "memory-swap", "shm-size"):
        yield f"--{option}={limits['memory_bytes']}"
    # Podman's defaults fail where root may not raise its limits. `nproc` counts all of the user's.
    yield "--ulimit=nofile={0}:{0}".format(resource.getrlimit(resource.RLIMIT_NOFILE)[1])
    yield "--ulimit=nproc=32768:32768"
    yield f"--network={NETWORK if spec['network'] == 'bridge' else spec['network']}"
    yield "--uts=host" if spec["network"] == "host" else f"--hostname={spec['hostname']}"
    yield from (f"--label={name}={value}" for name, value in spec["labels"].items())
    yield from (f"--group-add={group}" for group in user["groups"])
    yield from (f"--cap-add={name}" for name in spec["capabilities"])
    yield from (f"--device=nvidia.com/gpu={gpu}" for gpu in spec["gpus"])
    yield from (f"--publish={port}" for port in spec["ports"])
    for mount in spec["mounts"]:
        fields = ["type=bind", f"src={mount['source']}", f"dst={mount['target']}"]
        fields += ["ro"] if mount["read_only"] else []
        # Quoted as CSV, so that a comma in a path adds no option.
        yield "--mount=" + ",".join('"' + field.replace('"', '""') + '"' for field in fields)


@functools.lru_cache(maxsize=1000)
def reject_links(image_id, paths):
    root = Path(podman("image", "mount", image_id))
    try:
        for path in paths:
            if (root / path.lstrip("/")).is_symlink():
                raise Failure("invalid", f"{path} is a link in the image, and is a mount point")
    finally:
        podman("image", "unmount", image_id)


def seccomp_profile():
    profile = json.loads(SECCOMP_DEFAULT.read_text())
    for rule in profile["syscalls"]:
        if rule["action"] == "SCMP_ACT_ALLOW":
            rule["names"] = [name for name in rule["names"] if name not in SECCOMP_DENIED]
    flags = {"index": 0, "op": "SCMP_CMP_MASKED_EQ", "value": CLONE_NAMESPACE_FLAGS, "valueTwo": 0}
    profile["syscalls"].append({"names": ["clone"], "action": "SCMP_ACT_ALLOW", "args": [flags]})
    return profile


def ensure_network():
    """Returns the name of its bridge."""
    with setup_lock:
        if NETWORK not in podman("network", "ls", "--format={{.Name}}").split():
            podman("network", "create", "--disable-dns", NETWORK)
    return podman("network", "inspect", "--format={{.NetworkInterface}}", NETWORK)


def empty_image():
    with setup_lock:
        if not podman("images", "--quiet", EMPTY_IMAGE):
            # Two blocks of zeros are an empty tar archive.
            podman("import", "-", EMPTY_IMAGE, stdin="\0" * 1024)
    return EMPTY_IMAGE


def published_ports(name):
    [container] = json.loads(podman("container", "inspect", name))
    return [
        {"container": int(port.split("/")[0]), "host": int(hosts[0]["HostPort"])}
        for port, hosts in container["NetworkSettings"]["Ports"].items()
        if hosts
    ]


def list_containers(params):
    filters = [f"--filter=label={name}={value}" for name, value in params["labels"].items()]
    return {"names": podman("ps", "--all", "--format={{.Names}}", *filters).split()}


def remove(params):
    podman("rm", "--force", "--ignore", "--time=0", params["name"])
    return {}


VERBS = {"hello": hello, "image": image, "run": run, "list": list_containers, "remove": remove}


def serve(request):
    current.deadline = time.monotonic() + request["timeout_ms"] / 1000
    try:
        answer = {"result": VERBS[request["verb"]](request["params"])}
    except Failure as error:
        answer = {"error": {"kind": error.args[0], "message": error.args[1]}}
    except Exception as error:
        answer = {"error": {"kind": "unavailable", "message": f"{type(error).__name__}: {error}"}}
    with output_lock:
        print(json.dumps({"id": request["id"], **answer}), flush=True)


if __name__ == "__main__":
    for line in sys.stdin:
        threading.Thread(target=serve, args=[json.loads(line)]).start()
