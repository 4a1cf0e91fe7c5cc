"""All Python files of the project are formatted and pass the lints."""

import subprocess
from pathlib import Path


def test_ruff_finds_nothing():
    script = Path(__file__).resolve().parents[2] / "packaging/ruff.sh"
    assert subprocess.run([script, "check"]).returncode == 0, "run make fmt"
