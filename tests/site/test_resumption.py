"""`cp` and `files get` skip what is complete and continue what is not, where checksums match.

A repeated command means the same place, and none reports a file that its file system has refused.
"""

import contextlib
import hashlib
import os
import ssl
import subprocess
import urllib.request
from pathlib import Path

import pytest

from lab import PROGRAMS, UID, Lab
from link import linked
from nodes import PASSWORD
from study import Study
from support.processes import wait_until

MIB = 1 << 20
# More than requests, checksums and one section that is sent again.
OVERHEAD = MIB // 2


@pytest.fixture(scope="module")
def site():
    with Lab.create(PROGRAMS, is_isolated=True) as site:
        site.init()
        site.add_alice()
        site.join("process1")
        site.wait_ready()
        yield site


@pytest.fixture
def study(site, tmp_path):
    return Study(site, tmp_path)


def traffic(study, *args):
    with linked(study.site) as link:
        study.goctl(*args)
    return link.bytes


def interrupt(study, args, folder, complete):
    """Kills a command after these files of 3 MiB and 2 MiB of the next. Returns its partial."""

    def partial_files():
        # The partial file of a small file can get its final name before it is measured.
        with contextlib.suppress(FileNotFoundError):
            if all((folder / name).exists() for name in complete):
                return [path for path in folder.glob("*.part") if path.stat().st_size >= 2 * MIB]
        return []

    with linked(study.site, limit=(3 * len(complete) + 2.6) * MIB):
        env = study.site.goctl_env("alice")
        with subprocess.Popen([PROGRAMS / "goctl", *args], cwd=study.folder, env=env) as goctl:
            try:
                wait_until(lambda: partial_files() or goctl.poll() is not None, "a partial file")
            finally:
                goctl.kill()
    return partial_files()[0]


def fill(folder):
    (folder / "a.d").mkdir(parents=True)
    for name, size in {"a": 3 * MIB, "a.d/é\\ %41": 999, "b": 3 * MIB, "empty": 0}.items():
        (folder / name).write_bytes(os.urandom(size))
    return folder


def digests(folder):
    return {
        str(path.relative_to(folder)): hashlib.sha256(path.read_bytes()).hexdigest()
        for path in folder.rglob("*")
        if path.is_file()
    }


def damage(path, offset):
    """Changes a byte, and neither the size nor the time."""
    before = path.stat()
    content = bytearray(path.read_bytes())
    content[offset] ^= 1
    path.write_bytes(content)
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


@pytest.fixture(params=["up", "down"])
def copy(request, study):
    """The arguments of a copy to or from a volume, its source and its destination."""
    name = study.folder.name
    if request.param == "up":
        return ["cp", name, "data:"], fill(study.folder / name), study.site.data / name
    return ["cp", f"data:{name}", "."], fill(study.site.data / name), study.folder / name


def test_folder_is_read_without_the_partial_files_of_others(study):
    source = fill(study.site.data / "busy")
    (source / ".go-copy-notes.part").write_text("a file of the user")
    expected = digests(source)
    (source / "a.d/.go-copy-01.part").touch(0o600)
    (source / ".go-copy-02.part").write_text("half")
    with (source / ".go-copy-03.part").open("w") as large:
        large.truncate(1000 * MIB)
    for _ in "bytes", "checksums":
        assert traffic(study, "cp", "data:busy", ".") < 100 * MIB
        assert digests(study.folder / "busy") == expected
    found = study.run("--input=data/busy", "--wrap", "find busy -name '*.part'")
    assert found.stdout == "busy/.go-copy-notes.part\n"
    study.goctl("cp", "data:busy/.go-copy-02.part", "named")
    assert (study.folder / "named").read_text() == "half"


def test_copy_sends_only_what_differs(study, copy):
    args, source, target = copy
    damage(interrupt(study, args, target, ["a"]), 3 * MIB // 2)
    assert not (target / "b").exists()
    assert traffic(study, *args) < 1.5 * MIB + OVERHEAD
    assert digests(target) == digests(source)

    inode = (target / "a").stat().st_ino
    os.utime(source / "b", (1e9, 1e9))
    assert traffic(study, *args) < OVERHEAD
    assert (target / "a").stat().st_ino == inode
    assert (target / "b").stat().st_mtime == 1e9

    damage(source / "a", -1)
    damage(source / "a.d/é\\ %41", 0)
    assert traffic(study, *args) < 3 * MIB + OVERHEAD
    assert digests(target) == digests(source)


def test_shortened_source_leaves_no_old_end(study, copy):
    args, source, target = copy
    interrupt(study, args, target, [])
    os.truncate(source / "a", MIB + 1)
    study.goctl(*args)
    assert digests(target) == digests(source)


def test_partial_file_expires(study, copy):
    args, source, target = copy
    partial = interrupt(study, args, target, [])
    (source / "a").unlink()
    study.goctl(*args)
    os.utime(partial, (1e9, 1e9))
    study.goctl(*args)
    assert digests(target) == digests(source)


def test_cut_copy_continues_beside_a_huge_file(study):
    source = fill(study.folder / "cut")
    target = study.site.data / "cut"
    target.mkdir()
    os.chown(target, UID, UID)
    with (target / "a0").open("w") as other:
        other.truncate(1 << 40)
    with linked(study.site, limit=5.5 * MIB, cuts=True) as link:
        study.goctl("cp", "cut", "data:")
    (target / "a0").unlink()
    assert link.limit is None
    assert link.bytes < 9 * MIB
    assert digests(target) == digests(source)


def test_results_resume_from_node_and_kept_copy_also_if_inherited(study):
    script = "mkdir out; echo $n >out/a; head -c 3M /dev/urandom >reads; ln -s ../reads out/b"
    first = study.submit("--wait", *study.sheet("liver,1 lung,2"), "--wrap", script)
    study.goctl("rerun", "--changed", first, *study.sheet("lung,2 liver,3"))
    job = str(study.last())
    study.goctl("wait", job)
    get = ["files", "get", job, "work/out"]
    out = study.folder / "out"
    study.goctl(*get, "expected")
    for _source in "node", "kept copy":
        interrupt(study, get, out / "0_lung", [])
        assert traffic(study, *get) < 4 * MIB + OVERHEAD
        assert traffic(study, *get) < OVERHEAD
        assert digests(out) == digests(study.folder / "expected")
        assert digests(out)["0_lung/b"] in (study.folder / ".goctl-results/out.jsonl").read_text()
        damage(out / "0_lung/b", -1)
        assert "out/b: it exists here; --force" in study.goctl(*get, code=1).stderr
        (out / "0_lung/b").unlink()
        study.goctl("keep", job, "out")


@pytest.mark.parametrize("direction", ["up", "down"])
def test_repeated_copy_to_a_new_folder_nests_nothing(study, direction):
    name, data = f"new-{direction}", study.site.data
    if direction == "up":
        args, source, target = ["reads", f"data:{name}"], study.folder / "reads", data / name
    else:
        args, source, target = [f"data:{name}", "mine"], data / name, study.folder / "mine"
    fill(source)
    interrupt(study, ["cp", *args], target, [])
    assert traffic(study, "cp", *args) < 4 * MIB + OVERHEAD
    assert traffic(study, "cp", *args) < OVERHEAD
    assert digests(target) == digests(source)

    absolute = [arg.replace(":", ":/") if ":" in arg else study.folder / arg for arg in args]
    study.goctl("cp", *absolute)
    assert digests(target) == digests(source)

    # This computer does not remember the command in every spelling.
    other = [arg if ":" in arg else f"../{study.folder.name}/{arg}" for arg in args]
    assert f"{other[0]}/. instead" in study.goctl("cp", *other, code=2).stderr
    study.goctl("cp", f"{other[0]}/.", other[1])
    assert digests(target) == digests(source)
    study.goctl("cp", other[0], f"{other[1]}/")
    assert digests(target / source.name) == digests(source)


def test_repeated_copy_with_a_running_job_nests_nothing(study):
    source = fill(study.folder / "reads")
    job = study.submit("--wrap", "mkdir parent; sleep 600")
    try:
        wait_until(lambda: study.site.job(job)["state"] == "running", "the job runs")
        for _ in range(2):
            study.goctl("cp", "reads", f"{job}:copy")
            study.goctl("cp", f"{job}:copy", "back")
            assert digests(study.folder / "back") == digests(source)
        study.goctl("cp", f"../{study.folder.name}/reads", f"{job}:copy", code=2)
        study.goctl("cp", f"{job}:copy", f"../{study.folder.name}/back", code=2)
        for _ in range(2):
            study.goctl("cp", "reads", f"{job}:parent")
        study.goctl("cp", f"{job}:parent/reads", "inner")
        assert digests(study.folder / "inner") == digests(source)
        study.goctl("cp", "reads", "inner", f"{job}:both/")
        study.goctl("cp", f"{job}:both/reads", "new/")
        assert digests(study.folder / "new/reads") == digests(source)
    finally:
        study.goctl("cancel", job)


def test_repeated_download_to_a_new_folder_nests_nothing(study):
    script = "mkdir out qc; head -c 3M /dev/urandom >out/r; echo $n | tee n.txt >qc/n"
    job = study.submit("--wait", *study.sheet("a,1 b,2"), "--wrap", script)
    get = ["files", "get", job, "work/out", "res"]
    interrupt(study, get, study.folder / "res/0_a", [])
    assert traffic(study, *get) < 4 * MIB + OVERHEAD
    assert sorted(digests(study.folder / "res")) == ["0_a/r", "1_b/r"]
    study.goctl("files", "get", job, "work/out", study.folder / "res")
    study.goctl("files", "get", job, "work/qc", "res")
    assert sorted(os.listdir(study.folder / "res")) == [".goctl-results", "0_a", "1_b", "qc"]
    for _ in range(2):
        study.goctl("files", "get", job, "work/n.txt", "numbers")
        assert study.files("numbers") == {"0_a.txt": "1", "1_b.txt": "2"}


@contextlib.contextmanager
def over_quota(study, limit):
    """Yields a study on a file system that truncates files, and the folder that stores them."""
    stored, mount = study.folder / "stored", study.folder / "mount"
    stored.mkdir()
    mount.mkdir()
    program = Path(__file__).with_name("quota_server.py")
    with subprocess.Popen(["/usr/bin/python3", program, stored, mount, str(limit)]) as server:
        try:
            wait_until(mount.is_mount, "the export is mounted")
            yield Study(study.site, mount), stored
        finally:
            server.terminate()


def test_failed_close_fails_each_download(study):
    script = "mkdir out; seq 5000 | tee out/table; head -c 2M /dev/urandom >large"
    job = study.submit("--wait", "--wrap", script)
    (study.site.data / "table").write_text("1\n" * 9000)
    with over_quota(study, 8192) as (full, stored):
        full.run(
            "--download=out", "--wrap", "mkdir out; echo old >out/table; touch -t 0101010000 out/*"
        )
        for code, *args in [
            (1, "files", "get", "--force", job, "work/out"),
            (1, "files", "get", "--force", job, "work/out/table", "out/table"),
            (1, "files", "get", job, "work/large"),
            (1, "files", "archive", job, "--to", "all.tar"),
            (1, "cp", "data:table", "out/table"),
            (125, "wait", job, "--download=out", "--download=large"),
        ]:
            assert "quota exceeded" in full.goctl(*args, code=code).stderr, args
        for path in "out", "out/table":
            program = f"cluster.job({job}).download('work/{path}', '{path}', force=True)"
            assert "quota exceeded" in full.python(program, code=1).stderr
        assert study.files(stored / "out") == {"table": "old"}
        assert sorted(os.listdir(stored)) == [".goctl-results", "one.sh", "out"]

        with (full.folder / "log").open("w") as log:
            options = {"stdout": log, "stderr": subprocess.PIPE, "text": True}
            env = study.site.goctl_env("alice")
            done = subprocess.run([PROGRAMS / "goctl", "logs", job], env=env, **options)
        assert done.returncode == 1
        assert "standard output: Disk quota exceeded" in done.stderr


def test_failed_close_of_the_receipt_fails_the_download(study):
    job = study.submit("--wait", "--wrap", "mkdir out; echo 1 >out/n")
    with over_quota(study, 200) as (full, _):
        assert "the receipt" in full.goctl("files", "get", job, "work/out", code=1).stderr


def test_single_file_is_verified(study):
    digest = study.run("--wrap", "head -c 3M /dev/urandom | tee f | sha256sum").stdout.split()[0]
    get = ["files", "get", str(study.last()), "work/f", "--force"]
    damage(interrupt(study, get, study.folder, []), 3 * MIB // 2)
    assert traffic(study, *get) < 1.5 * MIB + OVERHEAD
    assert digest in (study.folder / ".goctl-results/f.jsonl").read_text()
    assert traffic(study, *get) < OVERHEAD
    damage(study.folder / "f", -1)
    study.goctl(*get)
    assert digests(study.folder)["f"] == digest


def test_guest_gets_no_checksum_of_an_upload(study, site):
    site.api("admin", "PUT", "/users/bob", {"uid": UID + 1, "gid": UID + 1})
    site.api("admin", "PUT", "/users/bob/password", {"password": PASSWORD})
    site.login("bob")
    (study.folder / "key").write_bytes(os.urandom(999))
    script = "mkdir out; seq 999 >out/n; cp key out/copy; ln -s ../key out/link"
    job = study.submit("--wait", "--upload=key", "--wrap", script)
    study.goctl("share", job, "bob")

    def checksums(user):
        url = f"https://127.0.0.1:{site.ports['head1']}/api/v1/jobs/{job}/tasks/files"
        headers = {"Authorization": f"Bearer {site.tokens[user]}", "GoDocker-Revision": "4"}
        tls = urllib.request.HTTPSHandler(context=ssl._create_unverified_context())
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), tls)
        request = urllib.request.Request(f"{url}?path=work/out&checksums_after=0", None, headers)
        with opener.open(request) as response:
            return response.read().decode()

    secret = digests(study.folder)["key"]
    assert checksums("alice").count(secret) == 2
    assert checksums("bob").count('"sha256"') == 1
    assert secret not in checksums("bob")
