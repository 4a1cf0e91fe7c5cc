"""Cromwell runs a scatter that reads `stdout()`, with the settings of the manual."""

import json
import os
import re
from pathlib import Path

import pytest

CROMWELL = Path(os.environ["GODOCKER_CACHE"], "conda/cromwell")
MANUAL = (Path(__file__).parents[2] / "docs/src/user/cromwell.md").read_text()
WORKFLOW = """version 1.0
task square {
  input { Int n }
  command <<< echo $((~{n} * ~{n})) >>>
  runtime { docker: "IMAGE" memory: "200 MB" }
  output { Int value = read_int(stdout()) Array[String] lines = read_lines(stdout()) }
}
workflow squares {
  scatter (n in range(8)) { call square { input: n = n } }
  output { Array[Int] values = square.value Array[Array[String]] lines = square.lines }
}
"""


@pytest.mark.skipif(not CROMWELL.exists(), reason="needs cromwell from conda-forge")
@pytest.mark.parametrize("backend", ["TES", "Slurm"])
def test_scatter_has_the_right_values(cluster, backend):
    configs = re.findall(r"```hocon\n(.*?)```", MANUAL, re.DOTALL)
    run, trust = re.findall(r"```sh\n(.*?)\n```", MANUAL, re.DOTALL)
    [config] = [text for text in configs if f"default = {backend}" in text]
    here = cluster.write(f"{backend}/cromwell.conf", config).parent
    cluster.write(f"{backend}/workflow.wdl", WORKFLOW.replace("IMAGE", cluster.python_image))
    (here / "ca.crt").symlink_to(cluster.ca)
    (here / "cromwell.jar").symlink_to(CROMWELL / "share/cromwell/cromwell.jar")
    if backend == "Slurm":
        cluster.goctl("slurm", "link", cluster.bin)
    env = {"PATH": f"{cluster.env['PATH']}:{CROMWELL}/bin", "TES_URL": cluster.head_urls[0]}
    cluster.run(["bash", "-ec", f"{trust}\n{run} -m run.json"], cwd=here, env=env, timeout=900)
    assert json.loads((here / "run.json").read_text())["outputs"] == {
        "squares.values": [n * n for n in range(8)],
        "squares.lines": [[str(n * n)] for n in range(8)],
    }
