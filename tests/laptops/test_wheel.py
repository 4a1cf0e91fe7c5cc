"""The wheel for Linux, on a computer that has nothing else of this project."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from nodes import PASSWORD
from support.packages import examples
from test_environments import IMAGE

ROOT = Path(__file__).resolve().parents[2]


@pytest.fixture
def run(login, tmp_path):
    """Runs a command as a user who has installed the wheel and logged in."""
    [wheel] = ROOT.glob("dist/godocker-*-manylinux*.whl")
    env = {"PATH": f"{tmp_path}/venv/bin:{os.defpath}", "HOME": str(tmp_path)}

    def run(*argv, input="", cwd=tmp_path):
        done = subprocess.run(
            argv, cwd=cwd, env=env, input=input, stdout=subprocess.PIPE, text=True, check=True
        )
        return done.stdout.strip()

    run("/usr/bin/python3", "-m", "venv", tmp_path / "venv")
    run("pip", "install", "--no-index", "--find-links", os.environ["WHEELS"], wheel)
    assert run("sh", "-c", "command -v goctl") == f"{tmp_path}/venv/bin/goctl"
    run("goctl", *login, input=PASSWORD)
    return run


def test_wheel_runs_the_first_command_of_the_readme(run, packages, tmp_path):
    packages.add_wheel("tabulate", "1.0")
    laptop = shutil.copytree(ROOT / "docs/examples/everyday", tmp_path / "study")
    run("sh", "-c", re.search(r"^goctl .*", (ROOT / "README.md").read_text(), re.M)[0], cwd=laptop)
    results = [(laptop / "results" / task / "gc.txt").read_text() for task in ("0_liver", "1_lung")]
    assert [len(text.split()) for text in results] == [12, 14]
    program = "import godocker; print(next(godocker.Cluster().jobs(include_finished=True)).name)"
    assert run("python", "-c", program) == "analyse"


def test_wheel_runs_the_examples_of_the_handbook(run):
    program = "\n".join(examples("python")).replace("debian:12", IMAGE)
    assert run("python", "-", input=program) == "".join(examples("text")).strip()
