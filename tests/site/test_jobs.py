"""What a job observes and leaves behind, on a current engine."""

import contextlib
import json
import os
import random
import struct
import subprocess
import zipfile

import pytest

from lab import IMAGE, SMALL, UID, import_image
from support.processes import wait_until


def test_stream_file_behaves_like_one_that_the_job_opened(lab):
    here = lab.directory("streams")
    script = "f=$GO_TASK_ID.out; echo 42 | tee $f; echo a; echo b >>$f; echo c; wc -l <$f >&2"
    options = ["-v", "data", "--workdir", "/data/streams", "--array", "1-8%2", "--wait"]
    job = lab.submit(
        *options, "--stdout", "{task}.out", "--stderr", "all", "--append-output", "--wrap", script
    )
    assert [file.read_text() for file in here.glob("*.out")] == ["42\na\nb\nc\n"] * 8
    assert (here / "all").read_text() == "4\n" * 8
    assert lab.goctl("alice", "logs", "--stdout", job).split() == ["42", "a", "b", "c"] * 8
    assert lab.goctl("alice", "logs", "--stderr", job).split() == ["4"] * 8
    assert "warm" in lab.goctl("alice", "show", f"{job}_1", f"{job}_8")
    assert lab.goctl("alice", "ps", "-oname", f"{job}_*", "--state", "failed") == ""
    assert "COMPLETED" in lab.goctl("alice", "slurm", "sacct", "-j", f"{job}_1.batch")


def test_copies_keep_times_and_permissions(lab):
    source, shared = lab.directory("tree/inner"), lab.directory("project")
    (source / "file").write_text("x")
    for path, mode in ((source / "file", 0o664), (source, 0o775)):
        path.chmod(mode)
        os.utime(path, (1e9, 1e9))
    # A default ACL: all for the owner and the group, nothing for others.
    entries = [struct.pack("<HHi", tag, rights, -1) for tag, rights in ((1, 7), (4, 7), (32, 0))]
    os.setxattr(shared, "system.posix_acl_default", struct.pack("<I", 2) + b"".join(entries))
    (lab.data / "private").touch(0o600)
    outputs = ["tree:data/new/copy", "tree:data/project/new/", "tree/inner/file:data/private"]
    options = [f"--output={output}" for output in outputs]
    job = lab.submit("--wait", "--input", "data/tree", *options, "--", "true")
    modes = {"new": 0o755, "new/copy/inner": 0o775, "new/copy/inner/file": 0o664, "private": 0o600}
    modes |= {"project/new": 0o770, "project/new/tree/inner/file": 0o660}
    assert {name: (lab.data / name).stat().st_mode & 0o777 for name in modes} == modes
    assert [path.stat().st_mtime for path in (lab.data / "new/copy").rglob("*")] == [1e9] * 2
    lab.goctl("alice", "files", "archive", job, "--to", "all.zip")
    with zipfile.ZipFile(lab.root / "all.zip") as archive:
        [file] = [entry for entry in archive.infolist() if entry.filename.endswith("inner/file")]
    assert file.date_time == (2001, 9, 9, 1, 46, 40)


def test_file_systems_below_a_volume(lab):
    nested, closed = lab.directory("nested"), lab.data / "closed/mount"
    closed.mkdir(parents=True)
    closed.parent.chmod(0o700)
    with contextlib.ExitStack() as cleanup:
        # The node would take the bare mount point for a lost disk.
        cleanup.callback(lab.admin, "volume", "rescan", "data", "--unmounted", nested)
        for point in (nested, closed):
            subprocess.run(["mount", "-t", "tmpfs", "-o", f"uid={UID}", "none", point], check=True)
            cleanup.callback(subprocess.run, ["umount", point], check=True)
        (nested / "in").write_text("data")
        mounts = lab.run("-v", "data", "--wrap", "cd /data/nested; cp in out; cat /proc/mounts")
        assert (nested / "out").read_text() == "data"
        assert "/data/nested tmpfs rw,nosuid,nodev" in mounts
        assert "closed" not in mounts
        lab.admin("policy", "set", "--root-everyone", "--root-volumes", "read-only")
        assert lab.run("--root", "-v", "data:ro", "--", "cat", "/data/nested/in") == "data"
        assert "Read-only" in lab.run("-v", "data:ro", "--", "touch", "/data/nested/x", code=1)


def test_output_with_wildcards(lab):
    outputs = ["--output", "**/[^c].out:data/wild/{task}/", "--output", "d/[1].txt:data/wild/"]
    lab.run(*outputs, "--wrap", "mkdir -p d/e; touch a.out d/e/b.out c.out 'd/[1].txt' d/1.txt")
    copied = {str(path.relative_to(lab.data / "wild")) for path in lab.data.glob("wild/**/*.*")}
    assert copied == {"0/a.out", "0/d/e/b.out", "[1].txt"}
    (lab.data / "latest").symlink_to("wild")
    assert "use its target `wild`" in lab.run("--input", "data/latest/0", "--", "true", code=125)


def test_entry_point_can_be_switched_on_and_off(lab):
    files = {"activate": b'#!/bin/sh\nPATH=/opt exec "$@"', "opt/tool": b"#!/bin/sh\necho found"}
    image = import_image("lab/conda:1", files, ENTRYPOINT=["./activate"])
    assert lab.run("--", "tool", image=image) == "found"
    assert "--entrypoint image" in lab.run("--wrap", "tool", image=image, code=127)
    lab.run("--entrypoint", "none", "--", "tool", image=image, code=127)
    job = lab.submit("--entrypoint", "image", "--wrap", "tool; exec sleep 300", image=image)
    wait_until(lambda: lab.goctl("alice", "logs", job) == "found")
    assert lab.goctl("alice", "exec", job, "--", "tool") == "found"
    lab.goctl("alice", "cancel", job)


@pytest.mark.parametrize("reuse", ["--fresh", "--warm"])
def test_directory_and_stop_signal_of_the_image(lab, reuse):
    files = {"app/main.sh": b"trap 'echo INT; exit' INT; pwd; while :; do sleep 0.1; done"}
    image = import_image(
        "lab/app:1", files, WORKDIR="/app", CMD=["sh", "main.sh"], STOPSIGNAL="SIGINT"
    )
    job = lab.submit(reuse, image=image)
    wait_until(lambda: lab.goctl("alice", "logs", job))
    lab.goctl("alice", "cancel", job)
    assert lab.goctl("alice", "logs", "-f", job).split() == ["/app", "INT"]
    assert lab.run(reuse, "--", "sh", "-c", "pwd", "main.sh", image=image) == "/mnt/go-docker"
    assert lab.run(reuse, "--workdir", "{image}", "--wrap", "pwd", image=image) == "/app"


def test_numbers_of_a_result_are_exact(lab):
    generator = random.Random(1)
    floats = [generator.random() for _ in range(80)]
    result = json.dumps({"floats": floats, "seed": 2**100})
    job = lab.submit("--wait", "--wrap", f"echo '{result}' >$GO_RESULT")
    assert lab.job(job)["result"] == {"floats": floats, "seed": str(2**100)}


def test_nan_costs_one_field_and_an_unreadable_result_stops_a_ranking(lab):
    results = ['{"auc": 0.7}', '{"auc": .90, "loss": NaN}', '{"auc": 0,95}']
    variables = [f"--env=R{index}={result}" for index, result in enumerate(results)]
    script = 'env | sed -n "s/^R$GO_TASK_ID=//p" >$GO_RESULT'
    job = lab.submit("--wait", "--array", "0-2", *variables, "--wrap", script)
    assert lab.job(f"{job}_1")["result"] == {"auc": 0.9, "loss": None}
    best = ["ps", job, "--sort", "-result.auc", "-n", 1, "-o", "name"]
    refusal = lab.run_goctl("alice", *best, code=1).stderr
    assert f"cannot compare {job}_2" in refusal and "invalid JSON" in refusal
    assert lab.goctl("alice", *best, "--allow-missing-results") == f"{job}_1"


def test_long_commands(lab):
    assert lab.run("--", "sh", "-c", "echo $#", *range(20_001)) == "20000"
    job = {"image": IMAGE, "argv": ["true"], "env": {"A": "x" * 131_070}}
    status, problem = lab.request("head1", "alice", "POST", "/jobs", job)
    assert status == 422 and "A has 131072 bytes" in problem["detail"]
    job["env"]["A"] = "x" * 131_069
    lab.goctl("alice", "wait", lab.api("alice", "POST", "/jobs", job)["id"])
    assert lab.request("head1", "alice", "POST", "/jobs", {"script": "x" * 30_000_000})[0] == 413


def test_short_steps_count_against_the_disk_limit(lab):
    step = {"argv": ["sh", "-c", "head -c 3000000 /dev/zero >big"]}
    job = {"image": IMAGE, "argv": ["true"], "init_steps": [step], "disk_limit_bytes": 2 << 20}
    job = lab.api("alice", "POST", "/jobs", job)["id"]
    wait_until(lambda: "finished_at" in lab.job(job))
    assert lab.job(job)["state"] == "disk_limit_exceeded"


def test_run_says_what_it_cannot_do(lab):
    lab.tokens["blind"] = lab.api("alice", "POST", "/tokens", {"scopes": ["jobs"]})["token"]
    command = ["run", "--image", IMAGE, *SMALL, "--tag", "blind", "--", "true"]
    assert "`read`" in lab.goctl("blind", *command, code=125)
    assert lab.goctl("alice", "ps", "-a", "-oname", "--tag", "blind") == ""
    assert "no standard input" in lab.run_goctl("alice", *command, input="data").stderr
    assert "--image" in lab.goctl("alice", "run", "--", "true", code=125)
    assert "use goctl slurm squeue" in lab.goctl("alice", "squeue", code=2)
