"""Sets the dashboard's workload aside during a test, so that the test measures what its shell command would."""

from console.model.clients.builtin_load import LoadRequest
from console.model.session.session_api import RefusedError
from console.session.live import Session


class SessionWorkload:
    """The state of the built-in workload and the `--load` tool when this object was created."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._request: LoadRequest | None = None
        if session.builtin_load.is_running and (state := session.builtin_load.state) is not None:
            self._request = LoadRequest(state.workload, state.rate)
        self._tool = session.load_tool
        if self._tool is not None:
            self._was_tool_on = self._tool.is_on
            self._tool_command = self._tool.command
            self._tool_repeats = self._tool.repeats

    async def stop(self) -> None:
        await self._session.builtin_load.stop()
        if self._tool is not None:
            await self._tool.stop()

    async def restore(self) -> None:
        """Replace the test's workload with the earlier one. Nothing is started after the kill switch or a quit."""
        await self.stop()
        may_start = not self._session.is_closing and not self._session.view().disarmed
        if self._tool is not None:
            self._tool.command = self._tool_command
            self._tool.repeats = self._tool_repeats
            if may_start and self._was_tool_on:
                await self._tool.begin()
        if may_start and self._request is not None:
            try:
                await self._session.builtin_load.start(self._request)
            except RefusedError as error:
                self._session.report_action(f"workload not restarted: {error}")
