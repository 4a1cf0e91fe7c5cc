"""What sets a lab up. `make test-vm` runs the whole playbook."""

import json
import os
import re
import shlex
import subprocess
import tomllib
from pathlib import Path

import pytest

from lab import PROGRAMS, Lab
from support.environments import environment
from support.processes import wait_until

ROLES = Path(__file__).parents[2] / "packaging/ansible/roles"
FRESH = {
    "node": {},
    "is_running": False,
    "has_password": False,
    "config": "#a = 1\n",
    "applied": "",
    "architecture": "amd64",
    "has_docker_snap": False,
}
HEAD = FRESH | {"node": {"cluster": "a", "head": True}, "is_running": True, "has_password": True}


def test_remedies_of_health_enable_what_users_lack():
    with Lab.create(PROGRAMS, is_isolated=True) as site:
        password = "a long password for programs"
        (site.root / "password").write_text(password + "\n")
        site.goagent(
            "head1",
            "init",
            "--setup-password-file",
            site.root / "password",
        ).wait()
        site.start("head1")
        site.login("setup", password=password)
        said = site.run_goctl("setup", "admin", "health").stderr
        assert said.count("advice: users cannot") == 5
        said = said.replace("HEAD", "head.example").replace("DOMAIN", "apps.example")
        for command in re.findall(r"goctl (admin [^;\n]*)", said):
            site.goctl("setup", *shlex.split(command))
        assert "advice" not in site.api("setup", "GET", "/health")


def test_health_names_an_app_whose_volume_no_node_has():
    with Lab.create(PROGRAMS, is_isolated=True) as site:
        site.init()
        site.join("process1")
        site.wait_ready()
        script = site.api("admin", "GET", "/apps/jupyter")["request"]["script"]
        site.admin("volume", "set", "books", "--path", site.root / "books", "--mount", "/b", "--rw")
        site.admin("app", "set", "jupyter", "--volume", "books")
        assert site.api("admin", "GET", "/apps/jupyter")["request"]["script"] == script

        def is_named():
            said = site.run_goctl("admin", "admin", "health").stderr
            return "cannot start the app jupyter, because no node has" in said

        wait_until(is_named, "it is named")
        (site.root / "books").mkdir()
        wait_until(lambda: not is_named(), "the directory is found")


@pytest.mark.parametrize(
    ("reached", "expected"),
    [
        ({"h1": FRESH, "h2": FRESH}, "new: True, on h1"),
        ({"h1": FRESH, "h2": HEAD}, "new: False, on h2"),
        ({"h1": FRESH, "h2": FRESH | {"applied": "1 a"}}, "one has run on h2"),
        ({"h1": FRESH}, "there may be one on h2, h3"),
        ({"h1": HEAD, "h2": HEAD | {"node": {"cluster": "b"}}}, "different clusters"),
        ({"h1": HEAD | {"config": "[node]\nname = 'x'"}}, "has settings of its own"),
        ({"h1": FRESH | {"has_docker_snap": True}, "h2": FRESH}, "h1 has Docker from the snap"),
    ],
)
def test_playbook_creates_no_second_cluster(tmp_path, reached, expected):
    for name in "agent", "client":
        (tmp_path / f"godocker-{name}_1_amd64.deb").touch()
    hosts = {name: {"godocker_host": reached.get(name)} for name in ("h1", "h2", "h3")}
    (tmp_path / "hosts.json").write_text(json.dumps({"heads": {"hosts": hosts}}))
    tasks = [
        {"import_role": {"name": str(ROLES / "godocker"), "tasks_from": "check"}},
        {"debug": {"msg": "new: {{ godocker_is_new }}, on {{ godocker_contact }}"}},
    ]
    done = run_playbook(tmp_path, list(reached), tasks)
    assert re.search(f'"msg": ".*{expected}', done.stdout), done.stdout + done.stderr
    assert (done.returncode == 0) == expected.startswith("new")


def test_configuration_has_the_settings_of_all_hosts_and_of_its_own(tmp_path):
    node = {"site_certificates": [{"chain": "/a", "key": "/b"}], "labels": {"room": "Süd 🧬"}}
    shared = {"node": node, "storage": {"shared_dir": "/nfs"}}
    own = {"storage": {"scratch_mib": 9}, "runtime": {"shared": False}}
    hosts = {"h1": {"godocker_config": shared, "godocker_host_config": json.dumps(own)}}
    (tmp_path / "hosts.json").write_text(json.dumps({"heads": {"hosts": hosts}}))
    role = ROLES / "godocker"
    template = {"src": str(role / "templates/goagent.toml.j2"), "dest": str(tmp_path / "toml")}
    tasks = [
        {"import_role": {"name": str(role), "tasks_from": "update"}, "when": False},
        {"template": template},
    ]
    done = run_playbook(tmp_path, ["h1"], tasks)
    assert done.returncode == 0, done.stdout + done.stderr
    assert tomllib.loads((tmp_path / "toml").read_text()) == {
        "backup": {"dir": "/var/backups/godocker"},
        "node": node | {"advertise": "h1"},
        "runtime": {"shared": False},
        "storage": {"shared_dir": "/nfs", "scratch_mib": 9},
    }


def test_first_job_passes_on_a_node_that_works_or_is_busy_and_fails_on_a_drained_one(tmp_path):
    with Lab.create(PROGRAMS, is_isolated=True) as site:
        site.init()
        site.join("process1")
        site.wait_ready()
        env = [f"{name}={value}" for name, value in site.goctl_env("admin").items()]
        variables = {
            "godocker_goctl": shlex.join(["env", *env, f"{PROGRAMS}/goctl", "--quiet"]),
            "godocker_dir": str(tmp_path),
            "godocker_contact": "h1",
            "godocker_host": {"node": {"name": "process1"}},
        }
        (tmp_path / "hosts.json").write_text(json.dumps({"heads": {"hosts": {"h1": {}}}}))

        def trial(seconds):
            (tmp_path / "untried").touch()
            role = {"name": str(ROLES / "godocker"), "tasks_from": "trial"}
            tasks = [
                {"set_fact": variables | {"godocker_trial_seconds": seconds}},
                {"import_role": role},
                {"debug": {"msg": "{{ godocker_trial_failure | default('runs jobs') }}"}},
            ]
            done = run_playbook(tmp_path, ["h1"], tasks)
            assert done.returncode == 0, done.stdout + done.stderr
            message = re.search('"msg": "(.*)"', done.stdout)[1]
            assert (tmp_path / "untried").exists() == (message != "runs jobs")
            return message

        assert trial(120) == "runs jobs"
        job = site.goctl("admin", "submit", "-q", "--exclusive", "--", "sleep", "600")
        wait_until(lambda: site.job(job)["state"] == "running", "the node is busy")
        assert trial(1) == "runs jobs"
        site.goctl("admin", "cancel", job)
        wait_until(lambda: site.job(job)["state"] == "cancelled", "the node is free")
        site.admin("node", "drain", "process1")
        assert re.search("has not succeeded within 1 s: .*drained", trial(1))


def run_playbook(folder, hosts, tasks):
    play = {"hosts": hosts, "connection": "local", "gather_facts": False, "tasks": tasks}
    (folder / "play.json").write_text(json.dumps([play]))
    argv = [environment("ansible") / "bin/ansible-playbook", "-i", "hosts.json", "play.json"]
    env = {"PATH": os.defpath, "HOME": folder, "LC_ALL": "C.UTF-8"}
    return subprocess.run(argv, cwd=folder, env=env, input="", capture_output=True, text=True)
