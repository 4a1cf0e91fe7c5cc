"""What a node calls stored: with failing syncs and closes, after restarts, and after restores."""

import contextlib
import os
import signal
import subprocess
from pathlib import Path

import pytest

from keeping import restart_worker, restore, save_backup, small_site
from lab import UID
from s3_server import ACCOUNT, minio
from study import Study
from support.processes import wait_until

FAULTS = pytest.mark.parametrize("fault", ["SYNC", "CLOSE"])
MANY = "mkdir -p out/sub; for n in $(seq 150); do echo $n > out/$n; done; echo s > out/sub/s"
QUOTA = "quota exceeded"


class Export:
    """A directory of `failing_server.py`."""

    def __init__(self, top):
        self.source, self.mount, self.log = top / "source", top / "mount", top / "synced"

    def unsynced(self, name):
        synced = set(map(int, self.log.read_text().split()))
        paths = [self.source / name, *(self.source / name).rglob("*")]
        assert len(paths) > 150
        return [path for path in paths if not path.is_symlink() and inode(path) not in synced]


def inode(path):
    return path.stat().st_ino


@contextlib.contextmanager
def exported(top):
    export = Export(top)
    export.source.mkdir(parents=True)
    export.mount.mkdir()
    program = Path(__file__).with_name("failing_server.py")
    argv = ["/usr/bin/python3", program, export.source, export.mount, export.log]
    with subprocess.Popen(argv) as process:
        try:
            wait_until(export.mount.is_mount, "the export is mounted")
            yield export
        finally:
            process.terminate()


@pytest.fixture(scope="module")
def site():
    with small_site() as site:
        wait_until(lambda: site.cluster_version() > 4, "the cluster has its version")
        yield site


@pytest.fixture(scope="module")
def nas(site):
    with exported(site.root / "nas") as export:
        os.chown(export.mount, UID, UID)
        site.admin("volume", "set", "nas", "--path", export.mount, "--mount", "/nas", "--rw")
        yield export


@pytest.fixture
def study(site, tmp_path):
    return Study(site, tmp_path)


def test_each_file_and_folder_on_a_volume_is_synced(study, nas):
    study.run("--keep=out", "--keep-on=nas/all", "--output=out:nas/output", "--wrap", MANY)
    assert nas.unsynced(f"all/{study.last()}") == []
    assert nas.unsynced("output") == []
    subprocess.run(MANY, shell=True, cwd=study.folder, check=True)
    study.goctl("cp", "out", "nas:copied")
    assert nas.unsynced("copied") == []
    assert study.files(nas.source / "copied") == study.files(nas.source / "output") == study.files()


@pytest.mark.parametrize(
    ("damage", "path"),
    [
        ("echo FAIL-SYNC > out/99", "out/99"),
        ("echo FAIL-CLOSE > out/99", "out/99"),
        ("touch out/sub/unsyncable", "out/sub"),
    ],
)
def test_results_stay_on_the_node_if_the_volume_has_not_taken_one(study, nas, damage, path):
    keep = ["--keep=out", "--keep-on=nas/study"]
    said = study.run(*keep, "--wrap", f"{MANY}; {damage}", code=125).stderr
    assert f"cannot write `{path}`" in said and QUOTA in said
    job = study.last()
    assert study.site.job(job)["state"] == "output_failed"
    assert not (nas.source / f"study/{job}").exists()
    assert study.goctl("files", "get", job, "work/out/98", "-").stdout == "98\n"


@FAULTS
def test_damaged_copy_replaces_no_file(study, nas, fault):
    (study.folder / "out").mkdir()
    for name in "abc":
        (study.folder / "out" / name).write_text("good")
    study.goctl("cp", "out", f"nas:{fault}/")
    damage = f"mkdir -p out; echo good > out/a; echo FAIL-{fault} > out/b"
    assert QUOTA in study.run(f"--output=out:nas/{fault}/", "--wrap", damage, code=125).stderr
    subprocess.run(damage, shell=True, cwd=study.folder, check=True)
    assert QUOTA in study.goctl("cp", "out", f"nas:{fault}/", code=1).stderr
    left = {path.name: path.read_text().strip() for path in nas.source.glob(f"{fault}/out/[!.]*")}
    assert left == dict.fromkeys("abc", "good")


@FAULTS
def test_damaged_checkpoint_is_not_recorded(study, nas, fault):
    script = f"""[ $GO_ATTEMPT != 3 ] || exec cat state
        [ $GO_ATTEMPT = 1 ] && echo good > state || echo FAIL-{fault} > state; exit 1"""
    options = ["--checkpoint=state", "--keep-on=nas/states", "--retry=2:exit", "--retry-delay=1s"]
    job = study.submit("--wait", *options, "--wrap", script)
    assert study.goctl("logs", job).stdout == "good\n"
    wait_until(lambda: not list(nas.source.glob(f"states/.go-check*/{job}_*")), "they are removed")


def test_sparse_checkpoint_beyond_a_limit_is_refused_at_once(study):
    for limit, size, cause in [(["--disk-limit=5M"], "100G", "--disk-limit"), ([], "1T", "heads")]:
        script = f"mkdir state; truncate -s {size} state/db; exit 1"
        said = study.run(*limit, "--checkpoint=state", "--wrap", script, code=1).stderr
        assert "no checkpoint was saved: with its holes" in said and cause in said


def test_checkpoint_keeps_its_holes(study):
    script = """[ $GO_ATTEMPT = 1 ] || exec stat -c '%s %b' state
        seq 1000000 > state; truncate -s 40M state; exit 1"""
    options = ["--checkpoint=state", "--retry=1:exit", "--retry-delay=1s"]
    job = study.submit("--wait", *options, "--wrap", script)
    size, blocks = map(int, study.goctl("logs", job).stdout.split())
    assert size == 40 << 20 and 6 << 20 < blocks * 512 < 8 << 20


def test_restart_during_the_inputs_loses_no_result(site, study):
    producer = study.submit("--wait", "--wrap", "mkdir in; echo x > in/x")
    (site.data / "in.txt").write_text("x")
    script = """if [ $GO_CHECKPOINT_STATE = first ]; then
            mkdir out; echo 1 > out/part; ln -s part out/latest; truncate -s 400M out/zz; exit 1
        fi; rm out/zz; echo 2 > out/final"""
    options = ["--checkpoint=out", "--keep=out", "--keep-on=data/study", "--input=data/in.txt"]
    options += [f"--results-of={producer}:in", "--retry=1:exit", "--retry-delay=1s"]
    job = study.submit(*options, "--wrap", script)
    directory = site.root / f"process1/attempts/{job}-0-2"
    wait_until((directory / "work/out/part").exists, "the checkpoint is being restored", 60)
    os.kill(site.nodes["process1"].pid, signal.SIGKILL)
    assert not (directory / "stdout.log").exists()
    restart_worker(site)
    study.goctl("wait", job)
    assert study.files(site.data / f"study/{job}/out") == {"part": "1", "latest": "1", "final": "2"}
    assert "replace the uploaded" not in study.goctl("logs", job).stderr


@pytest.mark.parametrize("size", ["1K", "2M"], ids=["copy", "layer"])
def test_result_that_was_edited_in_place_is_a_result(study, size):
    producer = study.submit("--wait", "--wrap", f"mkdir o; yes | head -c {size} | tee o/f > o/g")
    edit = "touch -r o/f t; printf n 1<> o/f; touch -r t o/f; chmod 600 o/g"
    taking = [f"--results-of={producer}:o", "--wrap", edit]
    study.run("--download=o", *taking)
    assert {name: text[0] for name, text in study.files("o").items()} == {"f": "n"}
    study.run("--keep=o", "--keep-on=data/edited", *taking)
    assert study.files(study.site.data / f"edited/{study.last()}/o") == study.files("o")


@pytest.mark.parametrize("copy", ["tar c out | tar x -C new", "cp -r out new"])
def test_results_are_usable_after_a_restore_that_changes_their_times(study, copy):
    study.run("--keep=out", "--keep-on=data/study", "--wrap", "mkdir out; seq 9 > out/n")
    job = study.last()
    move = f"mkdir new; {copy}; rm -r out; mv new/out .; rmdir new"
    subprocess.run(move, shell=True, cwd=study.site.data / f"study/{job}", check=True)
    study.goctl("files", "get", job, "work/out")
    assert study.files()["n"].split() == list("123456789")
    reading = "wc -l < out/n; grep -q /out/n /proc/mounts"
    assert study.run(f"--results-of={job}:out", "--wrap", reading).stdout == "9\n"


def test_output_has_the_links_and_pipes_of_keep_on(study):
    script = """mkdir -p out/tmp other; echo w > out/e9; echo o > other/o; mkfifo out/tmp/p
        ln -s $PWD/out/e9 out/absolute; ln -s e9 out/inner; ln -s ../other out/outer
        ln -s out/e9 best; ln -s other latest"""
    outputs = [f"--output={path}:data/links/" for path in ("out", "best", "latest/o")]
    done = study.run(*outputs, "--keep=out", "--keep-on=data/study", "--wrap", script)
    assert "output out/tmp/p is a pipe" in done.stderr
    expected = {"e9": "w", "absolute": "w", "inner": "w", "outer/o": "o"}
    for top in "links/out", f"study/{study.last()}/out":
        folder = study.site.data / top
        assert study.files(folder) == expected
        assert [path.name for path in folder.rglob("*") if path.is_symlink()] == ["inner"]
    assert [(study.site.data / "links" / name).read_text() for name in ("best", "o")] == [
        "w\n",
        "o\n",
    ]
    loose = "mkdir out; ln -s /etc/hosts out/l"
    assert "not part of the output" in study.run(outputs[0], "--wrap", loose, code=125).stderr
    study.run(outputs[0], "--output-on-failure", "--wrap", loose)
    assert "symbolic link" in study.run("--output=out/l:data/l", "--wrap", loose, code=125).stderr


def test_failed_task_replaces_no_output_unless_it_is_asked_to(study):
    output, folder = "--output=out:data/protected", study.site.data / "protected"
    study.run(output, "--wrap", "mkdir out; echo complete > out/r")
    failing = ["--wrap", "mkdir out; : > out/r; echo why > out/log; exit 1"]
    assert "output out/r was not delivered" in study.run(output, *failing, code=1).stderr
    fetched = study.goctl("files", "get", study.last(), "work/out/r", "-", code=1)
    assert fetched.stdout == "" and "failed, so these files may be incomplete" in fetched.stderr
    study.run(output, "--output=absent:data/absent", "--wrap", "mkdir out; : > out/r", code=125)
    dangling = "mkdir out; : > out/r; ln -s absent best"
    study.run(output, "--output=best:data/best", "--wrap", dangling, code=125)
    assert study.files(folder) == {"r": "complete", "log": "why"}
    study.run(output, "--output-on-failure", *failing, code=1)
    assert study.files(folder) == {"r": "", "log": "why"}


def test_retry_leaves_no_output_of_the_failed_attempt(study):
    script = 'mkdir out; echo x > "out/of-$GO_ATTEMPT"; [ "$GO_ATTEMPT" = 2 ]'
    study.run("--output=out:data/retried", "--retry=1", "--retry-delay=1s", "--wrap", script)
    assert study.files(study.site.data / "retried") == {"of-2": "x"}
    study.run("--output=out:data/once", "--retry=1:exit=85", "--wrap", script, code=1)
    assert study.files(study.site.data / "once") == {"of-1": "x"}


def test_failed_task_replaces_no_object(site, study):
    with minio(site):
        site.goctl("alice", "secret", "set", "s3", input=f"{ACCOUNT} region=lab")
        url = "s3+http://127.0.0.1:9000/bucket/out/?secret=s3"
        output = f"--output=*.txt:{url}"
        study.run(output, "--wrap", "echo complete > r; ln -s r r.txt")
        failing = ": > r.txt; echo why > s.txt; exit 1"
        assert "r.txt was not delivered" in study.run(output, "--wrap", failing, code=1).stderr
        assert study.run(f"--input={url}", "--wrap", "cat out/*").stdout == "complete\nwhy\n"


def test_job_directory_on_shared_storage_is_synced_file_by_file(site, study):
    with exported(site.root / "shared") as shared:
        env = {"GODOCKER_STORAGE__SHARED_DIR": str(shared.mount)}
        site.goagent("process1", "init-storage", **env).wait()
        restart_worker(site, **env)
        try:
            study.run("--wrap", MANY)
            [directory] = shared.source.rglob("files")
            assert shared.unsynced(directory) == []
            study.run("--wrap", f'{MANY}; echo FAIL-"SYNC" > out/99', code=125)
            assert site.job(study.last())["state"] == "system_error"
        finally:
            restart_worker(site)


def test_job_that_is_released_after_a_restore_starts_in_an_empty_directory(site, study):
    job = study.submit("--hold", "--wrap", "echo row >> table; cat table")
    backup = save_backup(site)
    study.goctl("release", job)
    study.goctl("wait", job)
    restore(site, backup)
    site.wait_ready()
    site.goctl("admin", "release", job)
    study.goctl("wait", job)
    assert study.goctl("logs", job).stdout == "row\n"
    assert (site.root / f"process1/attempts/{job}-0-1000001/work/table").read_text() == "row\n"
