"""An array, a job of two tasks, a failure and a cancellation."""

import time

import submitit
from gate import square


def rank() -> tuple[int, int]:
    environment = submitit.JobEnvironment()
    return environment.global_rank, environment.num_tasks


executor = submitit.AutoExecutor(folder="logs")
assert executor.cluster == "slurm"
executor.update_parameters(timeout_min=20, mem_gb=1, cpus_per_task=1, slurm_array_parallelism=2)
squares = [job.result() for job in executor.map_array(square, [1, 2, 3])]

failing = executor.submit(int, "not a number")
sleeping = executor.submit(time.sleep, 600)
executor.update_parameters(tasks_per_node=2)
assert executor.submit(rank).results() == [(0, 2), (1, 2)]
assert "ValueError" in str(failing.exception())
sleeping.cancel()
while not sleeping.get_info(mode="force").get("State", "").startswith("CANCELLED"):
    time.sleep(0.5)
print("result", sum(squares))
