"""Runs TASKS tasks of /bin/true with HyperQueue on one worker, and prints the seconds they took.

Usage: python run_hyperqueue.py TASKS SLOTS. The output files are written to the working directory.
"""

import os
import sys
import time

from hyperqueue import Job, LocalCluster
from hyperqueue.cluster import WorkerConfig

tasks, slots = map(int, sys.argv[1:])
with LocalCluster(os.getcwd(), WorkerConfig(cores=slots)) as cluster:
    client = cluster.client()
    job = Job()
    for _ in range(tasks):
        job.program(["/bin/true"])
    began = time.monotonic()
    # Raises an exception if a task has failed.
    client.wait_for_jobs([client.submit(job)])
    print(time.monotonic() - began)
