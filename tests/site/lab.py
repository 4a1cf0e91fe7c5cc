"""A cluster with the user alice and the volume `data`, and the servers that its jobs use."""

import contextlib
import http.client
import http.server
import io
import json
import os
import signal
import socket
import subprocess
import tarfile
import threading
from pathlib import Path

from nodes import PASSWORD, Site
from support.processes import Process, wait_until

PROGRAMS = Path(os.environ["GODOCKER_BIN_DIR"])
IMAGE = "godocker/busybox:1"
UID = 4321
SMALL = ["--cpu", "0.5", "--mem", "64M", "--network", "none"]


class Lab(Site):
    def add_alice(self):
        self.api("admin", "PUT", "/users/alice", {"uid": UID, "gid": UID})
        self.api("admin", "PUT", "/users/alice/password", {"password": PASSWORD})
        self.login("alice")
        self.data = self.root / "data"
        self.directory("")
        self.admin("volume", "set", "data", "--path", self.data, "--mount", "/data", "--rw")
        self.admin("policy", "set", "--input-networks", "127.0.0.1")

    def admin(self, *args):
        return self.goctl("admin", "admin", *args)

    def directory(self, name):
        """Creates a directory of alice in the volume."""
        (self.data / name).mkdir(parents=True)
        os.chown(self.data / name, UID, UID)
        return self.data / name

    def run(self, *args, image=IMAGE, code=0):
        return self.goctl("alice", "run", "--image", image, *SMALL, *args, code=code)

    def submit(self, *args, image=IMAGE):
        return self.goctl("alice", "submit", "-q", "--image", image, *SMALL, *args)

    def job(self, job):
        return self.api("admin", "GET", f"/jobs/{job}")

    def wait_ready(self):
        def is_ready():
            nodes = self.api("admin", "GET", "/nodes")["items"]
            return all(node["status"] == "ready" for node in nodes)

        wait_until(is_ready, "all nodes are ready", 60)

    def findings(self):
        findings = self.api("admin", "GET", "/health")["findings"]
        return {finding["check"]: finding["message"] for finding in findings}

    def wait_finding(self, check, text):
        wait_until(lambda: text in self.findings().get(check, ""), f"{check}: {text}", 60)


def docker(*args, input=None):
    done = subprocess.run(["docker", *args], input=input, stdout=subprocess.PIPE, check=True)
    return done.stdout.decode().strip()


def layer(files):
    """A tar archive with BusyBox as /bin/sh, and these executable files."""
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        for name, content in {"bin/sh": Path("/bin/busybox").read_bytes(), **files}.items():
            entry = tarfile.TarInfo(name)
            entry.size, entry.mode = len(content), 0o755
            tar.addfile(entry, io.BytesIO(content))
    return archive.getvalue()


def import_image(name, files, **instructions):
    changes = [f"--change={key} {json.dumps(value)}" for key, value in instructions.items()]
    docker("import", *changes, "-", name, input=layer(files))
    return name


@contextlib.contextmanager
def server(argv, port, **env):
    def listens():
        with socket.socket() as client:
            return client.connect_ex(("127.0.0.1", port)) == 0

    process = Process(argv, name=str(argv[0]), stop_signal=signal.SIGKILL, env=os.environ | env)
    try:
        process.wait_until(listens, "it listens")
        yield process
    finally:
        process.stop()


class Exchange(http.server.BaseHTTPRequestHandler):
    """One request to a proxy."""

    def respond(self):
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.requests.append(self)
        with contextlib.suppress(ConnectionError):
            self.server.respond(self)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = respond

    def handle(self):
        # The containerd store falls back to HTTP only after such a response to TLS.
        if self.rfile.peek(1)[:1] == b"\x16":
            self.wfile.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")
        else:
            super().handle()

    def begin(self):
        """Asks the real server, passes its headers on, and returns its body."""
        upstream = http.client.HTTPConnection("127.0.0.1", self.server.upstream)
        headers = {name: ", ".join(self.headers.get_all(name)) for name in self.headers}
        upstream.request(self.command, self.path, self.body, headers)
        response = upstream.getresponse()
        self.send_response_only(response.status)
        for name, value in response.getheaders():
            if name.lower() != "transfer-encoding":
                self.send_header(name, value)
        self.end_headers()
        return response.read()

    def forward(self):
        self.wfile.write(self.begin())

    def log_message(self, *_):
        pass


@contextlib.contextmanager
def proxy(port, upstream, respond=Exchange.forward):
    """Serves each request with `respond`. Yields the list of requests."""
    with http.server.ThreadingHTTPServer(("127.0.0.1", port), Exchange) as listener:
        listener.upstream, listener.respond, listener.requests = upstream, respond, []
        threading.Thread(target=listener.serve_forever, args=(0.05,)).start()
        try:
            yield listener.requests
        finally:
            listener.shutdown()
