"""Answers the model's own looks: allowed paths of PD's API, log tails, one region. It only reads."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from console.diagnose.llm.prompt import MAX_LOG_LINES, PD_PATHS
from console.model.text import clean_line
from console.model.view import ComponentDetails
from console.observe.addresses import ComponentAddresses
from console.tikv.pd_client import PdAnswer, PdClient

MAX_ANSWER_LENGTH = 2000


class ModelTools:
    """`pd`: asks PD; `directory`: the known components; `details`: reads logs."""

    def __init__(
        self, pd: PdClient, directory: ComponentAddresses, details: Callable[[str], Awaitable[ComponentDetails]]
    ) -> None:
        self._pd, self._directory, self._details = pd, directory, details

    async def run_tool(self, name: str, arguments: Mapping[str, Any]) -> str:
        """Return the answer to one look; bad input and a failed request are answers too."""
        if name == "pd_query":
            path = arguments.get("path")
            if path not in PD_PATHS:
                return f"no such path; there are {', '.join(PD_PATHS)}"
            return await self._ask_pd(str(path))
        if name == "region_check":
            region = arguments.get("region")
            if not isinstance(region, int):
                return "region: a number is expected"
            return await self._ask_pd(f"region/id/{region}")
        if name == "log_tail":
            return await self._read_log_tail(str(arguments.get("component")), arguments.get("lines"))
        return f"no such tool: {clean_line(name, 40)}"

    async def _ask_pd(self, path: str) -> str:
        answer = await self._pd.ask_any("GET", f"/{path}")
        reply = f"{answer.member} answered {answer.status}: {_format_body(answer)}" if answer.status else answer.failure
        return clean_line(" ".join(reply.split()), MAX_ANSWER_LENGTH)

    async def _read_log_tail(self, component: str, lines: object) -> str:
        if component not in self._directory.containers:
            return f"no such component; there are {', '.join(sorted(self._directory.containers))}"
        line_count = min(MAX_LOG_LINES, max(1, lines)) if isinstance(lines, int) else MAX_LOG_LINES
        details = await self._details(component)
        if details.error:
            return clean_line(details.error, 300)
        return "\n".join(clean_line(line, 200) for line in details.log[-line_count:]) or "its log is empty"


def _format_body(answer: PdAnswer) -> str:
    return json.dumps(answer.body) if answer.ok else answer.text
