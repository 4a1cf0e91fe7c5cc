"""Debian's Slurm with its accounting, on the hosts of a cluster."""

import contextlib
import os
import shlex
import signal
import subprocess

from hosts import CACHE, HEAD_ADDRESS, UID
from support.processes import Process, wait_until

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
AccountingStorageType=accounting_storage/slurmdbd
JobAcctGatherType=jobacct_gather/linux
AuthInfo=cred_expire=10
MailProg=/bin/true
StateSaveLocation={state}
SlurmctldPidFile={state}/pid
SlurmdSpoolDir={state}/%n
SlurmdPidFile={state}/%n.pid
NodeName=DEFAULT CPUs=4 RealMemory=16384 TmpDisk=2048
NodeName=process1 NodeAddr={address}1 Features=ssd
NodeName=process2 NodeAddr={address}2 Features=ssd,big
NodeName=process3 NodeAddr={address}3 Features=ssd,new
PartitionName=main Nodes=ALL Default=YES
PartitionName=short Nodes=ALL MaxTime=5
"""
DATABASE_CONFIG = """
AuthType=auth/none
DbdHost=localhost
PluginDir={slurm}/plugins
PidFile={state}/dbd.pid
StorageType=accounting_storage/mysql
StorageHost=127.0.0.1
"""


@contextlib.contextmanager
def beside(site):
    assert (SLURM / "usr/sbin/slurmdbd").exists(), "run packaging/unpack-hpc.sh"
    state, config = site.root / "slurm", site.root / "slurm.conf"
    (state / "db").mkdir(parents=True)
    host = os.uname().nodename.split(".")[0]
    config.write_text(CONFIG.format(host=host, address=HEAD_ADDRESS, slurm=SLURM, state=state))
    (site.root / "slurmdbd.conf").touch(0o600)
    (site.root / "slurmdbd.conf").write_text(DATABASE_CONFIG.format(slurm=SLURM, state=state))
    libraries = (SLURM / "plugins").resolve().parent
    env = os.environ | {"SLURM_CONF": str(config), "LD_LIBRARY_PATH": str(libraries)}
    site.new_directory()
    programs = SLURM / "usr/sbin"
    with contextlib.ExitStack() as daemons:

        def start(name, argv, ready):
            daemon = Process(argv, name=name, stop_signal=signal.SIGTERM, env=env)
            daemons.callback(daemon.stop)
            daemon.wait_until(lambda: ready in daemon.stderr, "it has started")

        options = f"--no-defaults --user=root --basedir={SLURM}/usr --datadir={state}/db"
        options += f" --socket={state}/db/socket --bind-address=127.0.0.1 --skip-grant-tables"
        database = [programs / "mariadbd", *options.split()]
        tables = (SLURM / "usr/share/mysql/mysql_system_tables.sql").read_text()
        script = f"create database mysql;\nuse mysql;\n{tables}"
        subprocess.run([*database, "--bootstrap"], input=script, text=True, env=env, check=True)
        start("database", database, "ready for connections")
        start("accounting", [programs / "slurmdbd", "-D"], "started")
        start("head", [programs / "slurmctld", "-D"], "Running as primary")
        slurmd = [programs / "slurmd", "-D", "-d", programs / "slurmstepd"]
        for name in site.addresses:
            start(name, site.launchers[name] + slurmd, "started on")
        wait_until(lambda: real(site, "sinfo -h -o %D%T") == "3idle", "Slurm has its nodes", 60)
        yield
        real(site, "scancel --me")


def real(site, text, uid=UID):
    env = f"SLURM_CONF={site.root}/slurm.conf PATH={SLURM}/usr/bin:/usr/bin:/bin"
    user = f"setpriv --reuid {uid} --regid {uid} --clear-groups"
    return site.shell(f"{env} {user} bash -ec {shlex.quote(text)}")
