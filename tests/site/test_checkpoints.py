"""`--checkpoint`: what the next attempt gets and is told, from the heads and from a volume."""

import json
import signal
import tempfile
import time
from pathlib import Path

import pytest

from keeping import restart_worker, restore, save_backup, small_site
from lab import IMAGE, SMALL
from study import Study
from support.processes import wait_until

ON_VOLUME = ["--keep", "ck", "--keep-on", "data/study"]
STORES = pytest.mark.parametrize("store", [[], ON_VOLUME], ids=["heads", "volume"])
# Prints what it has got, adds its number, and then does what the test gives for its attempt.
SCRIPT = """trap 'exit 0' TERM
pause() { echo waiting >&2; sleep 600 & wait; }
echo $GO_CHECKPOINT_STATE $(cat ck/n 2> /dev/null) ${GO_CHECKPOINT_LOSS:+loss} \\
    ${GO_CHECKPOINT_CLEAN:+or $(cat $GO_CHECKPOINT_CLEAN/n)}
mkdir -p ck; echo $GO_ENTRY$GO_ATTEMPT >> $GO_CHECKPOINT/n
"""
FAILS_FIRST = "[ $GO_CHECKPOINT_STATE != first ]"
RETRY = ["--retry", "5:exit,timeout", "--retry-delay", "1s"]


class Training(Study):
    def start(self, *options, attempts):
        cases = "".join(f"{number}) {text};;\n" for number, text in enumerate(attempts, 1))
        script = f"{SCRIPT}case $GO_ATTEMPT in\n{cases}esac"
        return self.submit("--checkpoint", "ck", *options, "--wrap", script)

    def log(self, job, attempt, name="stdout"):
        path = f"/jobs/{job}/files/content?path={name}.log&attempt={attempt}"
        status, text = self.site.request("head1", "alice", "GET", path)
        return text.strip() if status == 200 else ""

    def wait_paused(self, job, attempt):
        wait_until(lambda: "waiting" in self.log(job, attempt, "stderr"), "it waits", 90)

    def rerun(self, *args, code=0):
        return self.goctl("rerun", "-q", "--wait", *args, code=code).stdout.split()[0]

    def archives(self, job):
        return list(self.site.data.glob(f"study/.go-checkpoints-alice/{job}_*/*"))

    def uses_quota(self):
        return "checkpoints" in self.goctl("quota").stdout


@pytest.fixture(scope="module")
def site():
    with small_site() as site:
        site.join("process2")
        site.wait_ready()
        yield site


@pytest.fixture
def study(site):
    return Training(site, Path(tempfile.mkdtemp(dir=site.root)))


def node_of(site, job):
    return site.job(job)["attempts"][-1]["node"]


@STORES
def test_checkpoint_follows_a_drain_a_kill_and_a_requeue(site, study, store):
    attempts = ["pause", "trap - TERM; pause", "trap - TERM; pause", "pause"]
    job = study.start("--requeue", *store, attempts=attempts)
    study.wait_paused(job, 1)
    first = node_of(site, job)
    site.admin("node", "drain", first, "--deadline", "now")
    study.wait_paused(job, 2)
    assert node_of(site, job) != first
    site.admin("node", "undrain", first)
    for attempt in 3, 4:
        study.goctl("requeue", job)
        study.wait_paused(job, attempt)
    shown = study.goctl("show", job).stdout
    assert "#3: killed" in shown and "#1: clean" in shown
    assert study.uses_quota() == (not store)
    wait_until(lambda: len(study.archives(job)) == (2 if store else 0), "two stay")
    assert "has not finished" in study.goctl("keep", "--remove-checkpoints", job, code=9).stderr
    study.goctl("requeue", job)
    study.goctl("wait", job)
    logs = [study.log(job, attempt) for attempt in range(1, 6)]
    assert logs == ["first", "clean 1", "killed 1 2 or 1", "killed 1 2 3 or 1", "clean 1 2 3 4"]
    assert "may have been writing" in study.log(job, 3, "stderr")
    assert not study.uses_quota()
    wait_until(lambda: not study.archives(job), "a success removes the archives")


@STORES
def test_folder_is_as_it_was_left_and_replaces_the_upload(study, store):
    (study.folder / "ck").mkdir()
    for name in "given", "removed":
        (study.folder / "ck" / name).write_text(name)
    listing = "find ck ! -type l -printf '%p %m %T@\\n' | sort; cat ck/last ck/given | md5sum"
    script = f"""if [ $GO_ATTEMPT = 1 ]; then
        rm ck/removed; mkdir ck/empty; seq 900000 > ck/big; chmod 500 ck/big
        ln -s $PWD/ck/big ck/last
    fi; {listing}; {FAILS_FIRST}"""
    job = study.submit("--upload", ".", "--checkpoint", "./ck/", *RETRY, *store, "--wrap", script)
    study.goctl("wait", job)
    assert "ck/given" in study.log(job, 1)
    assert study.log(job, 2) == study.log(job, 1)
    consumer = study.run("--results-of", f"{job}:ck", "--wrap", "wc -l < ck/big")
    assert consumer.stdout.strip() == "900000"


def test_time_limit_preemption_and_own_requeue(site, study):
    site.admin("queue", "set", "idle", "--priority", "1", "--preemptible")
    site.admin("queue", "set", "urgent", "--priority", "90")
    own = "trap '' TERM; goctl requeue $GO_JOB_ID >&2; exit 0"
    options = ["--queue", "idle", "--requeue", "--time", "1h", "--cpu", "16"]
    job = study.start(*options, attempts=[own, "pause", "pause"])
    study.wait_paused(job, 2)
    study.run("--queue", "urgent", "--cpu", "16", "--nodes", "2", "--wrap", "true")
    study.wait_paused(job, 3)
    assert study.log(job, 3) == "clean 1 2"
    study.goctl("update", job, "--time", "1s")
    wait_until(lambda: site.job(job)["state"] == "timed_out", "the time limit")
    resumed = study.goctl("rerun", "-q", "--resume", "--time", "1h", job).stdout.strip()
    study.wait_paused(resumed, 2)
    assert study.log(resumed, 1) == "clean 1 2 3"
    study.goctl("cancel", resumed)
    wait_until(lambda: site.job(resumed)["state"] == "cancelled", "it has stopped")
    assert study.uses_quota()
    study.goctl("keep", "--remove-checkpoints", resumed)
    assert not study.uses_quota()


@STORES
def test_rerun_resumes_only_on_request_and_only_its_own_sample(site, study, store):
    job = study.start(*study.sheet("liver,1 lung,2"), *store, attempts=[FAILS_FIRST])
    study.goctl("wait", job, code=1)
    edited = study.goctl("rerun", "--resume", *study.sheet("liver,1 lung,3"), job, code=9)
    assert "task 1 would get another row" in edited.stderr
    assert "not yours" in site.goctl("admin", "rerun", "--resume", job, code=9)
    key = ["--idempotency-key", f"resume-{job}"]
    resumed = study.rerun("--resume", *key, f"{job}_1")
    assert study.rerun("--resume", *key, f"{job}_1") == resumed
    assert study.log(f"{resumed}_1", 1) == "failed lung1"
    again = study.goctl("rerun", "--resume", f"{job}_1", code=2).stderr
    assert "taken it over" in again and "resume the newest rerun" in again
    for earlier, task in (resumed, 1), (job, 0):
        plain = study.rerun(f"{earlier}_{task}", code=1)
        assert study.log(f"{plain}_{task}", 1) == "first"
        study.goctl("keep", "--remove-checkpoints", plain)

    warnings = study.python(f"cluster.job({job}).rerun(resume=True, env=dict(A='1'))").stderr
    assert "no checkpoint for 1 of" in warnings and "change of its variables" in warnings
    last = study.last()
    study.goctl("wait", last)
    assert [study.log(f"{last}_{task}", 1) for task in (0, 1)] == ["failed liver1", "missing loss"]
    wait_until(lambda: not study.archives(job), "a success removes the archives")


@pytest.mark.parametrize("client", ["goctl", "python"])
def test_resumed_array_repairs_only_what_has_not_succeeded(site, study, client):
    attempts = [f"[ $GO_ENTRY = liver ] || {FAILS_FIRST}"]
    job = study.start(*study.sheet("liver,1 lung,2"), attempts=attempts)
    study.goctl("wait", job, code=1)
    assert f"goctl rerun --resume --failed {job}" in study.goctl("show", job).stdout
    if client == "goctl":
        study.rerun("--resume", job)
    else:
        study.python(f"cluster.job({job}).rerun(resume=True).wait()")
    assert site.job(study.last())["spec"]["only_tasks"] == "1"
    merge = study.submit("--wait", f"--results-of={job}:ck", "--wrap", "cat ck/*/n")
    assert study.log(merge, 1).split() == ["liver1", "lung1", "lung1"]


def test_task_does_not_resume_with_repaired_results(study):
    sheet = study.sheet("liver,1 lung,2")
    first = study.submit("--wait", *sheet, "--wrap", "echo ${K:-1} > seed")
    job = study.start(*sheet, f"--results-of={first}_{{task}}:seed", attempts=[FAILS_FIRST])
    study.goctl("wait", job, code=1)
    repair = study.rerun("-e", "K=7", f"{first}_0")
    for options in [], ["--with-consumers"]:
        refusal = study.goctl("rerun", "--resume", *options, job, code=9).stderr
        assert f"job {repair} has since repaired" in refusal
    other = f"--results-of={first}_0:seed"
    assert "other results" in study.goctl("rerun", "--resume", other, job, code=9).stderr
    assert study.log(study.rerun("--resume", f"{job}_1") + "_1", 1) == "failed lung1"


@pytest.mark.parametrize("is_added", [False, True])
def test_attempts_read_the_same_results_despite_a_repair(study, is_added):
    script = "mkdir in; echo ${K:-1} > in/seed"
    if is_added:
        script += "; [ $GO_ENTRY$K != lung ]"
    first = study.submit(*study.sheet("liver,1 lung,2"), "--wrap", script)
    options = ["--requeue", f"--results-of={first}:in"] + ["--allow-missing-results"] * is_added
    job = study.start(*options, attempts=["pause", "cat in/*/seed"])
    study.wait_paused(job, 1)
    study.rerun("-e", "K=7", f"{first}_1")
    study.goctl("requeue", job)
    study.goctl("wait", job)
    assert study.log(job, 2).splitlines()[1:] == (["1"] if is_added else ["1", "1"])
    shown = study.goctl("show", job)
    assert "are outdated" in shown.stdout + shown.stderr


def test_changed_or_removed_archive_fails_the_attempt(site, study):
    job = study.start(*ON_VOLUME, attempts=[f"echo weights > ck/w; {FAILS_FIRST}"])
    study.goctl("wait", job, code=1)
    [archive] = study.archives(job)
    intact = archive.read_bytes()

    def failure():
        study.goctl("rerun", "--resume", "last")
        new = study.last()
        wait_until(lambda: site.job(new)["state"] == "input_failed", "it fails")
        return site.job(new)["attempts"][0]["message"]

    archive.write_bytes(intact.replace(b"weights", b"heights"))
    assert f"{archive.name}: the file was changed" in failure()
    archive.unlink()
    assert "cannot restore the checkpoint" in failure()
    archive.write_bytes(intact)
    assert study.log(study.rerun("--resume", "last"), 1) == "failed 1"


@pytest.mark.parametrize(
    ("options", "command", "cause"),
    [
        ([], "truncate -s 9M ck/big", "keep quota"),
        ([*ON_VOLUME, "--checkpoint-time", "2s"], "truncate -s 900G ck/big", "--checkpoint-time"),
        ([], "chmod 0 ck/n", "ck/n"),
        ([], "mv ck other; ln -s other ck", "is a link"),
    ],
    ids=["quota", "deadline", "unreadable", "link"],
)
def test_job_is_told_of_a_missed_copy(site, study, options, command, cause):
    site.admin("policy", "set", "--keep-quota", "4M")
    job = study.start(*options, attempts=["pause", f"{command}; pause"])
    for attempt in 1, 2:
        study.wait_paused(job, attempt)
        study.goctl("requeue", job)
    study.goctl("wait", job)
    site.admin("policy", "set", "--keep-quota", "1G")
    assert study.log(job, 3) == "clean 1 loss"
    assert cause in study.log(job, 2, "stderr") and cause in study.log(job, 3, "stderr")


def test_unsupported_requests_are_refused(study):
    for options, message in [
        (["--checkpoint", "."], "working directory"),
        (["--checkpoint", "/data/ck"], "working directory"),
        (["--checkpoint", "cmd.sh"], "its script"),
        (["--checkpoint", "ck{task}"], "placeholder"),
        (["--checkpoint", "ck", "--nodes", "2"], "several nodes"),
        (["--checkpoint", "ck", "--checkpoint-time", "1h"], "900 seconds"),
        (["--checkpoint-time", "1m"], "add --checkpoint"),
    ]:
        assert message in study.goctl("submit", *SMALL, *options, "--wrap", "true", code=2).stderr


@STORES
def test_confined_job_gets_its_own_checkpoint_and_no_other(site, study, store):
    other = study.start(*store, attempts=[FAILS_FIRST])
    study.goctl("wait", other, code=1)
    tries = f"! goctl rerun --resume {other} && ! goctl keep --remove-checkpoints {other}"
    own = "trap '' TERM; goctl requeue $GO_JOB_ID >&2"
    job = study.start(*store, attempts=[own, tries])
    study.goctl("wait", job)
    assert study.log(job, 2) == "clean 1"
    assert study.log(study.rerun("--resume", other), 1) == "failed 1"


def test_single_file_in_a_batch(study):
    script = f"#!/bin/sh\necho $GO_ATTEMPT >> a/n || mkdir a; echo x >> a/n; cat a/n; {FAILS_FIRST}"
    job = {"script": script, "checkpoint": "a/n", "retry": "1:exit", "retry_delay_seconds": 1}
    (study.folder / "batch.json").write_text(json.dumps({"jobs": [job]}))
    study.goctl("submit", "--wait", "--batch", "batch.json")
    assert study.log(study.last(), 2).split() == ["x", "2", "x"]


@pytest.mark.long
@pytest.mark.parametrize("options", [[], ["--root"], ["--array", "0-2"]])
def test_containers_resume_after_their_time_limit(lab, tmp_path, options):
    study = Training(lab, tmp_path)
    lab.admin("policy", "set", "--root-everyone")
    job = study.start("--image", IMAGE, "--time", "3s", *RETRY, *options, attempts=["pause"])
    study.goctl("wait", job)
    assert study.log(f"{job}_1" if "--array" in options else job, 2) == "clean 1"


@pytest.mark.long
@STORES
def test_restarted_agent_saves_and_lost_node_replaces_nothing(site, study, store):
    timeouts = "--heartbeat 1s --suspect-after 4s --lease 15s --lease-margin 5s"
    site.admin("policy", "set", *timeouts.split())
    site.admin("node", "drain", "process2")
    job = study.start("--requeue", *store, attempts=["pause", "pause", "pause"])
    study.wait_paused(job, 1)
    study.goctl("requeue", job)
    restart_worker(site)
    study.wait_paused(job, 2)
    assert study.log(job, 2) == "clean 1"
    site.admin("node", "undrain", "process2")
    site.nodes["process1"].send_signal(signal.SIGSTOP)
    try:
        wait_until(lambda: node_of(site, job) == "process2", "the node is down", 300)
        study.wait_paused(job, 3)
    finally:
        site.nodes["process1"].send_signal(signal.SIGCONT)
    site.wait_ready()
    assert study.log(job, 3) == "clean 1 loss"
    assert "its node was lost" in study.log(job, 3, "stderr")
    study.goctl("requeue", job)
    study.goctl("wait", job)
    assert study.log(job, 4) == "clean 1 3"


def test_backup_has_no_checkpoint_and_the_job_is_told(site, study):
    job = study.start(attempts=["head -c 3M /dev/urandom > ck/big; pause"])
    study.wait_paused(job, 1)
    for node in "process1", "process2":
        site.admin("node", "drain", node)
    study.goctl("requeue", job)
    wait_until(lambda: site.job(job)["state"] == "pending", "it is requeued")
    backup = save_backup(site)
    assert backup.stat().st_size < 2 << 20
    restore(site, backup)
    wait_until(lambda: not study.uses_quota(), "the loss is known")
    assert "checkpoint" not in str(site.findings())
    site.admin("node", "undrain", "process1")
    site.goctl("admin", "release", job)
    study.goctl("wait", job)
    assert study.log(job, 2) == "missing loss"
    assert "no backup has checkpoints" in study.log(job, 2, "stderr")


@pytest.mark.long
def test_checkpoints_expire_only_after_the_end_of_their_job(site, study):
    # A single head does not believe a clock that has jumped.
    for head in "head2", "head3":
        site.join(head)
    wait_until(lambda: site.admin("raft", "status").count("voter") >= 3, "three voters", 60)
    site.admin("policy", "set", "--upload-retention", "1h")
    ended = [study.start(*store, attempts=[FAILS_FIRST]) for store in ([], ON_VOLUME)]
    for job in ended:
        study.goctl("wait", job, code=1)
    waiting = study.start(attempts=["pause"])
    study.wait_paused(waiting, 1)
    for node in "process1", "process2":
        site.admin("node", "drain", node)
    study.goctl("requeue", waiting)
    wait_until(lambda: site.job(waiting)["state"] == "pending", "it is requeued")
    for name in list(site.nodes):
        site.stop(name)
    site.set_clock(time.time() + 4 * 3_600)
    for name in "head1", "head2":
        site.start(name, needs_quorum=False)
    for name in "head3", "process1", "process2":
        site.start(name)
    wait_until(lambda: "can go on" not in study.goctl("show", ended[1]).stdout, "expiry", 90)
    for job in ended:
        assert "has no checkpoint" in study.goctl("rerun", "--resume", job, code=2).stderr
    site.admin("node", "undrain", "process1")
    study.goctl("wait", waiting)
    assert study.log(waiting, 2) == "clean 1"
    assert not study.uses_quota() and study.archives(ended[1])
