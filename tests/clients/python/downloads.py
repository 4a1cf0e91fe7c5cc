"""Run by test_python.py: the tasks, logs and files of an array, with goctl as the reference."""

import asyncio
import os
import subprocess
import sys
import time
from functools import partial
from pathlib import Path
from typing import Any

import godocker

SCRIPT = r"""
[ "$GO_ENTRY" != bad ] || { echo "no reads" >&2; exit 3; }
seq 40000; mkdir -p out/sub out/empty links; cd out
seq 40000 >numbers.txt; : >zero; echo "$GO_ENTRY" >sub/run; chmod +x sub/run
echo odd >"$(printf 'caf\351 \\x41')"; ln -s ../zero sub/link
cd ../links; ln -s /tmp absolute; ln -s ../.. up; ln -s . self; ln -s self/../.. around
echo ok >z
"""
MARKERS = (".goctl-download", ".goctl-directories")
NUMBERS = "".join(f"{number}\n" for number in range(1, 40_001)).encode()


def tree(top: str) -> dict[str, object]:
    def describe(path: Path) -> object:
        if path.is_symlink():
            return path.readlink()
        return path.is_dir() or (path.read_bytes(), path.stat().st_mode, path.stat().st_mtime_ns)

    paths = [path for path in Path(top).rglob("*") if path.name not in MARKERS]
    return {str(path.relative_to(top)): describe(path) for path in paths}


def incomplete(job: godocker.Job, path: str, target: str) -> godocker.IncompleteError:
    try:
        job.download(path, target)
    except godocker.IncompleteError as error:
        return error
    raise AssertionError(f"{path} is complete")


proxy, image = sys.argv[1:]
cluster = godocker.Cluster()
array = cluster.submit(image=image, script=SCRIPT, entries=["liver", "bad", "../lung é"], cpu=0.1)
array.wait()
[failed] = array.tasks(states=["any_failure"], last_line=True)
assert (failed.task, failed.entry, failed.exit_code, failed.last_line) == (1, "bad", 3, "no reads")
assert [task.task for task in array.tasks(indices="0,2")] == [0, 2]
assert list(array.task_logs(stream="stderr")) == [godocker.LogPart(1, "bad", b"no reads\n")]
assert [job.id for job in cluster.statuses([*range(9000, 9300), array.id])] == [array.id]

for path, target in (("work/out", "folders"), ("work/out/numbers.txt", "files")):
    assert subprocess.call(["goctl", "files", "get", str(array), path, f"{target}-goctl"]) == 3
    assert [missing.task for missing in incomplete(array, path, target).missing] == [1]
    assert tree(target) == tree(f"{target}-goctl"), (list(tree(target)), path)
assert sorted(tree("files")) == ["0_liver.txt", "2_.._lung_é.txt"]
array.download("./work/out/numbers.txt", "numbers.txt", indices="0")
assert list(tree("numbers")) == ["0_liver.txt"]
for wrong, field in ({"indices": "x"}, "indices"), ({"states": ["nope"]}, "states"):
    selection: dict[str, Any] = dict(wrong)
    download = partial(array.download, "work/out", "none")
    for call in array.tasks, array.table, array.task_logs, download:
        try:
            list(call(**selection) or ())
        except godocker.ApiError as refusal:
            assert str(refusal).startswith(f"{field}: `"), refusal
        else:
            raise AssertionError(f"{call} accepts {wrong}")
try:
    array.download("work/out", "none", indices="99")
except godocker.InputError as absent:
    assert str(absent).startswith(f"indices: job {array} has none"), absent
else:
    raise AssertionError("a task that does not exist was downloaded")
task = cluster.job(array.id, 0)
task.download("work/out/", "new/one")
assert tree("new/one") == tree("folders/0_liver")


async def through_interruptions() -> None:
    config = godocker.Config([proxy], os.environ["GOCTL_TOKEN"])
    async with godocker.AsyncCluster(config) as connection:
        same = connection.job(array.id)
        await same.download("work/out", "resumed", states=["succeeded"])
        assert tree("resumed") == tree("folders")
        for tail, expected in ((None, NUMBERS), (20_000, NUMBERS[-120_000:])):
            logs: dict[int | None, bytes] = {}
            async for part in same.task_logs(tail=tail):
                logs[part.task] = logs.get(part.task, b"") + part.data
            assert logs == {0: expected, 2: expected}


async def twice_at_once() -> None:
    async with godocker.AsyncCluster() as connection:
        same = connection.job(array.id, 0)
        await asyncio.gather(*(same.download("work/out", "-both") for _ in range(2)))
        assert tree("-both") == tree("new/one")


asyncio.run(through_interruptions())
asyncio.run(twice_at_once())

# What is missing is named, and the rest is delivered.
assert "task 0, 2: work/no: no such file" in str(incomplete(array, "work/no", "no"))
held = cluster.submit(image=image, script="true", array="4", hold=True)
assert incomplete(held, "work", "no").missing == [godocker.Missing(4, "", "it has not started")]
held.cancel()
refused = [Path(it.path).name for it in incomplete(task, "work/links", "links").missing]
assert refused == ["absolute", "around", "up"] and sorted(tree("links")) == ["self", "z"]

# Local links are not followed, and newer files stay.
os.makedirs("local")
os.makedirs("elsewhere")
os.symlink("../elsewhere", "local/sub")
os.symlink("../elsewhere/zero", "local/zero")
os.utime("local/zero", (0, 0), follow_symlinks=False)
edited = Path("local/numbers.txt")
edited.write_text("edited")
os.utime(edited, (0, time.time() + 60))
message = str(incomplete(task, "work/out", "local"))
assert "local/sub is a link here" in message and "numbers.txt: the file here is newer" in message
assert not tree("elsewhere") and edited.read_text() == "edited"
os.unlink("local/sub")
task.download("work/out", "local", force=True)
assert tree("local") == tree("new/one")
