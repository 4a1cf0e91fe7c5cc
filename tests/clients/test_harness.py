"""The fixtures do what other tests rely on."""

from pathlib import Path


def test_jobs_run_environments_and_the_url_survives_a_head(cluster, venv):
    program = "import os, pytest; open(os.environ['OUT'], 'w').write(str(os.getuid()))"
    out = cluster.directory("harness") / "uid"
    options = ["--image", cluster.python_image, "--network", "host", "--env", f"OUT={out}"]
    options += [f"--volume={name}" for name in cluster.volumes]
    cluster.kill_head()
    cluster.api("PUT", "/secrets/harness", {"value": "written without the first head"})
    cluster.run(["goctl", "run", *options, "--", venv("pytest") / "bin/python", "-c", program])
    assert out.read_text() == str(cluster.uid)
    assert list(cluster.storage.rglob("stdout.log"))


def test_clients_have_an_account_and_leave_no_process(cluster):
    marker = f"{cluster.root}/daemon"
    script = 'setsid sh -c "sleep 600; :" "$0" & id -un'
    assert cluster.run(["sh", "-c", script, marker]).stdout == f"{cluster.user}\n"
    for file in Path("/proc").glob("[0-9]*/cmdline"):
        try:
            assert marker.encode() not in file.read_bytes()
        except OSError:
            continue


def test_job_with_a_volume_may_outlive_the_tests(cluster):
    """The end of the fixture `cluster` checks that its mount is gone."""
    argv = ["goctl", "run", "--image", cluster.image, "--volume", "shared", "--"]
    client = cluster.start([*argv, "sh", "-c", "echo started; sleep 600"])
    client.wait_until(lambda: "started" in client.stdout, "the job")
