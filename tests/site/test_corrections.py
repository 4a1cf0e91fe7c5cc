"""A corrected study equals a fresh run, and results that are outdated say so."""

import json
import os
import random
import re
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


def test_outdated_results_need_an_option(study):
    _, align, call, merge = pipeline(study, "liver,1 lung,2")
    study.goctl("share", merge, "bob")
    study.goctl("rerun", f"{align}_1", "-e", "Q=5", "--wait")
    cause = f"the results of job {call} for lung are outdated"
    assert cause in study.goctl("show", call).stdout
    assert "outdated" not in study.goctl("show", f"{call}_0").stdout
    get = ["files", "get", call, "work/call"]
    assert cause in study.goctl(*get, code=1).stderr and study.files("call") == {}
    assert cause in study.goctl(*get, "--allow-outdated-results").stderr
    assert "outdated" in study.goctl("origin", "call/1_lung/n").stdout
    taken = ["--results-of", f"{call}:call"]
    assert cause in study.run(*taken, "--", "true", code=125).stderr
    assert cause in study.run(*taken, "--allow-outdated-results", "--", "true").stderr
    assert "are outdated" in study.goctl("files", "archive", merge, code=1).stderr
    assert "are outdated" in study.goctl("wait", merge, "--download", "table", code=125).stderr
    calls = ["table(sort=None{})", "read_file('work/table'{})", "download('work/table', 'table'{})"]
    for call in calls:
        program = f"cluster.job({merge}).{call}"
        assert "OutdatedError" in study.python(program.format(""), code=1).stderr
        assert not (study.folder / "table").exists()
        study.python(program.format(", allow_outdated=True"))
    assert "outdated" in study.site.goctl("bob", "files", "get", merge, "work/table", "-", code=1)


def test_origin_and_exact_use_what_was_read(study):
    first = step(study, "a", "mkdir out; echo $GO_JOB_ID > out/n", "--array", "0-1")
    held = ["--hold", "--wrap", "mkdir got; cat $(find out -type f | sort) > got/n"]
    array = study.submit("--array", "0-1", "--results-of", f"{first}_{{task}}:out", *held)
    single = study.submit("--results-of", f"{first}:out", *held)
    repair = study.goctl("rerun", "-q", "--wait", f"{first}_0").stdout.strip()
    study.goctl("release", array, single)
    study.goctl("wait", array, single)
    get = ["files", "get", "--allow-outdated-results", array, "work/got", "array"]
    assert "outdated" in study.goctl(*get).stderr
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
    assert study.site.job(first)["spec"]["entries_upload"]
    rows[7] += "x"
    new = correct(study, first, " ".join(reversed(rows)), "-q", "--wait").stdout.strip()
    assert ran(study, new) == {"s7"}


def test_inherited_results_are_downloaded_kept_and_shared(study):
    site = study.site
    study.download("liver,1 lung,2 brain,3 skin,4")
    first = study.last()
    shutil.rmtree(site.root / f"process1/attempts/{first}-3-1")
    said = correct(study, first, "skin,4 lung,5 liver,1", "--accept", "--download", "out").stderr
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
        get = ["files", "get", "--allow-outdated-results", f"{whole}_1", "work/out/n.txt", "-"]
        assert site.goctl("bob", *get) == "b 2"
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


def test_rerun_finds_the_consumers_that_a_correction_has_left(study):
    first = step(study, "a", "echo $Q > n", *study.sheet("liver,1"), "-e", "Q=1")
    step(study, "b", "cat n/* > table", "--results-of", f"{first}:n")
    changed = ["rerun", "-q", "--changed", first, "-e", "Q=2", "--with-consumers", "--wait"]
    new, _ = study.goctl(*changed).stdout.split()
    study.goctl("rerun", new, "--with-consumers", "--download", "table")
    assert (study.folder / "table").read_text() == "2\n"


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


@pytest.mark.parametrize("way", ["copy", "upload", "batch", "python"])
def test_edited_script_of_any_step_is_refused(study, way):
    def outputs(is_refused):
        in_python = f"cluster.job({first}).rerun(changed=True, with_consumers=True)"
        options = ["--changed", first, "--with-consumers"]
        done = study.goctl("rerun", *options, code=9 if is_refused else 0)
        return [done.stderr, study.python(in_python, code=int(is_refused)).stderr]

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
    if way not in ("upload", "batch"):
        os.utime(script, (1, 1))
    assert not any("sum.sh" in said for said in outputs(is_refused=False))
    edit_unnoticed_by_time(script, "sort out/*/n.txt")
    assert all(f"sum.sh has changed since job {last}" in said for said in outputs(is_refused=True))
    study.python(f"cluster.job({first}).rerun(changed=True, with_consumers=True, accept=True)")


def merged_values(study, done):
    return [line.split(":")[-1] for line in table(study, done.stdout.split()[-1]).splitlines()]


def reported_merge(study):
    """A first step, a merge with the variable M, and a step that copies its table."""
    first = step(study, "first", "mkdir out; echo $n > out/n", *study.sheet("a,1"))
    script = "echo $M $(cat out/*/n) > part"
    merge = step(study, "merge", script, "-e", "M=0", f"--results-of={first}:out")
    step(study, "report", "cp part table", f"--results-of={merge}:part")
    return first, merge


@pytest.mark.parametrize("options", [[], ["--with-consumers"]])
def test_correction_passes_over_a_cancelled_rerun(study, options):
    first, merge = reported_merge(study)
    jobs = study.goctl("rerun", "-q", "--hold", "-e", "M=1", *options, merge).stdout.split()
    study.goctl("cancel", jobs[0])
    finish(study, jobs[-1])
    assert merged_values(study, correct(study, first, "a,2", "-q", "--wait")) == ["0 2"]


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


def follow_hint(study, job, file):
    """Runs the command that the warning of a job names, and returns the last new job."""
    done = study.goctl("show", job)
    command = re.search("use goctl (rerun .* --with-consumers)", done.stdout + done.stderr)[1]
    arguments = command.replace("FILE", file).split()
    return study.goctl(*arguments, "-q", "--wait").stdout.split()[-1]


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


def test_python_takes_a_first_row_for_the_header_if_a_path_names_it(study):
    (study.folder / "colours").write_text("colour\nred\nblue\n")
    submit = "print(cluster.submit(script='echo $colour > out', sheet='colours'{}))"
    assert "sheet_options['header_row'] 0" in study.python(submit.format(""), code=1).stderr
    outputs = ", outputs=[{'path': 'out', 'destination': 'data/colours/{row.colour}'}]"
    job = study.python(submit.format(outputs)).stdout.strip()
    assert ran(study, finish(study, job)) == {"red", "blue"}


def test_python_refuses_an_edited_sheet_or_upload_that_it_does_not_name(study):
    (study.folder / "lib").write_text("1")
    job = step(study, "first", "true", *study.sheet("a,1 b,2"), "--upload", "lib")
    correct = f"cluster.job({job}).rerun(changed=True)"
    study.python(correct)
    (study.folder / "lib").write_text("2")
    assert "has uploaded have changed" in study.python(correct, code=1).stderr
    study.sheet("a,1 b,3")
    assert "is newer than" in study.python(correct, code=1).stderr


def test_python_records_and_compares_how_a_sheet_is_read(study):
    (study.folder / "names").write_text("a\nb\n")
    sheet = "sheet='names', sheet_options={'header_row': 0}"
    first = study.python(f"print(cluster.submit(argv=['true'], {sheet}))").stdout.strip()
    finish(study, first)
    (study.folder / "names").write_text("a\nb\nc\n")
    refused = study.python(f"cluster.job({first}).rerun(changed=True, sheet='names')", code=1)
    assert "sheet_options['header_row'] 0" in refused.stderr
    new = study.python(f"print(*cluster.job({first}).rerun(changed=True, {sheet}).jobs)")
    assert ran(study, finish(study, new.stdout.strip())) == {"c"}


def test_correction_can_state_another_way_to_read_its_file(study):
    (study.folder / "names").write_text("sample,n\n#a,1\nb,2\n")
    first = step(study, "first", "true", "--each-row", "names", "--sheet-keep", "comments")
    repeat = ["rerun", "--wait", "--changed", first, "--each-row", "names"]
    assert "omitted: #a" in study.goctl(*repeat, "--sheet-keep", "none").stderr
    (study.folder / "names").write_text("sample\nb\n")
    assert "lacks $n" in study.goctl(*repeat, code=125).stderr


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


def test_new_selection_is_not_doubted_for_old_runs_of_its_producer(study):
    first = step(study, "first", "touch out", *study.sheet("a,1"))
    for _ in range(51):
        first = study.goctl("rerun", "-q", "--wait", first).stdout.strip()
    first = correct(study, first, "a,1 b,2", "-q", "--wait").stdout.strip()
    pilot = step(study, "pilot", "true", *study.sheet("a,1"), f"--results-of={first}_{{task}}:out")
    assert study.site.api("alice", "GET", f"/jobs/{pilot}/provenance")["warnings"] == []


def test_json_array_that_is_read_as_lines_names_the_other_option(study):
    (study.folder / "names").write_text('["a", "b"]')
    done = study.goctl("submit", "--dry-run", "--each-line", "names", "--", "true", code=2)
    assert "this is a JSON array" in done.stderr and "use --from-json" in done.stderr


def lanes(study, rows):
    (study.folder / "lanes.csv").write_text("n,sample\n" + rows.replace(" ", "\n"))
    return ["--each-row", "lanes.csv", "--header-row", "1"]


@pytest.mark.parametrize("fails_again", [False, True])
def test_repair_that_moves_a_lane_reaches_its_new_sample(study, fails_again):
    first = step(
        study, "first", 'echo $n > out; [ $n != 0 -a -z "$BAD" ]', *lanes(study, "1,a 0,a 3,b")
    )
    taken = f"--results-of={first}_{{row.sample}}:out"
    pool = step(study, "pool", "echo $sample $(cat out/*) > part", *study.sheet("a,0 b,0"), taken)
    step(study, "merge", "cat part/* > table", f"--results-of={pool}:part")
    moved = lanes(study, "1,a 2,c 3,b")
    assert "no task for `c`" in study.goctl("rerun", "--failed", first, *moved, code=9).stderr
    moved = lanes(study, "1,a 2,b 3,b")
    if fails_again:
        first = study.goctl("rerun", "-q", "--failed", first, *moved, "-e", "BAD=1").stdout.strip()
        finish(study, first)
        moved = ["-e", "BAD="]
    done = study.goctl("rerun", "-q", "--wait", "--failed", first, *moved, "--with-consumers")
    merge = done.stdout.split()[-1]
    assert table(study, merge).splitlines() == ["a 1", "b 2 3"]
    assert not is_outdated(study, merge)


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
