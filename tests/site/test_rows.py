"""Rows name their files, and the results that they take."""

import os

import pytest

from keeping import small_site
from lab import UID
from nodes import PASSWORD
from s3_server import ACCOUNT, minio, put
from study import SMALL, Study

LANES = "sample,lane,n\nliver,1,a\nlung,1,b\nliver,2,c\n"


@pytest.fixture(scope="module")
def site():
    with small_site() as site:
        site.nas = site.root / "nas"
        (site.nas / "raw/run 1").mkdir(parents=True)
        (site.nas / "raw/run 1/{task}.fq").write_text("A")
        (site.nas / "raw/b.fq").write_text("B")
        os.chown(site.nas, UID, UID)
        site.admin("volume", "set", "nas", "--path", site.nas, "--mount", "/nas", "--rw")
        site.api("admin", "PUT", "/users/bob", {"uid": 4400, "gid": 4400})
        site.api("admin", "PUT", "/users/bob/password", {"password": PASSWORD})
        site.login("bob")
        yield site


@pytest.fixture
def study(site, tmp_path):
    return Study(site, tmp_path)


def sheet(study, text, name):
    (study.folder / name).write_text(text)
    return ["--each-row", name]


def submit(study, *options, code=0):
    return study.goctl("submit", *SMALL, *options, "--", "true", code=code).stderr


@pytest.mark.parametrize("padding", [0, 30_000])
def test_each_row_reads_and_writes_its_own_files(study, padding):
    rows = ["liver,run 1/{task}.fq", "lung,b.fq", *(f"s{n},b.fq" for n in range(70))]
    text = "sample,fq,note\n" + "".join(f"{row},{'x' * padding}\n" for row in rows)
    files = ["--input", "nas/raw/{row.fq}", "--output", f"n:nas/{padding}/{{row.sample}}.txt"]
    options = [*sheet(study, text, "s.csv"), "--array=0-1", *files]
    study.run(*options, "--wrap", 'cp "$fq" n')
    assert bool(study.site.job(study.last())["spec"].get("entries_upload")) == bool(padding)
    assert study.files(study.site.nas / str(padding)) == {"liver.txt": "A", "lung.txt": "B"}


def test_rows_name_objects(study):
    site = study.site
    site.admin("policy", "set", "--input-networks", "127.0.0.1")
    site.goctl("alice", "secret", "set", "s3", input=f"{ACCOUNT} region=lab")
    bucket = "s3+http://127.0.0.1:9000/bucket"
    with minio(site) as objects:
        assert put("bucket/raw/a%3Fb.fq", b"A")
        files = [f"--input={bucket}/raw/{{row.n}}?secret=s3:in"]
        files += [f"--output=in:{bucket}/out/{{row.sample}}?secret=s3"]
        study.run(*study.sheet("liver,a?b.fq"), *files, "--", "grep", "A", "in")
        assert (objects / "out/liver").exists()


@pytest.mark.parametrize(
    ("rows", "option", "cause"),
    [
        ("a,x b,../y", "--input=nas/raw/{row.n}", "task 1 (b): `../y` in the column n"),
        ("a,x b,", "--input=nas/raw/{row.n}", "optional: true"),
        ("a,cmd.sh/..", "--output=o:nas/{row.n}", "is not a relative path"),
        ("a,x b,x", "--output=o:nas/{row.n}", "task 0 also writes"),
        ("a,x/y b,x", "--output=o:nas/{row.n}", "task 0 also writes"),
        ("a,x b,x/y", "--output=o:nas/{row.n}", "task 0 also writes"),
        ("a,x", "--input=https://{row.n}.example.org/a", "cannot name the volume, the host"),
        ("a,x", "--input=https://example.org/a?b={row.n}", "cannot name the volume, the host"),
    ],
)
def test_bad_rows_are_refused_before_anything_runs(study, rows, option, cause):
    assert cause in submit(study, *study.sheet(rows), option, code=2)


def test_name_that_is_no_placeholder_is_refused(study):
    rows = study.sheet("a,x")
    assert "the value of that column is {row.n}" in submit(study, *rows, "--input=nas/{n}", code=2)
    assert "the columns are sample, n" in submit(study, *rows, "--input=nas/{row.m}", code=2)


def test_file_is_fetched_once_however_its_columns_spell_it(study):
    rows = sheet(study, "sample,ip,control\na,./b.fq,b.fq\n", "s.csv")
    inputs = ["--input=nas/raw/{row.ip}", "--input=nas/raw/{row.control}"]
    study.run(*rows, *inputs, "--wrap", 'test "$(cat "$ip" "$control")" = BB')


def test_task_takes_the_lanes_of_its_sample_also_after_a_correction(study):
    lanes = study.submit("--wait", *sheet(study, LANES, "l.csv"), "--wrap", "echo $n > n")
    samples = study.sheet("liver,0 lung,0")
    said = submit(study, *samples, "--results-of", f"{lanes}_{{task}}:n", code=2)
    assert "2 rows" in said and "{row.sample} in place of {task}" in said
    takes = ["--results-of", f"{lanes}_{{row.sample}}:n"]
    study.run(*samples, *takes, "--download", "all", "--wrap", "echo $(cat n/*) > all")
    pooled = study.last()
    assert study.files("all") == {"0_liver": "a c", "1_lung": "b"}

    study.goctl("rerun", f"{lanes}_1", *sheet(study, LANES.replace("b", "x"), "l.csv"), "--wait")
    assert "for lung are outdated" in study.goctl("show", pooled).stdout
    more = sheet(study, LANES.replace("b", "x") + "lung,2,y\n", "l.csv")
    said = study.goctl("rerun", "--changed", lanes, *more, "--with-consumers", "--download", "all")
    assert "runs 1 of 2 tasks; outdated: lung" in said.stderr
    assert study.files("all") == {"0_liver": "a c", "1_lung": "x y"}

    assert "are outdated" in submit(study, *samples, *takes, code=9)
    takes.append("--allow-outdated-results")
    assert "has `skin`" in submit(study, *study.sheet("skin,0"), *takes, code=2)
    assert "for `lung`" in submit(study, *study.sheet("liver,0"), *takes, code=2)
    study.goctl("share", lanes, "bob")
    hidden = [*study.sheet("liver,a"), "--results-of", f"{lanes}_{{row.n}}:n"]
    hidden += ["--allow-outdated-results", "--", "true"]
    said = study.site.run_goctl("bob", "submit", *hidden, code=9, cwd=study.folder).stderr
    assert "no column n that you can see" in said


def test_added_lane_adds_no_row_to_a_merge_that_had_equal_rows(study):
    rows = "sample,n\na,1\nb,1\n"
    lanes = study.submit(*sheet(study, rows, "l.csv"), "--wrap", "echo $n > n")
    takes = ["--results-of", f"{lanes}_{{row.sample}}:n", "--wrap", "echo $(cat n/*) > m"]
    study.run(*sheet(study, rows, "p.csv"), *takes)
    more = sheet(study, rows + "b,2\n", "l.csv")
    correct = ["rerun", "--changed", lanes, *more, "--with-consumers", "--download", "m"]
    assert "has this sheet too" in study.goctl(*correct, code=9).stderr
    study.goctl(*correct, "--accept")
    assert study.files("m") == {"0_a": "1", "1_b": "1 2"}


def test_merge_of_lanes_that_have_not_all_run_is_refused(study):
    lanes = study.submit(*sheet(study, LANES, "l.csv"), "--array=0-1", "--wrap", "echo $n > n")
    takes = [*study.sheet("liver,0 lung,0"), f"--results-of={lanes}_{{row.sample}}:n"]
    assert "runs only 2 of its 3 rows" in submit(study, *takes, code=2)
    submit(study, *takes, "--allow-missing-results")
    takes[-1] += ":{row.n}"
    assert "would be only text" in submit(study, *takes, code=2)


def test_correction_names_the_rows_and_files_that_it_leaves_out(study):
    lanes = sheet(study, LANES, "lanes.csv")
    first = study.submit(*lanes, "--input=nas/raw/b.fq", "--wait", "--", "touch", "n")
    samples = sheet(study, "sample\nliver\nlung\n", "samples.csv")
    study.run(*samples, f"--results-of={first}_{{row.sample}}:n", "--", "true")
    plan = ["rerun", "--changed", first, "--with-consumers", "--dry-run"]
    said = study.goctl(*plan).stderr
    assert "the rows stay as they were" in said
    sheet(study, LANES + "lung,2,d\n", "lanes.csv")
    assert "own sheet" not in study.goctl(*plan, *lanes).stderr
    sheet(study, LANES + "skin,1,d\n", "lanes.csv")
    assert "no task for `skin`" in study.goctl(*plan, *lanes, code=9).stderr


@pytest.mark.parametrize(
    ("script", "code"),
    [
        ("#!/bin/sh\n\n#SBATCH --array=1-3\ntrue\n", 1),
        ("#PBS -l nodes=4\ntrue\n", 1),
        ("cat > inner.sh <<END\n#GO --cpu 4\nEND\n", 0),
    ],
)
def test_python_refuses_options_at_the_top_of_a_script(site, tmp_path, script, code):
    (tmp_path / "job.sh").write_text(script)
    program = "cluster.submit(script_file='job.sh', cpu=1, memory_bytes=64 << 20)"
    done = Study(site, tmp_path).python(program, code=code)
    assert ("would be ignored" in done.stderr) == bool(code)
