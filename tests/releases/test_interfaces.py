"""Nothing that a release offered is removed or narrowed, and the comparisons notice if it is."""

import copy
import re
import subprocess
import tomllib
from collections import Counter

import pytest

import commands
import interfaces
import layouts
import openapi
from release import PROGRAMS, RELEASES, SOURCE, assert_none, differences, load

# Released layouts whose bytes are now described in another way: by which layout, or by none.
REPLACED_LAYOUTS = {
    # Never stored or sent.
    "EntryResult (Option<Reply>)": "",
    # openraft's types. The empty id was a part of its metadata.
    "AppendEntriesRequest<TypeConfig>": "AppendRequest",
    "VoteRequest<TypeConfig>": "VoteRequest",
    "TransferLeaderRequest<TypeConfig>": "TransferRequest",
    "meta:SnapshotMeta": "meta:Applied,id:String",
    # Renamed.
    "\nStep (": "\nInitStep (",
    "Vec<Step>": "Vec<InitStep>",
    "StepResult": "InitStepResult",
    "StepProgress": "InitStepProgress",
    "StepPhase": "InitStepPhase",
}
# Unsafe defaults that were changed on purpose. The changelog has each, with its old behaviour.
CHANGED_DEFAULTS = {
    "/goagent/dev/--job-api/default: was 'full', is 'confined'",
    "/goagent/init/--job-api/default: was 'full', is 'confined'",
}


@pytest.fixture(params=RELEASES, ids=lambda path: path.name)
def released(request):
    return load(request.param / "release.json") | load(request.param / "interfaces.json.gz")


@pytest.fixture(scope="module")
def command_lines():
    return interfaces.command_lines(SOURCE, PROGRAMS)


def test_rest_api_serves_released_clients(released):
    is_previous = released["commit"] == load(RELEASES[-1] / "release.json")["commit"]
    current = interfaces.rest_api(SOURCE)
    assert_none(openapi.breaks(released["rest_api"], current, has_strict_clients=is_previous))


def test_commands_and_options_remain(released, command_lines):
    assert_none(set(differences(released["commands"], command_lines)) - CHANGED_DEFAULTS)


def test_configuration_keys_remain_with_their_defaults(released, tmp_path):
    text = released["configuration"]
    assert_none(differences(tomllib.loads(text), tomllib.loads(interfaces.configuration(SOURCE))))
    file = tmp_path / "goagent.toml"
    for content, code in ((text, 0), (text + "unknown = 1", 1)):
        file.write_text(content)
        argv = [PROGRAMS / "goagent", "--config", file, "package", "cluster-versions"]
        assert subprocess.run(argv).returncode == code


def test_released_golden_files_are_unchanged(released):
    assert_none(differences(released["golden_files"], interfaces.golden_files(SOURCE)))


def test_stored_types_grow_only_with_the_mark_of_a_later_version(released):
    text = "\n".join(released["layouts"])
    for old, new in REPLACED_LAYOUTS.items():
        text = re.sub(rf"(?<!\w){re.escape(old)}", new, text)
    version = released["cluster_version"]
    changed = Counter(filter(None, text.splitlines())) - Counter(layouts.of_source(SOURCE, version))
    problem = f"changed without the mark of a version after {version}"
    assert_none(f"{layout.split()[0]} {problem}; it was `{layout}`" for layout in changed)


@pytest.mark.parametrize(
    ("variants", "is_compatible"),
    [
        ('A(u8, #[serde(default, with = "Since::<3>")] u8), B', True),
        ('A(u8), B, C { #[serde(with = "VariantSince::<3>")] a: u8 }', True),
        ('A(u8), B, #[serde(with = "UnitVariantSince::<3>")] C', True),
        ('A(u8), #[serde(with = "UnitVariantSince::<3>")] C, B', False),
        ('A(u8), B, C(#[serde(default, with = "Since::<3>")] u8)', False),
        ('A(u8, #[serde(default, with = "Since::<2>")] u8), B', False),
        ("A(u8, u8), B", False),
        ("A(u8), B, C", False),
        ("A(i8), B", False),
        ("B, A(u8)", False),
    ],
)
def test_changed_layout_is_noticed(variants, is_compatible):
    [layout] = layouts.parse(f"#[derive(Serialize)]\nenum E {{\n{variants}\n}}", 2)
    assert (layout == "E A(u8) B()") == is_compatible


@pytest.mark.parametrize(
    ("path", "value", "problem"),
    [
        ("paths /api/v1/queues get", None, "GET /api/v1/queues: removed"),
        ("paths /api/v1/jobs get parameters", [], "query tag: removed"),
        ("paths /api/v1/jobs post responses 201", None, "201: removed"),
        ("JobRequest properties nice", None, "nice: removed"),
        ("JobRequest required", ["image"], "image: now required"),
        ("JobRequest properties cpu type", "integer", "cpu: type changed"),
        ("JobRequest properties gpus maximum", 8, "gpus: maximum changed"),
        ("Job required", [], "id: now optional"),
        ("Job properties owner type", ["string", "null"], "owner: type changed"),
        ("Scope enum", ["read"], "value jobs removed"),
        ("JobState enum", ["new"], "reject the value new"),
        ("QueueRequest properties color", {"type": "string"}, "reject an unknown field"),
    ],
)
def test_narrowed_rest_api_is_noticed(path, value, problem):
    old = load(RELEASES[0] / "interfaces.json.gz")["rest_api"]
    new = copy.deepcopy(old)
    *parents, key = path.split()
    node = new if parents[0] == "paths" else new["components"]["schemas"]
    for parent in parents:
        node = node[parent]
    node[key] = value
    if value is None:
        del node[key]
    assert problem in "\n".join(openapi.breaks(old, new))


HELP = """Usage: goctl ps [OPTIONS] [JOB]...

Arguments:
  [JOB]...  Jobs

Options:
  -a, --all             Also finished jobs
      --output <FORMAT>
          Format [default: csv] [env: GOCTL_OUTPUT] [possible values: csv,
          json]
"""


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("-a,", "   "),
        ("--output", "--format"),
        ("--all", "--all <YES>"),
        ("json", "yaml"),
        ("default: csv", "default: json"),
        ("GOCTL_", "GO_"),
        ("[JOB]", "<JOB>"),
        ("...", ""),
    ],
)
def test_narrowed_command_is_noticed(old, new):
    before = commands.parse(HELP)
    assert_none(differences(before, commands.parse(HELP + "      --new  A new option\n")))
    assert list(differences(before, commands.parse(HELP.replace(old, new))))
