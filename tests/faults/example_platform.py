"""A minimal single-file platform whose containers are entries in an in-memory table."""

from datetime import UTC, datetime

from console.faults.cross_platform.process import build_process_kinds
from console.faults.lab import Lab
from console.faults.platform import Platform
from console.model.component import Role
from console.model.platform import Action, Traits
from console.model.vocabulary import FaultType
from console.monitor.observe.instance_facts import ALLOW_LABEL, InstanceFacts
from console.settings import Settings
from console.util.structs import replace

TRAITS = Traits(title="example", commands={Action.START: "examplectl start {container}"})


class ExampleLab(Lab):
    platform = "example"
    is_embedded = True

    def __init__(self, lab_id: str, address: str, project: str) -> None:
        super().__init__(lab_id, address, project)
        self.rows = {
            name: InstanceFacts(name, name, name, Role.STORE, project, labels={ALLOW_LABEL: "true"})
            for name in ("tikv0", "tikv1", "tikv2")
        }

    async def list_instances(self) -> list[InstanceFacts]:
        return list(self.rows.values())

    def find_control(self, container: str) -> ExampleLab:
        return self

    async def kill(self, container: str) -> None:
        self._change(container, state="exited", running=False, paused=False, exit_code=137)

    async def stop(self, container: str, grace_s: int) -> None:
        self._change(container, state="exited", running=False, paused=False, exit_code=0)

    async def start(self, container: str) -> None:
        self._change(container, state="running", running=True, started_at=datetime.now(UTC).isoformat())

    async def restart(self, container: str, grace_s: int) -> None:
        await self.start(container)

    async def pause(self, container: str) -> None:
        self._change(container, state="paused", paused=True)

    async def unpause(self, container: str) -> None:
        self._change(container, state="running", paused=False)

    def _change(self, container: str, **changes: object) -> None:
        self.rows[container] = replace(self.rows[container], **changes)


class ExamplePlatform(Platform[ExampleLab]):
    def owns(self, address: str) -> bool:
        return address.startswith("example://")

    def open_lab(self, lab_id: str, address: str, project: str, settings: Settings) -> ExampleLab:
        return ExampleLab(lab_id, address, project)


def build_platform() -> ExamplePlatform:
    return ExamplePlatform(build_process_kinds("example", {FaultType.KILL: "a flag", FaultType.PAUSE: "a flag"}))
