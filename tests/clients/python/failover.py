"""Run by test_python.py, which kills the head after `following`, then creates `continue`."""

import asyncio
import sys
import threading

import godocker

SCRIPT = "seq 1000; until [ -e continue ]; do sleep 0.1; done; seq 1001 2000"
FIRST, ALL = ("".join(f"{n}\n" for n in range(1, last + 1)).encode() for last in (1000, 2000))

cluster = godocker.Cluster()
job = cluster.submit(image=sys.argv[1], script=SCRIPT)
following = threading.Barrier(3)
results: dict[str, object] = {}


def follow() -> None:
    output = b""
    for part in job.logs(follow=True):
        output += part
        if output == FIRST:
            following.wait()
    results["sync"] = output


async def follow_and_wait() -> None:
    async with godocker.AsyncCluster() as connection:
        same, output = connection.job(job.id), b""
        waiting = asyncio.create_task(same.wait())
        async for part in same.logs(follow=True):
            output += part
            if output == FIRST:
                following.wait()
        results["async"] = output
        results["state"] = (await waiting).state


threads = [
    threading.Thread(target=target, daemon=True)
    for target in (follow, lambda: asyncio.run(follow_and_wait()))
]
for thread in threads:
    thread.start()
following.wait()
print("following", job, flush=True)
for thread in threads:
    thread.join()
assert results == {"sync": ALL, "async": ALL, "state": "succeeded"}, results
cluster.submit(image=sys.argv[1], argv=["true"]).wait(check=True)
