"""A cluster whose administrator has changed nothing, with the users alice, bob and eve."""

import contextlib
import json
import os
import shutil
import stat
import subprocess
import tempfile
from pathlib import Path

import pytest

from lab import IMAGE, PASSWORD, PROGRAMS, SMALL, UID, Lab
from support.packages import REPOSITORY
from support.processes import wait_until

BOB, EVE, GROUP = 4400, 4401, 4500


@pytest.fixture(scope="module")
def site():
    subprocess.run([REPOSITORY / "packaging/images.sh", IMAGE], check=True)
    with Lab.create(PROGRAMS, is_isolated=True) as site:
        site.ports["head1"] = 8388
        # Without this link, the node cannot connect to Docker.
        site.socket = site.root / "docker.sock"
        site.socket.symlink_to(os.environ["DOCKER_HOST"].removeprefix("unix://"))
        site.init()
        site.join(
            "docker1",
            GODOCKER_RUNTIME__KIND="auto",
            GODOCKER_RUNTIME__DOCKER_SOCKET=f"unix://{site.socket}",
        )
        site.join("process1")
        site.add_alice()
        site.admin("user", "set", "alice", "--groups", GROUP)
        add_user(site, "bob", BOB, groups=[GROUP])
        add_user(site, "eve", EVE)
        site.wait_ready()
        yield site


def add_user(site, name, uid, **more):
    site.api("admin", "PUT", f"/users/{name}", {"uid": uid, "gid": uid, **more})
    site.api("admin", "PUT", f"/users/{name}/password", {"password": PASSWORD})
    site.login(name)


def submit(site, user, script, *options):
    args = ["submit", "-q", "--image", IMAGE, *SMALL, *options, "--wrap", script]
    return site.goctl(user, *args)


def finished(site, user, script, *options):
    job = submit(site, user, script, *options)
    site.goctl(user, "wait", job)
    return job


def status(site, user, method, path, body=None):
    return site.request("head1", user, method, path, body)[0]


def advice(site):
    return {
        item["check"]: item["message"] for item in site.api("admin", "GET", "/health")["advice"]
    }


def mode(path):
    return stat.S_IMODE(path.stat().st_mode)


def test_new_cluster_has_the_safe_settings(site):
    unsafe = {"job_api", "app_cookies", "new_accounts", "public_config", "analyses", "default_uid"}
    assert not unsafe & advice(site).keys()
    assert "isolate-cookies yes" in " ".join(site.admin("policy", "show").split())
    site.goctl("alice", "secret", "set", "key", input="hidden")
    child = f"goctl submit --image {IMAGE} --secret key --wrap true"
    assert "confined" in site.run("--wrap", child, code=5).lower()

    def config():
        url = "https://127.0.0.1:8388/api/1.0/config"
        return subprocess.check_output(["curl", "-fsSk", "--noproxy", "*", url], text=True)

    assert '"data"' not in config()
    site.admin("policy", "set", "--publish-config", "yes", "--job-api", "full")
    assert '"data"' in config()
    assert unsafe & advice(site).keys() == {"job_api", "public_config"}
    site.admin("policy", "set", "--confirm-unsafe", "job_api")
    assert unsafe & advice(site).keys() == {"public_config"}
    assert "job_api" in site.goctl(
        "admin", "admin", "policy", "set", "--confirm-unsafe", "x", code=2
    )
    assert status(site, "bob", "PUT", "/policy/safety", {}) == 403
    safe = ["--publish-config", "no", "--job-api", "confined", "--confirm-unsafe", "none"]
    site.admin("policy", "set", *safe)
    assert site.api("bob", "GET", "/policy/safety")["confirmed"] == []


def test_further_account_needs_its_own_user_id(site):
    def create(*options, code=0):
        return site.goctl("admin", "admin", "user", "create", "dan", *options, code=code)

    assert "--shared-uid" in create(code=2)
    assert "that of alice" in create("--uid", UID, "--gid", 1, code=2)
    assert "without a user ID" in create("--uid", 65534, "--gid", 1, code=2)
    assert status(site, "admin", "PUT", "/users/bob", {}) == 422
    create("--shared-uid")
    assert "admin, dan" in advice(site)["default_uid"]
    site.admin("user", "disable", "dan")
    assert "default_uid" not in advice(site)


def test_node_without_its_docker_serves_files_and_runs_no_processes(site):
    def node():
        return site.api("admin", "GET", "/nodes/docker1")

    job = finished(site, "alice", "echo kept >file")
    paused = submit(site, "alice", "sleep 600")
    endless = submit(site, "alice", "sleep 600")
    failing = submit(site, "bob", "until [ -e /data/go ]; do sleep 0.1; done; exit 3", "-v", "data")
    wait_until(lambda: site.job(endless)["state"] == "running", "the job runs")
    wait_until(lambda: site.job(failing)["state"] == "running", "the job runs")
    wait_until(lambda: site.job(paused)["state"] == "running", "the job runs")
    site.goctl("alice", "suspend", paused)
    wait_until(lambda: site.job(paused)["state"] == "suspended", "the job is suspended")
    away = site.socket.rename(site.root / "away")
    wait_until(lambda: "nothing listens" in json.dumps(node()), "the node has missed Docker", 60)
    site.stop("docker1")
    site.start("docker1")
    wait_until(lambda: "runtime.kind" in json.dumps(node()), "the node names the cause", 60)
    assert (node()["status"], node()["runtime"]) == ("not_ready", "docker")
    assert site.goctl("alice", "files", "get", job, "work/file", "-") == "kept"
    site.goctl("alice", "cancel", endless)
    (site.data / "go").touch()
    wait_until(lambda: site.job(endless)["state"] == "cancelled", "the job is cancelled", 60)
    wait_until(lambda: site.job(failing).get("exit_code") == 3, "the job has failed", 60)
    assert site.job(paused)["state"] == "suspended"
    site.goctl("alice", "cancel", paused)
    wait_until(lambda: site.job(paused)["state"] == "cancelled", "the job is cancelled", 60)
    (site.data / "served").write_text("served")
    site.stop("process1")
    wait_until(
        lambda: site.api("admin", "GET", "/nodes/process1")["status"] != "ready", "it is away", 60
    )
    try:
        site.goctl("alice", "cp", "data:served", "served")
    finally:
        site.start("process1")
    assert (site.root / "served").read_text() == "served"
    waiting = submit(site, "bob", "true")
    away.rename(site.socket)
    site.goctl("bob", "wait", waiting)


def test_development_cluster_does_not_start_without_its_docker(tmp_path):
    argv = [PROGRAMS / "goagent", "dev", "--dir", tmp_path, "--docker-socket", "unix:///missing"]
    done = subprocess.run(argv, capture_output=True, text=True, timeout=60)
    assert done.returncode != 0 and "--runtime process" in done.stderr and "/missing" in done.stderr


def test_job_without_an_image_sees_no_volume_that_its_user_may_not_use(site, request):
    # A job has its own /tmp.
    top = Path(tempfile.mkdtemp(prefix="godocker-test-", dir="/srv"))
    request.addfinalizer(lambda: shutil.rmtree(top))
    for folder in top / "closed", top / "closed/open", top / "homes", top / "homes/alice":
        folder.mkdir()
        folder.chmod(0o755)
        (folder / "file").write_text(folder.name)
        (folder / "file").chmod(0o644)
    top.chmod(0o755)
    (top / "link").symlink_to("closed")
    (top / "by-user").symlink_to("/usr")
    os.lchown(top / "by-user", UID, UID)
    (top / "loop").symlink_to("loop")
    (top / "plain").write_text("plain")
    (top / "plain").chmod(0o644)
    volumes = {"closed": top / "link", "homes": top / "homes/$USER"}
    volumes |= {name: top / name for name in ("gone", "by-user", "loop", "plain")}
    for name, path in volumes.items():
        site.admin("volume", "set", name, "--path", path, "--mount", "/mnt", "--users", "alice")
    inner = top / "closed/open"
    site.admin("volume", "set", "open", "--path", inner, "--mount", inner)

    def seen(user, *options):
        script = f"cd {top}; cat plain closed/file homes/*/file closed/open/file 2>&-; true"
        return site.goctl(user, "run", "--mem", "64M", *options, "--wrap", script)

    assert seen("alice") == "plainclosedaliceopen"
    assert seen("bob") == "plain"
    assert seen("bob", "--volume", "open") == "plainopen"


def test_job_without_an_image_sees_only_its_own_directories_of_a_volume(site, request):
    top = Path(tempfile.mkdtemp(prefix="godocker-test-", dir="/srv"))
    request.addfinalizer(lambda: shutil.rmtree(top))
    top.chmod(0o755)
    folders = "home/alice home/bob home/bob/closed lab/mice lab/rats lab/flies work/alice work/eve"
    for name in folders.split():
        (top / name).mkdir(parents=True)
        (top / name).chmod(0o777)
        (top / name / "file").write_text(f"{name}\n")
    (top / "lab/rats").rename(top / "elsewhere")
    (top / "lab/rats").symlink_to(top / "elsewhere")
    (top / "work/alice/in").mkdir()
    (top / "work/eve/in").symlink_to(top / "home/alice")
    os.lchown(top / "work/eve/in", EVE, EVE)
    for name, members in ("mice", ["alice"]), ("rats", ["alice", "bob"]), ("flies", []):
        site.api("admin", "PUT", f"/projects/{name}", {"members": members})
    volumes = {
        "home": ["home/$USER", "--rw"],
        "lab": ["lab/$PROJECT"],
        "work": ["work/$USER/in"],
        "inner": ["home/bob/closed", "--users", "eve"],
    }
    for name, (path, *options) in volumes.items():
        site.admin("volume", "set", name, "--path", top / path, "--mount", "/mnt", *options)

    def run(user, script, *options):
        script = f"cd {top}; {script}; true"
        return site.goctl(user, "run", "--mem", "64M", *options, "--wrap", script).split()

    read = "cat */*/file */*/*/file 2>&-"
    assert run("alice", read) == ["home/alice", "lab/mice", "lab/rats"]
    assert run("bob", read) == run("bob", read, "-v", "home") == ["home/bob", "lab/rats"]
    assert run("eve", read) == ["home/bob/closed"]
    write = "for dir in home/alice lab/mice; do touch $dir/new 2>&- && echo $dir; done"
    assert run("alice", write) == ["home/alice"]
    assert (top / "home/alice/new").exists()
    # Tasks of an array share their mounts.
    tasks = ["--mem", "64M", "--array", "1-20", "--wrap", f"touch {top}/home/bob/$GO_TASK_ID"]
    site.goctl("bob", "wait", site.goctl("bob", "submit", "-q", *tasks))
    assert len(list(top.glob("home/bob/[0-9]*"))) == 20


def test_upgraded_node_keeps_its_processes_only_without_docker(site, tmp_path):
    # The node gets no program of Docker, and an empty /run instead of its default socket.
    for directory in os.get_exec_path():
        for program in Path(directory).glob("*"):
            link = tmp_path / program.name
            if "docker" not in program.name and not link.is_symlink():
                link.symlink_to(program)
    empty_run = 'mount -t tmpfs tmpfs /run && exec "$0" "$@"'
    site.launchers["process2"] = ["unshare", "--mount", "sh", "-c", empty_run]
    site.join(
        "process2",
        GODOCKER_RUNTIME__KIND="auto",
        GODOCKER_RUNTIME__DOCKER_SOCKET="unix:///var/run/docker.sock",
        PATH=str(tmp_path),
    )

    def wait_for(status, runtime):
        def has_it():
            node = site.api("admin", "GET", "/nodes/process2")
            return (node["status"], node["runtime"]) == (status, runtime)

        wait_until(has_it, f"the node is {status} with {runtime}", 60)

    def upgrade():
        site.stop("process2")
        # Earlier releases have not recorded the runtime.
        (site.root / "process2/auto-runtime").unlink()
        site.start("process2")

    wait_for("not_ready", "docker")
    upgrade()
    wait_for("ready", "process")
    assert (
        site.goctl("bob", "run", "--mem=64M", "--only-nodes=process2", "--", "echo", "ran") == "ran"
    )
    (tmp_path / "dockerd").touch()
    upgrade()
    wait_for("not_ready", "docker")
    site.stop("process2")


def test_shared_analysis_runs_only_with_an_image(site, tmp_path):
    form = "form: {title: T, report: out}\njobs:\n- {name: step, argv: [touch, out]}\n"
    (tmp_path / "a.yaml").write_text(form)
    site.api("admin", "PUT", "/projects/lab", {"members": ["alice", "bob"]})

    def offer(code):
        args = ["template", "set", "bare", "--batch", "a.yaml", "--mem", "64M", "--share", "lab"]
        return site.goctl("alice", *args, code=code, cwd=tmp_path)

    assert "has no image" in offer(5)
    site.admin("policy", "set", "--allow-analyses-without-image", "yes")
    offer(0)
    run = site.goctl("bob", "analysis", "run", "bare", "-q", "--wait")
    site.admin("policy", "set", "--allow-analyses-without-image", "no")
    assert "has no image" in site.goctl("bob", "analysis", "run", "bare", code=5)
    assert "has no image" in site.goctl("bob", "rerun", run, code=5)
    site.goctl("alice", "analysis", "run", "bare", "--wait")


def test_keeper_deletes_a_run_as_a_whole(site, tmp_path):
    steps = "- {name: a, argv: [touch, x]}\n- {name: b, argv: [touch, out], results_of: ['a:x']}\n"
    (tmp_path / "a.yaml").write_text("form: {title: T, report: out}\njobs:\n" + steps)
    add_user(site, "joe", 4406)
    add_user(site, "kim", 4407)
    offer = ["template", "set", "two", "--batch", "a.yaml", "--image", IMAGE, *SMALL]
    site.goctl("joe", *offer, cwd=tmp_path)
    run = site.goctl("joe", "analysis", "run", "two", "-q", "--wait")
    site.admin("user", "leave", "joe", "--disable", "--give-to", "kim")
    assert len(site.api("kim", "GET", "/kept")["items"]) == 2
    assert status(site, "kim", "GET", f"/runs/{run}") == 404
    assert status(site, "eve", "DELETE", f"/runs/{run}") == 404
    site.api("kim", "DELETE", f"/runs/{int(run) + 1}")
    assert site.api("kim", "GET", "/kept")["items"] == []


def test_key_without_a_path_opens_what_a_guest_gets(site):
    (site.root / "private.txt").write_text("an upload")
    job = finished(site, "alice", "echo made >made.txt", "--upload", "private.txt")
    key = site.api("alice", "GET", f"/jobs/{job}/view")["key"]
    assert site.api("", "GET", f"/views/{key}/work/made.txt") == "made\n"
    assert status(site, "", "GET", f"/views/{key}/work/private.txt") in (403, 404)


def test_guests_are_those_of_all_versions(site):
    sheet = site.root / "versions.csv"

    def correct(job, value):
        sheet.write_text(f"sample,value\na,1\nb,{value}\n")
        job = site.goctl("alice", "rerun", "-q", job, "--changed", "--each-row", sheet)
        site.goctl("alice", "wait", job)
        return job

    def readable(user):
        return [status(site, user, "GET", f"/jobs/{job}") == 200 for job in versions]

    sheet.write_text("sample,value\na,1\nb,2\n")
    versions = [finished(site, "alice", "echo $value >out", "--each-row", sheet)]
    site.goctl("alice", "share", versions[0], "bob")
    versions.append(correct(versions[0], 3))
    site.goctl("alice", "share", versions[1], "eve")
    assert readable("bob") == readable("eve") == [True, True]
    listed = site.api("bob", "GET", "/results?kind=shared")["items"]
    assert [str(item["job"]) for item in listed] == versions[1:]
    site.goctl("alice", "share", "--remove", versions[1], "bob")
    assert (readable("bob"), readable("eve")) == ([False, False], [True, True])
    site.goctl("alice", "share", "--remove", versions[0], "eve")
    assert readable("eve") == [False, False]


@pytest.mark.parametrize("folder_mode", [0o2770, 0o770])
def test_each_member_keeps_results_in_the_folder_of_a_group(site, folder_mode):
    lab = site.data / f"lab{folder_mode}"
    lab.mkdir()
    os.chown(lab, 0, GROUP)
    lab.chmod(folder_mode)
    keep = ["--keep", "out", "--keep-on", f"data/{lab.name}/study/run"]
    for user in "alice", "bob":
        job = finished(site, user, f"echo {user} >out", *keep)
        assert [path.read_text() for path in lab.glob(f"study/run/{job}/**/out")] == [f"{user}\n"]
        assert mode(lab / "study/run" / job) & 0o777 == 0o755
    rename = f"cd /data/{lab.name}/study/run; mv {job} taken"
    site.api("admin", "PUT", "/users/eve", {"uid": EVE, "gid": EVE, "groups": [GROUP]})
    assert "not permitted" in site.goctl(
        "eve", "run", "--image", IMAGE, *SMALL, "-v", "data", "--wrap", rename, code=1
    )
    source = site.root / f"folder{folder_mode}"
    source.mkdir()
    source.chmod(0o775)
    for name, bits in ("shared", 0o664), ("private", 0o600), ("open", 0o666):
        (source / name).write_text(name)
        (source / name).chmod(bits)
    site.goctl("bob", "cp", source, f"data:{lab.name}/")
    copy = lab / source.name
    modes = [mode(copy / name) & 0o777 for name in (".", "shared", "private", "open")]
    assert modes == [0o775, 0o664, 0o600, 0o664]


def test_first_member_in_a_folder_replaces_no_file_of_another(site):
    lab = site.data / "first"
    lab.mkdir()
    os.chown(lab, 0, GROUP)
    lab.chmod(0o3770)
    finished(site, "alice", "echo alice >a", "--output", "a:data/first/study/a")
    finished(site, "bob", "echo bob >b", "--output", "b:data/first/study/b")
    assert (lab / "study").stat().st_uid == UID
    job = submit(site, "alice", "echo alice >b", "--output", "b:data/first/study/b")
    site.goctl("alice", "wait", job, code=125)
    (site.root / "b").write_text("alice")
    site.goctl("alice", "cp", site.root / "b", "data:first/study/b", code=5)
    assert (lab / "study/b").read_text() == "bob\n"
    site.goctl("alice", "cp", site.root / "b", "data:first/study/a")
    assert (lab / "study/a").read_text() == "alice"
    (site.root / "tree").mkdir()
    (site.root / "tree").chmod(0o775)
    site.goctl("alice", "cp", site.root / "tree", "data:first/")
    assert mode(lab / "tree") == 0o3775
    site.goctl("bob", "cp", site.root / "b", "data:first/tree/b")
    (site.root / "b").write_text("other")
    site.goctl("alice", "cp", site.root / "b", "data:first/tree/b", code=5)


def wait_closed(site, volume):
    """Health names a volume as soon as one node has closed it, and each node looks for itself."""

    def is_closed_on(node):
        return (
            site.request("head1", "admin", "GET", f"/volumes/{volume}/files?node={node}")[0] == 409
        )

    wait_until(lambda: all(map(is_closed_on, ["docker1", "process1"])), "both nodes close it")


def test_link_does_not_open_a_volume_for_some_users(site):
    outer = site.root / "outer"
    (outer / "inner").mkdir(parents=True)
    (outer / "inner/secret").write_text("of bob")
    (site.root / "link").symlink_to(outer)
    inner = {"host_path": f"{site.root}/link/inner", "mount_path": "/inner"}
    site.api("admin", "PUT", "/volumes/inner", {**inner, "access": {"users": ["bob"]}})
    site.api("admin", "PUT", "/volumes/outer", {"host_path": str(outer), "mount_path": "/outer"})
    wait_until(lambda: "outer opens inner" in advice(site).get("nested_volumes", ""), "advice")
    wait_closed(site, "outer")
    copy = ["cp", "outer:inner/secret", site.root / "secret"]
    for options in [], ["--node", "process1"]:
        assert "through a link" in site.goctl("eve", *copy, *options, code=9)
    job = submit(site, "eve", "cat /outer/inner/secret", "-v", "outer")
    wait_until(lambda: "through a link" in site.goctl("eve", "why", job), "the reason")
    site.api("admin", "DELETE", "/volumes/inner")
    site.goctl("eve", "wait", job)
    assert "nested_volumes" not in advice(site)
    site.api("admin", "DELETE", "/volumes/outer")


@pytest.mark.parametrize(
    "way", ["link of one user", "mount of one user", "mount of all", "mount of a part"]
)
def test_second_path_does_not_open_a_private_directory(site, way):
    top = site.root / way.replace(" ", "-")
    for folder in "open/bob", "homes":
        (top / folder).mkdir(parents=True)
    source, point = (top / "open/bob", top / "homes/bob")
    if way == "mount of all":
        source, point = (top / "homes", top / "open/bob")
    elif way == "mount of a part":
        source, point = (top / "homes/bob/part", top / "open/bob")
        source.mkdir(parents=True)
    with contextlib.ExitStack() as undo:
        if way == "link of one user":
            point.symlink_to(source)
        else:
            point.mkdir(exist_ok=True)
            subprocess.run(["mount", "--bind", source, point], check=True)
            undo.callback(subprocess.run, ["umount", "--lazy", point], check=True)
        (source / "secret").write_text("of bob")
        for name, path in ("open", "open"), ("homes", "homes/$USER"):
            volume = {"host_path": f"{top}/{path}", "mount_path": f"/{name}"}
            site.api("admin", "PUT", f"/volumes/{name}", volume)
            undo.callback(site.api, "admin", "DELETE", f"/volumes/{name}")
        wait_until(lambda: "open opens homes" in advice(site).get("nested_volumes", ""), "advice")
        wait_closed(site, "open")
        copy = ["cp", "open:bob/secret", top / "secret"]
        assert "through a link or a mount" in site.goctl("eve", *copy, code=9)


@pytest.mark.parametrize("way", ["copy", "job", "incomplete"])
def test_mount_closes_a_volume_before_its_next_use(site, way):
    top = site.root / f"late-{way}"
    for folder in "open/point", "closed/disk":
        (top / folder).mkdir(parents=True)
    (top / "closed/secret").write_text("of bob")
    with contextlib.ExitStack() as undo:
        for name, access in ("open", {}), ("closed", {"access": {"users": ["bob"]}}):
            volume = {"host_path": f"{top}/{name}", "mount_path": f"/{name}", **access}
            site.api("admin", "PUT", f"/volumes/{name}", volume)
            undo.callback(site.api, "admin", "DELETE", f"/volumes/{name}")
        if way == "incomplete":
            subprocess.run(["mount", "-t", "tmpfs", "none", top / "closed/disk"], check=True)
        finished(site, "bob", "cat /closed/secret", "-v", "open", "-v", "closed")
        site.goctl("bob", "cp", "closed:secret", top / "own")
        if way == "incomplete":
            subprocess.run(["umount", "--lazy", top / "closed/disk"], check=True)
            listing = ["admin", "volumes", "-o", "wide"]
            wait_until(
                lambda: "nothing is mounted" in site.goctl(*listing), "the volume is missing"
            )
        subprocess.run(["mount", "--bind", top / "closed", top / "open/point"], check=True)
        undo.callback(subprocess.run, ["umount", "--lazy", top / "open/point"], check=True)
        if way != "job":
            copy = ["cp", "open:point/secret", top / "secret"]
            assert "through a link or a mount" in site.goctl("eve", *copy, code=9)
        else:
            job = submit(site, "eve", "cat /open/point/secret", "-v", "open")
            wait_until(lambda: "or a mount" in site.goctl("eve", "why", job), "the reason")
            site.goctl("eve", "cancel", job)
            assert not site.api("eve", "GET", f"/jobs/{job}/wait?timeout=60").get("started_at")


def test_guest_of_a_step_gets_its_later_versions_and_loses_all(site, tmp_path):
    def run(text):
        step = {"name": "report", "image": IMAGE, "script": f"echo {text} > out"}
        (tmp_path / "study.json").write_text(json.dumps({"study": "shared", "jobs": [step]}))
        site.goctl("alice", "study", "run", "--cpu=1", "--mem=64M", tmp_path / "study.json")
        return site.api("alice", "GET", "/studies/shared")["steps"][0]["job"]

    first = run("one")
    site.goctl("alice", "share", "shared/report", "bob")
    second = run("two")
    assert "two" in site.goctl("bob", "files", "get", second, "work/out", "-")
    site.api("alice", "POST", f"/jobs/{second}/guests", {"remove": ["bob"]})
    for job in first, second:
        assert "no job" in site.goctl("bob", "show", job, code=3)


def test_new_results_get_the_group_that_their_folder_has_now(site):
    study = site.directory("regrouped")
    for group in GROUP, GROUP + 1:
        os.chown(study, UID, group)
        study.chmod(0o2750)
        job = finished(site, "alice", "echo >out", "--keep", "out", "--keep-on", "data/regrouped")
        assert [path.stat().st_gid for path in study.glob(f"{job}/**/out")] == [group]
    assert mode(study / job) == 0o2755


def test_audit_log_says_what_has_changed(site):
    def changes(*filters):
        events = json.loads(site.admin("audit", "-o", "json", *filters))
        return [change for event in events for change in event.get("changes", [])]

    add_user(site, "fay", 4402)
    site.admin("user", "set", "fay", "--role", "operator")
    site.goctl("fay", "secret", "set", "key", input="the value of a secret")
    site.goctl("admin", "project", "members", "add", "default", "fay")
    job = finished(site, "alice", "true", "--env", "KEY=the value of a variable")
    site.goctl("alice", "share", job, "fay")
    about = changes("--about", "fay")
    assert {"object": "user fay", "field": "role", "old": "user", "new": "operator"} in about
    assert {"object": "user fay", "field": "password", "new": "(hidden)"} in about
    assert {"object": "secret key of fay", "field": "value", "new": "(hidden)"} in about
    assert {"object": f"job {job} of alice", "field": "guests", "new": "fay"} in about
    assert any(change["object"] == "project default" for change in about)
    assert not any("bob" in change["object"] for change in about)
    assert {"object": f"job {job}", "new": "submitted"} in changes("--user", "alice")
    site.admin("policy", "set", "--keep-quota", "7G")
    assert f"software.keep_quota_bytes {50 << 30} → {7 << 30}" in site.admin("audit", "-n", "1")
    everything = site.admin("audit", "-o", "json", "-n", "1000")
    assert "the value of" not in everything and "argon2" not in everything
    assert changes("--until", "-1h") == [] and changes("--since", "2200-01-01") == []
    assert changes("--since", "-1h", "--about", "fay") == about
    assert status(site, "bob", "GET", "/audit?about=bob") == 403


def test_removed_member_gets_the_default_project_back(site):
    site.api("admin", "PUT", "/projects/imaging", {"members": ["eve"]})
    site.api("eve", "PUT", "/users/eve/default-project", {"project": "imaging"})
    site.goctl("admin", "project", "members", "remove", "imaging", "eve")
    assert site.job(finished(site, "eve", "true"))["project"] == "default"


def test_colleague_gets_the_results_of_a_person_who_leaves(site):
    def kept(user):
        return site.api("admin", "GET", f"/kept?user={user}")

    def leave(*options, code=0):
        return site.goctl("admin", "admin", "user", "leave", "gil", *options, code=code)

    add_user(site, "gil", 4403)
    add_user(site, "hal", 4404)
    (site.root / "raw.txt").write_text("an upload")
    options = ["--keep", "out", "--env", "KEY=a variable", "--upload", "raw.txt"]
    thesis = finished(site, "gil", "seq 50000 >out", "--name", "thesis", *options)
    wait_until(lambda: kept("gil")["items"][0]["state"] == "kept", "the job is kept")
    site.goctl("gil", "share", thesis, "eve")
    site.goctl("gil", "template", "set", "night", "--image", IMAGE, "--wrap", "true")
    schedule = {"template": "night", "cron": "0 3 1 1 *", "time_zone": "UTC"}
    site.api("gil", "PUT", "/schedules/night", schedule)
    running = submit(site, "gil", "sleep 600", "--name", "endless")
    shown = " ".join(leave().split())
    for text in f"{running} endless", "night 0 3 1 1 * active", f"{thesis} thesis eve":
        assert text in shown
    size = kept("gil")["usage_bytes"]
    assert status(site, "hal", "POST", "/users/gil/leave", {"give_to": "hal"}) == 403
    assert "nobody" in leave("--disable", "--give-to", "nobody", code=3)
    site.admin("policy", "set", "--keep-quota", "100K")
    assert "has room for" in leave("--disable", "--give-to", "hal", code=5)
    assert not site.api("admin", "GET", "/users/gil")["disabled"]
    site.admin("policy", "set", "--keep-quota", "50G")

    leave("--give-to", "hal")
    assert (kept("gil")["usage_bytes"], kept("hal")["usage_bytes"]) == (0, size)
    assert status(site, "gil", "DELETE", f"/jobs/{thesis}/kept") == 404
    assert status(site, "gil", "POST", f"/jobs/{thesis}/guests", {"remove": ["eve"]}) == 403
    leave("--disable", "--cancel")
    assert status(site, "gil", "GET", "/jobs") == 401
    wait_until(lambda: site.job(running)["state"] == "cancelled", "the job has ended")
    assert "paused" in leave()

    assert site.goctl("hal", "files", "get", thesis, "work/out", "-").endswith("50000")
    assert "thesis" in site.goctl("hal", "results")
    assert "a variable" not in site.goctl("hal", "show", thesis, "-o", "json")
    assert status(site, "hal", "GET", f"/jobs/{thesis}/files/content?path=work/raw.txt") != 200
    assert "bob, eve" in site.goctl("hal", "share", thesis, "bob")
    assert status(site, "bob", "POST", f"/jobs/{thesis}/guests", {"remove": ["eve"]}) == 403
    assert "eve" not in site.goctl("hal", "share", "--remove", thesis, "eve")
    site.goctl("hal", "keep", "--remove", thesis)
    assert kept("hal")["usage_bytes"] == 0
    assert {status(site, user, "GET", f"/jobs/{thesis}") for user in ("hal", "bob", "eve")} == {404}


def test_files_on_a_volume_are_listed_and_not_given_away(site):
    add_user(site, "ida", 4405)
    folder = site.data / "ida"
    folder.mkdir(mode=0o700)
    os.chown(folder, 4405, 4405)
    job = finished(site, "ida", "echo private >out", "--keep", "out", "--keep-on", "data/ida")
    assert f"data/ida/{job}" in site.admin("user", "leave", "ida", "--give-to", "bob")
    site.goctl("bob", "share", job, "eve")
    path = f"/jobs/{job}/files/content?path=work/out"
    assert [status(site, user, "GET", path) == 200 for user in ("bob", "eve")] == [False, False]
    folder.chmod(0o755)
    assert [status(site, user, "GET", path) for user in ("bob", "eve")] == [200, 200]
