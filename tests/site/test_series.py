"""Separate jobs that follow each other share a container, and nothing else."""

LEAVE = "echo $GO_JOB_ID | tee left /tmp/left /dev/shm/left >/dev/null; sleep 600 & true"
FIND = 'cat left /tmp/left /dev/shm/left 2>/dev/null; pidof sleep; echo "$OWN" /data/*'


def test_job_finds_nothing_of_the_one_before_it(lab):
    def submit(*options):
        after = [f"--dependency=afterok:{jobs[-1]}"] if jobs else ["--hold"]
        jobs.append(lab.submit(*after, *options, "--wrap", f"{FIND}; {LEAVE}"))

    (lab.directory("series") / "private").touch()
    jobs, volume = [], ["-v", "data/series"]
    for options in [volume, [*volume, "-e", "OWN=1"]] * 4 + [[*volume, "--fresh"], []]:
        submit(*options)
    lab.goctl("alice", "release", jobs[0])
    lab.goctl("alice", "wait", *jobs)
    found = [lab.goctl("alice", "logs", job) for job in jobs]
    assert found == ["/data/private", "1 /data/private"] * 4 + ["/data/private", "/data/*"]
    containers = [lab.job(job)["attempts"][-1]["container"] for job in jobs]
    assert len(set(containers)) < len(jobs)
    assert [containers.count(own) for own in containers[-2:]] == [1, 1]
