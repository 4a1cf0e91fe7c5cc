"""The cluster of the tests of environments, and a Wine in which goctl is logged in to it."""

import hashlib
import os
import shlex
import signal
import ssl
import tempfile
from pathlib import Path

import pytest

from nodes import PASSWORD
from support.processes import Process
from test_environments import lab, packages  # noqa: F401

DIST = Path(__file__).resolve().parents[2] / "dist"
USER = "alice"


class Windows:
    """A new installation of Wine. `home` is the profile of its user."""

    def __init__(self, root):
        [program] = DIST.glob("goctl-*-windows-amd64.exe")
        wine = Path(os.environ["WINE_ROOT"], "usr/lib/wine")
        prefix = root / "wine"
        self.env = {
            "PATH": f"{root}:{os.defpath}",
            "LANG": "C.UTF-8",
            "HOME": str(root),
            "USER": USER,
            "WINEPREFIX": str(prefix),
            "WINEDEBUG": "-all",
            # Wine would offer to download these.
            "WINEDLLOVERRIDES": "mscoree,mshtml=",
        }
        self.home = prefix / "drive_c/users" / USER
        prefix.mkdir(parents=True)
        self._goctl = root / "goctl"
        self._goctl.write_text(
            f'#!/bin/sh\nexec {shlex.join([str(wine / "wine64"), str(program)])} "$@"\n'
        )
        self._goctl.chmod(0o755)
        argv = [wine / "wineserver", "--foreground", "--persistent"]
        self.server = Process(argv, name="wineserver", stop_signal=signal.SIGINT, env=self.env)

    def goctl(self, *args, cwd=None, input="", check=True):
        process = Process(
            [self._goctl, *args],
            name=f"goctl {args}",
            stop_signal=signal.SIGKILL,
            env=self.env,
            cwd=cwd,
            input=input,
        )
        try:
            return process.wait(check=check)
        finally:
            process.stop()


@pytest.fixture(scope="module")
def login(lab):  # noqa: F811
    """The arguments with which alice logs in."""
    certificate = ssl.PEM_cert_to_DER_cert((lab.root / "head1/tls/ca.crt").read_text())
    return [
        "login",
        f"https://127.0.0.1:{lab.ports['head1']}",
        f"--ca-sha256={hashlib.sha256(certificate).hexdigest()}",
        f"--user={USER}",
        "--password-stdin",
    ]


@pytest.fixture(scope="module")
def windows(login):
    with tempfile.TemporaryDirectory(prefix="godocker-windows-") as root:
        windows = Windows(Path(root))
        try:
            windows.goctl(*login, input=f"{PASSWORD}\r\n")
            yield windows
        finally:
            windows.server.stop()


@pytest.fixture
def study(windows):
    """An empty folder on drive C, with a space and an accent in its name."""
    return Path(tempfile.mkdtemp(prefix="my étude ", dir=windows.home))
