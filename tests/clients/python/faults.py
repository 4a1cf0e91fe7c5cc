"""Run by test_python.py through a proxy that loses responses and interrupts bodies."""

import asyncio
import os
import sys
from pathlib import Path

import godocker

proxy, image = sys.argv[1:]
config = godocker.Config([proxy], os.environ["GOCTL_TOKEN"])
expected = "".join(f"{number}\n" for number in range(1, 40_001)).encode()

with godocker.Cluster(config) as cluster:
    job = cluster.submit(image=image, script="seq 40000 | tee numbers", tags=["faults"])
    job.wait(check=True)
    assert [it.id for it in cluster.jobs(tag="faults", include_finished=True)] == [job.id]
    assert b"".join(job.logs()) == expected
    assert b"".join(job.logs(follow=True, offset=-150_000)) == expected[-150_000:]
    job.download("work/numbers", "numbers")
    assert Path("numbers").read_bytes() == expected


async def main() -> None:
    async with godocker.AsyncCluster(config) as cluster:
        same = cluster.job(job.id)
        assert b"".join([part async for part in same.logs(follow=True)]) == expected
        await same.download("work/numbers", "copy")
        assert Path("copy").read_bytes() == expected


asyncio.run(main())
