"""Trouble with the destination of results is named before the computing."""

import subprocess

import pytest

from keeping import kept, small_site, wait_kept
from nodes import PASSWORD
from s3_server import ACCOUNT, minio
from study import SMALL, Study


@pytest.fixture(scope="module")
def site():
    with small_site() as site:
        (site.data / "roots").mkdir()
        (site.data / "file").touch()
        site.goctl("alice", "files", "ls", "data:")
        yield site


@pytest.fixture
def study(site, tmp_path):
    return Study(site, tmp_path)


def check(study, *options, code=0):
    return study.goctl("submit", "--check", *SMALL, *options, "--", "true", code=code).stderr


@pytest.mark.parametrize(
    ("options", "cause"),
    [
        (["--keep=bam", "--keep-on=data/roots/new"], "may not write in its folder roots"),
        (["--keep=bam", "--keep-on=data/file/new"], "not a directory"),
        (["--keep=bam", "--keep-on=data/../x"], "not a relative path"),
        (["--keep=bam", "--keep-on=data/{task}"], "placeholders"),
        (["--keep=bam", "--keep-on=/data/x"], "name of a volume"),
        (["--keep-on=data/x"], "add --keep"),
    ],
)
def test_keep_on_is_refused(study, options, cause):
    assert cause in check(study, *options, code=2)


def test_read_only_file_system_is_named(study):
    # A node would no longer use the volume `data` after an unmount within it.
    folder = study.site.root / "frozen"
    folder.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "ro", "tmpfs", folder], check=True)
    try:
        study.site.admin("volume", "set", "frozen", "--path", folder, "--mount", "/srv", "--rw")
        study.goctl("files", "ls", "frozen:")
        assert "read-only file system" in check(study, "--output=o:frozen/o")
    finally:
        subprocess.run(["umount", "--lazy", folder], check=True)


def test_output_fails_early_only_if_that_is_certain(study):
    assert "likely to fail" in check(study, "--output=o:data/roots/o")
    done = study.run("--output=o:data/roots/o", "--wrap", "echo ran | tee o", code=125)
    assert "was not started" in done.stderr and not done.stdout

    own = study.site.directory("own")
    own.chmod(0o555)
    study.site.admin("volume", "set", "here", "--path", own, "--mount", "/mnt", "--rw")
    opening = ["--volume=here", "--wrap", "chmod 755 /mnt; echo ran > o"]
    assert "will fail unless" in study.run("--output=o:data/own/o", *opening).stderr
    assert study.files(own) == {"o": "ran"}


def test_missing_bucket_is_found_before_the_start(study):
    study.site.goctl("alice", "secret", "set", "s3", input=f"{ACCOUNT} region=lab")
    output = "--output=o:s3+http://127.0.0.1:9000/mistyped/o?secret=s3"
    with minio(study.site):
        done = study.run(output, "--network=none", "--wrap", "echo ran | tee o", code=125)
    assert "NoSuchBucket" in done.stderr and not done.stdout


def test_output_warns_where_it_can_replace(study):
    sheet = study.sheet("liver,1 lung,2")
    assert "of an earlier run; --keep PATH --keep-on" in check(study, "--output=o:data/file")
    for safe in "{job}/{task}", "new/{row.sample}", "new/{task}", "{task}.txt":
        assert "warning" not in check(study, *sheet, f"--output=o:data/{safe}")


def test_output_by_index_mixes_no_samples(study):
    options = ["--output=o:data/rows/{task}.txt", "--wrap", "echo $sample $n >o; [ $n != 0 ]"]

    def refusal(rows):
        return study.goctl("submit", *SMALL, *study.sheet(rows), *options, code=2).stderr

    first = ["--hold", "--idempotency-key=rows", *options]
    job = study.submit(*study.sheet("a,1 b,0 c,3"), *first)
    assert f"job {job} still writes there" in refusal("c,3 a,1")
    study.goctl("release", job)
    study.goctl("wait", job, code=1)
    assert "has such files already" in refusal("c,3 a,1")
    assert study.submit(*study.sheet("a,1 b,0 c,3"), *first) == job

    study.goctl("rerun", "--failed", "--wait", *study.sheet("a,1 b,2 c,3"), job)
    for rows in "c,3 a,1 b,2 d,4", "a,1 c,5":
        said = study.goctl("rerun", "--changed", *study.sheet(rows), job, code=2).stderr
        assert "could be mixed" in said
    study.goctl("rerun", "--changed", "--wait", *study.sheet("a,1 b,2 c,5 d,4"), job)
    assert sorted(study.files(study.site.data / "rows").values()) == ["a 1", "b 2", "c 5", "d 4"]


def test_column_beside_the_index_mixes_no_samples(study):
    options = ["--output=o:data/groups/{row.n}/{task}.txt", "--wrap", "echo $sample >o"]
    study.run(*study.sheet("a,1 b,1"), *options)
    said = study.goctl("submit", *SMALL, *study.sheet("b,1"), *options, code=2).stderr
    assert "could be mixed" in said


def test_outputs_by_index_of_two_sheets_share_no_folder(study):
    def submit(rows, extension, code=0):
        output = f"--output=o:data/beside/{{task}}.{extension}"
        options = [*study.sheet(rows), output, "--hold", "--wrap", "echo $sample >o"]
        return study.goctl("submit", "-q", *SMALL, *options, code=code)

    jobs = [submit("a,1 b,2", extension).stdout.strip() for extension in ("bam", "bai")]
    assert "still writes there" in submit("b,2 a,1", "stats", code=2).stderr
    study.site.api("admin", "PUT", "/users/bob", {"uid": 4400, "gid": 4400})
    study.site.api("admin", "PUT", "/users/bob/password", {"password": PASSWORD})
    study.site.login("bob")
    by_bob = [*study.sheet("c,1"), "--output=o:data/beside/{task}.bam", "--wrap", "true"]
    said = study.site.run_goctl("bob", "submit", *SMALL, *by_bob, code=2, cwd=study.folder).stderr
    assert "a job of another user still writes there" in said
    study.goctl("release", *jobs)
    study.goctl("wait", *jobs)
    own = ["--output=o:data/beside/{task}-{job}.log", "--wrap", "echo $sample >o"]
    study.run(*study.sheet("b,2 a,1"), *own)
    assert "has such files already" in submit("b,2 a,1", "stats", code=2).stderr
    submit("a,1 b,2", "stats")
    other = [*study.sheet("b,2 a,1"), "--output={task}.stats:data/beside/", "--wrap", "true"]
    assert "still writes there" in study.goctl("submit", *SMALL, *other, code=2).stderr


def test_paths_that_fit_the_quota_are_kept(study):
    site = study.site
    site.admin("policy", "set", "--keep-quota", "0")
    assert "of your quota" in check(study, "--keep=qc")
    site.admin("policy", "set", "--keep-quota", "1M")
    assert "warning" not in check(study, "--keep=qc")
    script = "seq 500000 > bam; echo ok > qc"
    done = study.run("--keep=bam", "--keep=qc", "--wrap", script, code=125)
    job = study.last()
    assert "only qc is stored" in done.stderr
    site.stop("process1")
    assert study.goctl("files", "get", job, "work/qc", "-").stdout == "ok\n"
    site.start("process1")
    site.admin("policy", "set", "--keep-quota", "1G")
    wait_kept(site, job)
    assert kept(site, job)["files"] == 2
