"""Writes histories in Jepsen's format, where each operation has an invocation and a completion event."""

from pathlib import Path
from typing import Any, Self

import msgspec

from console.model.consistency import Operation, OperationOutcome

NS_PER_S = 1_000_000_000


class HistoryWriter:
    """Writes one JSON event per line, flushing each so that a crash loses nothing. Every method raises OSError."""

    def __init__(self, path: Path) -> None:
        self._file = path.open("wb")
        self._index = 0
        self._process_count = 0
        self._process_by_client: dict[int | str, int] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._file.close()

    def add_invocation(self, operation: Operation) -> None:
        """Write an operation's invocation event. Its `outcome` and `ended` are ignored."""
        if operation.client not in self._process_by_client:
            self._process_by_client[operation.client] = self._process_count
            self._process_count += 1
        value = None if operation.function == "read" else operation.value
        self._write(operation, "invoke", operation.began, value)

    def add_completion(self, operation: Operation) -> None:
        """Write an operation's completion event. After an unknown outcome, its client gets a new process number."""
        self._write(operation, operation.outcome.value, operation.ended, operation.value)
        if operation.outcome is OperationOutcome.UNKNOWN:
            del self._process_by_client[operation.client]

    def _write(self, operation: Operation, kind: str, time: float, value: Any) -> None:
        event: dict[str, Any] = {
            "index": self._index,
            "time": round(time * NS_PER_S),
            "process": self._process_by_client[operation.client],
            "type": kind,
            "f": operation.function,
            "value": value,
            "client": operation.client,
        }
        if operation.key is not None:
            event["key"] = operation.key
        if operation.node:
            event["node"] = operation.node
        if operation.found:
            event["found"] = operation.found
        if operation.account_versions:
            event["account_versions"] = operation.account_versions
        self._file.write(msgspec.json.encode(event) + b"\n")
        self._file.flush()
        self._index += 1
