"""Drives Galaxy's runner as its job handler does. Only the Galaxy server around it is replaced.

Arguments: server, user, API key, image. Prints the result of each job as a line of JSON.
"""

import json
import os
import sys
import time
from pathlib import Path
from queue import Queue
from types import SimpleNamespace
from unittest.mock import MagicMock

import requests
from galaxy.jobs.runners import godocker

# Galaxy 26.1 lacks this attribute, so that each GET of the runner fails with any server.
godocker.requests.packages = requests.packages

server, user, key, image = sys.argv[1:]
runner = godocker.GodockerJobRunner(
    MagicMock(), 1, godocker_master=server, user=user, key=key, godocker_project="default"
)
runner.work_queue = Queue()
runner.prepare_job = lambda *_args, **_options: True
runner._find_container = lambda _job: SimpleNamespace(container_id=image)


def submit(command: str):
    job = MagicMock(working_directory=os.getcwd(), runner_command_line=command)
    job.tool.configure_mock(id="toolshed.example.org/repos/sort/1.0", name="Sort", old_id="sort")
    job.job_destination.params = {"docker_cpu": "2", "godocker_volumes": "shared"}
    job.get_id_tag.return_value = "1"
    runner.queue_job(job)
    return runner.monitor_queue.get_nowait()


def wait_for_start(state) -> None:
    while runner.check_watched_item(state) and not state.running:
        time.sleep(0.2)


def report(state) -> None:
    while runner.check_watched_item(state):
        time.sleep(0.2)
    result = {
        "next": runner.work_queue.get_nowait()[0].__name__,
        "stdout": Path(state.output_file).read_text(),
        "stderr": Path(state.error_file).read_text(),
        "exit_code": state.read_exit_code(),
    }
    print(json.dumps(result), flush=True)


first = submit("until [ -e proceed ]; do sleep 0.2; done; sort input > output; echo sorted")
wait_for_start(first)
Path("started").touch()
report(first)

report(submit("echo broken >&2; exit 3"))

stopped = submit("sleep 600")
wait_for_start(stopped)
# The runner sends Galaxy's own number of the job, which is wrong unless both are equal.
runner.stop_job(SimpleNamespace(job_id=stopped.job_id))
report(stopped)
