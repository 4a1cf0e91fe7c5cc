"""A stand-in for Nextflow, which evaluates the profile with Groovy and writes the script of a task.

It imitates these facts of Nextflow 26.04:

- A directive of the process replaces that of the profile.
- The result of `module` becomes a text, which is split at colons. `task.module` is that list.
- The key of the cache has the modules, but not the image or the other directives.
- The `clusterOptions` of an array are evaluated once, without `ext`, and only the standard output
  of its tasks reaches their log.
- The script sets its trap, and runs `beforeScript`, the modules, the task and `afterScript`.
- The task runs under `bash -ue`, without `pipefail`.
- The status comes only from `.exitcode`, which the trap writes: that of the task if it is not
  zero, and otherwise the last one.
- A job that `squeue` does not list has ended. If `squeue` fails, all jobs count as alive.
"""

import json
import shlex
import subprocess
from dataclasses import dataclass

from hosts import conda_prefix

EVALUATE = """
def config = new ConfigSlurper().parse(System.in.text)
def profile = config.profiles.godocker
def tasks = new groovy.json.JsonSlurper().parseText(args[0]).collect { own ->
    def params = [:] + config.params + (own.params ?: [:])
    def resolve = { name, task ->
        def value = own.containsKey(name) ? own[name] : profile.process[name]
        def scope = [task: task, params: params]
        (value instanceof Closure ? value.rehydrate(scope, scope, scope)() : value).toString()
    }
    def task = [:] + own + (own.ext ?: [:])
    task.module = resolve('module', task).tokenize(':')
    [
        options: resolve('clusterOptions', own.array ? own : task),
        modules: task.module,
        before: resolve('beforeScript', task),
        after: resolve('afterScript', task),
        is_array: own.array as boolean,
    ]
}
println groovy.json.JsonOutput.toJson([profile.process.resourceLimits, profile.executor, tasks])
"""
SCRIPT = """#SBATCH --no-requeue --signal B:USR2@30 {options}
set -eu
{redirection}
nxf_module_load() {{ module load "$@"; }}
write_status() {{
    local last=$? status=${{nxf_main_ret:-0}}
    [ "$status" != 0 ] || status=$last
    echo "$status" >.exitcode
    exit 0
}}
main() {{
    trap write_status EXIT
    set +u
    {before}
    {modules}
    set -u +e
    bash -ue -c {command} &
    wait $! || nxf_main_ret=$?
    {after}
}}
main
"""


@dataclass
class Task:
    """The directives of a process, as they are for one task."""

    options: str
    modules: list[str]
    before: str
    after: str
    is_array: bool

    def run(self, site, command, options="", **more):
        """Returns the status that Nextflow would see, and the log."""
        script = SCRIPT.format(
            options=self.options,
            redirection="exec 2>/dev/null" if self.is_array else "",
            before=self.before,
            modules="\n".join(f"nxf_module_load {name}" for name in self.modules),
            command=shlex.quote(command),
            after=self.after,
        )
        (site.cwd / ".exitcode").unlink(missing_ok=True)
        # The state of the job does not count.
        site.sbatch(f"--wait {options} || true", script, **more)
        return int(site.read(".exitcode")), site.read("out")


class Nextflow:
    """A profile, evaluated for processes with these directives.

    `ext` has the directives that depend on `task.ext`, and `params` the options of the run.
    """

    def __init__(self, profile, *processes):
        prefix = conda_prefix("groovy")
        env = {"PATH": f"{prefix}/bin:/usr/bin:/bin", "JAVA_HOME": f"{prefix}/lib/jvm"}
        env["CONDA_PREFIX"] = str(prefix)
        argv = ["groovy", "-e", EVALUATE, json.dumps(processes)]
        output = subprocess.check_output(argv, input=profile, env=env, text=True)
        self.limits, self.executor, tasks = json.loads(output)
        self.tasks = [Task(**task) for task in tasks]

    def states(self, site, login):
        """The states of the jobs by their IDs."""
        user = "--only-job-state" if self.executor.get("onlyJobState") else f"-u {login}"
        lines = site.shell(f"squeue --noheader -o '%i %t' -t all {user}").splitlines()
        return dict(line.split() for line in lines)
