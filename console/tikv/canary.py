"""Canary records, which are written before a fault and verified by checksum afterward.

The records are written with `go-ycsb shell` inside the load generator's container. This needs no additional client, and
exercises the same path as the workload.
"""

import contextlib
import hashlib
import re
import uuid
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Protocol

from msgspec import Struct

from .command_line import read_ycsb_properties

RECORD_COUNT = 8
NOT_WRITTEN = "failed to write the canary records"
NO_CLIENT = "canary records require a running go-ycsb container"
_SAFE_ADDRESS = re.compile(r"[\w.,:\[\]/-]+")


class LoadClient(Struct, frozen=True):
    """The container that writes the canary records."""

    id: str
    service: str
    command: tuple[str, ...]
    pd: tuple[str, ...]  # PD addresses, as seen from this container


class CanaryError(Exception):
    """The canary records could not be written or read."""


class ClientAccess(Protocol):
    async def find_load_client(self) -> LoadClient | None:
        """Return a running load generator, or None. Raises CanaryError."""
        ...

    async def run_command(self, instance: str, argv: Sequence[str]) -> tuple[int, str]:
        """Run a command in the container, and return its exit code and output. Raises CanaryError."""
        ...


@dataclass
class Canary:
    """The canary records of one run. Each value is a checksum of its key, so only the run ID needs to be stored."""

    run: str = field(default_factory=lambda: uuid.uuid4().hex[:10])
    has_client: bool = True  # whether the last command found a usable client

    @property
    def prefix(self) -> str:
        """The prefix of all keys in this run."""
        return f"chaos-console-{self.run}-"

    def build_records(self) -> dict[str, str]:
        """Return the expected value of each key."""
        keys = [f"{self.prefix}{n}" for n in range(RECORD_COUNT)]
        return {key: hashlib.sha256(key.encode()).hexdigest()[:24] for key in keys}

    async def write(self, access: ClientAccess) -> None:
        """Write all records and read them back. Raises CanaryError."""
        inserts = [f"insert {key} field0={value}" for key, value in self.build_records().items()]
        await self._change_records(access, inserts, NOT_WRITTEN)
        intact, why = await self.read(access)
        if not intact:
            raise CanaryError(f"{NOT_WRITTEN}: {why}")

    async def read(self, access: ClientAccess) -> tuple[bool | None, str]:
        """Read the records back, and return (intact, message). `intact` is None if they could not be read."""
        try:
            output = await self._run_shell(access, [f"read {k} field0" for k in self.build_records()])
        except CanaryError as error:
            return None, f"failed to read the canary: {error}"
        intact = sum(value in output for value in self.build_records().values())
        if intact == RECORD_COUNT:
            return True, f"{RECORD_COUNT} canary records read back through the store protocol, checksums correct"
        return (
            False,
            f"{RECORD_COUNT - intact} of {RECORD_COUNT} canary records are missing or changed: "
            f"{_get_last_line(output)}",
        )

    async def overwrite_record(self, access: ClientAccess) -> None:
        """Overwrite one record with a value that does not match its checksum. Raises CanaryError."""
        key, value = next(iter(self.build_records().items()))
        await self._change_records(access, [f"update {key} field0={value[::-1]}"], "failed to corrupt the record")

    async def _change_records(self, access: ClientAccess, lines: list[str], failure: str) -> None:
        try:
            output = await self._run_shell(access, lines)
        except CanaryError as error:
            raise CanaryError(f"{failure}: {error}") from error
        if " failed " in output:
            raise CanaryError(f"{failure}: {_get_last_line(output)}")

    async def count_records(self, access: ClientAccess) -> int:
        """Return how many of the records exist, regardless of their values. Raises CanaryError."""
        output = await self._run_shell(access, [f"read {k} field0" for k in self.build_records()])
        if " failed " in output:
            raise CanaryError(f"failed to read the canary records: {_get_last_line(output)}")
        return RECORD_COUNT - sum(f"Read empty for {key}" in output for key in self.build_records())

    async def remove(self, access: ClientAccess) -> None:
        """Delete the records. Failures are ignored, since only the console uses these keys."""
        with contextlib.suppress(CanaryError):
            await self._run_shell(access, [f"delete {k}" for k in self.build_records()])

    async def _run_shell(self, access: ClientAccess, lines: list[str]) -> str:
        """Run commands in `go-ycsb shell`. Raises CanaryError.

        The commands are not quoted, so keys and values must contain only letters, digits and dashes.
        """
        client = await access.find_load_client()
        self.has_client = client is not None
        if client is None:
            raise CanaryError(NO_CLIENT)
        flags = build_client_flags(client)
        if not flags:
            raise CanaryError("the PD address is unknown and not in the load generator's command line")
        script = "".join(f"{line}\\n" for line in lines)
        command = f"PATH=$PATH:/; printf '{script}' | go-ycsb shell tikv {flags} 2>&1"
        code, output = await access.run_command(client.id, ["sh", "-c", command])
        if code in (126, 127):
            self.has_client = False
            raise CanaryError(f"no shell or no go-ycsb in {client.service}: {_get_last_line(output)}")
        return output


def build_client_flags(client: LoadClient) -> str:
    """Return the `go-ycsb shell` connection flags, in the form `-p tikv.pd=... -p tikv.type=...`.

    The PD address comes from the load generator's command line, or else from `LoadClient.pd`. Returns an empty string
    if neither has one.
    """
    given = read_ycsb_properties(client.command)
    # `go-ycsb shell` splits properties at commas. One member is enough to discover the others.
    addresses = [a.partition(",")[0] for a in (given.get("tikv.pd", ""), *client.pd) if _SAFE_ADDRESS.fullmatch(a)]
    if not addresses:
        return ""
    kind = given.get("tikv.type", "")
    return f"-p tikv.pd={addresses[0]}" + (f" -p tikv.type={kind}" if kind in ("raw", "txn") else "")


def _get_last_line(text: str) -> str:
    lines = [line.strip() for line in text.splitlines() if line.strip()]
    return lines[-1][:160] if lines else "no output"
