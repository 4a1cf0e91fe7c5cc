"""Today's programs open what each release has stored, and users see the same."""

import subprocess

import pytest

import scenario
from nodes import Site
from release import PROGRAMS, RELEASES, load

pytestmark = pytest.mark.parametrize("release", RELEASES, ids=lambda path: path.name)


@pytest.fixture
def data(release):
    return load(release / "data.json.gz")


@pytest.fixture
def site(data):
    with Site.create(PROGRAMS) as site:
        site.tokens = data["tokens"]
        site.set_clock(data["time"] + 10)
        yield site


def start_stored(site, release, name):
    subprocess.run(["tar", "-xf", release / f"{name}.tar.xz"], cwd=site.root, check=True)
    site.start(name)


def test_data_directories_and_status_file_open(release, data, site):
    start_stored(site, release, "head1")
    start_stored(site, release, "process1")
    scenario.check_long_job(site, data["long_job"])
    scenario.check(site, data["view"])

    # process2 never returns, and holds back the cluster version.
    assert site.cluster_version() == load(release / "release.json")["cluster_version"]
    site.goctl("admin", "admin", "node", "remove", "process2", "--yes")
    scenario.check_default_memory(site)
    site.stop("head1")
    site.start("head1")
    scenario.check_new_head(site, "head2", data["view"])


def test_backup_is_restored(release, data, site):
    for seen in data["view"].values():
        if isinstance(seen, dict) and seen.get("state") == "held":
            seen["reason"] = "held by (recovery) alice"
    passphrase = ["--passphrase-file", site.root / "passphrase"]
    site.goagent("head1", "restore", "--yes", *passphrase, release / "backup.snap").wait()
    site.start("head1")
    start_stored(site, release, "process1")
    scenario.check_long_job(site, data["long_job"])
    scenario.check(site, data["view"])
