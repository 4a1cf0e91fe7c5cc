"""Runs the scripts of `slurm_scripts.txt` here and under Debian's Slurm, on the same hosts."""

import contextlib
import os
import re
import shlex
import signal

import pytest

from hosts import CACHE, HEAD_ADDRESS, HERE, UID, Cluster
from support.processes import Process, wait_until

pytestmark = pytest.mark.long
SLURM = CACHE / "hpc"
CONFIG = """
ClusterName=lab
SlurmctldHost={host}({address})
PluginDir={slurm}/plugins
AuthType=auth/none
CredType=cred/none
ProctrackType=proctrack/linuxproc
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU_Memory
SlurmdParameters=config_overrides
SchedulerParameters=batch_sched_delay=0,sched_interval=1
DefMemPerNode=1024
MailProg=/bin/true
StateSaveLocation={state}
SlurmctldPidFile={state}/pid
SlurmdSpoolDir={state}/%n
SlurmdPidFile={state}/%n.pid
NodeName=process[1-3] NodeAddr={address}[1-3] CPUs=4 RealMemory=16384 TmpDisk=2048 Features=ssd
PartitionName=main Nodes=ALL Default=YES
PartitionName=short Nodes=ALL MaxTime=5
"""
# What the profile of the login node does.
LOGIN = """source /usr/share/lmod/lmod/init/bash; module use {shared}/modules
greet() {{ echo "hello $1"; }}; export -f greet; export SAMPLE='a b'
"""
_, *parts = re.split(r"^=== (.*)\n", (HERE / "slurm_scripts.txt").read_text(), flags=re.M)
SCRIPTS = dict(zip(parts[::2], parts[1::2], strict=True))


@pytest.fixture(scope="module")
def site():
    assert SLURM.exists(), "run packaging/unpack-hpc.sh"
    with Cluster.with_workers("process", 3) as site, contextlib.ExitStack() as daemons:
        site.admin("policy", "set", "--slurm-network", "host")
        site.admin("queue", "set", "main")
        site.admin("queue", "set", "short", "--max-time", "5m")
        for name in site.addresses:
            site.admin("node", "label", name, "ssd=true")
        (site.shared / "modules").mkdir()
        (site.shared / "modules/tool.lua").write_text('setenv("TOOL", "1.2")')
        state, config = site.root / "slurm", site.root / "slurm.conf"
        state.mkdir()
        host = os.uname().nodename.split(".")[0]
        config.write_text(CONFIG.format(host=host, address=HEAD_ADDRESS, slurm=SLURM, state=state))
        slurmd = [SLURM / "usr/sbin/slurmd-wlm", "-D", "-d", SLURM / "usr/sbin/slurmstepd-wlm"]
        commands = {name: site.launchers[name] + slurmd for name in site.addresses}
        for name, argv in {"head": [SLURM / "usr/sbin/slurmctld-wlm", "-D"], **commands}.items():
            env = os.environ | {"SLURM_CONF": str(config)}
            daemon = Process(argv, name=name, stop_signal=signal.SIGTERM, env=env)
            daemons.callback(daemon.stop)
            daemon.wait_until(lambda daemon=daemon: "started on" in daemon.stderr, "it has started")
        site.new_directory()
        wait_until(lambda: real(site, "sinfo -h -o %D%T") == "3idle", "Slurm has its nodes", 60)
        yield site
        real(site, "scancel --me")


def real(site, text):
    env = f"SLURM_CONF={site.root}/slurm.conf PATH={SLURM}/usr/bin:/usr/bin:/bin"
    user = f"setpriv --reuid {UID} --regid {UID} --clear-groups"
    return site.shell(f"{env} {user} bash -ec {shlex.quote(text)}")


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
    assert result(site, Cluster.shell, SCRIPTS[name]) == expected
