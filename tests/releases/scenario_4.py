"""Like scenario.py, for the kinds of data of cluster version 4. They belong to erin."""

import json
import shlex
import subprocess
import tempfile
from pathlib import Path

import scenario
import scenario_2
from link import linked
from nodes import PASSWORD
from scenario_3 import files_in
from support.processes import wait_until

# The only node with the volume `nas`. It is drained, except for the jobs of erin.
NODE = "process4"
# Her own files, and those of the volume.
FOLDERS = ("desk", "nas")
MIB = 1 << 20
LARGE = "ACGT" * (3 * MIB // 4)
ANALYSIS = """
form:
  title: Count
  samples:
    reads: {type: file, pattern: "*.fq"}
  fields:
    NOTE: {default: plain}
  report: report/all.txt
jobs:
- {name: count, script: count.sh, each_sample: true}
- {name: report, script: report.sh, results_of: ["count:out"]}
"""
FILES = {
    "step.sh": 'mkdir out; echo "$sample $n $Q" >out/n; [ $n != 0 ]\n',
    "samples.csv": "sample,n\nliver,1\nlung,0\nskin,3\n",
    "code/count.yaml": ANALYSIS,
    "code/count.sh": 'mkdir out; echo $sample $(cat "$reads") $NOTE >out/line\n',
    "code/report.sh": "mkdir report; cat out/*/line >report/all.txt\n",
    "heart.fq": "AC\n",
    "kidney.fq": "GT\n",
    "large": LARGE,
}
# Each attempt adds a line to its checkpoint. Only a third one succeeds.
TRAIN = "echo $GO_CHECKPOINT_STATE >>state; mkdir out; cp state out; [ $(wc -l <state) = 3 ]"
SURVIVE_KILL = "head -c 200m /dev/zero | sort | wc -c"
CORRECTED = {"0_lung/n": "lung 2 5\n", "1_liver/n": "liver 1 \n", "2_brain/n": "brain 4 \n"}
# The files at a path of each job. They are written here, so that a wrong recording fails.
DOWNLOADS = {
    ("correction", "out"): CORRECTED,
    ("on volume", "out"): {"0_liver/n": "liver 1 \n", "1_lung/n": "lung 2 \n"},
    ("report", "report"): {"all.txt": "heart AC plain\nkidney GG plain\n"},
}
PURGE = "admin policy set --history-segment-size 1K --history-max-size 8K"


def configure(site):
    """Gives the volume the same path in every run. Applies to the next start of its node."""
    script = 'mount -t tmpfs -o mode=755 none /srv; mkdir /srv/nas; mount --bind "$0" /srv/nas'
    launcher = ["unshare", "--mount", "sh", "-ec", f'{script}; exec "$@"', site.root / "nas"]
    site.launchers[NODE] = launcher


def goctl(site, line, code=0):
    return site.goctl("erin", *shlex.split(line), code=code, cwd=site.root / "desk")


def submit(site, line):
    return goctl(site, f"submit -q {scenario_2.SMALL} {line}")


def write(site, name, text):
    (site.root / "desk" / name).parent.mkdir(parents=True, exist_ok=True)
    (site.root / "desk" / name).write_text(text)


def add_erin(site):
    site.api("admin", "PUT", "/users/erin", {"uid": 23460, "gid": 23460})
    site.api("admin", "PUT", "/users/erin/password", {"password": PASSWORD})
    site.login("erin")
    for name, text in FILES.items():
        write(site, name, text)


def fill(site):
    """Returns the IDs of the jobs by their purpose."""
    add_erin(site)
    (site.root / "nas").mkdir()
    (site.root / "nas").chmod(0o777)
    configure(site)
    site.join(NODE)
    site.goctl("admin", *"admin volume set nas --path /srv/nas --mount /mnt --rw".split())
    wait_until(lambda: site.api("admin", "GET", "/volumes/nas").get("nodes"), "the volume is seen")

    jobs = run_corrected_study(site) | run_analysis(site)
    write(site, "two.csv", "sample,n\nliver,1\nlung,2\n")
    on_volume = "--keep out --keep-on nas/study"
    jobs["on volume"] = submit(site, f"--wait --each-row two.csv {on_volume} step.sh")
    for name, options in ("checkpoint", ""), ("checkpoint on volume", on_volume):
        retried = f"--checkpoint state --retry 1:exit --retry-delay 1s {options}"
        jobs[name] = submit(site, f"{retried} --wrap '{TRAIN}'")
        goctl(site, f"wait {jobs[name]}", code=1)
    jobs["survivor"] = goctl(site, f"submit -q --hold --mem 32M --wrap '{SURVIVE_KILL}'")
    goctl(site, f"results --title {jobs['on volume']} 'Größe, second batch'")

    goctl(site, "cp large nas:complete")
    interrupt(site, "cp large nas:uploaded", site.root / "nas")
    interrupt(site, "cp nas:complete downloaded", site.root / "desk")
    site.goctl("admin", "admin", "node", "drain", NODE)
    return jobs


def run_corrected_study(site):
    """The repair has another request, so the correction has a part."""
    first = submit(site, "--each-row samples.csv step.sh")
    goctl(site, f"wait {first}", code=1)
    goctl(site, f"rerun {first}_1 -e Q=5 --wait", code=1)
    merge = f"--allow-missing-results --results-of {first}:out --wrap 'cat out/*/n'"
    submit(site, f"--wait {merge}")
    write(site, "samples.csv", "sample,n\nlung,2\nliver,1\nbrain,4\n")
    corrected = f"rerun -q --changed {first} --each-row samples.csv --with-consumers --wait"
    correction = goctl(site, corrected).split()[0]
    goctl(site, f"keep {correction} out")
    goctl(site, f"files get {correction} work/out")
    return {"first": first, "correction": correction}


def run_analysis(site):
    offer = f"template set count --batch code/count.yaml {scenario_2.SMALL}"
    site.api("admin", "PUT", "/projects/organs", {"members": ["erin", "bob"]})
    goctl(site, f"{offer} --share organs")
    run = goctl(site, "analysis run count -q --wait --title Organs heart.fq kidney.fq")
    write(site, "kidney.fq", "GG\n")
    goctl(site, f"analysis correct {run} --wait kidney.fq")
    return {"run": run, "report": report_of(site, run)}


def report_of(site, run):
    return site.api("erin", "GET", f"/runs/{run}")["report"]["job"]


def interrupt(site, line, folder):
    """Kills a transfer once its partial file in the folder has two of three MiB."""

    def is_partial():
        return any(path.stat().st_size >= 2 * MIB for path in folder.glob("*part"))

    with linked(site, limit=2.6 * MIB):
        argv = [site.programs / "goctl", *line.split()]
        with subprocess.Popen(argv, cwd=site.root / "desk", env=site.goctl_env("erin")) as client:
            try:
                wait_until(is_partial, "a partial file")
            finally:
                client.kill()


def download(site, job, path):
    with tempfile.TemporaryDirectory(dir=site.root) as folder:
        site.goctl("erin", "files", "get", job, f"work/{path}", cwd=folder)
        return files_in(Path(folder, path))


def observe(site, jobs):
    for (job, path), expected in DOWNLOADS.items():
        assert download(site, jobs[job], path) == expected, job
    seen = {}

    def get(user, path):
        seen[f"{user} {path}"] = site.api(user, "GET", path)
        return seen[f"{user} {path}"]

    for path in "/whoami", "/kept", f"/runs/{jobs['run']}":
        get("erin", path)
    get("bob", "/analyses")
    for listed in site.api("erin", "GET", "/jobs?include_finished=true&limit=1000")["items"]:
        get("erin", f"/jobs/{listed['id']}")
        get("erin", f"/jobs/{listed['id']}/tasks")
    results = json.loads(goctl(site, "results -o json"))
    titles = {result["title"] for result in results}
    assert titles >= {"Größe, second batch", "Organs"}, results
    seen["origin"] = json.loads(goctl(site, "origin -o json out/1_liver/n"))

    def without_volatile(fields):
        return {key: fields[key] for key in fields.keys() - scenario_2.VOLATILE}

    return json.loads(scenario.without_root(json.dumps(seen)), object_hook=without_volatile)


def check(site, jobs, expected):
    scenario.compare(site, expected, observe(site, jobs), "erin /whoami")


def drop_checkpoints(jobs, expected):
    """No backup has the checkpoints that are stored on the heads."""
    listed = expected[f"erin /jobs/{jobs['checkpoint']}"]["lineage"]["checkpoints"]
    listed |= {"items": [], "size_bytes": 0, "tasks": 0}
    # They have taken one block of the quota.
    expected["erin /kept"]["usage_bytes"] -= 4096


def continue_work(site, jobs, is_restored=False):
    """Uses what is stored. This changes what `check` compares."""
    site.goctl("admin", "admin", "node", "undrain", NODE)
    for line, copy in (
        ("cp large nas:uploaded", site.root / "nas/uploaded"),
        ("cp nas:complete downloaded", site.root / "desk/downloaded"),
    ):
        with linked(site) as link:
            goctl(site, line)
        assert (copy.read_text() == LARGE, link.bytes < 2 * MIB) == (True, True), line

    consumer = f"--results-of {jobs['on volume']}:out --wrap 'cat out/*/n'"
    assert goctl(site, f"run -q {scenario_2.SMALL} {consumer}") == "liver 1 \nlung 2"
    for name in ["checkpoint on volume"] + ["checkpoint"] * (not is_restored):
        resumed = goctl(site, f"rerun -q --resume --wait {jobs[name]}")
        assert download(site, resumed, "out") == {"state": "first\nfailed\nfailed\n"}

    # A job keeps the rules of the version at which it was submitted.
    site.goctl("admin", "release", jobs["survivor"])
    goctl(site, f"wait {jobs['survivor']}")
    assert site.api("erin", "GET", f"/jobs/{jobs['survivor']}")["oom_killed"]

    write(site, "samples.csv", "sample,n\nlung,2\nliver,7\nbrain,4\n")
    changed = f"rerun -q --changed {jobs['correction']} --each-row samples.csv --wait"
    corrected = goctl(site, changed).split()[0]
    assert download(site, corrected, "out") == CORRECTED | {"1_liver/n": "liver 7 \n"}

    write(site, "heart.fq", "AA\n")
    assert "runs 1 of 2 tasks" in goctl(site, f"analysis correct {jobs['run']} --wait heart.fq")
    report = download(site, report_of(site, jobs["run"]), "report")
    assert report == {"all.txt": "heart AA plain\nkidney GG plain\n"}


def fill_purged(site):
    """Needs a cluster of its own. Returns a held job whose purged producer is set aside."""
    add_erin(site)
    site.goctl("admin", *PURGE.split())
    producer = submit(site, "--wait --array 1-2 --wrap 'echo $GO_TASK_ID >out'")
    consumer = submit(site, f"--hold --results-of {producer}:out --wrap 'cat out/*'")
    marker = submit(site, "--wait -- true")
    submit(site, "--wait --array 1-80 -- true")
    request = (site.heads[0], "erin", "GET", f"/jobs/{marker}")
    wait_until(lambda: "purged" in str(site.request(*request)), "a purge", 60)
    return consumer


def check_purged(site, consumer):
    site.goctl("erin", "release", consumer)
    site.goctl("erin", "wait", consumer)
    assert site.goctl("erin", "logs", consumer) == "1\n2"
