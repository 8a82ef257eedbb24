"""Executes a model's read-only tool calls. It can choose what to read, but never supplies a query."""

import asyncio
import json
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

from console.model.cluster import Cluster
from console.model.incidents.incident import Incident
from console.model.sql.sql_evidence import InspectionTopic
from console.model.view import ComponentDetails
from console.monitor.diagnose.llm.history import ClusterHistory
from console.monitor.diagnose.llm.observed_tools import MAX_RESULT_LENGTH, run_observed_tool
from console.monitor.diagnose.llm.prompt import MAX_LOG_LINES, PD_PATHS
from console.monitor.observe.addresses import ComponentAddresses
from console.session.sql_schedule import INSPECTION_PERIOD_S
from console.tikv.pd_client import PdClient
from console.util.safe_output import clean_line

RECENT_S = 60.0  # how far back the tools look if no incident is being diagnosed


@dataclass
class ModelTools:
    """The tools of a live session.

    Args:
        fetch_details: Fetches a component's details, including its log.
        inspect_sql: Runs the fixed queries of a topic, and adds the result to the cluster snapshot.
        get_incident: Returns the incident that is being diagnosed, if any.
        has_secret: Returns whether hints about the fault must be hidden.
    """

    pd: PdClient
    directory: ComponentAddresses
    fetch_details: Callable[[str], Awaitable[ComponentDetails]]
    inspect_sql: Callable[[InspectionTopic], Awaitable[object]]
    get_cluster: Callable[[], Cluster]
    get_incident: Callable[[], Incident | None]
    has_secret: Callable[[], bool]
    history: ClusterHistory
    _inspecting: asyncio.Lock = field(default_factory=asyncio.Lock)

    async def run_tool(self, name: str, arguments: Mapping[str, Any]) -> str:
        """Execute a tool call. Invalid input and failed requests are returned as text rather than raised."""
        if name == "pd_query":
            path = str(arguments.get("path")).lower()
            if path not in PD_PATHS:
                return f"no such path; there are {', '.join(PD_PATHS)}"
            return await self._request_pd(path)
        if name == "region_check":
            region = arguments.get("region")
            if not isinstance(region, int):
                return "region: a number is expected"
            return await self._request_pd(f"region/id/{region}")
        if name == "log_tail":
            return await self._read_log_tail(str(arguments.get("component")), arguments.get("lines"))
        if name == "sql_inspect":
            if self.has_secret():
                return "unavailable in blind mode and during a secret fault"
            if (topic := str(arguments.get("topic"))) in InspectionTopic:
                await self._refresh_inspection(InspectionTopic(topic))
        cluster = self.get_cluster()
        incident = self.get_incident() or Incident("", cluster.t - RECENT_S, cluster.t, ())
        return run_observed_tool(name, arguments, incident, cluster, self.history)

    async def _refresh_inspection(self, topic: InspectionTopic) -> None:
        """Reuse a recent inspection, so that a model cannot add load by asking repeatedly."""
        async with self._inspecting:
            cluster = self.get_cluster()
            latest = cluster.sql.inspection
            if latest is None or cluster.t - latest.t >= INSPECTION_PERIOD_S or not latest.covers(topic):
                await self.inspect_sql(topic)

    async def _request_pd(self, path: str) -> str:
        response = await self.pd.request_any("GET", f"/{path}")
        if response.status:
            body = json.dumps(response.body) if response.ok else response.text
            reply = f"{response.member} answered {response.status}: {body}"
        else:
            reply = response.failure
        return clean_line(" ".join(reply.split()), MAX_RESULT_LENGTH)

    async def _read_log_tail(self, component: str, lines: object) -> str:
        if component not in self.directory.instances:
            return f"no such component; there are {', '.join(sorted(self.directory.instances))}"
        line_count = MAX_LOG_LINES
        if isinstance(lines, int):
            line_count = min(MAX_LOG_LINES, max(1, lines))
        details = await self.fetch_details(component)
        if details.error:
            return clean_line(details.error, 300)
        return "\n".join(clean_line(line, 200) for line in reversed(details.log[-line_count:])) or "its log is empty"
