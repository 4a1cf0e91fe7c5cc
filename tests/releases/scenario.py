"""Fills a cluster with made-up data, and reads what its users see.

The data of alice must stay as it is. The jobs of bob run across and after an upgrade.
"""

import json
import re
import shlex

from nodes import PASSWORD
from release import assert_none, differences
from support.processes import wait_until

SECRET = "made-up password of a database"
KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAILM+rvN+ot98qgEN796jTiQfZfG1KaT0PtFDJ/XFSqtI laptop"
SMALL = ["--cpu", "0.5", "--mem", "64M"]
SETTINGS = """
admin policy set --history-segment-size 2K --license matlab:2 --user-core-hours 5000
admin project set lab --description 'wet lab' --cpu 64 --shares 3
project members add lab alice --manager
admin queue set short --max-time 1h --default-time 10m --max-mem 8G --max-running-per-user 8
admin quota set alice --running-jobs 20 --disk 1G
admin volume set data --path {root}/data --mount /mnt --rw
admin node label process1 rack=r1 ssd
admin reservation create course --selector rack=r1 --start +30d --duration 4h --projects lab
admin notifications set --smtp-host 127.0.0.1 --mail-from jobs@example.org
admin ca set --lifetime 300d
admin join-token create --role worker
"""
# With the exit code of `goctl wait`.
JOBS = {
    r"""--name Größe --tag a --notify end --wrap 'printf "ä\377\r\n"; echo e >&2; sleep 2'""": 0,
    "--project lab --queue short -L matlab -C ssd -e A=b --wrap 'exit 3'": 3,
    """--array 1-6%2 --wrap 'echo $GO_TASK_ID; echo "{\\"n\\": $GO_TASK_ID}" >$GO_RESULT'""": 0,
    "--retry 2:exit=75 --retry-delay 1s --wrap '[ $GO_ATTEMPT = 2 ] || exit 75'": 0,
    "--input data/in --output out:data/out --wrap 'tee out <in; echo fine >$GO_SUMMARY'": 0,
    "--time 1s --grace 1s -- sleep 60": 124,
}
VIEWS = {
    "admin": "/policy /users /volumes /reservations /identity-providers /licenses /projects/lab "
    "/queues/short",
    "alice": "/whoami /tokens /keys /secrets /templates /templates/hello /users/alice/quota "
    "/usage /usage?by=project /usage?by=state",
}
# The period of a report and the priority of a job depend on the time of the request. Each sign-on
# updates its account.
VOLATILE = {"since", "until", "factors", "points", "synced_at"}


def fill(site):
    (site.root / "data").mkdir()
    (site.root / "data").chmod(0o777)
    (site.root / "data/in").write_text("ACGT\n")
    for uid, user in enumerate(("alice", "bob"), 23456):
        account = {"uid": uid, "gid": uid, "mail": f"{user}@example.org"}
        site.api("admin", "PUT", f"/users/{user}", account)
        site.api("admin", "PUT", f"/users/{user}/password", {"password": PASSWORD})
        site.login(user)
        site.goctl(user, "secret", "set", "db", input=SECRET)
    times = {
        f"{event}_at": f"2026-12-01T0{hour}:00:00Z"
        for hour, event in enumerate(("submitted", "started", "finished"))
    }
    imported = {"id": 5, "owner": "alice", "spec": {"argv": ["true"]}, "state": "succeeded"}
    site.api("admin", "POST", "/jobs:import", {"last_id": 9, "jobs": [imported | times]})
    for line in SETTINGS.format(root=site.root).strip().splitlines():
        site.goctl("admin", *shlex.split(line))
    (site.root / "pam.toml").write_text('[identity_provider]\nkind = "pam"\n')
    site.goctl("admin", "admin", "identity-provider", "set", "campus", "--file", "pam.toml")
    site.goctl("alice", "key", "add", "-", input=KEY)
    site.goctl("alice", "template", "set", "hello", *SMALL, "--", "echo", "hello")
    site.tokens["alice"] = site.goctl("alice", "token", "create", "--label", "ci", "--ttl", "5d")
    ids = [submit(site, "alice", *shlex.split(line)) for line in JOBS]
    for job, code in zip(ids, JOBS.values(), strict=True):
        site.goctl("alice", "wait", job, code=code)
    site.goctl("alice", "cancel", submit(site, "alice", "--hold", "--", "true"))
    submit(site, "alice", "--hold", "--array", "1-6", "-d", f"aftercorr:{ids[2]}", "--", "true")
    parent = submit(site, "bob", "--wait", "--", "true")
    submit(site, "bob", "-d", f"after:{parent}+1000", "--", "true")


def submit(site, user, *args):
    return site.goctl(user, "submit", "-q", *SMALL, *args)


def start_long_job(site, *args):
    """Starts a job of bob that runs until the file `end` is in its directory, or that is gone."""
    script = "echo before; while [ -e cmd.sh -a ! -e end ]; do sleep 0.2; done; echo after; exit 7"
    job = submit(site, "bob", "--time", "30m", *args, "--wrap", script)
    log = (site.heads[0], "bob", "GET", f"/jobs/{job}/logs")
    wait_until(lambda: site.request(*log) == (200, "before\n"), "the job runs")
    return job


def check_long_job(site, job):
    site.goctl("bob", "wait", job, code=7)
    assert site.api("bob", "GET", f"/jobs/{job}/logs") == "before\nafter\n"
    assert len(site.api("bob", "GET", f"/jobs/{job}")["attempts"]) == 1


def view(site):
    """What users see, without what depends on the time or the place of the test."""
    seen = {}

    def get(user, path):
        seen[path] = site.api(user, "GET", path)
        return seen[path]

    for user, paths in VIEWS.items():
        for path in paths.split():
            get(user, path)
    for listed in site.api("alice", "GET", "/jobs?include_finished=true&limit=1000")["items"]:
        id = listed["id"]
        job = get("alice", f"/jobs/{id}")
        seen[f"goctl show {id}"] = json.loads(site.goctl("alice", "show", id, "-o", "json"))
        if job["state"] in ("held", "cancelled") or id < 10:
            continue
        for task in [f"{id}_{index}" for index in range(1, 7)] if "array" in job else [id]:
            for part in ("", "/logs", "/logs?stream=stderr", "/usage/series", "/files?path=work"):
                get("alice", f"/jobs/{task}{part}")
    # Measured again by the node, in blocks of its file system.
    del seen["/users/alice/quota"]["used"]["disk_bytes"]
    # Nodes look for the directories again. workstation.py has volumes that they still find.
    for volume in seen["/volumes"]["items"]:
        for key in ("nodes", "node_count", "missing", "shared", "disk"):
            volume.pop(key, None)
    events = site.api("admin", "GET", "/audit?limit=1000")["items"]
    seen["audit"] = {f"{event['index']} {event['request']}": event for event in events}
    seen["labels"] = site.api("admin", "GET", "/nodes/process1")["labels"]["rack"]
    text = without_root(json.dumps(seen))
    return json.loads(text, object_hook=lambda it: {key: it[key] for key in it.keys() - VOLATILE})


def without_root(text):
    return re.sub(r"/tmp/godocker-release-\w+", "ROOT", text)


def use(site):
    """Uses a stored password, secret and idempotency key. Returns what must not change."""
    site.login("bob")
    run = ["run", "-q", *SMALL, "--secret", "db", "--wrap", "cat /run/secrets/db; echo; env"]
    secret, *variables = site.goctl("bob", *run).splitlines()
    assert secret == SECRET
    return {
        "variables": {line.split("=")[0]: True for line in variables},
        "repeated submission": submit(
            site, "bob", "--idempotency-key", "k", "--hold", "--", "true"
        ),
    }


def observe(site):
    return use(site) | view(site)


def check(site, expected):
    compare(site, expected, observe(site))


def compare(site, expected, seen, whoami="/whoami"):
    # The version rises once all nodes are upgraded.
    if old := expected[whoami].get("cluster_version"):
        assert old <= seen[whoami]["cluster_version"] <= site.cluster_version()
        seen[whoami]["cluster_version"] = old
    assert_none(differences(with_whole_specs(expected), with_whole_specs(seen)))


def with_whole_specs(value):
    """Before 0.5.0, the request of a job or template was beside a `spec` that lacked fields."""
    if isinstance(value, list):
        return [with_whole_specs(item) for item in value]
    if not isinstance(value, dict):
        return value
    if "spec" in value and value.get("request"):
        value = {**value, "spec": value["request"]}
        del value["request"]
    fields = {key: with_whole_specs(item) for key, item in value.items()}
    if fields.get("annotations", {}).pop("godocker/incomplete", None) and not fields["annotations"]:
        del fields["annotations"]
    return fields


def check_job_api(site, old_version):
    """Awaits the newest cluster version. Jobs then reach as much as in the old release."""
    wait_until(lambda: site.cluster_version() >= 5, "the cluster version is raised")
    policy = json.loads(site.goctl("admin", "admin", "policy", "show", "-o", "json"))
    advice = [line["check"] for line in site.api("admin", "GET", "/health").get("advice", [])]
    reach = "goctl template ls >/dev/null 2>&1 && echo full || echo confined"
    seen = site.goctl("bob", "run", "-q", "--cpu", "0.5", "--mem", "256M", "--wrap", reach)
    expected = ("confined", "confined", 0) if old_version == 1 else ("full", "full", 1)
    assert (policy["jobs"]["job_api"], seen, advice.count("job_api")) == expected


def check_default_memory(site):
    """Uses the first setting that needs cluster version 2."""
    site.goctl("admin", *"admin queue set wide --max-time 1h --default-mem-per-cpu 100M".split())
    job = site.goctl("bob", "submit", "-q", "--wait", "--queue", "wide", "--cpu", 3, "--", "true")
    assert site.api("bob", "GET", f"/jobs/{job}")["memory_bytes"] == 300 << 20


def join_new_head(site, name):
    """A new head gets the state, and the history with its checksums."""
    site.join(name)
    site.heads = [name]
