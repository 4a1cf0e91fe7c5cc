"""Like scenario.py, for the kinds of data of cluster version 3. They belong to dave."""

import json
import shlex
import shutil
import tempfile
from pathlib import Path

import bucket
import scenario
import scenario_2
import stored_image
import workstation
from nodes import PASSWORD
from support.processes import wait_until

# With his sheet and script, and later with downloaded results and their receipt.
FOLDER = "laptop"
FILES = {
    "qc.sh": 'mkdir out; echo "$sample $reads" >out/count; [ $reads != 0 ]\n',
    "samples.csv": "sample,reads\nliver,10\nlung,0\n",
    **{f"inputs/{name}": f"{name}\n" for name in ("edited", "removed", "same", "old/moved")},
}
SETTINGS = """
admin policy set --keep-quota 3G --max-token-lifetime 400d --isolate-app-cookies yes
admin project set imaging
project members add imaging dave
project members add imaging bob
"""
EDIT_INPUTS = "cd inputs; echo more >>edited; rm removed; mv old new"
WRITE_REPORT = "mkdir -p out/empty; echo 42 >out/größe; ln -s größe out/link; echo log; echo e >&2"
PRINTING_TASKS = 100
COUNTS = {"0_liver/count": "liver 10\n", "1_lung/count": "lung 20\n"}
REPORT = {"größe": "42\n", "link": "42\n"}
# The files at a path of each job. They are written here, so that a wrong recording fails.
DOWNLOADS = {
    ("dave", "qc", "out"): COUNTS,
    ("bob", "qc", "out"): COUNTS,
    ("dave", "on heads", "out"): REPORT,
    ("dave", "in bucket", "out"): REPORT,
    ("dave", "layer", "inputs"): {
        "edited": "edited\nmore\n",
        "same": "same\n",
        "new/moved": "old/moved\n",
    },
}
VIEWS = {"dave": "/whoami /kept /shares /stored-images", "bob": "/shares /stored-images"}


def goctl(site, line, code=0):
    return site.goctl("dave", *shlex.split(line), code=code, cwd=site.root / FOLDER)


def submit(site, line):
    return goctl(site, f"submit -q {scenario_2.SMALL} {line}")


def fill(site):
    """Returns the IDs of the jobs by their purpose. Needs `bucket.serve`."""
    site.api("admin", "PUT", "/users/dave", {"uid": 23459, "gid": 23459})
    site.api("admin", "PUT", "/users/dave/password", {"password": PASSWORD})
    site.login("dave")
    for name, text in FILES.items():
        (site.root / FOLDER / name).parent.mkdir(parents=True, exist_ok=True)
        (site.root / FOLDER / name).write_text(text)
    for line in SETTINGS.strip().splitlines():
        site.goctl("admin", *line.split())
    goctl(site, "project default imaging")

    jobs = run_repaired_study(site)
    jobs["layer"] = submit(site, f"--wait --upload inputs --wrap '{EDIT_INPUTS}'")
    unneeded = submit(site, f"-d afternotok:{jobs['layer']} -- true")
    wait_until(lambda: site.api("dave", "GET", f"/jobs/{unneeded}").get("finished_at"), "its end")
    printing = f"--cpu 7 --mem 64M --time 1m --array 1-{PRINTING_TASKS} -- printenv GO_TASK_ID"
    jobs["printing"] = goctl(site, f"submit -q --wait {printing}")
    jobs["suspended"] = run_suspended_job(site)
    with stored_image.worker(site) as socket:
        stored_image.push(site, socket)
        jobs["image"] = submit(site, f"--wait --keep . {stored_image.RUN}")
    goctl(site, "images share tool imaging")
    workstation.join(site)
    jobs["gpu"] = submit(site, "--wait --gpu-share 4G -- printenv CUDA_VISIBLE_DEVICES")
    workstation.degrade(site)

    jobs["on heads"] = keep_only_copy(site)
    bucket.configure(site)
    for head in site.heads:
        site.stop(head)
        site.start(head)
    jobs["in bucket"] = keep_only_copy(site)
    assert {key.split("/")[1] for key in bucket.object_names()} == {jobs["in bucket"]}
    return jobs


def run_repaired_study(site):
    qc = submit(site, "--keep out --upload inputs --each-row samples.csv qc.sh")
    merge = f"--results-of {qc}:out --wrap 'cat out/*/count'"
    goctl(site, f"wait {submit(site, merge)}", code=125)
    (site.root / FOLDER / "samples.csv").write_text("sample,reads\nliver,10\nlung,20\n")
    goctl(site, f"rerun --failed {qc} --each-row samples.csv --with-consumers --wait")
    submit(site, f"--wait --each-row samples.csv --results-of {qc}_{{task}}:out -- cat out/count")
    goctl(site, f"keep {qc} out")
    goctl(site, f"share {qc} bob")
    goctl(site, f"files get {qc} work/out")
    return {"qc": qc, "waiting consumer": submit(site, f"--hold --full-api {merge}")}


def run_suspended_job(site):
    job = submit(site, "-- sleep 600")

    def wait_for(state):
        wait_until(lambda: site.api("dave", "GET", f"/jobs/{job}")["state"] == state, state)

    wait_for("running")
    for verb, state in ("suspend", "suspended"), ("resume", "running"), ("cancel", "cancelled"):
        site.goctl("admin", verb, job)
        wait_for(state)
    return job


def keep_only_copy(site):
    """Keeps a job, and removes its results from the node."""
    job = submit(site, f"--wait --keep out --wrap '{WRITE_REPORT}'")
    [results] = site.root.glob(f"process*/attempts/{job}-0-1/work/out")
    shutil.rmtree(results)
    return job


def files_in(folder):
    paths = [path for path in folder.rglob("[!.]*") if path.is_file()]
    return {str(path.relative_to(folder)): path.read_text() for path in paths}


def check_results(site, jobs):
    for (user, job, path), expected in DOWNLOADS.items():
        with tempfile.TemporaryDirectory(dir=site.root) as folder:
            site.goctl(user, "files", "get", jobs[job], f"work/{path}", cwd=folder)
            assert files_in(Path(folder, path)) == expected, (user, job)
    printed = goctl(site, f"logs -q {jobs['printing']}").split()
    assert printed == [str(task) for task in range(1, PRINTING_TASKS + 1)]
    assert site.request(site.heads[0], "alice", "GET", f"/jobs/{jobs['qc']}")[0] == 404


def observe(site, jobs):
    check_results(site, jobs)
    seen = {"workstation": workstation.view(site)}

    def get(user, path):
        seen[f"{user} {path}"] = site.api(user, "GET", path)
        return seen[f"{user} {path}"]

    for user, paths in VIEWS.items():
        for path in paths.split():
            get(user, path)
    get("bob", f"/jobs/{jobs['qc']}")
    get("dave", f"/jobs/{jobs['image']}/image")
    for listed in site.api("dave", "GET", "/jobs?include_finished=true&limit=1000")["items"]:
        id = listed["id"]
        get("dave", f"/jobs/{id}")
        for task in get("dave", f"/jobs/{id}/tasks?limit=2")["items"]:
            name = f"{id}_{task['task']}" if "task" in task else id
            if task["state"] == "succeeded":
                get("dave", f"/jobs/{name}/logs")
    for file in COUNTS:
        seen[f"origin of {file}"] = json.loads(goctl(site, f"origin -o json out/{file}"))

    def without_volatile(fields):
        return {key: fields[key] for key in fields.keys() - scenario_2.VOLATILE}

    return json.loads(scenario.without_root(json.dumps(seen)), object_hook=without_volatile)


def check(site, jobs, expected):
    scenario.compare(site, expected, observe(site, jobs), "dave /whoami")


def continue_work(site, jobs):
    """Uses a stored repair, receipt, image and mount. This changes what `check` compares."""
    consumer = jobs["waiting consumer"]
    site.goctl("admin", "release", consumer)
    goctl(site, f"wait {consumer}")
    assert goctl(site, f"logs {consumer}") == "liver 10\nlung 20"

    folder = site.root / FOLDER
    (folder / "samples.csv").write_text("sample,reads\nliver,11\nlung,20\n")
    goctl(site, f"rerun {jobs['qc']} --each-row samples.csv --download out")
    assert files_in(folder / "out") == COUNTS | {"0_liver/count": "liver 11\n"}
    # Only the receipt says which job the replaced file came from.
    moved = folder / f".goctl-results/job-{jobs['qc']}/out/0_liver/count"
    assert moved.read_text() == "liver 10\n"

    workstation.check_remembered_mount(site)
    with stored_image.worker(site):
        run = ["run", "-q", *scenario.SMALL, *stored_image.RUN.split()]
        assert site.goctl("bob", *run) == stored_image.OUTPUT
