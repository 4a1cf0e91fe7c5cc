"""Today's programs open what each release has stored, and users see the same."""

import contextlib
import json
import shutil
import subprocess

import pytest

import bucket
import scenario
import scenario_2
import scenario_3
import scenario_4
import workstation
from nodes import Site
from release import PROGRAMS, RELEASES, TAR, load
from sign_on import Provider
from support.processes import wait_until

BACKUPS = [
    pytest.param(release, file.name, id=f"{release.name}-{file.name}")
    for release in RELEASES
    for file in sorted(release.glob("backup*"))
]
PURGED = [folder for release in RELEASES for folder in release.glob("purged")]


@pytest.fixture
def data(release):
    return load(release / "data.json.gz")


@pytest.fixture
def site(release, data):
    with Site.create(PROGRAMS) as site, scenario_2.mount_point(), contextlib.ExitStack() as stack:
        site.tokens = data["tokens"]
        site.set_clock(data["time"] + 10)
        if "view_3" in data:
            stack.enter_context(bucket.serve(site))
            bucket.restore(release / "bucket.zip")
            bucket.configure(site)
            workstation.configure(site)
            unpack(site, release / f"{scenario_3.FOLDER}.tar.xz")
        if "view_4" in data:
            scenario_4.configure(site)
            unpack(site, release / f"{scenario_4.FOLDERS[0]}.tar.xz")
        yield site


@pytest.fixture
def check(data, site):
    """Compares what users see with the recording."""
    with Provider.start(site) as provider:

        def compare():
            scenario.check(site, data["view"])
            if "view_2" in data:
                scenario_2.check(site, provider, data["view_2"])
            if "view_3" in data:
                scenario_3.check(site, data["jobs_3"], data["view_3"])
            if "view_4" in data:
                scenario_4.check(site, data["jobs_4"], data["view_4"])

        yield compare


def unpack(site, archive):
    subprocess.run([*TAR, "-xf", archive], cwd=site.root, check=True)


def start_stored(site, release, kind):
    for archive in sorted(release.glob(f"{kind}*.tar.xz")):
        unpack(site, archive)
        site.start(archive.name.removesuffix(".tar.xz"))


@pytest.mark.parametrize("release", RELEASES, ids=lambda path: path.name)
def test_data_directories_and_status_file_open(release, data, site, check):
    start_stored(site, release, "head")
    start_stored(site, release, "process")
    scenario.check_long_job(site, data["long_job"])
    if "chains" in data:
        scenario_2.check_chains(site, data["chains"])
    check()

    # process2 never returns, and holds back the cluster version. Only one before 4 is raised.
    version = load(release / "release.json")["cluster_version"]
    assert site.cluster_version() == 4
    site.goctl("admin", "admin", "node", "remove", "process2", "--yes")
    scenario.check_job_api(site, version)
    scenario.check_default_memory(site)
    site.stop("head1")
    site.start("head1")
    scenario.join_new_head(site, "head2")
    check()
    if "view_3" in data:
        scenario_3.continue_work(site, data["jobs_3"])
    if "view_4" in data:
        scenario_4.continue_work(site, data["jobs_4"])


@pytest.mark.parametrize("release", [RELEASES[2]], ids=lambda path: path.name)
def test_kept_copy_of_version_3_is_repaired(release, data, site):
    unpack(site, release / "head1.tar.xz")
    content = scenario_3.COUNTS["0_liver/count"].encode()
    blobs = (site.root / "head1/uploads/user-dave").iterdir()
    [blob] = [file for file in blobs if content in file.read_bytes()]
    blob.unlink()
    site.start("head1")
    start_stored(site, release, "process")
    job = data["jobs_3"]["qc"]
    [on_node] = site.root.glob(f"process1/attempts/{job}-0-1/work/out")

    def is_repaired():
        [kept] = [it for it in site.api("dave", "GET", "/kept")["items"] if it["job"] == int(job)]
        return kept["state"] == "kept" and kept["kept_at"] != before["kept_at"]

    [before] = [it for it in data["view_3"]["dave /kept"]["items"] if it["job"] == int(job)]
    site.request("head1", "dave", "GET", f"/jobs/{job}_0/files/content?path=work/out/count")
    wait_until(is_repaired, "it has a new copy")
    shutil.rmtree(on_node)
    scenario_3.check_results(site, data["jobs_3"])


@pytest.mark.parametrize("folder", PURGED, ids=lambda path: path.parent.name)
def test_records_that_are_set_aside_open(folder):
    data = load(folder / "data.json.gz")
    with Site.create(PROGRAMS) as site:
        site.tokens = data["tokens"]
        site.set_clock(data["time"] + 10)
        start_stored(site, folder, "head")
        start_stored(site, folder, "process")
        scenario_4.check_purged(site, data["consumer"])


@pytest.mark.parametrize(("release", "name"), BACKUPS)
def test_backup_is_restored(release, name, data, site, check):
    held = ("held by ", "held by (recovery) ")
    for view in {"view", "view_2", "view_3", "view_4"} & data.keys():
        data[view] = json.loads(json.dumps(data[view]).replace(*held))
    if "view_4" in data:
        scenario_4.drop_checkpoints(data["jobs_4"], data["view_4"])
    backup = release / name
    if backup.suffix != ".snap":
        unpack(site, backup)
        [backup] = site.root.glob("backups/*.snap")
    passphrase = ["--passphrase-file", site.root / "passphrase"]
    site.goagent("head1", "restore", "--yes", *passphrase, backup).wait()
    site.start("head1")
    start_stored(site, release, "process")
    scenario.check_long_job(site, data["long_job"])
    check()
    if "view_3" in data:
        scenario_3.continue_work(site, data["jobs_3"])
    if "view_4" in data:
        scenario_4.continue_work(site, data["jobs_4"], is_restored=True)
