"""An app that shows the request that it has received, and logs it."""

import base64
import hashlib
import http.server
import json
import os

WEBSOCKET_GUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self):
        if "Upgrade" in self.headers:
            return self.open_websocket()
        if self.path == "/nonsense":
            return self.wfile.write(b"SSH-2.0\r\n\r\n")
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        body = body or json.dumps({"path": self.path, **self.headers}).encode()
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.send_header("Content-Length", len(body))
        self.send_header("Access-Control-Allow-Origin", self.headers.get("Origin", "*"))
        self.send_header("Access-Control-Allow-Credentials", "true")
        if self.path == "/cookies":
            self.send_header("Set-Cookie", "own=1; Domain=lab.localhost")
            self.send_header("Set-Cookie", "__Host-godocker-app=other; Secure; Path=/")
            self.send_header("Clear-Site-Data", '"cookies"')
        self.end_headers()
        self.wfile.write(body)
        self.close_connection = self.path == "/close"

    do_POST = do_GET

    def open_websocket(self):
        key = hashlib.sha1((self.headers["Sec-WebSocket-Key"] + WEBSOCKET_GUID).encode())
        self.send_response(101)
        self.send_header("Upgrade", "websocket")
        self.send_header("Connection", "Upgrade")
        self.send_header("Sec-WebSocket-Accept", base64.b64encode(key.digest()).decode())
        self.end_headers()
        self.wfile.write(b"\x81\x05hello")
        self.rfile.read()


class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 64


Server(("127.0.0.1", int(os.environ["GO_WEB_PORT"])), Handler).serve_forever()
