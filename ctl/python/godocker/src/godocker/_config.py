"""Addresses and credentials of a cluster, from the files and variables of goctl."""

import hashlib
import os
import re
import ssl
import tomllib
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import httpx

from .errors import ConfigError

LOOPBACK_HOSTS = ("127.0.0.1", "::1", "localhost")
TOKEN = re.compile(r"[A-Za-z0-9._~+/=-]+")
PROXY = re.compile(r"http://(\[[0-9a-f:.]+\]|[\w.-]+)(:\d{1,5})?/?", re.IGNORECASE)
CERTIFICATE = re.compile(r"-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----", re.DOTALL)


@dataclass(frozen=True)
class Config:
    """How to connect to a cluster.

    Attributes:
        heads: URLs of the heads, `https://HOST:PORT`
        token: API token
        ca: CA certificate of the cluster (PEM); None: the CAs of the system
        system_roots: trust the CAs of the system besides `ca`
        proxy: HTTP proxy through which the heads are reached, `http://HOST:PORT`
        socket: inside a job, the socket of its node, which takes the place of heads and token
    """

    heads: Sequence[str]
    token: str = field(repr=False)
    ca: str | None = field(default=None, repr=False)
    system_roots: bool = field(default=False, repr=False)
    proxy: str | None = field(default=None, repr=False)
    socket: str | None = field(default=None, repr=False)

    def __post_init__(self) -> None:
        if not self.heads or isinstance(self.heads, str):
            raise ConfigError("heads must be a list of at least one URL")
        for head in self.heads:
            _check_url(head)
        if self.proxy is not None and not PROXY.fullmatch(self.proxy):
            raise ConfigError("invalid proxy: write it as http://HOST:PORT, without a password")
        if not self.socket and not TOKEN.fullmatch(self.token):
            raise ConfigError("invalid token: use the line that `goctl token create` prints")

    @classmethod
    def load(cls, context: str | None = None) -> "Config":
        """Returns what goctl would use, or `goctl --context CONTEXT`.

        Raises:
            ConfigError: if no cluster or token is configured, or a file is invalid
        """
        path = _config_path()
        config = _read_toml(path)
        is_chosen = context or any(map(_variable, ("GOCTL_CONTEXT", "GOCTL_SERVER", "GOCTL_TOKEN")))
        socket = _variable("GO_API_SOCKET")
        if socket and not is_chosen and not (config.get("current") and _has_network()):
            return cls(["http://localhost"], "", socket=socket)
        name = context or _variable("GOCTL_CONTEXT") or config.get("current", "")
        contexts = config.get("context", {})
        if name and name not in contexts:
            raise ConfigError(f"context `{name}` not found in {path}: run `goctl login URL`")
        saved = contexts.get(name, {})
        known = saved.get("heads", [])
        servers = re.findall(r"[^,\s]+", _variable("GOCTL_SERVER"))
        heads = [url.removesuffix("/") for url in servers] or known
        if not heads:
            raise ConfigError("no cluster configured: run `goctl login URL`, or set GOCTL_SERVER")

        ca_file = _variable("GOCTL_CA_FILE")
        ca = _read(Path(ca_file)) if ca_file else _context_ca(saved)
        token = _variable("GOCTL_TOKEN")
        # The token of a context goes only to its heads, and to servers signed by its CA.
        has_ca = ca is not None and not ca_file
        are_own = all(url in known or (has_ca and url.startswith("https:")) for url in heads)
        if not token:
            if not are_own:
                raise ConfigError("GOCTL_SERVER does not belong to the context: set GOCTL_TOKEN")
            token = _read_toml(_credentials_path(path)).get(name, {}).get("token")
        if not token:
            raise ConfigError("not logged in: run `goctl login`, or set GOCTL_TOKEN")
        # Any server can have a certificate that the system trusts, so that proves only its name.
        system_roots = saved.get("system_roots") is True and not ca_file and {*heads} <= {*known}
        return cls(heads, token, ca, system_roots, saved.get("proxy") if are_own else None)

    def ssl_context(self) -> ssl.SSLContext:
        """Returns a context that verifies the heads."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        if self.ca is None or self.system_roots:
            context.load_default_certs()
        if self.ca is None:
            return context
        try:
            context.load_verify_locations(cadata="\n".join(CERTIFICATE.findall(self.ca)))
        except (ssl.SSLError, ValueError, TypeError) as error:
            raise ConfigError("the CA of the cluster is not a PEM certificate") from error
        return context


def _check_url(text: str) -> None:
    try:
        url = httpx.URL(text)
    except httpx.InvalidURL:
        url = httpx.URL()
    is_private = url.scheme == "https" or (url.scheme == "http" and url.host in LOOPBACK_HOSTS)
    if not (is_private and url.host and url.raw_path == b"/"):
        raise ConfigError(f"`{text}` is not the URL of a head: write it as https://HOST:PORT")


def _context_ca(context: dict[str, Any]) -> str | None:
    ca: str | None = context.get("ca")
    if ca is None and "ca_file" in context:
        ca = _read(Path(context["ca_file"]))
    if ca is not None and "ca_sha256" in context:
        expected = context["ca_sha256"].lower().removeprefix("sha256:").replace(":", "")
        first = CERTIFICATE.search(ca)
        if not first or hashlib.sha256(ssl.PEM_cert_to_DER_cert(first[0])).hexdigest() != expected:
            raise ConfigError("the CA of the context does not match its ca_sha256: log in again")
    return ca


def _has_network() -> bool:
    """A login in the home directory of a job counts only if the job can use it."""
    routes = Path("/proc/net/route")
    return routes.exists() and len(routes.read_text().splitlines()) > 1


def _variable(name: str) -> str:
    return os.environ.get(name, "").strip()


def _config_path() -> Path:
    if path := _variable("GOCTL_CONFIG"):
        return Path(path)
    base = _variable("XDG_CONFIG_HOME") or os.path.expanduser("~/.config")
    if os.name == "nt" and not _variable("XDG_CONFIG_HOME"):
        # That of goctl. Without it, a file that was copied to ~/.config is used.
        native = Path(_variable("LOCALAPPDATA") or base, "goctl/config.toml")
        if native.exists():
            return native
    return Path(base, "goctl/config.toml")


def _credentials_path(config: Path) -> Path:
    is_default = config.name == "config.toml"
    return config.with_name("credentials.toml" if is_default else f"credentials-{config.name}")


def _read(path: Path) -> str:
    try:
        return path.read_text(encoding="utf-8")
    except (OSError, ValueError) as error:
        raise ConfigError(f"cannot read {path}: {error}") from error


def _read_toml(path: Path) -> dict[str, Any]:
    try:
        return tomllib.loads(_read(path)) if os.path.exists(path) else {}
    except tomllib.TOMLDecodeError as error:
        raise ConfigError(f"{path}: {error}") from error
