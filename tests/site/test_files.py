"""Files as people save them give the result of a clean file, or a message with line and cause."""

import json
import subprocess

import pytest

from lab import PROGRAMS

GIB = 1 << 30
ALIASES = "a0: &a0 [" + "x," * 9000 + "]"
ALIASES += "".join(f"\na{n + 1}: &a{n + 1} [*a{n}, *a{n}]" for n in range(16))
LINES = "--each-line {} -- true"


@pytest.fixture
def submit(tmp_path):
    def dry_run(name, content, args="{}"):
        (tmp_path / "beside.sh").write_text("true")
        (tmp_path / name).write_bytes(content if isinstance(content, bytes) else content.encode())
        argv = [PROGRAMS / "goctl", "-o", "json", "submit", "--dry-run", *args.format(name).split()]
        return subprocess.run(argv, cwd=tmp_path, env={}, capture_output=True, text=True)

    return dry_run


@pytest.mark.parametrize(
    ("name", "content", "expected"),
    [
        ("a.yaml", "mem: 4G\ntime: 1h", {"memory_bytes": 4 * GIB, "time_limit_seconds": 3600}),
        ("a.R", "print(1)", {"name": "a", "script": "#!/usr/bin/env Rscript\nprint(1)"}),
        ("a.YML", "memory_bytes: 1G\ncpu: 500m", {"memory_bytes": GIB, "cpu": 0.5}),
        (
            "a.yaml",
            "tag: 1.10\nenv: {V: 1.10, N: 007}",
            {"tags": ["1.10"], "env": {"V": "1.10", "N": "007"}},
        ),
        (
            "a.yaml",
            "time: 1-12:30\nroot: true",
            {"time_limit_seconds": 131400, "run_as_root": True},
        ),
        ("a.TOML", 'gpus = "2:a100"', {"gpus": 2, "gpu_model": "a100"}),
        ("a.json", '{"memory_bytes": 1073741824.0}', {"memory_bytes": GIB}),
    ],
)
def test_job_file_has_the_notation_of_options(submit, name, content, expected):
    done = submit(name, content)
    assert done.stderr == ""
    assert json.loads(done.stdout) == expected


def test_merge_keys_json_lines_and_carriage_returns(submit):
    batch = "jobs:\n- &first {argv: [a], cpu: 2}\n- {cpu: 3, <<: *first}\n"
    jobs = json.loads(submit("a.yaml", batch, "--batch {}").stdout)["jobs"]
    assert jobs == [{"argv": ["a"], "cpu": 2}, {"argv": ["a"], "cpu": 3}]
    done = submit("a.json", '{"v": 1.10}\n"b"\n', "--from-json {} -- true")
    assert json.loads(done.stdout)["entries"] == ['{"v":1.10}', "b"]
    done = submit("a.sh", "#!/bin/sh\r#GO --mem 1G\rtrue\r")
    assert json.loads(done.stdout)["memory_bytes"] == GIB


@pytest.mark.parametrize(
    ("name", "content", "args", "code", "message"),
    [
        ("a.txt", "sample;depth\nS1;30\n", LINES, 2, "a table with a header"),
        ("a.sh", "#GO --time 30\ntrue", "{}", 0, "means 30 seconds"),
        ("a.sh", "#GO\u00a0--mem 4G\ntrue", "{}", 2, "a.sh:1: this is no #GO line"),
        ("a.sh", "#GO --env A=“b”\ntrue", "{}", 2, "a.sh:1: this line has curly quotes"),
        ("a.txt", "s1\r\ta.fq\r\n", LINES, 2, "line 1 has a carriage return inside"),
        ("a.sh", "true", "--input http://h/log-12:30.txt {}", 2, "may be part of the URL"),
        ("a.sh", "true", "-a 1-4 --stdout /data/all {}", 2, "each task would empty /data/all"),
        ("a.bash", "true", "{}", 0, "#!/usr/bin/env bash"),
        ("a.yaml", "script: beside.sh", "{}", 2, "the file beside.sh is not sent"),
        ("a.csv", b"a\nM\xfcller\n", LINES, 2, "line 2 is not UTF-8"),
        ("a.sh", "#GO --cpu\u00a02\ntrue", "{}", 2, "no-break space"),
        ("a.sh", "#GO –cpu 2\ntrue", "{}", 2, "long dash"),
        ("a.yaml", "name:\u00a0a", "{}", 2, "line 1 has a no-break space"),
        ("a.yaml", "env:\n\tA: b", "{}", 2, "line 2 has a tab"),
        (
            "a.yaml",
            "cpu: 1\nimgae: a",
            "{}",
            2,
            "line 2: unknown field `imgae`: did you mean `image`",
        ),
        ("a.yaml", "mem: 1G\nmemory_bytes: 9", "{}", 2, "`memory_bytes` repeats `mem`"),
        pytest.param("a.yaml", "[[]," * 100_000, "{}", 2, "nested brackets", id="nested"),
        pytest.param("a.yaml", ALIASES, "{}", 2, "aliases expanded", id="aliases"),
        ("a.yaml", "```yaml\ncpu: 1\n```", "{}", 2, "line 1 has a Markdown fence"),
        ("a.sh", "true", "-v .:/work {}", 2, "a path of this computer"),
    ],
)
def test_mistake_is_named(submit, name, content, args, code, message):
    done = submit(name, content, args)
    assert message in done.stderr
    assert done.returncode == code


def test_plain_lists_get_no_warning(submit):
    for content in ("lung\nliver\n", "S1,30\nS2,40\n", "S1,control\nS2,control\n"):
        assert submit("a.txt", content, LINES).stderr == ""
