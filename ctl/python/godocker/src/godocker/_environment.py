"""Reads the file of an environment, together with the files that it includes."""

import io
import json
import re
from pathlib import Path

from ._folder import File, Folder
from ._ignore import read_text
from .errors import InputError

# All files together. As JSON, they must fit into a request.
TEXT_CHARS_MAX = 3500 << 10
INCLUDE_DEPTH_MAX = 16
# `-r FILE`. Below `pip:` in YAML, `item` is what begins an item of that list.
INCLUDE = re.compile(
    r"""(?P<item>\s*- |)\s*["']*(--requirement|-r|(?P<constraints>--constraint|-c))"""
    r"(?P<file>.*?)(\s#.*)?"
)
BESIDE = {
    "pixi.lock": ["pixi.toml", "pyproject.toml"],
    "pyproject.toml": [".python-version", "uv.lock"],
}


def read_environment(path: Path) -> str:
    """Replaces `-r FILE` by its lines. `#line` comments let the cluster name their origin."""
    content = io.StringIO()
    _append(path, "", 0, content)
    return content.getvalue()


def files_beside(path: Path) -> dict[str, str]:
    """Returns the texts of the other files that the tool of a package file would read."""
    files = map(path.with_name, BESIDE.get(path.name, [".python-version"]))
    return {file.name: read_text(file, "replace") for file in files if file.is_file()}


def local_files(path: Path, paths: dict[str, str], uploads: list[Path]) -> Folder:
    """Lists the paths that a package file names, by their names in the build job."""
    # pip begins paths in the current directory, and the other tools in that of the file.
    base = Path() if path.suffix in (".txt", ".in") else path.parent
    if path.name == "pixi.lock":
        # pixi skips an activation script that does not exist.
        paths = {name: own for name, own in paths.items() if (base / own).exists()}
        # Any other may need its project.
        if paths and not (Path() in uploads and base.samefile(".")):
            paths = {"local/1/2": "."} | paths
    for own in [(base / relative).resolve() for relative in paths.values()]:
        # Neither the cluster nor somebody else's file may choose private files of this computer.
        is_package = any((own / file).exists() for file in ("pyproject.toml", "setup.py"))
        if not (is_package or own.suffix == ".whl" or own.is_relative_to(base.resolve())):
            raise InputError(f"environment: {own} is outside of the project: copy it there")
    places = [tuple(name.split("/")) for name in paths]
    folder = Folder([base / relative for relative in paths.values()], places)
    # Each change would cause another build.
    for name, item in list(folder.items.items()):
        if isinstance(item, File) and name[-1].endswith((".log", "nohup.out")):
            del folder.items[name]
    files = [name for name, item in folder.items.items() if isinstance(item, File)]
    for place, relative in zip(places, paths.values(), strict=True):
        if not any(name[: len(place)] == place for name in files):
            raise InputError(f"environment: all of {relative} is ignored: use !NAME in .goignore")
    return folder


def _append(path: Path, item: str, depth: int, content: io.StringIO) -> None:
    if depth > INCLUDE_DEPTH_MAX:
        raise InputError(f"environment: {path} includes itself: remove that line with -r")
    # Only comments need more than ASCII.
    text = read_text(path, errors="replace").replace("\xa0", " ")
    for number, line in enumerate(text.splitlines(), 1):
        include = path.suffix != ".toml" and INCLUDE.fullmatch(line)
        if include and (file := include["file"].strip().strip("=\"'")) and "://" not in file:
            included = path.parent / file.removeprefix("file:")
            marker = (item or include["item"]) + "--{}-constraints\n"
            content.write(marker.format("begin") if include["constraints"] else "")
            content.write(f"#line 1 {included.name}\n")
            _append(included, item or include["item"], depth + 1, content)
            content.write(marker.format("end") if include["constraints"] else "")
            content.write(f"#line {number + 1} {path.name}\n")
        else:
            content.write(f"{item}{json.dumps(line, ensure_ascii=False) if item else line}\n")
        if content.tell() > TEXT_CHARS_MAX:
            raise InputError(f"environment: {path} is too long: list only what jobs need on Linux")
