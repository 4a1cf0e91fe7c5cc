"""A node stores results and uploaded files once, and gives these copies up first."""

import hashlib
import os
import shutil
import subprocess
from pathlib import Path

import pytest

from keeping import restart_worker, small_site
from nodes import PASSWORD
from study import Study
from support.processes import wait_until

MIB = 1 << 20
INDEX = "mkdir out; head -c 8M /dev/urandom > out/i; echo x | gzip > out/x.gz; md5sum out/i"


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


class Cost:
    """The growth of the job directories, and the bytes on the network of the site."""

    def __init__(self, site):
        self.attempts = site.root / "process1/attempts"
        self.before = self.read()

    def read(self):
        wait_until(lambda: str(self.attempts) not in Path("/proc/mounts").read_text(), "no mount")
        du = subprocess.run(["du", "-sxB1", self.attempts], capture_output=True, check=False)
        devices = Path("/proc/net/dev").read_text()
        return int((du.stdout.split() or [0])[0]), int(devices.split("lo:")[1].split()[0])

    def mib(self):
        """Both since the last call."""
        now = self.read()
        grown = [(new - old) // MIB for new, old in zip(now, self.before, strict=True)]
        self.before = now
        return tuple(grown)


def finished(study, script, *options):
    job = study.submit(*options, "--wrap", script)
    study.goctl("wait", job)
    return job


def output(study, job):
    return study.goctl("logs", "--stdout", job).stdout


def test_tasks_share_a_result_and_change_it_unseen(study):
    index = finished(study, INDEX)
    digest = output(study, index).split()[0]
    cost = Cost(study.site)
    script = "md5sum out/i; gunzip out/x.gz; rm out/i; echo $GO_TASK_ID >> out/x"
    for _ in range(2):
        job = finished(study, f"set -e; {script}", "--array=0-5", "--results-of", f"{index}:out")
        assert output(study, job).count(digest) == 6
    disk, network = cost.mib()
    assert disk < 10 and network < 4
    study.goctl("wait", job, "--download", "out")
    assert study.files() == {f"{task}/x": f"x\n{task}" for task in range(6)}


def test_result_of_the_same_node_takes_no_space_and_acts_as_a_copy(study):
    index = finished(study, f"{INDEX}; chmod 750 out out/i; touch -d 2020-01-01 out/i out")
    digest = output(study, index).split()[0]
    takes = f"--results-of={index}:out"
    cost = Cost(study.site)
    seen = study.run(takes, "--wrap", "md5sum out/i; stat -c '%a %y' out; stat -c '%h %a %y' out/i")
    reader = study.last()
    assert cost.mib() == (0, 0)
    assert seen.stdout.startswith(digest)
    assert "\n750 2020-01-01" in seen.stdout and "\n1 750 2020-01-01" in seen.stdout

    for change in "gzip out/i; gunzip out/i", "mv out o; chmod 600 o/i; mv o out", "ln out/i j":
        script = f"set -e; {change}; md5sum out/i; echo more >> out/i"
        assert study.run(takes, "--wrap", script).stdout.startswith(digest)
    (study.folder / "new").write_text("new")
    study.goctl("files", "put", index, "new", "work/out/i")
    assert study.run(takes, "--", "cat", "out/i").stdout == "new"
    study.goctl("files", "get", reader, "work/out/i", "old")
    assert hashlib.md5((study.folder / "old").read_bytes()).hexdigest() == digest


def test_any_name_can_be_linked(study):
    job = finished(study, "mkdir -p out/.go-stub; seq 400000 | tee out/a > out/.go-stub/.go-stub")
    links = study.run(f"--results-of={job}:out", "--wrap", "find out -type f -links 1 | wc -l")
    assert links.stdout == "2\n"


def test_stubs_that_have_lost_their_attributes_are_not_read(study):
    index = finished(study, INDEX)
    read = [f"--results-of={index}:out", "--", "md5sum", "out/i"]
    assert study.run(*read).stdout == output(study, index)
    layer = next(study.site.root.glob(f"process1/attempts/{study.last()}-*.results0"))
    for path in (layer / "stubs").rglob("*"):
        for name in os.listxattr(path):
            os.removexattr(path, name)
    assert (layer / "stubs/work/out/i").exists()
    assert study.run(*read).stdout == output(study, index)


def test_node_fetches_only_the_samples_that_it_lacks(study):
    site = study.site
    write = "mkdir out; head -c 4M /dev/urandom > out/b"
    job = finished(study, write, "--array=0-2", "--keep", "out")
    study.goctl("keep", job)
    merge = ["--results-of", f"{job}:out", "--wrap", "cat out/*/b | md5sum"]
    files = [site.root / f"process1/attempts/{job}-{task}-1/work/out/b" for task in range(3)]
    digest = hashlib.md5(b"".join(file.read_bytes() for file in files)).hexdigest()
    files[1].unlink()
    cost = Cost(site)
    assert digest in study.run(*merge).stdout
    assert 4 <= cost.mib()[1] < 7
    study.run("--results-of", f"{job}_1:out:other", "--", "true")
    assert cost.mib()[1] < 2


def test_edited_and_repaired_results_are_not_taken_from_an_old_layer(study):
    job = finished(study, "mkdir out; seq 99999 > out/n; echo $Q > out/q", "--array=0-1", "-eQ=1")
    read = ["--results-of", f"{job}:out", "--wrap", "cat out/*/q"]
    assert study.run(*read).stdout.split() == ["1", "1"]
    (study.folder / "q").write_text("2\n")
    study.goctl("files", "put", f"{job}_0", "q", "work/out/q")
    assert study.run(*read).stdout.split() == ["2", "1"]
    study.goctl("rerun", f"{job}_1", "-eQ=3", "--wait")
    assert study.run(*read).stdout.split() == ["2", "3"]


def test_layers_replace_uploads_and_share_a_folder(study):
    job = finished(study, "seq 99999 | tee out.a > out.b; echo 1 > out.c", "--array=0-1")
    (study.folder / "out").mkdir()
    (study.folder / "out/old").touch()
    takes = [f"--results-of={job}:out.{name}" for name in "cab"]
    done = study.run("--upload=.", *takes, "--wrap", "ls out one.sh")
    names = [f"{task}.{name}" for task in "01" for name in "abc"]
    assert done.stdout.split() == ["one.sh", "out:", *names]
    assert done.stderr.count("replace the uploaded out/old") == 1
    many = [f"--results-of={job}_0:out.a:copy{number}" for number in range(8)]
    assert study.run(*many, "--wrap", "cat copy* | wc -l").stdout == f"{8 * 99999}\n"


def test_edited_script_costs_a_node_only_the_script(study):
    data = os.urandom(12 * MIB)
    (study.folder / "data").write_bytes(data)
    (study.folder / "gone").write_text("made-up-secret")
    cost = Cost(study.site)
    for version in range(3):
        (study.folder / "a.sh").write_text(f"echo {version} $(ls); md5sum data; cp data copy")
        job = finished(study, "sh a.sh; rm copy", "--upload=.")
        assert output(study, job).startswith(f"{version} a.sh cmd.sh data")
        assert ("gone" in output(study, job)) == (version == 0)
        assert hashlib.md5(data).hexdigest() in output(study, job)
        assert (max(cost.mib()) < 2) == (version > 0)
        (study.folder / "gone").unlink(missing_ok=True)
    job = finished(study, "sh a.sh", "--upload=.")
    study.goctl("share", job, "bob")
    refused = study.site.run_goctl("bob", "files", "get", job, "work", code=1, cwd=study.folder)
    assert "content of an upload" in refused.stderr


def test_full_node_gives_up_copies_and_no_result(study):
    site = study.site
    first, second = (finished(study, INDEX) for _ in range(2))
    # A result that replaces an upload is a copy.
    (study.folder / "out").mkdir()
    (study.folder / "out/old").touch()
    job = finished(study, "echo 1 > out/n", "--results-of", f"{first}:out", "--upload=out")
    shutil.rmtree(study.folder / "out")
    renamed = finished(study, "mv out mine", "--results-of", f"{second}:out")
    linked = finished(study, "true", "--results-of", f"{first}:out")
    cost = Cost(site)
    restart_worker(site, GODOCKER_STORAGE__MIN_FREE_MIB=str(1 << 30))
    try:
        wait_until(lambda: "copies of inputs" in site.nodes["process1"].stderr, "an eviction", 60)
    finally:
        restart_worker(site)
    site.wait_ready()
    assert cost.mib()[0] <= -8
    for reader in job, linked:
        lost = study.goctl("files", "get", reader, "work/out", f"all{reader}", code=1)
        assert "free space" in lost.stderr
    study.goctl("wait", job, "--download", "out")
    assert study.files() == {"n": "1"}
    assert "unchanged inputs" in study.run("--results-of", f"{job}:out", "--", "true").stderr
    assert "kept" in study.goctl("keep", job, "out").stdout
    for source, path in (first, "out"), (renamed, "mine"):
        read = study.run("--results-of", f"{source}:{path}", "--", "md5sum", f"{path}/i")
        assert read.stdout[:32] == output(study, first if path == "out" else second)[:32]


def test_one_command_frees_the_files_of_an_array(study):
    script = "[ $GO_TASK_ID = 1 ] || mkdir bam; touch qc"
    job = finished(study, script, "--array=0-2")
    study.goctl("share", job, "bob")
    study.site.run_goctl("bob", "files", "rm", f"{job}_*", "work/bam", code=5)
    assert "from 2 of the tasks" in study.goctl("files", "rm", f"{job}_*", "work/bam").stderr
    study.goctl("files", "rm", f"{job}_*", "work/bam", code=1)
    study.goctl("files", "rm", f"{job}_[0-1]", "work")
    left = study.site.root.glob(f"process1/attempts/{job}-*/work/*")
    assert sorted(path.name for path in left) == ["cmd.sh", "qc"]
    study.goctl("keep", job, "qc")
    assert f"not removed: {job}_2" in study.goctl("files", "rm", f"{job}_*", "work", code=1).stderr
