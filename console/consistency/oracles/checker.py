"""The interface of an oracle, and what each may use."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import ClassVar

from msgspec import Struct

from console.consistency.config import CheckConfig
from console.faults.lab import Lab
from console.model.oracles import Oracle, OracleResult
from console.tikv.raw_client import RawClient
from console.tikv.timestamp_client import TimestampClient


class OracleClients(Struct, frozen=True):
    """The oracles' own connections. One that an oracle closes after a time-out must not carry a write of the check."""

    raw: RawClient
    timestamps: TimestampClient


class Checker(ABC):
    """One oracle during one check. Whatever it writes has the check's prefix, and is removed with the check's keys."""

    oracle: ClassVar[Oracle]

    def __init__(self, config: CheckConfig, lab: Lab, clients: OracleClients) -> None:
        self._config = config
        self._lab = lab
        self._clients = clients

    async def prepare(self) -> None:  # noqa: B027 - not every oracle needs it
        """Note the state before any fault. Raises PlatformError if nothing can be tested."""

    async def watch(self) -> None:  # noqa: B027 - not every oracle needs it
        """Test the cluster while the check records. The call is cancelled after that."""

    @abstractmethod
    async def conclude(self) -> OracleResult:
        """Return the result, once all faults are over. Raises PlatformError if nothing could be tested."""
