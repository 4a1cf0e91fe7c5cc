"""Modules, environments, Apptainer and Slurm's commands inside the scripts of sbatch."""

import io
import subprocess
import tarfile

import pytest

from hosts import CACHE, HERE, RUNTIMES, Cluster, conda_prefix
from lab import layer

long = pytest.mark.long
MODULES = {
    "lmod": "source /usr/share/lmod/lmod/init/bash",
    "tcl": f'cp {CACHE}/hpc/usr/lib/*/modulecmd.tcl .; eval "$(tclsh modulecmd.tcl bash autoinit)"',
}


@pytest.fixture(scope="module", params=RUNTIMES)
def cluster(request):
    with Cluster.with_workers(request.param, 1) as cluster:
        yield cluster


@pytest.fixture
def site(cluster):
    cluster.new_directory()
    yield cluster
    cluster.cancel_all()


def add_program(directory, text):
    directory.mkdir(parents=True)
    (directory / "aligner").write_text(f"#!/bin/sh\necho {text}\n")
    (directory / "aligner").chmod(0o755)


@pytest.mark.parametrize("system", ["lmod", pytest.param("tcl", marks=long)])
def test_module_works_as_on_the_login_node(site, system):
    (site.cwd / "modules/aligner").mkdir(parents=True)
    for version in "12":
        add_program(site.cwd / version, f"version {version}")
        text = f"#%Module\nprepend-path PATH {site.cwd}/{version}\n"
        (site.cwd / "modules/aligner" / version).write_text(text)
    login = f"{MODULES[system]}; module use $PWD/modules; module load aligner/1"
    body = """aligner; module purge; type -t aligner; module load aligner/2; aligner
        srun bash -c 'module swap aligner aligner/1 2>/dev/null; aligner'
        module load missing 2>/dev/null || echo refused"""
    assert site.output_of("", body, before=login) == "version 1\nversion 2\nversion 1\nrefused"
    wrap = "module swap aligner aligner/2 2>/dev/null; aligner"
    site.shell(f"{login}; sbatch --wait -o out --wrap '{wrap}'")
    assert site.read("out") == "version 2"
    # The line's sh passes no functions on to bash.
    site.shell(f"{login}; sbatch --wait -o out --wrap 'bash -c \"{wrap}\"'")
    assert site.read("out") == "version 2"
    if system == "tcl":
        lines = [f"module {it}" for it in ("purge", "--force pu", "erase aligner", "restore")]
        for line in *lines, *(f'bash -c "{line}"' for line in lines):
            lost = f"{login}; MODULESHOME=/none MODULES_CMD=/none"
            site.shell(f"{lost} sbatch --wait -o out --wrap '{line}' || [ $? = 127 ]")
            assert "run module purge before sbatch" in site.read("out")
        site.shell(f"{lost} sbatch --wait -o out --wrap 'module load aligner/2; aligner'")
        assert site.read("out") == "version 2"


@long
def test_module_works_without_the_environment_of_the_login_node(site):
    (site.cwd / "tool").write_text("#%Module\nsetenv TOOL 3\n")
    assert site.output_of("--export=NONE", "module use .; module load tool; echo $TOOL") == "3"


@long
@pytest.mark.parametrize("init", ["", 'eval "$(conda shell.bash hook)"'])
def test_conda_activate(site, init):
    add_program(site.cwd / "env/bin", "from conda")
    (site.cwd / "env/conda-meta").mkdir()
    (site.cwd / "env/conda-meta/history").touch()
    login = f"source {conda_prefix('conda')}/etc/profile.d/conda.sh"
    assert (
        site.output_of("", f"{init}\nconda activate ./env; aligner", before=login) == "from conda"
    )


@long
def test_a_virtual_environment(site):
    site.shell("python3 -m venv --without-pip env")
    activate, show = "source env/bin/activate", "srun python -c 'import sys; print(sys.prefix)'"
    assert site.output_of("", f"{activate}; {show}") == f"{site.cwd}/env"
    assert site.output_of("", show, before=activate) == f"{site.cwd}/env"


@long
@pytest.mark.parametrize(("mode", "option"), [("666", ""), ("600", "--unsquash")])
def test_apptainer_runs_an_image(site, mode, option):
    if site.runtime == "docker":
        pytest.skip("containers cannot create user namespaces")
    # The node gets a /dev/fuse of its own, because hosts differ in its mode.
    fuse = site.cwd / "fuse"
    script = f'mknod -m {mode} {fuse} c 10 229 && mount --bind {fuse} /dev/fuse && exec "$@"'
    site.launchers["process1"] += ["unshare", "--mount", "sh", "-c", script, "sh"]
    site.stop("process1")
    site.start("process1")
    del site.launchers["process1"][-6:]
    site.wait_ready()
    path = f"PATH={conda_prefix('apptainer')}/bin:$PATH"
    with tarfile.open(fileobj=io.BytesIO(layer({"release": b"inside\n"}))) as files:
        files.extractall(site.cwd / "root")
    subprocess.run(f"{path} apptainer -s build tool.sif root", shell=True, cwd=site.cwd, check=True)
    script = "read word </release; echo $word $SLURM_JOB_NAME >result"
    body = f"apptainer exec {option} tool.sif sh -c '{script}'"
    site.output_of("-J named", body, before=path)
    assert site.read("result") == "inside named"


def test_a_job_submits_lists_and_cancels_without_a_token(site):
    body = """set -e; env | grep -c GOCTL_TOKEN || true
        held=$(sbatch --parsable --hold -J held --wrap true)
        squeue -h -j $held -o '%u %j %T'; scancel $held; sacct -nXP -j $held -o JobName
        sbatch -Q --wait -o inner --wrap 'id -u'; cat inner
        goctl token create kept 2>/dev/null || echo refused"""
    assert site.output_of("", body) == f"0\nnobody held PENDING\nheld\n{site.uid}\nrefused"


def test_a_job_requeues_itself(site):
    body = """echo run ${SLURM_RESTART_COUNT:-0} >>runs
        [ -n "$SLURM_RESTART_COUNT" ] || { scontrol requeue $SLURM_JOB_ID; sleep 600; }"""
    site.output_of("--requeue", body)
    assert site.read("runs") == "run 0\nrun 1"


def test_a_confined_job_has_only_what_it_was_given(site):
    (site.cwd / "key").write_text("private")
    other = site.shell(f"goctl submit -q {site.options} -e KEY=private -- sleep 600")
    small = site.options.split("-v conda")[1] + " --mem 256M"
    script = f"""mkdir mine; echo own >mine/file
        for command in 'cp shared:{site.cwd.name}/key .' 'logs {other}' 'template ls' \\
            'run {small} -v shared -- true' 'run {small} --network host -- true' 'rerun {other}'
        do goctl $command >/dev/null 2>&1 && echo allowed || echo refused; done
        goctl show {other} -o json | grep -c private
        goctl run -q {small} --upload mine --download out --wrap 'cp mine/file out'; cat out"""
    (site.cwd / "job.sh").write_text(script)
    output = site.shell(f"goctl run -q {small} job.sh").split()
    assert output == ["refused"] * 6 + ["0", "own"]
    copy = (
        f"goctl run -q {small} --full-api --wrap 'goctl cp shared:{site.cwd.name}/key .; cat key'"
    )
    assert site.shell(copy) == "private"


def test_the_owner_and_the_site_can_withhold_the_api(site):
    assert site.output_of("--no-api", "squeue >/dev/null 2>&1 || echo refused") == "refused"
    command = f"goctl run {site.options} %s -- sh -c 'goctl ps >/dev/null; echo $?'"
    assert site.shell(command % "") == "0"
    assert site.shell(command % "--no-api") != "0"
    site.admin("policy", "set", "--deny-job-api", "yes")
    assert site.shell(command % "") != "0"
    site.admin("policy", "set", "--deny-job-api", "no")


def test_a_job_without_a_network_resolves_its_own_names(site):
    body = "getent hosts $(hostname) $(scontrol show hostnames) | cut -d' ' -f1"
    assert site.output_of("", body).split() == ["127.0.0.1"] * 2


@long
def test_snakemake_is_itself_a_job(site):
    login = f"""cp {HERE.parent}/clients/slurm_tools/Snakefile .; touch gate.py
        PATH={site.add_venv("snakemake")}/bin:$PATH"""
    body = "snakemake --executor slurm --jobs 3 --default-resources mem_mb=1000 runtime=20"
    body += " --slurm-init-seconds-before-status-checks 1 --seconds-between-status-checks 1"
    assert "result 14" in site.output_of("", body, before=login)
