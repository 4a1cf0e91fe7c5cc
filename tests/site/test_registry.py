"""Pulls from Debian's docker-registry, directly and through a proxy that fails."""

import base64
import gzip
import hashlib
import json
import os
import random
import threading
import urllib.request

import pytest

from lab import docker, import_image, layer, proxy, server
from support.processes import wait_until

OCI = "application/vnd.oci.image"
LOGIN = "Basic " + base64.b64encode(b"alice:right").decode()
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


@pytest.fixture(scope="module", autouse=True)
def _registry(lab):
    storage = {"filesystem": {"rootdirectory": str(lab.root / "registry")}}
    config = lab.root / "registry.yml"
    config.write_text(json.dumps({"version": 0.1, "storage": storage, "http": {"addr": ":5000"}}))
    with server(["docker-registry", "serve", config], 5000):
        yield


def digest(content):
    return "sha256:" + hashlib.sha256(content).hexdigest()


def push(name, layers=None, level=1):
    """Stores the image NAME:1, which prints its name. Returns its digest."""

    def send(method, url, content=b"", kind="application/octet-stream"):
        request = urllib.request.Request(url, content, {"Content-Type": kind}, method=method)
        with HTTP.open(request) as response:
            return response.headers["Location"]

    def blob(content, kind):
        send("PUT", send("POST", f"{base}/blobs/uploads/") + f"&digest={digest(content)}", content)
        return {"mediaType": f"{OCI}.{kind}", "digest": digest(content), "size": len(content)}

    base = f"http://127.0.0.1:5000/v2/{name}"
    layers = layers or [layer({name: b""})]
    config = {
        "os": "linux",
        "architecture": docker("version", "--format", "{{.Server.Arch}}"),
        "config": {"Env": [f"NAME={name}"], "Entrypoint": ["/bin/sh", "-c", "echo $NAME"]},
        "rootfs": {"type": "layers", "diff_ids": [digest(tar) for tar in layers]},
    }
    manifest = {
        "schemaVersion": 2,
        "mediaType": f"{OCI}.manifest.v1+json",
        "config": blob(json.dumps(config).encode(), "config.v1+json"),
        "layers": [blob(gzip.compress(tar, level), "layer.v1.tar+gzip") for tar in layers],
    }
    content = json.dumps(manifest).encode()
    send("PUT", f"{base}/manifests/1", content, manifest["mediaType"])
    return digest(content)


def large_layers(*seeds):
    return [layer({"large": random.Random(seed).randbytes(5 << 20)}) for seed in seeds]


def test_rerun_names_a_moved_tag_and_exact_uses_the_earlier_image(lab):
    image, read = "127.0.0.1:5000/moving:1", ["/bin/sh", "-c", "read v </v; echo $v"]
    push("moving", [layer({"v": b"first\n"})])
    job = lab.submit("--wait", "--pull", "always", "--entrypoint", "", "--", *read, image=image)
    push("moving", [layer({"v": b"second\n"})])
    for options, version in (["--wait"], "second"), ([], "second"), (["--exact"], "first"):
        said = lab.run_goctl("alice", "rerun", *options, job).stderr
        assert ("now names another image" in said) == (version == "second")
        assert lab.goctl("alice", "logs", "-f", "last") == version
    assert "exactly" in lab.goctl("alice", "rerun", "--exact", "--wait", "-e", "A=1", job, code=125)


def test_job_names_the_earlier_copy_of_a_tag(lab):
    image, pushed = "127.0.0.1:5000/copied:1", push("copied")
    for pull, is_copy in ("missing", False), ("missing", True), ("always", False):
        shown = lab.goctl("alice", "show", lab.submit("--wait", "--pull", pull, image=image))
        assert (pushed in shown, "pulled earlier" in shown) == (True, is_copy)


def test_exact_rerun_fails_without_the_earlier_image(lab):
    image = import_image("127.0.0.1:5000/local:1", {"first": b""}, CMD=["/bin/sh", "-c", ":"])
    job = lab.submit("--wait", "--fresh", "--", "/bin/sh", "-c", ":", image=image)
    wait_until(lambda: not docker("ps", "-aq", "-f", f"ancestor={image}"), "its container is gone")
    docker("rmi", image)
    import_image(image, {"second": b""})
    assert "another build" in lab.goctl("alice", "rerun", "--exact", "--wait", job, code=125)


def test_layer_that_the_engine_has_in_another_compression(lab):
    for name, level in (("fast", 1), ("small", 6)):
        push(name, [layer({"same": b""})], level)
        assert lab.run(image=f"127.0.0.1:5000/{name}:1") == name
    assert "check the name and the tag" in lab.run(image="127.0.0.1:5000/fast:2", code=125)


def test_array_with_a_login_asks_the_registry_once(lab):
    def require_login(exchange):
        if exchange.headers["Authorization"] == LOGIN:
            return exchange.forward()
        exchange.send_response(401)
        exchange.send_header("WWW-Authenticate", 'Basic realm="lab"')
        exchange.end_headers()

    image = f"127.0.0.1:5001/private@{push('private')}"
    login = ["secret", "set", "hub", "--registry", "127.0.0.1:5001", "--login", "alice"]
    with proxy(5001, 5000, require_login) as requests:
        lab.goctl("alice", *login, input="right")
        assert lab.run(image=image) == "private"
        of_one_job = len(requests)
        lab.submit("--wait", "--array", "1-12%2", image=image)
        assert of_one_job < len(requests) <= 2 * of_one_job
        lab.goctl("alice", *login, input="wrong")
        assert "access denied" in lab.run(image=image, code=125)


def test_cache_serves_a_registry_that_refuses_head_of_blobs(lab):
    def refuse_head(exchange):
        is_refused = exchange.command == "HEAD" and "/blobs/" in exchange.path
        exchange.send_error(401) if is_refused else exchange.forward()

    push("public")
    with proxy(5002, 5000, refuse_head) as requests:
        assert lab.run(image="127.0.0.1:5002/public:1") == "public"
    assert not any("docker/" in request.headers["User-Agent"].lower()[:7] for request in requests)


def test_check_finds_the_disk_of_the_images(lab):
    output = lab.goagent("docker9", "check").wait(check=False).stdout
    root = docker("info", "--format", "{{.DockerRootDir}}").removesuffix("/data")
    is_containerd = os.environ.get("CONTAINERD_STORE", "true") == "true"
    assert (f"containerd stores them in {root}/containerd\n" in output) == is_containerd


@pytest.mark.long
def test_stalled_pull_is_repeated(lab):
    def stall_once(exchange):
        body = exchange.begin()
        exchange.wfile.write(body[: 3 << 20])
        if len(body) > 3 << 20 and first.acquire(blocking=False):
            done.wait()
        exchange.wfile.write(body[3 << 20 :])

    first, done = threading.Lock(), threading.Event()
    push("stalled", large_layers(0))
    with proxy(5003, 5000, stall_once):
        assert lab.run(image="127.0.0.1:5003/stalled:1") == "stalled"
        done.set()


@pytest.mark.long
def test_pull_waits_behind_a_slow_one(lab):
    def trickle(exchange):
        body = exchange.begin()
        # About 75 s for each layer: longer than a pull may make no progress.
        for start in range(0, len(body), 80_000):
            exchange.wfile.write(body[start : start + 80_000])
            threading.Event().wait(1)

    push("slow", large_layers(1, 2, 3))
    push("queued")
    logged = len(lab.nodes["docker1"].stderr)
    with proxy(5004, 5000, trickle) as requests:
        slow = lab.submit(image="127.0.0.1:5004/slow:1")
        wait_until(lambda: sum("/blobs/" in request.path for request in requests) >= 4)
        assert lab.run(image="127.0.0.1:5000/queued:1") == "queued"
        lab.goctl("alice", "wait", slow)
    assert "pull failed" not in lab.nodes["docker1"].stderr[logged:]
