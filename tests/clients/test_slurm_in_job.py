"""The variables and commands that a job with `compat: slurm` finds in its container."""

import pytest

from support.processes import wait_until


@pytest.fixture
def submit(cluster):
    def submit(script, **fields):
        request = {"image": cluster.image, "compat": "slurm", "cpu": 2, "script": script, **fields}
        return cluster.api("POST", "/jobs", request)["id"]

    return submit


def output(cluster, job):
    """Waits for a job or task, and returns the lines of its output."""
    cluster.run(["goctl", "wait", job], check=False)
    return logs(cluster, job)


def logs(cluster, job):
    return cluster.run(["goctl", "logs", job], check=False).stdout.splitlines()


def test_each_task_of_an_array_has_a_job_id(cluster, submit):
    script = "srun sh -c 'echo $SLURM_JOB_ID $SLURM_ARRAY_JOB_ID $SLURM_ARRAY_TASK_ID'"
    job = submit(f"{script}; scontrol show hostnames $SLURM_JOB_NODELIST", array="0-1")
    assert output(cluster, f"{job}_0") == [f"{job}0000000000 {job} 0", "worker-1"]
    assert output(cluster, f"{job}_1") == [f"{job}0000000001 {job} 1", "worker-1"]


def test_srun_starts_a_process_for_each_task(cluster, submit):
    script = """
        srun -l sh -c 'echo $SLURM_PROCID of $SLURM_NTASKS' | sort
        srun -o out.%s.%2t sh -c 'exit $((SLURM_PROCID * 3))'; echo code $? out.*
        srun -n 3 true 2>&1; srun -n 1 missing 2>&1; echo code $?
        srun -K sh -c '[ $SLURM_PROCID = 0 ] || exec sleep 900; exit 1'; echo code $?
    """
    lines = output(cluster, submit(script, env={"SLURM_NTASKS": "2", "PATH": "/bin"}))
    assert lines[:3] == ["0: 0 of 2", "1: 1 of 2", "code 3 out.1.00 out.1.01"]
    assert "needs 3 CPUs, the job has 2" in lines[3]
    assert "`missing` not found" in lines[4]
    assert lines[5:] == ["code 127", "code 143"]


def test_steps_wait_for_free_cpus(cluster, submit):
    step = "touch run.$0; sleep 0.2; ls run.* | wc -l; rm run.$0"
    script = f"for i in 1 2 3 4 5 6; do srun -n 1 sh -c '{step}' $i & done; wait"
    running = output(cluster, submit(script))
    assert len(running) == 6 and set(running) <= {"1", "2"}


SIGNALLED = """
    trap 'echo script' USR1
    srun sh -c 'trap "echo step; exit" USR1; echo ready; while :; do sleep 0.1; done' &
    wait
"""


@pytest.mark.parametrize(("option", "receiver"), [([], "step"), (["--batch"], "script")])
def test_scancel_signals_steps_or_script(cluster, submit, option, receiver):
    job = submit(SIGNALLED)
    wait_until(lambda: logs(cluster, job) == ["ready"], "the step runs")
    cluster.run(["goctl", "exec", job, "--", "scancel", "--signal=USR1", *option], check=False)
    assert output(cluster, job) == ["ready", receiver]


@pytest.mark.parametrize(("prefix", "receiver"), [("", "step"), ("B:", "script")])
def test_warning_signal_goes_to_steps_or_script(cluster, submit, prefix, receiver):
    job = submit(SIGNALLED, signal=f"{prefix}USR1@3600", time_limit_seconds=7200)
    wait_until(lambda: logs(cluster, job) == ["ready"], "the step runs")
    cluster.run(["goctl", "update", job, "--time", "1h"])
    assert output(cluster, job) == ["ready", receiver]


def test_cancel_reaches_a_step_while_the_script_waits_for_it(cluster, submit):
    step = 'trap "echo step; exit" TERM; echo ready; while :; do sleep 0.1; done'
    job = submit(f"trap 'echo script' TERM; srun sh -c '{step}'", grace_period_seconds=600)
    wait_until(lambda: logs(cluster, job) == ["ready"], "the step runs")
    cluster.run(["goctl", "cancel", job])
    assert output(cluster, job) == ["ready", "step", "script"]


def test_srun_does_not_wait_for_children_of_the_shell(cluster, submit):
    script = "sh -c 'sleep 900 & exec srun echo step'; echo code $?"
    assert output(cluster, submit(script, time_limit_seconds=20)) == ["step", "code 0"]


def test_pending_step_ignores_signals_and_ends_with_the_job(cluster, submit):
    script = """
        exec 2>/dev/null
        trap : TERM
        srun -c 2 sh -c 'trap "echo step" USR1; touch up; while :; do sleep 0.1; done' &
        until [ -e up ]; do sleep 0.1; done
        until ls -l /proc/*/fd | grep -q srun-queue; do sleep 0.1; done && scancel -s USR1 &
        srun echo started; echo code $?
    """
    job = submit(script, grace_period_seconds=600)
    wait_until(lambda: logs(cluster, job), "a step has the signal")
    cluster.run(["goctl", "cancel", job])
    assert output(cluster, job) == ["step", "code 143"]


def test_warm_container_has_the_commands(cluster, submit):
    assert output(cluster, submit("srun echo step", container_reuse="warm")) == ["step"]
