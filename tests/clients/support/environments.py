#!/usr/bin/python3
"""Python environments of the tests, in the cache and readable by all users.

    support/environments.py          create all that are missing, and remove unused ones
    support/environments.py NAME     create this one if it is missing, and print its directory

`requirements/NAME.txt` lists exact versions of all packages; their dependencies are not added. If
`requirements/NAME.sh` exists, it installs them instead. It runs in that directory, with `uv` on
PATH and the empty environment in VIRTUAL_ENV.
"""

import fcntl
import hashlib
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterable
from pathlib import Path

UV_VERSION = "0.13.15"
# Debian's interpreter, which the image godocker/python:3 has at the same path.
PYTHON = "/usr/bin/python3"
UNUSED_SECONDS_MAX = 7 * 24 * 3600
# Written last. Its modification time is that of the last use.
COMPLETE = ".complete"

REQUIREMENTS = Path(__file__).resolve().parent.parent / "requirements"
CACHE = Path(os.environ["GODOCKER_CACHE"])
ROOT = CACHE / "python"


def cached(name: str, inputs: Iterable[bytes], create: Callable[[Path], None]) -> Path:
    """Returns the directory for these inputs. Calls `create` under a lock if it is missing."""
    digest = hashlib.sha256(b"\0".join([sys.version.encode(), *inputs])).hexdigest()
    directory = ROOT / f"{name}-{digest[:12]}"
    ROOT.mkdir(parents=True, exist_ok=True)
    ROOT.chmod(0o755)
    with open(ROOT / f".{name}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (directory / COMPLETE).exists():
            print(f"python: installing {name} in {directory}", file=sys.stderr, flush=True)
            shutil.rmtree(directory, ignore_errors=True)
            create(directory)
        (directory / COMPLETE).touch()
    return directory


def run(*argv: str | Path, **variables: str) -> None:
    """Runs a step of an installation, with its output on standard error."""
    env = {"SSL_CERT_FILE": "/etc/ssl/certs/ca-certificates.crt", **os.environ, **variables}
    # Bytecode belongs into the environment, because its users cannot write there.
    env.pop("PYTHONPYCACHEPREFIX", None)
    subprocess.run(argv, env=env, cwd=REQUIREMENTS, stdout=2, umask=0o022, check=True)


def run_with_uv(*argv: str | Path, **variables: str) -> None:
    """Like `run`, with uv on PATH."""

    def install_uv(directory: Path) -> None:
        run(PYTHON, "-m", "venv", directory)
        run(directory / "bin/pip", "install", "--quiet", f"uv=={UV_VERSION}")

    uv = cached("uv", [UV_VERSION.encode()], install_uv)
    run(
        *argv,
        PATH=f"{uv}/bin:{os.environ['PATH']}",
        UV_CACHE_DIR=str(CACHE / "uv"),
        UV_COMPILE_BYTECODE="1",
        UV_PYTHON_DOWNLOADS="never",
        **variables,
    )


def environment(name: str) -> Path:
    """Returns the directory of the environment `name`. Creates it if it is missing."""
    packages, recipe = REQUIREMENTS / f"{name}.txt", REQUIREMENTS / f"{name}.sh"

    def create(directory: Path) -> None:
        run_with_uv("uv", "venv", "--quiet", "--python", PYTHON, directory)
        install = ["uv", "pip", "install", "--quiet", "--no-deps", "--requirement", packages]
        if recipe.exists():
            install = ["bash", "-euo", "pipefail", recipe]
        run_with_uv(*install, VIRTUAL_ENV=str(directory))

    files = [packages, recipe] if recipe.exists() else [packages]
    return cached(name, [file.read_bytes() for file in files], create)


def remove_unused() -> None:
    for marker in ROOT.glob(f"*/{COMPLETE}"):
        if time.time() - marker.stat().st_mtime > UNUSED_SECONDS_MAX:
            marker.unlink()
            shutil.rmtree(marker.parent)


def main(names: list[str]) -> None:
    for name in names:
        print(environment(name))
    if not names:
        for file in sorted(REQUIREMENTS.glob("*.txt")):
            environment(file.stem)
        remove_unused()


if __name__ == "__main__":
    try:
        main(sys.argv[1:])
    except subprocess.CalledProcessError as error:
        sys.exit(f"python: {error} See its messages above, and check that PyPI is reachable.")
