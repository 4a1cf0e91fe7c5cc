"""Alice offers an analysis, and Bob runs and corrects it as himself."""

import json
import subprocess

import pytest

from keeping import restart_head
from lab import IMAGE, PROGRAMS, Lab, docker
from nodes import PASSWORD
from support.packages import REPOSITORY, python_argv
from support.processes import wait_until

ANALYSIS = """
form:
  title: Count
  samples:
    r1: {type: file, pattern: "*.fq"}
    r2: {type: file, pattern: "*.fq", optional: true}
  fields:
    NOTE: {default: plain}
    EXTRA: {type: file, optional: true}
  report: report/all.txt
jobs:
- {name: count, script: count.sh, each_sample: true}
- {name: report, script: report.sh, results_of: ["count:out"]}
"""
COUNT = """#!/bin/sh
! grep -q bad "$r1" || { echo "$sample is truncated" >&2; exit 1; }
mkdir out
echo "$sample" $(cat "$r1" ${r2:+"$r2"} ${EXTRA:+"$EXTRA"} version) "$NOTE" > out/line
"""
REPORT = "#!/bin/sh\nmkdir report; cat out/*/line > report/all.txt\n"
SMALL = ["--cpu", "0.2", "--mem", "64M"]


@pytest.fixture(scope="module")
def site():
    subprocess.run([REPOSITORY / "packaging/images.sh", IMAGE], check=True)
    with Lab.create(PROGRAMS, is_isolated=True) as site:
        site.ports["head1"] = 8397
        site.init()
        site.join("docker1")
        site.add_alice()
        for uid, name in enumerate(["bob", "eve"], 4400):
            site.api("admin", "PUT", f"/users/{name}", {"uid": uid, "gid": uid})
            site.api("admin", "PUT", f"/users/{name}/password", {"password": PASSWORD})
            site.login(name)
        site.wait_ready()
        wait_until(lambda: site.cluster_version() > 3, "the cluster has its version")
        yield site


class Bench:
    """The folders of Alice and of Bob."""

    def __init__(self, site, root):
        self.site, self.code, self.folder = site, root / "code", root / "data"
        self.name = root.name[-20:].strip("_")
        self.code.mkdir()
        self.folder.mkdir()
        files = {"a.yaml": ANALYSIS, "count.sh": COUNT, "report.sh": REPORT, "version": "v1\n"}
        for name, text in files.items():
            (self.code / name).write_text(text)
        site.api("admin", "PUT", "/projects/lab", {"members": ["alice", "bob"]})

    def offer(self, *options, image=IMAGE, code=0):
        args = ["template", "set", self.name, "--batch", "a.yaml", "--upload", ".", *SMALL]
        args += ["--image", image, "--share", "lab", *options]
        return self.site.goctl("alice", *args, code=code, cwd=self.code)

    def write(self, **files):
        for name, text in files.items():
            (self.folder / f"{name}.fq").write_text(text + "\n")
        return [f"{name}.fq" for name in files]

    def goctl(self, *args, code=0, user="bob"):
        return self.site.run_goctl(user, *args, code=code, cwd=self.folder)

    def run(self, *args, code=0):
        return self.goctl(
            "analysis", "run", self.name, "-q", "--wait", *args, code=code
        ).stdout.strip()

    def correct(self, run, *args):
        return self.goctl("analysis", "correct", run, "--wait", *args).stdout

    def status(self, run):
        return self.site.api("bob", "GET", f"/runs/{run}")

    def report(self, run):
        job = self.status(run)["report"]["job"]
        return self.goctl("files", "get", job, "work/report/all.txt", "-").stdout.splitlines()

    def python(self, program):
        options = {"cwd": self.folder, "env": self.site.goctl_env("bob"), "timeout": 200}
        done = subprocess.run(python_argv(program), capture_output=True, text=True, **options)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def titles(self, *words, user="bob"):
        listed = json.loads(self.goctl("results", "-o", "json", *words, user=user).stdout)
        return [f"{item['kind']} {item['title']}" for item in listed]


@pytest.fixture
def bench(site, tmp_path):
    return Bench(site, tmp_path)


def test_run_keeps_its_version_and_repeats_only_what_has_changed(bench):
    site = bench.site
    image = bench.code.parent / "tool.tar"
    docker("save", "-o", image, IMAGE)
    bench.offer(image=image)
    files = bench.write(liver_R1="A", liver_R2="C", lung="bad", skin="G")
    run = bench.run(*files, "--set", "NOTE=$(id) `id` 'x", "--title", "Organs", code=1)
    failed = bench.status(run)["samples"][0]
    assert (failed["name"], failed["tasks"][0]["last_line"]) == ("lung", "lung is truncated")
    assert bench.status(run)["steps"][1]["task"]["is_blocked"]

    (bench.code / "version").write_text("v2\n")
    shown = site.api("bob", "GET", f"/analyses/alice/{bench.name}")["version"]
    bench.offer(image=image)
    stale = bench.goctl("analysis", "run", bench.name, "--if-version", shown, files[3], code=9)
    assert "alice has changed this analysis" in stale.stderr
    site.goctl("alice", "template", "rm", bench.name)
    for upload in site.api("alice", "GET", "/uploads")["items"]:
        site.api("alice", "DELETE", f"/uploads/{upload['id']}")
    for stored in site.api("alice", "GET", "/stored-images")["items"]:
        site.goctl("alice", "images", "rm", stored["name"])

    said = bench.correct(run, *bench.write(lung="T", skin="GG", liver_R1="A"))
    assert "count: runs 2 of 3 tasks; edited: lung, skin" in said
    note = "v1 $(id) `id` 'x"
    assert bench.report(run) == [f"liver A C {note}", f"lung T {note}", f"skin GG {note}"]
    assert "nothing runs" in bench.correct(run)
    bench.correct(run, "--set", "NOTE=new", "--set", f"EXTRA={bench.write(extra='X')[0]}")
    assert bench.report(run) == ["liver A C X v1 new", "lung T X v1 new", "skin GG X v1 new"]

    assert bench.titles("LUNG", "organs") == ["kept Organs"]
    assert bench.titles("lung", user="alice") == []
    refused = bench.goctl("analysis", "correct", run, "extra.fq", code=2).stderr
    assert "the field `EXTRA` has" in refused
    bench.goctl("results", "--title", run, "Renamed")
    bench.goctl("share", bench.status(run)["report"]["job"], "eve")
    assert bench.titles("renamed", user="eve") == ["shared Renamed"]
    bench.goctl("analysis", "delete", run, "--yes")
    assert bench.titles("renamed", user="eve") == []
    assert site.api("bob", "GET", "/kept")["items"] == []


def test_picked_file_grants_only_itself_and_is_compared(bench):
    reads = bench.site.directory("reads")
    for name, text in {"a{job}.fq": "A", "b.fq": "B", "private": "secret"}.items():
        (reads / name).write_text(text + "\n")
    (reads / "folder.fq").mkdir()
    (reads / "closed.fq").touch(0o600)
    spy = 'find /data "$GO_JOBDIR" -name private; ls /run/secrets; env | grep -i "token\\|GOCTL"'
    (bench.code / "count.sh").write_text(f"{COUNT}{{ {spy}; }} >> out/line 2>/dev/null; true\n")
    bench.offer()
    sheet = bench.folder / "s.csv"
    names = ["gone", "folder", "closed"]
    sheet.write_text("Sample,R1\n" + "".join(f"{it},data:reads/{it}.fq\n" for it in names))
    said = bench.goctl("analysis", "run", bench.name, "--each-row", sheet, code=2).stderr
    assert all(f"Row {row} ({name}), r1" in said for row, name in enumerate(names, 1))

    bench.write(c="C")
    sheet.write_text("sample,r1,r2\na,data:reads/a{job}.fq,\nb,data:reads/b.fq,\nc,c.fq,\n")
    run = bench.run("--each-row", sheet)
    assert bench.report(run) == ["a A v1 plain", "b B v1 plain", "c C v1 plain"]
    assert bench.status(run)["report"]["kept"]["files"] == 1
    job = bench.site.api("bob", "GET", f"/jobs/{run}")
    assert (job["owner"], job["project"], job["spec"]["no_api"]) == ("bob", "lab", True)
    (reads / "b.fq").write_text("Z\n")
    assert "runs 1 of 3 tasks; edited: b" in bench.correct(run)
    assert bench.report(run)[1] == "b Z v1 plain"


def test_file_replaces_only_the_one_that_is_meant(bench):
    bench.offer()
    for folder in "abc":
        (bench.folder / folder).mkdir()
    bench.write(**{"a/x": "A", "b/x": "B", "c/y": "X", "y": "Y"})
    (bench.folder / "s.csv").write_text("sample,r1\na,a/x.fq\nb,b/x.fq\ny,y.fq\n")
    run = bench.run("--each-row", "s.csv", "--set", "EXTRA=c/y.fq")
    bench.write(**{"x": "BB", "b/x": "BB", "y": "YY"})
    refused = bench.goctl("analysis", "correct", run, "x.fq", code=2).stderr
    assert "such as that of `a` and `b`" in refused
    bench.correct(run, "y.fq")
    assert bench.report(run) == ["a A X v1 plain", "b B X v1 plain", "y YY X v1 plain"]
    bench.write(y="Z")
    bench.correct(run, "--set", "EXTRA=y.fq")
    assert bench.report(run) == ["a A Z v1 plain", "b B Z v1 plain", "y YY Z v1 plain"]
    assert "runs 2 of 3 tasks; edited: b, y" in bench.correct(run, "--each-row", "s.csv")
    assert bench.report(run) == ["a A Z v1 plain", "b BB Z v1 plain", "y Z Z v1 plain"]


def test_run_without_its_report_has_failed(bench):
    (bench.code / "report.sh").write_text(REPORT.replace("all.txt", "other.txt"))
    bench.offer()
    run = bench.status(bench.run(*bench.write(a="A"), "--title", "No report", code=1))
    assert not run["report"]["is_ready"]
    assert run["warnings"] == ["the last step has not written report/all.txt: tell the author"]
    listed = bench.site.api("bob", "GET", "/results?search=no+report")["items"]
    assert [(item["state"], item["kept"]["files"]) for item in listed] == [("failed", 1)]


def test_picked_file_that_becomes_a_folder_is_not_given(bench):
    reads = bench.site.directory("swapped")
    (reads / "a.fq").write_text("A\n")
    bench.offer()
    bench.site.admin("node", "drain", "docker1")
    run = bench.goctl("analysis", "run", bench.name, "-q", "data:swapped/a.fq").stdout.strip()
    (reads / "a.fq").unlink()
    (reads / "a.fq").mkdir()
    bench.site.admin("node", "undrain", "docker1")
    assert "is a directory" in bench.goctl("analysis", "status", run, "--wait", code=1).stdout


def test_cancelled_run_continues(bench):
    bench.offer()
    bench.site.admin("node", "drain", "docker1")
    run = bench.goctl("analysis", "run", bench.name, "-q", *bench.write(a="A")).stdout.strip()
    bench.goctl("analysis", "cancel", run)
    bench.site.admin("node", "undrain", "docker1")
    said = bench.goctl("analysis", "status", run, "--wait", code=1).stdout
    assert "it was cancelled" in said
    assert f"to continue it: goctl analysis correct {run}\n" in said
    bench.correct(run)
    assert bench.report(run) == ["a A v1 plain"]


def test_stranger_and_former_member_get_nothing(bench):
    site, path = bench.site, f"/analyses/alice/{bench.name}"
    assert "not allowed in an analysis" in bench.offer("--secret", "key", code=2)
    bench.offer()
    assert site.api("alice", "GET", "/templates")["items"] == []
    version = site.api("bob", "GET", path)["version"]
    upload = site.api("alice", "GET", "/uploads")["items"][0]["id"]
    other = site.request("head1", "bob", "DELETE", path)[0]
    assert (other, site.request("head1", "eve", "DELETE", path)[0]) == (403, 404)
    run = site.goctl(
        "alice", "analysis", "run", "-q", bench.name, *bench.write(a="A"), cwd=bench.folder
    )

    def check(user):
        def status(method, path, body=None):
            return site.request("head1", user, method, path, body)[0]

        assert site.api(user, "GET", "/analyses")["items"] == []
        assert status("GET", path) == 404
        assert status("POST", f"{path}/runs", {"version": version}) == 404
        assert status("GET", f"/runs/{run}") == status("GET", f"/runs/{run}/form") == 404
        assert status("DELETE", f"/runs/{run}") == 404

    check("eve")
    job = {"image": IMAGE, "argv": ["true"], "uploads": [upload]}
    assert site.request("head1", "eve", "POST", "/jobs", job)[0] == 422
    assert site.request("head1", "eve", "GET", f"/uploads/{upload}")[0] == 404
    site.api("admin", "DELETE", "/projects/lab/members/bob")
    check("bob")
    site.goctl("alice", "analysis", "status", run, "--wait")
    site.api("admin", "DELETE", "/projects/lab")
    site.api("admin", "PUT", "/projects/lab", {"members": ["eve"]})
    check("eve")
    site.api("admin", "DELETE", path)


def test_python_runs_and_corrects(bench):
    bench.offer()
    bench.write(a_R1="A", a_R2="bad", b="bad")
    program = f"""
import pathlib
run = cluster.run_analysis({bench.name!r}, files=pathlib.Path().glob("*.fq"), values={{"NOTE": 7}})
print(run.wait().samples[0].name)
pathlib.Path("b.fq").write_text("B\\n")
print(run.correct(files=["b.fq"])[0])
print(run.wait(check=True).id, run.report().id - run.id)
print([result.run for result in cluster.results({bench.name!r})] == [run.id])
"""
    failed, summary, ids, is_listed = bench.python(program).splitlines()
    run, distance = ids.split()
    assert (failed, summary) == ("b", "count: runs 1 of 2 tasks; edited: b")
    assert (distance, is_listed) == ("3", "True")
    assert bench.report(run) == ["a A bad v1 7", "b B v1 7"]
    # Both clients name a file by the same digest.
    assert "nothing runs" in bench.correct(run, "a_R1.fq", "b.fq")


def test_doubtful_table_needs_a_confirmation_once(bench):
    bench.offer()
    lanes = bench.write(a_L1="A", a_L2="C")
    refused = bench.goctl("analysis", "run", bench.name, *lanes, code=2).stderr
    assert "lanes, chunks" in refused and "--yes" in refused
    run = bench.run("--yes", *lanes)
    assert "runs 1 of 3 tasks" in bench.correct(run, *bench.write(b="G"))
    program = f"""
import godocker
try:
    cluster.run_analysis({bench.name!r}, files={lanes!r})
except godocker.ApiError as error:
    print(error.field)
print(cluster.run_analysis({bench.name!r}, files={lanes!r}, confirmed=True).wait().sample_count)
"""
    assert bench.python(program).split() == ["confirmed", "2"]


def test_python_example_of_the_manual(bench):
    bench.offer()
    (bench.folder / "repaired").mkdir()
    bench.write(**{"liver": "A", "lung": "bad", "repaired/lung": "T"})
    page = (REPOSITORY / "docs/src/user/analyses.md").read_text()
    example = page.split("```python\n")[1].split("```")[0].replace("read-qc", bench.name)
    bench.python("from pathlib import Path\n" + example)
    lines = (bench.folder / "report/all.txt").read_text().splitlines()
    assert lines == ["liver A v1 plain", "lung T v1 plain"]


def test_results_are_found_after_a_purge(bench):
    site = bench.site
    bench.offer()
    run = bench.run(*bench.write(Niere="A", Übrig="bad"), "--title", "Old study", code=1)
    submit = ["submit", "-q", "--wait", "--image", IMAGE, *SMALL]
    marker = bench.goctl(*submit, "--name", "Read-QC", "--", "true").stdout.strip()
    recent = site.api("bob", "GET", "/results?kind=recent&search=read-qc")["items"]
    assert [item["job"] for item in recent] == [int(marker)]
    assert recent[0]["stays_until"] > recent[0]["finished_at"]
    bench.goctl("results", "--title", marker, "Pilot")
    bench.goctl("share", marker, "eve")
    assert bench.titles("pilot", user="eve") == ["shared Pilot"]
    assert site.job(marker)["name"] == "Read-QC"

    site.admin("policy", "set", "--history-segment-size", "1K", "--history-max-size", "8K")
    bench.goctl(*submit, "--array", "1-80", "--", "true")
    wait_until(
        lambda: "purged" in str(site.request("head1", "bob", "GET", f"/jobs/{marker}")),
        "a purge",
        60,
    )
    restart_head(site)
    assert bench.titles("niere", "U\u0308BRIG") == ["kept Old study"]
    bench.correct(run, *bench.write(Übrig="B"))
    assert bench.report(run) == ["Niere A v1 plain", "Übrig B v1 plain"]
    assert bench.titles("übrig") == ["kept Old study"]
