"""Types the commands of "Everyday work". `make test-vm` runs it too: everyday.py DOCS FOLDER"""

import re
import shutil
import subprocess
import sys
from pathlib import Path


def type_page(docs, folder, env=None, has_r=False):
    """Each line below a command must be among those that it prints."""
    shutil.copytree(docs / "examples/everyday", folder)
    page = (docs / "src/everyday.md").read_text()
    for command, shown in re.findall(r"^\$ (.*)\n((?:[^$`].*\n)*)", page, re.M):
        if command.endswith(".R") and not has_r:
            continue
        done = subprocess.run(
            command, shell=True, cwd=folder, env=env, input="", capture_output=True, text=True
        )
        output = done.stdout + done.stderr
        print(f"$ {command}\n{output}", flush=True)
        assert done.returncode == int("lnug" in shown)
        for line in shown.splitlines():
            assert re.search(f"^{re.escape(line).replace('…', '.*')}$", output, re.M), line
    results = [(folder / "results" / task / "gc.txt").read_text() for task in ("liver", "lung")]
    assert [len(text.split()) for text in results] == [12, 14]


if __name__ == "__main__":
    type_page(*map(Path, sys.argv[1:]))
