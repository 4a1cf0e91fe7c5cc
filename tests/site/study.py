"""A folder with a sample sheet and its script."""

import json
import subprocess

from support.packages import python_argv

SMALL = ["--cpu", "1", "--mem", "64M"]
# With 0, it fails after it has written a wrong result. With `x`, it fails at once.
ONE = """#!/bin/sh
[ $n != x ] || exit 1
mkdir -p out; echo "$sample $n" > out/n.txt
[ $n != 0 ] || { touch out/core; exit 1; }
"""


class Study:
    """A folder of Alice, with a script for each row of a sheet."""

    def __init__(self, site, folder):
        self.site, self.folder = site, folder
        (folder / "one.sh").write_text(ONE)

    def goctl(self, *args, code=0):
        return self.site.run_goctl("alice", *args, code=code, cwd=self.folder)

    def python(self, program, code=0):
        """Runs code with `cluster` in the folder. Warnings are in `stderr`."""
        options = {"cwd": self.folder, "env": self.site.goctl_env("alice"), "timeout": 120}
        done = subprocess.run(python_argv(program), capture_output=True, text=True, **options)
        assert done.returncode == code, done.stderr
        return done

    def run(self, *args, code=0):
        return self.goctl("run", *SMALL, *args, code=code)

    def submit(self, *args):
        return self.goctl("submit", "-q", *SMALL, *args).stdout.strip()

    def sheet(self, rows, name="s.csv"):
        (self.folder / name).write_text("sample,n\n" + rows.replace(" ", "\n") + "\n")
        return ["--each-row", name]

    def download(self, rows, *more, name="s.csv", code=0):
        options = [*self.sheet(rows, name), "--upload", ".", "--download", "out", *more]
        return self.run(*options, "one.sh", code=code).stderr

    def last(self):
        return json.loads(self.goctl("show", "last", "-o", "json").stdout)["id"]

    def files(self, top="out"):
        top = self.folder / top
        paths = [path for path in top.rglob("[!.]*") if path.is_file()]
        return {str(path.relative_to(top)): path.read_text().strip() for path in paths}
