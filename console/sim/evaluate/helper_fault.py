"""Runs the fault helper (`chx`) in simulated containers."""

from collections.abc import Mapping, Sequence

from msgspec import Struct

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.pd.member import PdMember
from console.sim.physics.programs.chx import run_chx
from console.sim.physics.world import World

from .staged_changes import Undo, UnstageableError, combine_undos, discard_result

HELPER_HOLD_S = "600"


class HelperFault(Struct, frozen=True):
    """A fault function that runs one `chx hold` command on each target.

    The command can contain the address groups of `find_addresses`, and parameters under their catalog names::

        HelperFault("loss both {percent:g}", full={"percent": 30}, mild={"percent": 10})
    """

    command: str
    full: Mapping[str, float | str] = {}
    mild: Mapping[str, float | str] = {}

    def __call__(self, world: World, targets: Sequence[SimContainer], severity: float) -> Undo:
        params = self.full if severity >= 1 else self.mild
        undos = []
        for target in targets:
            addresses = find_addresses(world, target)
            if any(f"{{{group}}}" in self.command for group in addresses if not addresses[group]):
                raise UnstageableError("there is no other container to isolate it from")
            undos.append(self.hold(world, target, f"e{target.id[:8]}", {**addresses, **params}))
        return combine_undos(undos)

    def hold(self, world: World, target: SimContainer, fault_id: str, values: Mapping[str, float | str]) -> Undo:
        """Apply the fault in the target's namespace. Omitted parameters have their value at full severity."""
        args = self.command.format_map({**self.full, **values}).split()
        result = run_chx(world, target, ["chx", "hold", fault_id, HELPER_HOLD_S, *args])
        if result.code or result.on_finish is None:
            raise UnstageableError(result.err.strip() or "the helper rejected the fault")
        finish = result.on_finish
        return lambda: discard_result(finish())


def find_addresses(world: World, target: SimContainer) -> dict[str, str]:
    """Return the comma-separated addresses of each group that a target can be partitioned from."""
    connected = [each for each in world.engine.containers.values() if each.address]
    clients = (world.load, *world.sql.servers.values())
    groups = {
        "peers": [each for each in connected if type(each.process) is type(target.process) and each is not target],
        "pd": [each for each in connected if isinstance(each.process, PdMember)],
        "clients": [each for each in connected if each.process in clients],
    }
    addresses = {name: ",".join(sorted({each.address for each in group})) for name, group in groups.items()}
    return {**addresses, "first_peer": addresses["peers"].partition(",")[0]}
