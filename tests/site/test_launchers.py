"""The arguments of mpirun and torchrun decide how they start.

With GODOCKER_BIN_DIR set to the programs of release 0.2.0, only the cases named `corrected` fail.
"""

import re

import pytest

from hosts import RUNTIMES, Cluster, conda_prefix

long = pytest.mark.long
TOGETHER, ALONE = ["3.00", "3.00"], ["2.00", "2.00"]
# Scripts for each node, and the slopes of `train.py`.
TORCHRUN = {
    "plain": ("torchrun train.py", TOGETHER),
    "node-name": ("torchrun train.py --log $(hostname)", TOGETHER),
    "standalone": ("torchrun --standalone train.py", ALONE),
    "one-node": ("$(which torchrun) --nnodes=1 train.py", ALONE),
    "own-preload": ("export LD_PRELOAD=libm.so.6; nice torchrun --standalone train.py", ALONE),
    "no-preload": ("unset LD_PRELOAD; torchrun --standalone train.py", ALONE),
    "variables": ("PET_NNODES=1 PET_NODE_RANK=0 torchrun --master-addr localhost train.py", ALONE),
    "fold": ("torchrun train.py --fold $GO_RANK", ALONE),
    "fold-variable": ("FOLD=$GO_RANK torchrun train.py", ALONE),
    "fold-file": ("echo $GO_RANK >$GO_JOBDIR/fold; torchrun train.py", ALONE),
    "fold-output": ("torchrun train.py >log$GO_RANK; cat log$GO_RANK", ALONE),
    "env": ("env LD_PRELOAD=libm.so.6 torchrun --standalone train.py", ALONE),
    "only-first": ("[ $GO_RANK = 1 ] || torchrun train.py", ["2.00"]),
    "only-second": ("[ $GO_RANK = 0 ] || torchrun train.py", ["2.00"]),
    "own-options": (
        "torchrun --nnodes 2 --node-rank $GO_RANK --master-addr $GO_FIRST_NODE_ADDR train.py",
        TOGETHER,
    ),
    "corrected-comment": ("torchrun train.py # on a laptop, add --standalone", TOGETHER),
    "corrected-rank": ("# no GO_RANK\ntorchrun train.py --log $(hostname)", TOGETHER),
    "corrected-echo": ("torchrun train.py; echo done on $GO_RANK", TOGETHER),
    "corrected-argument": ("torchrun train.py --standalone", TOGETHER),
    "corrected-twice": ("torchrun --standalone train.py; torchrun train.py", ALONE + TOGETHER),
}
THREADS = "printenv OMP_NUM_THREADS"
# Scripts for two nodes with four tasks each, and what they print.
MPIRUN = {
    "ranks": (f"mpirun {THREADS}", ["1"] * 8),
    "own-value": (f"OMP_NUM_THREADS=2 mpirun {THREADS}", ["2"] * 8),
    "own-value-once": (f"OMP_NUM_THREADS=4 mpirun -n 1 {THREADS}", ["4"]),
    "no-preload": (f"unset LD_PRELOAD; mpirun {THREADS}", ["1"] * 8),
    "own-value-per-node": (f"OMP_NUM_THREADS=4 mpirun PER_NODE 1 {THREADS}", ["4"] * 2),
    "corrected-per-node": (f"mpirun PER_NODE 1 {THREADS}", ["4"] * 2),
    "corrected-comment": (f"{THREADS} # mpirun ./solver", ["4"]),
}
MPIS = ["debian", *(pytest.param(mpi, marks=long) for mpi in ["openmpi", "mpich"])]
# Prints the slope that the real one would find with these variables.
STAND_IN = """#!/bin/sh
case "$*" in --nnodes\\ 2*) PET_NNODES=2;; esac
echo slope $((${PET_NNODES:-1} + 1)).00
"""


@pytest.fixture(scope="module", params=RUNTIMES)
def cluster(request):
    with Cluster.with_workers(request.param, 2) as cluster:
        yield cluster


@pytest.fixture
def site(cluster):
    cluster.new_directory()
    yield cluster
    cluster.cancel_all()


def on_each_node(site, script):
    (site.cwd / "job.sh").write_text(f"#!/bin/bash\nset -e\ncd {site.cwd}\n{script}\n")
    job = site.shell(f"goctl submit -q {site.options} --time 3m --nodes 2 --cpu 2 job.sh")
    site.shell(f"goctl wait {job} || {{ goctl logs {job}; false; }}")
    return site.shell(f"goctl logs {job}_0; goctl logs {job}_1")


def slopes(output):
    return sorted(re.findall(r"slope (\S+)", output))


def activate(package):
    return f"export PATH={conda_prefix(package)}/bin:$PATH\n"


def with_mpi(mpi, script):
    script = script.replace("PER_NODE", "-ppn" if mpi == "mpich" else "-N")
    if mpi == "debian":
        return script.replace("mpirun", "mpirun.openmpi")
    if mpi == "openmpi":
        # As docs/src/reference/jobs.md advises for programs that exit at once.
        script = f"export PRTE_MCA_odls_base_max_threads=0\n{script}"
    return activate(mpi) + script.replace("-ppn", "-n 2 -ppn")


@pytest.mark.parametrize("case", TORCHRUN)
def test_variables_of_torchrun(site, case):
    script, expected = TORCHRUN[case]
    (site.cwd / "torchrun").write_text(STAND_IN)
    (site.cwd / "torchrun").chmod(0o755)
    assert slopes(on_each_node(site, f"PATH=$PWD:$PATH\n{script}")) == expected


def test_interface_is_selected_although_the_own_name_is_loopback(site):
    script = "getent hosts $(hostname) | cut -d' ' -f1; echo $GLOO_SOCKET_IFNAME $HYDRA_IFACE"
    assert on_each_node(site, script).split() == ["127.0.1.1", "eth0", "eth0"] * 2


def test_library_needs_only_symbols_of_old_c_libraries(site):
    """glibc 2.12, as in images of CentOS 6, has these."""
    known = "abort bcmp calloc close environ execvpe memcmp memcpy memset open read strlen syscall"
    on_each_node(site, "cp ${LD_PRELOAD##*[: ]} library$GO_RANK")
    listed = site.shell("nm --dynamic --undefined-only library0")
    needed = set(re.findall(r" U (\w+)", listed))
    assert "syscall" in needed and needed <= set(known.split())


@long
@pytest.mark.parametrize("case", TORCHRUN)
def test_real_torchrun(site, case):
    script, expected = TORCHRUN[case]
    assert slopes(on_each_node(site, activate("pytorch-cpu") + script)) == expected


@long
@pytest.mark.parametrize(
    "command",
    [
        "--export=USER torchrun --standalone train.py",
        "bash -c 'python -m torch.distributed.run --nnodes 1 train.py'",
    ],
)
def test_real_torchrun_alone_under_srun(site, command):
    before = activate("pytorch-cpu")
    assert slopes(site.output_of("-N 2", f"{before} srun {command}")) == ALONE


@pytest.mark.parametrize("mpi", MPIS)
@pytest.mark.parametrize("case", MPIRUN)
def test_threads(site, mpi, case):
    script, expected = MPIRUN[case]
    output = site.output_of("-N 2 --ntasks-per-node 4", with_mpi(mpi, script))
    assert re.findall(r"^\d+$", output, re.M) == expected, output


@pytest.mark.parametrize("mpi", MPIS)
@pytest.mark.parametrize("end", ["; : $GO_RANK", ""], ids=["rank", "corrected"])
def test_mpirun_on_each_node_stays_there(site, mpi, end):
    script = f"mpirun -n 1 sh -c 'echo $(hostname) $OMP_NUM_THREADS'{end}"
    output = on_each_node(site, with_mpi(mpi, script))
    assert output.splitlines() == [f"{name} 2" for name in site.addresses]


def test_only_the_first_node_starts_steps(site):
    script = "if [ $GO_RANK = 1 ]; then srun true 2>&1 || true; touch end; fi"
    output = on_each_node(site, f"{script}; until [ -e end ]; do sleep 0.1; done")
    assert "submit the job with --first-node-only" in output


@long
def test_mpirun_that_only_the_first_node_starts_has_all_nodes(site):
    script = "if [ $(hostname) = ${GO_NODE_LIST%,*} ]; then mpirun.openmpi hostname; touch end; fi"
    output = on_each_node(site, f"{script}; until [ -e end ]; do sleep 0.1; done")
    assert sorted(output.split()) == sorted(2 * list(site.addresses))
