"""The API of TES: the 23 cases of GA4GH's compliance suite, and what else real clients need."""

import base64
import json
import textwrap

import pytest

from support.tes import Tes, shell

TRUE = shell("true")
TAGS = {"a": "1", "b": "2", "c": "3", "d": "4"}
TASK_FIELDS = {"id", "state", "name", "description", "inputs", "outputs", "resources"}
TASK_FIELDS |= {"executors", "volumes", "tags", "logs", "creation_time"}


@pytest.fixture(scope="module")
def tes(cluster):
    return Tes(cluster)


@pytest.fixture(scope="module")
def sample(cluster, tes):
    """A completed task that has every field, and two tasks before it."""
    for name in ("older", "old"):
        tes.wait(tes.create(TRUE, name=name, tags={"a": "1"}))
    task = {
        "name": "sample task",
        "description": "has everything",
        "inputs": [{"path": "/in/text", "content": "hello\n"}],
        "outputs": [{"path": "/out/copy", "url": f"file://{cluster.shared}/sample/a%20copy"}],
        "resources": {"cpu_cores": 1, "ram_gb": 0.25, "disk_gb": 1.5, "zones": ["here"]},
        "volumes": ["/scratch"],
        "tags": TAGS,
    }
    executor = shell("cat; echo $WORD >&2", stdin="/in/text", stdout="/out/copy")
    return tes.wait(tes.create({**executor, "env": {"WORD": "oops"}}, **task))


def check_view(task, view):
    """Checks that a task has the fields of its view, and no others."""
    assert ": null" not in json.dumps(task)
    if view == "MINIMAL":
        assert set(task) == {"id", "state"}
        return
    assert {"id", "state", "executors", "creation_time"} <= set(task) <= TASK_FIELDS
    for log in task["logs"]:
        assert {"logs", "outputs"} <= set(log)
        assert ("system_logs" in log) == (view == "FULL")
        for executor in log["logs"]:
            assert isinstance(executor["exit_code"], int)
            assert ("stdout" in executor) == ("stderr" in executor) == (view == "FULL")
    assert view == "FULL" or not any("content" in file for file in task.get("inputs", []))


def test_service_info(cluster, tes):
    info = tes.ok("GET", "/service-info")
    assert info["type"] == {"group": "org.ga4gh", "artifact": "tes", "version": "1.1.0"}
    assert all((info["id"], info["name"], info["version"], info["organization"]["name"]))
    assert info["organization"]["url"] == cluster.url
    assert f"file://{cluster.shared}" in info["storage"]
    assert "queue" in info["tesResources_backend_parameters"]


@pytest.mark.parametrize("view", ["MINIMAL", "BASIC", "FULL"])
def test_get(tes, sample, view):
    check_view(tes.get(sample["id"], view), view)


def test_full_view_has_the_request_and_the_results(cluster, tes, sample):
    assert (sample["name"], sample["tags"]) == ("sample task", TAGS)
    assert sample["inputs"] == [{"path": "/in/text", "type": "FILE", "content": "hello\n"}]
    assert json.dumps(sample["resources"]["cpu_cores"]) == "1"
    [log] = sample["logs"]
    [executor] = log["logs"]
    assert (executor["stdout"], executor["stderr"]) == ("hello\n", "oops\n")
    url = sample["outputs"][0]["url"]
    assert log["outputs"] == [{"url": url, "path": "/out/copy", "size_bytes": "6"}]
    assert (cluster.shared / "sample/a copy").read_text() == "hello\n"
    assert tes.ok("GET", f"/tasks/{sample['id']}") == {"id": sample["id"], "state": "COMPLETE"}
    job = cluster.api("GET", f"/jobs/{sample['id']}")
    assert (job["name"], job["memory_bytes"]) == ("sample task", 256 << 20)


@pytest.mark.parametrize("view", ["MINIMAL", "BASIC", "FULL"])
def test_list(tes, sample, view):
    tasks = tes.ok("GET", "/tasks", view=view)["tasks"]
    assert tes.get(sample["id"], view) in tasks
    for task in tasks:
        check_view(task, view)


def test_list_page_size(tes, sample):
    assert [len(tes.ids(page_size=size)) for size in (1, 2)] == [1, 2]
    assert tes.request("GET", "/tasks", page_size=2048)[0] == 400


def test_list_page_token(tes, sample):
    ids, token = [], ""
    while token is not None:
        page = tes.ok("GET", "/tasks", page_size=1, page_token=token, state="COMPLETE")
        [task] = page["tasks"]
        ids.append(int(task["id"]))
        token = page.get("next_page_token")
    assert len(ids) >= 3
    assert sorted(ids, reverse=True) == list(map(int, tes.ids(state="COMPLETE")))
    status, problem = tes.request("GET", "/tasks", page_token="nonsense")
    assert (status, problem["field"]) == (400, "page_token")


def test_list_by_name(tes, sample):
    assert tes.ids(name_prefix="sample task") == tes.ids(name_prefix="sam") == [sample["id"]]
    assert tes.ids(name_prefix="task") == []


def test_list_by_state(tes, sample):
    assert sample["id"] in tes.ids(state="COMPLETE")
    for state in ("QUEUED", "EXECUTOR_ERROR", "SYSTEM_ERROR"):
        assert sample["id"] not in tes.ids(state=state)


def test_list_by_tags(tes, sample):
    for keys, values in (("dbac", "4213"), ("abc", "12"), ("ab", ["", "2"]), ("d", "")):
        assert tes.ids(tag_key=list(keys), tag_value=list(values)) == [sample["id"]]
    for keys, values in (("abe", "12"), ("ab", "13"), ("e", [""])):
        assert tes.ids(tag_key=list(keys), tag_value=list(values)) == []
    tasks = tes.ok("GET", "/tasks", tag_key="a", view="BASIC")["tasks"]
    assert [task["tags"] for task in tasks] == [TAGS, {"a": "1"}, {"a": "1"}]
    assert tes.request("GET", "/tasks", tag_key="a", tag_value=["1", "2"])[0] == 400


def test_create(tes):
    assert tes.create(TRUE).isdigit()


@pytest.mark.parametrize(
    "files",
    [
        {"inputs": [{"url": "s3://bogus/file", "path": "/data/file", "type": "FILE"}]},
        {"outputs": [{"url": "s3://bogus/file", "path": "/data/file", "type": "FILE"}]},
        {"inputs": [{"url": "s3://bogus/file", "path": "/data/file", "streamable": True}]},
        {"inputs": [{"url": "s3://bogus/file", "path": "/data/file"}]},
    ],
    ids=["inputs", "outputs", "streamable", "no_file_type"],
)
def test_create_with_a_bucket_that_does_not_exist(cluster, tes, files):
    # The policy does not allow this endpoint, so nothing is sent.
    cluster.api("PUT", "/secrets/s3", {"value": "key:secret endpoint=http://127.0.0.2"})
    task = tes.wait(tes.create(shell("touch /data/file"), **files), "SYSTEM_ERROR")
    [(name, [file])] = files.items()
    assert task[name] == [{"type": "FILE", **file}]
    assert "s3://bogus/file: the policy allows no" in task["logs"][0]["system_logs"][0]


def test_scratch_volume_at_the_path_of_a_real_one_gets_a_warning(cluster, tes):
    task = tes.wait(tes.create(TRUE, volumes=[str(cluster.shared)]))
    assert "use `outputs` to write to the volume shared" in task["logs"][0]["system_logs"][0]


def test_memory_of_a_task_can_be_automatic(cluster, tes):
    resources = {"ram_gb": 1, "backend_parameters": {"auto_memory": "true", "auto_time": "true"}}
    for sample in ["liver", "lung"]:
        task = tes.wait(tes.create(TRUE, name=f"SIZED ({sample})", resources=resources))
    sizing = cluster.api("GET", f"/jobs/{task['id']}")["sizing"]
    assert sizing["memory_bytes"] < sizing["memory_max_bytes"] == 1 << 30
    assert sizing["runtime_seconds"] >= 60


def test_create_with_backend_parameters(cluster, tes):
    parameters = {"VmSize": "huge", "Time_Limit_Seconds": "600", "queue": None}
    task = tes.wait(tes.create(TRUE, resources={"backend_parameters": parameters}))
    assert task["resources"] == {"backend_parameters": {"Time_Limit_Seconds": "600"}}
    assert task["logs"][0]["system_logs"] == ["unsupported backend parameters: VmSize"]
    assert cluster.api("GET", f"/jobs/{task['id']}")["time_limit_seconds"] == 600


def test_create_with_strict_backend_parameters(tes):
    resources = {"backend_parameters": {"INVALID": "x"}, "backend_parameters_strict": True}
    status, problem = tes.request("POST", "/tasks", {"executors": [TRUE], "resources": resources})
    assert (status, problem["field"]) == (400, "resources.backend_parameters")


def test_create_and_wait(tes):
    first = shell("seq 9000; echo one >/shared/file", workdir="/shared")
    second = shell("cat /shared/file; echo two >&2")
    task = tes.wait(tes.create(first, second, shell("echo three"), volumes=["/shared"]))
    logs = [(log["stdout"], log["stderr"]) for log in task["logs"][0]["logs"]]
    numbers = "".join(f"{number}\n" for number in range(1, 9001))
    assert logs == [(numbers[-8192:], ""), ("one\n", "two\n"), ("three\n", "")]


def test_cancel(tes):
    task = tes.create(shell("sleep 600"))
    tes.wait(task, "RUNNING")
    assert tes.ok("POST", f"/tasks/{task}:cancel") == {}
    tes.wait(task, "CANCELED")
    assert tes.ok("POST", f"/tasks/{task}:cancel") == {}


def exit_codes(task):
    return [log["exit_code"] for log in task["logs"][0]["logs"]]


def test_error_ends_the_task(tes):
    missing = {**TRUE, "command": ["ERROR"], "ignore_error": False}
    assert exit_codes(tes.wait(tes.create(missing, TRUE), "EXECUTOR_ERROR")) == [127]
    assert exit_codes(tes.wait(tes.create(TRUE, missing), "EXECUTOR_ERROR")) == [0, 127]


def test_ignore_error(cluster, tes):
    missing = {**TRUE, "command": ["ERROR"], "ignore_error": True}
    assert exit_codes(tes.wait(tes.create(missing, TRUE))) == [127, 0]
    outputs = [{"path": "/out/file", "url": f"{cluster.shared}/ignored"}]
    task = tes.wait(tes.create(shell("touch /out/file"), missing, outputs=outputs))
    assert exit_codes(task) == [0, 127]
    assert (cluster.shared / "ignored").exists()
    assert task["id"] in tes.ids(state="COMPLETE")
    for without_output in (shell("exit 3", ignore_error=True), missing):
        tes.wait(tes.create(without_output, outputs=outputs), "SYSTEM_ERROR")
    own_error = shell("touch /out/file; echo 'outputs: few' >$GO_ERROR; exit 3", ignore_error=True)
    assert exit_codes(tes.wait(tes.create(own_error, outputs=outputs))) == [3]


def test_unknown_paths_are_not_found_for_every_method(cluster, tes):
    root = Tes(cluster, "")
    for path in ("/ga4gh/tes/v1/v1/tasks", "/ga4gh/tes/ga4gh/tes/v1/tasks", "/v1/v1/tasks"):
        assert [root.request(method, path)[0] for method in ("GET", "POST")] == [404, 404]
    assert tes.request("GET", "/tasks/1:cancel")[0] == tes.request("POST", "/tasks/1")[0] == 405


def test_authentication_and_visibility(cluster, tes, sample):
    def basic(login):
        return Tes(cluster, "/v1", f"Basic {base64.b64encode(login.encode()).decode()}")

    assert basic(f"anyone:{cluster.token}").get(sample["id"]) == sample
    for client in (basic("None:None"), Tes(cluster, auth="")):
        assert client.request("GET", "/tasks")[0] == 401
    cluster.api("PUT", "/users/bob", {"uid": 23457, "gid": 23457}, admin=True)
    cluster.api("PUT", "/users/bob/password", {"password": cluster.password}, admin=True)
    token = cluster.api("POST", "/login", {"user": "bob", "password": cluster.password})["token"]
    bob = Tes(cluster, auth=f"Bearer {token}")
    assert bob.ids() == []
    assert bob.request("GET", f"/tasks/{sample['id']}")[0] == 404
    assert bob.request("POST", f"/tasks/{sample['id']}:cancel")[0] == 404
    job = {"image": cluster.image, "argv": ["true"], "tags": ["tes"]}
    job = str(cluster.api("POST", "/jobs", job)["id"])
    assert tes.request("GET", f"/tasks/{job}")[0] == 404
    assert job not in tes.ids()


def test_null_is_absent(tes):
    nulls = dict.fromkeys(["id", "state", "name", "inputs", "outputs", "resources", "logs"])
    task = tes.get(tes.create({**TRUE, "env": None}, tags={"key": None}, **nulls), "BASIC")
    assert (task["executors"], task["tags"]) == ([TRUE], {})


def test_states_for_older_clients(cluster, tes):
    huge = {"cpu_cores": 16}
    running = tes.create(shell("sleep 600"))
    tes.wait(running, "RUNNING")
    queued = tes.create(TRUE, resources=huge)
    hidden = tes.create(TRUE, resources={**huge, "backend_parameters": {"hide_queued": "true"}})
    assert (tes.get(queued)["state"], tes.get(hidden)["state"]) == ("QUEUED", "INITIALIZING")
    assert tes.get(queued)["logs"][0]["system_logs"]
    for task in (queued, hidden):
        tes.ok("POST", f"/tasks/{task}:cancel")
    cluster.goctl("suspend", running)
    tes.wait(running, "PAUSED")
    assert Tes(cluster, "/v1").get(running)["state"] == "RUNNING"
    tes.ok("POST", f"/tasks/{running}:cancel")


@pytest.mark.parametrize(
    ("fields", "field"),
    [
        ({"executors": []}, "executors"),
        ({"executors": [shell("true", env={"a b": ""}), TRUE]}, "executors[0].env.a b"),
        ({"executors": [TRUE, shell("true", env={"a b": ""})]}, "executors[1].env.a b"),
        ({"inputs": [{"path": "/in", "url": "file:///etc/shadow"}]}, "inputs[0].url"),
        ({"inputs": [{"path": "/in", "url": "shared/file"}]}, "inputs[0].url"),
        ({"inputs": [{"path": "/a/../in", "content": "x"}]}, "inputs[0].path"),
        ({"outputs": [{"path": "/out/*", "url": "s3://a/b"}]}, "outputs[0].path_prefix"),
        ({"resources": {"ram_gb": -1}}, "resources.ram_gb"),
    ],
)
def test_errors_name_the_field(tes, fields, field):
    status, problem = tes.request("POST", "/tasks", {"executors": [TRUE], **fields})
    assert (status, problem["status"], problem["field"]) == (400, 400, field)


PY_TES = textwrap.dedent("""
    import os, sys, requests, tes
    client = tes.HTTPClient(sys.argv[1], token=os.environ["GOCTL_TOKEN"])
    assert any(url.startswith("file://") for url in client.get_service_info().storage)
    def task(script, **fields):
        executor = tes.Executor(image=sys.argv[2], command=["sh", "-c", script], stdout="/out/n")
        return client.create_task(tes.Task(executors=[executor], **fields))
    here = os.getcwd()
    first = task(
        f"touch {here}/started; until [ -e {here}/killed ]; do sleep 0.1; done; wc -w </in/text",
        inputs=[
            tes.Input(path="/in/text", content="one two three"),
            tes.Input(path=here, url=f"file://{here}", type="DIRECTORY"),
        ],
        outputs=[tes.Output(path="/out/n", url=f"file://{here}/count")],
    )
    assert client.wait(first).state == "COMPLETE"
    [log] = client.get_task(first, "FULL").logs
    assert (log.logs[0].stdout, log.outputs[0].size_bytes) == ("3\\n", 2), log
    second = task("sleep 600")
    client.cancel_task(second)
    while client.wait(second).state != "CANCELED":
        pass
    assert [it.id for it in client.list_tasks(page_size=2047).tasks][:2] == [second, first]
    try:
        client.get_task("999999")
    except requests.HTTPError:
        print("done")
""")


@pytest.mark.parametrize("environment", ["tes", "tes-toil"], ids=["1.x", "0.4"])
def test_py_tes_survives_its_head(cluster, venv, environment):
    here = cluster.directory(environment)
    argv = [venv(environment) / "bin/python", "-c", PY_TES, cluster.url, cluster.image]
    client = cluster.start(argv, cwd=here)
    client.wait_until((here / "started").exists, "the task runs")
    cluster.kill_head()
    (here / "killed").touch()
    assert client.wait().stdout == "done\n"
    assert (here / "count").read_text() == "3\n"


def test_schemathesis_finds_nothing(cluster, tes, venv):
    argv = [venv("tes") / "bin/schemathesis", "run", f"{tes.url}/openapi.json", "--url", tes.url]
    argv += ["--tls-verify", cluster.ca, "--header", f"Authorization: Bearer {cluster.token}"]
    # A schema cannot say which images, paths and URLs are valid.
    argv += ["--checks", "all", "--exclude-checks", "positive_data_acceptance"]
    argv += ["--seed", "7", "--max-examples", "20", "--request-timeout", "60"]
    # Its tasks must not pull images.
    cluster.api("PUT", "/templates/tes", {"pull": "never"})
    try:
        cluster.run(argv, cwd=cluster.directory("schemathesis"), timeout=900)
    finally:
        cluster.api("DELETE", "/templates/tes")
