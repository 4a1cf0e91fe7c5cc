"""What sets a lab up. `make test-vm` runs the whole playbook."""

import json
import os
import re
import shlex
import subprocess
from pathlib import Path

import pytest

from lab import PROGRAMS, Lab
from support.environments import environment

ROLES = Path(__file__).parents[2] / "packaging/ansible/roles"
FRESH = {
    "node": {},
    "is_running": False,
    "has_password": False,
    "config": "#a = 1\n",
    "architecture": "amd64",
}
HEAD = FRESH | {"node": {"cluster": "a", "head": True}, "is_running": True, "has_password": True}


def test_remedies_of_health_enable_what_users_lack():
    with Lab.create(PROGRAMS, is_isolated=True) as site:
        password = "a long password for programs"
        (site.root / "password").write_text(password + "\n")
        site.goagent(
            "head1",
            "init",
            "--job-api",
            "confined",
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


@pytest.mark.parametrize(
    ("reached", "expected"),
    [
        ({"h1": FRESH, "h2": FRESH}, "new: True, on h1"),
        ({"h1": FRESH, "h2": HEAD}, "new: False, on h2"),
        ({"h1": FRESH}, "there may be one on h2, h3"),
        ({"h1": HEAD, "h2": HEAD | {"node": {"cluster": "b"}}}, "different clusters"),
        ({"h1": HEAD | {"config": "[node]\nname = 'x'"}}, "has settings of its own"),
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
    play = {"hosts": list(reached), "connection": "local", "gather_facts": False, "tasks": tasks}
    (tmp_path / "play.json").write_text(json.dumps([play]))
    argv = [environment("ansible") / "bin/ansible-playbook", "-i", "hosts.json", "play.json"]
    env = {"PATH": os.defpath, "HOME": tmp_path, "LC_ALL": "C.UTF-8"}
    done = subprocess.run(argv, cwd=tmp_path, env=env, input="", capture_output=True, text=True)
    assert re.search(f'"msg": ".*{expected}', done.stdout), done.stdout + done.stderr
    assert (done.returncode == 0) == expected.startswith("new")
