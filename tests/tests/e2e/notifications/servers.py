"""Mail servers and a webhook receiver on loopback, for the tests of notifications.

Reads cert.pem, key.pem, password and whsec in the current directory, and prints its ports as JSON.
Appends everything that it receives to received.jsonl. While the file `stall` exists, it receives
but does not respond. Exits at the end of its standard input.
"""

import asyncio
import base64
import email
import email.policy
import hmac
import json
import ssl
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from aiosmtpd.smtp import SMTP, AuthResult

LOCK = threading.Lock()


def record(**fields):
    """Records a message, and returns True if it must not be answered."""
    stalled = Path("stall").exists()
    with LOCK, open("received.jsonl", "a", encoding="utf-8") as file:
        file.write(json.dumps({**fields, "stalled": stalled}) + "\n")
    return stalled


class Mailbox:
    def __init__(self, server):
        self.server = server

    async def handle_DATA(self, _smtp, session, envelope):
        mail = email.message_from_bytes(envelope.content, policy=email.policy.default)
        if record(
            server=self.server,
            to=envelope.rcpt_tos,
            id=mail["Message-ID"],
            subject=mail["Subject"],
            body=mail.get_content(),
            authenticated=bool(session.authenticated),
        ):
            await asyncio.Event().wait()
        return "250 OK"


def authenticate(_smtp, _session, _envelope, _mechanism, login):
    if Path("refuse-login").exists():
        return AuthResult(success=False, handled=False, message="550 5.7.30 no passwords")
    is_valid = (login.login, login.password) == (b"jobs", Path("password").read_bytes())
    return AuthResult(success=is_valid, handled=False)


class Webhook(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        message_id, seconds = self.headers["webhook-id"], self.headers["webhook-timestamp"]
        key = base64.b64decode(Path("whsec").read_text().removeprefix("whsec_"))
        digest = hmac.digest(key, f"{message_id}.{seconds}.".encode() + body, "sha256")
        verified = (
            self.headers["webhook-signature"] == "v1," + base64.b64encode(digest).decode()
            and abs(time.time() - int(seconds)) < 300
        )
        if record(server=self.path, id=message_id, verified=verified, body=json.loads(body)):
            threading.Event().wait()
        self.send_response(307 if self.path == "/redirect" else 204)
        self.send_header("location", "/redirected")
        self.end_headers()

    def log_message(self, *_):
        pass


async def main():
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    tls.load_cert_chain("cert.pem", "key.pem")
    loop = asyncio.get_running_loop()

    async def smtp(name, wrapper=None, **options):
        def session():
            return SMTP(Mailbox(name), hostname="mx", authenticator=authenticate, **options)

        server = await loop.create_server(session, "127.0.0.1", 0, ssl=wrapper)
        return server.sockets[0].getsockname()[1]

    def http(context=None):
        server = ThreadingHTTPServer(("127.0.0.1", 0), Webhook)
        if context:
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        return server.server_address[1]

    ports = {
        "starttls": await smtp("starttls", tls_context=tls, require_starttls=True),
        "tls": await smtp("tls", wrapper=tls, auth_require_tls=False),
        "plain": await smtp("plain", auth_require_tls=False),
        "http": http(),
        "https": http(tls),
    }
    print(json.dumps(ports), flush=True)
    await loop.run_in_executor(None, sys.stdin.read)


asyncio.run(main())
