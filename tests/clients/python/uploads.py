"""Run by test_python.py: uploads and rows, with goctl as the reference."""

import asyncio
import hashlib
import io
import logging
import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import godocker

image = sys.argv[1]
cluster = godocker.Cluster()
messages = io.StringIO()
logging.getLogger("godocker").addHandler(logging.StreamHandler(messages))
logging.getLogger("godocker").setLevel(logging.INFO)


def write(name: str, text: str) -> None:
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_bytes(os.fsencode(text))


def run(script: str, **request: Any) -> bytes:
    job = cluster.submit(image=image, script=script, cpu=0.1, **request)
    job.wait(check=True)
    return b"".join(part.data for part in job.task_logs())


def refusal(**request: Any) -> str:
    try:
        cluster.submit(image=image, script="true", **request)
    except godocker.InputError as error:
        return str(error)
    raise AssertionError(f"submitted: {request}")


def sent() -> str:
    return str(re.findall(r"upload: sent (.*)", messages.getvalue())[-1])


# A job gets the same files as from goctl.
write("outside.txt", "outside")
os.mkdir("project")
os.chdir("project")
RULES = r"*.log !keep.log /top build/ data/ a/**/z deep/** q?[0-9][!a] *.{key,pem} \#x raw/*"
write(".gitignore", "\ufeff" + " \r\n".join(RULES.split()))
write(".goignore", "# notes\n!data/\nnotes\n!.hg\n")
write("sub/.gitignore", "!sub.log\n")
KEPT = f"keep.log sub/top sub/build data/x sub/sub.log qx1a .hg/x {'long/' * 30}é caf\udce9"
OMITTED = """x.log top build/x data/x.log a/z a/b/c/z deep/x/y qx1b id.pem #x raw/x notes sub/x.log
    .git/config sub/__pycache__/x env/pyvenv.cfg"""
for name in f"{KEPT} {OMITTED}".split():
    write(name, name)
os.chmod("data/x", 0o775)
os.symlink(Path("data/x").absolute(), "sub/link")
os.symlink("nowhere", "broken")
os.mkfifo("pipe")
LIST = """find . -mindepth 1 ! -name cmd.sh | sort | while read -r name; do
    if [ -L "$name" ]; then echo "$name $(readlink "$name")"
    elif [ -d "$name" ]; then echo "$name"
    else echo "$name $(stat -c '%a %Y' "$name") $(md5sum <"$name")"; fi; done"""
for paths in (["raw", "x.log", "../outside.txt", "sub/link", "a"], ["."]):
    goctl = ["goctl", "run", "--image", image, *(f"--upload={path}" for path in paths), "-"]
    expected = subprocess.check_output(goctl, input=LIST.encode())
    assert (listed := run(LIST, uploads=paths)) == expected, (listed, expected)
names = {os.fsdecode(line.split()[0][2:]) for line in listed.splitlines()}
assert names >= set(KEPT.split()) and names.isdisjoint(OMITTED.split()), names
assert b"./sub/link ../data/x\n" in listed
assert "left out by .goignore: notes\n" in messages.getvalue()

os.symlink("../outside.txt", "out")
assert "the link out leads out of the folder" in refusal(uploads=".")
assert run("cat out", uploads=[".", Path("out")]) == b"outside"
write("outside.txt", "inside")
assert "two files" in refusal(uploads=["outside.txt", "../outside.txt"])
assert "cannot read absent" in refusal(uploads=["absent"])
assert "neither a file nor a folder" in refusal(uploads=["pipe"])
write("cmd.sh", "")
assert "cmd.sh" in refusal(uploads=["cmd.sh"])
write("huge/sparse", "")
os.truncate("huge/sparse", 30 << 30)
assert "largest parts are huge/sparse" in refusal(uploads=["huge"])
assert "environment: absent.txt: No such file" in refusal(environment="absent.txt")

# Only changes are sent. Equal parts are sent once.
for number in range(300):
    write(f"big/small-{number}", f"{number:4}" * 5000)
with open("big/large", "w+b") as large:
    for number in range(32):
        large.seek(number << 22)
        large.write(bytes([min(number, 28)]))
    large.seek(0)
    digest = hashlib.file_digest(large, "md5").hexdigest()
cluster.submit(image=image, script="true", uploads=["big"], hold=True).cancel()
assert re.fullmatch(r"1[12]\d(\.\d)? ?Mi?B?", sent()), sent()
cluster.submit(image=image, script="true", uploads=["big"], hold=True).cancel()
assert sent().startswith("nothing")
write("big/added", "moves all other files\n")


async def submit_again() -> None:
    async with godocker.AsyncCluster() as connection:
        script = "cat big/added; md5sum <big/large; cat big/small-* | wc -c"
        job = await connection.submit(image=image, script=script, uploads=["big"])
        output = b"".join([part async for part in job.logs(follow=True)]).decode()
        assert output == f"moves all other files\n{digest}  -\n6000000\n", output


asyncio.run(submit_again())
assert re.fullmatch(r"\d(\.\d)? ?Ki?B?", sent()), sent()

# Rows.
ECHO = 'echo "$sample|$n"'
rows = [{"sample": "$(id) é", "n": 1}, {"n": "007", "sample": Path("a/b")}]
assert run(ECHO, rows=iter(rows)).decode() == "$(id) é|1\na/b|007\n"
assert run(ECHO, columns=["n", "sample"], rows=[(0.5, "")]) == b"|0.5\n"
assert "rows[1] differs in the key 'b'" in refusal(rows=[{"a": 1}, {"a": 1, "b": 2}])
assert "rows[0]['a'] is nan" in refusal(rows=[{"a": float("nan")}])
assert "rows[0] has 2 values" in refusal(columns=["a"], rows=[[1, 2]])
assert "no columns" in refusal(rows=[["a"]])
assert "csv.DictReader" in refusal(rows="samples.csv")
assert "empty" in refusal(rows=[])
assert "entry 0 must have at most" in refusal(entries=["x" * 3_000_000])
long = [{"sample": f"s{n}", "n": n, "filler": "x" * 1000} for n in range(5001)]
assert run(ECHO, rows=long, array="0,5000") == b"s0|0\ns5000|5000\n"
held = cluster.submit(image=image, script=ECHO, rows=long, hold=True)
assert [(it.task, it.entry) for it in held.tasks()] == [(n, f"s{n}") for n in range(5001)]
held.cancel()

# A sweep is ranked by its results, and the task without one comes last.
TRAIN = '[ $n = 0 ] || echo "{\\"auc\\": $n}" >$GO_RESULT'
sweep = cluster.submit(image=image, script=TRAIN, rows=[{"n": n} for n in (0, 9, 10)])
sweep.wait(check=True)
table = sweep.table(sort="-result.auc")
assert [(it["row.n"], it["result.auc"]) for it in table] == [("10", 10), ("9", 9), ("0", None)]
assert list(table[0]) == ["job", "sample", "state", "row.n", "result.auc"], table
assert table[0]["job"] == f"{sweep}_2"

# A result that is no JSON may be the best.
sweep = cluster.submit(image=image, script=TRAIN, rows=[{"n": n} for n in ("0,9", "NaN", ".5")])
sweep.wait(check=True)
try:
    sweep.table(sort="-result.auc")
    raise AssertionError("it is ranked")
except godocker.ApiError as error:
    assert f"cannot compare {sweep}_0" in error.detail, error
table = sweep.table(sort="-result.auc", allow_missing_results=True)
values = [(it["result.auc"], it["result.go_unread"]) for it in table]
assert values == [(0.5, None), (None, "all fields"), (None, None)], table

# The cluster reads included files too, and names their lines.
write("software/requirements.txt", "numpy\n-r more.txt # tools\n")
write("software/more.txt", "scipy\n\n--no-such-option\n")
try:
    run("true", environment=Path("software/requirements.txt"))
except godocker.ApiError as error:
    assert re.search(r"more\.txt\D+3", str(error)), error
else:
    raise AssertionError("the option was accepted")
write("software/more.txt", "-r requirements.txt")
assert "includes itself" in refusal(environment="software/requirements.txt")

# A folder that a download has made is left out with a warning.
os.chdir("..")
os.mkdir("again")
os.chdir("again")
job = cluster.submit(image=image, script="mkdir results; touch results/n")
job.wait(check=True)
job.download("work/results", "results")
logging.getLogger("godocker").setLevel(logging.WARNING)
assert run("ls", uploads=".") == b"cmd.sh\n"
assert messages.getvalue().endswith("unless uploads names them: results/\n"), messages.getvalue()

# A sheet has no limit of its own, and its errors name arguments.
write("long.csv", "sample,n,filler\n" + "".join(f"s{n},{n},{'x' * 1000}\n" for n in range(5001)))
assert run(ECHO, sheet="long.csv", array="5000") == b"s5000|5000\n"
write("numbers.csv", "1,2\n3,4\n")
assert "sheet_options['header_row']" in (said := refusal(sheet="numbers.csv")), said
assert "--" not in said, said
assert "memory_bytes" in refusal(uploads=".", memory_bytes="much")
