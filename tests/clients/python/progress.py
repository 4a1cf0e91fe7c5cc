"""Run by test_python.py: a head that stalls an upload until a notebook has shown its progress."""

import io
import json
import sys
import threading
import types
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import godocker

has_bar = threading.Event()
stored: list[str] = []


class Cell(io.StringIO):
    def write(self, text: str) -> int:
        if text.startswith("\r[#"):
            has_bar.set()
        return super().write(text)


class Head(BaseHTTPRequestHandler):
    def respond(self, body: object) -> None:
        self.send_response_only(200)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def do_GET(self) -> None:
        self.respond({})

    def do_PUT(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        has_bar.wait(0.5)
        stored.append(self.path.rpartition("/")[2])
        self.respond({})

    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        missing = [it["digest"] for it in request.get("parts", []) if it["digest"] not in stored]
        job = {"id": 1, "name": "n", "replayed": False}
        self.respond({"id": "sha256:new", "missing": missing} if "parts" in request else job)


server = ThreadingHTTPServer(("127.0.0.1", 0), Head)
threading.Thread(target=server.serve_forever, daemon=True).start()
with Path("large").open("wb") as file:
    for part in range(24):
        file.seek(part << 22)
        file.write(bytes([part + 1]))
sys.modules["ipykernel"] = types.ModuleType("ipykernel")
sys.stderr = cell = Cell()
config = godocker.Config([f"http://127.0.0.1:{server.server_port}"], "token")
try:
    godocker.Cluster(config).submit(argv=["true"], uploads="large")
finally:
    sys.stderr = sys.__stderr__
assert has_bar.is_set() and cell.getvalue().endswith(" \r"), cell.getvalue()
