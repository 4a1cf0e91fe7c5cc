"""`--environment` with uv, micromamba and pixi, and packages from a server of the test."""

import contextlib
import json
import os
import random
import re
import shutil
import signal
import subprocess
import threading
from pathlib import Path

import pytest

from everyday import type_page
from lab import PROGRAMS, SMALL, Lab, docker
from nodes import PASSWORD
from package_server import CHANNEL, INDEX, PackageServer
from scenario_2 import MOUNT_POINT, mount_point
from support import environments
from support.packages import installed
from support.processes import Process, wait_until

IMAGE = "godocker/python:3"
CONDA = Path(os.environ["GODOCKER_CACHE"], "conda")
TOOLS = {name: CONDA / name / "bin" / name for name in ("uv", "micromamba", "pixi")}
DOCS = Path(__file__).parents[2] / "docs"
# This interpreter uses the standard library of the image.
PYTHON = {"bin/python": Path("/usr/bin/python3").read_bytes(), "pyvenv.cfg": b"home = /usr/bin\n"}


@pytest.fixture(scope="module")
def lab():
    if not all(tool.exists() for tool in TOOLS.values()):
        pytest.skip("needs uv, micromamba and pixi from conda-forge")
    subprocess.run([Path(__file__).parents[2] / "packaging/images.sh", IMAGE], check=True)
    with Lab.create(PROGRAMS, is_isolated=True) as site:
        site.ports["head1"] = 8302
        os.umask(0o077)
        site.init()
        site.join("docker2")
        os.umask(0o022)
        site.add_alice()
        tools = site.root / "tools"
        shutil.copytree(CONDA / "uv", tools, symlinks=True)
        shutil.copy(TOOLS["micromamba"], tools)
        shutil.copy("/etc/ssl/certs/ca-certificates.crt", tools)
        site.admin("volume", "set", "tools", "--path", tools, "--mount", tools)
        site.admin("policy", "set", "--build-network", "host", "--build-volume", "tools")
        site.admin("policy", "set", "--package-indexes", INDEX, "--conda-channels", CHANNEL)
        site.admin("policy", "set", "--default-image", IMAGE)
        site.wait_ready()
        yield site


@pytest.fixture(scope="module", autouse=True)
def packages(lab):
    with PackageServer(lab.root / "packages") as server:
        server.add_wheel("base", "1.0")
        server.add_conda("aligner", "1.0")
        server.add_conda("python", "3.11.0", files=PYTHON)
        server.add_conda("pip", "1.0")
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        yield server
        server.shutdown()


def write(lab, name, text, encoding="utf-8"):
    file = lab.root / name
    file.parent.mkdir(exist_ok=True)
    file.write_bytes(text.encode(encoding))
    return file


def run(lab, file, script, *options, user="alice", code=0):
    args = ["run", *SMALL, "--environment", file, *options, "--wrap", script]
    return lab.run_goctl(user, *args, code=code)


def run_failing(lab, file):
    return run(lab, file, "true", code=125).stderr


def run_refused(lab, file, *options, user="alice"):
    return run(lab, file, "true", *options, user=user, code=2).stderr


def environment_of(lab, done):
    return lab.api("alice", "GET", "/uploads/" + re.search(r"environment (\w+)", done.stderr)[1])


def lock(tool, manifest):
    env = {"HOME": str(manifest.parent / "home"), "PATH": "/usr/bin:/bin"}
    subprocess.run([TOOLS[tool], "lock"], cwd=manifest.parent, env=env, check=True, timeout=60)
    return manifest.with_name(f"{tool}.lock")


@contextlib.contextmanager
def policy(lab, **changes):
    before = lab.api("admin", "GET", "/policy/software")
    lab.api("admin", "PUT", "/policy/software", before | changes)
    try:
        yield
    finally:
        lab.api("admin", "PUT", "/policy/software", before)


def test_lost_environment_is_built_again(lab, packages):
    packages.add_wheel("tally", "1.0")
    file = write(lab, "tally.txt", "tally\n")
    built = environment_of(lab, run(lab, file, "tally"))
    args = ["--hold", "--environment", file, "--", "tally"]
    failing, held = lab.submit(*args, image=IMAGE), lab.submit(*args, image=IMAGE)
    shutil.rmtree(lab.root / "head1/uploads")
    shutil.rmtree(lab.root / "docker2/upload-cache/environments")
    lab.goctl("alice", "release", failing)
    lab.run_goctl("alice", "wait", failing, code=125)
    assert "`tally.txt` is lost" in lab.job(failing)["message"]
    assert "`tally.txt` is lost" in run_refused(lab, built["id"])

    again = run(lab, file, "tally")
    assert "builds it" in again.stderr and again.stdout == "tally 1.0\n"
    lab.goctl("alice", "release", held)
    lab.goctl("alice", "wait", held)


def test_environment_is_built_once_for_each_user(lab, packages):
    packages.add_wheel("plot", "1.0", "base")
    file = write(lab, "requirements.txt", "plot\nbase>=1\n")
    first = run(lab, file, "plot")
    assert first.stdout == "plot 1.0\n"
    built = environment_of(lab, first)
    assert f"(requirements.txt): job {built['build']} builds it" in first.stderr
    assert "plot==1.0" in lab.goctl("alice", "uploads", "show", built["id"])
    left = lab.goctl("alice", "files", "ls", built["build"], "work")
    assert "packages.txt" in left and "cache" not in left

    packages.add_wheel("plot", "2.0")
    write(lab, "more/base.txt", "Base >= 1  # für alle\r\n", "cp1252")
    same = write(lab, "windows.txt", "-r more/base.txt\r\n\r\nplot\r\n", "utf-16")
    second = run(lab, same, "plot; python -vc 'import plot'; ! touch $GO_ENVIRONMENT/new")
    assert second.stdout == "plot 1.0\n"
    assert f"(windows.txt): ready\njob {built['build'] + 2} " in second.stderr
    assert "Read-only file system" in second.stderr
    assert re.search(r"plot\S+pyc matches", second.stderr)

    lab.api("admin", "PUT", "/users/bob", {"uid": 4322, "gid": 4322})
    lab.api("admin", "PUT", "/users/bob/password", {"password": PASSWORD})
    lab.login("bob")
    assert "bob has no upload" in run_refused(lab, built["id"], user="bob")
    assert run(lab, file, "plot", user="bob").stdout == "plot 2.0\n"
    assert run(lab, file, "plot").stdout == "plot 1.0\n"

    lab.goctl("alice", "rerun", "--wait", built["build"] + 1)
    lab.goctl("alice", "uploads", "rm", built["id"])
    assert run(lab, file, "plot").stdout == "plot 2.0\n"
    refused = lab.run_goctl("alice", "rerun", built["build"] + 1, code=9)
    assert "its versions may differ" in refused.stderr


def test_rerun_takes_corrected_packages(lab):
    failed = run(lab, write(lab, "typo.txt", "bsae"), "base", "--array", "1-2", code=125)
    assert "==>" not in failed.stderr
    job = re.search(r'job (\d+) ".*" submitted', failed.stderr)[1]
    fixed = write(lab, "typo.txt", "base==1.0")
    lab.goctl("alice", "rerun", "--wait", "--failed", "--environment", fixed, job)
    assert "the packages stay as they were" in lab.run_goctl("alice", "rerun", "last").stderr


def test_activation_scripts_run_before_the_job(lab, packages):
    script = b'set -- other; echo active; export JAVA_HOME="$CONDA_PREFIX/jvm"\n'
    packages.add_conda("jdk", "1.0", files={"etc/conda/activate.d/jdk.sh": script})
    done = run(lab, write(lab, "jdk.yml", "dependencies: [jdk]"), "echo $JAVA_HOME")
    assert done.stdout == "/mnt/environment/jvm\n"


def test_schedule_waits_for_its_environment(lab):
    rows = write(lab, "rows.csv", "sample\n" + "".join(f"sample{n}\n" for n in range(9_000)))
    for package, code in [("missing", 1), ("base==1.0", 0)]:
        options = ["--environment", write(lab, "night.txt", package), "--each-row", rows]
        args = ["night", "--cron", "0 0 29 2 *", "--time-zone", "UTC", *SMALL, *options]
        lab.run_goctl("alice", "schedule", "set", *args, "--wrap", "base", code=code)
        assert len(lab.api("alice", "GET", "/schedules")["items"]) == 1 - code
    assert lab.api("alice", "GET", "/templates/schedule.night")["spec"]["image"] == IMAGE
    lab.goctl("alice", "schedule", "rm", "night")


def test_everyday_work_runs_as_the_manual_shows(lab, packages):
    packages.add_wheel("tabulate", "1.0")
    type_page(
        DOCS, lab.root / "laptop", lab.goctl_env("alice") | {"PATH": f"{PROGRAMS}:{os.defpath}"}
    )


@pytest.mark.parametrize("has_r", [False, pytest.param(True, marks=pytest.mark.long)])
def test_everyday_work_runs_on_a_development_cluster(packages, tmp_path, has_r):
    packages.add_wheel("tabulate", "1.0")
    real = f'#!/bin/sh\nexec {CONDA}/r-parallelly/bin/Rscript "$@"\n'
    packages.add_conda("r-base", "4.0", files={"bin/Rscript": real.encode()})
    shutil.copytree(packages.root / "lab", packages.root / "dev/conda-forge", dirs_exist_ok=True)
    path = f"{PROGRAMS}:{TOOLS['uv'].parent}:{TOOLS['micromamba'].parent}:{os.defpath}"
    env = {"PATH": path, "GOCTL_CONFIG": f"{tmp_path}/dev/goctl.toml"}
    argv = [
        "env",
        f"PATH={path}",
        "goagent",
        "dev",
        "--runtime",
        "process",
        "--dir",
        tmp_path / "dev",
    ]
    dev = Process(argv, name="goagent dev", stop_signal=signal.SIGTERM)
    try:
        dev.wait_until(lambda: "ready;" in dev.stdout)
        # Only because the test has no network.
        sources = [
            "--package-indexes",
            INDEX,
            "--conda-channels",
            CHANNEL.replace("lab", "dev/conda-forge"),
        ]
        subprocess.run(["goctl", "admin", "policy", "set", *sources], env=env, check=True)
        type_page(DOCS, tmp_path / "laptop", env, has_r)
    finally:
        dev.stop()


def test_exported_conda_file_with_pip_list(lab):
    write(lab, "pip.txt", "# shared\nbase \\\n  ==1.0\n")
    text = "name: x\nchannels: [lab, defaults]\ndependencies:\n  - lab::aligner=1.0=0\n"
    text += "  - pip:\n    - -r pip.txt\nprefix: C:\\Users\\ada\\envs\\x\n"
    done = run(lab, write(lab, "exported", text), "aligner; base")
    assert done.stdout == "aligner 1.0\nbase 1.0\n"
    assert {"aligner=1.0=0", "base==1.0"} < set(environment_of(lab, done)["packages"])


@pytest.mark.parametrize("name", ["project", "workspace"])
def test_uv_lock_gives_its_versions_for_linux(lab, packages, name):
    packages.add_wheel(name, "1.0", "base; extra == 'all'")
    packages.add_wheel("winonly", "1.0")
    text = '[project]\nname = "study"\nversion = "1"\nrequires-python = ">=3.9"\n'
    text += f'dependencies = ["{name}[all]", "winonly; os_name == \'nt\'"]\n'
    index = f'[[tool.uv.index]]\nurl = "{INDEX}"\ndefault = true\n'
    root = text if name == "project" else '[tool.uv.workspace]\nmembers = ["member"]\n'
    manifest = write(lab, f"{name}/pyproject.toml", root + index)
    write(lab, f"{name}/member/pyproject.toml", text)
    file = lock("uv", manifest)
    packages.add_wheel(name, "2.0")
    done = run(lab, file, name)
    assert done.stdout == f"{name} 1.0\n"
    assert environment_of(lab, done)["packages"][1:] == ["base==1.0", f"{name}==1.0"]

    text = file.read_text()
    file.write_text(re.sub(r"sha256:\w{8}", "sha256:00000000", text))
    assert "Hash mismatch" in run_failing(lab, file)
    file.write_text(text.replace("/simple", "/other"))
    assert re.search(r"uv.lock, line \d+: \S+ is not an index", run_refused(lab, file))
    file.write_text(text.replace(">=3.9", ">=3.99"))
    assert "the image has no suitable Python" in run_failing(lab, file)


def test_pixi_lock_gives_its_versions_for_linux(lab, packages):
    script = {"bin/.caller-post-link.sh": b"$PREFIX/bin/zipper >$PREFIX/linked\n"}
    packages.add_conda("caller", "1.0", "zipper >=1", files=script)
    packages.add_conda("zipper", "1.0")
    packages.add_wheel("stats", "1.0")
    text = f"""
        [workspace]
        channels = ["{CHANNEL}"]
        platforms = ["linux-64", "linux-aarch64", "osx-arm64"]
        conda-pypi-map = {{}}
        pypi-options.index-url = "{INDEX}"
        [dependencies]
        caller = "*"
        python = "*"
        [target.osx-arm64.dependencies]
        aligner = "*"
        [pypi-dependencies]
        stats = "*"
    """
    file = lock("pixi", write(lab, "pixi/pixi.toml", text))
    packages.add_conda("caller", "2.0")
    packages.add_wheel("stats", "2.0")
    done = run(lab, file, "caller; stats; cat $GO_ENVIRONMENT/linked")
    assert done.stdout == "caller 1.0\nstats 1.0\nzipper 1.0\n"
    expected = ["caller=1.0=0", "python=3.11.0=0", "zipper=1.0=0", "stats==1.0"]
    assert environment_of(lab, done)["packages"] == expected

    text = file.read_text()
    file.write_text(re.sub(r"sha256: \w{8}", "sha256: aaaaaaaa", text, count=2))
    assert "SHA256" in run_failing(lab, file)
    file.write_text(text.replace("linux-", "win-"))
    assert "no packages for Linux" in run_refused(lab, file)
    file.write_text(text.replace("/lab/", "/other/"))
    assert re.search(r"pixi.lock, line \d+: \S+ is not a channel", run_refused(lab, file))


def test_image_without_python_gets_one(lab):
    docker("run", "--name=bare", "--network=none", IMAGE, "sh", "-c", "rm /usr/bin/python3*")
    docker("commit", "bare", "bare:1")
    done = run(lab, write(lab, "bare.txt", "base"), "base", "--image", "bare:1")
    assert "python=3.11.0=0" in environment_of(lab, done)["packages"]


def test_failed_build_shows_the_message_of_the_solver_and_is_repeated(lab, packages):
    file = write(lab, "late.txt", "late==3\n")
    assert "No solution found" in run_failing(lab, file)
    packages.add_wheel("late", "3")
    assert run(lab, file, "late").stdout == "late 3\n"


def test_packages_for_gpus_are_built_without_one_within_the_limits_of_the_queue(lab, packages):
    packages.add_conda("trainer", "1.0", "__cuda >=12")
    text = "dependencies: [trainer]"
    assert "__cuda" in run_failing(lab, write(lab, "gpu.yml", text))
    lab.admin("queue", "set", "small", "--max-time", "5m", "--max-cpu", "0.9", "--max-mem", "1G")
    body = {"name": "gpu.yml", "content": text, "gpus": True, "queue": "small"}
    built = lab.api("alice", "POST", "/environments", body)
    assert lab.api("alice", "POST", "/environments", body)["build"] == built["build"]
    assert run(lab, built["id"], "trainer").stdout == "trainer 1.0\n"


def test_missing_tools_and_network_are_named(lab):
    file = write(lab, "site.txt", "base<9\n")
    (lab.root / "tools/build.env").write_text("UV_HTTP_RETRIES=0\n")
    for change, code, message in [
        ({"build_volume": None}, 125, "uv is neither in the build volume nor in the image"),
        ({"build_volume": "gone"}, 2, "volume gone with the build tools is missing"),
        ({"build_network": "none"}, 2, "--build-network"),
        ({"build_network": "bridge"}, 125, "this node cannot reach an index"),
    ]:
        with policy(lab, **change):
            assert message in run(lab, file, "true", code=code).stderr
    assert "no node runs jobs" in run_refused(lab, file, "--constraint", "quantum")


def test_constraints_manifests_and_lists_of_conda(lab, packages):
    for version in "1.0", "2.0":
        packages.add_wheel("limited", version)
    write(lab, "kinds/limits.txt", "limited<2\nabsent==1\n")
    project = '[project]\nname = "study"\nversion = "1"\ndescription = """x"""\n'
    of_uv = 'dependencies = ["limited"]\n[tool.uv]\nconstraint-dependencies = ["limited<2"]'
    for name, text, program in [
        ("requirements.txt", "-c limits.txt\nlimited", "limited"),
        ("pyproject.toml", project + 'dependencies = ["limited<2"]', "limited"),
        ("pyproject.toml", project + of_uv, "limited"),
        ("export.txt", "# platform: linux-64\naligner=1.0=0", "aligner"),
        ("explicit.txt", f"@EXPLICIT\n{CHANNEL}/noarch/aligner-1.0-0.tar.bz2", "aligner"),
    ]:
        assert run(lab, write(lab, f"kinds/{name}", text), program).stdout == f"{program} 1.0\n"


def test_variables_are_those_of_micromamba(lab, packages):
    packages.add_conda("ocr", "1.0", files={"etc/conda/env_vars.d/ocr.json": b'{"DATA": "a b"}'})
    text = f"channels: [{CHANNEL}]\ndependencies: [ocr]\nvariables: {{MODE: 3.10}}"
    file, script = write(lab, "ocr/ocr.yml", text), "printenv DATA MODE"
    own = f"micromamba create -qy -p ./env -f {file} >&2; micromamba run -p ./env {script}"
    expected = run_tool(file, own)
    assert run(lab, file, script).stdout == expected == "a b\n3.10\n"


def test_failed_script_of_a_package_fails_the_build(lab, packages):
    packages.add_conda("annot", "1.0", files={"bin/.annot-post-link.sh": b"echo no data; exit 1"})
    assert "no data" in run_failing(lab, write(lab, "annot.yml", "dependencies: [annot]"))


SUBMIT = """import godocker, sys
request = dict(argv=["python", "-m", "own"], uploads=".", environment=sys.argv[1])
print(godocker.Cluster().submit(**request).id)
"""
BACKEND = """import os, zipfile
def build_editable(directory, *_, **__):
    name = "own-1-py3-none-any.whl"
    with zipfile.ZipFile(f"{directory}/{name}", "w") as wheel:
        wheel.writestr("own.pth", os.path.abspath("src"))
        wheel.writestr("own-1.dist-info/METADATA", "Metadata-Version: 2.1\\nName: own\\nVersion: 1")
        wheel.writestr("own-1.dist-info/WHEEL", "Wheel-Version: 1.0\\nTag: py3-none-any")
        wheel.writestr("own-1.dist-info/RECORD", "")
    return name
"""


def test_edited_code_never_runs_in_its_old_form(lab):
    folder = write(lab, "own/backend.py", BACKEND).parent
    system = '[build-system]\nrequires = []\nbuild-backend = "backend"\nbackend-path = ["."]'
    write(lab, "own/pyproject.toml", system)
    write(lab, "own/requirements.txt", "base\n-e .")
    args = [*SMALL, "--upload=.", "--environment=requirements.txt", "--", "python", "-m", "own"]
    for value, state in [(1, "builds it"), (1, "ready"), (2, "builds it")]:
        if state != "ready":
            write(lab, "own/src/own.py", f"print({value})")
        done = lab.run_goctl("alice", "run", *args, cwd=folder)
        assert done.stdout == f"{value}\n" and state in done.stderr
    refused = lab.run_goctl("alice", "rerun", "--upload=.", "last", cwd=folder, code=2)
    assert "add --environment" in refused.stderr

    write(lab, "own/src/own.py", "print(3)")
    argv = [environments.environment("tools") / "bin/python", "-c", SUBMIT]
    env = lab.goctl_env("alice") | {"PYTHONPATH": str(installed()), "PATH": str(lab.programs)}
    options = {"cwd": folder, "env": env, "capture_output": True, "text": True}
    old = environment_of(lab, done)["id"]
    assert "copy of local code" in subprocess.run([*argv, old], **options).stderr
    job = subprocess.run([*argv, "requirements.txt"], check=True, **options).stdout.strip()
    assert lab.goctl("alice", "logs", "-f", job) == "3"


def test_environment_has_the_packages_of_one_version_of_its_image(lab, packages):
    def build_image(version):
        packages.add_wheel("frame", version)
        wheel = (packages.root / f"simple/frame/frame-{version}-py3-none-any.whl").read_bytes()
        script = "cat >w; python3 -m zipfile -e w /usr/lib/python3/dist-packages"
        name = f"frame{version}"
        docker(
            "run", "-i", "--name", name, "--network=none", IMAGE, "sh", "-c", script, input=wheel
        )
        docker("commit", name, "frame:1")

    build_image("1.0")
    packages.add_wheel("frame", "3.0")
    packages.add_wheel("addon", "1.0", "frame")
    file = write(lab, "addon.txt", "addon")
    args = ["addon; python -c 'import frame; frame.main()'", "--image", "frame:1"]
    assert run(lab, file, *args).stdout == "addon 1.0\nframe 1.0\n"
    build_image("2.0")
    assert "built for another version" in run(lab, file, *args, code=125).stderr


def run_tool(file, script):
    """The output of a script that uses the tools themselves, beside the file."""
    path = ":".join(str(tool.parent) for tool in TOOLS.values())
    env = {"HOME": str(file.parent / "home"), "PATH": f"{path}:/usr/bin:/bin"}
    env["UV_DEFAULT_INDEX"] = INDEX
    return subprocess.check_output(["sh", "-ec", script], cwd=file.parent, env=env, text=True)


@pytest.mark.parametrize("seed", range(int(os.environ.get("PACKAGE_SEEDS", "3"))))
def test_generated_file_gives_what_its_tool_installs(lab, packages, seed):
    rng = random.Random(seed)
    names = [f"s{seed}p{index}" for index in range(8)]
    file = ["requirements.txt", "pyproject.toml", "environment.yml"][seed % 3]
    is_conda = file.endswith(".yml")
    # Each range includes 1.5, so there is a solution.
    ranges = ["", "<2", ">=1.1,<3", "==1.5", "!=3.0", "~=1.0", " >= 1.5", "<=1.10"]
    ranges += ["=1", "=1.5=0", " 1.5|2.0", " 1.*"] if is_conda else ["==1.*", "[all]", " (<3)"]
    for name, needed in zip(names, [*names[4:], None, None, None, None], strict=True):
        for version in "1.0", "1.5", "1.10", "2.0", "3.0", "4.0rc1":
            extra = "" if is_conda else rng.choice(["", "; extra == 'all'"])
            depends = [f"{needed} {rng.choice(['<2', '>=1'])}{extra}"] if needed else []
            (packages.add_conda if is_conda else packages.add_wheel)(name, version, *depends)
    specs = [name + rng.choice(ranges) for name in rng.choices(names[:4], k=5)]
    markers = ["", "", "; os_name == 'nt'", ' ; python_version>="3.9" or os_name=="nt"']
    if is_conda:
        value = rng.choice(["a b", "007", "1.10", "true", "é", '"x#y"', "$HOME"])
        text = f"channels: [{CHANNEL}]\nvariables:\n  MODE: {value}\ndependencies:\n"
        text += "".join(f"  - {spec}{rng.choice(['', ' # why'])}\n" for spec in specs)
        own = f"micromamba create -qy -p ./env -f {file} >&2; micromamba run -p ./env"
    else:
        specs = [rng.choice([spec, spec.upper()]) + rng.choice(markers) for spec in specs]
        text = f'[project]\nname = "a"\nversion = "1"\ndependencies = {json.dumps(specs)}'
        if file.endswith(".txt"):
            write(lab, f"seed{seed}/more.txt", f"{names[4]}<1.10\n{names[1]}<3")
            specs.append(rng.choice(["-r more.txt", "-c more.txt", "--constraint=more.txt"]))
            text = "".join(spec + rng.choice(["\n", "\r\n", "  # why\n\n"]) for spec in specs)
        own = f"uv venv -q; uv pip install -qr {file}; PATH=$PWD/.venv/bin:$PATH"
    file = write(lab, f"seed{seed}/{file}", text)
    script = "; ".join([*names, "printenv MODE", "true"])
    expected = run_tool(file, f"{own} sh -c '{script}'")
    assert run(lab, file, script).stdout == expected != "", text


def test_uv_lock_keeps_the_index_of_each_package(lab, packages):
    packages.add_wheel("tensor", "1.0", "kernel", index="simple2")
    for index in "simple", "simple2":
        packages.add_wheel("kernel", "1.0", index=index)
    text = f"""
        project = {{name = "a", version = "1", requires-python = ">=3", dependencies = ["tensor"]}}
        [tool.uv]
        sources.tensor.index = "gpu"
        index = [{{name = "gpu", url = "{INDEX}2", explicit = true}}]
    """
    manifest = write(lab, "indexes/pyproject.toml", text)
    run_tool(manifest, "uv lock")
    script = "grep -ho 'from .*' $GO_ENVIRONMENT/lib/*/site-packages/[kt]e*.py"
    with policy(lab, package_indexes=[INDEX, f"{INDEX}2"]):
        for file in manifest, manifest.with_name("uv.lock"):
            assert run(lab, file, script).stdout == "from simple\nfrom simple2\n"


def test_python_version_applies_also_with_the_conda_packages_of_an_app(lab, packages):
    packages.add_conda("python", "3.10.0", files=PYTHON)
    packages.add_conda("viewer", "1.0", "python")
    write(lab, "older/.python-version", "3.10\n")
    done = run(lab, write(lab, "older/requirements.txt", "base"), "base")
    assert "python=3.10.0=0" in environment_of(lab, done)["packages"]

    app = {"title": "Viewer", "request": {"argv": ["viewer"], "web_port": 8000}}
    app["packages"] = {"name": "app.yml", "content": "dependencies: [viewer]"}
    lab.api("admin", "PUT", "/apps/viewer", app)
    body = {"name": "r.txt", "content": "base", "beside": {".python-version": "3.10"}}
    built = lab.api("alice", "POST", "/environments", body | {"app": "viewer"})
    assert run(lab, built["id"], "viewer; base").stdout == "viewer 1.0\nbase 1.0\n"
    assert "python=3.10.0=0" in lab.api("alice", "GET", f"/uploads/{built['id']}")["packages"]


def test_activation_is_that_of_pixi(lab):
    text = f"""
        dependencies.aligner = "*"
        activation = {{scripts = ["setup.sh"], env.MODE = "$DATA b"}}
        [workspace]
        channels = ["{CHANNEL}"]
        platforms = ["linux-64", "linux-aarch64"]
        conda-pypi-map = {{}}
    """
    file = lock("pixi", write(lab, "active/pixi.toml", text))
    write(lab, "active/setup.sh", '. "$PIXI_PROJECT_ROOT/more.sh"')
    write(lab, "active/more.sh", "export DATA=$(cat value)")
    write(lab, "active/value", "a")
    write(lab, "active/.goignore", "home")
    args = ["run", *SMALL, "--environment", file, "--wrap", "printenv DATA MODE"]
    done = lab.run_goctl("alice", *args, "--upload=.", cwd=file.parent)
    assert done.stdout == run_tool(file, "pixi run printenv DATA MODE") == "a\na b\n"
    os.utime(file, (0, 0))
    alone = lab.run_goctl("alice", *args)
    assert alone.stdout == done.stdout and "pixi.toml is newer" in alone.stderr


def test_entry_point_before_an_environment_gets_a_warning(lab):
    docker("commit", '--change=ENTRYPOINT ["env"]', docker("create", IMAGE, "true"), "entry:1")
    args = ["run", *SMALL, "--image=entry:1", "--environment", write(lab, "entry.txt", "base")]
    for option, warns in [("--fresh", True), ("--warm", True), ("--entrypoint=none", False)]:
        done = lab.run_goctl("alice", *args, option, "--", "base")
        assert ("the entry point env may put" in done.stderr) == warns


def test_required_hashes_and_empty_projects_are_left_to_uv(lab):
    file = write(lab, "hashes.txt", "--require-hashes\nbase==1.0")
    assert "must have a hash" in run_failing(lab, file)
    done = run(lab, write(lab, "empty.toml", '[project]\nname = "a"'), "command -v python")
    assert done.stdout == f"{MOUNT_POINT}/bin/python\n"


def test_allowed_repository_includes_its_revisions(lab):
    with policy(lab, package_indexes=[INDEX, "https://git.lab/a", "https://own.lab"]):
        for url, status in [("git.lab/a.git@v1", 200), ("git.lab/ab", 422), ("own.lab@b/a", 422)]:
            body = {"name": "r.txt", "content": f"a @ git+https://{url}"}
            assert lab.request("head1", "alice", "POST", "/environments:check", body)[0] == status


def test_build_on_the_bridge(lab):
    subprocess.run(["ip", "address", "add", "192.0.2.9/32", "dev", "lo"], check=True)
    index = INDEX.replace("127.0.0.1", "192.0.2.9")
    with policy(lab, build_network="bridge", package_indexes=[index]):
        assert run(lab, write(lab, "bridge.txt", "base"), "base").stdout == "base 1.0\n"


REFUSED = {
    "index.txt": (f"base\n-i {INDEX}2", f"index.txt, line 2: `{INDEX}2` is not an index"),
    "links.txt": (f"-f {INDEX}2", "is not from an index"),
    "inline.txt": ("base --no-index", "line 1: `--no-index` is not an option"),
    "url.txt": (f"base @ git+{INDEX}2", "is not from an index"),
    "path.txt": ("-r good.txt\n-e /opt/own", "path.txt, line 2: `/opt/own` is a path"),
    "outer.txt": ("-r bad.txt", "bad.txt, line 3: `base=1.0` is not a requirement"),
    "shell.txt": ("base; $(true)", "is not a requirement"),
    "loop.txt": ("-r loop.txt", "includes itself"),
    "lost.txt": ("\n-r nowhere.txt", "lost.txt, line 2: "),
    "empty.txt": ("# nothing", "lists no packages"),
    "pyproject.toml": ("[project]", "lists no packages"),
    "range.toml": ('[project]\nrequires-python = "3.12"', "line 2: `3.12` is not a range"),
    "comma.toml": ('[project]\nrequires-python = ">=3.9 <3.11"', "is not a range"),
    "types.toml": ('[project]\ndependencies = ["a", 3]', "line 2: `dependencies` is not a list"),
    "both.yml": ("channels: [one, two]\ndependencies: [a]", "allows; both.yml, line 1: `two`"),
    "channel.yml": ("name: other\nchannels:\n- other", "line 3: `other` is not a channel"),
    "spec.yml": ("dependencies:\n- other::aligner", "line 2: `other` is not a channel"),
    "bracket.yml": ("dependencies:\n- aligner[channel=other]", "bracket.yml, line 2"),
    "pip.yml": ("dependencies:\n- pip:\n  - -r bad.txt", "bad.txt, line 3"),
    "tab.yml": ("dependencies:\n\t- aligner", "tab.yml, line 2"),
    "typo.yml": ("dependences: [aligner]", "line 1: `dependences` is not a supported key"),
    "alias.yml": ("name: &a [x]\ndependencies: [*a, *a]", "line 2: `*a` is not supported"),
    "deep.yml": ("[" * 900_000, "too many values or levels"),
    "words.yml": ("name: " + "a[" * 400_000 + "\nprefix: [" + "a[" * 90_000, "words.yml"),
    "lists.yml": ("name:\n" + "- " * 100_000, "lists.yml"),
    "uv.lock": ("a.a.a.a = 1\n" * 100_000, "too many values or levels"),
}


@pytest.mark.parametrize("name", REFUSED)
def test_bad_file_is_refused_before_anything_is_submitted(lab, name):
    text, message = REFUSED[name]
    write(lab, "good.txt", "\n\nbase\n")
    write(lab, "bad.txt", "\n\nbase=1.0\n")
    before = lab.goctl("alice", "ps", "--all", "-o", "name")
    assert message in run_refused(lab, write(lab, name, text))
    assert lab.goctl("alice", "ps", "--all", "-o", "name") == before


def test_long_key_of_a_lock_file_is_not_repeated(lab):
    """As headers of tables, these keys would take 100 MB on the head, and be refused."""
    text = 'version = 1\nrequires-python = ">=3"\npackage = []\n'
    text += "k" * 10_000 + " = [" + "{}," * 10_000 + "]"
    build = lab.api("alice", "POST", "/environments", {"name": "uv.lock", "content": text})["build"]
    assert len(str(lab.job(build))) < 1_000_000
    wait_until(lambda: lab.job(build).get("finished_at"), "the build has ended")


@mount_point()
def test_jobs_without_an_image(lab):
    """Comes last: a node with the runtime `process` turns the default image off."""
    lab.join("process1", PATH="/usr/bin:/bin")
    lab.wait_ready()
    for text, program in [("base", "base"), ("dependencies: [aligner]", "aligner")]:
        done = run(lab, write(lab, "host", text), f"{program}; ! touch $GO_ENVIRONMENT/new")
        assert done.stdout == f"{program} 1.0\n"
        assert "Read-only file system" in done.stderr
        assert not environment_of(lab, done).get("image")
