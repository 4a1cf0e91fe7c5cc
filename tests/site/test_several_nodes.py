"""Steps, MPI and torchrun on three hosts."""

import os
import re
import signal
import subprocess

import pytest

from hosts import HEAD_ADDRESS, RUNTIMES, Cluster, conda_prefix, ip, processes_with
from support.processes import wait_until

long = pytest.mark.long
# An argument by which the processes of a test are found.
SLEEP = f"sleep 600.{os.getpid()}"


@pytest.fixture(scope="module", params=RUNTIMES)
def cluster(request):
    with Cluster.with_workers(request.param, 3) as cluster:
        yield cluster


@pytest.fixture
def site(cluster):
    cluster.new_directory()
    yield cluster
    cluster.cancel_all()


def allreduce(mpi):
    if mpi == "openmpi4":
        return "mpirun.openmpi python3 allreduce.py libmpi.so.40"
    # Over TCP, the MPICH of Debian 12 sometimes hangs in MPI_Finalize, under any launcher.
    prefix = conda_prefix("openmpi" if mpi == "openmpi5" else "mpich")
    launcher = "srun" if mpi == "srun" else f"{prefix}/bin/mpirun"
    return f"{launcher} python3 allreduce.py {prefix}/lib/libmpi.so"


def assert_two_ranks_on_each_node(site, output):
    # Open MPI warns when it loses a harmless race with its own child.
    lines = [line for line in output.splitlines() if "setpgid" not in line]
    assert sorted(lines) == sorted(2 * [f"{name} 15" for name in site.addresses])


def assert_no_process_is_left():
    wait_until(lambda: not processes_with(SLEEP), "all processes have ended", 90)


def test_the_script_runs_once_and_srun_on_each_node(site):
    body = (
        "echo $SLURM_JOB_NODELIST; srun -l hostname | sort; srun sh -c 'exit $SLURM_PROCID' 2>err"
    )
    kind = site.runtime
    output = site.output_of("-N 3", body, code=2)
    assert output == f"{kind}1,{kind}2,{kind}3\n0: {kind}1\n1: {kind}2\n2: {kind}3"
    assert f"srun: error: {kind}3: task 2: Exited with exit code 2" in site.read("err")


@pytest.mark.parametrize(
    "mpi", ["openmpi4", *(pytest.param(mpi, marks=long) for mpi in ["mpich", "srun", "openmpi5"])]
)
def test_mpi_under_sbatch(site, mpi):
    assert_two_ranks_on_each_node(site, site.output_of("-N 3 --ntasks-per-node 2", allreduce(mpi)))


@long
@pytest.mark.parametrize("mpi", ["openmpi4", "mpich", "openmpi5"])
def test_mpi_under_goctl(site, mpi):
    options = f"{site.options} --time 3m --nodes 3 --cpu 2 --workdir {site.cwd}"
    output = site.shell(f"goctl run {options} -- {allreduce(mpi)}")
    assert_two_ranks_on_each_node(site, output)


@long
@pytest.mark.parametrize("mpi", ["openmpi4", "mpich", "srun", "openmpi5"])
def test_mpi_on_one_node_starts_the_requested_tasks(site, mpi):
    assert re.findall(r" (\d+)$", site.output_of("-n 3", allreduce(mpi)), re.M) == ["3"] * 3


@long
def test_torchrun_trains_on_two_nodes(site):
    command = f"{conda_prefix('pytorch-cpu')}/bin/torchrun {site.cwd}/train.py"
    job = site.shell(f"goctl submit -q {site.options} --time 3m --nodes 2 -- {command}")
    site.shell(f"goctl wait {job} || {{ goctl logs {job}; false; }}")
    for output in site.shell(f"goctl logs {job}"), site.output_of("-N 2", f"srun {command}"):
        assert len(set(re.findall(r"slope 3.00 on (\w+)", output))) == 2, output


def test_a_firewall_between_the_nodes_is_named_in_the_log_and_by_health(site):
    closed = f"{site.runtime}2"
    nft = [*site.launchers[closed], "nft"]
    rules = "chain input { type filter hook input priority 0; tcp flags syn drop; }"
    run = f"goctl run {site.options} --nodes 3 -- true 2>&1"
    assert "TCP" not in site.shell(run)
    subprocess.run([*nft, f"table inet firewall {{ {rules}; }}"], check=True)
    try:
        assert f"{site.runtime}1: TCP does not reach {closed} " in site.shell(run)
        site.wait_finding("node_degraded", f"TCP does not reach {closed} ")
    finally:
        subprocess.run([*nft, "delete table inet firewall"], check=True)
    wait_until(lambda: "node_degraded" not in site.findings(), "the alarm ends", 60)


@long
def test_a_killed_rank_ends_the_job(site):
    job = site.sbatch("-N 3", f"mpirun.openmpi sh -c 'echo up; exec {SLEEP}'")
    wait_until(lambda: len(processes_with(f"^{SLEEP}")) == 3, "all ranks run", 90)
    os.kill(processes_with(f"^{SLEEP}")[-1], signal.SIGKILL)
    site.shell(f"goctl wait {job}", code=137)
    assert_no_process_is_left()


def test_steps_end_with_the_script(site):
    body = f"srun sh -c 'echo up >>up; setsid {SLEEP}' & until [ -e end ]; do sleep 0.1; done"
    job = site.sbatch("-N 3", body)
    site.wait_for_lines("up", 3)
    assert processes_with(SLEEP)
    assert site.shell("squeue -h -o '%i %D %N'") == f"{job} 3 {site.runtime}[1-3]"
    site.shell(f"touch end; goctl wait {job}")
    assert not processes_with(SLEEP)


@long
@pytest.mark.parametrize("requeue", ["--requeue", "--no-requeue"])
def test_a_lost_node_ends_or_requeues_the_job(site, requeue):
    body = f"[ ! -e lost ] || exec srun hostname; srun sh -c 'hostname >>up; {SLEEP}'"
    job = site.sbatch(f"-N 2 {requeue}", body)
    site.wait_for_lines("up", 2)
    lost = max(site.read("up").split())
    (site.cwd / "lost").touch()
    ip(f"link set {lost} down")
    try:
        if requeue == "--requeue":
            wait_until(lambda: not site.shell("squeue -h"), "the job ends", 200)
        else:
            # Its step still runs on the lost node.
            wait_until(lambda: site.shell("goctl ps -o name --state unknown"), "the job waits", 200)
            assert processes_with(SLEEP)
    finally:
        ip(f"link set {lost} up")
    assert_no_process_is_left()
    site.wait_ready()
    state = site.shell(f"goctl wait {job} >&2 || true; sacct -nXP -o State -j {job}")
    if requeue == "--requeue":
        assert state == "COMPLETED"
        assert set(site.read("out").split()[-2:]) == set(site.addresses) - {lost}
    else:
        assert state == "NODE_FAIL"


@long
def test_a_step_outlives_the_daemons_and_loses_no_line(site):
    loop = (
        "i=0; until [ -e end ]; do i=$((i+1)); echo $i; sleep 0.02; done; echo $i >n$SLURM_PROCID"
    )
    job = site.sbatch("-N 3", f"srun -l sh -c '{loop}' && srun true && squeue >queue")
    for name in ["head1", *list(site.addresses)[:2]]:
        seen = site.read("out").count("1: ")
        wait_until(lambda seen=seen: site.read("out").count("1: ") > seen + 20, "more lines", 90)
        site.crash(name)
        site.start(name)
    site.shell(f"touch end; goctl wait {job}")
    for rank in range(3):
        numbers = re.findall(rf"^{rank}: (\d+)$", site.read("out"), re.M)
        assert numbers == [str(n + 1) for n in range(int(site.read(f"n{rank}")))]


def test_a_job_cannot_start_a_process_in_another(site):
    first, second, third = site.addresses
    job = site.sbatch(f"-w {first},{second}", f"env -0 >env; echo up; {SLEEP}")
    site.wait_for_lines("out", 1)
    body = "mapfile -d '' other <env; env \"${other[@]}\" srun printenv GO_NODE_LIST || true"
    site.sbatch(
        f"--wait -o own -w {first},{third}", f"{body}; gorsh {second} touch entered", code=1
    )
    assert not (site.cwd / "entered").exists()
    assert site.job(job)["state"] == "running"


@long
def test_salloc(site):
    assert sorted(site.shell("salloc -N 3 srun hostname").split()) == list(site.addresses)
    job = site.shell("salloc -N 2 --no-shell 2>&1").split()[-1]
    assert site.shell(f"srun --jobid {job} printenv SLURM_JOB_ID").split() == [job, job]


@long
def test_no_rank_starts_before_all_nodes_are_ready(site):
    slow = site.nodes[list(site.addresses)[-1]]
    os.kill(slow.pid, signal.SIGSTOP)
    try:
        command = f"-- test -e {site.cwd}/continued"
        job = site.shell(f"goctl submit -q {site.options} --nodes 3 {command}")
        for name in list(site.addresses)[:2]:
            site.sbatch(f"--wait -w {name}", "true")
        (site.cwd / "continued").touch()
    finally:
        os.kill(slow.pid, signal.SIGCONT)
    site.shell(f"goctl wait {job}")


@long
def test_a_gang_moves_away_from_a_failed_prolog(site):
    broken, *others = site.addresses
    prolog = site.root / broken / "prolog"
    prolog.symlink_to("/usr/bin/false")
    site.admin("node", "label", broken, "liked=true")
    try:
        assert site.output_of("-N 2 --prefer liked", "srun hostname | sort").split() == others
    finally:
        prolog.unlink()
        site.admin("node", "undrain", broken)


@long
def test_an_extension_applies_to_all_nodes(site):
    site.admin("policy", "set", "--max-extension", "5m")
    script = "echo 120 >$GO_EXTEND; srun sleep 25"
    site.shell(f"goctl run {site.options} --time 20s -N 2 --first-node-only -- sh -c '{script}'")


@long
def test_a_stopped_step_leaves_no_process(site):
    body = f"""srun sh -c '{SLEEP} & touch up; wait' 2>err &
        until [ -e up ]; do sleep 0.1; done; kill $!; wait; echo stopped; sleep 600"""
    site.sbatch("", body)
    site.wait_for_lines("out", 1)
    assert not processes_with(SLEEP)


@long
def test_the_lines_of_tasks_do_not_mix(site):
    body = "srun seq 200000 | sort | uniq -c | awk '{ print $1 }' | uniq -c"
    assert site.output_of("-N 3", body) == "200000 3"


@long
def test_too_little_memory_on_another_node_is_the_cause(site):
    job = site.sbatch("-N 2 --mem 50M", "srun sh -c '[ $SLURM_PROCID = 0 ] || tail /dev/zero'")
    state = site.shell(f"goctl wait {job} >&2 || sacct -nXP -o State -j {job}")
    assert state == "OUT_OF_MEMORY"


@long
def test_a_requeued_gang_without_a_network_is_shown_and_entered_as_one_job(site):
    body = f"""[ -n "$SLURM_RESTART_COUNT" ] || {{ scontrol requeue $SLURM_JOB_ID; {SLEEP}; }}
        srun hostname | sort >names; {SLEEP}"""
    job = site.sbatch("-N 3 --requeue", body, before="export GOCTL_SLURM_NETWORK=none")
    site.wait_for_lines("names", 3)
    assert site.read("names").split() == list(site.addresses)
    assert "Restarts=1 " in site.shell(f"scontrol show job {job}")
    assert site.shell(f"goctl exec {job} -- printenv GO_RANK") == "0"


def test_contradictions_and_unknown_names_are_refused(site):
    first = next(iter(site.addresses))
    for command, cause in [
        ("sbatch -N2 -n6 --ntasks-per-node 2", "need 3 nodes"),
        ("sbatch -N3-2", "MIN-MAX"),
        ("sbatch -w missing", "no node missing"),
        (f"sbatch -w {first} -x {first}", "also excluded"),
        ("sbatch -F /dev/null", "names of nodes"),
        ("sbatch --gres gpumem:20G", "requires a GPU"),
        ("goctl submit --exclude-nodes missing", "no node missing"),
    ]:
        assert cause in site.shell(f"! {command} --wrap true 2>&1")


@long
def test_qos_selects_a_queue_and_squeue_estimates_the_start(site):
    site.admin("queue", "set", "week")
    rules = ["admin", "policy", "set", "--slurm-qos"]
    assert "queue month" in site.goctl("admin", *rules, "long=month", code=2)
    site.goctl("admin", *rules, "long=week")
    site.sbatch("-N 3 --exclusive", f"echo up; {SLEEP}")
    site.wait_for_lines("out", 1)
    job = site.sbatch("--qos long", "true")
    assert re.fullmatch(r"week 2\S+T\S+", site.shell(f"squeue --start -h -j {job} -o '%P %S'"))
    assert "one of long" in site.sbatch("--qos short", "true", code=1)


@long
def test_submitit_continues_from_its_checkpoint_on_two_nodes(site):
    python = f"{site.add_venv('slurm-tools')}/bin/python"
    assert site.shell(f"umask 0; {python} checkpoint.py") == "[(2, 0, 2), (2, 1, 2)]"


def test_only_the_script_has_counts_that_slurm_would_not_set(site):
    body = "echo $SLURM_NTASKS $SLURM_CPUS_PER_TASK; env | grep -E '^SLURM_(NTASKS|CPUS_PER_TASK)='"
    assert site.output_of("-n 4", body) == "4 1\nSLURM_NTASKS=4"
    assert site.output_of("-c 4", "printenv SLURM_NTASKS SLURM_CPUS_PER_TASK") == "1\n4"
    assert site.output_of("-c 4 --exclusive", body).splitlines()[1:] == ["SLURM_CPUS_PER_TASK=4"]
    assert site.output_of("-n 2", "srun -n1 -c1 --exact printenv OMP_NUM_THREADS") == "1"


def test_sacct_has_the_steps(site):
    job = site.sbatch("-W -N 2", "srun true; srun -N1 -n1 -J second sh -c 'exit 3'; true")
    sacct = f"sacct -nP -o JobName,State,ExitCode,NNodes -j {job}"
    steps = ["true|COMPLETED|0:0|2", "second|FAILED|3:0|1"]
    assert site.shell(sacct).split()[2:] == steps
    assert site.shell(f"{sacct}.1; {sacct}.7") == steps[1]

    job = site.sbatch("-W", "srun python3 -c 'bytes(1) * (50 << 20)'; exec srun true")
    large, last = site.shell(f"sacct -nP -o TotalCPU,MaxRSS -j {job}").split()[2:]
    assert int(large.split("|")[1].rstrip("K")) > 50 << 10
    assert re.fullmatch(r"00:00\.\d{3}\|", last)


@long
def test_open_mpi_under_srun_fails_and_names_mpirun(site):
    program = allreduce("openmpi5").split(" ", 1)[1]
    assert "WITH_mpirun" in site.output_of("-n 2", f"! srun {program}")
    nested = f"srun sh -c '[ $SLURM_PROCID = 1 ] || {allreduce('openmpi5')}'"
    assert re.findall(r" (\d+)$", site.output_of("-n 2", nested), re.M) == ["1"] * 2


@long
def test_r_uses_all_tasks(site):
    script = "cat(parallelly::availableCores(methods='Slurm'))"
    assert (
        site.output_of("-n 4", f'{conda_prefix("r-parallelly")}/bin/Rscript -e "{script}"') == "4"
    )


@long
def test_clustermq_runs_with_its_own_template(site):
    options = f"options(clustermq.scheduler='slurm', clustermq.host='{HEAD_ADDRESS}')"
    square = "clustermq::Q(function(x) x * x, x=1:3, n_jobs=2, memory=2048, timeout=120)"
    settings = f"PATH={conda_prefix('r-clustermq')}/bin:$PATH GOCTL_SLURM_NETWORK=host"
    assert site.shell(f'{settings} Rscript -e "{options}; cat(unlist({square}))"') == "1 4 9"


def test_script_finds_its_path_and_cluster(site):
    (site.cwd / "own.sh").write_text("#!/bin/sh\necho $SLURM_CLUSTER_NAME")
    job = site.shell("sbatch --parsable -W -o out own.sh")
    assert f"Command={site.cwd}/own.sh" in site.shell(f"scontrol show job {job}").split()
    assert site.shell("sacctmgr -nP show cluster") == site.read("out") != ""


@long
def test_mpirun_counts_hyperthreads(site):
    one_core = "HWLOC_SYNTHETIC='pack:1 core:1 pu:2' HWLOC_THISSYSTEM=1"
    mpirun = f"{conda_prefix('openmpi')}/bin/mpirun --bind-to none echo rank"
    output = site.shell(f"goctl run {site.options} --cpu 2 -- env {one_core} {mpirun}")
    assert output.split() == ["rank"] * 2
