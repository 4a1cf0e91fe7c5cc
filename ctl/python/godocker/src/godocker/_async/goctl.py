"""Runs `goctl`, and logs what it says."""

import json
import logging
import os
import subprocess
import tempfile
from asyncio import sleep
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path
from time import monotonic
from typing import IO, Any

from .._config import Config
from .._program import environment, find_goctl, to_error
from .._progress import Progress
from .._wording import LOCAL_ARGUMENTS, rename
from ..errors import Error, InputError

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
    """Runs a command whose options have the names of the caller's arguments."""
    words = [*command, *_flags(options), "--", *operands]
    return await _run(config, words, None, {name: name for name in options}, Error)


async def call_goctl(config: Config, call: str, **given: object) -> Any:
    """Returns the answer to a call of `ctl/src/commands/python.rs`."""
    try:
        text = json.dumps({call: given}, allow_nan=False)
    except (TypeError, ValueError) as error:
        raise InputError(f"an argument is no text, number, list or dictionary: {error}") from error
    outcome = await _run(config, ["python"], text, LOCAL_ARGUMENTS, InputError)
    if outcome.exit_code or outcome.document is None:
        raise Error(f"goctl has ended with the status {outcome.exit_code}")
    return outcome.document


async def _run(
    config: Config,
    words: list[str],
    call: str | None,
    arguments: Mapping[str, str],
    local: type[Error],
) -> Outcome:
    """The process ends with this call, also if that is cancelled, or this process is killed."""
    argv = [find_goctl(), "-o", "json", *words]
    with tempfile.TemporaryDirectory() as name, ExitStack() as stack:
        folder = Path(name)
        printed, said = folder / "stdout", folder / "stderr"
        if call is not None:
            (folder / "call").write_text(call)
            argv.append(str(folder / "call"))
        process = subprocess.Popen(
            argv,
            env=environment(config, folder),
            # goctl ends when this has a byte, or is closed.
            stdin=subprocess.PIPE,
            stdout=stack.enter_context(printed.open("wb")),
            stderr=stack.enter_context(said.open("wb")),
        )
        stack.enter_context(process)
        stack.callback(_stop, process)
        progress = Progress()
        stack.callback(progress.clear)
        error, is_quiet = None, "--quiet" in words
        async for line in _lines(process, stack.enter_context(said.open("rb"))):
            if line.startswith('{"progress":'):
                progress.show(**json.loads(line)["progress"])
            elif line.startswith('{"error":'):
                error = json.loads(line)["error"]
            else:
                progress.clear()
                _log(rename(line, arguments), is_quiet=is_quiet)
        if error:
            raise to_error(error, arguments, local)
        text = printed.read_text(encoding="utf-8")
    return Outcome(process.returncode, json.JSONDecoder().raw_decode(text)[0] if text else None)


def _stop(process: subprocess.Popen[bytes]) -> None:
    """Interrupts it first, so that a download can mark its folder and close its receipt."""
    try:
        with suppress(OSError, subprocess.TimeoutExpired):
            if process.stdin and process.poll() is None:
                os.write(process.stdin.fileno(), b"\n")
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


async def _lines(process: subprocess.Popen[bytes], messages: IO[bytes]) -> AsyncIterator[str]:
    """Yields what a process says until it has ended."""
    unfinished, began = b"", monotonic()
    while True:
        has_ended = process.poll() is not None
        *lines, unfinished = (unfinished + messages.read()).split(b"\n")
        for line in lines:
            yield line.decode(errors="replace")
        if has_ended:
            return
        # The end of a call is noticed within a tenth of its time.
        await sleep(min(POLL_SECONDS, max(POLL_SECONDS / 10, (monotonic() - began) / 10)))


def _log(line: str, *, is_quiet: bool) -> None:
    if line.startswith("missing: "):
        # The error has these too.
        log.debug("%s", line)
    elif is_quiet or line.startswith("warning: "):
        log.warning("%s", line.strip().removeprefix("warning: "))
    else:
        log.info("%s", line.strip())
