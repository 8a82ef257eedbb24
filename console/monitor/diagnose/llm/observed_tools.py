"""The model's tools that answer from observations alone, so that they also work on a recording."""

from collections.abc import Iterable, Mapping
from typing import Any

from console.model.cluster import Cluster
from console.model.incidents.incident import Incident
from console.model.sql.sql_evidence import InspectionTopic
from console.util.safe_output import clean_line

from .bundle import cut_lines, map_components
from .history import ClusterHistory
from .prompt import MODEL_TOOLS
from .request_path import describe_inspection
from .servers import describe_metric_series

OBSERVED_TOOLS = tuple(each for each in MODEL_TOOLS if each["name"] in ("server_metrics", "sql_inspect"))
MAX_RESULT_LENGTH = 1500
MAX_RESULT_ROWS = 8
MAX_LINE_LENGTH = 300


def run_observed_tool(
    name: str, arguments: Mapping[str, Any], incident: Incident, cluster: Cluster, history: ClusterHistory
) -> str:
    """Return a tool's result. Invalid input, and a tool that needs the live cluster, give a message."""
    if name == "server_metrics":
        component = map_components(incident, cluster).get(str(arguments.get("component")))
        if component is None:
            return "no such component; use a name from COMPONENTS"
        return _join_lines(describe_metric_series(component.name, cluster, history, incident.began))
    if name != "sql_inspect":
        return f"{clean_line(name, 40)} is not available here"
    topic = str(arguments.get("topic"))
    if topic not in InspectionTopic:
        return f"no such topic; there are {', '.join(InspectionTopic)}"
    inspection = cluster.sql.inspection
    if inspection is None or inspection.t < incident.began or not inspection.covers(InspectionTopic(topic)):
        return f"{topic} were not inspected during this incident"
    lines = describe_inspection(inspection, [InspectionTopic(topic)], MAX_RESULT_ROWS)
    return _join_lines([f"inspected at {inspection.t - incident.began:+.1f}", *lines])


def _join_lines(lines: Iterable[str]) -> str:
    return cut_lines("\n".join(clean_line(line, MAX_LINE_LENGTH) for line in lines), MAX_RESULT_LENGTH)
