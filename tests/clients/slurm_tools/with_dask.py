"""One worker computes while the head dies. A second one starts afterwards."""

from dask.distributed import Client
from dask_jobqueue import SLURMCluster
from gate import square

if __name__ == "__main__":
    cluster = SLURMCluster(
        cores=1,
        memory="1GB",
        walltime="00:20:00",
        log_directory="logs",
        nanny=False,
        death_timeout=300,
        scheduler_options={"host": "127.0.0.1", "dashboard_address": None},
    )
    with cluster, Client(cluster, timeout=300) as client:
        cluster.scale(jobs=1)
        total = client.submit(sum, client.map(square, [1, 2, 3])).result()
        cluster.scale(jobs=2)
        client.wait_for_workers(2)
    print("result", total)
