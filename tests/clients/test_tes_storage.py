"""Inputs and outputs of TES tasks: content, volumes, HTTP and S3."""

import http.server
import json
import os
import signal
import threading

import pytest

from support.processes import wait_until
from support.tes import Tes, shell, start_s3


@pytest.fixture(scope="module")
def tes(cluster):
    cluster.goctl("admin", "policy", "set", "--input-networks", "127.0.0.1")
    return Tes(cluster)


@pytest.fixture
def web():
    """The URL of a web server, and its files by their paths."""
    files = {}

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200)
            self.end_headers()
            self.wfile.write(files[self.path.partition("/?")[0]])

        def do_PUT(self):
            files[self.path] = self.rfile.read(int(self.headers["Content-Length"]))
            self.send_response(307 if "moved" in self.path else 201)
            self.send_header("Location", "/elsewhere")
            self.end_headers()

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"http://127.0.0.1:{server.server_port}", files
        server.shutdown()


def copied(task):
    return {it["path"]: (it["url"], it["size_bytes"]) for it in task["logs"][0]["outputs"]}


def tree(directory):
    files = (path for path in directory.rglob("*") if path.is_file())
    return {str(path.relative_to(directory)): path.read_text() for path in files}


def test_paths_anywhere_in_the_container(cluster, tes):
    here = cluster.write("paths/{job}/a", "A").parent.parent
    inputs = [
        {"path": "/data/large", "content": "é" * (128 << 10), "url": "ignored"},
        {"path": "/data/empty", "content": ""},
        {"path": "/etc/tool.conf", "content": "C"},
        {"path": "/{task}/in", "url": f"{here}/{{job}}", "type": "DIRECTORY"},
    ]
    outputs = [
        {"path": "/top", "url": f"{here}/out/top"},
        {"path": "/data/deep/{job}", "url": f"{here}/out/{{task}}"},
        {"path": "/data/deep", "url": f"file://{here}/out/all/", "type": "DIRECTORY"},
    ]
    script = """
        mv large moved; wc -c <moved; cat empty /etc/tool.conf '/{task}/in/a' >/top
        test -e /etc/passwd; touch volume/file
    """
    executor = shell(script, workdir="/data", stdout="/data/deep/{job}")
    task = tes.wait(tes.create(executor, inputs=inputs, outputs=outputs, volumes=["/data/volume"]))
    assert tree(here / "out") == {"top": "CA", "{task}": "262144\n", "all/{job}": "262144\n"}
    assert (here / "out/top").stat().st_uid == cluster.uid
    assert task["inputs"][0]["content"] == inputs[0]["content"]


def test_wildcards_and_outputs_of_a_failed_task(cluster, tes):
    here = cluster.directory("wildcards")
    patterns = ["/work/*/[a-b]?.txt", "/work/none*", r"/work/\*"]
    outputs = [{"path": it, "path_prefix": "/work", "url": str(here)} for it in patterns]
    outputs.append({"path": "/work/missing", "url": f"{here}/missing"})
    script = "mkdir x .y; for f in x/a1.txt x/c1.txt .y/a1.txt '*'; do echo >\"$f\"; done; exit 3"
    task = tes.create(shell(script, workdir="/work"), shell("true"), outputs=outputs)
    assert copied(tes.wait(task, "EXECUTOR_ERROR")) == {
        "/work/x/a1.txt": (f"{here}/x/a1.txt", "1"),
        "/work/*": (f"{here}/*", "1"),
    }
    assert set(tree(here)) == {"x/a1.txt", "*"}


def test_wildcard_follows_a_linked_folder(cluster, tes):
    here = cluster.directory("linked")
    outputs = [{"path": "/work/out/*/n", "path_prefix": "/work/out", "url": str(here)}]
    script = "mkdir -p out/a b; echo 1 > out/a/n; echo 2 > b/n; ln -s ../b out/b"
    tes.wait(tes.create(shell(script, workdir="/work"), outputs=outputs))
    assert tree(here) == {"a/n": "1\n", "b/n": "2\n"}


def test_list_of_outputs_is_bounded(cluster, tes):
    here = cluster.directory("many")
    outputs = [{"path": "/out", "url": str(here), "type": "DIRECTORY"}]
    executor = shell(f"seq 600 | sed s/$/{'x' * 240}/ | xargs touch", workdir="/out")
    [log] = tes.wait(tes.create(executor, outputs=outputs))["logs"]
    assert 400 < len(log["outputs"]) < len(os.listdir(here)) == 600
    assert "only the first" in log["metadata"]["incomplete"]


def test_names_cannot_leave_a_directory_on_a_server(tes, web):
    url, files = web
    outputs = [{"path": "/out", "url": f"{url}/a/b/?key=1", "type": "DIRECTORY"}]
    script = r"""touch ./-first; d=$(printf '.\t.'); mkdir "$d"; touch "$d/file" """
    tes.wait(tes.create(shell(script, workdir="/out"), outputs=outputs), "SYSTEM_ERROR")
    assert list(files) == ["/a/b/-first?key=1"]

    files["/bucket"] = (
        b'<ListBucketResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/">'
        b"<Contents><Key>in/../other</Key></Contents></ListBucketResult>"
    )
    inputs = [{"path": "/in", "url": f"s3+{url}/bucket/in", "type": "DIRECTORY"}]
    [log] = tes.wait(tes.create(shell("true"), inputs=inputs), "SYSTEM_ERROR")["logs"]
    assert "outside the prefix" in log["system_logs"][0]


def test_files_are_read_as_the_user(cluster, tes):
    private = cluster.shared / "private"
    private.write_text("of root")
    private.chmod(0o600)
    (cluster.shared / "link").symlink_to("/etc")
    for name, message in (("private", "permission denied"), ("link/hostname", "symbolic link")):
        inputs = [{"path": "/in/file", "url": f"file://{cluster.shared}/{name}"}]
        [log] = tes.wait(tes.create(shell("true"), inputs=inputs), "SYSTEM_ERROR")["logs"]
        assert message in log["system_logs"][0]
    inputs = [{"path": "/in/file", "url": f"file://{cluster.shared}/%2e%2e/ca.crt"}]
    assert tes.request("POST", "/tasks", {"executors": [shell("true")], "inputs": inputs})[0] == 400


def test_full_view_survives_a_node_that_does_not_respond(cluster, tes):
    outputs = [{"path": "/out/file", "url": f"{cluster.shared}/frozen"}]
    task = tes.wait(tes.create(shell("echo text", stdout="/out/file"), outputs=outputs))
    [worker] = json.loads((cluster.root / "cluster/cluster.json").read_text())["workers"]
    os.kill(worker["pid"], signal.SIGSTOP)
    try:
        [log] = tes.get(task["id"])["logs"]
    finally:
        os.kill(worker["pid"], signal.SIGCONT)
    assert log["metadata"]["incomplete"]
    assert (log["outputs"], log["logs"][0]["exit_code"]) == ([], 0)
    assert "stdout" not in log["logs"][0]
    wait_until(lambda: tes.get(task["id"]) == task, "the logs")


def test_http(tes, web):
    url, files = web
    files["/in"] = b"text"
    outputs = [
        {"path": "/out/a b", "url": f"{url}/file?signature=1"},
        {"path": "/out", "url": f"{url}/all", "type": "DIRECTORY"},
    ]
    inputs = [{"path": "/out/a b", "url": f"{url}/in"}]
    task = tes.wait(tes.create(shell("touch /out/empty"), inputs=inputs, outputs=outputs))
    uploads = {"/file?signature=1": b"text", "/all/a%20b": b"text", "/all/empty": b""}
    assert files == {"/in": b"text", **uploads}
    assert {it["url"] for it in task["logs"][0]["outputs"]} == {url + it for it in uploads}
    for target, message in ((f"{url}/moved", "HTTP 307"), ("http://127.0.0.2/", "the policy")):
        outputs = [{"path": "/out/file", "url": target}]
        task = tes.wait(tes.create(shell("touch /out/file"), outputs=outputs), "SYSTEM_ERROR")
        assert message in task["logs"][0]["system_logs"][0]
    assert "/elsewhere" not in files


def test_s3(cluster, tes, venv, request):
    server, url = start_s3(venv("tes"), "bucket")
    request.addfinalizer(server.stop)
    cluster.api("PUT", "/secrets/s3", {"value": f"ACCESSKEY0001:SECRETKEY0001 endpoint={url}"})
    # The large file is uploaded in two parts.
    script = "mkdir d; echo 1 >'d/a b+?'; truncate -s 64M large; echo end >>large; md5sum large d/*"
    outputs = [{"path": "/out", "url": "s3://bucket/run", "type": "DIRECTORY"}]
    first = tes.wait(tes.create(shell(script, workdir="/out"), outputs=outputs))
    assert copied(first)["/out/large"] == ("s3://bucket/run/large", str((64 << 20) + 4))
    inputs = [
        {"path": "/in", "url": "s3://bucket/run", "type": "DIRECTORY"},
        {"path": "/one/file", "url": f"s3+{url}/bucket/run/d/a b+??secret=s3"},
    ]
    executor = shell("md5sum large d/*; cmp d/* /one/file", workdir="/in")
    second = tes.wait(tes.create(executor, inputs=inputs))
    assert second["logs"][0]["logs"][0]["stdout"] == first["logs"][0]["logs"][0]["stdout"]
    inputs = [{"path": "/in", "url": "s3://bucket/ru", "type": "DIRECTORY"}]
    [log] = tes.wait(tes.create(shell("true"), inputs=inputs), "SYSTEM_ERROR")["logs"]
    assert "no object has this prefix" in log["system_logs"][0]
    assert "SECRETKEY" not in str(first) + str(log)


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"inputs": [{"source": "shared/a", "content": "a", "path": "a"}]}, "exclude each other"),
        ({"inputs": [{"content": "a"}]}, "neither a source nor a path"),
        ({"inputs": [{"content": "a" * (1 << 20) + "a", "path": "a"}]}, "bytes of content"),
        ({"outputs": [{"path": "a", "pattern": "../*", "destination": "shared"}]}, "relative"),
        (
            {"outputs": [{"path": "a", "destination": "s3://b/{{task}"}], "array": "1-2"},
            "all tasks",
        ),
    ],
)
def test_rest_api_checks_the_fields_that_tasks_use(cluster, fields, message):
    job = {"image": cluster.image, "argv": ["true"], **fields}
    status, problem = Tes(cluster, "/api/v1").request("POST", "/jobs", job)
    assert status == 422
    assert message in problem["detail"]
