"""Results: in a folder that several jobs fill, as the inputs of later jobs, and their origin."""

import functools
import itertools
import json
import os
import random
import signal
import subprocess
import time
import zipfile

import pytest

from lab import PROGRAMS, Lab
from nodes import PASSWORD
from study import Study
from support.packages import python_argv
from support.processes import wait_until

MERGE = ["--wrap", "cat out/*/n.txt"]
PYTHON_STUDY = "sheet='s.csv', script_file='one.sh', uploads='.', cpu=1, memory_bytes=64 << 20"


@pytest.fixture(scope="module")
def site():
    with Lab.create(PROGRAMS, is_isolated=True) as site:
        site.ports["head1"] = 8397
        site.init()
        site.add_alice()
        site.join("process1")
        site.join("process2")
        site.wait_ready()
        wait_until(lambda: site.cluster_version() > 2, "the cluster has its version")
        yield site


@pytest.fixture
def study(site, tmp_path):
    return Study(site, tmp_path)


def python_download(study, rows, options="", code=0):
    study.sheet(rows)
    program = f"job = cluster.submit({PYTHON_STUDY}); job.wait(); "
    return study.python(f"{program}job.download('work/out', 'out', {options})", code).stderr


def test_python_leaves_a_sample_twice_only_on_request(study):
    python_download(study, "liver,1 lung,2")
    said = python_download(study, "lung,2 liver,3", "supersede=False")
    assert ": out/0_liver, out/1_lung" in said
    assert len(study.files()) == 4
    python_download(study, "lung,2 liver,3")
    assert study.files() == {"0_lung/n.txt": "lung 2", "1_liver/n.txt": "liver 3"}


@pytest.mark.parametrize("client", ["goctl", "python"])
def test_download_leaves_no_dropped_sample_and_none_twice(study, client):
    def download(rows, tasks=None):
        """Each job has another script, and so is another study."""
        script = f"mkdir out; echo $sample $n > out/n.txt # {rows}"
        job = study.submit("--wait", *study.sheet(rows), "--wrap", script)
        if client == "python":
            study.python(f"cluster.job({job}).download('work/out', 'out', indices={tasks!r})")
        else:
            study.goctl("files", "get", f"{job}_[{tasks}]" if tasks else f"{job}_*", "work/out")
        return sorted(study.files().values())

    download("a,1 b,2 c,3")
    (study.folder / "out/notes").write_text("mine")
    assert download("b,4 a,5") == ["a 5", "b 4", "mine"]
    assert download("a,6 d,7 b,8", tasks="0-1") == ["a 6", "b 4", "d 7", "mine"]
    (study.folder / ".goctl-results/out.jsonl").unlink()
    assert download("d,9 b,9 a,9") == ["a 9", "b 9", "d 9", "mine"]
    assert sorted(path.name for path in study.folder.glob("out/*_*")) == ["0_d", "1_b", "2_a"]


def test_download_keeps_the_inputs_and_the_other_jobs_of_its_command(study):
    first, second = (study.submit("--wrap", f"mkdir out; echo > out/{name}") for name in "ab")
    for _ in range(2):
        assert "moved" not in study.goctl("wait", first, second, "--download=out").stderr
    study.run(f"--results-of={first}:out", "--download=out", "--wrap", "echo > out/c")
    assert sorted(study.files()) == ["a", "c"]
    for name in "de":
        study.run("--download=.", "--wrap", f"echo > {name}")
    assert {"d", "e"} < set(os.listdir(study.folder))


def test_invalid_rule_of_goignore_is_refused(study):
    (study.folder / ".goignore").write_text("[z-a]\n")
    refused = study.python("cluster.submit(argv=['true'], uploads='.')", code=1)
    assert "InputError: uploads: " in refused.stderr and "remove that rule" in refused.stderr
    assert "remove that rule" in study.run("--upload=.", "--", "true", code=2).stderr


def test_python_names_a_shell_script_with_the_line_endings_of_windows(study):
    (study.folder / "conf.sh").write_bytes(b"N=5\r\n")
    said = study.python("cluster.submit(argv=['true'], uploads=['conf.sh'], hold=True)").stderr
    assert "conf.sh as saved on Windows" in said


def test_python_names_the_results_that_it_uploads_among_own_files(study):
    (study.folder / "out").mkdir()
    (study.folder / "out/README").touch()
    python_download(study, "liver,1")
    assert "earlier downloads are sent" in study.python(f"cluster.submit({PYTHON_STUDY})").stderr


def test_sorted_sheet_leaves_each_sample_once_and_loses_nothing(study):
    study.download("liver,1 lung,2 brain,3")
    first, before = study.last(), study.files()
    said = study.download("brain,3 liver,4", "--no-move-aside")
    assert sorted(os.listdir(study.folder / "out"))[1:] == ["0_brain", "1_liver", "1_lung"]
    assert f"moved aside to .goctl-results/job-{first}: out/0_liver, out/2_brain" in said
    assert f'also here, from job {first} "one": out/1_lung' in said
    study.download("brain,3 liver,4")
    assert study.files() == {"0_brain/n.txt": "brain 3", "1_liver/n.txt": "liver 4"}
    assert study.files(f".goctl-results/job-{first}/out") == before
    assert study.run("--upload", ".", "--", "ls", "-A").stdout.split() == ["one.sh", "s.csv"]


def test_download_of_the_whole_directory_leaves_each_sample_once(study):
    for rows in "liver,1 lung,2", "lung,2 liver,3":
        study.run(*study.sheet(rows), "--upload", ".", "--download", ".", "one.sh")
    values = sorted(path.read_text() for path in study.folder.glob("[!.]*/**/n.txt"))
    assert values == ["liver 3\n", "lung 2\n"]


def test_repeated_names_supersede_nothing(study):
    study.download("control,1 a,2 a,3")
    study.download("b,4 control,5", "--no-move-aside", name="second.csv")
    assert {"control 1", "control 5"} < set(study.files().values())
    study.download("c,6 control,5 d,7 a,8 a,2", "--no-move-aside")
    values = ["a 2", "a 3", "a 8", "b 4", "c 6", "control 5", "d 7"]
    assert sorted(study.files().values()) == values


def test_edited_file_stays_and_is_named(study):
    study.download("liver,1")
    (study.folder / "out/0_liver/n.txt").write_text("mine")
    (study.folder / "out/notes").write_text("too")
    assert "out/0_liver/n.txt: changed here" in study.download("lung,2 liver,1", code=125)
    assert {"mine", "too"} < set(study.files().values())


@pytest.mark.parametrize("has_layer", [True, False])
def test_file_that_the_job_has_not_written_is_no_result(study, has_layer):
    """A single job with a disk quota gets a copy of its upload."""
    study.site.admin("quota", "set", "alice", *(["--cpu=99"] if has_layer else ["--disk=10G"]))
    options = ["--upload", ".", "--download", "fig.txt", "--wrap"]
    for text in "12":
        study.run(*options, f"[ -e fig.txt ] || echo {text} > fig.txt")
        assert (study.folder / "fig.txt").read_text() == f"{text}\n"
    study.run(*options, "true", code=125)
    (study.folder / "fig.txt").write_text("mine")
    assert "has not written it" in study.run(*options, "chmod +x *", code=125).stderr
    study.site.admin("quota", "clear", "alice")


def test_own_file_can_be_changed_in_place_again_and_again(study):
    (study.folder / "log").write_text("0\n")
    for _ in range(2):
        study.run("--upload", ".", "--download", "log", "--wrap", "echo 1 >> log")
    assert (study.folder / "log").read_text().split() == ["0", "1", "1"]


def test_private_file_stays_private(study):
    script = "mkdir -p out/own; cd out; touch open key own/file; chmod go= key own"
    study.run("--download", "out", "--wrap", script)
    modes = {name: (study.folder / "out" / name).stat().st_mode & 0o777 for name in study.files()}
    assert modes == {"open": 0o644, "key": 0o600, "own/file": 0o600}


def test_reads_name_failed_tasks_and_follow_repairs(study):
    job = study.submit(*study.sheet("liver,1 lung,0 brain,x"), "one.sh")
    study.goctl("wait", job, code=1)
    said = study.goctl("files", "get", f"{job}_*", "work/out", code=3).stderr
    assert f"warning: {job}_[1]: failed" in said
    assert f"missing: {job}_[2]: failed" in said
    for selection in (f"{job}_[0-1]", "work/out"), (f"{job}_1", "work/out/n.txt", "-"):
        get = ["files", "get", *selection]
        assert "--allow-failed-results" in study.goctl(*get, code=1).stderr
        study.goctl(*get, "--allow-failed-results")
    assert f"{job}_[1-2]: failed" in study.goctl("logs", job).stderr
    study.goctl("rerun", "--failed", "--wait", *study.sheet("brain,3 lung,2 liver,1"), job)
    study.goctl("files", "get", f"{job}_*", "work/out")
    assert sorted(study.files().values()) == ["brain 3", "liver 1", "lung 2"]


def test_one_command_repairs_a_sample_and_what_follows_it(study):
    first = study.submit(*study.sheet("liver,1 lung,0"), "one.sh")
    other_order = study.sheet("lung,9 liver,9", "t.csv")
    double = ["--wrap", "mkdir out; echo $sample $(cat qc/n.txt) $GO_JOB_ID > out/n.txt"]
    second = study.submit(*other_order, "--results-of", f"{first}_{{task}}:out:qc", *double)
    merge = ["--results-of", f"{second}:out", "--wrap", "cat out/*/n.txt > all"]
    assert f"{second}_0 (lung) did not succeed" in study.run(*merge, code=125).stderr
    repair = ["rerun", "--with-consumers", "--download", "all"]
    study.goctl(*repair, "--failed", *study.sheet("liver,1 lung,2"), first)
    lines = [f"lung lung 2 {study.last() - 1}", f"liver liver 1 {second}"]
    assert (study.folder / "all").read_text().splitlines() == lines
    said = study.goctl(*repair, *study.sheet("liver,5 lung,0"), f"{first}_0", code=9).stderr
    assert "task 1 has another row" in said
    study.goctl(*repair, *study.sheet("liver,5 lung,2"), f"{first}_0")
    assert (study.folder / "all").read_text().split()[2::4] == ["2", "5"]
    study.goctl(*repair, *study.sheet("liver,0 lung,2"), f"{first}_0", code=1)


def test_batch_takes_results_by_name_in_the_layout_of_a_download(study):
    long = "n" * 200
    write = f"mkdir -p out/e; seq 99999 > out/{long}; ln -s {long} out/l; echo $GO_ENTRY > t.tsv"
    check = "find out t -type f -o -type l -o -empty | sort; cat out/*/l t/* | md5sum"
    jobs = [
        {"name": "my_step", "entries": ["a b", "ü"], "script": write},
        {"results_of": ["my_step:out", "my_step:t.tsv"], "script": check, "uploads": ["out"]},
    ]
    (study.folder / "jobs.json").write_text(json.dumps({"jobs": jobs}))
    (study.folder / "out").mkdir()
    (study.folder / "out/old").touch()
    first, second = study.submit("--batch", "jobs.json").split()
    study.goctl("wait", second)
    (study.folder / "out/old").unlink()
    for path in "out", "t.tsv":
        study.goctl("files", "get", first, f"work/{path}")
    here = subprocess.check_output(check, shell=True, cwd=study.folder, text=True, env={})
    assert study.goctl("logs", second).stdout == here


def test_results_of_another_user_cannot_be_taken_or_repaired(study):
    job = study.site.goctl("admin", "submit", "-q", "--hold", "--", "true")
    assert "no job" in study.run("--results-of", f"{job}:out", "--", "true", code=125).stderr
    own = study.submit("--wait", "--wrap", "echo mine > out")
    request = {"script": "echo forged > out", "hold": True}
    study.site.api("admin", "POST", f"/jobs?rerun_of={own}&repair=true", request)
    assert "lineage" not in study.site.job(own)


def test_waiting_consumer_keeps_its_inputs_from_expiring(study):
    site, on_first = study.site, ["--wait", "--only-nodes", "process1", "--wrap", "echo 7 > out"]
    needed, other = study.submit(*on_first), study.submit(*on_first)
    consumer = study.submit("--hold", "--results-of", f"{needed}:out", "--", "cat", "out")
    study.submit(*on_first)
    site.stop("process1")
    attempts, long_ago = site.root / "process1/attempts", time.time() - 90 * 86_400
    for job in needed, other:
        os.utime(attempts / f"{job}-0-1", (long_ago, long_ago))
    site.start("process1")
    wait_until(lambda: not (attempts / f"{other}-0-1").exists(), "the other has expired", 60)
    study.goctl("release", consumer)
    assert study.goctl("logs", "-f", consumer).stdout == "7\n"


def test_task_runs_where_its_sample_is_and_matches_it_in_any_spelling(study):
    for node in "process1", "process2":
        first = study.submit(*study.sheet("n\u00e4s,1 lung,2"), "--only-nodes", node, "one.sh")
        own = ["--results-of", f"{first}_{{task}}:out:a/qc", "--", "cat", "a/qc/n.txt"]
        second = study.submit("--wait", *study.sheet("lung,9 na\u0308s,9"), *own)
        assert [study.site.job(f"{second}_{index}")["node"] for index in (0, 1)] == [node] * 2
        assert study.goctl("logs", f"{second}_1").stdout == "n\u00e4s 1\n"

    def nodes(job):
        return [study.site.job(f"{job}_{index}")["node"] for index in (0, 1)]

    spread = ["--wait", "--exclusive"]
    first = study.submit(*spread, *study.sheet("a,1 b,2"), "one.sh")
    assert len(set(nodes(first))) == 2
    own = ["--results-of", f"{first}_{{task}}:out", "--", "true"]
    for rows, step in ("a,9 b,9", 1), ("b,9 a,9", -1):
        assert nodes(study.submit(*spread, *study.sheet(rows), *own)) == nodes(first)[::step]

    # While the node of the first sample is busy, the second task goes first.
    def running(*jobs):
        return [job for job in jobs if study.site.job(job)["state"] == "running"]

    sleep = ["--exclusive", "--", "sleep", "600"]
    busy = study.submit("--only-nodes", nodes(first)[0], *sleep)
    wait_until(lambda: running(busy), "the node is busy")
    job = study.submit(*study.sheet("a,9 b,9"), *own[:2], *sleep)
    started = wait_until(lambda: running(f"{job}_0", f"{job}_1"), "a task runs")
    study.goctl("cancel", job, busy)
    assert started == [f"{job}_1"]


def test_single_file_has_an_origin_and_names_its_repair(study):
    job = study.submit("--env", "n=0", "one.sh")
    study.goctl("wait", job, code=1)
    repair = study.goctl("rerun", "-q", "--wait", "--env", "n=1", job).stdout.strip()
    fetched = study.goctl("files", "get", job, "work/out/n.txt", "--allow-failed-results")
    assert f"is that of {repair}" in fetched.stderr
    assert f'{job} "one" of alice, failed' in study.goctl("origin", "n.txt").stdout


def add_guest(site):
    site.api("admin", "PUT", "/users/bob", {"uid": 4400, "gid": 4400})
    site.api("admin", "PUT", "/users/bob/password", {"password": PASSWORD})
    site.login("bob")


@pytest.mark.parametrize("options", [[], ["--keep", "."]])
def test_guest_gets_no_upload_that_the_job_has_moved_or_touched(study, options):
    site, folder = study.site, study.folder / "in"
    add_guest(site)
    (folder / "patients/smith").mkdir(parents=True)
    (folder / "smith.lnk").symlink_to("patients")
    for name in "moved", "touched", "patients/smith/scan":
        (folder / name).write_text(f"made-up-secret {name}" * 10**5)
    script = "cd in; touch touched; mv moved there; cp there copy; tr a-z A-Z <copy >result"
    job = study.submit("--wait", *options, "--upload", "in", "--wrap", script)
    study.goctl("share", job, "bob")

    def get(user, path):
        return str(site.request("head1", user, "GET", f"/jobs/{job}/{path}")[1])

    for name in "there", "touched", "copy":
        assert "made-up-secret" in get("alice", f"files/content?path=work/in/{name}")
        assert "content of an upload" in get("bob", f"files/content?path=work/in/{name}")
    for path in "tasks/files", "files/archive?format=tar", "files?path=work/in":
        sent = get("bob", path)
        found = [word for word in ("result", "made-up-secret", "smith", "patients") if word in sent]
        assert found == ["result"], path
    assert "patients" not in get("bob", "files/content?path=work/in/smith.lnk")
    assert "written nothing" in get("bob", "files?path=work/in/patients")
    for name in f"{job}.zip", f"{job}.tar.gz", "/dev/null":
        assert "incomplete" in site.goctl("bob", "files", "archive", job, "--to", name, code=1)
    plain = study.submit("--wait", "--wrap", "mkdir out; echo 1 > out/god.left-out")
    study.goctl("share", plain, "bob")
    for name in f"{plain}.zip", f"{plain}.tar", "/dev/null":
        site.goctl("bob", "files", "archive", plain, "--to", name)
    assert "MADE-UP" in get("bob", "files/content?path=work/in/result")
    site.goctl("bob", "run", "--results-of", f"{job}:in", "--", "true", code=125)


def test_guest_sees_results_and_no_secret_until_that_is_taken_back(study):
    site, secret = study.site, "made-up-secret"
    add_guest(site)
    (study.folder / "key").write_text(secret)
    (study.folder / "own.sh").write_text(f"echo 7 > out; echo said # {secret}")
    job = study.submit("--wait", "--upload", "key", "--env", f"KEY={secret}", "own.sh", secret)

    def get(path):
        return site.request("head1", "bob", "GET", f"/jobs/{job}{path}")

    assert get("")[0] == 404
    study.goctl("share", job, "bob")
    view = f"/views/{get('/view')[1]['key']}/work"
    assert site.request("head1", "", "GET", f"{view}/out") == (200, "7\n")
    assert site.goctl("bob", "logs", job) == "said"
    assert site.goctl("bob", "run", "--results-of", f"{job}:out", "--", "cat", "out") == "7"
    assert [file["name"] for file in get("/files?path=work")[1]["items"]] == ["out"]
    for path in "", "/wait", "/tasks?full=true", "/tasks/files", "/files/archive?format=tar":
        status, content = get(path)
        assert (status, secret in str(content)) == (200, False), path
    for name in "key", "cmd.sh":
        assert site.request("head1", "", "GET", f"{view}/{name}")[0] == 404
        site.goctl("bob", "run", "--results-of", f"{job}:{name}:x", "--", "true", code=125)
    for method, path in ("GET", "diagnosis"), ("POST", "kept"), ("DELETE", "files/content?path=x"):
        assert site.request("head1", "bob", method, f"/jobs/{job}/{path}")[0] == 403
    study.goctl("share", "--remove", job)
    assert get("/logs")[0] == site.request("head1", "", "GET", f"{view}/out")[0] == 404


def test_key_of_a_report_opens_results_and_only_its_own_assets(study):
    uploads = [".env", "own.js", "out/css/a.css", "out/patients.json", "out/notes.html"]
    for name in uploads:
        (study.folder / name).parent.mkdir(parents=True, exist_ok=True)
        (study.folder / name).write_text(f'"{name}"')
    script = "echo page > out/index.html; echo 7 > n.json; cp .env out/copy; ln -s ../.env out/l.js"
    job = study.submit("--wait", "--upload", ".", "--wrap", script)
    results = {"out/index.html", "n.json"}
    tried = [*uploads, *results, "out/copy", "out/l.js", "out/%2e%2e/own.js", "cmd.sh"]

    def opened_by(query):
        key = study.site.api("alice", "GET", f"/jobs/{job}/view{query}")["key"]
        get = functools.partial(study.site.request, "head1", "", "GET")
        return {name for name in tried if get(f"/views/{key}/work/{name}")[0] == 200}

    for is_kept in False, True:
        if is_kept:
            study.goctl("keep", job)
        assert opened_by("?path=work/out/index.html") == {*results, "out/css/a.css"}
        assert opened_by("?path=work/.env") == {*results, ".env"}
        assert opened_by("") == results


def test_confined_task_passes_on_only_its_own_sample(study):
    producer = study.submit("--wait", *study.sheet("liver,1 lung,2"), "one.sh")
    script = f"""for task in _0 _1 ''; do
        goctl submit -q --hold --results-of {producer}$task:out -- true >&2; echo $?
    done"""
    given = [*study.sheet("lung,2", "own.csv"), "--results-of", f"{producer}_{{task}}:out"]
    job = study.submit("--wait", *given, "--wrap", script)
    assert study.goctl("logs", "--stdout", f"{job}_0").stdout.split() == ["5", "0", "5"]


def test_job_without_a_project_gets_the_default_of_its_user(study):
    study.site.api("admin", "PUT", "/projects/lab", {"members": ["alice"]})
    study.site.api("admin", "PUT", "/projects/other", {})
    assert "cannot submit" in study.goctl("project", "default", "other", code=2).stderr
    for project in "lab", "default":
        study.goctl("project", "default", project)
        assert study.site.job(study.submit("--", "true"))["project"] == project


def test_origin_needs_only_the_receipt(study):
    study.download("liver,1", "--env", "KEY=made-up-secret")
    job, file = study.last(), study.folder / "out/0_liver/n.txt"

    def origin():
        argv = [PROGRAMS / "goctl", "origin", "-o", "json", file]
        return json.loads(subprocess.check_output(argv, env={"HOME": study.folder}))

    found = origin()
    assert (found["job"]["id"], found["job"]["script"]) == (job, "one.sh")
    assert (found["task"]["sample"], found["changed"]) == ("liver", False)
    file.write_text("liver 2\n")
    assert origin()["changed"]
    assert "made-up-secret" not in (study.folder / ".goctl-results/out.jsonl").read_text()
    study.goctl("origin", "s.csv", code=3)


def test_python_names_what_it_moves_leaves_and_does_not_upload(study):
    assert python_download(study, "liver,1 lung,2 brain,3") == ""
    first, before = study.last(), study.files()
    said = python_download(study, "brain,3 liver,4", "move_aside=False")
    assert "left out as earlier downloads, unless uploads names them: out" in said
    assert f"moved aside to .goctl-results/job-{first}: out/0_liver, out/2_brain" in said
    assert f"also here, from job {first}" in said
    python_download(study, "brain,3 liver,4")
    assert study.files(f".goctl-results/job-{first}/out") == before
    assert study.run("--upload", ".", "--", "ls", "-A").stdout.split() == ["one.sh", "s.csv"]
    (study.folder / "out/1_liver/n.txt").write_text("mine")
    assert "1_liver/n.txt: changed here" in python_download(study, "liver,5", code=1)
    (study.folder / ".goctl-results/out.jsonl").unlink()
    (study.folder / "out/7_skin").mkdir()
    (study.folder / "out/7_skin/n.txt").touch()
    assert "in no receipt: out/7_skin" in python_download(study, "liver,5")


def test_python_names_unchanged_inputs(study):
    python_download(study, "liver,1")
    program = """job = cluster.submit(script='touch out/new', uploads=['.', 'out']); job.wait()
job.download('work/out', 'second'); job.download('work/s.csv', 'copy.csv')"""
    folder, file = study.python(program).stderr.splitlines()
    assert folder == "second: the job has got 2 of these files, and not written them"
    assert file.endswith("has got work/s.csv, and not written it")
    study.goctl("origin", "second/0_liver/n.txt", code=3)


def test_python_writes_the_receipt_of_goctl_and_names_repairs(study):
    job = study.submit(*study.sheet("liver,1 lung,0"), "--upload", ".", "one.sh")
    study.goctl("wait", job, code=1)
    study.goctl("rerun", "--failed", "--wait", *study.sheet("liver,1 lung,2"), job)
    repair = study.last()
    script = r"""mkdir out; cd out; cat ../in/*/n.txt > "$(printf 'caf\351\\x')"; ln -s caf* l"""
    merge = study.submit("--wait", "--results-of", f"{job}:out:in", "--wrap", script)

    def receipt(folder):
        def without_nulls(fields):
            return {name: value for name, value in fields.items() if value is not None}

        lines = (study.folder / folder / ".goctl-results/out.jsonl").read_text().splitlines()
        return [json.loads(line, object_hook=without_nulls) for line in lines]

    for id in job, merge:
        study.goctl("files", "get", id, "work/out", f"goctl{id}/out")
        assert not study.python(f"cluster.job({id}).download('work/out', 'py{id}/out')").stderr
        assert receipt(f"py{id}") == receipt(f"goctl{id}")
    long = "n" * 255
    for call in "read_file('work/out/n.txt')", f"download('work/out/n.txt', '{long}')":
        assert f"is that of {repair}_1" in study.python(f"cluster.job({job}, 1).{call}").stderr
        assert not study.python(f"cluster.job({job}, 0).{call}").stderr
    assert f'{job}_0 "one" of alice, succeeded' in study.goctl("origin", long).stdout


def test_python_moves_all_remains_of_a_failed_run(study):
    program = """for n in '01':
    job = cluster.submit(script_file='one.sh', env={'n': n}); job.wait()
    job.download('work/out', 'out')"""
    assert "failed, so these files may be" in study.python(program).stderr
    assert study.files() == {"n.txt": "1"}


def test_python_warns_of_a_job_that_still_runs(study):
    job = study.submit("--wrap", "echo 1 > part; echo written; exec sleep 600")
    wait_until(lambda: study.site.job(job)["state"] == "running", "it runs")
    wait_until(lambda: "written" in study.goctl("logs", job).stdout, "it has written")
    for path in "work/part", "":
        said = study.python(f"cluster.job({job}).download('{path}', 'copy{len(path)}')").stderr
        assert "not finished" in said
    study.goctl("cancel", job)


class Goctl:
    """The steps of the model that fill the folder. `status` is the exit code of goctl."""

    def __init__(self, study):
        self.study = study

    def run(self, rows, has_failure):
        self.study.download(rows, code=int(has_failure))

    def get_argv(self, job):
        return [PROGRAMS / "goctl", "files", "get", "--force", job, "work/out"]

    def get(self, job, status):
        self.study.goctl(*self.get_argv(job)[1:], code=status)

    def repair(self, job, rows):
        self.study.goctl("rerun", "--failed", *self.study.sheet(rows), "--download", "out", job)


class Python:
    """The same steps with the package, which raises an error if a result is missing."""

    GET = "cluster.job({}).download('work/out', 'out')"

    def __init__(self, study):
        self.study = study

    def run(self, rows, has_failure):
        said = python_download(self.study, rows, code=int(has_failure))
        assert ("IncompleteError" in said) == has_failure

    def get_argv(self, job):
        return python_argv(self.GET.format(job))

    def get(self, job, status):
        said = self.study.python(self.GET.format(job), code=min(status, 1)).stderr
        assert ("IncompleteError" in said) == bool(status)

    def repair(self, job, rows):
        self.study.sheet(rows)
        self.study.python(f"cluster.job({job}).rerun(failed=True, sheet='s.csv').wait(check=True)")
        self.get(self.study.last(), 0)


class Model:
    """What a folder and a merge must have. Each step changes it and the real ones."""

    def __init__(self, study, seed, clients):
        self.clients = itertools.cycle([client(study) for client in clients])
        self.study, self.random = study, random.Random(seed)
        self.rows = {"a": "1", "b": "2", "c": "3"}
        # By sample: the index and the value in the folder, and in the last job with its repairs.
        self.folder, self.results = {}, {}
        self.run()

    def text(self, rows):
        return " ".join(f"{sample},{value}" for sample, value in rows.items())

    def failed(self):
        return [sample for sample, (_, value) in self.results.items() if value in "0x"]

    def deliver(self):
        self.folder |= {name: run for name, run in self.results.items() if run[1] != "x"}

    def deliver_all(self):
        """A job without any result moves nothing aside."""
        if any(value != "x" for _, value in self.results.values()):
            self.folder = {}
        self.deliver()

    def begin(self):
        self.results = {name: (index, n) for index, (name, n) in enumerate(self.rows.items())}

    def run(self):
        self.begin()
        next(self.clients).run(self.text(self.rows), bool(self.failed()))
        self.job = self.study.last()
        self.deliver_all()

    def interrupt(self):
        self.begin()
        self.job = self.study.submit(*self.study.sheet(self.text(self.rows)), "one.sh")
        self.study.goctl("wait", self.job, code=int(bool(self.failed())))
        get = next(self.clients).get_argv(self.job)
        # strace kills it when a file is about to get its name, or to be moved aside.
        kill = f"--inject=rename:signal={signal.SIGKILL:d}:when={self.random.randint(1, 4)}"
        argv = ["strace", "-fo/dev/null", "--trace=rename", kill, *get]
        subprocess.run(argv, cwd=self.study.folder, env=self.study.site.goctl_env("alice"))
        next(self.clients).get(
            self.job, 3 if "x" in self.rows.values() else int(bool(self.failed()))
        )
        self.deliver_all()

    def edit(self):
        self.rows[self.random.choice("abcde")] = self.random.choice("0x0x12345")

    def sort(self):
        self.rows = dict(self.random.sample(list(self.rows.items()), len(self.rows)))

    def remove(self):
        if len(self.rows) > 1:
            del self.rows[self.random.choice(list(self.rows))]

    def repair(self):
        if failed := self.failed():
            self.results |= {name: (self.results[name][0], "9") for name in failed}
            rows = self.text({name: n for name, (_, n) in self.results.items()})
            next(self.clients).repair(self.job, rows)
            self.deliver()

    def merge(self):
        options = ["--results-of", f"{self.job}:out", *MERGE]
        lines = [f"{name} {n}" for name, (_, n) in self.results.items() if n not in "0x"]
        if failed := self.failed():
            assert f"({failed[0]})" in self.study.run(*options, code=125).stderr
            options.append("--allow-missing-results")
        assert self.study.run(*options, code=0 if lines else 125).stdout.splitlines() == lines

    def lose_node(self):
        site, index = self.study.site, self.random.randrange(len(self.results))
        task = site.job(f"{self.job}_{index}")
        if task["state"] == "succeeded" and not self.failed():
            site.stop(task["node"])
            other = ["--exclude-nodes", task["node"], "--results-of", f"{self.job}:out", *MERGE]
            assert task["node"] in self.study.run(*other, code=125).stderr
            next(self.clients).get(self.job, 1)
            site.start(task["node"])
            site.wait_ready()

    def check(self):
        files = {f"{at}_{name}/n.txt": f"{name} {n}" for name, (at, n) in self.folder.items()}
        files |= {f"{at}_{name}/core": "" for name, (at, n) in self.folder.items() if n == "0"}
        assert self.study.files() == files
        assert len(list(self.study.folder.glob("out/[!.]*"))) == len(self.folder)


CLIENTS = {"goctl": [Goctl], "python": [Python], "alternating": [Python, Goctl]}
LONG_SEEDS = [pytest.param(seed, marks=pytest.mark.long) for seed in range(1, 10)]


@pytest.mark.parametrize("seed", [0, *LONG_SEEDS])
@pytest.mark.parametrize("clients", CLIENTS)
def test_folder_equals_a_model_after_each_step(study, seed, clients):
    model = Model(study, seed, CLIENTS[clients])
    steps = "run run edit edit sort remove repair interrupt merge".split() * 4
    steps += ["lose_node"] * (seed > 1)
    for step in model.random.sample(steps, len(steps)):
        print(step, model.rows)
        getattr(model, step)()
        model.check()


def test_archive_that_lacks_a_file_fails(study):
    job = study.submit("--wait", "--wrap", "echo mine > god.left-out; ln -s god.left-out link")
    said = study.goctl("files", "archive", job, "work", "--to", "a.zip", code=1).stderr
    assert "a.zip is incomplete" in said
    with zipfile.ZipFile(study.folder / "a.zip") as archive:
        assert archive.read("god.left-out") == b"mine\n"
        assert b"link: a symbolic link" in archive.read("god.left-out~")
    assert "warning" not in study.goctl("files", "archive", job, "--to", "a.tar").stderr
    job = study.submit("--wait", "--wrap", "mkfifo pipe")
    for name in "b.tar", "b.tar.gz", "/dev/null":
        assert "is incomplete" in study.goctl("files", "archive", job, "--to", name, code=1).stderr
    job = study.submit("--wait", "--wrap", "echo 1 > result")
    assert "warning" not in study.goctl("files", "archive", job, "--to", "c.zip").stderr
