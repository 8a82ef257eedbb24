"""The `Checker` base class for oracles, and the clients that they use."""

from abc import ABC, abstractmethod
from typing import ClassVar

from msgspec import Struct

from console.faults.lab import Lab
from console.model.oracles import Oracle, OracleResult
from console.tikv.raw_client import RawClient
from console.tikv.timestamp_client import TimestampClient
from console.workloads.consistency.config import CheckConfig


class OracleClients(Struct, frozen=True):
    """Separate clients for the oracles, so that closing a timed-out connection never aborts a write of the check."""

    raw: RawClient
    timestamps: TimestampClient


class Checker(ABC):
    """Runs one oracle during one check.

    `prepare` is called before any fault, `watch` runs during the recording, and `conclude` returns the result. Any keys
    that an oracle writes must use the check's prefix, so that they are removed with the check's keys.
    """

    oracle: ClassVar[Oracle]

    def __init__(self, config: CheckConfig, lab: Lab, clients: OracleClients) -> None:
        self._config = config
        self._lab = lab
        self._clients = clients

    async def prepare(self) -> None:  # noqa: B027 - not every oracle needs it
        """Record the baseline before any fault. Raises PlatformError if the oracle cannot run."""

    async def watch(self) -> None:  # noqa: B027 - not every oracle needs it
        """Test the cluster during the recording. This is canceled when the recording ends."""

    @abstractmethod
    async def conclude(self) -> OracleResult:
        """Return the result after all faults have ended. Raises PlatformError if nothing could be tested."""
