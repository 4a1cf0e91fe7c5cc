"""Kept results outlive their node, the history and the heads."""

import hashlib
import json
import random
import shutil
import subprocess
import time

import pytest

from keeping import (
    back_up_often,
    damage,
    kept,
    restart_head,
    restart_worker,
    restore,
    small_site,
    wait_kept,
)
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
    with small_site() as site:
        yield site


@pytest.fixture
def study(site, tmp_path):
    return Study(site, tmp_path)


def read_everything(study, job, name):
    """Downloads the folder as `name`, and returns the results of all other ways to read."""

    def get(path):
        return study.site.api("alice", "GET", f"/jobs/{job}/{path}")

    study.goctl("files", "get", job, "work/out", name)
    for extension in "tar.gz", "zip":
        # A zip file lacks the link.
        code = int(extension == "zip")
        study.goctl("files", "archive", job, "work/out", "--to", f"{name}.{extension}", code=code)
    listed = study.goctl("files", "ls", job, "work/out/many", "-o", "csv").stdout
    return {
        "tar": (study.folder / f"{name}.tar.gz").read_bytes(),
        "zip": (study.folder / f"{name}.zip").read_bytes(),
        "pages": listed,
        "names": get("files?path=work/out"),
        "resumed": get("tasks/files?only_names=true&path=work/out&from_path=work/out/d.x"),
        "end": get("tasks/files?path=work/out/big&from_path=work/out/big&from_offset=10888880"),
        "file": get("files/content?path=work/out/big"),
        "log": get("logs?offset=-20"),
        "tails": [get(f"tasks/files?logs=stdout,stderr&tail={n}") for n in (0, 1, 9000)],
    }


def test_copy_answers_as_its_node_has(study):
    site, job = study.site, study.submit("--wait", "--wrap", MANY)
    before = read_everything(study, job, "before")
    assert "no file there" in study.goctl("keep", job, "out/", "typo", code=3).stderr
    study.goctl("keep", job, "out/")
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


@pytest.mark.parametrize("keep", [[], ["--keep", "out", "--keep-on", "data/study"]])
def test_removed_results_leave_the_disk_while_another_job_runs(study, small_disk, keep):
    site = study.site
    # The sandbox of the other job then keeps the overlay of the first.
    subprocess.run(["mount", "--make-private", small_disk], check=True)
    script = "seq 3000000 > out; until [ -e go ]; do sleep 0.1; done"
    job = study.submit("--array=0-1", "--upload", "one.sh", *keep, "--wrap", script)
    wait_until(lambda: len(list(small_disk.glob("*/work/out"))) == 2, "both tasks run", 60)
    other = study.submit("--", "sleep", "600")
    wait_until(lambda: site.job(other)["state"] == "running", "the other job runs")
    for out in list(small_disk.glob("*/work/out")):
        out.with_name("go").touch()
    study.goctl("wait", job)
    if not keep:
        study.goctl("files", "rm", f"{job}_*", "work/out")
    wait_until(lambda: shutil.disk_usage(small_disk).used < 8 << 20, "the space is free", 30)
    study.goctl("cancel", other)


def test_linked_results_leave_the_disk_while_another_job_runs(study, small_disk):
    subprocess.run(["mount", "--make-private", small_disk], check=True)
    first = study.submit("--wrap", "seq 3000000 > out")
    script = "wc -l out > n; until [ -e go ]; do sleep 0.1; done"
    job = study.submit(f"--results-of={first}:out", "--wrap", script)
    wait_until(lambda: list(small_disk.glob(f"{job}-*/work/n")), "it runs", 60)
    other = study.submit("--", "sleep", "600")
    wait_until(lambda: study.site.job(other)["state"] == "running", "the other job runs", 60)
    next(small_disk.glob(f"{job}-*/work")).joinpath("go").touch()
    study.goctl("wait", job)
    for each in first, job:
        study.goctl("files", "rm", each, "work")
    wait_until(lambda: shutil.disk_usage(small_disk).used < 8 << 20, "the space is free", 90)
    study.goctl("cancel", other)


@pytest.fixture
def xfs_disk(site, tmp_path):
    """The job directories of the worker on XFS."""
    attempts = site.root / "process1/attempts"
    image = tmp_path / "xfs"
    site.stop("process1")
    subprocess.run(["mkfs.xfs", "-q", "-d", f"file,name={image},size=30g"], check=True)
    subprocess.run(["mount", "-o", "loop", image, attempts], check=True)
    image.unlink()
    site.start("process1")
    yield attempts
    subprocess.run(["umount", "--lazy", attempts], check=True)


def test_consumer_shares_the_blocks_of_a_result_on_xfs(study, xfs_disk):
    job = study.submit("--upload", "one.sh", "--wrap", "seq 3000000 > out")
    study.goctl("wait", job)
    before = shutil.disk_usage(xfs_disk).used
    # A result that replaces an upload is not linked.
    (study.folder / "out").touch()
    last_line = ["--upload=out", f"--results-of={job}:out", "--wrap", "tail -1 out; echo 0 >> out"]
    for _ in range(2):
        assert study.run(*last_line).stdout == "3000000\n"
    assert next(xfs_disk.glob(f"{job}-*/work/out")).read_text().endswith("\n3000000\n")
    assert shutil.disk_usage(xfs_disk).used - before < 8 << 20


def test_only_space_that_a_job_has_asked_xfs_for_counts(study, xfs_disk):
    def state(script):
        job = study.submit("--disk-limit=200M", "--wrap", script)
        wait_until(lambda: study.site.job(job).get("finished_at"), "it has ended", 60)
        return study.site.job(job)["state"]

    # XFS keeps its reserve for a file that is appended to again and again.
    grow = "for _ in $(seq 13); do head -c 10M /dev/zero >> f; done"
    assert state(f"{grow}; [ $(du -m f | cut -f1) -gt 200 ]") == "succeeded"
    assert state("echo 1 > f; fallocate --keep-size -l 250M f") == "disk_limit_exceeded"
    attributes = "import os; [os.setxattr('f', f'user.{n}', bytes(60000)) for n in range(4000)]"
    assert state(f'echo 1 > f; /usr/bin/python3 -c "{attributes}"') == "disk_limit_exceeded"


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

    evicting = {
        "GODOCKER_STORAGE__RETENTION_MIN_HOURS": "0",
        "GODOCKER_STORAGE__EVICT_UNKEPT": "true",
    }
    site.stop("head1")
    restart_worker(site, **evicting)
    wait_until(lambda: "removed the oldest" in site.nodes["process1"].stderr, "a removal", 60)
    assert jobs_on_disk() == {blocked, producer, after_answer}, f"only {unneeded} may go"
    site.start("head1")
    restart_worker(site, **evicting)
    wait_until(lambda: after_answer not in jobs_on_disk(), "a removal by a new answer", 60)
    site.admin("policy", "set", "--keep-quota", "1G")
    wait_until(lambda: kept(site, blocked)["state"] == "kept", "the copy", 60)
    assert kept(site, blocked)["files"] == 1
    assert producer in jobs_on_disk()


def test_copy_names_what_it_lacks_and_never_shrinks(study):
    script = "mkdir -p out/a big; echo 1 > out/a/x; seq 999999 > big/y; ln -s ../../big/y out/a"
    study.run("--keep", "out/a", "--wrap", script)
    site, job = study.site, study.last()
    assert "big, out/a\n" in study.goctl("keep", job, "big").stdout
    assert "would then lack" in study.goctl("files", "rm", job, "work/out/a/x", code=9).stderr

    consumer = study.submit("--wait", "--results-of", f"{job}:big", "--", "true")
    study.goctl("files", "put", job, "one.sh", "work/late")
    assert "changed since" in study.goctl("rerun", "--exact", consumer, code=9).stderr

    shutil.rmtree(site.root / f"process1/attempts/{job}-0-1/work/big")
    for blob in (site.root / "head1/uploads").glob("*/*-4194304"):
        blob.unlink()
    restart_head(site)
    wait_until(lambda: kept(site, job)["state"] == "incomplete", "the loss is known", 90)
    assert "only partly kept" in study.goctl("keep", job, code=1).stderr
    wait_until(lambda: "cannot be read" in kept(site, job)["message"], "the repair has failed", 90)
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
    command = ["restore", "--passphrase-file", passphrase]
    alone = site.goagent("head1", *command, "--check", shutil.copy(backup, site.root))
    assert f"kept results of job {job}" in alone.wait(check=False).stderr
    verify = ["admin", "snapshot", "verify"]
    study.goctl(*verify, backup)
    assert "lacks kept results" in study.goctl(*verify, site.root / backup.name, code=1).stderr
    shutil.rmtree(site.root / "head1")
    site.goagent("head1", *command, "--yes", backup).wait()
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
    wait_kept(site, job)


def test_backups_hold_the_upload_of_a_kept_job_once(study):
    site = study.site
    raw = random.randbytes(3 << 20)
    (study.folder / "raw").write_bytes(raw)
    job = study.submit("--wait", "--upload", "raw", "--keep", "out", "--wrap", "md5sum raw > out")
    backup = max(back_up_often(site).glob("*.snap"))
    assert backup.stat().st_size < len(raw) / 10
    site.stop("process1")
    restore(site, backup)
    site.admin("node", "drain", "process1")
    site.join("process2")
    study.goctl("rerun", "--exact", "--download", "out", job)
    assert (study.folder / "out").read_text().split() == [hashlib.md5(raw).hexdigest(), "raw"]


def test_what_is_not_kept_is_delivered_by_its_node_or_named(study):
    site, folder = study.site, study.folder
    (folder / "in").mkdir()
    (folder / "in/input.txt").write_text("given")
    script = "mkdir -m 700 out; echo 1 > out/10%FBS.csv; ln -s ../out out/link; echo 2 > rest"
    whole, part = [study.submit("--wait", "--upload", "in", "--wrap", script) for _ in range(2)]

    def archive(job, name="a.tar", code=0):
        study.goctl("files", "archive", job, "work", "--force", "--to", name, code=code)
        return (folder / name).read_bytes()

    def answers(job):
        listed = [
            study.goctl("files", "ls", job, path, "-o", "json").stdout for path in ("", "work")
        ]
        return listed, archive(job), archive(job, "a.zip", code=1)

    for job, path in (whole, "."), (part, "out"):
        before = answers(job)
        study.goctl("keep", job, path)
        assert answers(job) == before
        study.goctl("files", "get", job, "work/in", f"in{job}")
        assert study.files(f"in{job}") == {"input.txt": "given"}

    site.stop("process1")
    assert "work/in/input.txt" in study.goctl("files", "get", whole, "work/in", "x", code=1).stderr
    assert b"in/input.txt: this input" in archive(whole)
    assert b"rest: it was not kept" in archive(part, code=1)
    assert "missing: work/rest" in study.goctl("files", "ls", part, "work").stderr
    assert "work/rest" in study.goctl("files", "get", part, "work", "some", code=1).stderr
    assert study.files("some") == {"out/10%FBS.csv": "1"}


def test_removal_loses_nothing_that_a_kept_path_covers(study):
    site = study.site
    closed = study.submit("--wait", "--wrap", "mkdir out; echo 1 > out/r; chmod 0 out/r")
    study.goctl("keep", closed, code=1)
    said = study.goctl("files", "rm", "--node-only", closed, "work/out", code=9).stderr
    assert "incomplete" in said

    job = study.submit("--wait", "--keep", "out", "--wrap", "echo 1 > out; echo 2 > extra")
    site.stop("process1")
    site.admin("node", "remove", "process1", "--yes", "--lose-results")
    study.goctl("keep", job, ".", code=1)
    assert f"job {job} loses" in study.goctl("keep", "--remove", job, "out", code=1).stderr
    assert study.goctl("files", "get", job, "work/out", "-").stdout == "1\n"
    assert "node was removed" in study.goctl("files", "get", job, "work/extra", code=1).stderr
    site.join("process2")
    assert "1 whose output is unavailable" in study.goctl("rerun", "--missing", job).stderr


def test_purge_strands_no_result(study):
    site = study.site
    site.admin("policy", "set", "--history-segment-size", "1K", "--history-max-size", "8K")
    site.admin("policy", "set", "--keep-quota", "1M")
    write = ["--wrap", "seq 300000 > out"]
    blocked = study.submit("--keep", "out", *write)
    producer = study.submit("--wait", *write)
    consumer = study.submit("--hold", "--results-of", f"{producer}:out", "--wrap", "wc -l < out")
    site.wait_finding("kept_blocked", f"job {blocked} of alice")
    marker = study.submit("--wait", "--", "true")
    study.submit("--wait", "--array", "1-80", "--", "true")

    def is_purged(job):
        return "purged" in str(site.request("head1", "alice", "GET", f"/jobs/{job}"))

    wait_until(lambda: is_purged(marker), "a purge", 60)
    restart_head(site)
    said = site.run_goctl("admin", "admin", "node", "remove", "process1", "--yes", code=9).stderr
    assert f"job {blocked} of alice, and they are yet to be kept" in said
    assert f"job {producer}, and job {consumer} waits" in said
    site.admin("policy", "set", "--keep-quota", "1G")
    wait_kept(site, blocked)
    study.goctl("release", consumer)
    study.goctl("wait", consumer)
    assert study.goctl("logs", consumer).stdout == "300000\n"
    wait_until(lambda: is_purged(producer), "the record is dropped", 60)
    script = "sleep 0.05; echo > out"
    array = study.submit("--wait", "--keep", "out", "--array", "1-80%1", "--wrap", script)
    assert kept(site, array)["files"] == 80
    assert "its only record" in study.goctl("keep", "--remove", blocked).stderr


def test_step_can_be_corrected_after_its_earlier_versions_are_purged(study):
    site = study.site
    site.admin("policy", "set", "--history-segment-size", "1K")
    sheet = study.sheet("a,1 b,2")
    first = study.submit("--wait", *sheet, "--wrap", "echo $n > out")
    taken = f"--results-of={first}_{{task}}:out"
    old_pool = study.submit("--wait", *sheet, taken, "--wrap", "cp out part")
    repeat = ["rerun", "-q", "--wait", "--changed"]
    longer = study.sheet("a,3 b,4 c,5", "all.csv")
    first = study.goctl(*repeat, first, *longer, "--keep", "out").stdout.strip()
    assert "another version of the sheet" in study.goctl(*repeat, old_pool, code=125).stderr
    pool = study.goctl(*repeat, old_pool, "--accept", "--keep", "part").stdout.strip()
    for job in first, pool:
        wait_kept(site, job)
    site.admin("policy", "set", "--history-max-size", "8K")
    study.submit("--wait", "--array", "1-80", "--", "true")

    def is_purged():
        return "purged" in str(site.request("head1", "alice", "GET", f"/jobs/{old_pool}"))

    def warnings(job):
        return site.api("alice", "GET", f"/jobs/{job}/provenance")["warnings"]

    wait_until(is_purged, "a purge", 60)
    assert warnings(study.goctl(*repeat, pool, *longer).stdout.strip()) == []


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
