"""What programs and stored data of a release rely on."""

import hashlib
import re

import commands
from release import load


def command_lines(source, programs):
    lines = {name: commands.describe(programs / name) for name in ("goctl", "goagent")}
    return lines | {
        "aliases": commands.aliases(source),
        "choices": commands.choices(programs / "goctl"),
    }


def configuration(source):
    """All keys with their defaults, as TOML. Another test keeps this page current."""
    page = (source / "docs/src/reference/goagent-toml.md").read_text()
    return "".join(re.findall(r"```toml\n(.*?)```", page, re.S))


def rest_api(source):
    """The OpenAPI document. Another test compares it with the one that is served."""
    return load(source / "docs/openapi.json")


def golden_files(source):
    patterns = ("*/golden/[0-9]*/**/*", "*/*/golden/[0-9]*/**/*")
    files = [file for pattern in patterns for file in source.glob(pattern) if file.is_file()]
    return {
        str(file.relative_to(source)): hashlib.sha256(file.read_bytes()).hexdigest()
        for file in files
    }
