"""Requests for real programs that are being stopped."""

import pytest

from hosts import RUNTIMES, Cluster
from support.processes import wait_until

LOOP = "while :; do sleep 0.1 || :; done"


@pytest.fixture(scope="module", params=RUNTIMES)
def cluster(request):
    with Cluster.with_workers(request.param, 2) as cluster:
        yield cluster


@pytest.fixture
def site(cluster):
    cluster.new_directory()
    yield cluster
    cluster.cancel_all()


def submit(site, options, script):
    (site.cwd / "job.sh").write_text(f"#!/bin/bash\nexec >>{site.cwd}/out\n{script}\n")
    return site.shell(f"goctl submit -q {site.options} {options} job.sh")


def states(site, job):
    return site.shell(f"goctl wait {job} >&2; sacct -nXPD -o State -j {job}").split()


@pytest.mark.parametrize("shape", ["", "--array 3", "-N 2"])
def test_a_requeue_at_the_time_limit_runs_the_job_again(site, shape):
    body = f"""[ -z "$SLURM_RESTART_COUNT" ] || exit 0
        trap 'goctl update $GO_JOB_ID --time 1h 2>refusal; scontrol requeue $SLURM_JOB_ID
            goctl update $GO_JOB_ID --time 1h; exit 0' TERM
        echo up; {LOOP}"""
    job = site.sbatch(f"--requeue {shape}", body)
    site.wait_for_lines("out", 1)
    site.shell(f"goctl update {job} --time 2s")
    assert states(site, job) == ["REQUEUED", "COMPLETED"]
    assert "reached its time limit" in site.read("refusal")


@pytest.mark.parametrize("shape", ["", "-N 2"])
def test_a_chain_of_checkpoints_reaches_its_end(site, shape):
    body = '[ "$SLURM_RESTART_COUNT" = 7 ] || scontrol requeue $SLURM_JOB_ID'
    assert states(site, site.sbatch(shape, body)) == 7 * ["REQUEUED"] + ["COMPLETED"]


def test_a_job_in_its_grace_period_is_stopping_and_gets_each_signal(site):
    job = submit(site, "--grace 1m", f"trap '' TERM; trap 'echo USR1' USR1; echo up; {LOOP}")
    site.wait_for_lines("out", 1)
    site.shell(f"goctl update {job} --time 1s")
    wait_until(lambda: site.job(job)["state"] == "stopping", "the leader knows")
    for count in [2, 3]:
        site.shell(f"goctl cancel -s USR1 {job}")
        site.wait_for_lines("out", count)
    site.shell(f"goctl cancel -s KILL {job}")


def test_a_stopped_program_handles_a_cancellation(site):
    watch = "until grep -q stopped /proc/$$/status; do sleep 0.1; done; echo stopped"
    job = submit(site, "", f"trap 'exit 3' TERM; ({watch}) & kill -STOP $$; {LOOP}")
    site.wait_for_lines("out", 1)
    site.shell(f"goctl cancel {job}; goctl wait {job}", code=3)


def test_a_warning_signal_that_was_due_at_the_start_is_kept(site):
    job = site.sbatch("-H -t 1 --signal=B:USR1@90", f"trap 'exit 0' USR1; {LOOP}")
    site.shell(f"goctl update {job} --time 94s; goctl release {job}; goctl wait {job}")


def test_a_pipe_gets_no_output_of_a_retried_attempt(site):
    script = "echo attempt $GO_ATTEMPT; [ $GO_ATTEMPT = 2 ]"
    options = f"{site.options} --retry 2 --retry-delay 1s"
    assert site.shell(f"goctl run {options} -- sh -c '{script}'") == "attempt 2"
