"""A cluster of the release in FROM_BIN_DIR is upgraded while its jobs run.

That of the previous release is upgraded node by node, and any older one all at once.
"""

import contextlib
import os
from pathlib import Path

import pytest

import bucket
import scenario
import scenario_2
import scenario_3
import scenario_4
import workstation
from nodes import Site
from release import PROGRAMS
from sign_on import Provider
from support.processes import wait_until

OLD = Path(os.environ["FROM_BIN_DIR"])
IMAGE = ["--image", "godocker/busybox:1", "--network", "none"]


def install(site, name, programs):
    def is_safe():
        nodes = site.api("admin", "GET", "/upgrade")["nodes"]
        return all(node["safe_to_restart"] for node in nodes)

    wait_until(is_safe, "all nodes may restart")
    site.stop(name)
    site.programs = programs
    site.start(name)


def fill(site, provider):
    """Stores every kind of data that the old release has.

    Returns a function that compares it, and the jobs of each later scenario that it can run.
    """
    scenario.fill(site)
    has_version_2 = site.cluster_version() >= 2
    if has_version_2:
        scenario_2.fill(site, provider)
    jobs_4 = site.cluster_version() >= 4 and scenario_4.fill(site)
    jobs_3 = site.cluster_version() >= 3 and scenario_3.fill(site)
    expected_3 = jobs_3 and scenario_3.observe(site, jobs_3)
    expected_4 = jobs_4 and scenario_4.observe(site, jobs_4)
    expected_2 = has_version_2 and scenario_2.observe(site, provider)
    expected = scenario.observe(site)

    def check():
        scenario.check(site, expected)
        if has_version_2:
            scenario_2.check(site, provider, expected_2)
        if jobs_3:
            scenario_3.check(site, jobs_3, expected_3)
        if jobs_4:
            scenario_4.check(site, jobs_4, expected_4)

    return check, jobs_3, jobs_4


def check_goctl_inside(site, job):
    """The goctl that a container has got before the upgrade submits a job, and reads its result."""
    inside = ["bob", "exec", job, "--", "goctl"]
    old = site.goctl("bob", "--version", programs=OLD)
    assert site.goctl(*inside, "--version") == old
    assert site.goctl(*inside, "run", "-q", *scenario.SMALL, "--", "echo", "child") == "child"


def upgrade_node_by_node(site, check, container_job):
    """Returns the jobs that it has started meanwhile."""
    version, jobs = site.cluster_version(), []
    # docker1 is the last, so the others can return to the old release.
    steps = [
        ("head2", PROGRAMS),
        ("process1", PROGRAMS),
        ("head1", PROGRAMS),
        ("process1", OLD),
        ("head1", OLD),
        ("head3", PROGRAMS),
        ("process2", PROGRAMS),
        ("process1", PROGRAMS),
        ("head1", PROGRAMS),
        (workstation.NAME, PROGRAMS),
        (scenario_4.NODE, PROGRAMS),
    ]
    for name, programs in steps:
        chains = scenario_2.start_chains(site)
        install(site, name, programs)
        scenario_2.check_chains(site, chains)
        jobs.append(scenario.start_long_job(site))
        check_goctl_inside(site, container_job)
        check()
        assert site.cluster_version() == version
    install(site, "docker1", PROGRAMS)
    return jobs


def upgrade_together(site, names):
    for name in names:
        site.stop(name)
    site.programs = PROGRAMS
    for name in names:
        if name == "process2":
            check_old_node_is_refused(site, name)
        site.start(name, needs_quorum=name != names[0])


def check_old_node_is_refused(site, name):
    site.programs = OLD
    node = site.goagent(name, "run")
    try:
        node.wait_until(lambda: "the head refuses this node" in node.stderr, "a refusal")
        assert "install the release that the heads run" in node.stderr
    finally:
        node.stop()
        site.programs = PROGRAMS


def test_everything_is_as_before():
    with (
        Site.create(OLD) as site,
        Provider.start(site) as provider,
        scenario_2.mount_point(),
        contextlib.ExitStack() as servers,
    ):
        site.init()
        for name in ("head2", "head3", "process1", "process2", "docker1"):
            site.join(name)
        site.heads = ["head1", "head2", "head3"]
        if site.cluster_version() >= 3:
            servers.enter_context(bucket.serve(site))
        check, jobs_3, jobs_4 = fill(site, provider)
        jobs = [scenario.start_long_job(site, *args) for args in ([], IMAGE, [*IMAGE, "--warm"])]
        version = site.cluster_version()

        if jobs_4:
            jobs += upgrade_node_by_node(site, check, jobs[1])
        else:
            names = [*site.heads, "process1", "process2", "docker1"]
            upgrade_together(site, names + [workstation.NAME] * bool(jobs_3))
        scenario.check_job_api(site, version)
        scenario.check_default_memory(site)
        if jobs_4:
            check_goctl_inside(site, jobs[1])

        (site.root / "end").touch()
        for job in jobs:
            # Through the socket of the shim that the job was started with.
            assert site.goctl("bob", "exec", job, "--", "echo", "inside") == "inside"
            site.goctl("bob", "files", "put", job, "end")
            scenario.check_long_job(site, job)
        scenario.join_new_head(site, "head4")
        check()

        # Users of the previous release upgrade goctl later.
        site.programs = OLD if jobs_4 else PROGRAMS
        check()
        site.goctl("admin", "admin", "queue", "set", "wide", "--priority", 60)
        assert "wide" in site.goctl("bob", "queues")
        assert "100M per CPU" in site.goctl("bob", "queue", "show", "wide", programs=PROGRAMS)
        if jobs_3:
            site.programs = PROGRAMS
            scenario_3.continue_work(site, jobs_3)
        if jobs_4:
            scenario_4.continue_work(site, jobs_4)


def test_slurm_commands_work_before_the_nodes_are_upgraded():
    with Site.create(OLD) as site:
        site.init()
        if site.cluster_version() < 4:
            pytest.skip("goctl needs heads of the previous release")
        for name in ("process1", "process2"):
            site.join(name)
        wait_until(lambda: site.goctl("admin", "nodes").count("READY") == 3, "all are ready")
        for head in (OLD, PROGRAMS):
            site.stop("head1")
            site.programs = head
            site.start("head1")
            srun = ["slurm", "srun", "-D/", "-N2", "-xhead1", "printenv", "SLURM_PROCID"]
            assert sorted(site.goctl("admin", *srun, programs=PROGRAMS).split()) == ["0", "1"]
