"""Lets a test kill the head while a job of the workflow runs."""

import os
import time
from pathlib import Path


def wait_for_test() -> None:
    """Announces that a job runs, and returns when the test has killed the head."""
    directory = Path(os.environ["WORKFLOW_DIR"])
    assert Path("/.godocker").is_dir(), "not in a container"
    (directory / "started").touch()
    while not (directory / "continue").exists():
        time.sleep(0.1)


def square(number: int) -> int:
    wait_for_test()
    return number * number


if __name__ == "__main__":
    wait_for_test()
