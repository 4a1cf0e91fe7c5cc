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


def test_corrected_crlf_scripts_run_with_their_helpers(windows, study):
    write(study / "bin/main.job", '. "$(dirname "$0")/conf.sh"', "mkdir out", 'echo "$N." >out/n')
    write(study / "bin/conf.sh", "N=5", encoding="utf-8-sig")
    options = ["--upload", ".", "--download", "out"]
    windows.goctl("run", *options, r"bin\main.job", cwd=study)
    assert contents(study / "out") == {"n": "5.\n"}
    write(study / "bin/main.job", "mkdir out", "echo new >out/n")
    windows.goctl("rerun", "--changed", "last", *options, cwd=study)
    assert contents(study / "out") == {"n": "new\n"}


def test_equal_results_are_downloaded_again(windows, study):
    for _ in range(2):
        windows.goctl("run", "--download", "r", "--wrap", "mkdir r; echo 1 >r/a", cwd=study)
    assert contents(study / "r") == {"a": "1\n"}


def test_paths_in_the_cluster_take_backslashes(lab, windows, study):
    write(study / "in.txt", "ACGT")
    windows.goctl("cp", "in.txt", "data:raw\\x86\\", cwd=study)
    options = ["--input", r"data\raw\x86\in.txt:in\a", "--output", "r\\qc\\a:data/out\\sub\\"]
    options += ["--keep", r"r\qc", "--wrap", "mkdir -p r/qc; cp in/a r/qc"]
    windows.goctl("run", *options, cwd=study)
    assert contents(lab.data / "out") == {"sub/a": "ACGT\r\n"}
    windows.goctl("files", "get", "last", r"work\r\qc", cwd=study)
    assert contents(study / "qc") == {"a": "ACGT\r\n"}
    taken = windows.goctl("run", "--results-of", r"last:r\qc", "--", "cat", "r/qc/a")
    assert taken.stdout == "ACGT\n"
    refused = windows.goctl("run", "--download", on_drive_c(study), "--", "true", check=False)
    assert refused.returncode == 2


def test_backslashes_that_a_job_would_misread_cause_warnings(windows, study):
    write(study / "data/liver.fa", "ACGT")
    write(study / "s.csv", "sample,file", r"liver,data\liver.fa")
    write(study / "a.sh", r"#GO --tag a\b", "true")
    done = windows.goctl("submit", "--upload", ".", "--each-row", "s.csv", "a.sh", cwd=study)
    assert "write data/liver.fa" in done.stderr
    assert "a.sh:1: a #GO line drops backslashes" in done.stderr


def test_download_follows_a_corrected_case(windows, study):
    write(study / "s.csv", "sample", "liver", "lung")
    write(study / "q.sh", "mkdir -p out/plots", 'echo "$sample" >out/plots/Count.txt')
    options = ["--each-row", "s.csv", "--download", "out"]
    windows.goctl("run", *options, "q.sh", cwd=study)
    write(study / "s.csv", "sample", "Liver", "lung")
    done = windows.goctl("rerun", "--changed", *options, "last", cwd=study)
    expected = {"0_Liver/plots/Count.txt": "Liver\n", "1_lung/plots/Count.txt": "lung\n"}
    assert contents(study / "out") == expected
    assert "yours" not in done.stderr and "warning" not in done.stderr
    write(study / "q.sh", "mkdir -p out/Plots", 'echo "$sample." >out/Plots/count.txt')
    done = windows.goctl("run", *options, "q.sh", cwd=study)
    expected = {"0_Liver/Plots/count.txt": "Liver.\n", "1_lung/Plots/count.txt": "lung.\n"}
    assert contents(study / "out") == expected
    assert "yours" not in done.stderr


def test_old_spelling_in_the_receipt_of_an_interrupted_download_moves_nothing(windows, study):
    write(study / "s.csv", "sample", "liver", "lung")
    options = ["--each-row", "s.csv", "--download", "out"]
    windows.goctl("run", *options, "--wrap", "mkdir out; echo 1 >out/n", cwd=study)
    receipt = study / ".goctl-results/out.jsonl"
    earlier_lines = receipt.read_text()
    write(study / "s.csv", "sample", "Liver", "lung")
    windows.goctl("rerun", "--changed", *options, "last", cwd=study)
    receipt.write_text(earlier_lines + receipt.read_text())
    windows.goctl("wait", "--download", "out", "last", cwd=study)
    assert contents(study / "out") == {"0_Liver/n": "1\n", "1_lung/n": "1\n"}


def test_forbidden_name_of_a_single_file_needs_another(windows, study):
    windows.goctl("run", "--wrap", "echo 1 >aux.txt")
    refused = windows.goctl("files", "get", "last", "work/aux.txt", cwd=study, check=False)
    assert "Windows cannot store the name aux.txt" in refused.stderr
    windows.goctl("files", "get", "last", "work/aux.txt", "other.txt", cwd=study)
    assert contents(study) == {"other.txt": "1\n"}
