"""Builds the plan that the task launcher shows for each task."""

import shlex
from collections.abc import Sequence

from console.experiments.runs.session_application import list_application_options
from console.extras import load_extra
from console.faults.safety.write_consent import suggest_config_remedy
from console.faults.scratch.evidence import format_place
from console.faults.scratch.record import ScratchRecord
from console.model.session.tasks import Task, TaskChoice, TaskPlan, is_simulator_only
from console.model.view import Mode
from console.monitor.impact.thresholds import DEFAULT_RTO_S
from console.session.live import Session
from console.util.structs import replace

from .app.faults import APPLICATION_FAULTS, FAULT_ESTIMATE_S, ApplicationFault
from .cluster.lifecycle import ClusterTest
from .cluster.plan_text import describe_role, describe_step, list_cautions, list_facts
from .cluster.scenarios import SCENARIOS, get_selectable_name

DEFAULT_DEMO = "store-kill"
QUICK_SCENARIOS = ("store-kill", "tidb-pause")  # One passes, and the other fails until the proxy is fixed.
SAMPLE_APP = "sim:sql-no-timeout"
_TUNING_CHOICES = (
    TaskChoice("domain-n-1", "the outage after a store crash"),
    TaskChoice("infra-pd-leader-killed", "the outage after a PD leader crash"),
)


def plan_cluster_test(test: ClusterTest) -> TaskPlan:
    session = test.harness.session
    choices: dict[str, TaskChoice] = {}
    for planned in test.plan:
        name = get_selectable_name(planned.scenario.name)
        is_skipped = planned.result is not None and planned.result.skip is not None
        choice = TaskChoice(name, describe_step(planned), planned.estimate_s / session.clock.speed, not is_skipped)
        if planned.result is not None and is_skipped:
            choice = replace(choice, description=planned.result.explanation)
        if name in choices:  # One selection covers both `zone-kill` and `zone-kill-other`.
            choice = replace(
                choice, description=f"{choice.description}; {choices[name].description}", is_available=True
            )
        choices[name] = choice
    options = (*test.report.shell.cluster, *test.report.shell.test)
    cautions = [("Warning", caution) for caution in list_cautions(test.report, test.plan)]
    plan = TaskPlan(
        task=Task.CLUSTER_TEST,
        facts=(*list_facts(test.report), *cautions),
        choices=tuple(choices.values()),
        options=options,
        problem=suggest_config_remedy(test.problem),
    )
    if not is_simulator_only(options):
        return plan
    quick = plan if test.report.through_sql else _plan_tidb_test()
    quick = replace(
        quick,
        facts=(*quick.facts, ("Runs", "in virtual time; `:cluster test` uses the dashboard's cluster")),
        choices=tuple(replace(choice, estimate_s=0.0) for choice in quick.choices),
        preselected=QUICK_SCENARIOS,
        is_background=True,
    )
    return replace(plan, quick_test=quick)


def _plan_tidb_test() -> TaskPlan:
    return TaskPlan(
        task=Task.CLUSTER_TEST,
        facts=(
            ("Cluster", "a second simulator: three zones, with two TiDB servers behind HAProxy"),
            ("Pass", f"service returns within {DEFAULT_RTO_S:g}s, also after the revert, and no write is lost"),
        ),
        choices=tuple(TaskChoice(each.name, f"{each.kind} on {describe_role(each)}") for each in SCENARIOS),
        options=("--sim", "--tidb", "2"),
    )


def plan_app_test(session: Session, cluster_options: Sequence[str], *, is_scratch: bool) -> TaskPlan:
    """Plan a test of the session's app. Without one, say how to add it, and offer a simulated app."""
    application = session.application.settings
    if application is None:
        how = "chaos-console run --url PROBE_URL -- PROGRAM"
        return TaskPlan(
            task=Task.APP_TEST,
            facts=(
                ("Needs", f"your app. Reopen the console with `{how}`"),
                ("Instead", "try a sample SQL app without timeouts, on its own simulated cluster"),
            ),
            choices=tuple(TaskChoice(fault.name, fault.describe()) for fault in APPLICATION_FAULTS),
            options=("--sim", "--url", SAMPLE_APP),
            is_background=True,
        )

    data = "checked by --verify after each fault" if application.verify else "not checked without --verify COMMAND"
    return TaskPlan(
        task=Task.APP_TEST,
        facts=(
            ("Cluster", _name_cluster(session)),
            ("Pass", f"the app recovers within {application.within:g}s of the cluster"),
            ("Data", data),
        ),
        choices=tuple(_build_app_choice(fault, session, is_scratch=is_scratch) for fault in APPLICATION_FAULTS),
        options=(*cluster_options, *shlex.split(" ".join(list_application_options(application)))),
    )


def _build_app_choice(fault: ApplicationFault, session: Session, *, is_scratch: bool) -> TaskChoice:
    if fault.stops_cluster and not is_scratch:
        return TaskChoice(fault.name, "requires a scratch lab", is_available=False)
    if fault.needs_sql and session.application.sql_probe is None:
        return TaskChoice(fault.name, "requires a SQL app", is_available=False)
    return TaskChoice(fault.name, fault.describe(), FAULT_ESTIMATE_S / session.clock.speed)


def plan_demo(session: Session, cluster_options: Sequence[str]) -> TaskPlan:
    """Offer the built-in demos. This blocks while it reads their scripts."""
    choices = []
    for script in load_extra("load_demo_scripts")().values():
        if not session.is_embedded and (script.needs_simulator or script.application is not None):
            choices.append(TaskChoice(script.name, "requires the simulator (--sim)", is_available=False))
        else:
            choices.append(TaskChoice(script.name, script.title))
    choices.sort(key=lambda choice: choice.name != DEFAULT_DEMO)
    return TaskPlan(
        task=Task.DEMO,
        facts=(
            ("Cluster", _name_cluster(session)),
            ("Steps", "injects a fault, explains its diagnosis and reverts it. Space advances."),
        ),
        choices=tuple(choices),
        options=tuple(cluster_options),
        needs_own_session=True,
    )


def plan_tuning(session: Session, scratch: ScratchRecord | None) -> TaskPlan:
    """Plan a comparison in labs like the session's scratch lab, or else on the simulator."""
    facts = [("Compares", "the default election settings with shorter ones, over repeated runs")]
    if scratch is None or session.mode is Mode.SIMULATED:
        options = ["--sim"]
        facts.append(("Needs", "its own labs, so it never changes this cluster. This plan simulates them."))
        facts.append(("Note", "for real labs, replace --sim with --docker or --programs DIR"))
    else:
        options = shlex.split(format_place(scratch))
        facts.append(("Needs", "memory for a second scratch lab, and 15 to 40 minutes. This lab is not changed."))
    return TaskPlan(
        task=Task.TUNE, facts=tuple(facts), choices=_TUNING_CHOICES, options=tuple(options), is_background=True
    )


def _name_cluster(session: Session) -> str:
    return f"{session.project} (simulated)" if session.mode is Mode.SIMULATED else session.project
