"""Apps with dependencies, in a block that Parsl submits, polls and cancels."""

import gate
import parsl
from parsl.executors import HighThroughputExecutor
from parsl.launchers import SrunLauncher
from parsl.providers import SlurmProvider


@parsl.python_app
def add(*numbers: int) -> int:
    return sum(numbers)


if __name__ == "__main__":
    provider = SlurmProvider(
        walltime="00:20:00",
        cores_per_node=1,
        mem_per_node=1,
        exclusive=False,
        launcher=SrunLauncher(),
        cmd_timeout=120,
    )
    executor = HighThroughputExecutor(
        address="127.0.0.1", max_workers_per_node=1, worker_logdir_root="logs", provider=provider
    )
    with parsl.load(parsl.Config(executors=[executor], strategy_period=1)):
        square = parsl.python_app(gate.square)
        total = add(*map(square, [1, 2, 3])).result()
    print("result", total)
