"""After any edit, a study has the results of a fresh run, and repeats only what it must."""

import json
import os
import shutil
import subprocess

import pytest

from lab import IMAGE
from nodes import PASSWORD
from study import Study
from support.processes import wait_until

FILE = """study: NAME
jobs:
  - name: align
    script: align.sh
    each_row: lanes.csv
    named_by: [sample, lane]
    upload: [.]
    input: ["raw/NAME/{row.sample}{row.lane}:reads"]
    env: {Q: 30}
    mem: 64M
    image: IMAGE
  - name: call
    script: "cat out/*/n > all; rm -r out; mkdir out; grep -r . all > out/n"
    each_row: samples.csv
    results_of: ["align_{row.sample}:out"]
    mem: 64M
    image: IMAGE
  - name: merge
    script: "grep . in/*/n > out"
    results_of: ["call:out:in"]
    mem: 64M
    image: IMAGE
"""
ALIGN = """. ./lib.sh
mkdir out; echo "$(cat reads) $n $Q $LIB ${GO_TASK_ID:-}" > out/n; [ $n != 0 ]
"""
LANES = "sample,lane,n\nliver,1,1\nliver,2,1\nlung,1,1\n"
ALL = {"align": {"liver_1", "liver_2", "lung_1"}, "call": {"liver", "lung"}, "merge": set()}
LUNG = {"align": {"lung_1"}, "call": {"lung"}, "merge": set()}


@pytest.fixture(scope="module")
def site(lab):
    raw = lab.root / "raw"
    raw.mkdir()
    raw.chmod(0o777)
    lab.admin("volume", "set", "raw", "--path", raw, "--mount", "/raw", "--rw")
    lab.api("admin", "PUT", "/users/bob", {"uid": 4400, "gid": 4400})
    lab.api("admin", "PUT", "/users/bob/password", {"password": PASSWORD})
    lab.login("bob")
    return lab


class Cohort(Study):
    def __init__(self, site, folder):
        super().__init__(site, folder)
        self.name = folder.name.replace("_", "-")
        self.raw = site.root / "raw" / self.name
        self.raw.mkdir(mode=0o777)
        self.raw.chmod(0o777)
        for name in "liver1", "liver2", "lung1":
            (self.raw / name).write_text(name)
        files = {"align.sh": ALIGN, "lib.sh": "LIB=a", "lanes.csv": LANES}
        files["samples.csv"] = "sample\nliver\nlung\n"
        files["study.yaml"] = FILE.replace("NAME", self.name).replace("IMAGE", IMAGE)
        for name, text in files.items():
            (folder / name).write_text(text)

    def edit(self, name, old, new):
        text = (self.folder / name).read_text()
        assert old in text
        (self.folder / name).write_text(text.replace(old, new))

    def update(self, *options, code=0):
        """Returns the names of the tasks that run, for each step that has some."""
        done = self.goctl("study", "run", "study.yaml", "-o", "json", *options, code=code)
        self.plan = json.JSONDecoder().raw_decode(done.stdout)[0]
        return {
            step["name"]: {name for group in step["reasons"] for name in group["tasks"]}
            for step in self.plan["steps"]
            if step["to_run"]
        }

    def refusal(self, *options, code=2):
        return self.goctl("study", "run", "study.yaml", *options, code=code).stderr

    def status(self, code):
        return self.goctl("study", "status", "study.yaml", code=code).stdout

    def job(self, step):
        return next(str(own["job"]) for own in self.plan["steps"] if own["name"] == step)

    def report(self):
        self.update("--download", "out")
        return (self.folder / "out").read_text()

    def assert_equals_fresh_run(self):
        own = self.report()
        self.update("--force", "align", "--force", "call", "--force", "merge")
        assert self.report() == own


@pytest.fixture
def study(site, tmp_path):
    return Cohort(site, tmp_path)


def test_each_edit_repeats_only_the_tasks_that_get_it(study):
    assert study.update() == ALL
    assert study.report().splitlines()[-1] == "in/lung/n:lung1 1 30 a "
    assert study.update() == {} and study.plan["version"] == 1
    study.edit("study.yaml", "64M", "80M")
    os.utime(study.folder / "lib.sh", (0, 0))
    assert study.update() == {} and study.plan["version"] == 1
    (study.folder / "lanes.csv").write_text("sample,n,lane\nlung,1,1\nliver,1,2\nliver,1,1\n")
    assert study.update() == {}
    study.edit("lanes.csv", "lung,1,1", "lung,5,1")
    assert study.update() == LUNG
    (study.raw / "lung1").write_text("LUNG1")
    assert f"lung_1: raw/{study.name}/lung1 has changed" in study.status(1)
    assert study.update() == LUNG
    before = study.report()
    study.edit("lib.sh", "=a", "=b")
    assert "the upload lib.sh has changed" in study.status(1)
    assert study.update() == ALL and " b " in study.report()
    study.edit("lib.sh", "=b", "=a")
    assert study.update() == {} and study.report() == before
    study.edit("lanes.csv", "liver,1,2\n", "")
    assert study.update() == {"call": {"liver"}, "merge": set()}
    assert "liver2" not in study.report()
    study.assert_equals_fresh_run()


def test_failed_task_runs_again_and_no_other(study):
    study.edit("lanes.csv", "lung,1,1", "lung,1,0")
    study.update(code=10)
    assert "failed     lung_1: it has ended as failed" in study.status(1)
    refused = study.goctl("rerun", "--failed", study.job("align"), code=9)
    assert "goctl study run" in refused.stderr
    study.edit("lanes.csv", "lung,1,0", "lung,1,1")
    assert study.update() == LUNG
    study.status(0)


def test_accepted_edit_keeps_tasks_and_hides_no_later_one(study):
    study.update()
    study.edit("align.sh", "mkdir", "# A comment.\nmkdir")
    study.edit("lanes.csv", "lung,1,1", "lung,1,2")
    assert study.update("--accept", "align") == LUNG
    assert study.update() == {}
    study.edit("study.yaml", "Q: 30", "Q: 20")
    assert study.update("--dry-run") == ALL
    assert "no step algn" in study.refusal("--accept", "algn")


def test_input_that_is_gone_keeps_results_until_they_are_outdated(study):
    study.update()
    (study.raw / "lung1").unlink()
    assert "lung1" in study.status(0)
    study.edit("study.yaml", "Q: 30", "Q: 20")
    assert "lung1 does not exist" in study.refusal()


def test_lost_or_edited_results_are_noticed(study):
    study.update()
    study.goctl("files", "rm", f"{study.job('align')}_2", "work/out/n")
    assert study.update()["align"] == {"lung_1"}
    study.assert_equals_fresh_run()


def test_study_runs_from_elsewhere_and_only_for_its_user(study, tmp_path_factory):
    study.update()
    copy = tmp_path_factory.mktemp("elsewhere") / "copy"
    shutil.copytree(study.folder, copy, copy_function=shutil.copyfile)
    run = study.site.run_goctl
    done = run(
        "alice", "submit", "--batch", "copy/study.yaml", "--download", "out", cwd=copy.parent
    )
    assert done.stdout.split()[1::2] == ["current"] * 3 and (copy.parent / "out").exists()
    assert study.name not in run("bob", "study").stdout
    assert "the step is new" in run("bob", "study", "status", copy / "study.yaml", code=1).stdout


def test_output_is_written_again_if_it_was_replaced_or_removed(study):
    output = f'output: ["out:raw/{study.name}/report"]'
    study.edit("study.yaml", '"call:out:in"]', f'"call:out:in"]\n    {output}')
    study.update()
    first = (study.raw / "report").read_text()
    study.edit("study.yaml", "Q: 30", "Q: 20")
    study.update()
    study.edit("study.yaml", "Q: 20", "Q: 30")
    assert study.update() == {"merge": set()} and (study.raw / "report").read_text() == first
    (study.raw / "report").unlink()
    assert study.update() == {"merge": set()} and (study.raw / "report").read_text() == first


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("env: {Q: 30}", "volume: [raw]", "cannot see all that it reads"),
        ("    named_by: [sample, lane]\n", "", "rows 1 and 2 are both named liver"),
        (":reads", ":reads{task}", "{task}"),
        ("name: call", "name: align", "by its name"),
        ("env: {Q: 30}", 'output: ["out:raw/NAME/{row.sample}{row.lane}"]', "reads what step"),
        ("env: {Q: 30}", "watch: [raw/absent]", "raw/absent does not exist"),
    ],
    ids=["unwatched", "lanes", "index", "names", "overlap", "mistyped"],
)
def test_what_no_key_covers_is_refused(study, old, new, message):
    study.edit("study.yaml", old, new.replace("NAME", study.name))
    assert message in study.refusal()
    assert study.name not in study.goctl("study").stdout


def start(study, image=IMAGE):
    """Starts a run whose first step waits for the file `go`."""
    wait = f"until [ -e /raw/{study.name}/go ]; do sleep 0.1; done; touch opened"
    gate = {"name": "gate", "image": image, "script": wait, "volume": ["raw"], "time": "1m"}
    gate["watch"] = [f"raw/{study.name}/watched"]
    (study.raw / "watched").touch()
    study.edit("study.yaml", "jobs:\n", f"jobs:\n  - {json.dumps(gate)}\n")
    study.edit("study.yaml", "upload: [.]", 'upload: [.]\n    results_of: ["gate:opened"]')
    argv = [study.site.programs / "goctl", "study", "run", "study.yaml"]
    options = {"cwd": study.folder, "env": study.site.goctl_env("alice"), "text": True}
    run = subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, **options)
    wait_until(lambda: study.name in study.goctl("study").stdout, "the study runs")
    return run


def test_input_that_changes_during_the_run_fails_it(study):
    run = start(study)
    (study.raw / "watched").write_text("later")
    (study.raw / "go").touch()
    printed = run.communicate(timeout=60)[0]
    assert "has changed since the study" in printed and run.returncode == 10, printed


def test_second_run_is_refused_until_the_first_is_cancelled(study):
    run = start(study)
    assert "is running" in study.refusal(code=125)
    assert "running" in study.status(1)
    study.goctl("study", "cancel", study.name)
    run.communicate(timeout=60)
    assert run.returncode != 0
    (study.raw / "go").touch()
    assert study.update() == {"gate": set(), **ALL}
    study.goctl("study", "rm", study.name)
    assert study.update("--dry-run") == {"gate": set(), **ALL}


def docker(*args):
    return subprocess.check_output(["docker", *args], text=True).strip()


def tag(value, name="moving:1"):
    container = docker("create", IMAGE, "true")
    docker("commit", "-c", f"ENV Q={value}", container, name)
    docker("rm", container)


def test_tag_that_moves_between_two_steps_counts_as_an_update(study):
    tag("old", "early:1")
    docker("tag", "early:1", "early:0")
    study.edit("study.yaml", IMAGE, "early:1")
    study.edit("study.yaml", "    env: {Q: 30}\n", "")
    run = start(study, "early:1")
    wait_until(lambda: "RUNNING" in study.goctl("ps").stdout.upper(), "the gate has its image")
    tag("new", "early:1")
    (study.raw / "go").touch()
    printed = run.communicate(timeout=60)[0]
    assert run.returncode == 125 and "a newer image of early:1" in printed, printed
    assert study.update() == {"gate": set(), **ALL} and "old" not in study.report()
    assert study.update() == {}


def test_new_row_gets_the_image_of_the_other_rows(study):
    tag("old")
    docker("tag", "moving:1", "moving:0")
    study.edit("study.yaml", IMAGE, "moving:1")
    study.edit("study.yaml", "    env: {Q: 30}\n", "")
    study.update()
    tag("new")
    study.edit("lanes.csv", "lung,1,1", "lung,1,2")
    assert study.update() == LUNG and "new" not in study.report()
    assert study.update("--force", "align") == ALL and "new" not in study.report()
    study.edit("study.yaml", "image: moving:1", "image: moving:1\n    pull: never")
    assert study.update("--update") == ALL and "old" not in study.report()
    assert study.update("--update") == {}


def test_task_refuses_an_input_that_its_key_does_not_name(study):
    run = start(study)
    (study.raw / "lung1").rename(study.raw / "saved")
    (study.raw / "lung1").write_text("other")
    (study.raw / "go").touch()
    run.communicate(timeout=60)
    assert run.returncode == 10
    (study.raw / "saved").rename(study.raw / "lung1")
    assert study.update() == LUNG and "other" not in study.report()


def test_output_with_wildcards_counts_by_its_folder(study):
    output = f'\n    output: ["o*:raw/{study.name}/all/"]'
    study.edit("study.yaml", '"call:out:in"]', '"call:out:in"]' + output)
    study.update()
    shutil.rmtree(study.raw / "all")
    assert study.update() == {"merge": set()}


def test_two_steps_cannot_write_to_one_place(study):
    output = f'\n    output: ["out:raw/{study.name}/all"]'
    study.edit("study.yaml", '"call:out:in"]', '"call:out:in"]' + output)
    study.edit(
        "study.yaml", "samples.csv", "samples.csv" + output.replace("all", "all/{row.sample}")
    )
    assert "writes where step merge does" in study.refusal()


def test_input_of_each_rank_counts(study):
    source = f"raw/{study.name}/part{{task}}"
    (study.folder / "study.yaml").write_text(
        f"study: {study.name}\njobs:\n"
        f"- {{name: gang, image: '{IMAGE}', argv: ['true'], nodes: 2, input: ['{source}']}}"
    )
    (study.raw / "part0").touch()
    assert "part1 does not exist" in study.refusal()


def test_plan_names_the_work_that_it_repeats_and_can_wait_for_a_confirmation(study):
    step = {"request": {"name": "slow", "image": IMAGE, "script": "sleep 2", "array": "1-2"}}
    route = f"/studies/{study.name}/runs"
    study.site.api("alice", "POST", route, {"steps": [step]})
    study.goctl("study", "wait", study.name)
    again = {"steps": [step], "force": ["slow"], "repeated_seconds_max": 3}
    plan = study.site.api("alice", "POST", route, again)
    assert plan["repeated_seconds"] >= 4 and plan["needs_confirmation"] and plan["version"] == 1


def test_newest_version_survives_a_purge(study):
    site = study.site
    study.update()
    study.edit("lanes.csv", "lung,1,1", "lung,1,2")
    study.update()
    report = study.report()
    marker = study.submit("--wait", "--image", IMAGE, "--", "true")
    site.admin("policy", "set", "--history-segment-size", "1K", "--history-max-size", "8K")
    study.submit("--wait", "--image", IMAGE, "--array", "1-80", "--", "true")
    wait_until(
        lambda: "purged" in str(site.request("head1", "alice", "GET", f"/jobs/{marker}")), "a purge"
    )
    assert study.update() == {} and study.report() == report
    study.edit("lanes.csv", "lung,1,2", "lung,1,3")
    assert study.update() == LUNG
