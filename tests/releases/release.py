"""The recorded releases, and the programs under test."""

import gzip
import json
import os
from pathlib import Path

HERE = Path(__file__).resolve().parent
SOURCE = HERE.parents[1]
PROGRAMS = Path(os.environ["GODOCKER_BIN_DIR"])
RELEASES = sorted(file.parent for file in HERE.glob("*/release.json"))
# Overlays record renamed inputs in extended attributes.
TAR = ["tar", "--numeric-owner", "--xattrs", "--xattrs-include=*"]


def load(path):
    data = path.read_bytes()
    return json.loads(gzip.decompress(data) if path.suffix == ".gz" else data)


def save(path, value):
    data = (json.dumps(value, indent=1, sort_keys=True, ensure_ascii=False) + "\n").encode()
    path.write_bytes(gzip.compress(data, mtime=0) if path.suffix == ".gz" else data)


def differences(old, new, place=""):
    """Yields where `new` lacks or changes something of `old`. Objects may gain fields."""
    if isinstance(old, dict) and isinstance(new, dict):
        for key, value in old.items():
            if key in new:
                yield from differences(value, new[key], f"{place}/{key}")
            else:
                yield f"{place}/{key}: removed"
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for index, pair in enumerate(zip(old, new, strict=True)):
            yield from differences(*pair, f"{place}/{index}")
    elif old != new and not (place.endswith("/required values") and new < old):
        yield f"{place}: was {old!r}, is {new!r}"


def assert_none(problems):
    problems = sorted(set(problems))
    assert not problems, "\n".join(["see tests/releases/README.md:", *problems])
