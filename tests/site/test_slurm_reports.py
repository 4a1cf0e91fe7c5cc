"""Compares sacct, squeue and sinfo with those of Debian's Slurm, for the same jobs."""

import re

import pytest

from hosts import Cluster
from slurm import beside, real

pytestmark = pytest.mark.long
# At the time T, `two` and the first task have ended, `again` has been requeued and runs, and
# `paused` is suspended. Slurm has whole seconds, so nothing changes within two of T.
UNTIL_T = """
submit() { sbatch --parsable -p main -t 5 -J "$@"; }
await() { until [ "$(squeue -h -n $1 -o %K%T)" = "$2" ]; do sleep 0.2; done; }
end='until [ -e end ]; do sleep 0.2; done'
burn='import time
while time.process_time() < 2: pass'
submit two -N2 -n2 --mem 1500 --wrap "srun python3 -c '$burn'"
submit array -a 1-2%1 --mem 1G --wrap "[ \\$SLURM_ARRAY_TASK_ID = 1 ] || $end"
submit again -c2 --mem 2G --requeue --wrap \\
    "[ \\$SLURM_RESTART_COUNT ] && touch again || scontrol requeue \\$SLURM_JOB_ID; $end"
submit paused --mem 1536 --wrap "touch paused; $end"
submit held -H -a 1-3 --mem 100 --wrap true
await two ''; await array 2RUNNING
until [ -e again -a -e paused ]; do sleep 0.2; done
"""
QUEUE = [
    "squeue -S j --noconvert -o '%.8j %K %T %C %D %m %l'",
    "squeue -S t,-m -O name,state,numcpus",
    "squeue -S -j -r -t PD,S -o '%j %t'",
    "sinfo -p main -N -S -N -o '%N %c'",
]
SACCT = "sacct -X --name two,array,again,paused -o JobName,State,AllocCPUS,NNodes,ExitCode"
HISTORY = [
    f"{SACCT} {options}"
    for options in [
        "",
        "-D",
        "-S $T",
        "-D -S $T",
        "-D -E $T",
        *(f"-s {state} -S $T -E $T" for state in ["R", "S", "PD"]),
        *(f"-s {state} -S today -E $T" for state in ["CD", "RQ"]),
        *(f"{units} -o ReqMem,Timelimit" for units in ["--noconvert", "--units=G", "--units=K"]),
        "-T -S $T -E $U -o ElapsedRaw,CPUTimeRAW,Suspended",
    ]
]
CPU = "sacct -nP --name two -o TotalCPU | head -1"
# Release 0.2.0 prints these in another way than Slurm: first its output, then that of Slurm.
DIFFERENCES = {
    "sacct -nXP --name paused -o ReqMem": ("1536M", "1.50G"),
    "sacct -nXP --name held -o State": ("PENDING", ""),
    "sacct -nXP --name two -s CD -S today -o State": ("COMPLETED", ""),
}


def reports(site, shell, as_operator):
    site.new_directory()
    paused = shell(site, UNTIL_T).split()[3]
    as_operator(f"scontrol suspend {paused}")
    now = "sleep 3; date +%FT%T"
    wait = "until squeue -h -t S | grep -q .; do sleep 0.2; done"
    first = shell(site, f"{wait}; {now}; sleep 4")
    times = f"T={first} U=$(date -d '{first} 2 seconds' +%FT%T)"
    found = {command: shell(site, command) for command in QUEUE}
    as_operator(f"scontrol resume {paused}")
    shell(site, "touch end; while sacct -X | grep -q 'RUNNING\\|SUSP'; do sleep 0.2; done")
    for command in [*HISTORY, CPU, *DIFFERENCES]:
        found[command] = shell(site, f"{times}; {command}")
    return found


@pytest.fixture(scope="module")
def both():
    with Cluster.with_workers("process", 3) as site, beside(site):
        site.admin("queue", "set", "main")
        own = reports(site, Cluster.shell, site.shell)
        return own, reports(site, real, lambda text: real(site, text, uid=0))


@pytest.mark.parametrize("command", QUEUE)
def test_the_queue_is_equal(both, command):
    own, slurm = (found[command] for found in both)
    assert own == slurm
    assert len(own.splitlines()) > 2


@pytest.mark.parametrize("command", HISTORY, ids=lambda command: command.removeprefix(SACCT))
def test_the_history_has_equal_rows(both, command):
    # Slurm orders by IDs that it gives to tasks when they start.
    own, slurm = (sorted(map(str.rstrip, found[command].splitlines())) for found in both)
    assert own == slurm
    assert len(own) > 2 or "-s PD" in command


@pytest.mark.parametrize("command", DIFFERENCES)
def test_known_differences(both, command):
    assert tuple(found[command] for found in both) == DIFFERENCES[command]


def test_a_job_has_the_cpu_time_of_all_its_nodes(both):
    own, slurm = (found[CPU] for found in both)
    assert own == "00:00:05"
    assert re.fullmatch(r"00:04\.\d{3}", slurm)
