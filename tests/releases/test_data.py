"""Today's programs open what each release has stored, and users see the same."""

import json
import subprocess

import pytest

import scenario
import scenario_2
from nodes import Site
from release import PROGRAMS, RELEASES, load
from sign_on import Provider

pytestmark = pytest.mark.parametrize("release", RELEASES, ids=lambda path: path.name)


@pytest.fixture
def data(release):
    return load(release / "data.json.gz")


@pytest.fixture
def site(data):
    with Site.create(PROGRAMS) as site, scenario_2.mount_point():
        site.tokens = data["tokens"]
        site.set_clock(data["time"] + 10)
        yield site


@pytest.fixture
def check(data, site):
    """Compares what users see with the recording."""
    with Provider.start(site) as provider:

        def compare():
            scenario.check(site, data["view"])
            if "view_2" in data:
                scenario_2.check(site, provider, data["view_2"])

        yield compare


def start_stored(site, release, name):
    subprocess.run(["tar", "-xf", release / f"{name}.tar.xz"], cwd=site.root, check=True)
    site.start(name)


def test_data_directories_and_status_file_open(release, data, site, check):
    start_stored(site, release, "head1")
    start_stored(site, release, "process1")
    scenario.check_long_job(site, data["long_job"])
    if "chains" in data:
        scenario_2.check_chains(site, data["chains"])
    check()

    # process2 never returns, and holds back the cluster version.
    version = load(release / "release.json")["cluster_version"]
    assert site.cluster_version() == version
    site.goctl("admin", "admin", "node", "remove", "process2", "--yes")
    scenario.check_job_api(site, version)
    scenario.check_default_memory(site)
    site.stop("head1")
    site.start("head1")
    scenario.join_new_head(site, "head2")
    check()


def test_backup_is_restored(release, data, site, check):
    held = ("held by ", "held by (recovery) ")
    for view in {"view", "view_2"} & data.keys():
        data[view] = json.loads(json.dumps(data[view]).replace(*held))
    passphrase = ["--passphrase-file", site.root / "passphrase"]
    site.goagent("head1", "restore", "--yes", *passphrase, release / "backup.snap").wait()
    site.start("head1")
    start_stored(site, release, "process1")
    scenario.check_long_job(site, data["long_job"])
    check()
