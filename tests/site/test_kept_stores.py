"""Damage to the stores of kept results is found, repaired, or named."""

import contextlib
import json
import random
import shutil
import subprocess
import threading

import pytest

from keeping import (
    back_up_often,
    damage,
    kept,
    restart_head,
    restore,
    save_backup,
    small_site,
    wait_kept,
)
from lab import proxy
from nodes import PASSWORD
from s3_server import ACCOUNT, minio
from study import Study
from support.processes import wait_until

WRITE = ["--wrap", "mkdir out; seq 999999 > out/r; echo 2 > extra; echo log"]
NUMBERS = "".join(f"{number}\n" for number in range(1, 10**6))


@pytest.fixture
def site():
    with small_site() as site:
        yield site


@pytest.fixture
def study(site, tmp_path):
    return Study(site, tmp_path)


@contextlib.contextmanager
def bucket_of(site, port=9000):
    """Yields the directory of the objects."""
    (site.root / "credentials").write_text(f"{ACCOUNT}\n")
    site.more_config = f"""[bucket]
        url = "http://127.0.0.1:{port}/bucket"
        region = "lab"
        credentials_file = "{site.root}/credentials"
    """
    with minio(site) as objects:
        restart_head(site)
        yield objects


def has_numbers(study, job):
    return study.goctl("files", "get", job, "work/out/r", "-").stdout == NUMBERS


def extract(site, to, *options):
    return site.goagent("head2", "extract", "--to", to, *options).wait(check=False)


def test_damaged_copy_is_repaired_only_with_the_bytes_that_were_kept(study):
    site = study.site
    job = study.submit("--wait", "--keep", ".", *WRITE)
    [blob] = (site.root / "head1/uploads").glob("*/*-4194304")
    on_node = site.root / f"process1/attempts/{job}-0-1/work/out/r"
    intact = blob.read_bytes()

    def wait_repaired():
        wait_until(lambda: blob.exists() and blob.read_bytes() == intact, "a repair", 60)
        wait_kept(site, job)

    damage(blob, 1_000)
    free = ["files", "rm", "--node-only", job]
    assert "only intact" in study.goctl(*free, "work/out", code=9).stderr
    assert has_numbers(study, job)
    assert study.goctl("logs", job).stdout == "log\n"
    wait_repaired()

    damage(blob, 1_000)
    damage(on_node, 1_000)
    restart_head(site)
    site.wait_ready()
    said = study.goctl("files", "get", job, "work", code=1).stderr
    assert "work/out/r: the kept copy" in said
    site.wait_finding("kept_lost", f"job {job} of alice")
    assert 'kept_jobs_failing{state="lost"} 1' in site.api("admin", "GET", "/metrics")
    assert "bytes that were kept" in study.goctl("files", "get", job, "work/out/r", code=9).stderr
    assert study.goctl("files", "get", job, "work/extra", "-").stdout == "2\n"

    assert "only intact" in study.goctl(*free, "stdout.log/.", code=9).stderr
    assert "uploads_lost" not in str(site.api("admin", "GET", "/health"))
    file, key = site.root / "x.snap", ["--passphrase-file", site.root / "passphrase"]
    saved = site.run_goctl("admin", "admin", "snapshot", "save", file, *key, code=1)
    # A warning names the job only until the leader has recorded the loss.
    assert "saved, but incomplete: it lacks 1 of" in saved.stderr
    assert "work/out/r" in extract(site, study.folder / "x", file, *key).stderr

    # The same change again undoes it.
    damage(on_node, 1_000)
    study.goctl("keep", job)
    wait_repaired()
    study.goctl(*free, "work/out")
    assert has_numbers(study, job)


def test_follower_finds_its_own_damage(study):
    site = study.site
    site.join("head2")
    study.submit("--wait", "--keep", "out", *WRITE)
    [blob] = wait_until(lambda: list(site.root.glob("head2/uploads/*/*-4194304")), "a replica", 60)
    intact = blob.read_bytes()
    damage(blob, 1_000)
    save_backup(site)
    wait_until(lambda: "a blob is damaged" in site.nodes["head2"].stderr, "a check", 60)
    wait_until(blob.exists, "a repair", 60)
    assert blob.read_bytes() == intact


def test_refusing_bucket_is_named_and_deleted_objects_return(study):
    site = study.site
    with bucket_of(site) as objects:
        checked = site.goagent("head1", "check", GODOCKER_BUCKET__REGION="moon").wait(check=False)
        assert "its region is lab" in checked.stdout
        (site.root / "credentials").write_text("tester:wrong")
        restart_head(site)
        assert "SignatureDoesNotMatch" in study.run("--keep", ".", *WRITE, code=125).stderr
        site.wait_finding("bucket", "SignatureDoesNotMatch")
        site.wait_finding("kept_blocked", "403 Forbidden")
        (site.root / "credentials").write_text(ACCOUNT)
        job = study.last()
        study.goctl("keep", job)

        [copy] = wait_until(lambda: list(objects.glob(f"*/{job}/*")), "a copy")
        site.stop("process1")
        shutil.rmtree(copy)
        restart_head(site)
        site.wait_finding("kept_damaged", f"job {job} of alice")
        site.start("process1")
        wait_kept(site, job)
        site.stop("process1")
        assert has_numbers(study, job)
        assert not (site.root / "head1/uploads").exists()
        study.goctl("keep", "--remove", job)
        wait_until(lambda: not any(objects.iterdir()), "the objects are deleted", 60)


def test_frozen_bucket_holds_up_neither_nodes_nor_heads(study):
    site = study.site
    on_head = study.submit("--wait", "--keep", "out", *WRITE)
    thawed = threading.Event()
    thawed.set()

    def respond(exchange):
        thawed.wait()
        exchange.forward()

    with proxy(9001, 9000, respond), bucket_of(site, 9001):
        job = study.submit("--wait", "--keep", "out", *WRITE)
        thawed.clear()
        try:
            assert study.goctl("logs", job).stdout == "log\n"
            assert has_numbers(study, job)
            site.stop("process1")
            assert has_numbers(study, on_head)
        finally:
            thawed.set()
        assert has_numbers(study, job)


def test_node_answers_for_a_failing_bucket_only_with_the_bytes_that_were_kept(study):
    site = study.site
    with bucket_of(site):
        before, after = (study.submit("--wait", "--keep", "out", *WRITE) for _ in range(2))
        (site.root / "credentials").write_text("tester:wrong")
        assert study.goctl("logs", after).stdout == "log\n"
        for job in before, after:
            damage(site.root / f"process1/attempts/{job}-0-1/work/out/r", -2)
        for job in before, after:
            folder = study.folder / f"x{job}/out"
            folder.mkdir(parents=True)
            said = study.goctl("files", "get", job, "work/out", folder, code=1)
            assert "that were kept" in said.stderr
            # A later download would skip a file with the right size and time.
            assert [file for file in folder.iterdir() if not file.match(".goctl-*.part")] == []
        assert "that were kept" in study.goctl("files", "get", before, "work/out", code=9).stderr
        (site.root / "credentials").write_text(f"{ACCOUNT}\n")
        study.goctl("files", "get", after, "work/out", folder)
        assert {file.name: file.read_text() for file in folder.iterdir()} == {"r": NUMBERS}


@pytest.mark.parametrize("has_root", [True, False])
def test_bucket_outlives_a_backup_and_the_cluster(study, has_root):
    site = study.site
    with bucket_of(site) as objects:
        job = study.submit("--wait", "--keep", "out", *WRITE)
        backup = save_backup(site)
        study.goctl("keep", job, "extra")
        wait_until(lambda: len(list(objects.glob(f"*/{job}/*"))) == 1, "the first copy is deleted")
        later = study.submit("--wait", "--keep", "extra", *WRITE)
        site.stop("process1")
        if not has_root:
            shutil.rmtree(next(objects.glob(f"*/{job}/*/root")))
        restore(site, backup)
        wait_until(lambda: kept(site, job)["paths"] == ["extra", "out"], "it is found", 60)
        wait_kept(site, job)
        assert has_numbers(study, job)
        assert study.goctl("files", "get", job, "work/extra", "-").stdout == "2\n"

        site.stop("head1")
        # A copy of 0.3.0 has no root.
        shutil.rmtree(next(objects.glob(f"*/{later}/*/root")))
        assert "missing" not in extract(site, study.folder / "all").stderr
        assert (study.folder / f"all/alice/{job}/work/out/r").read_text() == NUMBERS
        assert study.files(f"all/alice/{later}/work") == {"extra": "2"}


def test_results_outlive_their_owner(study):
    site = study.site
    site.api("admin", "PUT", "/users/bob", {"uid": 4400, "gid": 4400})
    site.api("admin", "PUT", "/users/bob/password", {"password": PASSWORD})
    site.login("bob")
    job = study.submit(*study.sheet("liver,1 lung,0"), "--upload", ".", "one.sh")
    study.goctl("wait", job, code=1)
    study.goctl("rerun", "--failed", "--wait", *study.sheet("liver,1 lung,2"), job)
    repair = study.last()
    site.admin("user", "disable", "alice")
    site.goctl("admin", "keep", job, "out")
    site.goctl("admin", "share", job, "bob")
    assert site.goctl("bob", "files", "get", f"{job}_0", "work/out/n.txt", "-") == "liver 1"
    site.goctl("bob", "keep", "--remove-inputs", job, code=3)
    assert "bob" in site.goctl("admin", "share", "--user", "alice")
    [own] = site.api("admin", "GET", "/storage")["items"]
    assert (own["user"], own["kept_jobs"], own["shared_jobs"]) == ("alice", 2, 1)
    site.goctl("admin", "share", "--remove", job)
    site.goctl("bob", "logs", f"{job}_0", code=3)
    events = str(site.api("admin", "GET", "/audit"))
    for action in "keep out", "share with bob", "unshare with bob":
        assert f"for alice: {action}" in events

    backups = back_up_often(site)
    site.stop("head1")
    source = [max(backups.glob("*.snap")), "--passphrase-file", site.root / "passphrase"]
    said = extract(site, study.folder / "x", *source, "--job", job).stdout
    assert f"replaces tasks of job {job}" in said
    assert study.files(f"x/alice/{repair}/1_lung/work") == {"out/n.txt": "lung 2"}
    tasks = json.loads((study.folder / f"x/alice/{job}/job.json").read_text())["tasks"]
    assert [task["state"] for task in tasks] == ["succeeded", "failed"]
    shutil.rmtree(next(backups.glob("*-kept")))
    assert f"missing: job {job}" in extract(site, study.folder / "y", *source).stderr
    site.start("head1")
    assert f"its repair {repair} loses" in site.run_goctl("admin", "keep", "--remove", job).stderr


def test_owner_gives_up_inputs_and_results_leave_room_for_uploads(study):
    site = study.site
    uploads = site.root / "head1/uploads"
    site.stop("head1")
    uploads.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=32M,mode=700", "x", uploads], check=True)

    def upload(*options, code=0):
        (study.folder / "raw").write_bytes(random.randbytes(3 << 20))
        return study.run("--upload", "raw", *options, "--wrap", "wc -c < raw > out", code=code)

    try:
        site.start("head1", GODOCKER_RAFT__MIN_FREE_MIB="0", GODOCKER_STORAGE__MIN_FREE_MIB="0")
        site.admin("policy", "set", "--upload-quota", "5M")
        upload("--keep", "out")
        job = study.last()
        assert "upload quota" in upload(code=125).stderr
        study.goctl("keep", "--remove-inputs", job)
        study.goctl("keep", job, "out")

        study.run("--keep", "out", "--wrap", "head -c 20M /dev/urandom > out")
        said = study.run(
            "--keep", "out", "--wrap", "head -c 8M /dev/urandom > out", code=125
        ).stderr
        assert "beside that for uploads" in said
        upload()
        assert kept(site, job)["state"] == "kept"
        assert study.goctl("files", "get", job, "work/out", "-").stdout == f"{3 << 20}\n"
    finally:
        subprocess.run(["umount", "--lazy", uploads], check=True)
