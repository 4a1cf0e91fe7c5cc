"""An image of a few kilobytes, and a worker whose new engine has to get it from the heads."""

import contextlib
import os
import signal
import subprocess

from release import SOURCE
from support.processes import Process

NAME = "godocker.internal/dave/tool:1"
WORKER = "docker2"
OUTPUT = "from the stored image"
PROGRAM = f'#include <stdio.h>\nint main(void) {{ puts("{OUTPUT}"); }}'
RUN = f"--image {NAME} --network none --fresh --only-nodes {WORKER} -- /tool"


@contextlib.contextmanager
def worker(site):
    """Yields the socket of its engine."""
    # The engine fetches stored images over loopback, so it needs the network of the nodes.
    argv = [SOURCE / "packaging/current-engine.sh", "run-isolated"]
    argv += ["sh", "-c", 'echo $$ "$DOCKER_HOST"; exec sleep infinity']
    engine = Process(argv, name="engine", stop_signal=signal.SIGTERM)
    pid, socket = engine.wait_until(lambda: engine.stdout.split(), "it has started")
    try:
        site.join(WORKER, GODOCKER_RUNTIME__DOCKER_SOCKET=socket)
        yield socket
        site.stop(WORKER)
        # Older heads ignore the parameter, while older programs would refuse the option.
        site.api("admin", "DELETE", f"/nodes/{WORKER}?lose_results=true")
    finally:
        os.kill(int(pid), signal.SIGTERM)
        engine.wait(check=False)
        subprocess.run(["rm", "-rf", "--one-file-system", site.root / WORKER], check=True)


def push(site, socket):
    script = f"""musl-gcc -static -s -x c -o tool -
        tar -c tool | docker --host {socket} import - tool:1
        docker --host {socket} save --output tool.tar tool:1"""
    subprocess.run(["sh", "-ec", script], input=PROGRAM, text=True, cwd=site.root, check=True)
    assert site.goctl("dave", "images", "push", "-q", "tool.tar", "tool:1") == NAME
