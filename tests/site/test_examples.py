"""Runs the examples of studies and corrections in `examples/`, each in a folder of its own.

An example is a transcript of a shell. A line that begins with `$ ` is a command, and those after it
are what it prints, with `…` for any text. `[exit N]` is its exit code, unless that is 0. A line
that begins with `#` is a comment. `-- NAME` writes the lines after it into a file.
"""

import re
import subprocess
from pathlib import Path

import pytest

from keeping import small_site

EXAMPLES = sorted((Path(__file__).parent / "examples").glob("*.txt"))
END = "end of a command"
# `submit` waits, and prints only the ID. `plan` prints what a correction runs, without IDs.
PRELUDE = """exec 2>&1
set -o pipefail
submit() { goctl submit -q --cpu 1 --mem 64M --wait "$@" 2>/dev/null; }
plan() { goctl rerun "$@" 2>&1 | sed -En 's/^job [0-9]+ (".*" runs )/\\1/p; /^error|^  hint/p'; }
study() { goctl study run -q --cpu 1 --mem 64M study.yaml "$@" 2>&1 | sed '/^moved aside/d'; }
"""


@pytest.fixture(scope="module")
def site():
    with small_site() as site:
        # A job without an image needs a mount point that exists.
        site.admin("volume", "set", "data", "--path", site.data, "--mount", site.data, "--rw")
        yield site


def parse(text):
    """Returns each command with the output that it must have."""
    steps = []
    lines = "".join(line for line in text.splitlines(True) if not line.startswith("# "))
    for block in re.split(r"^(?=\$ |-- )", lines, flags=re.MULTILINE)[1:]:
        first, _, rest = block.partition("\n")
        rest = rest.strip("\n")
        if first.startswith("-- "):
            steps.append((f"cat > {first[3:]} <<'EOF'\n{rest}\nEOF", ""))
        else:
            steps.append((first[2:], rest))
    return steps


@pytest.mark.parametrize("example", EXAMPLES, ids=lambda path: path.stem)
def test_example(site, tmp_path, example):
    steps = parse(example.read_text())
    report = f'code=$?; [ $code = 0 ] || echo "[exit $code]"; echo "{END}"'
    script = PRELUDE + "".join(f"{command}\n{report}\n" for command, _ in steps)
    env = site.goctl_env("alice") | {"DATA": str(site.data)}
    env["PATH"] = f"{site.programs}:{env['PATH']}"
    options = {"cwd": tmp_path, "env": env, "stdin": subprocess.DEVNULL, "timeout": 120}
    printed = subprocess.check_output(["bash", "-c", script], text=True, **options)
    outputs = printed.split(f"{END}\n")[:-1]
    for (command, expected), output in zip(steps, outputs, strict=True):
        pattern = ".*".join(map(re.escape, expected.split("…")))
        assert re.fullmatch(pattern, output.strip("\n"), re.DOTALL), f"$ {command}\n{output}"
