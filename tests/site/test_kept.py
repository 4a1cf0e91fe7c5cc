"""Kept results outlive their node, the history and the heads."""

import hashlib
import io
import json
import random
import shutil
import subprocess
import tarfile
import time
import zipfile

import pytest

from lab import PROGRAMS, Lab
from s3_server import ACCOUNT, minio
from study import Study
from support.processes import wait_until

# Several blobs of bytes and pages of names, and names whose order differs once they are escaped.
MANY = r"""mkdir -p out/d/empty out/many other; seq 1500000 > out/big; ln -s ../big out/d/link
for name in a a.b 'a b' "$(printf 'a\nb')" "$(printf '\377')" 'a\b' d.x ü; do
    echo "$name" > "out/$name"
done
(cd out/many; seq -f "%0200.0f" 1500 | xargs touch); chmod 700 out/a; echo x > other/x
seq 70000; echo done >&2"""


@pytest.fixture
def site():
    with Lab.create(PROGRAMS, is_isolated=True) as site:
        site.ports["head1"] = 8396
        site.init()
        site.add_alice()
        site.join("process1")
        site.wait_ready()
        wait_until(lambda: site.cluster_version() > 2, "the cluster has its version")
        yield site


@pytest.fixture
def study(site, tmp_path):
    return Study(site, tmp_path)


def kept(site, job):
    return site.job(job)["lineage"]["kept"]


def restart_head(site, **env):
    site.stop("head1")
    site.start("head1", **env)


def restart_worker(site, **env):
    site.stop("process1")
    site.start("process1", **env)


def back_up_often(site):
    """Returns the directory of the backups, once it has one."""
    backups = site.root / "backups"
    backups.mkdir(exist_ok=True)
    restart_head(
        site,
        GODOCKER_BACKUP__DIR=str(backups),
        GODOCKER_BACKUP__PASSPHRASE_FILE=str(site.root / "passphrase"),
        GODOCKER_BACKUP__INTERVAL_SECONDS="1",
    )
    wait_until(lambda: list(backups.glob("*.snap")), "a backup", 60)
    return backups


def damage(file, position):
    content = bytearray(file.read_bytes())
    content[position] ^= 1
    file.write_bytes(content)
    return content


def read_everything(study, job, name):
    """Downloads the folder as `name`, and returns the results of all other ways to read."""

    def get(path):
        return study.site.api("alice", "GET", f"/jobs/{job}/{path}")

    def records(query):
        """The names in a stream. The sections of a file may differ."""
        lines = get(f"tasks/files?only_names=true&{query}").splitlines()
        return [record for record in map(json.loads, lines) if record["kind"] == "file"]

    study.goctl("files", "get", job, "work/out", name)
    for extension in "tar.gz", "zip":
        study.goctl("files", "archive", job, "work/out", "--to", f"{name}.{extension}")
    with tarfile.open(study.folder / f"{name}.tar.gz") as tar:
        packed = {entry.name: entry.isfile() and tar.extractfile(entry).read() for entry in tar}
    zipped = zipfile.ZipFile(io.BytesIO((study.folder / f"{name}.zip").read_bytes()))
    listed = study.goctl("files", "ls", job, "work/out/many", "-o", "csv").stdout
    return {
        "tar": packed,
        # A node leaves links out of a zip archive, and says so.
        "zip": {
            path: zipped.read(path)
            for path in zipped.namelist()
            if not path.endswith(("link", "left-out"))
        },
        "pages": listed,
        "names": [(file["name"], file["kind"]) for file in get("files?path=work/out")["items"]],
        "resumed": records("path=work/out&from_path=work/out/d.x"),
        "end": get("tasks/files?path=work/out/big&from_path=work/out/big&from_offset=10888880"),
        "file": get("files/content?path=work/out/big"),
        "log": get("logs?offset=-20"),
        "tails": [get(f"tasks/files?logs=stdout,stderr&tail={n}") for n in (0, 1, 9000)],
    }


def test_copy_answers_as_its_node_has(study):
    site, job = study.site, study.submit("--wait", "--wrap", MANY)
    before = read_everything(study, job, "before")
    assert "no file there" in study.goctl("keep", job, "out/", "typo", code=3).stderr
    site.stop("process1")
    for way, result in read_everything(study, job, "after").items():
        assert result == before[way], way
    subprocess.run(["diff", "-r", "before", "after"], cwd=study.folder, check=True)
    assert "out/" in study.goctl("files", "ls", job, "work").stdout
    study.goctl("files", "get", job, "work", code=1)

    # A further path waits for its node, and what is kept stays meanwhile.
    assert "only partly kept" in study.goctl("keep", job, "other", code=1).stderr
    assert study.goctl("files", "get", job, "work/out/a", "-").stdout == "a\n"
    site.start("process1")
    wait_until(lambda: kept(site, job)["state"] == "kept", "the rest is copied", 60)
    assert kept(site, job)["files"] == 1510
    study.goctl("keep", "--remove", job)
    wait_until(lambda: not any((site.root / "head1/uploads").glob("*/*")), "the blobs are gone")


def test_full_quota_loses_nothing(study):
    site, write = study.site, ["--keep", "out", "--wrap", "seq 100000 > out"]
    site.admin("policy", "set", "--keep-quota", "1M")
    first = study.submit("--wait", *write)
    assert "quota of 1M" in study.run(*write, code=125).stderr
    second = study.last()
    assert "waits for room" in study.run(*write, code=125).stderr
    assert "yet to be copied" in study.goctl("files", "rm", second, "work/out", code=9).stderr
    restart_worker(site, GODOCKER_STORAGE__RETENTION_DAYS="0")
    wait_until(lambda: not (site.root / f"process1/attempts/{first}-0-1").exists(), "expiry", 60)
    study.goctl("keep", "--remove", first)
    wait_until(lambda: kept(site, second)["state"] == "kept", "there is room", 60)
    assert kept(site, second)["files"] == 1


@pytest.fixture
def small_disk(site):
    """The job directories of the worker, with less room than it frees even without a head."""
    attempts = site.root / "process1/attempts"
    site.stop("process1")
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=64M,mode=700", "x", attempts], check=True)
    site.start("process1", GODOCKER_STORAGE__MIN_FREE_MIB="0")
    yield attempts
    subprocess.run(["umount", "--lazy", attempts], check=True)


def test_restart_with_a_full_disk_removes_no_needed_result(study, small_disk):
    site = study.site
    write = ["--wrap", "seq 300000 > out"]

    def jobs_on_disk():
        return {path.name.split("-")[0] for path in small_disk.glob("*-0-1")}

    site.admin("policy", "set", "--keep-quota", "1M")
    study.run("--keep", "out", *write, code=125)
    blocked = str(study.last())
    producer = study.submit("--wait", *write)
    study.submit("--hold", "--results-of", f"{producer}:out", "--", "true")
    unneeded = study.submit("--wait", "--wrap", "touch out")
    restart_worker(site, GODOCKER_STORAGE__MIN_FREE_MIB="0")
    answer = site.root / "process1/needed-results.json"
    wait_until(lambda: len(json.loads(answer.read_text())["jobs"]) == 2, "an answer", 60)
    after_answer = study.submit("--wait", *write)

    site.stop("head1")
    restart_worker(site, GODOCKER_STORAGE__RETENTION_MIN_HOURS="0")
    wait_until(lambda: "removed the oldest" in site.nodes["process1"].stderr, "a removal", 60)
    assert jobs_on_disk() == {blocked, producer, after_answer}, f"only {unneeded} may go"
    site.start("head1")
    restart_worker(site, GODOCKER_STORAGE__RETENTION_MIN_HOURS="0")
    wait_until(lambda: after_answer not in jobs_on_disk(), "a removal by a new answer", 60)
    site.admin("policy", "set", "--keep-quota", "1G")
    wait_until(lambda: kept(site, blocked)["state"] == "kept", "the copy", 60)
    assert kept(site, blocked)["files"] == 1
    assert producer in jobs_on_disk()


def test_copy_names_what_it_lacks_and_never_shrinks(study):
    script = "mkdir -p out/a big; echo 1 > out/a/x; seq 999999 > big/y; ln -s ../../big/y out/a"
    assert "keep big/y too" in study.run("--keep", "out/a", "--wrap", script, code=125).stderr
    site, job = study.site, study.last()
    study.goctl("keep", job, "big", "typo", code=3)
    assert "big, out/a\n" in study.goctl("keep", "--remove", job, "typo").stdout
    assert "would then lack" in study.goctl("files", "rm", job, "work/out/a/x", code=9).stderr

    consumer = study.submit("--wait", "--results-of", f"{job}:big", "--", "true")
    study.goctl("files", "put", job, "one.sh", "work/late")
    assert "changed since" in study.goctl("rerun", "--exact", consumer, code=9).stderr

    shutil.rmtree(site.root / f"process1/attempts/{job}-0-1/work/big")
    for blob in (site.root / "head1/uploads").glob("*/*-4194304"):
        blob.unlink()
    restart_head(site)
    wait_until(lambda: kept(site, job)["state"] == "incomplete", "the loss is known", 90)
    assert "cannot be read" in study.goctl("keep", job, code=1).stderr
    assert kept(site, job)["files"] == 2


def test_repaired_study_is_restored_from_the_backups(study):
    site, backups = study.site, study.site.root / "backups"
    job = study.submit("--keep", "out", *study.sheet("liver,1 lung,0"), "--upload", ".", "one.sh")
    study.goctl("wait", job, code=1)
    study.goctl("rerun", "--failed", "--wait", *study.sheet("liver,1 lung,2"), job)
    assert "no failed tasks" in study.goctl("rerun", "--missing", job, code=9).stderr
    assert f"for kept job {job}" in study.goctl("uploads").stdout
    site.stop("process1")
    backups.mkdir()
    passphrase = site.root / "passphrase"
    restart_head(
        site, GODOCKER_BACKUP__DIR=str(backups), GODOCKER_BACKUP__PASSPHRASE_FILE=str(passphrase)
    )
    [backup] = wait_until(lambda: list(backups.glob("*.snap")), "a backup", 60)
    site.stop("head1")
    [beside] = backups.glob("*-kept")
    assert not any(b"liver" in file.read_bytes() for file in beside.iterdir())
    restore = ["restore", "--passphrase-file", passphrase]
    alone = site.goagent("head1", *restore, "--check", shutil.copy(backup, site.root))
    assert f"kept results of job {job}" in alone.wait(check=False).stderr
    verify = ["admin", "snapshot", "verify"]
    study.goctl(*verify, backup)
    assert "lacks kept results" in study.goctl(*verify, site.root / backup.name, code=1).stderr
    shutil.rmtree(site.root / "head1")
    site.goagent("head1", *restore, "--yes", backup).wait()
    site.start("head1")
    next(file for file in beside.iterdir() if len(file.name) == 64).write_text("cut" * 20)
    assert "lacks kept results" in study.goctl(*verify, backup, code=1).stderr
    study.goctl("files", "get", job, "work/out")
    assert study.files() == {"0_liver/n.txt": "liver 1", "1_lung/n.txt": "lung 2"}


def test_head_and_backups_repair_each_other(study):
    site = study.site
    job = study.submit("--wait", "--keep", "out", "--wrap", "seq 700000 > out")
    site.stop("process1")
    [blob] = (site.root / "head1/uploads").glob("*/*-4194304")
    intact = blob.read_bytes()
    backups = back_up_often(site)
    [beside] = backups.glob(f"*-kept/{blob.name[:64]}")
    # In the content, and in the checksum at the end.
    for position in 1_000, -1:
        damaged = damage(beside, position)
        wait_until(lambda old=damaged: beside.read_bytes() != old, "a repair of the backups", 60)
        study.goctl("admin", "snapshot", "verify", max(backups.glob("*Z.snap")))

    damage(blob, 1_000)
    wait_until(lambda: "restored a blob" in site.nodes["head1"].stderr, "a repair of the head", 60)
    assert blob.read_bytes() == intact

    site.stop("head1")
    damage(blob, 1_000)
    damage(beside, 1_000)
    site.start("head1")
    back_up_often(site)
    site.wait_finding("backup", "incomplete")
    wait_until(lambda: kept(site, job)["state"] == "incomplete", "the loss is known", 90)
    # The same change again undoes it.
    damage(beside, 1_000)
    wait_until(blob.exists, "the lost blob is back", 60)
    assert study.goctl("files", "get", job, "work/out", "-").stdout.encode().startswith(intact)


def test_backups_hold_the_upload_of_a_kept_job_once(study):
    site = study.site
    raw = random.randbytes(3 << 20)
    (study.folder / "raw").write_bytes(raw)
    job = study.submit("--wait", "--upload", "raw", "--keep", "out", "--wrap", "md5sum raw > out")
    backup = max(back_up_often(site).glob("*.snap"))
    assert backup.stat().st_size < len(raw) / 10
    site.stop("process1")
    site.stop("head1")
    shutil.rmtree(site.root / "head1")
    passphrase = site.root / "passphrase"
    site.goagent("head1", "restore", "--passphrase-file", passphrase, "--yes", backup).wait()
    site.start("head1")
    site.admin("node", "drain", "process1")
    site.join("process2")
    study.goctl("rerun", "--exact", "--download", "out", job)
    assert (study.folder / "out").read_text().split() == [hashlib.md5(raw).hexdigest(), "raw"]


def test_bucket_has_the_only_copy(study):
    site, credentials = study.site, study.site.root / "credentials"
    credentials.write_text("tester:wrong")
    site.more_config = f"""[bucket]
        url = "http://127.0.0.1:9000/bucket"
        region = "lab"
        credentials_file = "{credentials}"
    """
    with minio(site) as bucket:
        restart_head(site)
        said = study.run("--keep", ".", "--wrap", "seq 999999 > out", code=125).stderr
        assert "403 Forbidden" in said
        credentials.write_text(f"{ACCOUNT}\n")
        job = study.last()
        study.goctl("keep", job)
        site.stop("process1")
        numbers = study.goctl("files", "get", job, "work/out", "-").stdout.split()
        assert numbers == [str(number) for number in range(1, 10**6)]
        assert any(bucket.iterdir())
        assert not (site.root / "head1/uploads").exists()
        study.goctl("keep", "--remove", job)
        wait_until(lambda: not any(bucket.iterdir()), "the objects are deleted", 60)


@pytest.mark.long
def test_kept_job_outlives_the_history_and_a_head(study):
    site = study.site
    for head in "head2", "head3":
        site.join(head)
    options = ["--wait", *study.sheet("liver,1 lung,2"), "--upload", ".", "one.sh"]
    job, other = study.submit("--keep", "out", *options), study.submit(*options)
    site.admin("policy", "set", "--history-max-size", "16M", "--upload-retention", "1h")
    for _ in range(120):
        filler = site.api("alice", "POST", "/jobs", {"hold": True, "script": "true\n" * 40_000})
        study.goctl("cancel", filler["id"])
    wait_until(lambda: site.admin("raft", "status").count("voter") >= 3, "three voters", 60)
    for name in list(site.nodes):
        site.stop(name)
    shutil.rmtree(site.root / "process1/attempts")
    site.set_clock(time.time() + 4 * 3_600)
    site.heads = ["head2", "head3"]
    for name in *site.heads, "process1":
        site.start(name, needs_quorum=False)

    def is_purged():
        return "purged" in str(site.request("head2", "alice", "GET", f"/jobs/{other}"))

    wait_until(is_purged, "the history is purged", 180)
    merged = study.run("--results-of", f"{job}:out", "--wrap", "cat out/*/n.txt")
    assert merged.stdout == "liver 1\nlung 2\n"
    study.goctl("rerun", "--exact", "--download", "out", job)
    assert sorted(study.files().values()) == ["liver 1", "lung 2"]
