"""Nothing that is needed is deleted by the way, and what is called removed is gone."""

import subprocess

import pytest

from keeping import damage, kept, restart_worker, small_site, wait_kept
from nodes import PASSWORD
from study import Study
from support.processes import wait_until

WRITE = ["--wrap", "mkdir out; echo 1 > out/a; echo 2 > out/b; echo log"]
FULL = {
    "GODOCKER_STORAGE__MIN_FREE_MIB": "1000000000",
    "GODOCKER_STORAGE__RETENTION_MIN_HOURS": "0",
}


@pytest.fixture
def site():
    with small_site() as site:
        yield site


@pytest.fixture
def study(site, tmp_path):
    return Study(site, tmp_path)


def refusal_of_node(site):
    return site.run_goctl("admin", "admin", "node", "remove", "process1", "--yes", code=9).stderr


def test_node_stays_until_all_its_results_have_a_copy(study):
    site = study.site
    whole = study.submit("--wait", "--keep", "out", "--upload", "one.sh", *WRITE)
    part = study.submit("--wait", "--keep", "out", "--wrap", "touch out extra")
    array = study.submit("--wait", "--array", "0-1", *WRITE)
    said = refusal_of_node(site)
    assert f"2 tasks of job {array} of alice, and they are not kept" in said
    assert f"job {part} of alice, and only some" in said
    assert f"job {whole} " not in said
    assert "--lose-results" in said

    study.goctl("keep", part, ".")
    study.goctl("keep", array)
    study.submit("--hold", "--results-of", f"{whole}:out", "--", "true")
    site.admin("node", "remove", "process1", "--yes")
    assert study.goctl("files", "get", f"{array}_1", "work/out/b", "-").stdout == "2\n"


def test_shared_directory_is_no_copy_if_no_other_node_has_it(study):
    site = study.site
    for node in "head1", "process1":
        folder = site.root / f"shared-{node}"
        folder.mkdir(mode=0o755)
        env = {"GODOCKER_STORAGE__SHARED_DIR": str(folder)}
        site.goagent(node, "init-storage", **env).wait()
        site.stop(node)
        site.start(node, **env)
    job = study.submit("--wait", *WRITE)
    assert f"job {job} of alice" in refusal_of_node(site)


def test_results_of_a_removed_node_are_called_lost(study):
    site, job = study.site, study.submit("--wait", *WRITE)
    study.submit("--hold", "--results-of", f"{job}:out", "--", "true")
    assert "waits for them" in refusal_of_node(site)
    site.admin("node", "remove", "process1", "--yes", "--lose-results")
    # The node may answer until its connection is closed.
    logs = [site.programs / "goctl", "logs", job]
    options = {"env": site.goctl_env("alice"), "capture_output": True}
    wait_until(lambda: subprocess.run(logs, check=False, **options).returncode, "the log is gone")
    said = study.goctl("logs", job, code=1).stderr
    assert "are gone" in said
    assert "retry" not in said
    assert "node removed" in study.goctl("results").stdout
    assert "nothing left to keep" in study.goctl("keep", job, code=3).stderr


def test_file_stays_while_a_consumer_takes_it(study):
    script = "mkdir out runs; touch out/a runs/m tmp; ln -s ../runs/m out/l"
    job = study.submit("--wait", "--wrap", script)
    consumer = study.submit("--hold", "--results-of", f"{job}:out", "--", "true")
    for path in "work", "work/out", "work/./out/a", "work/runs":
        assert f"job {consumer} has not" in study.goctl("files", "rm", job, path, code=9).stderr
    study.goctl("files", "rm", job, "work/tmp")
    study.goctl("files", "rm", "--lose-results", job, "work/runs")
    study.goctl("keep", job, "out/a")
    assert f"job {consumer} has not" in study.goctl("keep", "--remove", job, code=9).stderr
    study.goctl("keep", "--remove", "--lose-results", job)


def test_file_stays_if_a_correction_has_inherited_it(study):
    old = study.submit("--wait", *study.sheet("liver,1 lung,2"), "one.sh")
    study.goctl("rerun", "--changed", "--wait", *study.sheet("lung,3 liver,1"), old)
    new = study.last()
    said = study.goctl("files", "rm", f"{old}_0", "work/out", code=9).stderr
    assert f"job {new} has inherited" in said
    assert "from 1 of the tasks" in study.goctl("files", "rm", f"{old}_*", "work", code=1).stderr
    study.goctl("files", "get", new, "work/out")
    assert sorted(study.files().values()) == ["liver 1", "lung 3"]
    study.goctl("files", "rm", "--lose-results", f"{old}_0", "work/out")


def test_removed_file_is_gone_for_a_guest(study):
    site, job = study.site, study.submit("--wait", "--keep", ".", *WRITE)
    site.api("admin", "PUT", "/users/bob", {"uid": 4400, "gid": 4400})
    site.api("admin", "PUT", "/users/bob/password", {"password": PASSWORD})
    site.login("bob")
    study.goctl("share", job, "bob")
    for path in "work/out/b", "work", "stdout.log":
        for option in [], ["--lose-results"]:
            assert "for guests" in study.goctl("files", "rm", *option, job, path, code=9).stderr
    study.goctl("keep", "--remove", job)
    study.goctl("files", "rm", job, "work/out/b")
    study.goctl("keep", job)
    site.goctl("bob", "files", "get", job, "work/out/b", "-", code=3)
    study.goctl("files", "rm", "--node-only", job, "work")
    assert site.goctl("bob", "files", "get", job, "work/out/a", "-") == "1"


def test_path_without_a_written_file_is_not_kept(study):
    site = study.site
    script = "mkdir empty; [ $GO_TASK_ID = 0 ] || touch answer"
    job = study.submit("--wait", "--array", "0-1", "--upload", "one.sh", "--wrap", script)
    for path in "work/answer", "empty", "one.sh":
        assert "no file there" in study.goctl("keep", job, "answer", path, code=3).stderr
    assert site.api("alice", "GET", "/kept")["items"] == []
    study.goctl("keep", job, "answer")
    assert kept(site, job)["files"] == 1


def test_full_node_removes_only_what_has_a_verified_copy(study):
    site = study.site

    def jobs_on_disk():
        return {path.name.split("-")[0] for path in site.root.glob("process1/attempts/*-0-1")}

    unkept = study.submit("--wait", *WRITE)
    part = study.submit("--wait", "--keep", "out", "--wrap", "touch out extra")
    damaged = study.submit("--wait", "--keep", ".", "--wrap", "seq 1000000 > out")
    whole = study.submit("--wait", "--keep", "out", *WRITE)
    [blob] = (site.root / "head1/uploads").glob("*/*-4194304")
    damage(blob, 1_000)
    # The copy cannot be repaired, so the node has the only intact rest of the file.
    damage(site.root / f"process1/attempts/{damaged}-0-1/work/out", 1_000)
    restart_worker(site, **FULL)
    site.wait_finding("node_not_ready", "results of alice take")
    assert jobs_on_disk() == {unkept, part, damaged}
    assert study.goctl("files", "get", whole, "work/out/a", "-").stdout == "1\n"

    waiting = study.submit("--", "true")
    for said in study.goctl("why", waiting).stdout, study.goctl("overview").stderr:
        assert "process1 is full" in said
        assert "goctl files rm" in said
    study.goctl("keep", unkept)
    wait_kept(site, unkept)
    wait_until(lambda: unkept not in jobs_on_disk(), "the kept job leaves the node", 60)
    restart_worker(site)
    study.goctl("wait", waiting)
    assert "is full" not in study.goctl("overview").stderr
