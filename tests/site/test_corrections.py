"""A corrected study equals a fresh run, and results that are outdated say so."""

import json
import os
import random
import re
import shlex
import shutil

import pytest

from keeping import kept, small_site
from nodes import PASSWORD
from study import SMALL, Study

ALIGN = 'mkdir out; echo "$sample $n $Q $(cat index)" > out/n; [ $n != 0 ]'
CALL = 'mkdir call; echo "$(cat out/n) called $n" > call/n'
MERGE = "grep . call/*/n > table"
ROWS = "liver,1 lung,0 brain,3"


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


def finish(study, job):
    assert study.site.api("alice", "GET", f"/jobs/{job}/wait?timeout=60")["finished_at"]
    return job


def step(study, name, script, *options):
    return finish(study, study.submit("--name", name, *options, "--wrap", script))


def pipeline(study, rows, *options):
    sheet = [*study.sheet(rows), *options]
    index = step(study, "index", "echo hg19 > index")
    align = step(study, "align", ALIGN, *sheet, "-e", "Q=30", "--results-of", f"{index}:index")
    call = step(study, "call", CALL, *sheet, "--results-of", f"{align}_{{task}}:out")
    return index, align, call, step(study, "merge", MERGE, "--results-of", f"{call}:call")


def correct(study, job, rows, *options, code=0):
    sheet = study.sheet(rows)
    return study.goctl("rerun", "--changed", job, *sheet, "--with-consumers", *options, code=code)


def table(study, job):
    return study.goctl("files", "get", job, "work/table", "-").stdout


def ran(study, job):
    """The samples that have run in a job."""
    tasks = study.site.api("alice", "GET", f"/jobs/{job}/tasks")["items"]
    return {task["entry"] for task in tasks if task["attempt"].startswith(f"{job}_")}


def with_goctl(study, job, rows):
    return correct(study, job, rows, "-q").stdout.split()


def with_python(study, job, rows):
    study.sheet(rows)
    plan = f"cluster.job({job}).rerun(changed=True, sheet='s.csv', with_consumers=True)"
    return study.python(f"print(*{plan}.jobs)").stdout.split()


@pytest.mark.parametrize(
    ("client", "options"),
    [(with_goctl, []), (with_python, []), (with_goctl, ["--keep=.", "--keep-on=data/random"])],
)
def test_random_corrections_equal_a_fresh_run(study, client, options):
    seed = int(os.environ.get("SEED", random.randrange(10**6)))
    rng = random.Random(seed)
    rows = [f"s{number},{rng.randrange(4)}" for number in range(5)]
    _, align, _, _ = pipeline(study, " ".join(rows), *options)
    for round in range(3):
        done = {row for row in rows if not row.endswith(",0")}
        rng.shuffle(rows)
        rows[0] = f"new{round},{rng.randrange(4)}"
        rows[1] = f"{rows[1][:-1]}{rng.randrange(4)}"
        if round == 2:
            rows = [row.replace(",0", ",9") for row in rows]
        *arrays, merge = client(study, align, " ".join(rows))
        finish(study, merge)
        needed = {row.split(",")[0] for row in set(rows) - done}
        assert [ran(study, job) for job in arrays] == [needed, needed], f"SEED={seed}"
    assert table(study, merge) == table(study, pipeline(study, " ".join(rows))[3]), f"SEED={seed}"


def test_plan_is_shown_checked_and_submitted_whole(study):
    _, align, _, merge = pipeline(study, ROWS)
    rows = "skin,4 lung,2 liver,1"
    shown = correct(study, align, rows, "--dry-run").stdout
    assert "runs 2 of 3 tasks; added: skin; edited: lung; omitted: brain" in shown
    correct(study, align, rows, "--queue", "none", "--dry-run", code=3)
    study.site.run_goctl("bob", "rerun", "--changed", align, code=3)
    assert str(study.last()) == merge
    once = ["-q", "--idempotency-key", f"fix{align}", "--download", "table"]
    first = correct(study, align, rows, *once).stdout
    assert correct(study, align, rows, *once).stdout == first
    again = correct(study, align, rows, "-q", "--download", "table").stdout.split()
    assert again == first.split()[2:]
    assert "call/1_lung/n:lung 2 30 hg19 called 2" in (study.folder / "table").read_text()


def test_each_task_repeats_its_own_newest_request(study):
    index, align, _, _ = pipeline(study, "liver,1 lung,2 brain,3")
    (study.folder / "one.csv").write_text("sample,n,note\nlung,7,x\n")
    study.goctl("rerun", f"{align}_1", "--each-row", "one.csv", "--wait")
    study.goctl("rerun", f"{align}_2", "-e", "Q=5", "--wait")
    new = study.goctl("rerun", "-q", index, "--with-consumers", "--wait").stdout.split()
    assert len(new) == 4
    study.goctl("files", "get", new[1], "work/out")
    expected = ["brain 3 5 hg19", "liver 1 30 hg19", "lung 7 30 hg19"]
    assert sorted(study.files().values()) == expected
    assert all(line in table(study, new[3]) for line in expected)

    said = correct(study, new[1], "brain,3 liver,1 skin,4", "--wait").stderr
    assert "the results for brain stay those of the variables of job" in said
    *_, merge = correct(study, new[1], "brain,8 skin,4", "--wait", "-q").stdout.split()
    assert table(study, merge).splitlines() == [
        "call/0_brain/n:brain 8 5 hg19 called 8",
        "call/1_skin/n:skin 4 30 hg19 called 4",
    ]


def test_job_waits_fails_and_is_cancelled_with_its_part(study):
    first = step(study, "a", "echo $n $Q; sleep $n", *study.sheet("liver,0 lung,x"))
    study.goctl("rerun", f"{first}_1", "-e", "Q=5", "--wait", code=1)
    new = correct(study, first, "lung,y liver,0", "-q").stdout.strip()
    study.goctl("wait", new, code=1)
    assert study.goctl("logs", f"{new}_0").stdout == "y 5\n"
    new = int(correct(study, first, "lung,600 liver,0", "-q").stdout)
    assert f"afterany:{new + 1}" in study.site.job(new)["reason"]
    study.goctl("cancel", new)
    assert study.site.job(finish(study, new + 1))["state"] == "cancelled"
    new = correct(study, first, "lung,0 liver,0", "-q", "--wait").stdout.strip()
    assert study.goctl("logs", f"{new}_0").stdout == "0 5\n"


def test_consumers_get_the_corrected_folder_or_a_warning(study):
    design = study.folder / "design"
    design.write_text("control")
    first = step(
        study, "a", "mkdir out; touch out/n; [ $n != 0 ]", *study.sheet(ROWS), "--upload", "."
    )
    (study.folder / "later.sh").touch()
    step(study, "own", "true", *study.sheet(ROWS), "--results-of", f"{first}_{{task}}:out")
    step(study, "report", "cp design table", "--upload", ".", "--results-of", f"{first}:out")
    design.write_text("treated")
    rows = ROWS.replace(",0", ",2")
    options = ["--failed", first, *study.sheet(rows), "--upload", ".", "--with-consumers"]
    said = study.goctl("rerun", *options, "--wait").stderr
    assert f'"own" keeps the uncorrected sheet; use goctl rerun --changed {first}' in said
    assert '"report" keeps the uncorrected files' in said
    assert "reads the sheet as a file" in correct(study, first, rows, "--dry-run").stderr
    said = correct(study, first, rows, "--upload", ".", "--download", "table").stderr
    assert f"the results for liver, brain stay those of the files of job {first}" in said
    assert (study.folder / "table").read_text() == "treated"


def test_cancelled_and_replaced_consumers_stay_out(study):
    first = step(study, "a", "mkdir out; echo $n > out/n", *study.sheet(ROWS))
    takes = ["--results-of", f"{first}:out"]
    mistyped = step(study, "m", "cta out/*/n > table", *takes)
    cancelled = study.submit(*takes, "--hold", "--wrap", "true")
    assert "has not finished" in correct(study, first, ROWS, code=9).stderr
    study.goctl("cancel", cancelled)
    good = step(study, "m", "cat out/*/n > table", *takes)
    said = study.goctl("rerun", f"{first}_0", "--with-consumers", "--dry-run").stderr
    assert f"runs again although it was cancelled; --without {cancelled}" in said
    for value in "78":
        said = correct(study, first, f"liver,{value}", "--download", "table").stderr
        assert f'job {mistyped} "m" stays out' in said
        assert "stays out: it was cancelled" in said
        assert (study.folder / "table").read_text() == f"{value}\n"
    assert len(correct(study, first, "liver,9", "-q", "--without", good).stdout.split()) == 1


def test_outdated_results_say_so(study):
    _, align, call, merge = pipeline(study, "liver,1 lung,2")
    study.goctl("share", merge, "bob")
    study.goctl("rerun", f"{align}_1", *study.sheet("liver,1 lung,20"), "--wait")
    warning = f"the results of job {call} for lung are outdated"
    assert warning in study.goctl("show", call).stdout
    assert "outdated" not in study.goctl("show", f"{call}_0").stdout
    assert warning in study.goctl("files", "get", call, "work/call").stderr
    assert "outdated" in study.goctl("origin", "call/1_lung/n").stdout
    assert warning in study.run("--results-of", f"{call}:call", "--", "true").stderr
    assert "are outdated" in study.goctl("files", "get", merge, "work/table").stderr
    assert "are outdated" in study.goctl("files", "archive", merge).stderr
    assert "outdated" in study.site.goctl("bob", "show", merge)


def test_origin_and_exact_use_what_was_read(study):
    first = step(study, "a", "mkdir out; echo $GO_JOB_ID > out/n", "--array", "0-1")
    held = ["--hold", "--wrap", "mkdir got; cat $(find out -type f | sort) > got/n"]
    array = study.submit("--array", "0-1", "--results-of", f"{first}_{{task}}:out", *held)
    single = study.submit("--results-of", f"{first}:out", *held)
    repair = study.goctl("rerun", "-q", "--wait", f"{first}_0").stdout.strip()
    study.goctl("release", array, single)
    study.goctl("wait", array, single)
    assert "outdated" in study.goctl("files", "get", array, "work/got", "array").stderr
    assert "outdated" not in study.goctl("files", "get", single, "work/got", "single").stderr
    assert study.files("array")["0/n"] == first
    assert study.files("single")["n"] == f"{repair}\n{first}"
    assert "repaired by" not in study.goctl("origin", "array/0/n").stdout
    assert f"repaired by job {repair}" in study.goctl("origin", "single/n").stdout
    study.goctl("rerun", "--exact", "--wait", single)
    assert "has since repaired" in study.goctl("rerun", "--exact", array, code=9).stderr


def test_whole_rows_of_an_uploaded_sheet_are_compared(study):
    rows = [f"s{number},{'x' * 30_000}{number}" for number in range(80)]
    first = step(study, "a", "true", *study.sheet(" ".join(rows)))
    assert study.site.job(first)["request"]["entries_upload"]
    rows[7] += "x"
    new = correct(study, first, " ".join(reversed(rows)), "-q", "--wait").stdout.strip()
    assert ran(study, new) == {"s7"}


def test_inherited_results_are_downloaded_kept_and_shared(study):
    site = study.site
    study.download("liver,1 lung,2 brain,3 skin,4")
    first = study.last()
    shutil.rmtree(site.root / f"process1/attempts/{first}-3-1")
    said = correct(study, first, "skin,4 lung,5 liver,1", "--download", "out").stderr
    assert "edited: lung; without result: skin" in said
    new = study.last()
    expected = {"0_skin/n.txt": "skin 4", "1_lung/n.txt": "lung 5", "2_liver/n.txt": "liver 1"}
    assert study.files() == expected
    origin = json.loads(study.goctl("origin", "out/2_liver/n.txt", "-o", "json").stdout)
    assert origin["task"]["inherited_from"] == f"{first}_0"

    whole = study.goctl("submit", "-q", *SMALL, "--wait", *study.sheet("a,1 b,2"), "one.sh")
    whole = whole.stdout.strip()
    new = correct(study, whole, "c,3 a,1", "-q", "--keep", "out", "--wait").stdout.strip()
    assert kept(site, new)["state"] == "kept"
    assert "has inherited" in study.goctl("keep", "--remove", whole, code=9).stderr
    assert "are those of" in study.goctl("files", "rm", f"{new}_1", "work/out", code=9).stderr
    study.goctl("share", new, "bob")
    site.stop("process1")
    try:
        site.run_goctl("bob", "files", "get", new, "work/out", "bob", cwd=study.folder)
        assert study.files("bob") == {"0_c/n.txt": "c 3", "1_a/n.txt": "a 1"}
        assert site.goctl("bob", "files", "get", f"{whole}_1", "work/out/n.txt", "-") == "b 2"
    finally:
        site.start("process1")


def test_each_path_comes_from_the_branch_that_wrote_it(study):
    _, align, _, _ = pipeline(study, "liver,1 lung,2")
    step(study, "plot", "cat out/*/n > plot", "--results-of", f"{align}:out")
    correct(study, align, "liver,1 lung,5", "--download", "table", "--download", "plot")
    for name in ("table", "plot"):
        assert "lung 5" in (study.folder / name).read_text()


def test_array_without_a_sheet_gets_added_samples(study):
    first = step(study, "a", "echo $sample > n", *study.sheet("liver,1 lung,2"))
    second = step(study, "b", "cp n m", "--array", "0-1", "--results-of", f"{first}_{{task}}:n")
    step(study, "c", "cat m/* > table", "--results-of", f"{second}:m")
    correct(study, first, "liver,1 skin,3 lung,2", "--download", "table")
    assert (study.folder / "table").read_text().split() == ["liver", "skin", "lung"]


def test_emptied_folder_is_no_result(study):
    _, align, _, _ = pipeline(study, "liver,1 lung,2")
    study.goctl("files", "rm", f"{align}_1", "work/out/n")
    assert "without result: lung" in correct(study, align, "liver,1 lung,2", "--wait").stderr


def test_other_analysis_does_not_replace_a_failed_one(study):
    first = step(study, "a", "echo $n > n", *study.sheet("liver,0"))
    step(study, "stats", "grep -h 1 n/* > table", "--results-of", f"{first}:n")
    step(study, "plot", "true", "--results-of", f"{first}:n")
    correct(study, first, "liver,1", "--download", "table")
    assert (study.folder / "table").read_text() == "1\n"


def test_what_stays_uncorrected_is_named(study):
    (study.folder / "a.sh").write_text("cat data > n")
    (study.folder / "data").write_text("1")
    options = ["--upload", "data", "-e", "Q=1"]
    first = finish(study, study.submit(*study.sheet("liver,0"), *options, "a.sh"))
    step(study, "b", "true", "-e", "Q=1", "--results-of", f"{first}:n")
    rerun = study.goctl("rerun", "-q", first, "--wait").stdout.strip()
    (study.folder / "data").write_text("22")
    (study.folder / "a.sh").write_text("sort data > n")
    changes = ["--upload", "data", "-e", "Q=2", "--with-consumers", "--dry-run"]
    said = study.goctl("rerun", "--changed", first, *changes, "--without", rerun).stderr
    for text in (f"job {rerun} is a later", "a.sh has changed", "earlier Q", "the rows of job"):
        assert text in said


def test_other_sheet_with_the_same_name_stays(study):
    first = step(study, "normals", "echo $n > n", *study.sheet("a,1 b,2"))
    takes = ["--results-of", f"{first}:n"]
    step(study, "tumours", "echo $sample $n $(cat n/*) > t", *study.sheet("a,7 c,8"), *takes)
    said = correct(study, first, "a,1 b,3", "--download", "t").stderr
    assert '"tumours" has other rows of a sheet with this name, and keeps them' in said
    assert sorted(study.files("t").values()) == ["a 7 1 3", "c 8 1 3"]


def test_rerun_finds_the_consumers_that_a_correction_has_left(study):
    first = step(study, "a", "echo $Q > n", *study.sheet("liver,1"), "-e", "Q=1")
    step(study, "b", "cat n/* > table", "--results-of", f"{first}:n")
    changed = ["rerun", "-q", "--changed", first, "-e", "Q=2", "--with-consumers", "--wait"]
    new, _ = study.goctl(*changed).stdout.split()
    study.goctl("rerun", new, "--with-consumers", "--download", "table")
    assert (study.folder / "table").read_text() == "2\n"


def test_consumer_that_is_corrected_alone_names_its_old_sheet(study):
    _, align, call, _ = pipeline(study, "liver,1 lung,2")
    said = correct(study, align, "liver,1 lung,5", "--without", call, "--wait").stderr
    assert f"--changed {call} --each-row FILE would correct it" in said
    said = study.goctl("rerun", "-q", "--changed", call, "--dry-run").stderr
    assert '"call" keeps the uncorrected sheet' in said


def test_final_results_are_those_of_the_repair(study):
    first = step(study, "a", "echo $n > n", *study.sheet("liver,1"))
    merge = step(study, "b", "echo $Q > table; [ $Q ]", "--results-of", f"{first}:n")
    study.goctl("rerun", merge, "-e", "Q=whole", "--wait")
    assert table(study, with_goctl(study, first, "liver,1")[-1]) == "whole\n"
    said = study.goctl("rerun", "--changed", merge, "--mem", "70M").stderr
    assert "does not run again" in said


def test_script_can_wait_for_a_repaired_array(study):
    job = study.submit(*study.sheet("liver,1 lung,0"), "--wrap", "echo $n > n; [ $n$Q != 0 ]")
    study.goctl("wait", "--repaired", job, code=1)
    study.goctl("rerun", "--failed", job)
    study.goctl("wait", "--repaired", job, code=1)
    study.goctl("rerun", "--failed", job, "-e", "Q=1")
    study.goctl("wait", "--repaired", job)
    study.goctl("wait", job, code=1)
    assert "whole jobs" in study.goctl("wait", "--repaired", f"{job}_1", code=2).stderr
    unchanged = study.goctl("rerun", "-q", "--changed", job)
    assert unchanged.stdout == f"{job}\n" and f"wait --repaired {job}" in unchanged.stderr
    study.goctl("rerun", "-q", "--changed", "--wait", job)


def test_removal_of_a_path_warns_although_a_correction_keeps_another(study):
    keeps = ["--keep", "out", "--keep", "raw"]
    first = step(study, "a", "echo $n | tee out > raw", *study.sheet("liver,1"), *keeps)
    new = correct(study, first, "liver,1 lung,2", "-q", "--wait").stdout.strip()
    study.goctl("keep", "--remove", new, "raw")
    assert "may be the last copy" in study.goctl("keep", "--remove", first, "raw").stderr


def edit_unnoticed_by_time(path, text):
    """As on a laptop whose clock is behind."""
    path.write_text(text)
    os.utime(path, (0, 0))


def commands_in(messages):
    lines = [line for line in messages.splitlines() if "changed, " in line]
    return [line.partition("use goctl ")[2] for line in lines]


@pytest.mark.parametrize("way", ["copy", "upload", "batch", "python"])
def test_edited_script_of_any_step_is_named(study, way):
    def warnings():
        in_python = f"cluster.job({first}).rerun(changed=True, with_consumers=True)"
        with_options = study.goctl("rerun", "--changed", first, "--with-consumers")
        return [with_options.stderr, study.python(in_python).stderr]

    script = study.folder / "sum.sh"
    script.write_bytes(b"cat out/*/n.txt\r\n" if way == "copy" else b"cat out/*/n.txt\n")
    first = finish(study, study.submit(*study.sheet("a,1 b,2"), "one.sh"))
    taken = f"{first}:out"
    if way == "batch":
        job = {"script": "sum.sh", "results_of": [taken], "uploads": ["."]}
        (study.folder / "b.json").write_text(json.dumps({"jobs": [job]}))
        last = study.submit("--batch", "b.json")
    elif way == "python":
        options = f"script_file='sum.sh', results_of=['{taken}'], memory_bytes=1 << 26"
        last = study.python(f"print(cluster.submit({options}).id)").stdout.strip()
    else:
        upload = ["--upload", "."] if way == "upload" else []
        last = study.submit(*upload, "--results-of", taken, "sum.sh")
    finish(study, last)
    os.utime(script, (2**31, 2**31))
    assert not any("sum.sh" in said for said in warnings())
    edit_unnoticed_by_time(script, "sort out/*/n.txt")
    assert all(f"sum.sh has changed, and job {last}" in said for said in warnings())


@pytest.mark.parametrize("upload", [[], ["--upload", "."]])
def test_printed_commands_run_all_edited_scripts_with_the_corrected_sheet(study, upload):
    (study.folder / "sum.sh").write_text("cat out/*/n.txt > table")
    first = finish(study, study.submit(*upload, *study.sheet("a,1 b,2"), "one.sh"))
    finish(study, study.submit(*upload, f"--results-of={first}:out", "sum.sh"))
    edit_unnoticed_by_time(study.folder / "one.sh", "mkdir out; echo $sample=$n > out/n.txt")
    edit_unnoticed_by_time(study.folder / "sum.sh", "cat out/*/n.txt | sort -r > table")
    done = correct(study, first, "a,1 b,5", "-q", "--wait")
    for count in 2, 1:
        command, *others = commands_in(done.stderr)
        assert others == [""] * (count - 1), done.stderr
        done = study.goctl("rerun", "-q", "--wait", *command.replace("PATH", ".").split()[1:])
    assert commands_in(done.stderr) == []
    last = done.stdout.split()[-1]
    assert table(study, last) == "b=5\na=1\n"
    # A later step names an earlier one, whose digest has passed through these reruns.
    assert ".sh" not in study.goctl("rerun", "--changed", last).stderr
    edit_unnoticed_by_time(study.folder / "one.sh", "true")
    assert "one.sh has changed" in study.goctl("rerun", "--changed", last).stderr


def test_uploaded_script_of_an_older_client_cannot_be_compared(study):
    first = finish(study, study.submit("--upload", ".", *study.sheet("a,1"), "one.sh"))
    request = study.site.job(first)["request"]
    older = study.site.api("alice", "POST", "/jobs?script=one.sh", request)["id"]
    finish(study, older)
    assert "cannot compare with yours" in study.goctl("rerun", "--changed", older).stderr
    assert "one.sh" not in study.goctl("rerun", "--changed", first).stderr


def test_script_is_named_if_its_results_are_inherited_or_its_folder_is_another(study):
    first = finish(study, study.submit("--upload", ".", *study.sheet("a,1"), "one.sh"))
    edit_unnoticed_by_time(study.folder / "one.sh", "true")
    done = study.goctl("rerun", "--changed", first, "--upload", ".", "--wait")
    assert "one.sh has changed" in done.stderr and "keeps earlier results" in done.stderr
    (study.folder / "other").mkdir()
    other = Study(study.site, study.folder / "other")
    (other.folder / "one.sh").write_text("ls out")
    last = finish(study, other.submit(f"--results-of={study.last()}:out", "one.sh"))
    edit_unnoticed_by_time(other.folder / "one.sh", "false")
    said = other.goctl("rerun", "--changed", last, "--dry-run").stderr
    assert f'job {last} "one" keeps its own copy of one.sh, which the cluster cannot' in said
    (other.folder / "one.sh").unlink()
    assert "edits of one.sh do not count" in other.goctl("rerun", "--changed", last).stderr


def test_correction_does_not_return_to_the_results_before_a_rerun(study):
    script = study.folder / "count.sh"
    script.write_text('mkdir call; echo "old $n" > call/n')
    first = finish(study, study.submit(*study.sheet("a,1"), "count.sh"))
    step(study, "merge", MERGE, "--results-of", f"{first}:call")
    script.write_text('mkdir call; echo "new $n" > call/n')
    said = correct(study, first, "a,1", "count.sh", code=9).stderr
    assert "no task would run with the new script" in said
    whole = study.goctl("rerun", "-q", "--wait", "--with-consumers", first, "count.sh")
    rerun = whole.stdout.split()[0]

    def values(job, *options):
        merge = correct(study, job, "a,1 b,2", "-q", "--wait", *options).stdout.split()[-1]
        return [line.split(":")[-1] for line in table(study, merge).splitlines()]

    assert f"name job {rerun} in place" in correct(study, first, "a,1 b,2", code=9).stderr
    assert values(first, "--without", rerun) == ["old 1", "old 2"]
    assert values(first) == ["old 1", "old 2"]
    assert values(rerun) == ["new 1", "new 2"]
    correct(study, first, "a,1 b,2", code=9)


def counted_study(study):
    """Two samples and their merge. The script is edited afterwards."""
    script = study.folder / "count.sh"
    script.write_text('mkdir call; echo "old $n" > call/n')
    first = finish(study, study.submit(*study.sheet("a,1 b,2"), "count.sh"))
    step(study, "merge", MERGE, "--results-of", f"{first}:call")
    script.write_text('mkdir call; echo "new $n" > call/n')
    return first


def merged_values(study, done):
    return [line.split(":")[-1] for line in table(study, done.stdout.split()[-1]).splitlines()]


def test_whole_rerun_does_not_return_to_the_sheet_before_a_correction(study):
    first = counted_study(study)
    assert "to remove rows" in correct(study, first, "a,1", "count.sh", code=9).stderr
    whole = ["rerun", "-q", "--with-consumers"]
    runs = [first, study.goctl(*whole, "--wait", first).stdout.split()[0]]
    corrected = correct(study, runs[-1], "a,1", "-q", "--wait").stdout.split()[0]
    for job in runs:
        assert f"name job {corrected} in" in study.goctl(*whole, job, "count.sh", code=9).stderr
    done = study.goctl(*whole, "--wait", corrected, "count.sh")
    assert merged_values(study, done) == ["new 1"]
    newest = done.stdout.split()[0]
    assert f"name job {newest} in" in study.goctl(*whole, first, code=9).stderr
    done = study.goctl(*whole, "--wait", first, "--without", newest)
    assert merged_values(study, done) == ["old 1", "old 2"]
    assert f"lacks the newer rows of job {corrected}" in done.stderr
    assert f"lacks the newer script of job {newest}" in done.stderr
    assert f"name job {newest} in" in study.goctl(*whole, first, code=9).stderr


def test_rerun_of_an_earlier_run_names_what_it_lacks(study):
    def lacking(*args):
        done = study.goctl("rerun", "-q", "--wait", *args)
        return re.findall(r"lacks the newer (.*?) of job (\d+)", done.stderr), done.stdout.split()

    first = counted_study(study)
    merge = study.last()
    _, (second, later_merge) = lacking("--with-consumers", first, "count.sh")
    for _ in range(12):
        assert lacking(merge)[0] == [("inputs", later_merge)]
    assert lacking(later_merge)[0] == []
    said, (third,) = lacking(*study.sheet("a,1 b,5"), "-e", "V=2", second)
    assert said == []
    for options in ["--with-consumers"], ["-e", "X=1"]:
        assert lacking(*options, first, "count.sh")[0] == [("rows and variable V", third)]
    assert lacking("-e", "X=1", third)[0] == []
    said = study.python(f"cluster.job({first}).rerun()").stderr
    assert f"lacks the newer script of job {second}" in said
    assert f"lacks the newer rows and variable V of job {third}" in said
    said = study.goctl("rerun", first, "count.sh", "--with-consumers").stderr
    assert "--with-consumers follows count.sh" in said


@pytest.mark.parametrize("has_rows", [False, True])
def test_consumers_that_stay_with_an_earlier_run_are_named(study, has_rows):
    (study.folder / "count.sh").write_text('mkdir out; echo "$V $n" > out/n')
    sheet = study.sheet("a,1 b,2")
    job = finish(study, study.submit(*sheet, "-e", "V=0", "count.sh"))
    job = study.goctl("rerun", "-q", "--wait", job, "-e", "V=1").stdout.strip()
    taken = f"{job}:out:call"
    if has_rows:
        copy = step(study, "copy", "mv out call", *sheet, "--results-of", f"{job}_{{task}}:out")
        taken = f"{copy}:call"
    step(study, "merge", MERGE, "--results-of", taken)
    (study.folder / "count.sh").write_text("mkdir out; echo $V $n > out/n")
    job = study.goctl("rerun", "-q", "--wait", "-e", "V=2", job, "count.sh").stdout.strip()
    step(study, "peek", "true", "--results-of", f"{job}:out")
    said = correct(study, job, "b,3 c,4", "-q", "--wait").stderr
    (command,) = re.findall("to give it the new ones, use goctl (.*)", said)
    done = study.goctl(*shlex.split(command.replace("FILE", "s.csv")), "-q", "--wait")
    assert "count.sh has changed" not in done.stderr
    assert merged_values(study, done) == ["2 3", "2 4"]
    done = correct(study, job, "b,3 c,5", "-q", "--wait")
    assert "another run" not in done.stderr
    merge = next(one for one in done.stdout.split() if name_of(study, one) == "merge")
    assert table(study, merge) == "call/0_b/n:2 3\ncall/1_c/n:2 5\n"


@pytest.mark.parametrize("is_corrected", [False, True])
def test_rerun_reaches_the_report_of_a_merge_that_has_run_again(study, is_corrected):
    script = 'mkdir call; echo "$V $n" > call/n'
    count = step(study, "count", script, *study.sheet("a,1 b,2"), "-e", "V=0")
    merge = step(study, "merge", MERGE, "--results-of", f"{count}:call")
    step(study, "report", "cp table report", "--results-of", f"{merge}:table")
    if is_corrected:
        count = correct(study, count, "a,1 b,2 c,3", "-q", "--wait").stdout.split()[0]
    study.goctl("rerun", "--wait", merge)
    for value in 8, 9:
        done = study.goctl("rerun", "-q", "--wait", "--with-consumers", "-e", f"V={value}", count)
        jobs = done.stdout.split()
        assert [name_of(study, job) for job in jobs] == ["count", "merge", "report"]
        report = study.goctl("files", "get", jobs[-1], "work/report", "-").stdout
        rows = ["0_a", "1_b", "2_c"] if is_corrected else ["0_a", "1_b"]
        assert report.splitlines() == [f"call/{row}/n:{value} {n}" for n, row in enumerate(rows, 1)]
        count = jobs[0]


def test_repair_does_not_mix_the_results_of_two_runs_of_a_consumer(study):
    sheet = study.sheet("a,1 b,2")
    first = step(study, "first", 'mkdir out; echo $n > out/n; [ "$OK$n" != 2 ]', *sheet)
    script = 'mkdir call; echo "$V $(cat out/n)" > call/n; [ $V != 0 ] || [ $n = 1 ]'
    call = step(study, "call", script, *sheet, "-e", "V=0", f"--results-of={first}_{{task}}:out")
    taken = [f"--results-of={call}_{{task}}:call", f"--dependency=aftercorr:{call}"]
    copy = step(study, "copy", "mv call old; cp -r old call", *sheet, *taken)
    step(study, "merge", MERGE, "--results-of", f"{copy}:call")
    finish(study, study.goctl("rerun", "-q", "-e", "V=1", call).stdout.strip())
    done = study.goctl("rerun", "-q", "--wait", "--failed", "--with-consumers", "-e", "OK=y", first)
    assert merged_values(study, done) == ["1 1", "1 2"]


def test_exact_rerun_of_one_task_does_not_replace_its_array(study):
    sheet = study.sheet("a,1 b,2")
    first = step(study, "first", "mkdir out; echo $n > out/n", *sheet)
    call = step(study, "call", "cp -r out call", *sheet, f"--results-of={first}_{{task}}:out")
    step(study, "merge", MERGE, "--results-of", f"{call}:call")
    study.goctl("rerun", "--wait", f"{call}_1")
    study.goctl("rerun", "--wait", "--exact", f"{call}_0")
    study.goctl("rerun", "--changed", call, "--dry-run")
    done = correct(study, first, "a,1 b,3", "-q", "--wait")
    assert merged_values(study, done) == ["1", "3"]
    assert f"repeats only some tasks of job {call}" in done.stderr
    done = study.goctl("rerun", "-q", "--wait", "--with-consumers", done.stdout.split()[0])
    assert merged_values(study, done) == ["1", "3"]
    assert f"repeats only some tasks of job {call}" in done.stderr


@pytest.mark.parametrize("options", [[], ["--with-consumers"]])
def test_two_runs_of_a_consumer_stay_if_a_later_step_takes_both(study, options):
    first = step(study, "first", "mkdir out; echo $n > out/n", *study.sheet("a,1"))
    script = 'echo "run:$V $(cat out/*/n)" > part'
    old = step(study, "sum", script, "-e", "V=old", f"--results-of={first}:out")
    copy = step(study, "copy", "cp part copied", f"--results-of={old}:part")
    new = study.goctl("rerun", "-q", "--wait", "-e", "V=new", *options, old).stdout.split()[0]
    taken = [f"--results-of={copy}:copied", f"--results-of={new}:part"]
    step(study, "compare", "cat copied part > table", *taken)
    repeat = ["rerun", "-q", "--wait", "--with-consumers"]
    for value in 2, 3:
        done = study.goctl(*repeat, *study.sheet(f"a,{value}"), f"{first}_0")
        assert len(done.stdout.split()) == 5 + len(options)
        assert merged_values(study, done) == [f"old {value}", f"new {value}"]
    done = correct(study, first, "a,4", "-q", "--wait")
    (compare,) = [job for job in done.stdout.split() if name_of(study, job) == "compare"]
    assert table(study, compare) == "run:old 4\nrun:new 4\n"


def test_runs_that_continue_from_each_other_are_all_repeated(study):
    first = step(study, "first", "echo $V > table", "-e", "V=old")
    job = step(study, "train", "echo round >> table", f"--results-of={first}:table")
    for _ in range(2):
        job = study.goctl("rerun", "-q", "--wait", f"--results-of={job}:table", job).stdout.strip()
    done = study.goctl("rerun", "-q", "--wait", "--with-consumers", "-e", "V=new", first)
    assert merged_values(study, done) == ["new", "round", "round", "round"]


def reported_merge(study):
    """A first step, a merge with the variable M, and a step that copies its table."""
    first = step(study, "first", "mkdir out; echo $n > out/n", *study.sheet("a,1"))
    script = "echo $M $(cat out/*/n) > part"
    merge = step(study, "merge", script, "-e", "M=0", f"--results-of={first}:out")
    step(study, "report", "cp part table", f"--results-of={merge}:part")
    return first, merge


@pytest.mark.parametrize("version", [0, 1])
def test_rerun_of_a_corrected_consumer_does_not_undo_the_correction(study, version):
    first, merge = reported_merge(study)
    repeat = ["rerun", "-q", "--wait", "--with-consumers"]
    versions = [merge]
    for value in 1, 2:
        done = study.goctl(*repeat, "--changed", merge, "-e", f"M={value}")
        versions.append(done.stdout.split()[0])
    study.goctl("rerun", "--wait", "--exact", versions[version])
    done = study.goctl(*repeat, *study.sheet("a,5"), f"{first}_0")
    assert f"it lacks the corrections of job {versions[2]}" in done.stderr
    assert merged_values(study, done) == ["2 5"]
    done = correct(study, first, "a,6", "-q", "--wait")
    assert merged_values(study, done) == ["2 6"]
    assert "lacks the corrections" in done.stderr and "would correct it" not in done.stderr


@pytest.mark.parametrize("options", [[], ["--with-consumers"]])
def test_rerun_of_a_consumer_can_be_left_out(study, options):
    first, merge = reported_merge(study)
    rerun = study.goctl("rerun", "-q", "--wait", "-e", "M=1", *options, merge).stdout.split()[0]
    repeat = ["rerun", "-q", "--wait", "--with-consumers", first]
    assert merged_values(study, study.goctl(*repeat, "--without", rerun)) == ["0 1"]
    done = study.goctl(*repeat)
    assert merged_values(study, done) == ["1 1"]
    assert f"job {rerun}, takes its place, and differs in its variable M" in done.stderr


@pytest.mark.parametrize("options", [[], ["--with-consumers"]])
def test_correction_passes_over_a_cancelled_rerun(study, options):
    first, merge = reported_merge(study)
    jobs = study.goctl("rerun", "-q", "--hold", "-e", "M=1", *options, merge).stdout.split()
    study.goctl("cancel", jobs[0])
    finish(study, jobs[-1])
    assert merged_values(study, correct(study, first, "a,2", "-q", "--wait")) == ["0 2"]


def test_rerun_that_has_waited_for_the_report_runs_before_it(study):
    first, merge = reported_merge(study)
    study.goctl("rerun", "--wait", f"--dependency=afterok:{study.last()}", merge)
    done = study.goctl("rerun", "-q", "--wait", "--with-consumers", *study.sheet("a,2"), first)
    assert merged_values(study, done) == ["0 2"]


@pytest.mark.parametrize("awaited", ["report", "publish"])
def test_step_after_the_report_stays_after_it_if_a_rerun_has_waited(study, awaited):
    first, merge = reported_merge(study)
    jobs = {"report": study.last()}
    after = f"--dependency=afterok:{jobs['report']}"
    jobs["publish"] = step(study, "publish", "true", f"--results-of={first}:out", after)
    study.goctl("rerun", "--wait", f"--dependency=afterok:{jobs[awaited]}", merge)
    new = study.goctl("rerun", "-q", "--wait", "--with-consumers", first).stdout.split()
    assert [name_of(study, job) for job in new] == ["first", "merge", "report", "publish"]
    assert f"afterok:{new[2]}" in study.site.job(new[3])["request"]["dependency"]


def is_outdated(study, job):
    done = study.goctl("show", job)
    return "are outdated" in done.stdout + done.stderr


def study_by_rows(study, tasks):
    """A first step, a step that takes these tasks of it for each row, and a merge."""
    sheet = study.sheet("a,1 b,2")
    first = step(study, "first", "mkdir out; echo $n > out/n", *sheet)
    taken = f"--results-of={first}_{tasks}:out"
    pool = step(study, "pool", "find out -type f | xargs cat > part", *sheet, taken)
    merge = step(study, "merge", "cat part/* > table", f"--results-of={pool}:part")
    return first, pool, merge


@pytest.mark.parametrize("tasks", ["{task}", "{row.sample}"])
@pytest.mark.parametrize("name", ["s.csv", "new.csv"])
def test_step_is_outdated_for_as_long_as_it_lacks_an_added_row(study, tasks, name):
    first, pool, merge = study_by_rows(study, tasks)
    repeat = ["rerun", "-q", "--wait", "--changed"]
    study.goctl(*repeat, first, *study.sheet("a,1 b,2 c,3", name))
    assert is_outdated(study, pool) and is_outdated(study, merge)
    # No result is inherited, so only the history of the first step leads to the old sheet.
    sheet = study.sheet("a,4 b,5 c,6", name)
    study.goctl(*repeat, first, *sheet)
    pool, merge = study.goctl(*repeat, pool, "--with-consumers").stdout.split()
    assert table(study, merge).split() == ["4", "5"]
    assert is_outdated(study, pool) and is_outdated(study, merge)
    pool, merge = study.goctl(*repeat, pool, *sheet, "--with-consumers").stdout.split()
    assert table(study, merge).split() == ["4", "5", "6"]
    assert not is_outdated(study, pool) and not is_outdated(study, merge)


def follow_hint(study, job, file):
    """Runs the command that the warning of a job names, and returns the last new job."""
    done = study.goctl("show", job)
    command = re.search("use goctl (rerun .* --with-consumers)", done.stdout + done.stderr)[1]
    arguments = command.replace("FILE", file).split()
    return study.goctl(*arguments, "-q", "--wait").stdout.split()[-1]


@pytest.mark.parametrize("tasks", ["{task}", "{row.sample}"])
@pytest.mark.parametrize("between", ["nothing", "step", "study"])
def test_hint_adds_the_row_that_a_step_lacks(study, tasks, between):
    first, pool, merge = study_by_rows(study, tasks)
    repeat = ["rerun", "-q", "--wait"]
    sheet = study.sheet("a,1 b,5 c,3", "new.csv")
    first = study.goctl(*repeat, "--changed", first, *sheet).stdout.strip()
    if between == "step":
        merge = study.goctl(*repeat, "--changed", pool, "--with-consumers").stdout.split()[-1]
    if between == "study":
        done = study.goctl(*repeat, first, "--with-consumers")
        assert f"--changed {first} " not in done.stderr
        merge = done.stdout.split()[-1]
    merge = follow_hint(study, merge, "new.csv")
    assert table(study, merge).split() == ["1", "5", "3"]
    assert not is_outdated(study, merge)


# The options for a file, and its text with two samples and with three.
FORMATS = {
    "lines": (["--each-line", "names"], "a\nb\n", "a\nb\nc\n"),
    "json": (["--from-json", "names"], '["a", "b"]', '["a", "b", "c"]'),
    "no header": (["--each-row", "names", "--header-row", "0"], "a\nb\n", "a\nb\nc\n"),
    "comments": (
        ["--each-row", "names", "--sheet-keep", "comments"],
        "sample\n#a\nb\n",
        "sample\n#a\nb\nc\n",
    ),
}


@pytest.mark.parametrize("name", FORMATS)
def test_hint_reads_the_file_as_the_job_has(study, name):
    options, before, after = FORMATS[name]
    (study.folder / "names").write_text(before)
    first = step(study, "first", "echo $GO_ENTRY > out", *options)
    pool = step(study, "pool", "cp out part", *options, f"--results-of={first}_{{task}}:out")
    step(study, "merge", "cat part/* > table", f"--results-of={pool}:part")
    (study.folder / "names").write_text(after)
    repeat = ["rerun", "-q", "--wait", "--with-consumers"]
    first = study.goctl("rerun", "-q", "--wait", "--changed", first, *options).stdout.strip()
    merge = study.goctl(*repeat, first).stdout.split()[-1]
    values = table(study, follow_hint(study, merge, "names"))
    assert values.replace("#", "").split() == ["a", "b", "c"]


@pytest.mark.parametrize("name", FORMATS)
@pytest.mark.parametrize("is_directive", [False, True])
def test_correction_that_would_lose_a_sample_by_its_options_is_refused(study, name, is_directive):
    options, before, after = FORMATS[name]
    (study.folder / "names").write_text(before)
    (study.folder / "job.sh").write_text(f"#!/bin/sh\n#GO {' '.join(options)}\n")
    program = ["job.sh"] if is_directive else [*options, "--wrap", "true"]
    first = finish(study, study.submit(*program))
    (study.folder / "names").write_text(after)
    wrong = "--each-line" if name == "json" else "--each-row"
    # A list is refused in another format before it is compared with the job.
    code = 9 if name == "comments" else 2
    done = study.goctl("rerun", "-q", "--changed", first, wrong, "names", code=code)
    same = f"use {' '.join(options).replace('names', 'FILE')};"
    remedy = {"comments": same, "json": "use --from-json"}.get(name, "--header-row 0")
    assert remedy in done.stderr
    assert study.last() == int(first)
    new = study.goctl("rerun", "-q", "--wait", "--changed", first, *options).stdout.strip()
    assert ran(study, new) == {"c"}
    study.goctl("rerun", "--changed", first, wrong, "names", code=code)


def test_python_takes_a_first_row_for_the_header_if_the_job_uses_it(study):
    (study.folder / "colours").write_text("colour\nred\nblue\n")
    submit = "print(cluster.submit(script='echo {}', sheet='colours'))"
    assert "--header-row 0" in study.python(submit.format("x"), code=1).stderr
    job = study.python(submit.format("$colour")).stdout.strip()
    assert ran(study, finish(study, job)) == {"red", "blue"}


def test_python_records_and_compares_how_a_sheet_is_read(study):
    (study.folder / "names").write_text("a\nb\n")
    sheet = "sheet='names', sheet_options={'header_row': 0}"
    first = study.python(f"print(cluster.submit(argv=['true'], {sheet}))").stdout.strip()
    finish(study, first)
    (study.folder / "names").write_text("a\nb\nc\n")
    refused = study.python(f"cluster.job({first}).rerun(changed=True, sheet='names')", code=1)
    assert "--header-row 0" in refused.stderr
    new = study.python(f"print(*cluster.job({first}).rerun(changed=True, {sheet}).jobs)")
    assert ran(study, finish(study, new.stdout.strip())) == {"c"}


def test_correction_can_state_another_way_to_read_its_file(study):
    (study.folder / "names").write_text("sample,n\n#a,1\nb,2\n")
    first = step(study, "first", "true", "--each-row", "names", "--sheet-keep", "comments")
    repeat = ["rerun", "--wait", "--changed", first, "--each-row", "names"]
    assert "omitted: #a" in study.goctl(*repeat, "--sheet-keep", "none").stderr
    (study.folder / "names").write_text("sample\nb\n")
    assert "its tasks run without $n" in study.goctl(*repeat, "-q").stderr


@pytest.mark.parametrize("options", [[], ["--with-consumers"]])
def test_rerun_warns_if_it_reads_its_file_in_another_way(study, options):
    sheet = study.sheet("a,1 b,2")
    first = step(study, "first", "true", *sheet, "--sheet-keep", "stored-values")
    done = study.goctl("rerun", "-q", "--wait", first, *sheet, *options)
    assert "the new file is read without --sheet-keep" in done.stderr
    assert "--sheet-keep" not in study.goctl("rerun", "-q", "--wait", first, *options).stderr


def correct_in_one_or_two_steps(study, job, sheet, is_named):
    """Unless `is_named`, the command that reaches the consumers does not name the sheet."""
    repeat = ["rerun", "-q", "--wait", "--changed", job]
    if is_named:
        return study.goctl(*repeat, *sheet, "--with-consumers")
    study.goctl(*repeat, *sheet)
    return study.goctl(*repeat, "--with-consumers")


@pytest.mark.parametrize("is_named", [False, True])
def test_consumer_that_reads_the_file_with_other_options_keeps_its_rows(study, is_named):
    sheet = study.sheet("a,1 b,2")
    first = step(study, "first", "touch out", *sheet)
    own = [*sheet, "--sheet-keep", "comments"]
    pool = step(study, "pool", "echo $n > part", *own, f"--results-of={first}_{{task}}:out")
    step(study, "merge", "cat part/* > table", f"--results-of={pool}:part")
    study.sheet("a,1 b,5")
    assert (
        "uncorrected sheet"
        in study.goctl("rerun", f"{first}_1", *sheet, "--with-consumers", "--dry-run").stderr
    )
    done = correct_in_one_or_two_steps(study, first, sheet, is_named)
    assert f"--changed {pool} --each-row FILE --sheet-keep comments" in done.stderr
    assert table(study, done.stdout.split()[-1]).split() == ["1", "2"]


def test_consumer_with_other_rows_and_options_is_named_after_an_earlier_correction(study):
    sheet = study.sheet("a,1 #b,2")
    first = step(study, "first", "touch out", *sheet)
    step(study, "pool", "true", *sheet, "--sheet-keep=comments", f"--results-of={first}:out")
    done = correct_in_one_or_two_steps(study, first, study.sheet("a,3 #b,4"), is_named=False)
    assert "reads its sheet with other options" in done.stderr


def test_format_stays_with_the_rows_that_it_has_read(study):
    def recorded(job):
        return study.site.api("alice", "GET", f"/jobs/{job}")["lineage"].get("sheet_format")

    first, _, _ = study_by_rows(study, "{task}")
    repeat = ["rerun", "-q", "--wait"]
    sheet = [*study.sheet("a,1 b,2 #c,3"), "--sheet-keep", "comments"]
    first = study.goctl(*repeat, "--changed", first, *sheet).stdout.strip()
    pool, _ = study.goctl(*repeat, "--changed", first, "--with-consumers").stdout.split()
    expected = {"kind": "table", "keep": "comments"}
    assert recorded(pool) == expected
    for options in [], ["--with-consumers"]:
        assert recorded(study.goctl(*repeat, pool, *options).stdout.split()[0]) == expected
    rows = "rows=[{'sample': 'a', 'n': '4'}]"
    new = study.python(f"print(*cluster.job({first}).rerun(changed=True, {rows}).jobs)")
    assert recorded(new.stdout.strip()) is None
    study.goctl("keep", finish(study, first), "out")
    study.goctl("share", first, "bob")
    assert "sheet_format" not in study.site.api("bob", "GET", f"/jobs/{first}")["lineage"]


def test_header_that_is_read_as_a_row_is_named(study):
    options = [*study.sheet("a,1"), "--header-row", "0"]
    done = study.goctl("submit", "-q", "--dry-run", *options, "--", "true", code=2)
    assert "looks like a header" in done.stderr


def test_consumer_with_equal_rows_from_another_file_is_named(study):
    first = step(study, "first", "touch out", *study.sheet("a,1"))
    step(study, "pool", "true", *study.sheet("a,1", "own.csv"), f"--results-of={first}:out")
    assert "same rows from another file" in correct(study, first, "a,2", "--dry-run").stderr


def selecting_study(study, first, indices):
    """Adds a step with these rows of `s.csv`, and a merge."""
    taken = f"--results-of={first}_{{task}}:out"
    pool = step(study, "pool", "cp out part", "--each-row", "s.csv", f"--array={indices}", taken)
    step(study, "merge", "cat part/* > table", f"--results-of={pool}:part")


@pytest.mark.parametrize("is_named", [False, True])
@pytest.mark.parametrize(
    ("rows", "values"),
    [("c,3 a,1 d,4 b,5", "1 5"), ("a,1 renamed,5 c,3", "1 5"), ("a,1 c,3", "1")],
)
def test_consumer_keeps_its_selection_of_a_corrected_sheet(study, is_named, rows, values):
    first = step(study, "first", "echo $n > out", *study.sheet("a,1 b,2 c,3"))
    selecting_study(study, first, "0-1")
    done = correct_in_one_or_two_steps(study, first, study.sheet(rows), is_named)
    assert "keeps its selection" in done.stderr
    assert ("loses b from its selection" in done.stderr) == (values == "1")
    assert table(study, done.stdout.split()[-1]).split() == values.split()


def test_selection_follows_its_lane_and_cannot_become_empty(study):
    first = step(study, "first", "echo $n > out", *study.sheet("a,1 a,2 b,3"))
    selecting_study(study, first, "0")
    assert "lacks all rows" in correct(study, first, "b,3", code=9).stderr
    done = correct(study, first, "a,2 a,7 b,3", "-q", "--wait")
    assert table(study, done.stdout.split()[-1]).split() == ["7"]


@pytest.mark.parametrize(("takes_pilot", "values"), [(True, "1 5 3"), (False, "1 5")])
def test_selection_grows_only_with_the_pilot_that_it_has_taken(study, takes_pilot, values):
    sheet = study.sheet("a,1 b,2 c,3")
    first = pilot = step(study, "first", "echo $n > out", *sheet, "--array=0-1")
    if not takes_pilot:
        first = study.goctl("rerun", "-q", "--wait", "--changed", pilot, *sheet).stdout.strip()
    selecting_study(study, first, "0-1")
    done = correct(study, pilot, "a,1 b,5 c,3", "-q", "--wait")
    assert table(study, done.stdout.split()[-1]).split() == values.split()


def test_step_stays_outdated_if_its_producer_gets_a_sample_back(study):
    first, pool, _ = study_by_rows(study, "{task}")
    repeat = ["rerun", "-q", "--wait", "--changed"]
    study.goctl(*repeat, first, *study.sheet("a,1 c,3", "all.csv"))
    pool = study.goctl(*repeat, pool, *study.sheet("a,1")).stdout.strip()
    study.goctl(*repeat, first, *study.sheet("a,1 b,2 c,3", "all.csv"))
    assert is_outdated(study, pool)


def test_new_selection_is_not_doubted_for_old_runs_of_its_producer(study):
    first = step(study, "first", "touch out", *study.sheet("a,1"))
    for _ in range(51):
        first = study.goctl("rerun", "-q", "--wait", first).stdout.strip()
    first = correct(study, first, "a,1 b,2", "-q", "--wait").stdout.strip()
    pilot = step(study, "pilot", "true", *study.sheet("a,1"), f"--results-of={first}_{{task}}:out")
    assert study.site.api("alice", "GET", f"/jobs/{pilot}/provenance")["warnings"] == []


def test_step_that_gets_only_some_added_rows_stays_outdated(study):
    first, pool, _ = study_by_rows(study, "{task}")
    repeat = ["rerun", "-q", "--wait", "--changed"]
    study.goctl(*repeat, first, *study.sheet("a,1 b,2 c,3 d,4", "all.csv"))
    done = study.goctl(*repeat, pool, *study.sheet("a,1 b,2 c,3"), "--with-consumers")
    assert f'job {pool} "pool" still lacks samples' in done.stderr
    pool, merge = done.stdout.split()
    assert is_outdated(study, merge)
    assert "--changed NEW_JOB --each-row" in study.goctl("rerun", "--dry-run", pool).stderr
    whole = study.goctl(*repeat, pool, "--each-row", "all.csv", "--dry-run")
    assert "lacks" not in whole.stderr
    assert table(study, follow_hint(study, merge, "all.csv")).split() == ["1", "2", "3", "4"]


@pytest.mark.parametrize("tasks", ["{task}", "{row.sample}"])
@pytest.mark.parametrize("rows", ["a,1 renamed,2", "a,1"])
def test_step_stays_outdated_if_it_drops_what_its_producer_has_dropped(study, tasks, rows):
    first, pool, _ = study_by_rows(study, tasks)
    repeat = ["rerun", "-q", "--wait", "--changed"]
    study.goctl(*repeat, first, *study.sheet(f"{rows} c,3", "all.csv"))
    done = study.goctl(*repeat, pool, *study.sheet(rows), "--with-consumers")
    merge = follow_hint(study, done.stdout.split()[-1], "all.csv")
    assert table(study, merge).split()[-1] == "3"
    assert not is_outdated(study, merge)


def test_json_array_that_is_read_as_lines_names_the_other_option(study):
    (study.folder / "names").write_text('["a", "b"]')
    done = study.goctl("submit", "--dry-run", "--each-line", "names", "--", "true", code=2)
    assert "this is a JSON array" in done.stderr and "use --from-json" in done.stderr


def lanes(study, rows):
    (study.folder / "lanes.csv").write_text("n,sample\n" + rows.replace(" ", "\n"))
    return ["--each-row", "lanes.csv"]


def study_by_lanes(study, first_options, pool_options):
    first = step(study, "first", "mkdir out; echo $n > out/n", *first_options)
    taken = f"--results-of={first}_{{row.sample}}:out"
    pool = step(study, "pool", "cat out/*/n > part", *pool_options, taken)
    return first, pool, step(study, "merge", "cat part/* > table", f"--results-of={pool}:part")


def test_pilot_is_outdated_when_its_producer_gets_all_lanes(study):
    sheet = lanes(study, "1,a 2,a 3,b")
    samples = study.sheet("a,0 b,0")
    first, _, merge = study_by_lanes(study, [*sheet, "--array=0-1"], [*samples, "--array=0"])
    planned = study.goctl("rerun", "--dry-run", "--changed", first, *sheet, "--with-consumers")
    assert "no task for `b`" in planned.stderr
    study.goctl("rerun", "--wait", "--changed", first, *sheet)
    assert table(study, follow_hint(study, merge, "s.csv")).split() == ["1", "2", "3"]


def test_step_follows_its_producer_again_if_both_have_dropped_a_sample(study):
    first, pool, _ = study_by_lanes(study, lanes(study, "1,a 2,b"), study.sheet("a,0 b,0"))
    repeat = ["rerun", "-q", "--wait", "--with-consumers", "--changed"]
    merge = study.goctl(*repeat, pool, *study.sheet("a,0")).stdout.split()[-1]
    study.goctl(*repeat, first, *lanes(study, "1,a"))
    assert not is_outdated(study, merge)
    study.goctl(*repeat, first, *lanes(study, "1,a 3,c"))
    assert is_outdated(study, merge)


@pytest.mark.parametrize("sample", ["b", "c"])
@pytest.mark.parametrize("fails_again", [False, True])
def test_repair_that_moves_a_lane_reaches_its_new_sample(study, sample, fails_again):
    first = step(
        study, "first", 'echo $n > out; [ $n != 0 -a -z "$BAD" ]', *lanes(study, "1,a 0,a 3,b")
    )
    taken = f"--results-of={first}_{{row.sample}}:out"
    pool = step(study, "pool", "echo $sample $(cat out/*) > part", *study.sheet("a,0 b,0"), taken)
    step(study, "merge", "cat part/* > table", f"--results-of={pool}:part")
    moved = lanes(study, f"1,a 2,{sample} 3,b")
    if fails_again:
        first = study.goctl("rerun", "-q", "--failed", first, *moved, "-e", "BAD=1").stdout.strip()
        finish(study, first)
        moved = ["-e", "BAD="]
    done = study.goctl("rerun", "-q", "--wait", "--failed", first, *moved, "--with-consumers")
    merge = done.stdout.split()[-1]
    if sample == "c":
        study.sheet("a,0 b,0 c,0")
        merge = follow_hint(study, merge, "s.csv")
    expected = {"b": ["a 1", "b 2 3"], "c": ["a 1", "b 3", "c 2"]}
    assert table(study, merge).splitlines() == expected[sample]
    assert not is_outdated(study, merge)


def test_array_without_a_sheet_is_outdated_while_it_lacks_an_index(study):
    first = step(study, "first", "echo $n > out", *study.sheet("a,1 b,2"))
    pool = step(study, "pool", "cp out part", "--array=0-1", f"--results-of={first}_{{task}}:out")
    repeat = ["rerun", "-q", "--wait", "--changed"]
    study.goctl(*repeat, first, *study.sheet("a,1 b,5 c,3"))
    pool = study.goctl(*repeat, pool).stdout.strip()
    done = study.goctl("show", pool)
    assert f"submit job {pool} with more indices" in done.stdout + done.stderr


def test_step_by_samples_is_outdated_by_the_lane_of_a_new_sample(study):
    first, _, _ = study_by_lanes(study, lanes(study, "1,a 2,b"), study.sheet("a,0 b,0"))
    repeat = ["rerun", "-q", "--wait", "--changed", first, "--with-consumers"]
    merge = study.goctl(*repeat, *lanes(study, "1,a 2,b 3,b")).stdout.split()[-1]
    assert not is_outdated(study, merge)
    merge = study.goctl(*repeat, *lanes(study, "1,a 2,b 3,b 4,b 5,c")).stdout.split()[-1]
    study.sheet("a,0 b,0 c,0")
    merge = follow_hint(study, merge, "s.csv")
    assert table(study, merge).split() == ["1", "2", "3", "4", "5"]
    assert not is_outdated(study, merge)


def test_step_stays_outdated_after_many_corrections_of_its_producer(study):
    first, pool, _ = study_by_rows(study, "{task}")
    repeat = ["rerun", "-q", "--wait", "--changed"]
    for n in range(3, 15):
        study.goctl(*repeat, first, *study.sheet(f"a,{n} b,{n} c,{n}", "new.csv"))
    assert is_outdated(study, study.goctl(*repeat, pool).stdout.strip())


def test_step_may_be_outdated_if_it_has_too_many_versions_to_compare(study):
    first = step(study, "first", "echo $n > out", *study.sheet("a,1 b,2", "all.csv"))
    pool = step(study, "pool", "true", *study.sheet("a,1"), f"--results-of={first}_{{task}}:out")
    repeat = ["rerun", "-q", "--wait", "--changed"]
    # Only this version has all samples, and no later one inherits from it.
    pool = study.goctl(*repeat, pool, *study.sheet("a,1 b,2")).stdout.strip()
    study.goctl(*repeat, first, *study.sheet("a,3 b,4 c,5", "all.csv"))
    for number in range(102):
        pool = study.goctl(*repeat, pool, "-e", f"V={number}").stdout.strip()
    done = study.goctl("show", pool)
    assert f"may be outdated: job {pool} may lack samples" in done.stdout + done.stderr
    assert '"pool" may lack samples' in study.goctl("rerun", "--dry-run", pool).stderr
    done = study.goctl("show", follow_hint(study, pool, "all.csv"))
    assert "outdated" not in done.stdout + done.stderr


@pytest.mark.parametrize("tasks", ["{task}", "{row.sample}"])
@pytest.mark.parametrize("rows", ["b,2 c,3", "a,1 b,2"])
def test_step_that_has_dropped_a_sample_is_not_outdated(study, tasks, rows):
    first, pool, _ = study_by_rows(study, tasks)
    repeat = ["rerun", "-q", "--wait", "--with-consumers"]
    study.goctl(*repeat, "--changed", first, *study.sheet("a,1 b,2 c,3"))
    pool, merge = study.goctl(*repeat, "--changed", pool, *study.sheet(rows)).stdout.split()
    assert not is_outdated(study, merge)
    assert not is_outdated(study, study.goctl(*repeat, pool).stdout.split()[-1])


def test_steps_with_their_own_selection_are_not_outdated_by_an_added_row(study):
    first = step(study, "first", "touch out", *study.sheet("a,1 b,2"))
    (study.folder / "s.csv").write_text("sample\na\n")
    taken = f"--results-of={first}_{{row.sample}}:out"
    pool = step(study, "pool", "true", "--each-row", "s.csv", taken, "--allow-missing-results")
    sheet = study.sheet("a,1 b,2 c,3", "all.csv")
    new = study.goctl("rerun", "-q", "--wait", "--changed", first, *sheet).stdout.strip()
    taken = f"--results-of={new}_{{task}}:out"
    pilot = step(study, "pilot", "true", *study.sheet("a,1 b,2"), taken)
    assert not is_outdated(study, pool) and not is_outdated(study, pilot)


def test_dependency_follows_the_rerun_of_a_consumer(study):
    first = step(study, "first", "touch out")
    taken = f"--results-of={first}:out"
    merge = step(study, "merge", "true", taken)
    step(study, "report", "true", taken, f"--dependency=afterok:{merge}")
    study.goctl("rerun", "--wait", merge)
    _, merge, report = study.goctl(
        "rerun", "-q", "--wait", "--with-consumers", first
    ).stdout.split()
    assert name_of(study, merge) == "merge"
    assert f"afterok:{merge}" in study.site.job(report)["request"]["dependency"]


def name_of(study, job):
    return study.site.api("alice", "GET", f"/jobs/{job}")["name"]


def test_rerun_with_the_uncorrected_sheet_does_not_count_as_newer(study):
    first = counted_study(study)
    corrected = correct(study, first, "a,1", "-q", "--wait").stdout.split()[0]
    stale = study.goctl("rerun", "-q", "--wait", first).stdout.strip()
    assert "lacks" not in study.goctl("rerun", "--dry-run", corrected).stderr
    said = study.goctl("rerun", "--dry-run", stale).stderr
    assert f"lacks the newer rows of job {corrected}" in said
