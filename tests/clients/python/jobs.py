"""Run by test_python.py: the methods of clusters and jobs, and their errors."""

import sys
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

import godocker

E = TypeVar("E", bound=Exception)


def raised(kind: type[E], call: Callable[[], object]) -> E:
    try:
        call()
    except kind as error:
        return error
    raise AssertionError(f"no {kind.__name__}")


image = sys.argv[1]
cluster = godocker.Cluster()

# Jobs that never start.
held = [cluster.submit(image=image, argv=["true"], hold=True, tags=["held"]) for _ in range(3)]
assert [it.id for it in cluster.jobs(tag="held", states=["held"])] == [it.id for it in held[::-1]]
assert "still held" in str(raised(TimeoutError, lambda: held[0].wait(0)))
assert list(held[0].logs()) == []
held[0].cancel(reason="not needed")
assert "not needed" in str(raised(godocker.JobFailedError, lambda: held[0].wait(check=True)))
assert list(held[0].logs(follow=True)) == []
results = [it.result for it in cluster.cancel([held[0].id, held[1].id, held[2].id, 999_999])]
assert results == ["already_finished", "cancelled", "cancelled", "not_found"], results
assert list(cluster.jobs(tag="held")) == []
missing = cluster.submit(image="godocker/missing:1", argv=["true"], pull="never")
assert list(missing.logs(follow=True)) == []
assert missing.status().state == "image_pull_failed"

# The logs of all attempts are followed.
script = "echo out; echo err >&2; exit 3"
retried = cluster.submit(image=image, script=script, retry="1:exit", retry_delay_seconds=5)
assert b"".join(retried.logs(follow=True)) == b"out\nout\n"
assert b"".join(retried.logs(stream="stderr")) == b"err\n"
failure = raised(godocker.JobFailedError, lambda: retried.wait(check=True))
assert str(failure) == f"job {retried} ended as failed on worker-1 with exit code 3", failure

# Arrays, and files in more than one page.
script = 'echo "$WORD $GO_TASK_ID"; mkdir many; cd many; touch $(seq 1001)'
array = cluster.submit(image=image, script=script, array="0-1", env={"WORD": "task"})
array.wait(check=True)
assert "is an array" in str(raised(godocker.Error, lambda: list(array.logs())))
task = cluster.job(array.id, 1)
assert b"".join(task.logs()) == b"task 1\n"
assert sorted(int(file.name) for file in task.files("work/many")) == list(range(1, 1002))
task.write_file("work/a b&c", bytes(range(256)))
assert task.read_file("work/a b&c") == bytes(range(256))
assert raised(godocker.ApiError, lambda: task.download("work/no", "no")).code == "FILE_NOT_FOUND"
assert not list(Path().glob("no*"))

# Keys and rejected requests.
first, second = (cluster.submit(image=image, argv=["true"], idempotency_key="k") for _ in range(2))
assert first.id == second.id
invalid = raised(godocker.ApiError, lambda: cluster.submit(image=image, argv=["true"], cpu=-1))
assert invalid.field == "cpu" and invalid.hint and invalid.hint in str(invalid), vars(invalid)
assert raised(godocker.ApiError, cluster.job(999_999).status).status == 404
dead = godocker.Cluster(godocker.Config(["https://127.0.0.1:1"], "token"), retry_seconds=0.5)
assert "127.0.0.1:1" in str(raised(godocker.UnavailableError, dead.job(1).status))
