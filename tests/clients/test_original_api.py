"""Rules of the original's API that its client does not exercise, and its permissions."""

import json
import ssl
import urllib.error
import urllib.request
from typing import Any

import pytest

from support.processes import TIMEOUT_SECONDS, wait_until


def call(cluster, token: str | None, method: str, path: str, body: Any = None) -> tuple[int, Any]:
    """Sends a request as herodote does, with the scheme in lower case."""
    headers = {"Content-Type": "application/json;charset=utf-8"}
    headers |= {"Authorization": f"bearer {token}"} if token else {}
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(f"{cluster.url}/api/1.0{path}", data, headers, method=method)
    https = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=cluster.ca))
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), https)
    try:
        response = opener.open(request, timeout=TIMEOUT_SECONDS)
    except urllib.error.HTTPError as error:
        response = error
    with response:
        text = response.read().decode()
        return response.status, json.loads(text) if text[:1] in ("{", "[") else text


def task(cluster, command: str = "true", **parts: Any) -> dict:
    return {"container": {"image": cluster.python_image}, "command": {"cmd": command}, **parts}


def submit(cluster, token: str, document: dict) -> int:
    status, reply = call(cluster, token, "POST", "/task", document)
    assert status == 200, reply
    return reply["id"]


def wait_until_over(cluster, job: int) -> dict:
    def over() -> dict | None:
        shown = call(cluster, cluster.token, "GET", f"/task/{job}")[1]
        return shown if shown["status"]["primary"] == "over" else None

    return wait_until(over, f"job {job} is over")


@pytest.fixture(scope="module")
def mallory(cluster) -> str:
    """The token of another user."""
    cluster.api("PUT", "/users/mallory", {"uid": 23999, "gid": 23999}, admin=True)
    cluster.api("PUT", "/users/mallory/password", {"password": cluster.password}, admin=True)
    return cluster.api("POST", "/login", {"user": "mallory", "password": cluster.password})["token"]


def test_an_administrator_submits_a_minimal_task_for_a_user(cluster, mallory):
    user = {"id": cluster.user, "uid": cluster.uid, "gid": cluster.gid, "project": "default"}
    needs = {"cpu": 1, "ram": 2, "executor": "mesos", "uris": ["https://example.org/{a}"]}
    # The limit for the other fields does not apply to the script.
    script = "cat godocker-uris.txt\n" + "#\n" * 150_000
    document = task(cluster, script, user=user, requirements=needs)
    document["meta"] = {"tags": ["herodote"], "origin": {"bucket": "b"}}
    assert call(cluster, mallory, "POST", "/task", document)[0] == 403
    cluster.kill_head()
    job = submit(cluster, cluster.admin_token, document)

    shown = wait_until_over(cluster, job)
    assert shown["user"] == {"id": cluster.user, "project": "default"}
    assert shown["meta"]["origin"] == {"bucket": "b"} and shown["requirements"]["ram"] == 2
    log = call(cluster, cluster.token, "GET", f"/task/{job}/files/god.log")
    assert log == (200, "https://example.org/{a}\n")
    assert "god.log" in str(call(cluster, cluster.token, "GET", f"/task/{job}/files//")[1])


def test_jobs_that_never_ran_have_times_and_an_exit_code(cluster):
    needs = {"label": ["rack==none", None], "array": {"values": "3"}}
    job = submit(cluster, cluster.token, task(cluster, requirements=needs))
    shown = call(cluster, cluster.token, "GET", f"/task/{job}")[1]
    assert "date_running" not in shown["status"] and shown["container"]["meta"] is None
    first, _, _ = shown["requirements"]["array"]["tasks"]
    assert call(cluster, cluster.token, "DELETE", f"/task/{first}")[0] == 200
    child = wait_until_over(cluster, first)
    assert (child["parent_task_id"], child["status"]["exitcode"]) == (job, 137)
    assert child["status"]["date_running"] == child["status"]["date_over"]
    shown = call(cluster, cluster.token, "GET", f"/task/{job}")[1]
    assert shown["requirements"]["array"]["nb_tasks_over"] == 1
    call(cluster, cluster.token, "DELETE", f"/task/{job}")

    # It has no exit code of its own, and 0 or none would look like a success.
    unstartable = submit(cluster, cluster.token, task(cluster, "#!/missing"))
    assert wait_until_over(cluster, unstartable)["status"]["exitcode"] > 0
    pages = [call(cluster, cluster.token, "POST", f"/task/over/{n}/1")[1] for n in (0, 1)]
    assert [[listed["id"] for listed in page] for page in pages] == [[unstartable], [job]]


@pytest.mark.parametrize(
    ("parts", "reason"),
    [
        ({"requirements": {"executor": "sge:all.q:native"}}, "without a container"),
        ({"requirements": {"executor": "sge:all.q"}}, "queue all.q"),
        ({"requirements": {"network": "project"}}, "use `public`"),
        ({"requirements": {"tasks": ["1,singleton"]}}, "not the ID of a job"),
        ({"requirements": {"maxlifespan": "soon"}}, "7d, 3h or 60s"),
        ({"requirements": {"cpu": []}}, "requirements.cpu"),
        ({"requirements": {"ram": -1}}, "memory"),
        ({"unknown": [{"": 0}] * 50_000}, "besides command.cmd"),
        ({"command": {"cmd": [{"": 0}] * 50_000}}, "besides command.cmd"),
        ({"user": {"uid": 0}}, "differs from that of the account"),
        ({"container": {"image": "a", "volumes": [{"name": "none"}]}}, "volume none"),
    ],
)
def test_what_would_change_a_result_is_refused(cluster, parts, reason):
    status, reply = call(cluster, cluster.token, "POST", "/task", task(cluster, **parts))
    assert status == 400 and reason in str(reply), reply


def test_users_reach_nothing_of_others(cluster, mallory):
    job = submit(cluster, cluster.token, task(cluster, "echo private; sleep 600"))
    wait_until(lambda: cluster.api("GET", f"/jobs/{job}")["state"] == "running", "the job runs")
    change = {"name": "maxlifespan", "value": "1s"}
    of_job = ["", "/status", "/suspend", "/resume", "/files/", "/files/god.log", "/archive"]
    for method, path, body, expected in [
        *[("GET", f"/task/{job}{path}", None, 404) for path in of_job],
        ("DELETE", f"/task/{job}", None, 404),
        ("PUT", f"/task/{job}", change, 404),
        ("DELETE", "/user/alice/task", None, 403),
        ("GET", "/task/active/all", None, 403),
        ("POST", "/task/over/all/0/0", None, 403),
        ("GET", "/user", None, 403),
        ("GET", "/user/alice", None, 404),
        ("GET", "/user/alice/project", None, 404),
        ("GET", "/user/alice/usage", None, 403),
        ("PUT", "/user/mallory", {"usage": {"prio": 100}}, 403),
        ("POST", "/project/default", {"id": "default"}, 403),
        ("DELETE", "/project/default/quota", None, 403),
    ]:
        assert call(cluster, mallory, method, path, body)[0] == expected, (method, path)
        assert call(cluster, None, method, path, body)[0] == 401, (method, path)
    for path in ("/task/active", "/task/active?project=default", "/image"):
        assert call(cluster, mallory, "GET", path) == (200, [])
    assert call(cluster, cluster.token, "GET", f"/task/{job}/files/../summary.json")[0] == 400

    for user, key in (("alice", mallory), ("alice", "ABCDE12345")):
        assert call(cluster, None, "POST", "/authenticate", {"user": user, "apikey": key})[0] == 401
    reader = cluster.api("POST", "/tokens", {"label": "reader", "scopes": ["read"]})["token"]
    assert call(cluster, reader, "GET", f"/task/{job}/suspend")[0] == 403
    assert cluster.api("GET", f"/jobs/{job}")["state"] == "running"
    assert call(cluster, cluster.token, "DELETE", f"/task/{job}")[0] == 200

    options = ["--path", "/srv/hidden", "--mount", "/hidden", "--users", "alice"]
    cluster.goctl("admin", "volume", "set", "hidden", *options)
    config = call(cluster, None, "GET", "/config")[1]
    cluster.api("DELETE", "/volumes/hidden", admin=True)
    assert {"name": "shared", "acl": "rw"} in config["volumes"] and "hidden" not in str(config)
