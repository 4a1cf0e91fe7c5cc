"""Accidents of a site: wrong clocks, new addresses, copied nodes, stolen accounts."""

import json
import os
import shutil
import signal
import socket
import ssl
import subprocess
import threading
import time
import urllib.request
import uuid
from pathlib import Path
from tempfile import NamedTemporaryFile

import pytest

from lab import PROGRAMS, SMALL, Lab, proxy
from nodes import PASSWORD
from scenario import KEY
from support.processes import Process, wait_until

DAY = 86_400


@pytest.fixture
def site():
    with Lab.create(PROGRAMS, is_isolated=True) as site:
        site.init()
        site.join("process1")
        site.add_alice()
        yield site


def run_job(site, script="echo result"):
    return site.goctl("alice", "submit", "-q", "--wait", *SMALL, "--wrap", script)


def restart(site, name, **env):
    site.stop(name)
    site.start(name, **env)


def add_heads(site):
    site.join("head2")
    site.join("head3")
    members = lambda: site.api("admin", "GET", "/raft")["members"]  # noqa: E731
    wait_until(lambda: [member["voter"] for member in members()] == [True] * 3)
    site.heads = ["head1", "head2", "head3"]


def copy_node(site, name, copy):
    site.nodes[name].send_signal(signal.SIGSTOP)
    subprocess.run(["cp", "-a", site.root / name, site.root / copy], check=True)
    site.nodes[name].send_signal(signal.SIGCONT)


def test_wrong_clock_deletes_nothing_and_is_named(site):
    old, new = run_job(site), run_job(site)
    [expired] = (site.root / "process1/attempts").glob(f"{old}-*/")
    os.utime(expired, (0, time.time() - 40 * DAY))
    restart(site, "process1", **site.shifted_clock(31 * DAY))
    site.wait_finding("node_clock", "process1 is 31 days ahead")
    wait_until(lambda: not expired.exists(), "the garbage collection")
    assert site.goctl("alice", "logs", new) == "result"
    restart(site, "process1", **site.shifted_clock(-31 * DAY))
    site.wait_finding("node_clock", "process1 is 31 days behind")
    run_job(site)
    restart(site, "process1")
    wait_until(lambda: not site.findings(), "the end of the alarm", 60)


def test_wrong_clock_of_the_only_head_deletes_no_token(site):
    job = run_job(site)
    restart(site, "head1", **site.shifted_clock(40 * DAY))
    wait_until(lambda: "do not confirm the clock" in site.nodes["head1"].stderr, "", 60)
    site.login("admin")
    restart(site, "head1")
    wait_until(lambda: site.request("head1", "alice", "GET", "/whoami")[0] == 200, "a token", 60)
    run_job(site)
    assert site.goctl("alice", "logs", job) == "result"


def test_idle_head_accepts_tokens_once_its_clock_is_right():
    with Lab.create(PROGRAMS, is_isolated=True) as site:
        site.init()
        site.add_alice()
        wait_until(lambda: site.cluster_version() > 2, "the cluster has its version")
        # Corrected without a restart, which would commit an entry by itself.
        offset = site.root / "offset"
        clock = site.shifted_clock(40 * DAY)
        offset.write_text(clock.pop("FAKETIME"))
        clock |= {"FAKETIME_TIMESTAMP_FILE": str(offset), "FAKETIME_CACHE_DURATION": "1"}
        restart(site, "head1", **clock)
        site.login("admin")
        assert site.request("head1", "alice", "GET", "/whoami")[0] == 401
        (site.root / "corrected").write_text("+0")
        (site.root / "corrected").replace(offset)
        wait_until(lambda: site.request("head1", "alice", "GET", "/whoami")[0] == 200, timeout=50)


def test_only_head_gets_another_address_and_name(site):
    site.stop("process1")
    site.ports["head1"] = 8411
    restart(site, "head1", GODOCKER_NODE__TLS_NAMES='["jobs.example.org"]')
    site.goagent("process1", "reconnect", "127.0.0.1:8411").wait()
    site.start("process1")
    run_job(site)
    site.wait_ready()
    context = ssl.create_default_context(cafile=site.root / "head1/tls/ca.crt")
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    with context.wrap_socket(socket.socket(), server_hostname="jobs.example.org") as client:
        client.connect(("127.0.0.1", 8411))
        assert client.cipher()[0].startswith("ECDHE-")


def test_transfer_of_the_leadership_is_audited(site):
    add_heads(site)
    site.admin("raft", "transfer", "head2")
    wait_until(lambda: "POST /raft/transfer head2" in site.admin("audit"), "the event", 60)


def test_followers_get_other_addresses(site):
    add_heads(site)
    for name in ("head2", "head3"):
        site.ports[name] += 10
        restart(site, name)
        run_job(site)
    site.stop("head2")
    site.stop("head3")
    wait_until(lambda: "out of date" in site.run_goctl("alice", "ps").stderr, "the warning", 60)
    context = ssl.create_default_context(cafile=site.root / "head1/tls/ca.crt")
    for path in ("/ga4gh/tes/v1/tasks", "/api/1.0/task/active", "/api/v1/queues"):
        headers = {"Authorization": f"Bearer {site.tokens['alice']}"}
        request = urllib.request.Request(f"https://127.0.0.1:8401{path}", headers=headers)
        with urllib.request.urlopen(request, context=context) as response:
            assert response.headers["GoDocker-Stale"] == "true"
    nodes = site.api("admin", "GET", "/upgrade")["nodes"]
    assert {node["name"] for node in nodes if node["status"] != "ready"} == {"head2", "head3"}


@pytest.mark.long
def test_all_heads_get_other_addresses_at_once(site):
    add_heads(site)
    for name in list(site.nodes):
        site.stop(name)
    site.ports = {name: port + 10 for name, port in site.ports.items()}
    site.start("head1", needs_quorum=False)
    for name in ("head2", "head3", "process1"):
        site.goagent(name, "reconnect", "127.0.0.1:8411").wait()
        site.start(name)
    run_job(site)
    wait_until(lambda: not site.findings(), "a healthy cluster", 60)
    site.stop("head1")
    run_job(site)


@pytest.mark.parametrize(
    ("name", "copy"),
    [("process1", "process2"), pytest.param("head1", "head4", marks=pytest.mark.long)],
)
def test_copy_of_a_node_is_refused(site, name, copy):
    site.wait_ready()
    copy_node(site, name, copy)
    second = site.goagent(copy, "run")
    run_job(site)
    assert "another machine runs this node" in second.wait(60, check=False).stderr
    assert list((site.root / copy / "attempts").iterdir()) == []
    site.wait_finding("node_duplicate", f"a copy of {name} at 127.0.0.1")
    site.stop(name)
    assert "another machine" in site.goagent(copy, "run").wait(60, check=False).stderr


def test_node_that_was_moved_after_a_crash_is_no_copy(site):
    site.wait_ready()
    copy_node(site, "process1", "process2")
    site.nodes["process1"].send_signal(signal.SIGKILL)
    site.start("process2")
    run_job(site)
    site.wait_finding("node_degraded", "node.name `process2` is ignored")
    assert "node_duplicate" not in site.findings()


def test_disks_do_not_have_the_environment_of_sbatch(site):
    value = "made-up-credential"
    options = ["--parsable", "-W", "-D", "/tmp", "-o", "none", f"--export=KEY={value}"]
    job = site.goctl("alice", "slurm", "sbatch", *options, "--wrap", "echo ${#KEY} # plain-text")
    assert site.goctl("alice", "logs", job) == str(len(value))
    assert site.api("alice", "GET", f"/jobs/{job}")["spec"]["env"]["KEY"] == value
    assert "env" not in site.job(job)["spec"]
    for node in ("head1", "process1"):
        files = [path.read_bytes() for path in (site.root / node).rglob("*") if path.is_file()]
        assert any(b"plain-text" in content for content in files)
        assert not any(value.encode() in content for content in files)


@pytest.mark.long
def test_old_snapshot_of_a_worker_runs_nothing_again(site):
    def slow(exchange):
        may_respond.wait()
        exchange.send_response(200)
        exchange.end_headers()

    may_respond = threading.Event()
    # Not in a volume: a job with one waits for the heads anyway.
    with proxy(9003, None, slow) as requests, NamedTemporaryFile("r", dir="/run") as runs:
        os.fchmod(runs.fileno(), 0o666)
        options = ["--input", "http://127.0.0.1:9003/in", "--wrap", f"echo ran >>{runs.name}"]
        job = site.goctl("alice", "submit", "-q", *options)
        wait_until(lambda: requests)
        copy_node(site, "process1", "process2")
        may_respond.set()
        site.goctl("alice", "wait", job)
        site.stop("process1")
        site.stop("head1")
        # The restored machine has booted.
        (site.root / "boot").write_text(str(uuid.uuid4()))
        wrapper = site.root / "goagent"
        boot = f"mount --bind {site.root}/boot /proc/sys/kernel/random/boot_id"
        wrapper.write_text(f'#!/usr/bin/env -S unshare -m sh\n{boot}\nexec {PROGRAMS}/goagent "$@"')
        wrapper.chmod(0o755)
        site.programs = site.root
        site.start("process2")
        wait_until(lambda: "no head sent" in site.nodes["process2"].stderr, "the request", 90)
        assert runs.read() == "ran\n"


def test_one_command_ends_all_access(site):
    site.api("alice", "POST", "/keys", {"key": KEY})
    assert "laptop" in site.admin("user", "keys", "alice")
    assert site.request("head1", "alice", "DELETE", "/users/admin/keys")[0] in (403, 404)
    site.admin("user", "revoke", "alice")
    site.admin("user", "enable", "alice")
    assert site.api("admin", "GET", "/users/alice/keys")["items"] == []
    assert site.request("head1", "alice", "GET", "/jobs")[0] == 401
    login = {"user": "alice", "password": PASSWORD}
    assert site.request("head1", "", "POST", "/login", login)[0] == 401


@pytest.mark.long
def test_gpus_appear_once_the_driver_works(site):
    program = site.root / "nvidia-smi"
    program.write_text("#!/bin/sh\necho Driver/library version mismatch; exit 18")
    program.chmod(0o755)
    env = {"PATH": f"{site.root}:{site.env['PATH']}", "GODOCKER_RUNTIME__GPUS": "auto"}
    site.wait_ready()
    restart(site, "process1", **env)
    site.wait_finding("node_degraded", "version mismatch")
    assert "version mismatch" in site.goagent("process1", "check", **env).wait(check=False).stdout
    program.write_text("#!/bin/sh\necho GPU-1, NVIDIA A100")
    site.wait_finding("node_degraded", "undrain process1")
    site.admin("node", "undrain", "process1")
    assert site.goctl("alice", "run", "--gpus", "1", "--wrap", "echo $GO_GPUS") == "1"


@pytest.mark.long
def test_full_disk_is_named(site):
    shared = site.root / "shared"
    shared.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=8M,mode=755", "none", shared], check=True)
    try:
        env = {"GODOCKER_STORAGE__SHARED_DIR": str(shared), "GODOCKER_STORAGE__MIN_FREE_MIB": "1"}
        site.goagent("process1", "init-storage", **env).wait()
        restart(site, "process1", **env)
        job = site.goctl("alice", "submit", "-q", "--wrap", "cat /dev/zero >big; seq 9999")
        message = wait_until(lambda: site.job(job).get("message"), "an explanation", 50)
        assert site.job(job)["state"] == "running" and "storage.shared_dir" in message
        next(shared.rglob("big")).unlink()
        site.goctl("alice", "wait", job)
    finally:
        subprocess.run(["umount", "--lazy", shared], check=True)


@pytest.mark.long
def test_killed_worker_leaves_nothing(lab):
    job = lab.submit("--array", "1-60%6", "--wrap", "touch /var/tmp/x; echo ran")
    warm = lab.root / "docker1/shims/warm"
    for _ in range(3):
        known = set(warm.glob("*"))
        wait_until(lambda known=known: set(warm.glob("*")) - known or "finished_at" in lab.job(job))
        lab.nodes["docker1"].send_signal(signal.SIGKILL)
        (warm / "gd-0-warm-0").mkdir(exist_ok=True)
        restart(lab, "docker1")
    lab.goctl("alice", "wait", job)
    assert lab.goctl("alice", "logs", "--stdout", job).split() == ["ran"] * 60
    wait_until(lambda: not [*warm.iterdir(), *warm.with_name("attempts").iterdir()], "", 150)
    cluster = json.loads((lab.root / "docker1/node.json").read_text())["cluster"][:8]
    cgroups = Path("/sys/fs/cgroup")
    wait_until(lambda: not list(cgroups.glob(f"*/godocker-{cluster}/*/")), "the cgroups", 20)


def test_copy_of_a_development_cluster_runs_on_the_copy(tmp_path):
    def run(directory):
        argv = [PROGRAMS / "goagent", "dev", "--heads", "1", "--workers", "0", "--dir", directory]
        dev = Process(argv, name="goagent dev", stop_signal=signal.SIGTERM)
        dev.wait_until(lambda: "ready;" in dev.stdout)
        dev.stop()

    def files():
        return {path: path.stat().st_mtime_ns for path in (tmp_path / "original").rglob("*")}

    run(tmp_path / "original")
    shutil.copytree(tmp_path / "original", tmp_path / "copy")
    before = files()
    run(tmp_path / "copy")
    assert files() == before
