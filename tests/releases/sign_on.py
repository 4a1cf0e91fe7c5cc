"""An OpenID provider that signs on whom a test names."""

import base64
import contextlib
import http.server
import json
import ssl
import subprocess
import threading
import time
import urllib.parse

ISSUER = "https://127.0.0.1:9443"
CLIENT, CLIENT_SECRET = "godocker", "made-up-secret-of-a-client"


def encode(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


class Handler(http.server.BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def respond(self, status, value):
        body = json.dumps(value).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self):
        if self.path == "/keys":
            return self.respond(200, {"keys": [self.server.public_key()]})
        metadata = {
            "issuer": ISSUER,
            "authorization_endpoint": f"{ISSUER}/authorize",
            "token_endpoint": f"{ISSUER}/token",
            "jwks_uri": f"{ISSUER}/keys",
            "response_types_supported": ["code"],
            "subject_types_supported": ["public"],
            "id_token_signing_alg_values_supported": ["RS256"],
        }
        return self.respond(200, metadata)

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        login = base64.b64encode(f"{CLIENT}:{CLIENT_SECRET}".encode()).decode()
        if self.headers["Authorization"] != f"Basic {login}":
            return self.respond(401, {"error": "invalid_client"})
        tokens = {"access_token": "a", "token_type": "Bearer", "id_token": self.server.id_token()}
        return self.respond(200, tokens)


class Provider(http.server.ThreadingHTTPServer):
    def __init__(self, site):
        super().__init__(("127.0.0.1", 9443), Handler)
        self.site = site
        self.claims = {}
        self.key, certificate = site.root / "provider.key", site.root / "provider.crt"
        self.openssl(
            *"req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=provider".split(),
            *"-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE".split(),
            *("-keyout", self.key, "-out", certificate),
        )
        site.env["SSL_CERT_FILE"] = str(certificate)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(certificate, self.key)
        self.socket = tls.wrap_socket(self.socket, server_side=True)

    @classmethod
    @contextlib.contextmanager
    def start(cls, site):
        """Only nodes that start later trust its certificate."""
        with cls(site) as provider:
            threading.Thread(target=provider.serve_forever, args=(0.05,), daemon=True).start()
            yield provider
            provider.shutdown()

    def openssl(self, *args, input=b""):
        options = {"env": self.site.env, "input": input, "capture_output": True, "check": True}
        return subprocess.run(["openssl", *args], **options).stdout

    def public_key(self):
        modulus = self.openssl("rsa", "-in", self.key, "-noout", "-modulus").decode().split("=")[1]
        return {"kty": "RSA", "use": "sig", "n": encode(bytes.fromhex(modulus)), "e": "AQAB"}

    def id_token(self):
        now = int(time.time()) + int(self.site.env.get("FAKETIME", 0))
        claims = {"iss": ISSUER, "aud": CLIENT, "iat": now, "exp": now + 600} | self.claims
        signed = ".".join(encode(json.dumps(part).encode()) for part in ({"alg": "RS256"}, claims))
        signature = self.openssl("dgst", "-sha256", "-sign", self.key, input=signed.encode())
        return f"{signed}.{encode(signature)}"

    def sign_on(self, provider, **claims):
        """Returns the token of the person with these claims."""
        start = self.site.api("", "POST", "/login:begin", {"provider": provider})
        query = dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(start["url"]).query))
        self.claims = claims | {"nonce": query["nonce"]}
        finish = {"provider": provider, "flow": start["flow"], "state": query["state"], "code": "c"}
        return self.site.api("", "POST", "/login:finish", finish)["token"]
