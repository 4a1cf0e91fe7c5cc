"""Reads the file of an environment, together with the files that it includes."""

import io
import json
import re
from pathlib import Path

from ._ignore import read_text
from .errors import InputError

# All files together. As JSON, they must fit into a request.
TEXT_CHARS_MAX = 3500 << 10
INCLUDE_DEPTH_MAX = 16
# `-r FILE`. Below `pip:` in YAML, `item` is what begins an item of that list.
INCLUDE = re.compile(r"""(?P<item>\s*- |)\s*["']*(--requirement|-r)(?P<file>.*?)(\s#.*)?""")


def read_environment(path: Path) -> str:
    """Replaces `-r FILE` by its lines. `#line` comments let the cluster name their origin."""
    content = io.StringIO()
    _append(path, "", 0, content)
    return content.getvalue()


def _append(path: Path, item: str, depth: int, content: io.StringIO) -> None:
    if depth > INCLUDE_DEPTH_MAX:
        raise InputError(f"environment: {path} includes itself: remove that line with -r")
    # Only comments need more than ASCII.
    text = read_text(path, errors="replace").replace("\xa0", " ")
    for number, line in enumerate(text.splitlines(), 1):
        include = INCLUDE.fullmatch(line)
        if include and (file := include["file"].strip().strip("=\"'")) and "://" not in file:
            included = path.parent / file.removeprefix("file:")
            content.write(f"#line 1 {included.name}\n")
            _append(included, item or include["item"], depth + 1, content)
            content.write(f"#line {number + 1} {path.name}\n")
        else:
            content.write(f"{item}{json.dumps(line, ensure_ascii=False) if item else line}\n")
        if content.tell() > TEXT_CHARS_MAX:
            raise InputError(f"environment: {path} is too long: list only what jobs need on Linux")
