"""Runs the scripts of `slurm_scripts.txt` here and under Debian's Slurm, on the same hosts."""

import re

import pytest

from hosts import HERE, UID, Cluster
from slurm import beside, real
from support.processes import wait_until

pytestmark = pytest.mark.long
# What the profile of the login node does.
LOGIN = """source /usr/share/lmod/lmod/init/bash; module use {shared}/modules
greet() {{ echo "hello $1"; }}; export -f greet; export SAMPLE='a b'
"""
_, *parts = re.split(r"^=== (.*)\n", (HERE / "slurm_scripts.txt").read_text(), flags=re.M)
SCRIPTS = dict(zip(parts[::2], parts[1::2], strict=True))
# The lines that only we print, and those that only Slurm prints.
DIFFERENCES = {
    "memory for each CPU": ({"SLURM_MEM_PER_NODE=400"}, set()),
    "no tasks": ({"SLURM_NPROCS=1", "SLURM_NTASKS=1"}, set()),
    "missing program": ({"127"}, {"2"}),
}


@pytest.fixture(scope="module")
def site():
    with Cluster.with_workers("process", 3) as site, beside(site):
        site.admin("policy", "set", "--slurm-network", "host")
        site.admin("queue", "set", "main")
        site.admin("queue", "set", "short", "--max-time", "5m")
        for name in site.addresses:
            site.admin("node", "label", name, "ssd=true")
        site.admin("node", "label", "process2", "big=true")
        site.admin("node", "label", "process3", "new=true")
        (site.shared / "modules").mkdir()
        (site.shared / "modules/tool.lua").write_text('setenv("TOOL", "1.2")')
        yield site


def result(site, shell, script):
    """The states, exit codes and files, without the job's ID and directory."""
    directory = site.new_directory()
    (directory / "job.sh").write_text(script, encoding="latin-1")
    (directory / "samples").write_text("liver\nlung\nskin\n")
    site.shell(f"install -d -o {UID} logs")
    given = set(directory.rglob("*"))
    job = shell(site, LOGIN.format(shared=site.shared) + "sbatch --parsable job.sh one 'two words'")
    try:
        wait_until(lambda: not shell(site, "squeue -h"), "all jobs have ended", 40)
    finally:
        shell(site, "scancel --me")
    shown = shell(site, f"scontrol -o show job {job}")
    found = {"states": sorted(re.findall(r"JobState=(\S+).* ExitCode=(\S+)", shown))}
    for file in set(directory.rglob("*")) - given:
        name = re.sub(rf"-{job}(?!\d)", "-ID", str(file.relative_to(directory)))
        if file.is_file() and not name.startswith("."):
            found[name] = file.read_text().replace(str(directory), "DIR")
    return found


@pytest.mark.parametrize("name", SCRIPTS)
def test_the_results_are_equal(site, name):
    expected = result(site, real, SCRIPTS[name])
    assert expected["states"]
    assert any(text for file, text in expected.items() if file != "states")
    found = result(site, Cluster.shell, SCRIPTS[name])
    if name in DIFFERENCES:
        own, other = (set(files.pop("slurm-ID.out").splitlines()) for files in (found, expected))
        assert (own - other, other - own) == DIFFERENCES[name]
    assert found == expected
