"""HAProxy in front of the heads, with the configuration that the handbook recommends."""

import re
import signal
import socket
from pathlib import Path

from support.processes import Process

PAGE = Path(__file__).resolve().parents[3] / "docs/src/admin/load-balancer.md"


def start(directory: Path, heads: list[dict], ca: Path) -> tuple[Process, str]:
    """Starts the load balancer for the `heads` of `cluster.json`. Returns it with its URL."""
    # The certificate of a head is valid for 127.0.0.1, so clients need only one CA.
    tls = Path(heads[0]["data_dir"], "tls")
    certificate = directory / "haproxy.pem"
    certificate.write_text((tls / "node.crt").read_text() + (tls / "node.key").read_text())

    # Bound without listening, this socket reserves the port until HAProxy shares it.
    with socket.socket() as reservation:
        reservation.bind(("127.0.0.1", 0))
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        host, port = reservation.getsockname()
        replacements = {
            "bind :443": f"bind {host}:{port}",
            "/etc/haproxy/site.pem": str(certificate),
            "/etc/haproxy/godocker-ca.crt": str(ca),
        }
        for number, head in enumerate(heads, 1):
            replacements[f"head{number}:8443"] = head["api"].removeprefix("https://")
        [config] = re.findall(r"```haproxy\n(.*?)```", PAGE.read_text(), re.DOTALL)
        for old, new in replacements.items():
            assert old in config, f"{PAGE} no longer contains {old}"
            config = config.replace(old, new)
        file = directory / "haproxy.cfg"
        file.write_text(f"global\n    maxconn 400\n    nbthread 1\n{config}")
        argv = ["haproxy", "-db", "-f", file]
        process = Process(argv, name="haproxy", stop_signal=signal.SIGTERM)
        process.wait_until(lambda: _accepts(host, port), "the load balancer listens")
    return process, f"https://{host}:{port}"


def _accepts(host: str, port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((host, port)) == 0
