"""Lets an environment use the Python packages of its image, as after `pip install` there.

    list FILE      with the Python of the image: describes its packages
    declare FILE   with that of the environment: tells uv, which ignores other directories
    show FILE      at the end: adds the packages and programs that uv has not replaced

It runs on Python 3.8 and later.
"""

from __future__ import annotations

import json
import re
import shutil
import site
import sys
import sysconfig
from importlib import metadata
from pathlib import Path
from typing import Any

PACKAGES = Path(sysconfig.get_path("purelib"))
# The file by which a declaration differs from an installed package.
MARKER = "OF_IMAGE"
# uv fails on others, which the packages of some distributions have.
VERSION = re.compile(r"\d+(\.\d+)*(\.?(a|b|rc|post|dev)\d+)*(\+[a-z0-9.]+)?")
PROGRAM = """#!{python}
import sys
from importlib.metadata import EntryPoint

if __name__ == "__main__":
    sys.exit(EntryPoint("", {target!r}, "").load()())
"""


def by_name(directories: list[str]) -> dict[str, metadata.Distribution]:
    found = reversed(list(metadata.distributions(path=directories)))
    named = [package for package in found if "Name" in (package.metadata or ())]
    return {re.sub(r"[-_.]+", "_", package.metadata["Name"]).lower(): package for package in named}


def describe() -> dict[str, Any]:
    directories = [directory for directory in site.getsitepackages() if Path(directory).is_dir()]
    packages = {}
    for name, package in by_name(directories).items():
        lines = ["Metadata-Version: 2.1", f"Name: {name}", f"Version: {package.version}"]
        lines += [f"Requires-Dist: {requirement}" for requirement in package.requires or []]
        extras = package.metadata.get_all("Provides-Extra") or []
        lines += [f"Provides-Extra: {extra}" for extra in extras]
        points = [point for point in package.entry_points if point.group == "console_scripts"]
        programs = {point.name: point.value for point in points}
        packages[name] = {"version": package.version, "lines": lines, "programs": programs}
    return {"directories": directories, "packages": packages}


def not_replaced(image: dict[str, Any]) -> dict[str, Any]:
    own = by_name([str(PACKAGES)])
    return {name: package for name, package in image["packages"].items() if name not in own}


def declare(image: dict[str, Any]) -> None:
    for name, package in not_replaced(image).items():
        if VERSION.fullmatch(package["version"] or ""):
            info = PACKAGES / f"{name}-{package['version']}.dist-info"
            info.mkdir()
            (info / "METADATA").write_text("\n".join(package["lines"]) + "\n", "utf-8")
            (info / MARKER).touch()
            files = ("METADATA", MARKER, "RECORD")
            (info / "RECORD").write_text("".join(f"{info.name}/{file},,\n" for file in files))


def show(image: dict[str, Any]) -> None:
    for marker in list(PACKAGES.glob(f"*.dist-info/{MARKER}")):
        shutil.rmtree(marker.parent)
    # Python reads these files by their names, and those of editable packages must come first.
    lines = [f"import site; site.addsitedir({path!r})\n" for path in image["directories"]]
    (PACKAGES / "~image.pth").write_text("".join(lines))
    # The image's own programs, such as torchrun, would not see the packages of the environment.
    for name, package in not_replaced(image).items():
        for program, target in package["programs"].items():
            file = Path(sys.prefix, "bin", program)
            is_installer = name in ("pip", "conda", "mamba")
            if not file.exists() and shutil.which(program) and not is_installer:
                file.write_text(PROGRAM.format(python=sys.executable, target=target))
                file.chmod(0o755)


if __name__ == "__main__":
    command, description = sys.argv[1], Path(sys.argv[2])
    if command == "list":
        description.write_text(json.dumps(describe()))
    else:
        {"declare": declare, "show": show}[command](json.loads(description.read_text()))
