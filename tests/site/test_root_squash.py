"""Volumes on a file server that does not trust root."""

import os
import subprocess
from pathlib import Path

import pytest

from lab import UID
from support.processes import wait_until


@pytest.fixture
def export(lab):
    source, target = lab.root / "export", lab.root / "mounted"
    (source / "closed/data").mkdir(parents=True)
    (source / "closed/data/sample").write_text("liver")
    (source / "closed").chmod(0o700)
    os.chown(source / "closed", UID, UID)
    target.mkdir()
    argv = ["/usr/bin/python3", Path(__file__).with_name("squashing_server.py"), source, target]
    with subprocess.Popen(argv) as server:
        try:
            wait_until(target.is_mount, "the export is mounted")
            yield target
        finally:
            server.terminate()


def test_volume_below_a_closed_directory(lab, export):
    path = export / "closed/data"
    with pytest.raises(PermissionError):
        path.stat()
    lab.admin("volume", "set", "closed", "--path", path, "--mount", "/closed")
    for reuse in "--fresh", "--warm":
        assert lab.run("-v", "closed", reuse, "--", "cat", "/closed/sample") == "liver"
    assert "sample" in lab.goctl("alice", "files", "ls", "closed:")
