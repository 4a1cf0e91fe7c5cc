"""A folder arrives as its job left it: in the next job, in a kept copy, and in a download."""

import json
import os
import shutil

import pytest

from keeping import small_site
from nodes import PASSWORD
from study import Study

LINKS = """mkdir -p out .cache runs/7; echo log > .cache/log; echo model > runs/7/m; mkfifo out/p
ln -s $PWD/.cache/log out/log; ln -s runs/7 latest; ln -s ../latest out/run"""


@pytest.fixture(scope="module")
def site():
    with small_site() as site:
        site.api("admin", "PUT", "/users/bob", {"uid": 4400, "gid": 4400})
        site.api("admin", "PUT", "/users/bob/password", {"password": PASSWORD})
        site.login("bob")
        yield site


@pytest.fixture
def study(site, tmp_path):
    return Study(site, tmp_path)


def finished(study, script, *options, code=0):
    job = study.submit(*options, "--wrap", script)
    study.goctl("wait", job, code=code)
    return job


def take(study, results, script, *options, code=0):
    return study.run("--results-of", results, *options, "--wrap", script, code=code)


def remove_from_node(study, job):
    shutil.rmtree(study.site.root / f"process1/attempts/{job}-0-1")


def test_taken_results_are_named_where_they_are_left_out(study):
    finished(study, "mkdir out; echo bam > out/a.bam")
    job = finished(study, "echo bai > out/a.bai", "--results-of", "last:out")
    for _ in range(2):
        done = take(study, f"{job}:out", "ls out")
        assert done.stdout == "a.bai\n"
        assert f"--pass-on-results): out/a.bam of job {job}" in done.stderr
        assert "--pass-on-results" in study.goctl("keep", job, "out").stderr


def test_passed_results_keep_their_first_origin(study):
    first = finished(study, "mkdir ck; echo 1 > ck/best; echo 1 > ck/last")
    for leg in "23":
        take(study, "last:ck", f"echo {leg} > ck/last", "--pass-on-results", "--keep", "ck")
    remove_from_node(study, study.last())
    study.goctl("wait", "last", "--download", "ck")
    assert study.files("ck") == {"best": "1", "last": "3"}
    assert f"job {first}, and passed on" in study.goctl("origin", "ck/best").stdout
    assert "passed on" not in study.goctl("origin", "ck/last").stdout


def test_replaced_upload_is_named(study):
    (study.folder / "model").mkdir()
    (study.folder / "model/net.py").touch()
    finished(study, "echo w > model.pt", "--array", "0-1")
    assert "uploaded model/net.py" in take(study, "last:model.pt", "true", "--upload=.").stderr


@pytest.mark.parametrize("is_kept", [False, True])
def test_links_arrive_usable_and_pipes_are_skipped(study, is_kept):
    job = finished(study, LINKS)
    if is_kept:
        study.goctl("keep", job, "out", "latest")
        study.goctl("files", "put", job, "one.sh", "work/runs/7/m", code=9)
        assert "through the link" in study.goctl("files", "rm", job, "work/runs", code=9).stderr
        remove_from_node(study, job)
        assert study.goctl("files", "get", job, "work/runs/7/m", "-").stdout == "model\n"
    done = take(study, f"{job}:out", "cat out/log out/run/m")
    assert done.stdout == "log\nmodel\n"
    assert "devices: out/p" in done.stderr
    assert take(study, f"{job}:latest/m:m", "cat m").stdout == "model\n"
    assert "out/p" in study.goctl("wait", job, "--download=out", "--download=latest").stderr
    assert study.files() == {"log": "log", "run/m": "model"}
    assert study.files("latest") == {"m": "model"}


def test_target_that_waits_for_its_copy_cannot_be_replaced(study):
    job = finished(study, LINKS + "; seq 400000 > out/n; echo log")
    study.site.admin("policy", "set", "--keep-quota", "1M")
    try:
        study.goctl("keep", job, "out", code=1)
        said = study.goctl("files", "put", job, "one.sh", "work/.cache/log", code=9).stderr
        assert "through the link" in said
        study.goctl("files", "rm", job, "stdout.log", code=9)
        study.goctl("files", "rm", "--node-only", "--lose-results", job, "stdout.log")
    finally:
        study.goctl("keep", "--remove", job)
        study.site.admin("policy", "set", "--keep-quota", "50G")


@pytest.mark.parametrize("target", ["..", "../../stdout.log", "../absent", "../loop"])
def test_link_without_a_usable_target_is_an_error(study, target):
    job = finished(study, f"mkdir out; touch out/a; ln -s loop loop; ln -s {target} out/l")
    assert "out/l" in take(study, f"{job}:out", "true", code=125).stderr
    assert "out/l" in study.goctl("wait", job, "--download=out", code=125).stderr


@pytest.mark.parametrize("target", ["given", "$PWD/out/given"])
def test_link_to_an_input_in_the_folder_arrives_as_the_file(study, target):
    (study.folder / "out").mkdir()
    (study.folder / "out/given").write_text("reference")
    (study.folder / "out/own").symlink_to("given")
    job = finished(study, f"ln -s {target} out/l", "--upload=.")
    assert take(study, f"{job}:out", "cat out/l").stdout == "reference"
    assert "out/l is only a link to an input" in study.goctl("keep", job, "out", code=1).stderr
    study.goctl("keep", "--remove", job)
    other = finished(study, "echo 1 > out/n", "--upload=.")
    study.goctl("keep", other, "out")


def test_results_that_were_changed_by_hand_say_so(study):
    job = finished(study, "mkdir out; touch out/a out/b")
    assert "by hand" not in take(study, f"{job}:out", "true").stderr
    job = finished(study, "mkdir out; touch out/a out/b")
    study.goctl("files", "rm", job, "work/out/a")
    assert f"files of job {job} were changed" in take(study, f"{job}:out", "true").stderr


def test_uploaded_link_is_no_result(study):
    (study.folder / "latest").symlink_to("one.sh")
    done = study.run("--upload=.", "--download=latest", "--", "true", code=125)
    assert "has not written it" in done.stderr


def test_guest_gets_no_upload_through_a_link_or_a_later_job(study):
    (study.folder / "key").write_text("made-up-secret")
    first = finished(study, "mkdir out; echo 1 > out/n; ln -s ../key out/l", "--upload=key")
    second = finished(study, "true", "--results-of=last:out", "--pass-on-results")
    for job in first, second:
        assert take(study, f"{job}:out", "cat out/l").stdout == "made-up-secret"
        study.goctl("share", job, "bob")
        get = ["files", "get", job, "work/out", job]
        assert "out/l" in study.site.run_goctl("bob", *get, code=1, cwd=study.folder).stderr
        assert study.files(job) == {"n": "1"}


def test_guest_learns_that_a_linked_folder_lacks_its_inputs(study):
    (study.folder / "ref").mkdir()
    (study.folder / "ref/patient").write_text("x")
    job = finished(study, "mkdir out; echo 1 > ref/n; ln -s ../ref out/ref", "--upload=ref")
    study.goctl("share", job, "bob")
    said = study.site.run_goctl("bob", "files", "get", job, "work/out", code=1, cwd=study.folder)
    assert "out/ref is a link to inputs" in said.stderr
    assert "patient" not in said.stderr
    assert study.files() == {"ref/n": "1"}


def test_order_of_times_and_holes_survive_each_transfer(study):
    (study.folder / "in/index").mkdir(parents=True)
    names = ["index/f", "index", "genome", "source"]
    for tenths, name in enumerate(names):
        (study.folder / "in" / name).touch()
        os.utime(study.folder / "in" / name, (0, 1e9 + tenths / 10))
    # The link makes the results pass a head.
    script = "cp -a in out; echo x > out/s; truncate -s 20M out/s; ln -s s out/l"
    study.run("--upload=in", "--download=out", "--wrap", script)
    script = f"cd out; ls -drt {' '.join(names)}; wc -c < s"
    done = take(study, "last:out", script, "--disk-limit=10M")
    assert done.stdout.split() == [*names, str(20 << 20)]
    times = [(study.folder / "out" / name).stat().st_mtime for name in names]
    assert times == sorted(set(times))
    sparse = study.folder / "out/s"
    assert sparse.read_bytes() == b"x\n".ljust(20 << 20, b"\0")
    assert sparse.stat().st_blocks < 2048
    (study.folder / "in/__pycache__").mkdir()
    assert "sent nothing" in study.run("--upload=in", "--", "true").stderr


def test_files_of_the_newest_unsuccessful_run_can_be_asked_for(study):
    job = finished(study, "mkdir ck; echo $n > ck/e; false", "--env=n=1", code=1)
    assert "--allow-failed-results" in take(study, f"{job}:ck", "true", code=125).stderr
    study.goctl("rerun", "--wait", "--env=n=2", job, code=1)
    done = take(study, f"{job}:ck", "cat ck/e", "--allow-failed-results")
    assert done.stdout == "2\n"
    assert "although unsuccessful" in done.stderr


def test_empty_results_are_accepted_without_failed_ones(study):
    script, flag = "mkdir out; [ $n = 0 ] || touch out/v; [ $n != x ]", "--allow-empty-results"
    job = finished(study, script, *study.sheet("a,1 b,0"))
    assert flag in take(study, f"{job}:out", "true", code=125).stderr
    assert take(study, f"{job}:out", "ls out", flag).stdout == "0_a\n1_b\n"
    take(study, f"{job}:typo", "true", flag, code=125)
    finished(study, script, *study.sheet("a,1 b,x"), code=1)
    assert "did not succeed" in take(study, "last:out", "true", flag, code=125).stderr


def test_remains_of_a_failed_run_are_moved_aside(study):
    study.run("--env=n=0", "--download=out", "one.sh", code=1)
    assert "out/core" in study.run("--env=n=1", "--download=out", "one.sh").stderr
    assert study.files() == {"n.txt": "1"}


def test_unusual_names_work_in_each_command(study):
    long = "n" * 250
    job = finished(study, f"echo 1 > chr1:1-5; echo 2 > {long}", "--name=unusual")
    assert r"\x3a" in take(study, f"{job}:chr1:1-5", "true", code=125).stderr
    assert take(study, r"name:unusual:chr1\x3a1-5", "cat chr1:1-5").stdout == "1\n"
    study.goctl("rerun", "--wait", "last")
    study.goctl("files", "get", job, f"work/{long}")
    assert (study.folder / long).read_text() == "2\n"


def test_refused_file_moves_nothing_and_wait_replaces_it(study):
    study.download("liver,1 lung,2")
    before = study.files()
    job = study.submit("--wait", *study.sheet("liver,3 lung,4"), "one.sh")
    study.goctl("files", "get", job, "work/out", code=1)
    assert study.files() == before
    study.goctl("wait", f"{job}_*", "--download=out")
    assert study.files() == {"0_liver/n.txt": "liver 3", "1_lung/n.txt": "lung 4"}


@pytest.mark.parametrize(("options", "task"), [([], ""), (["--array=0-1"], "_1")])
def test_wait_delivers_the_repair_and_marks_the_folder(study, options, task):
    job = study.submit(*options, "--env=n=0", "one.sh")
    study.goctl("wait", job, code=1)
    study.goctl("rerun", "--env=n=1", job + task)
    study.goctl("wait", job + task, "--download=out", code=1)
    assert study.files() == {"n.txt": "1"}
    assert (study.folder / "out/.goctl-download").exists()


def test_batch_runs_scripts_in_place_and_downloads_from_its_last_writers(study):
    (study.folder / "report.py").write_text("print(__file__[-9:], file=open('out/r', 'w'))\n")
    jobs = [
        {"name": "last", "script": "mkdir out qc; echo 1 > out/n; echo 2 > qc/n"},
        {"results_of": ["last:out"], "script": "report.py"},
    ]
    (study.folder / "jobs.json").write_text(json.dumps({"jobs": jobs}))
    study.submit("--batch=jobs.json", "--upload=.", "--download=out", "--download=qc")
    assert (study.files(), study.files("qc")) == ({"r": "report.py"}, {"n": "2"})
