"""Checks that the program in each wheel fits the wheel's platform, and installs the one for Linux.

Called by packaging/clients.sh with the wheels as arguments, and with the Python of its tools.
"""

import re
import subprocess
import sys
import tempfile
import zipfile
from pathlib import Path

from macholib import MachO, mach_o

UV = Path(sys.executable).with_name("uv")
IMPORT_LIBRARY = "import godocker, importlib.metadata as m; print(m.version('godocker'))"


class CheckError(Exception):
    """A wheel would fail on a computer that its name promises to support."""


def check(wheel: Path, work: Path) -> None:
    if found := re.search(r"manylinux_(\d+)_(\d+)_", wheel.name):
        check_glibc(extract(wheel, "goctl", work), (int(found[1]), int(found[2])))
        check_installation(wheel, work)
    elif found := re.search(r"macosx_(\d+)_(\d+)_", wheel.name):
        check_macos(extract(wheel, "goctl", work), (int(found[1]), int(found[2])))
    elif wheel.stem.endswith("win_amd64"):
        extract(wheel, "goctl.exe", work)


def extract(wheel: Path, command: str, work: Path) -> Path:
    name, version, *_ = wheel.name.split("-")
    with zipfile.ZipFile(wheel) as archive:
        return Path(archive.extract(f"{name}-{version}.data/scripts/{command}", work))


def check_glibc(program: Path, promised: tuple[int, int]) -> None:
    headers = output("objdump", "--private-headers", program)
    versions = re.findall(r"\bGLIBC_(\d+)\.(\d+)", headers)
    needed = max((int(major), int(minor)) for major, minor in versions)
    compare("glibc", needed, promised)


def check_macos(program: Path, promised: tuple[int, int]) -> None:
    [header] = MachO.MachO(str(program)).headers
    commands = {load.cmd: command for load, command, _ in header.commands}
    if mach_o.LC_CODE_SIGNATURE not in commands:
        raise CheckError("goctl has no signature, without which macOS does not start it")
    # One byte is the patch level, the next the minor version.
    minimum = commands[mach_o.LC_BUILD_VERSION].minos
    compare("macOS", (minimum >> 16, minimum >> 8 & 0xFF), promised)


def compare(system: str, needed: tuple[int, int], promised: tuple[int, int]) -> None:
    finding = f"goctl needs {system} {needed[0]}.{needed[1]}"
    if needed > promised:
        raise CheckError(f"{finding}, which is newer than the name of the wheel says")
    print(f"check: {finding}")


def check_installation(wheel: Path, work: Path) -> None:
    """Uses the command and the library in a new environment, with nothing else in PATH."""
    programs = work / "venv/bin"
    output(UV, "venv", "--quiet", "--python", sys.executable, programs.parent)
    output(UV, "pip", "install", "--quiet", "--python", programs / "python", wheel)
    isolated = ["env", "--ignore-environment", f"--chdir={work}", f"PATH={programs}"]
    command = output(*isolated, "goctl", "--version")
    library = output(*isolated, "python", "-c", IMPORT_LIBRARY)
    if command.split()[:2] != ["goctl", library]:
        raise CheckError(f"the library has the version {library}, but the command is {command}")
    print(f"check: the wheel for Linux installs {command} and its library")


def output(*argv: str | Path) -> str:
    return subprocess.run(argv, stdout=subprocess.PIPE, text=True, check=True).stdout.strip()


if __name__ == "__main__":
    for wheel in map(Path, sys.argv[1:]):
        with tempfile.TemporaryDirectory() as directory:
            try:
                check(wheel, Path(directory))
            except (CheckError, subprocess.CalledProcessError) as error:
                sys.exit(f"check: {wheel.name}: {error}")
