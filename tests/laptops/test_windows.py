"""Everyday work with the goctl for Windows."""

import shutil
from pathlib import Path, PureWindowsPath

import pytest

from everyday import type_page
from test_environments import DOCS

FORBIDDEN_NAMES = ["a:b", "a?b", "a*b", "a|b", "a<b", 'a"b', "dot.", "space ", "NUL", "aux.txt"]


def write(path: Path, *lines: str, encoding: str = "utf-8") -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("".join(f"{line}\n" for line in lines), encoding, newline="\r\n")


def contents(folder: Path) -> dict[str, str]:
    """Returns the files below `folder`, except the hidden receipts."""
    files = [file for file in folder.rglob("*") if file.is_file() and "/.goctl" not in str(file)]
    return {str(file.relative_to(folder)): file.read_bytes().decode() for file in files}


def on_drive_c(path: Path) -> str:
    return str(PureWindowsPath("C:/", *path.parts[path.parts.index("drive_c") + 1 :]))


def test_login_is_saved_in_the_profile(windows):
    assert "alice" in windows.goctl("whoami").stdout
    assert (windows.home / "AppData/Local/goctl/credentials.toml").exists()


def test_everyday_work_runs_on_files_with_crlf(windows, packages, study, tmp_path):
    packages.add_wheel("tabulate", "1.0")
    examples = shutil.copytree(DOCS / "examples/everyday", tmp_path / "examples/everyday")
    for file in examples.rglob("*.*"):
        write(file, *file.read_text().splitlines())
    # Names of local folders are shown as Windows writes them.
    page = (DOCS / "src/everyday.md").read_text()
    (tmp_path / "src").mkdir()
    (tmp_path / "src/everyday.md").write_text(page.replace("…results/\n", "…results\\\n"))
    type_page(tmp_path, study / "everyday", windows.env)


def test_output_and_exit_code_of_a_job_arrive(windows):
    done = windows.goctl("run", "--", "sh", "-c", "echo 'grüß \"dich\"'; exit 3", check=False)
    assert (done.stdout, done.returncode) == ('grüß "dich"\n', 3)


def test_folder_runs_with_a_crlf_script(windows, study):
    write(study / "data/raw/in.txt", "ACGT")
    write(study / "bin/copy.sh", "#!/bin/sh", "mkdir -p results/a", "cp data/raw/in.txt results/a")
    windows.goctl("run", "--upload", ".", "--download", "results", r".\bin\copy.sh", cwd=study)
    assert contents(study / "results") == {"a/in.txt": "ACGT\r\n"}


@pytest.mark.parametrize("path", [r"data\raw", ".\\data\\raw\\", r"data\raw\in.txt"])
def test_upload_takes_backslashes(windows, study, path):
    write(study / "data/raw/in.txt", "ACGT")
    done = windows.goctl("run", "--upload", path, "--", "cat", "data/raw/in.txt", cwd=study)
    assert done.stdout == "ACGT\n"


def test_upload_takes_a_drive_letter(windows, study):
    write(study / "data/in.txt", "ACGT")
    done = windows.goctl("run", "--upload", on_drive_c(study / "data"), "--", "cat", "data/in.txt")
    assert done.stdout == "ACGT\n"


@pytest.mark.parametrize("path", ["out/plots", r"out\plots", ".\\out\\plots\\"])
def test_download_takes_backslashes(windows, study, path):
    script = "mkdir -p out/plots && echo 1 >out/plots/a.txt"
    windows.goctl("run", "--download", path, "--", "sh", "-c", script, cwd=study)
    assert contents(study / "out") == {"plots/a.txt": "1\n"}


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "cp1252"])
def test_each_row_of_a_crlf_sheet_runs(windows, study, encoding):
    write(study / "sheets/all.csv", "sample;dose", "liver;1,5", "lung;2 µg", encoding=encoding)
    write(study / "dose.sh", "#!/bin/sh", "mkdir results", 'echo "$dose." >results/dose.txt')
    options = ["--each-row", r"sheets\all.csv", "--download", "results"]
    windows.goctl("run", *options, "dose.sh", cwd=study)
    expected = {"0_liver/dose.txt": "1,5.\n", "1_lung/dose.txt": "2 µg.\n"}
    assert contents(study / "results") == expected


@pytest.mark.parametrize("name", FORBIDDEN_NAMES)
def test_forbidden_name_is_reported_and_the_rest_arrives(windows, study, name):
    script = 'mkdir results && cd results && echo 1 | tee 0.txt "$0" z.txt'
    argv = ["run", "--download", "results", "--", "sh", "-c", script, name]
    done = windows.goctl(*argv, cwd=study, check=False)
    assert contents(study / "results") == {"0.txt": "1\n", "z.txt": "1\n"}, done.stderr
    assert done.returncode != 0
    assert name in done.stderr


def test_names_that_differ_in_case_are_reported(windows, study):
    script = "mkdir results && echo 1 >results/ACTB && echo 2 >results/Actb"
    argv = ["run", "--download", "results", "--", "sh", "-c", script]
    done = windows.goctl(*argv, cwd=study, check=False)
    assert contents(study / "results") == {"ACTB": "1\n"}, done.stderr
    assert done.returncode != 0
    assert "Actb" in done.stderr
