"""Stored and pinned images, on a current engine (docker1) and on that of Debian (docker2)."""

import bz2
import gzip
import hashlib
import json
import lzma
import os
import random
import re
import signal
import subprocess
import tempfile
import zlib
from pathlib import Path

import pytest

from lab import PROGRAMS, SMALL, Lab, docker, import_image, layer, server
from nodes import PASSWORD
from support.processes import Process, wait_until

NODES = ["docker1", "docker2"]
READ = ["--", "/bin/sh", "-c", "cat /v"]
OWN = "godocker.internal/alice"


@pytest.fixture(scope="module")
def old_engine():
    subprocess.run(["ip", "link", "add", "second0", "type", "bridge"], check=True)
    with tempfile.TemporaryDirectory(dir=os.environ["GODOCKER_CACHE"]) as root:
        host = f"unix://{root}/sock"
        Path(root, "json").write_text("{}")
        options = f"""--host {host} --config-file {root}/json --pidfile {root}/pid --bridge second0
            --data-root {root}/data --exec-root {root}/run --iptables=false --ip-masq=false"""
        engine = Process(
            ["dockerd", *options.split()],
            name="dockerd",
            stop_signal=signal.SIGTERM,
            env={"PATH": "/usr/sbin:/usr/bin"},
        )
        try:
            engine.wait_until(lambda: "API listen on" in engine.stderr, "it listens")
            yield host
        finally:
            engine.stop()
            for mount in re.findall(rf" ({root}/\S+) ", Path("/proc/mounts").read_text())[::-1]:
                subprocess.run(["umount", "-l", mount], check=True)


@pytest.fixture(scope="module")
def site(old_engine):
    with Lab.create(PROGRAMS, is_isolated=True) as site:
        site.ports |= {"head1": 8381, "head2": 8382, "head3": 8383}
        site.env["DOCKER_HOST"] = os.environ["DOCKER_HOST"]
        site.init()
        for name in "head2", "head3", "docker1":
            site.join(name)
        site.join("docker2", GODOCKER_RUNTIME__DOCKER_SOCKET=old_engine)
        site.heads += ["head2", "head3"]
        site.add_alice()
        site.api("admin", "PUT", "/users/bob", {"uid": 4400, "gid": 4400})
        site.api("admin", "PUT", "/users/bob/password", {"password": PASSWORD})
        site.login("bob")
        site.admin("policy", "set", "--root-everyone")
        site.admin("policy", "set", "--root-volumes", "read-only")
        site.wait_ready()
        yield site


def push(site, *args, code=0):
    return site.goctl("alice", "images", "push", "-q", *args, code=code)


def on_each_node(site, image, command=READ):
    return [site.run("--only-nodes", node, *command, image=image) for node in NODES]


def digest(content):
    return "sha256:" + hashlib.sha256(content).hexdigest()


def write_archive(path, layers, architecture=None):
    """An image in Docker's format."""
    architecture = architecture or docker("version", "--format", "{{.Server.Arch}}")
    rootfs = {"type": "layers", "diff_ids": [digest(tar) for tar in layers]}
    files = {f"{number}.tar": tar for number, tar in enumerate(layers)}
    manifest = [{"Config": "c.json", "Layers": list(files)}]
    config = {"os": "linux", "architecture": architecture, "rootfs": rootfs}
    texts = {"manifest.json": manifest, "c.json": config}
    path.write_bytes(layer({name: json.dumps(it).encode() for name, it in texts.items()} | files))
    return path


def test_push_survives_a_head_and_sends_only_a_changed_layer(site, tmp_path):
    def voters():
        status = json.loads(site.admin("raft", "status", "-o", "json"))
        return sum(member["voter"] for member in status["members"])

    wait_until(lambda: voters() == 3, "three voters", 60)
    base, file = layer({"large": random.Random(0).randbytes(48 << 20)}), tmp_path / "tool.tar"
    write_archive(file, [base, layer({"v": b"first"})])
    argv = [PROGRAMS / "goctl", "images", "push", "-q", file]
    with subprocess.Popen(argv, env=site.goctl_env("alice"), stdout=subprocess.PIPE) as pushing:
        wait_until(lambda: any(site.root.glob("head1/uploads/*/*-4??????")), "a part has arrived")
        pushing.send_signal(signal.SIGSTOP)
        state = site.api("alice", "GET", "/stored-images")["items"][0]["state"]
        os.kill(site.nodes["head1"].pid, signal.SIGKILL)
        site.stop("head1")
        pushing.send_signal(signal.SIGCONT)
        assert (state, pushing.stdout.read().decode()) == ("incomplete", f"{OWN}/tool\n")
    site.start("head1")
    assert on_each_node(site, f"{OWN}/tool") == ["first"] * 2

    held = site.submit("--hold", *READ, image=f"{OWN}/tool")
    write_archive(file, [base, layer({"v": b"second"})])
    assert re.search(r"sent 1(\.\d)?M", site.run_goctl("alice", "images", "push", file).stderr)
    assert on_each_node(site, f"{OWN}/tool") == ["second"] * 2
    site.goctl("alice", "release", held)
    assert site.goctl("alice", "logs", "-f", held) == "first"
    site.goctl("alice", "wait", held)
    plan = site.api("alice", "POST", f"/jobs/{held}/reruns", {"changed": True, "dry_run": True})
    assert plan["jobs"][0]["summary"] == "runs again: changed"
    again = ["rerun", "--changed", held, "--image", f"{OWN}/tool", "--dry-run"]
    assert "runs again: changed" in site.goctl("alice", *again)
    for options, version in ([], "second"), (["--exact"], "first"):
        said = site.run_goctl("alice", "rerun", *options, held).stderr
        assert ("now names another image" in said) == (version == "second")
        assert site.goctl("alice", "logs", "-f", "last") == version
    site.goctl("alice", "images", "rm", "tool")
    wait_until(lambda: not any(site.root.glob("head?/uploads/*/*-4??????")), "no blob is left")


@pytest.mark.long
def test_engines_and_their_archives_give_the_same_image(site, old_engine, tmp_path):
    def podman(*args):
        places = [
            "--root",
            tmp_path / "store",
            "--runroot",
            site.root / "p",
            "--storage-driver=vfs",
        ]
        subprocess.run(["podman", *places, *args], check=True, cwd=tmp_path)

    # With zstd:chunked, Podman 4.3 drops the padding that Python adds after the end of a layer.
    name, tar = "localhost/same:2", layer({"v": b"same"}).rstrip(b"\0") + bytes(508 + 1024)
    docker("import", f"--change=CMD {json.dumps(READ[1:])}", "-", name, input=tar)
    docker("save", "-o", tmp_path / "new.tar", name)
    docker("-H", old_engine, "load", "-i", tmp_path / "new.tar")
    docker("-H", old_engine, "save", "-o", tmp_path / "old.tar", name)
    (tmp_path / "old.tar.gz").write_bytes(gzip.compress((tmp_path / "old.tar").read_bytes(), 1))
    podman("load", "-i", "old.tar")
    podman("save", "-o", "podman.tar", name)
    for kind in "gzip", "zstd", "zstd:chunked":
        podman("push", "--compression-format", kind, name, f"oci-archive:{kind[-4:]}.tar:{name}")
    digests = set()
    for source in name, *tmp_path.glob("*.tar*"):
        assert push(site, source) == f"{OWN}/same:2"
        digests.add(json.loads(push(site, source, "-o", "json"))["pinned_name"])
        site.goctl("alice", "images", "rm", "same:2")
    assert len(digests) == 1
    (tmp_path / "my app").mkdir()
    (tmp_path / "my app/v").write_text("built")
    (tmp_path / "my app/Dockerfile").write_text(f"FROM {name}\nCOPY v /v\n")
    assert on_each_node(site, tmp_path / "my app/Dockerfile", []) == ["built"] * 2


def test_unusable_archive_is_refused_before_a_job(site, tmp_path):
    file, layers = tmp_path / "bad.tar", [layer({"v": b"needle", "r": random.randbytes(9 << 20)})]
    whole = write_archive(file, layers).read_bytes()
    repeated = {
        "manifest.json": json.dumps([{"Config": "c.json"}] * 256).encode(),
        "c.json": json.dumps({"comment": "x" * (1 << 20)}).encode(),
    }
    for content, cause in [
        (layer(repeated), "more than 20 MiB"),
        (whole[:-20_000], "its end is missing"),
        (whole.replace(b"needle", b"noodle"), "layer 1 does not match"),
        (write_archive(file, [b"text" * 999]).read_bytes(), "a layer is no tar"),
        (layers[0], "not with export"),
        (write_archive(file, layers, "mips").read_bytes(), "--platform linux/"),
        (lzma.compress(layer({}), preset=0), "compressed with xz, and not with gzip or zstd"),
        (bz2.compress(layer({}), 1), "unpack it with bunzip2"),
        (b"#!/usr/bin/env run-singularity\n\0SIF_MAGIC\0" + bytes(999), "an image of Apptainer"),
        (b"from os import path\n", "it is text, but no Dockerfile"),
        (b"<html>404</html>", "it is text, but no Dockerfile"),
    ]:
        file.write_bytes(content)
        assert cause in site.run(image=file, code=125)
    file.write_bytes(whole)
    site.admin("policy", "set", "--keep-quota", "1M")
    assert "quota of 1M" in push(site, file, code=1)
    site.admin("policy", "set", "--keep-quota", "1G")
    site.goctl("admin", "admin", "policy", "images", "--file", "-", input="allow docker.io/*")
    assert "not allowed by any rule" in push(site, file, code=5)
    site.admin("policy", "images", "--clear")


def write_index(path, images):
    """An archive in the OCI format. Each image is its name, its platform, and the text of /v."""
    files = {"oci-layout": b'{"imageLayoutVersion": "1.0.0"}'}

    def blob(content):
        content = content if isinstance(content, bytes) else json.dumps(content).encode()
        files["blobs/" + digest(content).replace(":", "/")] = content
        return {"digest": digest(content), "size": len(content)}

    # An attestation.
    manifests = [blob({"config": blob({}), "layers": [blob(b"{}")]})]
    for name, platform, text in images:
        tar = layer({"v": text})
        config = platform | {"rootfs": {"type": "layers", "diff_ids": [digest(tar)]}}
        manifest = blob({"config": blob(config), "layers": [blob(tar)]})
        manifests.append(manifest | {"annotations": {"io.containerd.image.name": name}})
    path.write_bytes(layer(files | {"index.json": json.dumps({"manifests": manifests}).encode()}))
    return path


def test_image_is_chosen_among_those_of_an_archive(site, tmp_path):
    def pushed(*options):
        name = push(site, file, *options)
        text = site.run(*READ, image=name)
        site.goctl("alice", "images", "rm", name)
        return name.removeprefix(OWN), text

    file = tmp_path / "from-dockerfile.tar"
    own = {"os": "linux", "architecture": docker("version", "--format", "{{.Server.Arch}}")}
    write_index(file, [("lab/t:1", own | {"variant": "v9"}, b"new"), ("lab/t:1", own, b"base")])
    assert pushed() == ("/t:1", "base")
    write_index(file, [("lab/t:1", {}, b"anywhere")])
    subprocess.run(["pzstd", "-q", file, "-o", tmp_path / "packed"], check=True)
    (tmp_path / "packed").rename(file)
    assert pushed() == ("/t:1", "anywhere")
    write_index(file, [("lab/t:1", own | {"architecture": "mips"}, b"")])
    assert "no node runs linux/mips:" in push(site, file, code=1)

    write_index(file, [("lab/t:0.2", own, b"two"), ("lab/t:0.3", own, b"three")])
    for options in [], ["--select=0.3"]:
        said = push(site, file, *options, code=1)
        assert "lab/t:0.2" in said and "lab/t:0.3" in said and "--select" in said
    assert pushed("--select=t:0.2") == ("/t:0.2", "two")
    assert pushed("--select=lab/t:0.3") == ("/t:0.3", "three")
    # Skopeo names only the tags.
    write_index(file, [("2", own, b"two"), ("1", own | {"variant": "v8"}, b"one")])
    assert "(2, 1)" in push(site, file, code=1)
    assert pushed("--select=1") == ("/from-dockerfile", "one")


def test_short_name_of_a_pushed_image_is_refused(site, tmp_path):
    push(site, write_archive(tmp_path / "a.tar", [layer({})]), "short:1")
    check = ["alice", "submit", "--check", "--pull=never", "--mem=64M", "--image"]
    assert f"pushed is {OWN}/short:1" in site.goctl(*check, "short:1", *READ, code=2)
    schedule = ["schedule", "set", "s", "--cron=@daily", "--time-zone=UTC", "--image=short:1"]
    assert "pushed is" in site.goctl("alice", *schedule, "--mem=64M", *READ, code=2)
    for other in "short:2", "docker.io/library/short:1":
        assert "pushed" not in site.run("--pull=never", *READ, image=other, code=125)
    site.goctl("alice", "images", "rm", "short:1")


def test_build_takes_the_files_of_the_chosen_folder(site, tmp_path):
    base = import_image("localhost/base:1", {})
    (tmp_path / "docker").mkdir()
    (tmp_path / "docker/tool.txt").write_text(f"from {base}\nCOPY v /v\n")
    (tmp_path / "v").write_text("above")
    said = push(site, tmp_path / "docker/tool.txt", code=1)
    assert f"the files of {tmp_path}/docker;" in said
    name = push(site, tmp_path / "docker/tool.txt", "built", "--build-folder", tmp_path)
    assert site.run(*READ, image=name) == "above"
    assert "new-" not in docker("images", "localhost/goctl-build", "--format", "{{.Tag}}")
    site.goctl("alice", "images", "rm", name)


def test_image_is_private_until_it_is_shared(site, tmp_path):
    def bob(image, *options, code=0):
        return site.goctl("bob", "run", "--image", image, *SMALL, *options, *READ, code=code)

    secret = layer({"v": b"private"})
    pushed = json.loads(push(site, write_archive(tmp_path / "own.tar", [secret]), "-o", "json"))
    assert on_each_node(site, pushed["name"]) == ["private"] * 2
    [local] = docker("images", pushed["name"], "--format", "{{.Repository}}:{{.Tag}}").split()
    for name in pushed["name"], pushed["pinned_name"], local:
        assert "not shared with bob" in bob(name, code=125)
    docker("tag", local, "localhost/alias")
    assert "private" in bob("localhost/alias", "--pull=never", "--only-nodes=docker1", code=125)
    assert not re.search("alice|alias", site.goctl("bob", "images"))
    site.goctl("bob", "images", "rm", pushed["name"], code=5)
    site.goctl("bob", "images", "push", tmp_path / "own.tar", pushed["name"], code=2)

    # Bob knows the digest of her layer, but not its content.
    part = zlib.compress(bytes(len(secret)), wbits=-15)
    parts = [{"digest": digest(part), "size_bytes": len(part)}]
    config = {"os": "linux", "architecture": docker("version", "--format", "{{.Server.Arch}}")}
    claimed = {"digest": digest(secret), "size_bytes": len(secret), "parts": parts}
    request = {"name": "claim", "config": json.dumps(config), "layers": [claimed]}
    site.api("bob", "POST", "/stored-images", request)
    site.api("bob", "PUT", f"/upload-parts/{digest(part)}", part)
    claim = site.api("bob", "POST", "/stored-images", request)["name"]
    for node in NODES:
        assert "invalid response" in bob(claim, "--only-nodes", node, code=125)

    site.api("alice", "PUT", "/templates/own", {"image": pushed["pinned_name"]})
    assert "template own needs" in site.goctl("alice", "images", "rm", "own", code=9)

    site.api("admin", "PUT", "/projects/lab", {"members": ["alice", "bob"]})
    site.goctl("alice", "images", "share", "own", "lab")
    assert bob(pushed["name"]) == "private"
    site.goctl("alice", "images", "share", "--remove", "own", "lab")
    bob(pushed["name"], code=125)
    for line in "images rm own", f"submit --root --save-image x --image {pushed['name']} -- true":
        assert "confined" in site.run("--wrap", f"goctl {line} 2>&1 || :", image=pushed["name"])


def test_image_is_saved_to_a_file_and_its_removal_names_the_jobs_of_others(site, tmp_path):
    image = push(site, import_image("localhost/handed", {"v": b"handed"}))
    file = tmp_path / "image.tar"
    site.goctl("bob", "images", "save", image, file, code=3)
    site.goctl("admin", "images", "save", image, file)
    assert image in str(docker("load", "-i", file))
    again = site.goctl("bob", "images", "push", "-q", file, "again")
    assert site.goctl("bob", "run", "-q", *SMALL, "--image", again, *READ) == "handed"

    site.api("admin", "PUT", "/projects/heirs", {"members": ["alice", "bob"]})
    site.goctl("admin", "images", "share", image, "heirs")
    submit = ["submit", "-q", *SMALL, "--image", image]
    kept = site.goctl("bob", *submit, "--wait", "--keep", ".", *READ)
    waiting = site.goctl("bob", *submit, "--hold", *READ)
    said = site.run_goctl("alice", "images", "rm", "handed", code=9).stderr
    assert f"job {kept} of bob is kept" in said
    assert f"job {waiting} of bob has not finished" in said
    site.goctl("alice", "images", "rm", "--force", "handed")
    site.goctl("bob", "cancel", waiting)


@pytest.mark.parametrize("node", NODES)
def test_saved_image_has_what_was_installed_and_nothing_of_its_job(site, node):
    name = f"localhost/base-{node}"
    base = push(site, import_image(name, {"gone": node.encode()}, CMD=READ[1:], VOLUME=["/cache"]))
    site.goctl("alice", "secret", "set", "key", input="made-up-secret")
    options = ["--root", "--save-image", node, "--only-nodes", node, "--env", "A=made-up-value"]
    options += ["--secret", "key", "--volume", "data", "--wrap"]
    site.run(*options, "echo failed > /v; exit 3", image=base, code=3)
    assert "does not exist" in site.run(image=f"{OWN}/{node}", code=125)
    site.run(*options, "echo saved > /v; rm /gone; echo made-up > own", image=base)
    assert on_each_node(site, f"{OWN}/{node}", []) == ["saved"] * 2
    [local] = docker("images", "-q", f"{OWN}/{node}").split()
    assert not re.search("made-up|goshim|godocker.attempt", docker("inspect", local))
    find = "find / -xdev -type f -size +0 | grep -v ^/etc/ | sort"
    assert docker("run", "--rm", "--network=none", local, "sh", "-c", find) == "/bin/sh\n/v"

    site.run(*options, "echo again >> /v", image=f"{OWN}/{node}")
    assert on_each_node(site, f"{OWN}/{node}", []) == ["saved\nagain"] * 2

    saving = site.submit("--hold", *options, "true", image=base)
    waits = ["--dependency", f"afterok:{saving}"]
    assert "yet to save" in site.run(*waits, image=f"{OWN}/{node}", code=2)


def test_job_runs_one_image_although_its_nodes_have_two_builds(site, old_engine):
    name = import_image("127.0.0.1:1/builds:1", {"v": b"a\n"})
    docker("-H", old_engine, "import", "-", name, input=layer({"v": b"b\n"}))
    job = site.submit("--wait", "--array", "1-4", "--exclusive", *READ, image=name)
    assert site.goctl("alice", "logs", "-q", job).split() in (["a"] * 4, ["b"] * 4)
    assert "not available on docker" in site.goctl("alice", "show", job)

    job = site.submit("--wrap", "sleep 600", image=name)
    wait_until(lambda: site.job(job)["state"] == "running", "it runs")
    node = site.job(job)["node"]
    site.admin("node", "drain", node)
    # Neither of them knows the pin from memory.
    for name in NODES:
        site.stop(name)
        site.start(name)
    site.goctl("alice", "requeue", job)
    wait_until(lambda: "cannot get the image" in site.goctl("alice", "why", job), "why says so")
    site.goctl("alice", "cancel", job)
    site.admin("node", "undrain", node)


@pytest.mark.long
@pytest.mark.parametrize("nodes", [NODES, NODES[::-1]])
def test_later_task_pulls_the_pinned_image_after_its_tag_has_moved(site, tmp_path, nodes):
    storage = {"filesystem": {"rootdirectory": str(tmp_path)}}
    config, name = tmp_path / "registry.yml", f"127.0.0.1:5010/from-{nodes[0]}"
    config.write_text(json.dumps({"version": 0.1, "storage": storage, "http": {"addr": ":5010"}}))

    def publish(version):
        docker("push", import_image(name, {"v": version}))
        docker("rmi", "-f", name)

    with server(["docker-registry", "serve", config], 5010):
        publish(b"first\n")
        site.admin("node", "drain", nodes[1])
        wait = f"cat /v; until [ -e /data/{nodes[0]} ]; do sleep 0.1; done"
        job = site.submit("--array", "0-1", "--exclusive", "-v", "data", "--wrap", wait, image=name)
        wait_until(lambda: site.job(f"{job}_0")["state"] == "running", "the first task runs")
        publish(b"second\n")
        site.admin("node", "undrain", nodes[1])
        wait_until(lambda: site.job(f"{job}_1")["state"] == "running", "the second task runs")
        (site.data / nodes[0]).touch()
        assert site.goctl("alice", "logs", "-f", "-q", job).split() == ["first"] * 2
