"""From a folder to its results: uploads, downloads and volumes, also while nodes fail."""

import contextlib
import hashlib
import io
import json
import os
import random
import re
import shutil
import signal
import socket
import ssl
import subprocess
import tarfile
import threading
import urllib.request
from pathlib import Path

import pytest

from lab import PROGRAMS, UID, Lab
from nodes import PASSWORD
from support.processes import wait_until

SMALL = ["--cpu", "0.2", "--mem", "64M"]
HEADS = ["head1", "head2", "head3"]
READERS = 6


@contextlib.contextmanager
def cluster(first_port):
    with Lab.create(PROGRAMS, is_isolated=True) as site:
        site.ports = {head: first_port + index for index, head in enumerate(HEADS)}
        site.init()
        site.add_alice()
        yield site


@pytest.fixture(scope="module")
def site():
    with cluster(8311) as site:
        site.join("process1")
        site.wait_ready()
        yield site


def voters(site):
    return sum(member["voter"] for member in site.api("admin", "GET", "/raft")["members"])


def write(folder, files):
    for name, content in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(content.encode() if isinstance(content, str) else content)
    return folder


def tree(folder):
    files = [path for path in folder.rglob("*") if path.is_file()]
    files = [path for path in files if path.name != ".goctl-download"]
    return {str(path.relative_to(folder)): path.read_bytes() for path in files}


def goctl(site, folder, *args, user="alice", code=0):
    return site.run_goctl(user, *args, code=code, cwd=folder)


def submit(site, folder, *args):
    return goctl(site, folder, "submit", "-q", *SMALL, *args).stdout.strip()


def blobs(site, head):
    return {path.name for path in (site.root / head).glob("uploads/*/[0-9a-f]*")}


def kill(site, name):
    site.nodes[name]._stop_signal = signal.SIGKILL
    site.stop(name)


def test_folder_goes_in_and_results_come_out(site, tmp_path):
    data = random.Random(1).randbytes(9 << 20)
    script = "mkdir -p results/a; cp data/* results/a; ls -A > results/seen; bin/tool; cat link"
    files = {"data/ü x.bin": data, "data/\udcff": "", "run.sh": script, "note": "linked\n"}
    files |= {"bin/tool": "#!/bin/sh\necho tool", ".gitignore": "*.key\r\n", "a.key": "secret"}
    write(tmp_path, files | {".git/HEAD": "", "env/pyvenv.cfg": "", "results/old": "old"})
    (tmp_path / "bin/tool").chmod(0o755)
    (tmp_path / "link").symlink_to(tmp_path / "note")
    args = ["run", *SMALL, "--upload", ".", "--download", "results", "run.sh"]

    done = goctl(site, tmp_path, *args)
    assert done.stdout == "tool\nlinked\n"
    assert "left out by .gitignore: a.key" in done.stderr
    assert tree(tmp_path / "results/a") == tree(tmp_path / "data")
    seen = (tmp_path / "results/seen").read_text().split()
    assert "note" in seen and not {"a.key", ".git", "env"} & set(seen)
    assert "sent nothing" in goctl(site, tmp_path, *args).stderr

    before = blobs(site, "head1")
    write(tmp_path, {"note": "changed\n"})
    assert goctl(site, tmp_path, *args).stdout == "tool\nchanged\n"
    assert sum(int(name.split("-")[1]) for name in blobs(site, "head1") - before) < 20_000


def test_download_keeps_local_edits_and_permissions(site, tmp_path):
    write(tmp_path, {"key": "secret", "code": "old", "log": "1\n"})
    (tmp_path / "key").chmod(0o600)
    os.utime(tmp_path / "code", (1e9, 1e9))
    job = submit(site, tmp_path, "--upload", ".", "--download", ".", "--wrap", "echo 2 >> log")
    write(tmp_path, {"code": "new"})
    error = goctl(site, tmp_path, "rerun", job, "--download", "code", code=3).stderr
    assert "has not written it" in error
    older = ["--download", "code", "--wrap", "echo old > code; touch -d 2001-01-01 code"]
    assert "was kept" in goctl(site, tmp_path, "submit", *older, code=1).stderr
    assert f'{job} "echo"' in goctl(site, tmp_path, "origin", "log").stdout
    own = tmp_path / ".goctl-results"
    assert tree(own / f"yours-before-{job}") == {"log": b"1\n"}
    shutil.rmtree(own)
    assert tree(tmp_path) == {"key": b"secret", "code": b"new", "log": b"1\n2\n"}
    assert (tmp_path / "key").stat().st_mode & 0o777 == 0o600
    saved = site.job(job)["spec"] | {"annotations": {"godocker/incomplete": "see `request`"}}
    assert site.request("head1", "alice", "POST", "/jobs", saved)[0] == 422


def test_bad_folders_are_refused_before_a_job_exists(site, tmp_path):
    jobs = site.goctl("alice", "ps", "-a", "-o", "name")
    folder = write(tmp_path / "project", {"small": "x", "raw/reads": ""})
    args = ["submit", "--upload", ".", "--", "true"]
    (folder / "out").symlink_to(tmp_path)
    assert "the link out leads out" in goctl(site, folder, *args, code=2).stderr
    (folder / "out").unlink()
    os.truncate(folder / "raw/reads", 30 << 30)
    assert "largest parts are raw (30G)" in goctl(site, folder, *args, code=5).stderr
    assert site.goctl("alice", "ps", "-a", "-o", "name") == jobs


def test_archive_cannot_write_through_its_own_link(site):
    target = site.directory("target")
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        link = tarfile.TarInfo("door")
        link.type, link.linkname = tarfile.SYMTYPE, str(target)
        tar.addfile(link)
        tar.addfile(tarfile.TarInfo("door/file"))
    content = archive.getvalue()
    digest = f"sha256:{hashlib.sha256(content).hexdigest()}"
    upload = {"parts": [{"digest": digest, "size_bytes": len(content)}]}
    assert site.api("alice", "POST", "/uploads", upload)["missing"] == [digest]

    def put(body):
        url = f"https://127.0.0.1:{site.ports['head1']}/api/v1/upload-parts/{digest}"
        headers = {"Authorization": f"Bearer {site.tokens['alice']}"}
        tls = urllib.request.HTTPSHandler(context=ssl._create_unverified_context())
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), tls)
        opener.open(urllib.request.Request(url, body, headers, method="PUT")).close()

    with pytest.raises(OSError, match="400"):
        put(bytes(len(content)))
    put(content)
    id = site.api("alice", "POST", "/uploads", upload)["id"]
    error = site.goctl("alice", "run", *SMALL, "--upload", id, "--", "true", code=125)
    assert "door" in error and "link" in error
    assert not list(target.iterdir())


def test_long_sheet_gives_each_task_its_row_and_its_folder(site, tmp_path):
    rows = "".join(f"S {index};{index:07};{'x' * 80}\r\n" for index in range(30_000))
    write(tmp_path, {"sheet.csv": f"sample;code;note\r\n{rows}"})
    script = "mkdir r; echo $code | tee r/code > out.txt"
    args = ["--each-row", "sheet.csv", "--array", "0,2700,29999", "--wrap", script]
    job = submit(site, tmp_path, "--download", "r", "--download", "out.txt", *args)
    assert "entries_upload" in site.job(job)["spec"]
    codes = {f"{index}_S_{index}": f"{index:07}\n".encode() for index in (0, 2700, 29999)}
    assert tree(tmp_path / "r") == {f"{task}/code": code for task, code in codes.items()}
    assert tree(tmp_path / "out") == {f"{task}.txt": code for task, code in codes.items()}


def test_volume_is_copied_with_the_permissions_of_the_user(site, tmp_path):
    folder = write(tmp_path / "project", {"a/b": "b", "large": os.urandom(5 << 20), "empty": ""})
    goctl(site, tmp_path, "cp", "project", "data:")
    assert tree(site.data / "project") == tree(folder)
    assert (site.data / "project/a/b").stat().st_uid == UID
    assert "large" in site.goctl("alice", "files", "ls", "data:project")
    goctl(site, tmp_path, "cp", "project/a/b", "project/empty", "data:both", code=2)
    goctl(site, tmp_path, "cp", "project/a/b", "project/empty", "data:both/")
    assert tree(site.data / "both") == {"b": b"b", "empty": b""}

    write(site.data, {"project/private": "root"})
    (site.data / "project/private").chmod(0o600)
    (site.data / "project/etc").symlink_to("/etc")
    error = goctl(site, tmp_path, "cp", "data:project", "back", code=1).stderr
    assert "private" in error and "leads out" in error
    assert tree(tmp_path / "back") == tree(folder)
    assert "link" in site.goctl("alice", "files", "ls", "data:project/etc", code=2)

    site.api("admin", "PUT", "/users/bob", {"uid": UID + 1, "gid": UID + 1})
    site.api("admin", "PUT", "/users/bob/password", {"password": PASSWORD})
    site.login("bob")
    goctl(site, tmp_path, "cp", "project/empty", "data:project/a/b", user="bob", code=5)
    assert (site.data / "project/a/b").read_text() == "b"


@contextlib.contextmanager
def cut_connections(site, after):
    """Ends each connection to head1 after this many bytes from it. Yields the list of cuts."""
    port, cuts = site.ports["head1"], []

    def copy(source, sink, limit):
        with contextlib.suppress(OSError):
            while chunk := source.recv(min(limit, 1 << 16)):
                sink.sendall(chunk)
                limit -= len(chunk)
            cuts.extend([after] * (limit == 0))
            sink.shutdown(socket.SHUT_RDWR)

    def accept():
        with contextlib.suppress(OSError):
            while True:
                client, head = listener.accept()[0], socket.create_connection(("127.0.0.1", port))
                for args in [(client, head, 1 << 40), (head, client, after)]:
                    threading.Thread(target=copy, args=args, daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=accept, daemon=True).start()
        site.ports["head1"] = listener.getsockname()[1]
        try:
            yield cuts
        finally:
            site.ports["head1"] = port


def test_streams_resume_without_a_lost_or_repeated_byte(site, tmp_path):
    script = "mkdir -p r/a r/a.b; seq $GO_TASK_ID 90000 | tee r/a/x r/a.b/y; seq 50000 >&2"
    job = submit(site, tmp_path, "--wait", "--array", "1-4", "--wrap", script)

    def seq(first, last):
        return "".join(f"{number}\n" for number in range(first, last + 1))

    with cut_connections(site, 400_000) as cuts:
        done = goctl(site, tmp_path, "logs", f"{job}_*")
        goctl(site, tmp_path, "files", "get", job, "work/r")
    assert len(cuts) > 15
    tasks = range(1, 5)
    assert done.stdout == "".join(seq(task, 90000) for task in tasks)
    assert done.stderr == "".join(f"==> {job}_{task} <==\n{seq(1, 50000)}" for task in tasks)
    assert tree(tmp_path / "r") == {
        f"{task}/{name}": seq(task, 90000).encode() for task in tasks for name in ("a/x", "a.b/y")
    }
    assert site.goctl("alice", "logs", "--stdout", "-n", "1", f"{job}_[2-3]") == "90000\n90000"


def test_upload_survives_its_head_and_a_restore(tmp_path):
    data = os.urandom(6 << 20)
    with cluster(8321) as site:
        for name in ["head2", "head3", "process1"]:
            site.join(name)
        wait_until(lambda: voters(site) == 3, "three voters", 60)
        write(tmp_path, {"reads": data})
        job = submit(site, tmp_path, "--hold", "--upload", "reads", "--", "sha256sum", "reads")
        kill(site, "head1")
        write(tmp_path, {"reads": "changed after the submission"})
        site.heads = ["head2", "head3"]
        site.goctl("alice", "release", job)
        expected = hashlib.sha256(data).hexdigest()
        assert expected in site.goctl("alice", "logs", "-f", job)
        sent = blobs(site, "head1")
        wait_until(lambda: blobs(site, "head2") == blobs(site, "head3") == sent, "all have it")

        passphrase = ["--passphrase-file", site.root / "passphrase"]
        site.admin("snapshot", "save", site.root / "lab.snap", *passphrase)
        for name in list(site.nodes):
            kill(site, name)
        for folder in ["head2/uploads", "process1/attempts/inputs"]:
            shutil.rmtree(site.root / folder)
        site.goagent("head2", "restore", site.root / "lab.snap", *passphrase, "--yes").wait()
        site.heads = ["head2"]
        site.start("head2")
        site.start("process1")
        site.login("alice")
        job = site.goctl("alice", "rerun", "-q", "--wait", job)
        assert expected in site.goctl("alice", "logs", job)

        [upload] = json.loads(site.goctl("alice", "uploads", "-o", "json"))
        site.goctl("alice", "uploads", "rm", upload["id"])
        wait_until(lambda: not blobs(site, "head2"), "the blobs are removed")


def test_tasks_of_a_dead_node_are_read_from_shared_storage_or_named(tmp_path):
    with cluster(8331) as site:
        (site.root / "shared").mkdir()
        shared = {"GODOCKER_STORAGE__SHARED_DIR": str(site.root / "shared")}
        site.goagent("head1", "init-storage", **shared).wait()
        site.join("process1", **shared)
        site.join("process2", **shared)
        site.join("process3")
        site.wait_ready()
        write(tmp_path, {"large": bytes(1 << 20)})
        held = ["submit", "--hold", "--upload=large", "--array=1-2048%5", "--", "true"]
        assert "a copy of the upload, 2G in all" in goctl(site, tmp_path, *held).stderr
        script = "echo $GO_TASK_ID | tee out.txt"
        job = submit(site, tmp_path, "--wait", "--nodes", "3", "--wrap", script)
        hosts = site.job(job)["array"]["hosts"]
        moved, lost = hosts.index("process1"), hosts.index("process3")
        site.stop("process1")
        site.stop("process3")

        def is_readable():
            return site.request("head1", "alice", "GET", f"/jobs/{job}_{moved}/logs")[0] == 200

        wait_until(is_readable, "another node reads the log")
        assert site.goctl("alice", "files", "get", f"{job}_{moved}", "work/out.txt", "-") == str(
            moved
        )
        done = goctl(site, tmp_path, "logs", job, code=1)
        delivered = [str(task) for task in range(3) if task != lost]
        assert done.stdout.split() == delivered
        assert f"missing: {job}_[{lost}]: process3" in done.stderr
        goctl(site, tmp_path, "files", "get", job, "work/out.txt", code=1)
        assert sorted(tree(tmp_path / "out")) == [f"{task}.txt" for task in delivered]


def resident_mib(node):
    status = Path(f"/proc/{node.pid}/status").read_text()
    return int(re.search(r"RssAnon:\s*(\d+)", status)[1]) >> 10


def test_stopped_readers_hold_little_and_go_on_at_another_head(tmp_path):
    with cluster(8341) as site, contextlib.ExitStack() as readers:
        for name in ["head2", "head3", "process1"]:
            site.join(name)
        wait_until(lambda: voters(site) == 3, "three voters", 60)
        site.heads = HEADS
        job = submit(site, tmp_path, "--wait", "--array", "1-4", "--", "seq", "2000000")
        expected = subprocess.check_output(["seq", "2000000"]) * 4
        nodes = [site.nodes["head1"], site.nodes["process1"]]
        before = sum(map(resident_mib, nodes))
        for _ in range(READERS):
            argv = [PROGRAMS / "goctl", "-q", "logs", f"{job}_*"]
            reader = subprocess.Popen(argv, env=site.goctl_env("alice"), stdout=subprocess.PIPE)
            readers.enter_context(reader)
            readers.callback(reader.kill)
            first = reader.stdout.read(100)

        # Without flow control, the stopped readers would be served as far as this one.
        assert site.run_goctl("admin", "logs", f"{job}_*").stdout.encode() == expected
        assert sum(map(resident_mib, nodes)) - before < READERS * (len(expected) >> 20) / 3
        kill(site, "head1")
        assert first + reader.stdout.read() == expected
        assert reader.wait() == 0


@pytest.mark.parametrize("own", [".gitkeep", "README"])
def test_log_empty_folders_and_links_work_on_each_run(site, tmp_path, own):
    (tmp_path / "results/figures").mkdir(parents=True)
    (tmp_path / "results" / own).touch()
    script = "set -e; cd results; mkdir own; echo $GO_JOB_ID >figures/a; ln -s $PWD/figures/a last"
    argv = [PROGRAMS / "goctl", "run", *SMALL, "--upload=.", "--download=results", "--wrap", script]
    for _ in range(2):
        with open(tmp_path / "run.log", "w") as log:
            done = subprocess.run(argv, cwd=tmp_path, env=site.goctl_env("alice"), stderr=log)
        text = (tmp_path / "run.log").read_text()
        assert done.returncode == 0, text
        assert f"job {int((tmp_path / 'results/last').read_text())} " in text
    done = goctl(site, tmp_path, *argv[1:-1], "true", code=125)
    assert "the files here are not from this job" in done.stderr
