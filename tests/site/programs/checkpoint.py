"""Lets submitit run on two nodes, and requeue itself after a checkpoint."""

import os
import signal
import time

import submitit


class Training(submitit.helpers.Checkpointable):
    epoch = 0

    def __call__(self):
        job = submitit.JobEnvironment()
        self.epoch += 1
        if self.epoch == 1:
            if job.global_rank == 0:
                os.kill(os.getpid(), signal.SIGUSR2)
            time.sleep(600)
        return self.epoch, job.global_rank, len(job.hostnames)


executor = submitit.AutoExecutor("logs", cluster="slurm")
executor.update_parameters(nodes=2, timeout_min=3)
print(executor.submit(Training()).results())
