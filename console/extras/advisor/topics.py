"""Maps each topic to the function that gathers its facts, for free-form questions and for mode sections."""

import inspect
from collections.abc import Awaitable, Callable

from msgspec import Struct

from . import (
    capacity_facts,
    code_index,
    design_facts,
    fault_facts,
    file_facts,
    history_facts,
    incident_facts,
    live_facts,
    manual_facts,
    system_facts,
    tension_facts,
)
from .fact import AdviceRequest, Fact

FactGatherer = Callable[[AdviceRequest], list[Fact] | Awaitable[list[Fact]]]


class Topic(Struct, frozen=True):
    """A subject that the advisor can answer, and the function that gathers its facts."""

    name: str
    gather_facts: FactGatherer
    needs_cluster: bool = False  # has no facts without a cluster
    of_incident: bool = False  # also applies to a past incident in a ticket conversation
    prefers_cluster: bool = False  # has more facts with a cluster

    @property
    def reads_cluster(self) -> bool:
        """Whether to connect to a cluster for this topic, if one is available."""
        return self.needs_cluster or self.prefers_cluster


async def gather_topic(topic: Topic, request: AdviceRequest) -> list[Fact]:
    if topic.needs_cluster and request.cluster_view is None:
        return []
    facts = topic.gather_facts(request)
    return await facts if inspect.isawaitable(facts) else facts


def search_modules(request: AdviceRequest) -> list[Fact]:
    """Return the modules that match the question, each with the first line of its docstring."""
    modules = code_index.find_modules(request.question.words)
    return [Fact(t"`{m.where}`: {m.text.splitlines()[0]}", m.where) for m in modules]


def _weigh_explanations(request: AdviceRequest) -> list[Fact]:
    """Compare the hypotheses for an incident. If there are none, describe the open incidents or the cluster state."""
    return incident_facts.compare_explanations(request) or live_facts.describe_open_incidents(request)


DOCUMENT_TOPIC = Topic("document", system_facts.write_document, needs_cluster=True)
CODE_TOPIC = Topic("code", search_modules)
# The names must match the topics in the example files.
QUESTION_TOPICS = {
    t.name: t
    for t in (
        Topic("health", live_facts.describe_open_incidents, needs_cluster=True, of_incident=True),
        Topic("repair", live_facts.describe_repair, needs_cluster=True, of_incident=True),
        Topic("next", history_facts.suggest_next, of_incident=True, prefers_cluster=True),
        Topic("load", live_facts.describe_load, needs_cluster=True, of_incident=True),
        Topic("leader", live_facts.describe_members, needs_cluster=True),
        Topic("stores", live_facts.describe_stores, needs_cluster=True),
        Topic("system", system_facts.describe_system, needs_cluster=True),
        Topic("invitation", system_facts.describe_invitation),
        Topic("regions", live_facts.describe_regions, needs_cluster=True),
        Topic("detection", incident_facts.describe_detection, needs_cluster=True, of_incident=True),
        Topic("rivals", _weigh_explanations, needs_cluster=True, of_incident=True),
        Topic("versions", live_facts.describe_versions, needs_cluster=True),
        Topic("log", incident_facts.describe_log, needs_cluster=True),
        Topic("redundancy", capacity_facts.describe_redundancy, needs_cluster=True),
        Topic("injected", live_facts.describe_injections, needs_cluster=True, of_incident=True),
        Topic("blocked", live_facts.describe_block, prefers_cluster=True),
        Topic("capacity", capacity_facts.describe_capacity, prefers_cluster=True),
        Topic("history", history_facts.describe_history, of_incident=True),
        Topic("runs", history_facts.describe_runs),
        Topic("data", live_facts.describe_data_safety, prefers_cluster=True),
    )
}
# The names must match the `facts` entries in console/extras/advisor/prompts.
_LIVE_SECTIONS: dict[str, FactGatherer] = {
    "action": incident_facts.describe_action,
    "balance": capacity_facts.describe_balance,
    "exposure": file_facts.describe_exposure,
    "handover": incident_facts.describe_handover,
    "happened": live_facts.describe_latest_incident,
    "injections": live_facts.describe_injections,
    "lanes": incident_facts.describe_detection,
    "leader": live_facts.describe_members,
    "load": live_facts.describe_load,
    "rivals": incident_facts.compare_explanations,
    "space": capacity_facts.describe_disk_space,
    "spare": capacity_facts.describe_redundancy,
    "standing": live_facts.describe_cluster_state,
}
_OFFLINE_SECTIONS: dict[str, FactGatherer] = {
    "code": search_modules,
    "compare": history_facts.compare_runs,
    "compose": file_facts.check_compose_file,
    "design": design_facts.describe_design,
    "fault": fault_facts.describe_faults,
    "file": file_facts.check_file,
    "manual": manual_facts.search_manual,
    "method": history_facts.describe_method,
    "options": design_facts.describe_options,
    "peak": capacity_facts.compare_with_peak,
    "log-file": file_facts.summarize_log_file,
    "plan": file_facts.plan_change,
    "progress": history_facts.describe_progress,
    "runs": history_facts.describe_runs,
    "settings": file_facts.check_own_settings,
    "steps": incident_facts.describe_runbook,
    "tickets": history_facts.describe_tickets,
    "trend": capacity_facts.describe_growth,
    "untried": history_facts.suggest_experiment,
}
SECTION_TOPICS = {
    **{name: Topic(name, gather, needs_cluster=True) for name, gather in _LIVE_SECTIONS.items()},
    **{name: Topic(name, gather) for name, gather in _OFFLINE_SECTIONS.items()},
    "tension": Topic("tension", tension_facts.describe_trade_off, prefers_cluster=True),
}
