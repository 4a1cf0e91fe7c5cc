"""Run by test_python.py: plans, corrections and their warnings, against a scripted head."""

import hashlib
import io
import json
import logging
import os
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from importlib import metadata
from pathlib import Path
from typing import Any

import godocker

# By path: a JSON object, or the status of an error.
responses: dict[str, Any] = {"/uploads": {"id": "sha256:new", "missing": []}}
posted: dict[str, Any] = {}


class Head(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        response = responses.get(self.path.removeprefix("/api/v1").partition("?")[0], 404)
        self.send_response_only(response if isinstance(response, int) else 200)
        self.send_header("Content-Type", "application/problem+json")
        self.send_header("GoDocker-Release", metadata.version("godocker"))
        self.end_headers()
        if isinstance(response, int):
            response = {"code": "NOT_FOUND" if response == 404 else "INTERNAL"}
        self.wfile.write(json.dumps(response).encode())

    def do_POST(self) -> None:
        posted.clear()
        posted.update(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        self.do_GET()


def add_job(id: int, state: str = "succeeded", **fields: Any) -> None:
    job = {"id": id, "name": "qc", "owner": "alice", "cpu": 1, "memory_bytes": 1, "state": state}
    job |= {"submitted_at": "2026-01-01T00:00:00Z", **fields}
    responses[f"/jobs/{id}"] = responses[f"/jobs/{id}/wait"] = job


def said() -> str:
    text = messages.getvalue()
    messages.truncate(messages.seek(0))
    return text


messages = io.StringIO()
logging.getLogger("godocker").addHandler(logging.StreamHandler(messages))
server = ThreadingHTTPServer(("127.0.0.1", 0), Head)
threading.Thread(target=server.serve_forever, daemon=True).start()
config = godocker.Config([f"http://127.0.0.1:{server.server_port}"], "token")
cluster = godocker.Cluster(config)

responses["/jobs"] = {"id": 1, "name": "qc", "state": "pending", "tasks": 3, "replayed": False}
responses["/jobs"]["warnings"] = ["takes old results"]
first = cluster.submit(argv=["true"])
assert said() == "takes old results\n"

# Changes become a merge patch, and the failure of an earlier step is noticed.
add_job(1, spec={"argv": ["true"], "image": "old", "results_of": ["9:in"]})
add_job(2, "failed")
responses["/jobs/1/scripts"] = {"names": []}
add_job(3, spec={"image": "new"}, lineage={"rerun_of": 1, "corrects": 1})
steps = [{"id": 2, "summary": "one"}, {"id": 3, "summary": "two"}]
steps = [step | {"repeats": 1, "is_part": False} for step in steps]
responses["/jobs/1/reruns"] = {"jobs": steps, "last": 3, "notes": ["n"], "warnings": ["differs"]}
responses["/jobs/1/reruns"]["steps"] = [2, 3]
Path("qc.sh").write_text("date")
plan = first.rerun(changed=True, entries=["a"], script_file="qc.sh", uploads=[".", Path.cwd()])
patch = {"entries": ["a"], "script": "date", "argv": None, "uploads": ["sha256:new"]}
assert (posted["changes"], posted["script"]) == (patch, "qc.sh")
assert posted["folder"] == hashlib.sha256(os.getcwdb() + b"\0").hexdigest()
assert (plan.steps, plan.last.id, said()) == (["one", "two"], 3, "differs\n")
assert [status.state for status in plan.wait()] == ["failed", "succeeded"]
assert said() == "job 2 ended as failed\n"
try:
    plan.wait(check=True)
except godocker.JobFailedError as error:
    assert error.status.id == 2
else:
    raise AssertionError("the plan has succeeded")
cluster.job(1, 0).rerun(without=[plan.last])
assert (posted["tasks"], posted["without"], "changes" in posted) == ("0", [3], False)
said()

# Results that cannot be checked count as outdated.
responses["/jobs/1/files/content"] = {}
responses["/jobs/1/provenance"] = 500
try:
    first.read_file("./work/n")
except godocker.OutdatedError:
    first.read_file("./work/n", allow_outdated=True)
assert "may be outdated" in said()
responses["/jobs/1/provenance"] = 404
try:
    first.table()
except godocker.ApiError as error:
    assert error.code == "NOT_FOUND"
else:
    raise AssertionError("the job exists")
responses["/jobs/1/provenance"] = {"warnings": ["outdated"]}
first.read_file("work/n")
assert said() == "outdated\n"

# Messages name the arguments of this package. What it cannot do stays a command for the shell.
call = "cluster.job(7).rerun(changed=True"
unchanged = "goctl rerun --changed 7 --each-row FILE --worksheet B --with-consumers"
messages_of_head = {
    "use goctl rerun --changed 7 --with-consumers": f"use {call}, with_consumers=True)",
    "goctl rerun --changed --with-consumers 7; or": f"{call}, with_consumers=True); or",
    "goctl rerun --changed 7 bin/qc.sh first": f"{call}, script_file='bin/qc.sh') first",
    "goctl rerun --changed 7 --each-row FILE, or": f"{call}, sheet=FILE), or",
    "add --without 12; --accept has both": "add without=[12]; accept=True has both",
    "add --each-row FILE": "add sheet=FILE",
    unchanged: unchanged,
}
responses["/jobs/1/reruns"]["warnings"] = list(messages_of_head)
assert first.rerun().warnings == list(messages_of_head.values())
