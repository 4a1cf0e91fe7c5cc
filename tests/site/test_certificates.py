"""The certificate of a site, from the manual's recipe: certbot, Pebble as its CA, Knot for DNS."""

import json
import os
import re
import signal
import socket
import ssl
import urllib.request
from pathlib import Path

import pytest

from lab import PROGRAMS, Lab, server
from nodes import PASSWORD
from support import environments, packages
from support.processes import Process, wait_until

pytestmark = pytest.mark.long

MANUAL = (Path(__file__).parents[2] / "docs/src/admin/web.md").read_text()
PORT = 8319
URL = f"https://hpc.example.org:{PORT}"
DNS_KEY = "bWFkZSB1cCBmb3IgdGhlc2UgdGVzdHM="
KNOT = """
server:
  listen: 127.0.0.1@5353
  rundir: {root}
database:
  storage: {root}
key:
  - id: certbot
    algorithm: hmac-sha512
    secret: {key}
acl:
  - id: update
    key: certbot
    action: update
zone:
  - domain: org
    file: {root}/zone
    acl: update
"""
DNS_INI = f"""
dns_rfc2136_server = 127.0.0.1
dns_rfc2136_port = 5353
dns_rfc2136_name = certbot
dns_rfc2136_secret = {DNS_KEY}
dns_rfc2136_algorithm = HMAC-SHA512
"""


def shell(site, line, **env):
    """Runs a line on a computer that resolves the name of the cluster."""
    argv = ["unshare", "--mount", "sh", "-ec", f"mount --bind hosts /etc/hosts; {line}"]
    env = {"PATH": f"{PROGRAMS}:/usr/bin:/bin", "HOME": str(site.root)} | env
    process = Process(argv, name=line, stop_signal=signal.SIGKILL, env=env, cwd=site.root)
    try:
        return process.wait().stdout
    finally:
        process.stop()


def certbot(site, line):
    options = "--server https://127.0.0.1:14000/dir --dns-rfc2136-propagation-seconds 0"
    options += " --config-dir . --work-dir work --logs-dir work"
    shell(site, f"{line} {options}", REQUESTS_CA_BUNDLE="pebble.pem")


def self_signed(site, file, name, clock="+0"):
    line = f"faketime -f '{clock}' openssl req -x509 -newkey rsa:2048 -nodes -days 90 -subj /CN=x"
    shell(site, f"{line} -addext 'subjectAltName={name}' -keyout - >new; mv new {file}")


def served(site, name, ca):
    context = ssl.create_default_context(cafile=site.root / ca)
    with (
        socket.create_connection(("127.0.0.1", PORT)) as plain,
        context.wrap_socket(plain, server_hostname=name) as connection,
    ):
        return connection.getpeercert()["serialNumber"]


@pytest.fixture(scope="module")
def site():
    with Lab.create(PROGRAMS, is_isolated=True) as site:
        root = site.root
        pebble = {"listenAddress": "127.0.0.1:14000", "managementListenAddress": "127.0.0.1:15000"}
        pebble |= dict.fromkeys(["certificate", "privateKey"], f"{root}/pebble.pem")
        for name, text in {
            "hosts": "127.0.0.1 localhost hpc.example.org other.example-apps.org\n",
            "zone": "org. 1 SOA ns.test. mail.test. 1 1 1 1 1\norg. 1 NS ns.test.\n",
            "knot.conf": KNOT.format(root=root, key=DNS_KEY),
            "dns.ini": DNS_INI,
            "pebble.json": json.dumps({"pebble": pebble}),
        }.items():
            (root / name).write_text(text)
        self_signed(site, "pebble.pem", "IP:127.0.0.1")
        self_signed(site, "second.pem", "DNS:*.lab.test")
        ca = ["pebble", "-config", root / "pebble.json", "-dnsserver", "127.0.0.1:5353"]
        with (
            server(["/usr/sbin/knotd", "-c", root / "knot.conf"], 5353),
            server(ca, 14000, PEBBLE_VA_NOSLEEP="1", PEBBLE_WFE_NONCEREJECT="0"),
        ):
            manual = MANUAL.replace("/etc/letsencrypt", str(root))
            certbot(site, re.search(r"certbot certonly[^`]+", manual)[0].strip())
            context = ssl.create_default_context(cafile=root / "pebble.pem")
            with urllib.request.urlopen("https://127.0.0.1:15000/roots/0", context=context) as got:
                (root / "roots.pem").write_bytes(got.read())
            second = f'chain = "{root}/second.pem"\nkey = "{root}/second.pem"'
            site.more_config = re.search(r"\[\[node[^`]+", manual)[0]
            site.more_config += f"[[node.site_certificates]]\n{second}"
            site.env["GODOCKER_NODE__TLS_NAMES"] = '["head1.lab.test"]'
            site.ports["head1"] = PORT
            site.init()
            yield site


def test_certificate_is_chosen_by_name(site):
    assert served(site, "hpc.example.org", "roots.pem")
    assert served(site, "Job-7.example-apps.org", "roots.pem")
    assert served(site, "other.lab.test", "second.pem")
    for name in ["127.0.0.1", "localhost", "head1.lab.test"]:
        assert served(site, name, "head1/tls/ca.crt")
    site.join("process19")
    site.wait_ready()


def test_login_needs_no_fingerprint(site):
    login = f"echo '{PASSWORD}' | goctl login {URL} --user admin --password-stdin"
    assert "name it with --ca-file" in shell(site, f"! {login} 2>&1")
    trust = {"SSL_CERT_FILE": "roots.pem"}
    assert "omit --ca-sha256" in shell(site, f"! {login} --ca-sha256 {'0' * 64} 2>&1", **trust)
    shell(site, login, **trust)
    code = "import godocker; print(list(godocker.Cluster(retry_seconds=0).jobs()))"
    python = environments.environment("snakemake") / "bin/python"
    python = f"PYTHONPATH={packages.installed()} {python} -c '{code}'"
    for client in ["goctl whoami", python]:
        shell(site, client, GOCTL_SERVER=URL, **trust)
        shell(site, client, GOCTL_SERVER=f"https://127.0.0.1:{PORT}")
        # A trusted certificate does not make a server part of the cluster.
        other = f"https://other.example-apps.org:{PORT}"
        assert "certificate" in shell(site, f"! {client} 2>&1", GOCTL_SERVER=other, **trust)


def test_renewal_needs_no_restart(site):
    before = served(site, "hpc.example.org", "roots.pem")
    certbot(site, "certbot renew --force-renewal --no-random-sleep-on-renew")
    wait_until(lambda: served(site, "hpc.example.org", "roots.pem") != before, "the renewal", 60)


def test_health_reports_expiry_and_broken_files(site):
    assert "site_certificate" not in site.findings()
    self_signed(site, "second.pem", "DNS:*.lab.test", clock="-80d")
    site.wait_finding("site_certificate", "second.pem: it expires within 10 d")
    os.rename(site.root / "second.pem", site.root / "last.pem")
    shell(site, "(openssl x509 <last.pem; openssl pkey <pebble.pem) >second.pem")
    site.wait_finding("site_certificate", "the key does not belong")
    assert served(site, "other.lab.test", "last.pem")
    self_signed(site, "second.pem", "DNS:*.lab.test")
    wait_until(lambda: "site_certificate" not in site.findings(), "the end of the warning", 60)
