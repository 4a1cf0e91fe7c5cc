"""Run by test_python.py: a study that fails, is refused, is interrupted and runs again."""

import asyncio
import os
import select
import subprocess
import sys
import time
from pathlib import Path
from typing import Any, TypeVar

import godocker

E = TypeVar("E", bound=Exception)


def declare(script: str) -> None:
    step = f'{{name: one, image: "{image}", script: "{script}", mem: 64M}}'
    Path("-study.yaml").write_text(f"study: from-python\njobs: [{step}]")


def raised(kind: type[E], file: str = "-study.yaml", **options: Any) -> E:
    try:
        cluster.run_study(file, **options)
    except kind as error:
        return error
    raise AssertionError(f"no {kind}")


def children(process: int | str = "self") -> list[str]:
    lists = Path(f"/proc/{process}/task").glob("*/children")
    return [pid for file in lists for pid in file.read_text().split()]


[image] = sys.argv[1:]
cluster = godocker.Cluster()
path = os.environ["PATH"]
os.environ["PATH"] = "/nowhere"
assert "needs goctl" in str(raised(godocker.ConfigError))
os.environ["PATH"] = path
assert "absent.yaml" in str(raised(godocker.InputError, "absent.yaml"))

declare("exit 3")
assert raised(godocker.JobFailedError).status.exit_code == 3
declare("echo 1 > out")
refusal = raised(godocker.ApiError, force="none")
assert "none" in str(refusal) and "--force" not in str(refusal), refusal
assert cluster.run_study("-study.yaml", dry_run=True).steps[0].to_run == 1
[step] = cluster.run_study("-study.yaml", download=[Path("out")]).steps
assert step.to_run == 1 and step.job
Path("link").symlink_to("out")
try:
    cluster.job(step.job).download("work/out", "link")
except godocker.InputError:
    Path("link").unlink()
assert not Path("link").exists()
assert Path("out").read_text() == "1\n"
declare("echo 2 > out")
assert cluster.run_study("-study.yaml", accept="one").steps[0].to_run == 0


async def interrupt() -> None:
    async with godocker.AsyncCluster() as connection:
        call = asyncio.create_task(connection.run_study("-study.yaml"))
        while not [job async for job in connection.jobs(name="one")]:
            await asyncio.sleep(0.05)
        [pid] = children()
        assert os.environ["GOCTL_TOKEN"] not in Path(f"/proc/{pid}/cmdline").read_text()
        call.cancel()
        await asyncio.wait([call])
        assert not children()


declare("sleep 600")
asyncio.run(interrupt())
assert "is running" in str(raised(godocker.ApiError))
subprocess.run(["goctl", "study", "cancel", "from-python"], check=True)

# goctl ends with a Python that has no time to stop it.
program = "import godocker; godocker.Cluster().run_study('-study.yaml', force='one')"
while list(cluster.jobs(name="one")):
    time.sleep(0.05)
with subprocess.Popen([sys.executable, "-c", program]) as caller:
    while not list(cluster.jobs(name="one")):
        time.sleep(0.05)
    [pid] = children(caller.pid)
    goctl = os.pidfd_open(int(pid))
    caller.kill()
assert select.select([goctl], [], [], 60)[0], "goctl is still running"
assert list(cluster.jobs(name="one")), "the study has stopped"
subprocess.run(["goctl", "study", "cancel", "from-python"], check=True)
assert "-" in str(raised(godocker.InputError, "-"))

# So does the program that builds an image.
Path("bin").mkdir()
Path("bin/docker").write_text('#!/bin/sh\n[ "$1" != build ] || { echo $$ >pid; exec sleep 600; }')
Path("bin/docker").chmod(0o755)
os.environ["PATH"] = f"{Path('bin').resolve()}:{path}"
image = "./Dockerfile"
Path(image).write_text("FROM scratch")
declare("echo 3")
with subprocess.Popen([sys.executable, "-c", program]) as caller:
    while not (Path("pid").exists() and Path("pid").read_text()):
        assert caller.poll() is None
        time.sleep(0.05)
    builder = os.pidfd_open(int(Path("pid").read_text()))
    caller.kill()
assert select.select([builder], [], [], 60)[0], "the build is still running"
