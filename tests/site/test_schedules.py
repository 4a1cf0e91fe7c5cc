"""Schedules on real heads, whose clocks are moved to just before a due time."""

import contextlib
import json
import signal
import time
from datetime import datetime

import pytest

from lab import PROGRAMS, SMALL, Lab
from support.processes import wait_until

HEADS = ["head1", "head2", "head3"]
# Enough to start the heads and to elect a leader.
LEAD_SECONDS = 8


@pytest.fixture
def site():
    with Lab.create(PROGRAMS, is_isolated=True) as site:
        site.init()
        site.add_alice()
        wait_until(lambda: site.cluster_version() >= 2, "the cluster version")
        yield site


def schedule(site, *args, **options):
    return site.goctl("alice", "schedule", *args, **options)


def show(site):
    return json.loads(schedule(site, "show", "s", "-o", "json"))


def hourly():
    """An expression that is next due in half an hour."""
    return f"{(time.gmtime().tm_min + 30) % 60} * * * *"


def restart_before_due(site, names, lead):
    """Returns the real time at which the next run is due."""
    due = datetime.fromisoformat(show(site)["next_run_at"]).timestamp()
    for name in list(site.nodes):
        site.stop(name)
    site.set_clock(due - lead)
    for name in names:
        site.start(name, needs_quorum=False)
    return due - int(site.env["FAKETIME"])


def find_leader(site):
    for name in HEADS:
        with contextlib.suppress(OSError):
            if site.request(name, "admin", "GET", "/raft")[1].get("role") == "leader":
                return name
    return None


def test_each_time_has_one_job_although_the_leader_is_killed(site):
    site.join("head2")
    site.join("head3")
    members = lambda: site.api("admin", "GET", "/raft")["members"]  # noqa: E731
    wait_until(lambda: [member["voter"] for member in members()] == [True] * 3)
    site.heads = HEADS
    schedule(site, "set", "s", "--cron", hourly(), "--overlap", "allow", *SMALL, "--", "true")

    for count, moment in enumerate(["after the run", "before the run"], 1):
        due = restart_before_due(site, HEADS, LEAD_SECONDS)
        wait_until(lambda: find_leader(site), "a leader")

        def has_run(count=count):
            return len(show(site)["runs"]) >= count

        if moment == "after the run":
            wait_until(has_run, "the run")
        else:
            time.sleep(max(0, due - 0.3 - time.time()))
        leader = wait_until(lambda: find_leader(site), "a leader")
        site.nodes[leader].send_signal(signal.SIGKILL)
        site.stop(leader)
        wait_until(lambda: find_leader(site), "the next leader")
        wait_until(has_run, f"the run, with the leader killed {moment}")

    runs = show(site)["runs"]
    assert [run["job"] for run in runs] == [2, 1]
    assert runs[0]["due_at"] != runs[1]["due_at"]
    assert site.goctl("alice", "ps", "-a", "-o", "name").split() == ["2", "1"]


def test_job_has_the_files_of_the_last_accepted_change(site):
    site.join("process1")
    folder = site.root / "project"
    folder.mkdir()
    job = [*SMALL, "--upload", ".", "--", "cat", "data"]
    assert "needs --cron" in schedule(site, "set", "s", *job, cwd=folder, code=2)
    (folder / "data").write_text("accepted")
    schedule(site, "set", "s", "--cron", "@yearly", *job, cwd=folder)
    (folder / "data").write_text("refused")
    assert "hour" in schedule(site, "set", "s", "--cron", "0 24 * * *", *job, cwd=folder, code=2)
    assert "need a script" in schedule(site, "set", "s", "--cpu", "2", code=2)
    schedule(site, "set", "s", "--cron", hourly())

    restart_before_due(site, ["head1", "process1"], 0)
    wait_until(lambda: "job 1 SUCCEEDED" in schedule(site, "list"), "the result")
    assert site.goctl("alice", "logs", "1") == "accepted"
    schedule(site, "remove", "s")
    assert site.api("alice", "GET", "/templates")["items"] == []


def test_days_that_cron_reads_differently_are_refused_with_the_remedy(site):
    for days, code in [("1-31/2 * SAT", 0), ("*/2 * SAT", 2), ("*/2 * +SAT", 0)]:
        args = ["set", "s", "--cron", f"0 16 {days}", "--time-zone", "UTC", *SMALL, "--", "true"]
        said = site.run_goctl("alice", "schedule", *args, code=code).stderr
        assert ("cron would" in said) == bool(code)
    due = datetime.fromisoformat(show(site)["next_run_at"])
    assert due.isoweekday() == 6 and due.day % 2 == 1
