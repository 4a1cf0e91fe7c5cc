"""`goctl admin import` of a dump of the original's database."""

import json
import subprocess
from pathlib import Path

import pytest

WRITER = Path(__file__).parent / "original/write_dump.py"
# 14 July 2017, 02:40 UTC.
THEN = 1_500_000_000.0
# Above the IDs of the jobs of other tests.
FIRST = 50_000
# More than one request takes.
BULK = 1_200


def job(number: int, **status) -> dict:
    return {
        "id": number,
        "date": THEN,
        "user": {"id": "olga", "project": "algae"},
        "meta": {"name": f"blast {number}\n", "description": "old", "tags": ["", "nr"]},
        "requirements": {"cpu": 2, "ram": 4, "array": {"values": None}},
        "container": {"image": "centos:7", "meta": {"Node": {"Name": "old-node"}}},
        "command": {"cmd": "#!/bin/bash\nblastp"},
        "status": {"date_running": THEN + 60, "date_over": THEN + 1860, "exitcode": 0, **status},
    }


COLLECTIONS = {
    "users": [
        {"id": "olga", "uid": 24001, "gid": "24001", "sgids": [5000], "type": "local"}
        | {"credentials": {"apikey": "ABCDE12345"}, "usage": {"prio": 80, "quota_cpu": 16}},
        {"id": "from-ldap", "uid": 24002, "gid": 24002},
        {"id": "guest@example.org", "type": "local"},
    ],
    "projects": [{"id": "algae", "prio": 60, "members": ["olga", "gone"], "quota_time": 3600}],
    "jobsover": [
        job(FIRST + 1, exitcode=127),
        job(1),
        job(FIRST + 2, date_over=None),
        job(FIRST + 3, date_running=None, secondary="killed", exitcode=137),
        job(FIRST + 4) | {"container": {"image": "not an image"}},
        job(FIRST + 5) | {"requirements": {"array": {"values": "1:3"}}},
        *[job(FIRST + 10 + number) for number in range(BULK)],
    ],
    "jobs": [job(FIRST + 2_000, date_over=None)],
}


def test_a_dump_is_imported_once(cluster, venv):
    dump = cluster.directory("dump")
    writer = [venv("original") / "bin/python", WRITER, dump]
    subprocess.run(writer, input=json.dumps(COLLECTIONS), text=True, check=True)

    def run_import(name: str, *options: str) -> tuple[dict, str]:
        argv = ["goctl", "admin", "import", dump / name, "-o", "json", *options]
        done = cluster.run(argv, env={"GOCTL_TOKEN": cluster.admin_token}, check=False)
        assert done.returncode == 1 and done.stdout, done.stderr
        return json.loads(done.stdout), done.stderr

    def get(path: str):
        return cluster.api("GET", path, admin=True)

    def submit(**options) -> int:
        request = {"image": cluster.image, "argv": ["true"], **options}
        return cluster.api("POST", "/jobs", request, admin=True)["id"]

    before = submit()
    planned, _ = run_import("json", "--dry-run")
    assert "olga" not in str(get("/users")) and submit() == before + 1
    report, errors = run_import("bson")
    for counts in (planned, report):
        assert counts["users"] == {"added": 1, "existing": 0, "rejected": 2}
        assert counts["jobs"] == {"added": BULK + 3, "existing": 0, "rejected": 2}
        assert (counts["array_parents"], counts["unfinished_jobs"]) == (1, 1)
    for expected in (
        "users.bson, record 2: from-ldap was not a local user",
        "projects.bson, record 1: gone has no account",
        "jobsover.bson, record 3: status.date_over",
        "jobsover.bson, record 5: spec.image",
    ):
        assert expected in errors

    cluster.kill_head()
    with open(dump / "bson/jobsover.bson", "ab") as file:
        file.write(b"\xff\x00\x00\x00cut")
    for name in ("gzip", "json", "bson"):
        repeated, errors = run_import(name)
        assert (repeated["jobs"]["added"], repeated["jobs"]["existing"]) == (0, BULK + 3)
    assert f"record {BULK + 7}: cannot read the file from here on" in errors

    assert (get("/users/olga")["gid"], get("/users/olga")["groups"]) == (24001, [5000])
    assert get("/users/olga/tokens")["items"] == []
    assert get("/policy")["scheduler"]["user_priorities"]["olga"] == 80
    quota = get("/users/olga/quota")
    assert (quota["quota"], quota["used"]["core_hours"]) == ({"cpu": 16}, 0)
    assert get("/projects/algae")["members"] == ["olga"]

    failed = get(f"/jobs/{FIRST + 1}")
    assert (failed["state"], failed["exit_code"], failed["node"]) == ("failed", 127, "old-node")
    assert failed["finished_at"] == "2017-07-14T03:11:00.000Z"
    assert "old-node" in cluster.goctl("show", FIRST + 1) and "usage" not in failed
    with pytest.raises(AssertionError, match="imported without its output"):
        get(f"/jobs/{FIRST + 1}/logs")
    listed = cluster.goctl("ps", "-a", "--user", "olga", "--state", "cancelled")
    assert f"blast {FIRST + 3}" in listed
    [moved] = report["renumbered"]
    assert get(f"/jobs/{1 + moved['offset']}")["name"] == "blast 1"
    assert get("/jobs/1")["owner"] != "olga"
    usage = get("/usage?user=olga&by=day&since=2017-07-01T00:00:00Z&until=2017-08-01T00:00:00Z")
    assert [(day["group"], day["core_hours"]) for day in usage["items"]] == [
        ("2017-07-14", BULK + 2)
    ]
    assert get("/usage?user=olga")["items"] == []

    dependent = submit(dependency=f"afterok:{FIRST + 1}")
    assert dependent > FIRST + 2_000
    assert get(f"/jobs/{dependent}/wait")["state"] == "dependency_failed"


def test_users_without_a_password_come_from_the_identity_provider(cluster):
    # Debian has both accounts. The provider forbids the first.
    users = [{"id": "root"}, {"id": "daemon", "uid": 4711, "gid": 4711}]
    file = cluster.write("directory/users.json", "\n".join(map(json.dumps, users)))
    settings = {"kind": "pam", "service": "godocker", "ids": {"uid_min": 1, "gid_min": 1}}
    cluster.api("PUT", "/identity-providers/system", {"settings": settings}, admin=True)
    argv = ["goctl", "admin", "import", file.parent]
    done = cluster.run(argv, env={"GOCTL_TOKEN": cluster.admin_token}, check=False)
    cluster.api("DELETE", "/identity-providers/system", admin=True)
    assert "users: 1 added, 0 existing, 1 rejected" in done.stdout, done.stderr
    account = cluster.api("GET", "/users/daemon", admin=True)
    assert (account["identity_provider"], account["uid"]) == ("system", 1)
