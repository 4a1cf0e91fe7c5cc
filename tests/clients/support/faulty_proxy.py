"""An HTTP proxy that loses responses that report a new job, and interrupts long bodies."""

import contextlib
import http.client
import ssl
import threading
from collections import Counter
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

BODY_BYTES_MAX = 70_001


@contextlib.contextmanager
def running(head: str, ca: Path) -> Iterator[tuple[str, Counter[str]]]:
    """Yields the URL of the proxy, and the number of faults so far: `lost` and `interrupted`."""
    faults: Counter[str] = Counter()
    context = ssl.create_default_context(cafile=ca)

    class Handler(BaseHTTPRequestHandler):
        def forward(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            upstream = http.client.HTTPSConnection(head.removeprefix("https://"), context=context)
            with contextlib.closing(upstream):
                upstream.request(self.command, self.path, body or None, dict(self.headers))
                response = upstream.getresponse()
                content = response.read()
            if response.status == 201:
                faults["lost"] += 1
                return
            self.send_response_only(response.status)
            for name, value in response.getheaders():
                if name.lower() not in ("content-length", "transfer-encoding"):
                    self.send_header(name, value)
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            faults["interrupted"] += len(content) > BODY_BYTES_MAX
            self.wfile.write(content[:BODY_BYTES_MAX])

        do_GET = do_POST = forward

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}", faults
        finally:
            server.shutdown()
