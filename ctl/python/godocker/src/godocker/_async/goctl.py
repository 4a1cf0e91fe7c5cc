"""Runs `goctl`, and logs what it says."""

import json
import logging
import os
import signal
import subprocess
import tempfile
from asyncio import sleep
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Any

from .._config import Config
from .._program import environment, find_goctl, to_error

# Polling needs no thread, and works in the event loop of a notebook on Windows too.
POLL_SECONDS = 0.02
STOP_SECONDS = 2

log = logging.getLogger("godocker")


@dataclass
class Outcome:
    """How a command has ended that has reported no error of its own."""

    exit_code: int
    # The first one that it has printed.
    document: Any


async def run_goctl(
    config: Config,
    command: Sequence[str],
    options: Mapping[str, bool | Sequence[str]],
    operands: Sequence[str],
) -> Outcome:
    """Runs a command. The process ends with this call, also if that is cancelled."""
    argv = [find_goctl(), *command, "-o", "json", *_flags(options), "--", *operands]
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        printed, said = folder / "stdout", folder / "stderr"
        with printed.open("wb") as stdout, said.open("wb") as stderr, said.open("rb") as messages:
            process = subprocess.Popen(
                argv,
                env=environment(config, folder),
                stdin=subprocess.DEVNULL,
                stdout=stdout,
                stderr=stderr,
            )
            try:
                error = await _follow(process, messages, is_quiet=bool(options.get("quiet")))
            finally:
                _stop(process)
        if error:
            raise to_error(error, options)
        text = printed.read_text(encoding="utf-8")
    return Outcome(process.returncode, json.JSONDecoder().raw_decode(text)[0] if text else None)


def _stop(process: subprocess.Popen[bytes]) -> None:
    """Interrupts it first, so that a download can mark its folder and close its receipt."""
    try:
        if os.name != "nt":
            process.send_signal(signal.SIGINT)
            with suppress(subprocess.TimeoutExpired):
                process.wait(STOP_SECONDS)
    finally:
        process.kill()
        process.wait()


def _flags(options: Mapping[str, bool | Sequence[str]]) -> Iterator[str]:
    for name, values in options.items():
        flag = f"--{name.replace('_', '-')}"
        if isinstance(values, bool):
            yield from [flag] if values else []
        else:
            yield from (f"{flag}={value}" for value in values)


async def _follow(
    process: subprocess.Popen[bytes], messages: IO[bytes], *, is_quiet: bool
) -> dict[str, Any] | None:
    """Logs the lines of a process until it has ended, and returns the error among them."""
    error, unfinished = None, b""
    while True:
        has_ended = process.poll() is not None
        *lines, unfinished = (unfinished + messages.read()).split(b"\n")
        for line in (line.decode(errors="replace") for line in lines):
            if line.startswith('{"error":'):
                error = json.loads(line)["error"]
            elif line.startswith("missing: "):
                # The error has these too.
                log.debug("%s", line)
            elif is_quiet or line.startswith("warning: "):
                log.warning("%s", line.strip().removeprefix("warning: "))
            else:
                log.info("%s", line)
        if has_ended:
            return error
        await sleep(POLL_SECONDS)
