"""Puts the arguments of this package in place of the options of goctl in a message."""

import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from .errors import ApiError

# The arguments that stand for the options in the messages of `goctl python`.
LOCAL_ARGUMENTS = {
    "upload": "uploads",
    "environment": "environment",
    "image": "image",
    "each_row": "sheet",
    "worksheet": "sheet_options['worksheet']",
    "header_row": "sheet_options['header_row']",
    "separator": "sheet_options['separator']",
    "sheet_keep": "sheet_options['keep']",
}
FLAGS = ("changed", "failed", "cancelled", "missing", "resume", "accept", "with_consumers")
RERUN_ARGUMENTS = LOCAL_ARGUMENTS | {flag: f"{flag}=True" for flag in FLAGS}
# The fields of a selection of tasks, or of a `RerunRequest`, whose arguments have other names.
FIELDS = {"only_tasks": "indices", "tasks": "indices", "state": "states", "changes": ""}

# The form in which a head recommends a correction. A script is followed by "first".
CORRECTION = (
    r"goctl rerun --changed(?P<first> --with-consumers)? (?P<job>\d+|JOB)\b"
    r"(?: (?P<script>[\w./-]+)(?= first))?"
    r"(?P<options>(?: --(?:upload PATH|each-row FILE|environment FILE|with-consumers))*)"
    r"(?! [-'])"
)
# Any other command stays one for the shell, with its options.
COMMAND = r"`goctl [^`]*`|\bgoctl [a-z][^,;:]*"
OPTION = r"--without (?P<without>\d+|JOB)|--(?P<option>[a-z][a-z-]*)(?P<value> (?:FILE|PATH)\b)?"


@contextmanager
def own_fields() -> Iterator[None]:
    """Lets a refusal name arguments in place of `FIELDS`."""
    try:
        yield
    except ApiError as error:
        error.detail = error.detail.removeprefix(f"{error.field}: ")
        error.field = FIELDS.get(error.field or "", error.field) or None
        for invalid in error.errors:
            invalid.field = FIELDS.get(invalid.field, invalid.field)
        raise


def rename(text: str | None, arguments: Mapping[str, str]) -> str:
    """Replaces the options that are in `arguments`, and the commands that correct a job."""

    def replacement(found: re.Match[str]) -> str:
        if found["job"]:
            return _correction(found)
        if found["without"]:
            return f"without=[{found['without']}]"
        argument = arguments.get((found["option"] or "").replace("-", "_"))
        if argument and found["value"]:
            return f"{argument}={found['value'].strip()}"
        return argument or found[0]

    return re.sub(f"{CORRECTION}|{COMMAND}|{OPTION}", replacement, text or "")


def _correction(found: re.Match[str]) -> str:
    arguments = ["changed=True"]
    if found["script"]:
        arguments.append(f"script_file={found['script']!r}")
    for option in f"{found['options']}{found['first'] or ''}".split(" --")[1:]:
        name, _, value = option.partition(" ")
        argument = RERUN_ARGUMENTS[name.replace("-", "_")]
        arguments.append(f"{argument}={value}" if value else argument)
    return f"cluster.job({found['job']}).rerun({', '.join(arguments)})"
