"""A minimal client of TES, and an S3 server."""

import json
import re
import signal
import ssl
import urllib.error
import urllib.parse
import urllib.request
from pathlib import Path
from typing import Any

from support.cluster import Cluster
from support.processes import TIMEOUT_SECONDS, Process, wait_until

FINAL_STATES = ("COMPLETE", "EXECUTOR_ERROR", "SYSTEM_ERROR", "CANCELED", "PREEMPTED")


def shell(script: str, **fields: Any) -> dict:
    """An executor that runs a script."""
    return {"image": Cluster.image, "command": ["sh", "-ec", script], **fields}


class Tes:
    """Sends requests through the load balancer, as the user."""

    def __init__(self, cluster: Cluster, base: str = "/ga4gh/tes/v1", auth: str | None = None):
        self.url = cluster.url + base
        self._auth = f"Bearer {cluster.token}" if auth is None else auth
        self._http = urllib.request.build_opener(
            urllib.request.ProxyHandler({}),
            urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=cluster.ca)),
        )

    def request(self, method: str, path: str, body: Any = None, **query: Any) -> tuple[int, Any]:
        """Returns the status and the JSON of the response."""
        url = f"{self.url}{path}?{urllib.parse.urlencode(query, doseq=True)}"
        data = None if body is None else json.dumps(body).encode()
        headers = {"Authorization": self._auth, "Content-Type": "application/json"}
        try:
            request = urllib.request.Request(url, data, headers, method=method)
            with self._http.open(request, timeout=TIMEOUT_SECONDS) as response:
                return response.status, json.load(response)
        except urllib.error.HTTPError as error:
            return error.code, json.load(error)

    def ok(self, method: str, path: str, body: Any = None, **query: Any) -> Any:
        """Returns the JSON of a response that must have the status 200."""
        status, reply = self.request(method, path, body, **query)
        assert status == 200, reply
        return reply

    def create(self, *executors: dict, **fields: Any) -> str:
        """Creates a task, and returns its ID."""
        reply = self.ok("POST", "/tasks", {"executors": executors, **fields})
        assert list(reply) == ["id"]
        return reply["id"]

    def get(self, task: str, view: str = "FULL") -> dict:
        return self.ok("GET", f"/tasks/{task}", view=view)

    def ids(self, **query: Any) -> list[str]:
        """The IDs on a page of the list."""
        return [task["id"] for task in self.ok("GET", "/tasks", **query)["tasks"]]

    def wait(self, task: str, state: str = "COMPLETE") -> dict:
        """Waits until a task has this state, and returns all of it. Fails if it ends otherwise."""
        states = (state, *FINAL_STATES)
        wait_until(lambda: self.get(task, "MINIMAL")["state"] in states, f"task {task}")
        full = self.get(task)
        assert full["state"] == state, json.dumps(full["logs"])
        return full


def start_s3(environment: Path, bucket: str) -> tuple[Process, str]:
    """Starts moto with a bucket, and returns it with its URL."""
    argv = [environment / "bin/moto_server", "--host", "127.0.0.1", "--port", "0"]
    server = Process(argv, name="moto", stop_signal=signal.SIGTERM)
    found = server.wait_until(lambda: re.search(r"Running on (http://[\d.:]+)", server.stderr))
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    opener.open(urllib.request.Request(f"{found[1]}/{bucket}", method="PUT")).close()
    return server, found[1]
