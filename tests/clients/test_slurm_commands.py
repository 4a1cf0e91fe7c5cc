"""Slurm's commands, with the command lines of tools that do not run in these tests.

The output is parsed as each tool parses it.
"""

import re
import shlex
from datetime import datetime

import pytest

from support.processes import wait_until

UNTIL_CONTINUE = "until [ -e continue ]; do sleep 0.2; done"


class Directory:
    """Runs command lines as the user in the directory of one test."""

    def __init__(self, cluster, name):
        self.cluster, self.path = cluster, cluster.directory(name)

    def run(self, line, **options):
        return self.cluster.run(shlex.split(line), **{"cwd": self.path, **options})

    def out(self, line, **options):
        """The output of a command that must succeed without a message."""
        done = self.run(line, **options)
        assert done.stderr == ""
        return done.stdout

    def error(self, line, **options):
        done = self.run(line, check=False, **options)
        assert (done.returncode, done.stdout) == (1, ""), done
        return done.stderr

    def submit(self, line, **options):
        return self.out(f"sbatch --parsable {line}", **options).strip()

    def script(self, name, header, body):
        lines = ["#!/bin/sh", *(f"#SBATCH {option}" for option in header), body]
        return self.cluster.write(self.path / name, "\n".join(lines) + "\n")

    def read(self, name):
        return (self.path / name).read_text()

    def wait(self, job, state):
        line = f"squeue -h -t all -o %t -j {job}"
        wait_until(lambda: set(self.out(line).split()) == {state}, f"{job} is {state}")


@pytest.fixture(scope="module", autouse=True)
def _site(cluster):
    cluster.goctl("slurm", "link", cluster.bin)
    defaults = ["--slurm-image", cluster.image, "--slurm-network", "default"]
    cluster.goctl("admin", "policy", "set", *defaults, "--slurm-volumes", "shared,missing")


@pytest.fixture
def here(cluster, request):
    yield Directory(cluster, request.node.name)
    cluster.run(["scancel", "--me", "--signal=KILL"])


def test_nextflow_with_the_profile_of_the_handbook(here, cluster):
    def status():
        line = f"squeue --noheader -o '%i %t' -t all -p default -u {cluster.user}"
        return dict(re.split(r"\s+", row) for row in here.out(line).splitlines())

    def submit(header, body):
        common = ["-J nf-ALIGN_(1)", "--no-requeue ", "--signal B:USR2@30"]
        here.script(".command.run", common + header, body)
        return re.search(r"Submitted batch job (\d+)", here.out("sbatch .command.run"))[1]

    log = f"-o {here.path}/.command.log"
    header = [log, "-c 2", "-t 01:00:00", "--mem 256M", "-p default", "-A default"]
    header.append(f"--container-image={cluster.python_image}")
    job = submit(header, f"python3 -V; echo cpus $GO_CPUS >&2; {UNTIL_CONTINUE}; echo 0 >.exitcode")
    wait_until(lambda: status()[job] == "R")
    cluster.kill_head()
    (here.path / "continue").touch()
    wait_until(lambda: status()[job] == "CD")
    assert here.read(".exitcode") == "0\n"
    assert re.fullmatch(r"Python 3\S+\ncpus 2\n", here.read(".command.log"))

    array = submit(["--array 0-1", "-o /dev/null"], "exit $SLURM_ARRAY_TASK_ID")
    wait_until(lambda: [status().get(f"{array}_{index}") for index in (0, 1)] == ["CD", "F"])
    killed = submit([log, "--mem-per-cpu 64M"], "exec sleep 900")
    here.out(f"scancel {job} {killed}")
    wait_until(lambda: status()[killed] == "CA")
    assert (
        here.out(f"squeue --noheader -o '%i %t' -t all --only-job-state -j {job}") == f"{job} CD\n"
    )


def test_cromwell_and_miniwdl(here):
    here.script("script", [], f"pwd; echo $GO_CPUS $SLURM_MEM_PER_NODE >&2; {UNTIL_CONTINUE}")
    line = f"sbatch -J cromwell_1 -D {here.path} -o out -e err -t 600 -p default -n 2"
    line += " --mem-per-cpu=100 --wrap '/usr/bin/env sh script'"
    job = re.match(r"Submitted batch job (\d+).*", here.out(line, cwd=here.path.parent))[1]
    assert job in here.out(f"squeue -j {job}")
    assert here.error("squeue -j 999999") == "slurm_load_jobs error: Invalid job id specified\n"
    (here.path / "continue").touch()
    here.wait(job, "CD")
    assert (here.read("out"), here.read("err")) == (f"{here.path}\n", "2 200\n")

    line = "sbatch --wait --parsable --job-name call-a --ntasks 1 --cpus-per-task 1 --mem 64M"
    done = here.run(f"{line} --time 5 --wrap 'exit 42'", check=False)
    assert done.returncode == 42 and re.fullmatch(r"\d+\n", done.stdout)


def test_memory_and_time_can_be_automatic(here, cluster):
    here.script("job.sh", ["--mem 9G", "--mem=auto:100", "-t auto:10", "-H"], "true")
    job = here.out("sbatch --parsable job.sh").strip()
    request = cluster.api("GET", f"/jobs/{job}")["spec"]
    assert (request["auto_memory"], request["memory_bytes"]) == (True, 100 << 20)
    assert (request["auto_time"], request["time_limit_seconds"]) == (True, 600)
    here.out(f"scancel {job}")


def test_galaxy_and_funnel(here):
    header = ["-o job.o", "-e job.e", "-J g1_tool", "-t 01:00:00", "-c 1", "-p default"]
    here.script("job.sh", header, f"{UNTIL_CONTINUE}; exit 3")
    job = here.out("sbatch job.sh").strip().split()[-1]
    here.wait(job, "R")
    assert here.out("squeue -a -o '%A %t'").splitlines() == ["JOBID ST", f"{job} R"]
    funnel = here.out(f"squeue --noheader --Format jobid,state,reason --job {job}")
    assert funnel == f"{job:20}{'RUNNING':20}{'None':20}\n"
    (here.path / "continue").touch()
    here.wait(job, "F")
    assert here.out(f"squeue -a -o '%A %t' -j {job}") == "JOBID ST\n"
    states = here.out(f"sacct -o JobIDRaw,State -P -n -j {job}")
    assert states == f"{job}|FAILED\n{job}.batch|FAILED\n"
    funnel = here.out(f"sacct --noheader --format jobid,state --job {job}")
    assert funnel.splitlines()[0] == f"{job:12}     FAILED "


def test_aiida(here, cluster):
    header = ["--no-requeue", '--job-name="aiida-1"', "--get-user-env", "--output=_stdout.txt"]
    header += ["--mail-user=a@example.org", "--mail-type=END", "--qos=debug", "--nice=5", "-H"]
    header += ["--nodes=1", "--ntasks-per-node=2", "--time=1-00:30:00", "--mem=100"]
    here.script("_aiidasubmit.sh", header, UNTIL_CONTINUE)
    done = here.run("sbatch _aiidasubmit.sh")
    job = re.match(r"(.*:\s*)?[Ss]ubmitted batch job\s+(?P<jobid>\d+)", done.stdout)["jobid"]
    assert done.stderr == ""
    spec = cluster.api("GET", f"/jobs/{job}")["spec"]
    qos, ignored, mail = spec["annotations"]["slurm.notices"].splitlines()
    assert qos.endswith(": --qos")
    assert ignored.endswith(": --get-user-env") and "no mail server" in mail

    def fields(job):
        form = "^^^".join(f"%{letter}" for letter in "itrBuDCRPlMSjV")
        line = f"squeue --noheader -o '{form}' --jobs={job},{job}"
        return here.out(line, env={"SLURM_TIME_FORMAT": "standard"}).strip().split("^^^")

    *held, submitted = fields(job)
    assert held[:7] == [job, "PD", "JobHeldUser", "n/a", cluster.user, "1", "2"]
    assert held[7:] == ["(JobHeldUser)", "default", "1-00:30:00", "0:00", "N/A", "aiida-1"]
    here.out(f"scontrol release {job}")
    here.wait(job, "R")
    running = fields(job)
    assert running[3] == running[7] == "worker-1"
    start, submit = (datetime.strptime(at, "%Y-%m-%dT%H:%M:%S") for at in (running[11], submitted))
    assert start >= submit
    (here.path / "continue").touch()
    here.wait(job, "CD")
    assert fields(999999) == [""]
    names = ",".join(here.out("sacct --helpformat").split()) + ","
    rows = here.out(f"sacct --format={names} --parsable --jobs={job}").splitlines()
    whole, step = (dict(zip(rows[0].split("|"), row.split("|"), strict=True)) for row in rows[1:])
    assert (whole["State"], whole["ReqMem"], whole["AllocCPUS"]) == ("COMPLETED", "100M", "2")
    assert re.fullmatch(r"\d+K", step["MaxRSS"])


def test_psij_and_pysqa(here, cluster):
    header = ["--nodes=1", "--ntasks=1", "--time=0:10:0", '--partition="default"', "--mem=65536K"]
    here.script("psij.job", [*header, "-e /dev/null", "-o /dev/null", "--export=ALL"], "exit 1")
    first = here.out("sbatch psij.job").strip().split()[-1]
    here.wait(first, "F")
    rows = here.out("squeue -O JobArrayID,StateCompact,Reason -t all --me").splitlines()[1:]
    assert [first, "F", "NonZeroExitCode"] in [row.split() for row in rows]
    assert first in here.out("squeue --me -o %i -h -r -t all").split()
    here.out(f"scancel -Q {first} 999999")

    header = ["--output=time.out", "--job-name=a_name_of_many_letters", f"--chdir={here.path}"]
    here.script("run_queue.sh", [*header, "--get-user-env=L", "--mem=1G", "--hold"], "true")
    # pysqa reads the ID from the last line of both streams.
    merged = here.out(f"sh -c 'sbatch --parsable --dependency=afterany:{first} run_queue.sh 2>&1'")
    second = int(merged.splitlines()[-1].split()[-1])
    row = here.out("squeue --format '%A|%u|%t|%.15j|%Z' --noheader")
    assert row == f"{second}|{cluster.user}|PD|a_name_of_many_|{here.path}\n"


def test_tasks_of_an_array(here, cluster):
    body = f"echo $1 $SLURM_JOB_ID; [ $SLURM_ARRAY_TASK_ID = 0 ] && exit 7; {UNTIL_CONTINUE}"
    here.script("tasks.sh", ["-a 0-5%1", "-J ignored", "--comment=rule_a"], body)
    job = here.submit("-J tasks tasks.sh --first", env={"SBATCH_JOB_NAME": "overridden"})
    here.wait(f"{job}_1", "R")
    number = int(job) * 10**10
    assert here.read(f"slurm-{job}_0.out") == f"--first {number}\n"
    assert here.out("squeue -h -n tasks -o '%i %A %K %t %R %k'").splitlines() == [
        f"{job}_1 {number + 1} 1 R worker-1 rule_a",
        f"{job}_[2-5%1] {job} 2-5%1 PD (JobArrayTaskLimit) rule_a",
    ]
    assert here.out("squeue -h -t R -o %i") == f"{job}_1\n"
    assert here.out("squeue -h -n task") == ""
    here.out(f"scancel {job}_[2-3] {number + 4}")
    assert here.out(f"squeue -h -r -o %K -j {job}").split() == ["1", "5"]
    here.out("scancel --state=PENDING --name tasks")
    (here.path / "continue").touch()
    here.wait(f"{job}_1", "CD")
    rows = here.out(
        f"sacct -XnP -o JobID,State,ExitCode,NodeList -j {job}_0,{number + 1} -j {job}_5"
    )
    assert rows.splitlines() == [
        f"{job}_0|FAILED|7:0|worker-1",
        f"{job}_1|COMPLETED|0:0|worker-1",
        f"{job}_5|CANCELLED|0:0|None assigned",
    ]
    assert here.out("sacct -XnP -o JobID -s F --name tasks") == f"{job}_0\n"
    assert here.out(f"sacct -n -j {job} -S 2001-01-01 -E 2001-01-02") == ""
    shown = here.out(f"scontrol show job -o {job}_0")
    assert f"JobId={number} ArrayJobId={job} ArrayTaskId=0 " in shown and " ExitCode=7:0 " in shown
    assert shown.endswith(f" StdOut={here.path}/slurm-{job}_0.out\n")


def test_requests_do_not_grow_with_the_jobs(here, cluster):
    held = {"image": cluster.image, "argv": ["true"], "hold": True}
    jobs = [held] * 400 + [{**held, "name": "wide", "array": "0-999999"}]
    first = cluster.api("POST", "/jobs:batch", {"jobs": jobs})["first"]

    def count(line):
        done = here.run(f"goctl --verbose slurm {line}")
        return len(done.stdout.splitlines()), done.stderr.count("> GET")

    ids = ",".join(str(first + offset) for offset in range(401))
    assert count(f"sacct -n -j {ids}") == (401, 3)
    assert count("squeue -h -t PD") == (401, 3)
    assert count("squeue -h -n wide") == (1, 3)
    for query in (f"ids={ids}", "ids=1&limit=1", "ids=x"):
        with pytest.raises(AssertionError, match="422"):
            cluster.api("GET", f"/jobs?{query}")


def test_environment_is_copied_but_only_its_owner_sees_it(here, cluster):
    env = {"API_KEY": "hidden", "BASH_FUNC_module%%": "() { :; }", "GO_JOB_ID": "0"}
    script = '#!/bin/sh\necho "$API_KEY,$A,$GOCTL_TOKEN,$HOME,$SLURM_SUBMIT_DIR"\n'
    job = here.submit("-W --export=ALL,A=b -o env", env=env, input=script)
    assert here.read("env") == f"hidden,b,,{cluster.shared},{here.path}\n"
    here.submit("-W --export=NONE -o env --open-mode=append", env=env, input=script)
    assert here.read("env").splitlines()[1] == f",,,{cluster.shared},{here.path}"
    assert cluster.api("GET", f"/jobs/{job}")["spec"]["env"]["API_KEY"] == "hidden"
    assert "hidden" not in str(cluster.api("GET", f"/jobs/{job}", admin=True))
    summary = cluster.api("GET", f"/jobs/{job}/files/content?path=summary.json", admin=True)
    assert "hidden" not in str(summary)
    others = cluster.api("POST", "/jobs", {"image": "a", "hold": True}, admin=True)["id"]
    assert here.out(f"sacct -nXP -o JobID -j {job},{others}") == f"{job}\n"
    assert "Invalid job id" in here.error(f"scancel {others}")
    cluster.goctl("cancel", others)


def test_what_would_change_a_result_is_refused(here, cluster):
    for options, message in [
        ("-N 2 -a 1-2", "--array on several nodes"),
        ("-D /etc", f"{cluster.shared}"),
        ("-o /tmp/out", "/tmp/out is in no volume"),
        ("-a 0-1 -o %3a", "padding"),
        ("-N 2 -w worker-1", "only some of the nodes"),
        (f"--container-mounts={cluster.shared}:/work", "at its own path"),
        ("--container-mounts=shared:ro", "read-only volume"),
        ("--gres=fpga:1", "the resource fpga"),
        ("--deadline=noon", "--deadline is not supported"),
        ("-t 1h", "invalid --time"),
        ("-c 999", "can never start"),
        ("--container-image=none", "has no image"),
    ]:
        assert message in here.error(f"sbatch {options} --wrap true"), options
    assert here.out("squeue -h") == ""


def test_scripts_of_hpc_handbooks(here, cluster):
    login = "#!/bin/bash -l\nsrun echo $OWN\n"
    env = {"BASH_ENV": str(cluster.write(here.path / "own", "OWN=read\n"))}
    here.submit(f"-W -o log --container-image={cluster.python_image}", input=login, env=env)
    assert here.read("log") == "read\n"
    pbs = "#!/bin/sh\n#PBS -t 1-9\ntrue\n"
    assert "--ignore-pbs" in here.error("sbatch", input=pbs)
    done = here.run("sbatch --test-only --ignore-pbs --mail-type=END -o logs/%j", input=pbs)
    assert f"{here.path}/logs, which does not exist" in done.stderr
    line = "sbatch -W --qos=debug --wrap true"
    on_terminal = here.out(f"script --quiet --return --command '{line}' /dev/null")
    assert "--qos" in on_terminal


def test_empty_variable_cancels_nothing(here):
    job = here.submit("-H --wrap true")
    assert "invalid --jobs" in here.error("scancel --me ''")
    assert "--name requires a value" in here.error("scancel --me -n ''")
    assert here.out(f"squeue -h -o %t -j {job}") == "PD\n"
    here.out(f"scancel {job}")


def test_srun_streams_and_returns_the_exit_code(here):
    done = here.run("srun -Q -n 2 -l sh -c 'echo of $SLURM_NTASKS in $PWD; exit 3'", check=False)
    assert done.returncode == 3 and "srun: error: job" in done.stderr
    assert sorted(done.stdout.splitlines()) == [f"{rank}: of 2 in {here.path}" for rank in (0, 1)]
    done = here.run("srun --pty sh -c 'test -t 0 && exit 5'", check=False)
    assert done.returncode == 5
    client = here.cluster.start(["srun", "sh", "-c", "echo up; exec sleep 900"], cwd=here.path)
    client.wait_until(lambda: client.stdout == "up\n", "the output")
    job = here.out("squeue -h -t R -o %i").strip()
    client.send_signal(2)
    here.wait(job, "CA")
    assert here.out(f"sacct -nXP -o State -j {job}") == f"CANCELLED by {here.cluster.uid}\n"


def test_scancel_signals_and_scontrol_changes_a_job(here):
    body = "trap 'echo caught' USR1; trap exit TERM; echo ready; while :; do sleep 0.1; done"
    here.script("trap.sh", ["-o log", "-t 10", "--open-mode=append"], body)
    job = here.submit("trap.sh")
    here.wait(job, "R")
    wait_until(lambda: (here.path / "log").exists() and here.read("log") == "ready\n")
    wait_until(lambda: here.run(f"scancel -b --signal USR1 {job}", check=False).returncode == 0)
    wait_until(lambda: here.read("log") == "ready\ncaught\n")
    here.out(f"scontrol update JobId={job} TimeLimit=20")
    assert here.out(f"squeue -h -o '%l %t' -j {job}") == "20:00 R\n"
    for verb, state in (("suspend", "S"), ("resume", "R")):
        here.out(f"scontrol {verb} {job}")
        here.wait(job, state)
    here.out(f"scontrol requeue {job}")
    wait_until(lambda: here.read("log").count("ready") == 2)


def test_partitions_nodes_and_accounts(here, cluster):
    wait_until(lambda: here.out("sinfo -h -o %t") == "idle\n")
    assert here.out("sinfo").splitlines() == [
        "PARTITION AVAIL  TIMELIMIT  NODES  STATE NODELIST",
        "default*     up   infinite      1   idle worker-1",
    ]
    toil = here.out("sinfo -a -o '%P %G %l %p %c %m'").splitlines()[1]
    assert toil == "default* (null) infinite 50 16 65536"
    assert re.search(r"MinJobAge\s*= 300 sec", here.out("scontrol show config"))
    assert " Default=YES " in here.out("scontrol -o show partition default")
    assert " CPUTot=16 " in here.out("scontrol -o show node worker-[1-2]")
    assert here.out("scontrol show hostnames n[08-10]") == "n08\nn09\nn10\n"
    for line in (
        f"sacctmgr -n -s list user {cluster.user} format=account%256",
        "sshare -U --format Account%256 --noheader",
    ):
        assert here.out(line).split() == ["default"]
    assert re.match(r"slurm \d+\.\d+\.\d+", here.out("sinfo --version"))
