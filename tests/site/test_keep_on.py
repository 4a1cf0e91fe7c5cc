"""Results that are kept on a volume, and read there."""

import json
import os
import shutil
import signal
import subprocess
import tarfile
from pathlib import Path

import pytest

from keeping import kept, small_site, wait_kept
from lab import IMAGE, UID
from nodes import PASSWORD
from study import SMALL, Study
from support.processes import wait_until

KEEP = ["--keep", "bam", "--keep-on", "data/study"]
ALIGN = 'mkdir bam; echo "$sample $n" > bam/a.bam; echo log > notes; [ $n != 0 ]'
LARGE = "mkdir bam; seq 1300000 > bam/a.bam; echo small > bam/b.txt"
NUMBERS = "".join(f"{number}\n" for number in range(1, 1_300_001))


@pytest.fixture(scope="module")
def site():
    subprocess.run([Path(__file__).parents[2] / "packaging/images.sh", IMAGE], check=True)
    with small_site() as site:
        site.join("docker1")
        for name, uid, role in ("bob", 4400, "user"), ("olga", 4500, "admin"):
            site.api("admin", "PUT", f"/users/{name}", {"uid": uid, "gid": uid, "role": role})
            site.api("admin", "PUT", f"/users/{name}/password", {"password": PASSWORD})
            site.login(name)
        site.wait_ready()
        yield site


@pytest.fixture
def study(site, tmp_path):
    return Study(site, tmp_path)


def produce(study, script, *options, code=0):
    """Returns a job, and its folder on the volume."""
    study.run(*KEEP, *options, "--wrap", script, code=code)
    job = study.last()
    return job, study.site.data / f"study/{job}"


def visible(folder):
    files = [path for path in folder.rglob("*") if path.is_file() and ".goctl" not in str(path)]
    return {str(path.relative_to(folder)): path.read_text().strip() for path in files}


def on_node(site, job, path):
    return list(site.root.glob(f"process1/*/{job}-*/work/{path}"))


def mounted_results(site):
    lines = Path("/proc/self/mountinfo").read_text().splitlines()
    return [line for line in lines if str(site.root) in line and "/work/bam" in line]


def loopback_bytes():
    return int(Path("/proc/net/dev").read_text().split("lo:")[1].split()[0])


def test_succeeded_tasks_move_their_files_and_a_repair_adds_the_rest(study):
    job, folder = produce(study, ALIGN, *study.sheet("liver,1 lung,0"), code=1)
    assert visible(folder) == {"0_liver/bam/a.bam": "liver 1"}
    assert (folder / "0_liver/bam/a.bam").stat().st_uid == UID
    wait_until(lambda: len(on_node(study.site, job, "bam")) == 1, "only the failed task has it")
    wait_kept(study.site, job)
    assert kept(study.site, job)["on_volume"]["files"] == 1
    assert kept(study.site, job)["files"] == 0

    study.goctl("rerun", "--failed", job, *study.sheet("liver,1 lung,2"), "--wait")
    assert visible(folder.with_name(str(study.last()))) == {"1_lung/bam/a.bam": "lung 2"}
    study.goctl("files", "get", job, "work/bam")
    assert study.files("bam") == {"0_liver/a.bam": "liver 1", "1_lung/a.bam": "lung 2"}
    merged = study.run("--results-of", f"{job}:bam", "--wrap", "cat bam/*/a.bam")
    assert merged.stdout == "liver 1\nlung 2\n"

    study.goctl("files", "get", f"{job}_0", "work", "all")
    assert set(study.files("all")) == {"bam/a.bam", "cmd.sh", "notes"}
    assert "data/study" in study.goctl("files", "rm", f"{job}_0", "work/bam", code=9).stderr
    assert "1 file, 8 bytes, in" in study.goctl("show", job).stdout

    assert "on that volume" in study.goctl("files", "rm", f"{job}_0", "work", code=9).stderr
    study.goctl("files", "rm", "--node-only", f"{job}_0", "work")
    for path in "bam", "notes":
        taking = ["submit", "--hold", f"--results-of={job}:{path}", "--", "true"]
        assert ("by hand" in study.goctl(*taking).stderr) == (path == "notes")


def test_read_only_folder_leaves_the_node_too(study):
    job, folder = produce(study, "mkdir -p bam/ro/in; echo 1 > bam/ro/in/f; chmod -R a-w bam")
    local = study.site.root / f"process1/attempts/{job}-0-1/work/bam"
    wait_until(lambda: not local.exists(), "the node has removed its copy", 30)
    assert [file.read_text() for file in folder.rglob("f")] == ["1\n"]


def test_origin_is_the_same_on_the_volume_and_in_a_download(study):
    (study.site.data / "liver.fq").write_text("A")
    options = ["--input=data/{row.sample}.fq", "--volume=data", "--image", IMAGE, "--download=bam"]
    job, folder = produce(study, ALIGN, *study.sheet("liver,1"), *options)
    there, here = (
        json.loads(study.goctl("origin", file, "-o", "json").stdout)
        for file in (folder / "0_liver/bam/a.bam", "bam/0_liver/a.bam")
    )
    assert there["job"] == here["job"] | {"path": "work"}
    assert here["job"]["inputs"] == ["data/{row.sample}.fq"]
    assert here["job"]["volumes"] == ["data"]
    assert (there["changed"], there["sha256"]) == (False, here["sha256"])
    for field in "index", "attempt", "sample", "state", "image_digest", "row":
        assert there["task"][field] == here["task"][field]
    assert here["task"]["row"] == {"sample": "liver"}
    study.python(f"cluster.job({job}).download('work/bam', 'again')")
    for top in "bam", "again":
        assert "data/liver.fq" in study.goctl("origin", f"{top}/0_liver/a.bam").stdout


@pytest.mark.parametrize("runtime", [[], ["--image", IMAGE], ["--image", IMAGE, "--warm"]])
def test_consumer_reads_regular_files_in_place_and_writes_beside_them(study, runtime):
    job, folder = produce(study, LARGE)
    script = "wc -l < bam/a.bam > bam/a.bai; echo x >> bam/a.bam; find bam -type f | sort"
    before = loopback_bytes()
    options = [*runtime, "--upload=one.sh", "--disk-limit=2M", "--download=bam"]
    done = study.run(*options, f"--results-of={job}:bam", "--wrap", script)
    assert loopback_bytes() - before < len(NUMBERS) / 10
    assert done.stdout.split() == ["bam/a.bai", "bam/a.bam", "bam/b.txt"]
    assert study.files("bam") == {"a.bai": "1300000"}
    assert visible(folder) == {"bam/a.bam": NUMBERS.strip(), "bam/b.txt": "small"}
    assert not mounted_results(study.site)


def test_many_files_are_mounted_as_a_folder_unless_somebody_has_added_one(study):
    job, folder = produce(study, "mkdir bam; cd bam; seq 300 | split -l 1")
    count = "cat bam/* | wc -l; grep -c $PWD/bam /proc/self/mountinfo"
    options = [f"--results-of={job}:bam", "--disk-limit=2M", "--wrap", count]
    lines, mounts = map(int, study.run(*options).stdout.split())
    assert lines == 300 and mounts <= 2
    (folder / "bam/stray").write_text("x\n")
    lines, mounts = map(int, study.run(*options).stdout.split())
    assert lines == 300 and mounts >= 256


@pytest.mark.parametrize("change", ["edit", "remove", "link", "list"])
def test_changed_file_is_refused_by_name_and_computed_again(study, change):
    job, folder = produce(study, ALIGN, *study.sheet("liver,1 lung,2"))
    name = "1_lung/.goctl-results/_kept.list" if change == "list" else "1_lung/bam/a.bam"
    (folder / name).unlink()
    if change == "link":
        (folder / name).symlink_to(folder / "0_liver/bam/a.bam")
    elif change != "remove":
        (folder / name).write_text("lung 3\n")
    taking = ["--results-of", f"{job}:bam", "--wrap", "cat bam/*/*"]
    assert f"data/study/{job}/{name} was" in study.run(*taking, code=125).stderr
    assert name in study.goctl("files", "get", job, "work/bam", code=1).stderr
    assert study.files("bam") == {"0_liver/a.bam": "liver 1"}
    study.goctl("rerun", "--missing", job, "--wait")
    assert study.run(*taking).stdout == "liver 1\nlung 2\n"


def test_download_verifies_the_bytes(study):
    job, folder = produce(study, LARGE)
    assert study.goctl("files", "get", job, "work/bam/a.bam", "-").stdout == NUMBERS
    file = folder / "bam/a.bam"
    times = file.stat()
    file.write_text(NUMBERS.replace("1299999", "1299990"))
    os.utime(file, ns=(times.st_atime_ns, times.st_mtime_ns))
    assert "bam/a.bam was changed" in study.goctl("files", "get", job, "work/bam", code=1).stderr
    assert study.files("bam") == {"b.txt": "small"}
    assert f"rerun --missing {job}" in study.goctl("wait", job, "--download=bam", code=125).stderr


def test_consumer_reads_a_file_that_was_touched_since(study):
    job, folder = produce(study, LARGE)
    file = folder / "bam/a.bam"
    taking = [f"--results-of={job}:bam", "--wrap", "grep -c 1299999 bam/a.bam"]
    file.chmod(0o444)
    assert study.run(*taking).stdout == "1\n"
    times = file.stat()
    file.write_text(NUMBERS.replace("1299998", "1299999"))
    os.utime(file, ns=(times.st_atime_ns, times.st_mtime_ns))
    assert "bam/a.bam was changed" in study.run(*taking, code=125).stderr


def test_copy_of_a_private_folder_stays_private(study):
    _, folder = produce(study, "mkdir -p bam/closed; echo 1 | tee bam/a >bam/closed/b")
    (folder / "bam/closed").chmod(0o700)
    study.goctl("cp", f"data:study/{folder.name}/bam", "copy")
    modes = [(study.folder / "copy" / name).stat().st_mode & 0o777 for name in ("a", "closed/b")]
    assert modes == [0o644, 0o600]


def test_consumer_fails_if_its_input_changes_meanwhile(study):
    job, folder = produce(study, LARGE)
    script = "echo up; until grep -q new bam/b.txt; do sleep 0.05; done"
    consumer = study.submit(f"--results-of={job}:bam", "--wrap", script)
    wait_until(lambda: study.site.job(consumer)["state"] == "running", "it runs")
    (folder / "bam/b.txt").write_text("new")
    ended = study.site.api("alice", "GET", f"/jobs/{consumer}/wait?timeout=60")
    assert ended["state"] == "input_failed"
    assert "bam/b.txt was changed" in ended["message"]


def test_folder_has_the_targets_of_links_and_no_unchanged_inputs(study):
    first, _ = produce(study, LARGE)
    script = """echo t > target; echo i > bam/a.bai; mkfifo bam/pipe
        ln -s ../target bam/outer; ln -s a.bai bam/inner; ln -s b.txt bam/taken"""
    job, folder = produce(study, script, f"--results-of={first}:bam")
    expected = {"a.bai": "i", "inner": "i", "outer": "t", "taken": "small"}
    assert study.files(folder / "bam") == expected
    assert [path.name for path in folder.glob("bam/*") if path.is_symlink()] == ["inner"]
    assert study.run(f"--results-of={job}:bam", "--wrap", "cat bam/*").stdout.split() == [
        *expected.values()
    ]
    _, folder = produce(study, "true", f"--results-of={job}:bam", "--pass-on-results")
    assert study.files(folder / "bam") == expected


def test_pipes_and_links_without_their_targets_are_named(study):
    script = "mkdir bam; touch bam/a; mkfifo bam/p"
    assert "bam/p" in study.run(*KEEP, "--download=bam", "--wrap", script).stderr
    for target in "..", "/etc/passwd":
        done = study.run(*KEEP, "--wrap", f"{script}; ln -s {target} bam/l", code=125)
        assert "only partly kept" in done.stderr


def test_moved_input_is_never_missing_silently(study):
    first, _ = produce(study, LARGE)
    moving = [f"--results-of={first}:bam", "--download=out", "--wrap", "mv bam out"]
    said = study.run(*moving, code=125).stderr
    assert "out/a.bam" in said and "stay in the cluster" not in said
    moved = study.last()
    linked = study.submit(moving[0], "--wrap", "mkdir out; ln -s ../bam/a.bam out")
    for job in moved, linked:
        assert "must copy it" in study.run(f"--results-of={job}:out", "--", "true", code=125).stderr


def test_new_file_in_the_place_of_a_moved_input_is_kept(study):
    first, _ = produce(study, LARGE)
    script = "mv bam old; mkdir bam; wc -l < old/a.bam > bam/a.bam"
    _, folder = produce(study, script, f"--results-of={first}:bam")
    assert visible(folder) == {"bam/a.bam": "1300000"}


def test_output_includes_the_results_in_its_folder(study):
    first, _ = produce(study, LARGE)
    study.run(f"--results-of={first}:bam", "--output=bam:data/indexed", "--", "touch", "bam/a.bai")
    assert set(study.files(study.site.data / "indexed")) == {"a.bam", "a.bai", "b.txt"}


def test_node_is_freed_before_the_next_task_starts(site, study):
    # The further files slow the end of a task down.
    script = "touch began; mkdir bam; echo 1 > bam/a; seq 3000 | xargs touch"
    job, _ = produce(study, script, "--array=0-3%1")
    wait_until(lambda: not on_node(site, job, "bam"), "the node is freed")
    marks = sorted(on_node(site, job, "began"))
    assert len(marks) == 4
    for index in range(3):
        assert marks[index].parent.stat().st_mtime_ns <= marks[index + 1].stat().st_mtime_ns


def test_no_mount_outlasts_a_job_that_buries_it(study):
    first, _ = produce(study, LARGE)
    script = "for n in $(seq 200); do mkdir new; mv bam new; mv new bam; done"
    study.run(f"--results-of={first}:bam", "--wrap", script, code=125)
    assert not mounted_results(study.site)


def test_only_a_guest_reads_what_the_volume_denies(study):
    site = study.site
    site.directory("closed").chmod(0o700)
    script = "mkdir bam; echo 42 > bam/a; cp one.sh copy"
    study.run("--keep=bam", "--keep=copy", "--keep-on=data/closed", "--upload=.", "--wrap", script)
    job = study.last()
    read = ["files", "get", job, "work/bam/a", "-"]
    take = ["run", *SMALL, f"--results-of={job}:bam", "--", "cat", "bam/a"]
    assert "permission denied" in site.run_goctl("olga", *read, code=5).stderr
    # No job has the administrator's rights.
    assert f"there is no job {job}" in site.run_goctl("olga", *take, code=125).stderr
    assert "stdout.log" in site.goctl("olga", "files", "ls", job)
    study.goctl("share", job, "bob")
    (site.data / f"closed/{job}/bam/added").write_text("private")
    assert site.goctl("bob", *read) == site.goctl("bob", *take) == "42"
    for path in "work/bam/added", "work/copy":
        status, _ = site.request("head1", "bob", "GET", f"/jobs/{job}/files/content?path={path}")
        assert 400 <= status < 500


def test_node_frees_the_large_inputs_that_the_task_has_not_changed(study):
    (study.site.data / "big").write_bytes(b"x" * (2 << 20))
    inputs = ["--input=data/big:edited", "--input=data/big:same"]
    job, _ = produce(study, "echo more >> edited; wc -c same > bam", *inputs)
    (work,) = on_node(study.site, job, "")
    wait_until(lambda: (work / "same").stat().st_blocks == 0, "the input is freed")
    assert (work / "edited").read_bytes().endswith(b"xmore\n")


def test_existing_folder_is_not_overwritten(study):
    job = study.submit(*KEEP, "--hold", "--wrap", LARGE)
    folder = study.site.directory(f"study/{job}")
    os.chown(folder.parent, UID, UID)
    (folder / "mine").write_text("mine")
    study.goctl("release", job)
    ended = study.site.api("alice", "GET", f"/jobs/{job}/wait?timeout=60")
    assert (ended["state"], ended.get("started_at")) == ("output_failed", None)
    assert study.files(folder) == {"mine": "mine"}


def test_abandoned_folders_are_removed(study):
    produce(study, LARGE)
    old, new = (study.site.directory(f"study/.go-partial-{UID}/9_{n}-1-1") for n in (0, 1))
    os.utime(old, (0, 0))
    produce(study, LARGE)
    assert list(old.parent.iterdir()) == [new]


def test_node_that_is_killed_between_rename_and_report_keeps_its_folder(study):
    site = study.site
    hooks = site.root / "hooks"
    hooks.mkdir()
    waiting = f"#!/bin/sh\ntouch {hooks}/began; until [ -e {hooks}/go ]; do sleep 0.05; done\n"
    (hooks / "epilog").write_text(waiting)
    (hooks / "epilog").chmod(0o755)
    site.stop("process1")
    site.start("process1", GODOCKER_HOOKS__DIR=str(hooks))
    job = study.submit(*KEEP, "--wrap", LARGE)
    wait_until((hooks / "began").exists, "the folder is published")
    file = site.data / f"study/{job}/bam/a.bam"
    written = file.stat().st_ctime_ns
    node = site.nodes.pop("process1")
    node.send_signal(signal.SIGKILL)
    wait_until(lambda: node.poll() is not None, "it is dead")
    (hooks / "go").touch()
    assert on_node(site, job, "bam")
    site.start("process1")
    study.goctl("wait", job)
    assert file.stat().st_ctime_ns == written
    wait_until(lambda: not on_node(site, job, "bam"), "the node is freed")


def test_results_outlive_their_node(study):
    site = study.site
    job, _ = produce(study, LARGE)
    site.stop("process1")
    shutil.rmtree(on_node(site, job, "cmd.sh")[0].parent.parent)
    try:
        study.goctl("files", "archive", job, "work/bam", "--to", "bam.tar")
        with tarfile.open(study.folder / "bam.tar") as archive:
            assert archive.getnames() == ["a.bam", "b.txt"]
        assert site.run(f"--results-of={job}:bam/b.txt:b", "--", "cat", "b") == "small"
        listed = site.api("alice", "GET", f"/jobs/{job}/files?path=work")
        assert [item["name"] for item in listed["items"]] == ["bam"] and listed["missing"]
    finally:
        site.start("process1")
