"""A root job with three children and a follow-on job."""

from gate import square
from toil.common import Toil
from toil.job import Job

RESOURCES = {"cores": 1, "memory": "1G", "disk": "10M"}


def add(numbers: list[int]) -> int:
    return sum(numbers)


def root(job: Job) -> int:
    squares = [job.addChildFn(square, number, **RESOURCES).rv() for number in (1, 2, 3)]
    return job.addFollowOnFn(add, squares, **RESOURCES).rv()


if __name__ == "__main__":
    arguments = ["file:store", "--batchSystem=slurm", "--batchLogsDir=.", "--retryCount=0"]
    # Toil assumes that jobs on one node share their processes if they share this directory.
    arguments += ["--workDir=/tmp"]
    options = Job.Runner.getDefaultArgumentParser().parse_args(arguments)
    with Toil(options) as toil:
        print("result", toil.start(Job.wrapJobFn(root, **RESOURCES)))
