"""Plugins and Python programs of each release still work, and the comparisons notice if not."""

import subprocess

import pytest

import plugins
import python_api
from release import PROGRAMS, RELEASES, SOURCE, assert_none, differences, load

# Since 0.5.0, a download moves the results of other jobs aside.
CHANGED_DEFAULTS = [f"download/parameters/{name}/default" for name in ("supersede", "move_aside")]


@pytest.fixture(params=RELEASES, ids=lambda path: path.name)
def released(request):
    return load(request.param / "extensions.json.gz")


@pytest.fixture(scope="module")
def current_python():
    return python_api.of_source(SOURCE)


def test_python_names_and_signatures_remain(released, current_python):
    found = differences(released["python"], current_python)
    assert_none(one for one in found if not any(name in one for name in CHANGED_DEFAULTS))


def test_plugin_messages_only_grow(released):
    assert_none(plugins.breaks(released["plugins"], plugins.of_source(SOURCE)))


@pytest.mark.parametrize(
    "answer", ['"order": shortest_first()', '"placements": first_fit(shortest_first())']
)
def test_released_scheduler_plugin_runs(released, answer, tmp_path):
    assert '"order": shortest_first()' in released["policy.py"]
    program = tmp_path / "policy.py"
    program.write_text(released["policy.py"].replace('"order": shortest_first()', answer))
    program.chmod(0o755)
    workload = ["--synthetic", "--jobs", "30", "--nodes", "2"]
    subprocess.run(
        [PROGRAMS / "goctl", "simulate", *workload, "--policy", f"exec:{program}"], check=True
    )


PROTOCOL = """const VERSION: u32 = 1;
const VERB: &str = "run";
#[derive(Serialize)]
struct Request {
    name: String,
}
#[derive(Deserialize)]
struct Answer {
    id: u64,
    #[serde(default)]
    ports: Vec<u16>,
}
"""


@pytest.mark.parametrize(
    ("old", "new", "is_compatible"),
    [
        ("name: String,", "name: String, more: u8,", True),
        ("id: u64,", "id: u64, more: Option<u8>,", True),
        ("id: u64,", "#[serde(default)] id: u64,", True),
        ("id: u64,", "id: u64, more: u8,", False),
        ("#[serde(default)]", "", False),
        ("name: String", "title: String", False),
        ("name: String", "name: Option<String>", False),
        ("name: String", '#[serde(rename = "title")] name: String', False),
        ('"run"', '"start"', False),
        ("= 1", "= 2", False),
    ],
)
def test_changed_protocol_is_noticed(old, new, is_compatible):
    before, after = ({"p": plugins.parse(text)} for text in (PROTOCOL, PROTOCOL.replace(old, new)))
    assert (not list(plugins.breaks(before, after))) == is_compatible


@pytest.mark.parametrize(
    ("changed", "is_compatible"),
    [
        (lambda job, wait=1, *, tail=None, more=0: 0, True),
        (lambda job=0, wait=1, *, tail=None: 0, True),
        (lambda job, wait=1, *, tail=None, more: 0, False),
        (lambda job, more=0, wait=1, *, tail=None: 0, False),
        (lambda job, *, wait=1, tail=None: 0, False),
        (lambda job, wait=2, *, tail=None: 0, False),
        (lambda job, wait=1: 0, False),
    ],
)
def test_changed_signature_is_noticed(changed, is_compatible):
    before = python_api.describe(lambda job, wait=1, *, tail=None: 0)
    assert (not list(differences(before, python_api.describe(changed)))) == is_compatible
