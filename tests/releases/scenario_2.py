"""Like scenario.py, for the kinds of data of cluster version 2. They belong to carol."""

import contextlib
import fcntl
import hashlib
import json
import os
import shlex
import shutil
import signal
import threading
from pathlib import Path

import scenario
from package_server import CHANNEL, PackageServer
from sign_on import CLIENT, CLIENT_SECRET, ISSUER
from support.processes import wait_until

MOUNT_POINT = Path("/mnt/environment")
CAROL = {"sub": "c-1", "preferred_username": "carol", "uidNumber": 23458, "gidNumber": 23458}
PROVIDER = f'[identity_provider]\nkind = "oidc"\nissuer = "{ISSUER}"\nclient_id = "{CLIENT}"\n'
SETTINGS = f"""
policy set --url https://127.0.0.1:8401 --app-domain apps.example.org --app-idle-timeout 2h
policy set --build-network host --build-volume tools --conda-channels {CHANNEL} --upload-quota 2G
queue set sized --max-time 2h --default-mem-per-cpu 100M --auto-mem --auto-time
policy set --slurm-qos long=sized
node label process1 resource.fpga=2
app set viewer --title Viewer --web-port 8000 --cpu 0.5 -- python3 -m http.server 8000
identity-provider set sso --file sso.toml --secret-file client-secret
"""
UPLOAD = "--upload study --environment environment.yml"
SIZED = "--name assemble --cpu 0.5 --mem auto:1G --time auto"
SMALL = shlex.join(scenario.SMALL)
FINISHED = [
    f"{SMALL} {UPLOAD} --each-row samples.csv --wrap 'base; echo $GO_ENTRY; cat study/reads'",
    f"{SMALL} --name silent --array 1-6 -- true",
    *[f"{SIZED} -- sleep 0.3"] * 3,
    f"{SMALL} --name parent --wrap 'goctl submit -q --wait {SMALL} --name child -- echo inner'",
]
HELD = [
    f"{SMALL} --nodes 2 --first-node-only --no-api -- true",
    f"{SMALL} --scratch 1M --resource fpga:1 --exclude-nodes process2 --debug -- true",
    f"{SMALL} --web-port 8000 -- true",
]
VIEWS = {
    "admin": "/policy/software /policy/web /apps/viewer /queues/sized /users/carol /login-methods",
    "carol": "/whoami /uploads /templates /templates/study /schedules",
}
# Each use of an upload postpones its expiry.
VOLATILE = scenario.VOLATILE | {"expires_at"}
CHAINED_TASKS = 300


@contextlib.contextmanager
def mount_point():
    """Jobs without an image leave the directory at which they have mounted their environment.

    Removing it would unmount the environments of other tests, so it stays while they run.
    """
    with Path(os.environ["GODOCKER_CACHE"], ".mount-point-users").open("w") as users:
        fcntl.flock(users, fcntl.LOCK_SH)
        existed = MOUNT_POINT.exists()
        try:
            yield
        finally:
            if not existed:
                with contextlib.suppress(OSError):
                    fcntl.flock(users, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    MOUNT_POINT.rmdir()


def submit(site, line, *options):
    return site.goctl("carol", "submit", "-q", *options, *shlex.split(line))


def write_files(site):
    files = {
        "study/reads": "ACGT\n",
        "samples.csv": "sample,depth\nsé1,3\ns2,4\n",
        "environment.yml": "dependencies: [base]\n",
        "sso.toml": PROVIDER,
        "client-secret": CLIENT_SECRET,
    }
    for name, text in files.items():
        (site.root / name).parent.mkdir(exist_ok=True)
        (site.root / name).write_text(text)
    (site.root / "tools").mkdir()
    micromamba = Path(os.environ["GODOCKER_CACHE"], "conda/micromamba/bin/micromamba")
    shutil.copy(micromamba, site.root / "tools")


def submit_uploaded_entries(site):
    """As goctl does for a list of megabytes."""
    content = b"first\0second\0"
    digest = f"sha256:{hashlib.sha256(content).hexdigest()}"
    part = {"digest": digest, "size_bytes": len(content), "entries": 2}
    upload = {"name": "list", "kind": "entries", "parts": [part]}
    site.api("carol", "POST", "/uploads", upload)
    site.api("carol", "PUT", f"/upload-parts/{digest}", content)
    id = site.api("carol", "POST", "/uploads", upload)["id"]
    job = {"argv": ["true"], "array": "0-1", "entries_upload": id, "hold": True}
    site.api("carol", "POST", "/jobs", job)


def fill(site, provider):
    write_files(site)
    tools = site.root / "tools"
    site.goctl("admin", "admin", "volume", "set", "tools", "--path", tools, "--mount", tools)
    for line in SETTINGS.strip().splitlines():
        site.goctl("admin", "admin", *shlex.split(line))
    site.tokens["carol"] = provider.sign_on("sso", **CAROL)
    site.goctl("admin", *"admin quota set carol --gpu-hours 40".split())
    with PackageServer(site.root / "packages") as server:
        server.add_conda("base", "1.0")
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        for line in FINISHED:
            submit(site, line, "--wait")
        server.shutdown()
    for line in HELD:
        submit(site, line, "--hold")
    submit_uploaded_entries(site)
    # Its variables are stored encrypted.
    site.goctl("carol", *"slurm sbatch --hold -D / -o /dev/null --export A=b --wrap true".split())
    command = f"{SMALL} {UPLOAD} --wrap 'base; cat study/reads'"
    site.goctl("carol", "template", "set", "study", *shlex.split(command))
    for name, cron in (("leap", "0 4 29 2 *"), ("often", "* * * * *")):
        times = ["--cron", cron, "--time-zone", "Europe/Paris"]
        site.goctl("carol", "schedule", "set", name, *times, "--template", "study")

    def has_run():
        runs = site.api("carol", "GET", "/schedules/often")["runs"]
        return runs and runs[0].get("state") == "succeeded"

    wait_until(has_run, "the schedule has run")
    site.goctl("carol", "schedule", "pause", "often")


def view(site):
    seen = {}

    def get(user, path):
        seen[path] = site.api(user, "GET", path)
        return seen[path]

    for user, paths in VIEWS.items():
        for path in paths.split():
            get(user, path)
    for upload in seen["/uploads"].pop("items"):
        get("carol", f"/uploads/{upload['id']}")
    for listed in site.api("carol", "GET", "/jobs?include_finished=true&limit=1000")["items"]:
        id = listed["id"]
        if "later" in listed["tags"]:
            continue
        get("carol", f"/jobs/{id}")
        for task in get("carol", f"/jobs/{id}/tasks?limit=6")["items"]:
            name = f"{id}_{task['task']}" if "task" in task else id
            for part in ("/logs", "/files", "/files?path=work") * ("finished_at" in task):
                get("carol", f"/jobs/{name}{part}")
    text = scenario.without_root(json.dumps(seen))
    return json.loads(text, object_hook=lambda it: {key: it[key] for key in it.keys() - VOLATILE})


def use(site, provider):
    """Uses a stored identity, upload, environment and size. Returns what must not change."""
    # The binding decides, not the name.
    site.tokens["renamed"] = provider.sign_on("sso", **CAROL | {"preferred_username": "other"})
    template = site.goctl("carol", "template", "show", "study")
    sized = submit(site, f"{SIZED} -- true", "--hold", "--tag", "later")
    site.goctl("carol", "cancel", sized)
    return {
        "signed on as": site.api("renamed", "GET", "/whoami")["user"]["name"],
        "output": site.goctl("carol", "run", "-q", "--tag", "later", "-f", "-", input=template),
        "size": site.api("carol", "GET", f"/jobs/{sized}")["memory_bytes"],
    }


def observe(site, provider):
    seen = use(site, provider) | view(site)
    assert (seen["signed on as"], seen["output"]) == ("carol", "base 1.0\nACGT")
    assert seen["size"] < 1 << 30
    return seen


def check(site, provider, expected):
    scenario.compare(site, expected, observe(site, provider))
    template = scenario.with_whole_specs(site.api("carol", "GET", "/templates/study"))["spec"]
    file = {"name": "environment.yml", "content": "dependencies: [base]\n"}
    assert site.api("carol", "POST", "/environments", file)["id"] == template["environment"]


def start_chains(site):
    """Starts an array whose tasks are short enough to wait on their node."""
    options = f"--cpu 7 --mem 64M --time 1m --tag later --requeue --array 1-{CHAINED_TASKS}"
    return submit(site, f"{options} -- sleep 0.05")


def freeze_with_chains(site, job, worker):
    """Stops the process of a worker at a moment when tasks of the array wait on it."""

    def has_chains():
        os.kill(site.nodes[worker].pid, signal.SIGSTOP)
        tasks = site.api("carol", "GET", f"/jobs/{job}/tasks?state=pending")["items"]
        why = site.api("carol", "GET", f"/jobs/{job}_{tasks[10]['task']}/why")
        found = "behind other tasks" in json.dumps(why)
        os.kill(site.nodes[worker].pid, signal.SIGSTOP if found else signal.SIGCONT)
        return found

    wait_until(has_chains, "tasks are prefetched", 60)


def check_chains(site, job):
    site.goctl("carol", "wait", job)
    [group] = site.api("carol", "GET", f"/jobs/{job}")["array"]["states"]
    assert (group["state"], group["count"]) == ("succeeded", CHAINED_TASKS)
