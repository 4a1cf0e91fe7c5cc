"""The command line client of the original, and scripts around it.

It exits with 0 after errors, so the tests check its output.
"""

import re
from pathlib import Path
from xml.etree import ElementTree

import pytest

from support.processes import wait_until

# Its tables are drawn with escape sequences, in which `x` is a vertical line.
VERTICAL_LINE = "\x1b(0x\x1b(B"


class Client:
    """The client of one user, logged in."""

    def __init__(self, cluster, environment: Path, home: Path, user: str, token: str) -> None:
        self.cluster, self.home = cluster, home
        self.env = {"HOME": home, "PATH": f"{environment}/bin:/usr/bin:/bin"}
        # With a slash at the end, as in the original's documentation.
        assert self("godlogin", "-a", token, "-l", user, "-s", f"{cluster.url}/") == ""

    def __call__(self, *argv: str | int) -> str:
        return self.cluster.run(list(map(str, argv)), env=self.env, cwd=self.home).stdout

    def rows(self, *argv: str | int) -> list[list[str]]:
        lines = (line.split(VERTICAL_LINE)[1:-1] for line in self(*argv).splitlines())
        return [[cell.strip() for cell in line] for line in lines if line]

    def try_create(self, command: str, *options: str | int) -> str:
        image = ["-i", self.cluster.python_image, "--external_image"]
        return self("godjob", "create", "-n", "test", *image, "--cmd", command, *options)

    def create(self, command: str, *options: str | int) -> int:
        output = self.try_create(command, *options)
        added = re.fullmatch(r"Task added\. Job id is (\d+)\n", output)
        assert added, output
        return int(added[1])

    def download(self, job: int, name: str) -> str:
        output = self("godfile", "download", job, name)
        assert "was downloaded" in output, output
        return (self.home / output.split()[-2]).read_text()


@pytest.fixture
def god(cluster, venv, request) -> Client:
    home = cluster.directory(request.node.name)
    return Client(cluster, venv("original"), home, cluster.user, cluster.token)


def wait_for_state(cluster, job: int, state: str) -> None:
    wait_until(lambda: cluster.api("GET", f"/jobs/{job}")["state"] == state, f"{job} is {state}")


def test_a_chain_of_jobs_survives_the_head(cluster, god):
    script = """
        until [ -e "$OUT/proceed" ]; do sleep 0.2; done
        words=(first job); echo "${words[0]}" > "$OUT/chain"; exit 3
    """
    god.env["OUT"] = god.home
    first = god.create(script, "--env", "OUT", "-v", "shared", "-d", "step one", "-t", "a,b")
    wait_for_state(cluster, first, "running")
    [row] = [row for row in god.rows("godjob", "list", "active") if row[0] == str(first)]
    assert row[1:9] == ["test", "step one", "alice", cluster.python_image, "None", "-", "1", "1"]

    cluster.kill_head()
    script = f"""
        echo "$GODOCKER_JID $PWD $GODOCKER_PWD $(id -u)"
        echo warning >&2; touch /tmp-data/scratch; mkdir out; cp {god.home}/chain out/result
    """
    options = ["--parent", f"{first},", "-v", "shared", "--tmp_storage", "1G", "--retry", "1"]
    second = god.create(script, *options)
    assert cluster.api("GET", f"/jobs/{second}")["state"] == "pending"
    (god.home / "proceed").touch()

    def is_over() -> bool:
        assert "jobs_infos" in god("godjob", "show", "--xml", second)
        shown = ElementTree.parse(god.home / "jobs_infos.xml")
        return shown.findtext("execution_status/primary_status") == "over"

    wait_until(is_over, "the second job is over")
    over = {row[0]: row[6] for row in god.rows("godjob", "list", "over", "--limit", 2)[1:]}
    assert over == {str(second): "success", str(first): "error"}
    files = {row[0]: row[1] for row in god.rows("godfile", "list", second)}
    assert {"cmd.sh", "god.log", "god.err", "god.info"} < set(files) and files["out"] == "dir"
    assert god.rows("godfile", "list", second, "out")[1:] == [["result", "file", "6 bytes"]]
    assert god.download(second, "out/result") == "first\n"
    expected = f"{second} /mnt/go-docker /mnt/go-docker {cluster.uid}\n"
    assert god.download(second, "god.log") == expected
    assert god.download(second, "god.err") == "warning\n"
    start, end = map(int, god.download(second, "god.info").splitlines())
    assert 1_700_000_000 < start <= end < start + 600
    assert "Not Found" in god("godfile", "download", second, "missing")

    assert "archived" in god("godjob", "archive", "-i", second)
    assert "Not Found" in god("godfile", "download", second, "out/result")
    assert "cannot be purged" in god("godjob", "archive", "-i", second, "--purge")


def test_jobs_are_suspended_changed_and_killed(cluster, god):
    cluster.goctl("admin", "node", "label", "worker-1", "storage=ssd")
    job = god.create("sleep 600", "-l", "storage==ssd")
    waiting = god.create("true", "--parent", job, "-t", "doomed")
    wait_for_state(cluster, job, "running")
    assert cluster.api("GET", f"/jobs/{job}")["spec"]["constraints"] == ["storage=ssd"]
    cluster.goctl("admin", "node", "label", "worker-1", "storage-")
    god("godjob", "suspend", job)
    wait_for_state(cluster, job, "suspended")
    god("godjob", "resume", job)
    wait_for_state(cluster, job, "running")
    god("godjob", "update", "-i", job, "-r", "maxlifespan", "-v", "3h")
    assert cluster.api("GET", f"/jobs/{job}")["time_limit_seconds"] == 3 * 3600
    assert "not in interactive mode" in god("godssh", "info", job)
    assert "goctl shell" in god.try_create("true", "--interactive")
    assert "root" in god.try_create("true", "--root")

    god("godjob", "killall", "--tag", "doomed")
    wait_for_state(cluster, waiting, "cancelled")
    assert "has changed into kill requested" in god("godjob", "kill", job)
    wait_for_state(cluster, job, "cancelled")
    assert ["killed", "warning"] in [row[5:7] for row in god.rows("godjob", "search", f"^{job}$")]
    assert [cluster.python_image] in god.rows("godimage", "list")


def test_tasks_of_an_array_have_ids(cluster, god):
    variables = "$GODOCKER_JID $GOGOCKER_TASK_ID $GODOCKER_TASK_FIRST $GODOCKER_TASK_STEP"
    job = god.create(f"echo {variables}", "-a", "1:5:2", "--wait")
    task = job * 10**10 + 3
    assert god.download(task, "god.log") == f"{task} 3 1 2\n"


def test_administrators_manage_projects_and_submit_for_users(cluster, venv, god):
    name = cluster.api("GET", "/whoami", admin=True)["user"]["name"]
    home = cluster.directory("original-admin")
    admin = Client(cluster, venv("original"), home, name, cluster.admin_token)
    assert "Forbidden" in god("godproject", "create", "-n", "genomes")
    admin("godproject", "create", "-n", "genomes", "-d", "maps", "-p", 70, "-t", 7200, "-m", name)
    admin("godproject", "addmember", "genomes", cluster.user)
    admin("godproject", "deletemember", "genomes", name)
    assert ["genomes", "maps", "70"] in god.rows("godproject", "list")
    assert ["genomes", "maps", "70"] in admin.rows("godproject", "listall")
    project = cluster.api("GET", "/projects/genomes")
    assert (project["members"], project["quota"]) == ([cluster.user], {"core_hours": 2})
    volume = ["godproject", "volume", "genomes", "--add", "-n", "v", "-p", "/v"]
    assert "goctl admin volume set" in admin(*volume)

    job = admin.create("id -u", "--login", cluster.user, "--wait")
    assert god.download(job, "god.log") == f"{cluster.uid}\n"
    audit = cluster.api("GET", f"/audit?user={name}", admin=True)
    assert f"1.0/task for {cluster.user}" in str(audit)
    assert str(job) in [row[0] for row in admin.rows("godjob", "list", "overall")]
    assert "Forbidden" in god("godjob", "list", "activeall")

    assert ["0.0", "0.0", "2:00:00"] in god.rows("godproject", "show", "genomes")
    admin("godproject", "quota-reset", "genomes")
    admin("godproject", "delete", "genomes")
    assert "does not exist" in god("godproject", "show", "genomes")

    cluster.api("PUT", "/users/quoted", {"shared_uid": True}, admin=True)
    admin("goduser", "update", "quoted", "-c", 4, "-r", 8, "-t", 0, "-p", 20)
    assert ["8.0", "4.0", "0.0", "20"] in admin.rows("goduser", "show", "quoted")
    quota = cluster.api("GET", "/users/quoted/quota", admin=True)["quota"]
    assert quota == {"cpu": 4, "memory_bytes": 8 << 30}
    assert [cluster.user, "", "", str(cluster.shared)] in admin.rows("goduser", "list")
    assert "usage per date" in god("goduser", "show")
    assert "Not Found" in god("goduser", "show", "quoted")
    assert "user disable" in admin("goduser", "remove", "quoted", "--force")
