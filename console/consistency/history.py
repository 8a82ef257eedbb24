"""Histories as files in Jepsen's JSON form: two events for each operation, its invocation and its completion."""

from __future__ import annotations

from pathlib import Path
from typing import Any, Self

import msgspec

from console.model.consistency import Ending, Operation

NS_PER_S = 1_000_000_000


class HistoryWriter:
    """Writes one event a line, each at once, so that a crash loses none. Every method raises OSError."""

    def __init__(self, path: Path) -> None:
        self._file = path.open("wb")
        self._index = self._process_count = 0
        self._process_by_client: dict[int | str, int] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._file.close()

    def add_invocation(self, operation: Operation) -> None:
        """Write that the operation begins; its `ending` and `ended` are not used."""
        if operation.client not in self._process_by_client:
            self._process_by_client[operation.client] = self._process_count
            self._process_count += 1
        self._write(operation, "invoke", operation.began, None if operation.function == "read" else operation.value)

    def add_completion(self, operation: Operation) -> None:
        """Write how the operation ended. After an unknown outcome its client goes on as a new process."""
        self._write(operation, operation.ending.value, operation.ended, operation.value)
        if operation.ending is Ending.UNKNOWN:
            del self._process_by_client[operation.client]

    def _write(self, operation: Operation, kind: str, time: float, value: Any) -> None:
        event: dict[str, Any] = {
            "index": self._index,
            "time": round(time * NS_PER_S),
            "process": self._process_by_client[operation.client],
        }
        event |= {"type": kind, "f": operation.function, "value": value, "client": operation.client}
        extras = {"key": operation.key, "node": operation.node or None, "found": operation.found or None}
        self._file.write(
            msgspec.json.encode(event | {name: each for name, each in extras.items() if each is not None}) + b"\n"
        )
        self._file.flush()
        self._index += 1
