"""Fixtures of the tests with third-party clients. Each run of pytest has a cluster of its own."""

import os
import signal
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from support import environments
from support.cluster import Cluster

# Fixtures are torn down after KeyboardInterrupt. nextest sends SIGTERM at a timeout.
for number in (signal.SIGTERM, signal.SIGHUP):
    signal.signal(number, signal.default_int_handler)
# The user of the clients reads files that the tests write.
os.umask(0o022)


@pytest.fixture(scope="session")
def venv() -> Callable[[str], Path]:
    """Returns the directory of the environment with `requirements/NAME.txt`."""
    return environments.environment


@pytest.fixture(scope="session")
def cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """The cluster of all tests. If one has failed, its logs are saved in GODOCKER_TEST_LOGS."""
    with Cluster.running() as running:
        yield running
        if request.session.testsfailed and (logs := os.environ.get("GODOCKER_TEST_LOGS")):
            running.save_logs(Path(logs, running.root.name))


@pytest.fixture(autouse=True)
def _reset_cluster(request: pytest.FixtureRequest) -> Iterator[None]:
    used = request.getfixturevalue("cluster") if "cluster" in request.fixturenames else None
    yield
    if used:
        used.reset()
