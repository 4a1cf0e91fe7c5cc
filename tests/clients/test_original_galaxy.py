"""Galaxy's runner for the original's API."""

import json
from pathlib import Path

DRIVER = Path(__file__).parent / "original/galaxy_runner.py"


def test_galaxy_runs_and_stops_jobs_and_survives_the_head(cluster, venv):
    driver = cluster.write("galaxy/driver.py", DRIVER.read_text())
    directory = cluster.write("galaxy/input", "b\na\n").parent
    arguments = [cluster.url, cluster.user, cluster.token, cluster.python_image]
    galaxy = cluster.start([venv("galaxy") / "bin/python", driver, *arguments], cwd=directory)
    galaxy.wait_until((directory / "started").exists, "the first job runs")
    cluster.kill_head()
    (directory / "proceed").touch()

    results = [json.loads(line) for line in galaxy.wait().stdout.splitlines()]
    assert [result.pop("next") for result in results] == ["finish_job"] * 3
    assert results == [
        {"stdout": "sorted\n", "stderr": "", "exit_code": 0},
        {"stdout": "", "stderr": "broken\n", "exit_code": 3},
        {"stdout": "", "stderr": "", "exit_code": 137},
    ]
    assert (directory / "output").read_text() == "a\nb\n"
