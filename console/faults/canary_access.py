"""Provides access to canary records by running commands in the load generator's container."""

from collections.abc import Sequence

from console.model.component import Role
from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import InstanceFacts
from console.tikv.address import PD_PORT, join_address
from console.tikv.canary import CanaryError, LoadClient
from console.tikv.command_line import list_advertised_addresses

from .lab import Lab, select_active
from .pd.admin import build_identity, retry_transient
from .safety.write_consent import WriteConsent, Writer, request_consent

PROOF_TIMEOUT_S = 20.0
_CLIENT_PORT = int(PD_PORT.partition("/")[0])


class LabCanaryAccess:
    """Implements `ClientAccess` for one lab."""

    def __init__(self, lab: Lab) -> None:
        self._lab = lab

    async def find_load_client(self) -> LoadClient | None:
        """Return the first running load generator, or None. Raises CanaryError."""
        try:
            instances = await self._lab.list_reachable()
        except PlatformError as error:
            raise CanaryError(str(error)) from error
        clients = select_active(instances, Role.LOAD)
        if not clients:
            return None
        client = clients[0]

        pd_addresses = []
        for member in select_active(instances, Role.PD):
            pd_addresses += _list_client_addresses(member)
        return LoadClient(client.id, client.service, client.command, tuple(pd_addresses))

    async def request_consent(self) -> WriteConsent:
        """Decide whether new canary records may be written. Raises PlatformError."""
        return await request_consent(self._lab, await self._lab.list_reachable(), Writer.CANARY)

    async def run_command(self, instance: str, argv: Sequence[str]) -> tuple[int, str]:
        """Run a command in the container, and return its exit code and output. Raises CanaryError."""
        try:
            await retry_transient(build_identity(self._lab).prove, PROOF_TIMEOUT_S)
            return await self._lab.execute(instance, list(argv))
        except PlatformError as error:
            raise CanaryError(str(error)) from error


def _list_client_addresses(member: InstanceFacts) -> list[str]:
    """Return a PD member's advertised client addresses, falling back to its service name."""
    advertised = list_advertised_addresses(member.command)
    client_addresses = [address for address in advertised if address.endswith(f":{_CLIENT_PORT}")]
    return client_addresses or [join_address(member.service, _CLIENT_PORT)]
