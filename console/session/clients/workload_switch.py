"""Starts and stops a session's workload: the `--load` tool, the project's load generator or the built-in workload."""

from collections.abc import Callable

from console.faults.actor import Actor
from console.faults.cross_platform.builtin_load import read_builtin_load
from console.model.clients.builtin_load import LoadRequest, is_load_run
from console.model.component import Role
from console.model.platform import PlatformError
from console.model.session.session_api import RefusedError

from .load_controller import LoadController
from .load_tool_controller import LoadToolController


class WorkloadSwitch:
    """Passes a start or stop request to the workload that the session uses.

    Args:
        note_action: Adds an operator action to the timeline.
        changed: Called when the view needs an update.
    """

    def __init__(
        self,
        actor: Actor,
        builtin_load: LoadController,
        load_tool: LoadToolController | None,
        note_action: Callable[[str], None],
        changed: Callable[[], None],
    ) -> None:
        self._actor = actor
        self._builtin_load = builtin_load
        self._load_tool = load_tool
        self._note_action = note_action
        self._changed = changed

    async def set_load(self, on: bool, request: LoadRequest | None) -> str:
        """Start or stop the workload, and return a one-line message. `request` applies only to the built-in one."""
        if self._load_tool is not None:
            return await self._set_load_tool(self._load_tool, on=on, request=request)
        try:
            is_stopping_builtin = not on and self._builtin_load.is_running  # this must work while a host is down
            generators = [] if is_stopping_builtin else await self._list_generators()
            if not generators:
                message = await self._set_builtin_load(on, request or LoadRequest())
            elif request is None:
                message = await self._actor.set_load(on)
            else:
                message = f"this project has its own load generator, {generators[0]}; `y` starts and stops it"
        except PlatformError as error:
            message = str(error)
        self._note_action(message)
        self._changed()
        return message

    async def _list_generators(self) -> list[str]:
        lab = self._actor.lab
        instances = await lab.wait_for("the server list").retry(lab.list_instances)
        return [each.service for each in instances if each.role is Role.LOAD]

    async def _set_load_tool(self, tool: LoadToolController, *, on: bool, request: LoadRequest | None) -> str:
        name = tool.command.name
        if request is not None:
            return f"this session's workload is {name} (--load); `y` starts and stops it"
        if on:
            try:
                await tool.start()
            except RefusedError as error:
                return str(error)
            return f"load on: {name}"

        if not tool.is_on:
            return "no workload is running"
        await tool.stop()
        await self._actor.record_action("load", on=False)
        self._note_action(f"load off: {name}")
        return f"load off: {name}"

    async def _set_builtin_load(self, on: bool, request: LoadRequest) -> str:
        load = self._builtin_load
        if load.is_running and self._is_builtin_load_faulted():
            return "the workload has an active fault; revert it first"
        if on:
            try:
                return f"load on: {await load.start(request)}"
            except RefusedError as error:
                return f"workload not started: {error}"

        if not load.is_running:
            heartbeat = read_builtin_load(self._actor.lab)
            if heartbeat is None:
                return "no workload is running"
            return f"the workload belongs to another console (PID {heartbeat.process.pid})"
        await self._actor.record_action("load", on=False)
        await load.stop()
        if load.state and load.state.error:
            return f"load off: {load.state.error}"
        return "load off: records deleted"

    def _is_builtin_load_faulted(self) -> bool:
        for injection in self._actor.live:
            if any(is_load_run(target.container_id) for target in injection.targets):
                return True
        return False
