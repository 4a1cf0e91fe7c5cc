"""The cluster of the tests that run jobs on Docker."""

import os
import subprocess
from pathlib import Path

import pytest

from lab import IMAGE, PROGRAMS, Lab


@pytest.fixture(scope="session")
def lab():
    subprocess.run([Path(__file__).parents[2] / "packaging/images.sh", IMAGE], check=True)
    with Lab.create(PROGRAMS, is_isolated=True) as site:
        site.ports["head1"] = 8301
        site.env["GODOCKER_IMAGE_CACHE__REGISTRIES"] = '["http://127.0.0.1:5002"]'
        # As in goagent.service.
        os.umask(0o077)
        site.init()
        site.join("docker1")
        os.umask(0o022)
        site.add_alice()
        site.wait_ready()
        yield site
