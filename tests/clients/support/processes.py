"""Child processes that cannot outlive the tests, and waiting for conditions."""

import contextlib
import os
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TypeVar

# Generous: other tests load the machine.
TIMEOUT_SECONDS = 300
# The pause between two checks of a condition doubles from the first to the second.
POLL_SECONDS_MIN = 0.025
POLL_SECONDS_MAX = 0.2

T = TypeVar("T")
Argv = Sequence[str | int | Path]


def wait_until(condition: Callable[[], T], what: str = "", timeout: float = TIMEOUT_SECONDS) -> T:
    """Returns the first true result of `condition`. Fails after `timeout` seconds."""
    deadline = time.monotonic() + timeout
    pause = POLL_SECONDS_MIN
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out waiting for {what or condition}"
        time.sleep(pause)
        pause = min(2 * pause, POLL_SECONDS_MAX)
    return result


class Process:
    """A running program with its output in files. It receives `stop_signal` if pytest dies."""

    def __init__(
        self,
        argv: Argv,
        *,
        name: str,
        stop_signal: signal.Signals,
        env: dict[str, str] | None = None,
        cwd: Path | None = None,
        input: str = "",
    ) -> None:
        self.name = name
        self._stop_signal = stop_signal
        self._files = tempfile.TemporaryDirectory(prefix="godocker-output-")
        stdin, self._stdout, self._stderr = (Path(self._files.name, fd) for fd in "012")
        stdin.write_text(input)
        with stdin.open() as source, self._stdout.open("a") as out, self._stderr.open("a") as err:
            self._child = subprocess.Popen(
                ["/usr/bin/setpriv", "--pdeathsig", stop_signal.name, *map(str, argv)],
                stdin=source,
                stdout=out,
                stderr=err,
                env=env,
                cwd=cwd,
                start_new_session=True,
            )
        self.pid = self._child.pid

    @property
    def stdout(self) -> str:
        """The standard output so far."""
        return self._stdout.read_text(errors="replace")

    @property
    def stderr(self) -> str:
        """The standard error so far."""
        return self._stderr.read_text(errors="replace")

    def poll(self) -> int | None:
        """Returns the exit code, or None while the program runs."""
        return self._child.poll()

    def send_signal(self, number: int) -> None:
        """Signals the program and its children, as a terminal does."""
        if self.poll() is None:
            os.killpg(self.pid, number)

    def wait_until(
        self, condition: Callable[[], T], what: str = "", timeout: float = TIMEOUT_SECONDS
    ) -> T:
        """Like `wait_until`, but fails at once, with the output, if the program ends first."""

        def check() -> T:
            code = self.poll()
            result = condition()
            assert result or code is None, self._report(f"exited with {code} before {what}")
            return result

        return wait_until(check, what, timeout)

    def wait(
        self, timeout: float = TIMEOUT_SECONDS, check: bool = True
    ) -> subprocess.CompletedProcess[str]:
        """Waits for the end. With `check`, fails with the output unless the exit code is 0."""
        with contextlib.suppress(subprocess.TimeoutExpired):
            self._child.wait(timeout)
        code = self.poll()
        assert code is not None, self._report(f"still runs after {timeout} s")
        assert code == 0 or not check, self._report(f"exited with {code}")
        return subprocess.CompletedProcess(self.name, code, self.stdout, self.stderr)

    def stop(self) -> None:
        """Ends the program if it still runs, and removes its output."""
        self._child.send_signal(self._stop_signal)
        try:
            self._child.wait(TIMEOUT_SECONDS)
        finally:
            self.send_signal(signal.SIGKILL)
            self._files.cleanup()

    def _report(self, event: str) -> str:
        return f"{self.name} {event}\n--- stdout\n{self.stdout}\n--- stderr\n{self.stderr}"
