"""The packages in `ctl/python`, built and installed as a user would get them."""

import os
import re
import shutil
from pathlib import Path

from support import environments

REPOSITORY = Path(__file__).resolve().parents[3]


def installed(repository: Path = REPOSITORY) -> Path:
    """Returns a directory for PYTHONPATH with the packages, but without their dependencies.

    They change often, so they are not part of an environment.
    """
    tools = environments.environment("tools")
    sources = repository / "ctl/python"

    def create(directory: Path) -> None:
        uv, wheels = environments.run_with_uv, directory / "dist"
        python = ["--quiet", "--python", tools / "bin/python"]
        for project in sources.glob("*/pyproject.toml"):
            # Builds the source distribution, and the wheel from that.
            uv("uv", "build", *python, "--no-build-isolation", "--out-dir", wheels, project.parent)
        uv(
            "uv",
            "pip",
            "install",
            *python,
            "--no-deps",
            "--target",
            directory,
            *wheels.glob("*.whl"),
        )
        shutil.rmtree(wheels)

    files = [file for file in sources.rglob("*") if file.is_file() and file.suffix != ".pyc"]
    inputs = [file.read_bytes() for file in [*sorted(files), repository / "docs/openapi.json"]]
    return environments.cached("godocker", [tools.name.encode(), *inputs], create)


def python_argv(program: str) -> list[str | Path]:
    """Returns a command that runs Python code with `godocker` and a connected `cluster`."""
    python = environments.environment("tools") / "bin/python"
    prelude = "import godocker\ncluster = godocker.Cluster()\n"
    path = f"PATH={os.environ['GODOCKER_BIN_DIR']}:/usr/bin:/bin"
    return ["env", path, f"PYTHONPATH={installed()}", python, "-B", "-c", prelude + program]


def examples(language: str) -> list[str]:
    """Returns the code blocks in this language of the packages' page in the handbook."""
    page = (REPOSITORY / "docs/src/user/python.md").read_text()
    blocks = re.findall(rf"^```{language}\n(.*?)^```", page, re.DOTALL | re.MULTILINE)
    assert blocks, f"the page has no block of {language}"
    return blocks
