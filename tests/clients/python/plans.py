"""Run by test_python.py: plans, corrections and their warnings, against a scripted head."""

import asyncio
import hashlib
import io
import json
import logging
import os
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import godocker

# By path: a JSON object, a list of file records, or the status of an error.
responses: dict[str, Any] = {"/uploads": {"id": "sha256:new", "missing": []}}
posted: dict[str, Any] = {}


class Head(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        response = responses.get(self.path.removeprefix("/api/v1").partition("?")[0], 404)
        if self.path.endswith("content?path=work%2Fout"):
            response = 400
        self.send_response_only(response if isinstance(response, int) else 200)
        self.send_header("Content-Type", "application/problem+json")
        self.end_headers()
        if isinstance(response, int):
            response = {"code": {400: "IS_A_DIRECTORY", 404: "NOT_FOUND"}.get(response, "INTERNAL")}
        for item in response if isinstance(response, list) else [response]:
            self.wfile.write(f"{json.dumps(item)}\n{item.get('text', '')}".encode())

    def do_POST(self) -> None:
        posted.clear()
        posted.update(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        self.do_GET()


def add_job(id: int, state: str = "succeeded", **fields: Any) -> None:
    job = {"id": id, "name": "qc", "owner": "alice", "cpu": 1, "memory_bytes": 1, "state": state}
    job |= {"submitted_at": "2026-01-01T00:00:00Z", **fields}
    responses[f"/jobs/{id}"] = responses[f"/jobs/{id}/wait"] = job


def task(index: int, sample: str, text: str, **fields: Any) -> list[dict[str, Any]]:
    file = {"path": "work/out/n", "text": text, "length": len(text), "size_bytes": len(text)}
    return [
        {"kind": "task", "task": index, "entry": sample, "attempt": 1, **fields},
        {"kind": "directory", "path": "work/out", "modified_ms": 5000},
        {"kind": "file", **file},
    ]


def said() -> str:
    text = messages.getvalue()
    messages.truncate(messages.seek(0))
    return text


def results() -> dict[str, str]:
    return {path.parent.name: path.read_text() for path in Path("out").glob("*/n")}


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
add_job(1, request={"argv": ["true"], "image": "old", "results_of": ["9:in"]})
add_job(2, "failed")
add_job(3, request={"image": "new"}, lineage={"rerun_of": 1, "corrects": 1})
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

# An older head is no cause for a warning, but a failed check is.
responses["/jobs/1/files/content"] = {}
first.read_file("work/n")
assert said() == ""
responses["/jobs/1/provenance"] = 500
first.read_file("./work/n")
assert "could not check" in said()
reads = [{"tasks": "1-2", "results_of": ["9:in, repaired by job 10"]}]
responses["/jobs/1/provenance"] = {"warnings": ["outdated"], "reads": reads}
END = [{"kind": "end"}]
responses["/jobs/1/tasks/files"] = task(0, "a", "1") + task(1, "b", "2") + task(2, "c", "3") + END
first.download("work/out", "out")
assert said() == "outdated\n"

# A correction replaces newer results. Only its whole download removes the other samples.
responses["/jobs/3/tasks/files"] = task(0, "a", "4") + task(1, "c", "3", inherited_from="1_2") + END
os.utime("out/0_a/n")
plan.last.download("work/out", "out", indices="0-1")
assert ": out/1_b, out/2_c" in said()
Path("out/1_b/n").write_text("mine")
try:
    plan.last.download("work/out", "out")
except godocker.IncompleteError as error:
    assert [missing.path for missing in error.missing] == ["out/1_b/n"]
else:
    raise AssertionError("the edited result was not named")
assert results() == {"0_a": "4", "1_b": "mine", "1_c": "3"}
*_, job, inherited, _, _ = map(
    json.loads, Path(".goctl-results/out.jsonl").read_text().splitlines()
)
assert [job["job"][name] for name in ("id", "corrects", "image")] == [3, 1, "old"]
assert job["job"]["results_of"] == reads[0]["results_of"]
assert inherited["task"]["inherited_from"] == "1_2"


# Downloads of one event loop take turns. Holes and times arrive, and pipes are skipped.
async def download_twice() -> None:
    async with godocker.AsyncCluster(config) as connection:
        await asyncio.gather(*(connection.job(3).download("work/out", "both") for _ in range(2)))


sparse = "x" + "\0" * (1 << 20)
pipe = {"kind": "unavailable", "path": "work/out/p", "special": True}
responses["/jobs/3/tasks/files"] = [*task(0, "a", sparse), pipe, *END]
asyncio.run(asyncio.wait_for(download_twice(), 60))
assert Path("both/0_a/n").read_text() == sparse and os.stat("both/0_a/n").st_blocks < 200
assert os.stat("both/0_a").st_mtime == 5 and "devices: work/out/p" in said()
