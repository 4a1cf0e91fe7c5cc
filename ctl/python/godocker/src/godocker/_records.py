"""Decodes a stream of file records, and tracks where it resumes after an interruption."""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

from .errors import Error, Missing

LINE_BYTES_MAX = 16 << 20


@dataclass(frozen=True, slots=True)
class LogPart:
    """Bytes of the output of a task. `task` is None if the job is no array."""

    task: int | None
    entry: str | None
    data: bytes


class Record(NamedTuple):
    """A `FileRecord` of the REST API, with the bytes that follow it."""

    kind: str
    task: int | None = None
    entry: str | None = None
    attempt: int | None = None
    repair: int | None = None
    path: str = ""
    offset: int = 0
    length: int = 0
    message: str = "no such file or directory"
    content: bytes = b""

    def missing(self, task: "Record") -> Missing:
        """Returns what a record of a failure says."""
        return Missing(task.task, self.path, self.message)


class Decoder:
    """Returns each task and each byte of a file once, from any number of responses."""

    def __init__(self) -> None:
        self._buffer = bytearray()
        # The record whose remaining bytes come next.
        self._header: Record | None = None
        self._task: Record | None = None
        # The remaining records of the task are of a later attempt than its first ones.
        self._was_replaced = False
        # The last file of the task, and the offset after its last received byte.
        self._position: tuple[str, int] | None = None

    def resume(self) -> dict[str, str | int]:
        """Prepares for a new response, and returns the parameters of its request."""
        self._buffer.clear()
        self._header = None
        query: dict[str, str | int] = {}
        if self._task and self._task.task is not None:
            query["from_task"] = self._task.task
        if self._position:
            query["from_path"], query["from_offset"] = self._position
        return query

    def feed(self, data: bytes) -> Iterator[Record]:
        """Decodes more of the response. A record is split if only some of its bytes are there."""
        self._buffer += data
        while self._buffer and (record := self._header or self._take_header()):
            self._header = None
            if record.length:
                content = bytes(self._buffer[: record.length])
                del self._buffer[: record.length]
                if rest := record.length - len(content):
                    self._header = record._replace(offset=record.offset + len(content), length=rest)
                if not content:
                    return
                record = record._replace(content=content)
            if new := self._unless_repeated(record):
                yield new

    def _take_header(self) -> Record | None:
        end = self._buffer.find(b"\n")
        if end < 0 and len(self._buffer) <= LINE_BYTES_MAX:
            return None
        try:
            fields = json.loads(self._buffer[:end])
            del self._buffer[: end + 1]
            return Record(**{name: fields[name] for name in fields if name in Record._fields})
        except (ValueError, TypeError) as error:
            raise Error(f"the response is not a stream of file records: {error}") from error

    def _unless_repeated(self, record: Record) -> Record | None:
        if record.kind == "task":
            previous, self._task = self._task, record
            if not previous or previous.task != record.task:
                self._position = None
                self._was_replaced = False
                return record
            is_same = (previous.repair, previous.attempt) == (record.repair, record.attempt)
            if is_same:
                return None
            if not self._position:
                return record
            self._was_replaced = True
            return Record("unavailable", message="it was started again while it was read")
        if self._was_replaced and record.kind != "end":
            return None
        if record.kind == "file":
            position = (record.path, record.offset + len(record.content))
            if position == self._position:
                return None
            self._position = position
        return record
