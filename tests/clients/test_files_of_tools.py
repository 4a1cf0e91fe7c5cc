"""goctl and Python read folders as Git does, and sheets as their writers mean them.

The web form passes `cases.json` too. `FILE_SEEDS` is the number of generated trees and tables.
"""

import json
import os
import random
from pathlib import Path

import pytest

from support import environments, packages

HERE = Path(__file__).parent
CASES = json.loads((HERE / "cases.json").read_text())
SEEDS = int(os.environ.get("FILE_SEEDS", "15"))
NAMES = ["a", "b.x", "1.y", "data", "c d", ":e", "é", "[f]"]
RULES = [*NAMES, "*.x", "*.{x,y}", "[[:digit:]]*", "*", "*/", "data/", "/a", "a/**", "**/data/*"]
SUBMIT = """import godocker, json, sys
cluster = godocker.Cluster()
for request in json.loads(sys.argv[1]):
    print(cluster.submit(**request).id)
"""


def write(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


@pytest.fixture
def folder(cluster, request):
    return cluster.directory(request.node.name)


@pytest.fixture
def python(cluster, venv, folder):
    def submit(*requests):
        text = json.dumps([{"image": cluster.image, **request} for request in requests])
        argv = [venv("tools") / "bin/python", "-c", SUBMIT, text]
        return cluster.run(
            argv, env={"PYTHONPATH": packages.installed()}, cwd=folder
        ).stdout.split()

    return submit


def assert_sent(cluster, python, folder, expected):
    argv = ["find", ".", "-type", "f"]
    [job] = python({"uploads": ".", "argv": argv})
    for args in ["logs", "-f", job], ["run", "--image", cluster.image, "--upload=.", "--", *argv]:
        listed = cluster.run(["goctl", *args], cwd=folder).stdout.splitlines()
        assert {name[2:] for name in listed} == set(expected), args[0]


def test_shared_sheets(cluster, python, folder):
    requests, jobs = [], []
    for index, (text, options, _) in enumerate(CASES["sheets"]):
        name = f"{index}.csv"
        write(folder, {name: text})
        requests.append({"sheet": name, "sheet_options": options, "argv": ["true"], "hold": True})
        args = ["-q", "--hold", "--image", cluster.image, "--each-row", name]
        for key, value in options.items():
            args.append(f"--{key.replace('_', '-').replace('keep', 'sheet-keep')}={value}")
        jobs += cluster.run(["goctl", "submit", *args, "--", "true"], cwd=folder).stdout.split()
    for job, (_, _, table) in zip(jobs + python(*requests), 2 * CASES["sheets"], strict=True):
        read = cluster.api("GET", f"/jobs/{job}")["spec"]
        assert "/".join(map("|".join, [read["columns"], *read["rows"]])) == table


def test_shared_folder(cluster, python, folder):
    case = CASES["folder"]
    write(folder, case["rules"] | dict.fromkeys(case["kept"] + case["omitted"], ""))
    assert_sent(cluster, python, folder, [*case["rules"], *case["kept"]])


def test_shared_invalid_rules(cluster, folder):
    argv = ["goctl", "submit", "--image", cluster.image, "--upload=.", "--", "true"]
    for rule in CASES["invalid_rules"]:
        write(folder, {".goignore": rule, "file": ""})
        refused = cluster.start(argv, cwd=folder).wait(check=False)
        assert "correct or remove that rule" in refused.stderr, rule


def random_rules(rng):
    return "".join(rng.choice(["", "", "!"]) + rule + "\n" for rule in rng.sample(RULES, 3))


def random_files(rng, depth):
    files = {".gitignore": random_rules(rng)}
    for name in rng.sample(NAMES, 4):
        below = random_files(rng, depth - 1) if depth and rng.random() < 0.5 else {"": ""}
        files |= {str(Path(name, path)): text for path, text in below.items()}
    return files


def test_generated_repositories(cluster, python, folder):
    def git(root, *args):
        return cluster.run(["git", "--literal-pathspecs", *args], cwd=root).stdout

    expected = []
    git(folder, "init", "-q")
    for seed in range(SEEDS):
        rng, root = random.Random(seed), folder / f"seed{seed}"
        git(folder, "init", "-q", root)
        files = random_files(rng, 2)
        write(root, files | {".git/info/exclude": random_rules(rng)})
        git(root, "add", "-f", "--", *rng.sample(list(files), 3))
        listed = git(root, "ls-files", "-zco", "--exclude-standard").split("\0")[:-1]
        expected += [f"{root.name}/{name}" for name in listed]
        git(root, "config", "core.fsmonitor", f"touch {folder}/ran; false")
    assert_sent(cluster, python, folder, expected)
    assert not (folder / "ran").exists()
    git(root, "status")
    assert (folder / "ran").exists()


def test_generated_tables(cluster, venv, folder):
    """R takes part if `make test-robustness` has installed it."""
    of_r = list(environments.CACHE.glob("conda/r-parallelly/bin/Rscript"))
    argv = [venv("sheets") / "bin/python", "-", str(SEEDS), *of_r]
    done = cluster.run(argv, input=(HERE / "tables.py").read_text(), cwd=folder)
    assert len(done.stdout.split()) == SEEDS * (9 if of_r else 5)
