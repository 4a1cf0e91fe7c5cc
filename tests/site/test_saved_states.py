"""The usual ways in which programs save their state work with `--checkpoint`."""

import tempfile
from pathlib import Path

import pytest

from keeping import small_site
from study import Study
from support.processes import wait_until

# On SIGTERM, it needs a second to save. With a saved state, it prints that and is done.
TRAIN = """[ ! -e state ] || exec cat state
trap 'sleep 1; echo saving; echo saved > state; exit 0' TERM
echo ready
sleep 600 & wait
"""
RETRY = ["--checkpoint", "state", "--retry-delay", "1s", "--retry"]


@pytest.fixture(scope="module")
def site():
    with small_site() as site:
        yield site


@pytest.fixture
def study(site):
    study = Study(site, Path(tempfile.mkdtemp(dir=site.root)))
    (study.folder / "train.sh").write_text(TRAIN)
    return study


def states(study, job):
    return [attempt["state"] for attempt in study.site.job(job)["attempts"]]


def log(study, job, attempt):
    path = f"/jobs/{job}/files/content?path=stdout.log&attempt={attempt}"
    return study.site.request("head1", "alice", "GET", path)[1]


@pytest.mark.parametrize("streams", [[], ["--stdout", "copy"]], ids=["log", "file"])
def test_child_of_a_script_gets_the_signal_and_the_grace_period(study, streams):
    options = [*RETRY, "1:timeout", "--time", "4s", "--upload", "train.sh", *streams]
    job = study.submit(*options, "--wait", "--wrap", "sh train.sh; echo after")
    assert states(study, job) == ["timed_out", "succeeded"]
    assert [log(study, job, 1), log(study, job, 2)] == ["ready\nsaving\n", "saved\nafter\n"]


def test_process_that_ignores_the_signal_is_killed_after_the_grace_period(study):
    script = "(trap '' TERM; echo ready; sleep 600); true"
    job = study.submit("--checkpoint", "state", "--grace", "1s", "--wrap", script)
    wait_until(lambda: log(study, job, 1) == "ready\n", "it runs")
    study.goctl("cancel", job)
    wait_until(lambda: states(study, job) == ["cancelled"], "it ends")


def test_early_signal_needs_the_meaning_of_exit_code_0(study):
    options = [*RETRY, "1:timeout", "--time", "60s", "--signal", "TERM@57"]
    said = study.goctl("submit", *options, "train.sh", code=2).stderr
    assert "--exit-after-signal saved" in said

    job = study.submit(*options, "--exit-after-signal", "saved", "--wait", "train.sh")
    assert (states(study, job), log(study, job, 2)) == (["timed_out", "succeeded"], "saved\n")

    script = "trap 'sleep 1; kill -0 $! && echo alone; exit 0' TERM; sleep 600 & wait"
    job = study.submit(*options, "--exit-after-signal", "done", "--wait", "--wrap", script)
    assert (states(study, job), log(study, job, 1)) == (["succeeded"], "alone\n")


def test_exit_with_a_named_code_leaves_a_fallback(study):
    script = """case $GO_ATTEMPT in
        1) echo whole > state; exit 85;;
        2) echo $GO_CHECKPOINT_STATE; echo half > state; kill -KILL $$;;
        3) echo $GO_CHECKPOINT_STATE $(cat state $GO_CHECKPOINT_CLEAN);;
    esac"""
    job = study.submit(*RETRY, "2:exit=85,exit=137", "--wait", "--wrap", script)
    assert [log(study, job, 2), log(study, job, 3)] == ["clean\n", "killed half whole\n"]
