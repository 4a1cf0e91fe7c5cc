"""Kept results outlive their node, the history and the heads."""

import io
import json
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
    site.stop("process1")
    site.start("process1", GODOCKER_STORAGE__RETENTION_DAYS="0")
    wait_until(lambda: not (site.root / f"process1/attempts/{first}-0-1").exists(), "expiry", 60)
    study.goctl("keep", "--remove", first)
    wait_until(lambda: kept(site, second)["state"] == "kept", "there is room", 60)
    assert kept(site, second)["files"] == 1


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
    next(file for file in beside.iterdir() if not file.suffix).write_text("cut" * 20)
    assert "lacks kept results" in study.goctl(*verify, backup, code=1).stderr
    study.goctl("files", "get", job, "work/out")
    assert study.files() == {"0_liver/n.txt": "liver 1", "1_lung/n.txt": "lung 2"}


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
