"""The `inject` command, which injects a fault without the UI."""

import asyncio
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, nullcontext, suppress

import click

from console.cli import abort_monitor
from console.cli.common import CommandError
from console.cli.observation import Observer, build_unobserved_failure, wait_until_observed
from console.cli.options.cluster_options import ClusterCommand, build_options, cluster_options, read_only_option
from console.cli.options.inject_arguments import (
    InjectArguments,
    find_fault,
    list_param_words,
    parse_params,
    read_duration,
    realign_arguments,
    reject_extra_targets,
)
from console.cli.options.option_groups import ClusterArgs
from console.cli.options.quantities import Seconds
from console.cli.output.inject_result import find_record, print_injections, print_outcome, print_preview, print_reverts
from console.cli.output.standard_streams import OutputLostError
from console.cli.running import print_wait, run_async, run_session, start_session
from console.faults.preview.expected_effect import needs_rates
from console.faults.safety import guard
from console.model.exit_codes import ExitCode
from console.model.fault import (
    DURATION_OVER,
    Fault,
    Injection,
    InjectionRequest,
    InjectionState,
    Preview,
    Refusal,
    Revert,
)
from console.model.fault_types import FAULTS
from console.model.injections.abort_conditions import AbortCondition, AbortError, parse_condition
from console.model.injections.refusal_code import RefusalCode
from console.model.platform import OpenError, PlatformError
from console.session.options import Options
from console.util.own_process import pause_garbage_collection
from console.util.structs import replace
lazy from console.cli.impact_waits import RECOVERY_TIMEOUT_S, SQL_BASELINE_TIMEOUT_S, has_sql_baseline, is_impact_final
lazy from console.faults.kind import finish_despite_cancel
lazy from console.model.view import TimelineEvent, View
lazy from console.monitor.impact.apps.app_state import explain_uncounted_apps
lazy from console.session.live import Session

from .completion import KIND, TARGET

BASELINE_TIMEOUT_S = 30.0  # A client may report only every 10s, and a rate needs two reports.
RATES_TIMEOUT_S = 8.0
REVERT_RESULT_S = 2.0  # The revert result arrives just after the injection ends, if there is one.
_SETTLE_S = 0.5
_CLIENTS_SOURCE = "clients"
_IMPACT_SETTLE_S = 3.5  # The next samples can still change the length of a stall.
_EventKey = tuple[str, int]  # A timeline event's key or text, and the number of its occurrence.
_REVERT_GRACE_S = 90  # How long a watch waits for the revert after the fault expires.
_USAGE_REFUSALS = (
    RefusalCode.UNKNOWN_KIND,
    RefusalCode.BAD_PARAMETER,
    RefusalCode.BAD_DURATION,
    RefusalCode.BAD_SELECTOR,
    RefusalCode.BAD_ABORT,
    RefusalCode.NO_TARGET,
)
_Outcome = tuple[Injection, ...] | Refusal | Preview  # A dry run always yields a preview, and only a dry run does.


@click.command(cls=ClusterCommand)
@click.argument("kind", shell_complete=KIND)
@click.argument("target", shell_complete=TARGET)
@click.argument("words", nargs=-1, metavar="[TIME] [NAME=VALUE]...")
@cluster_options
@click.option(
    "--for",
    "--duration",
    "duration",
    type=Seconds(),
    help="Fault duration, 1s to 600s.",
)
@click.option(
    "--param",
    "params",
    multiple=True,
    metavar="NAME=VALUE",
    help="Set a fault parameter; same as NAME=VALUE after the target.",
)
@click.option(
    "--watch",
    is_flag=True,
    help="Wait until the fault ends, and report its impact; ctrl+c reverts it. Implied by --sim.",
)
@click.option(
    "--abort-if",
    multiple=True,
    metavar="CONDITION",
    help="Wait, and revert when this condition is met, such as 'errors > 5%'.",
)
@click.option(
    "--allow-quorum-loss",
    is_flag=True,
    help="Allow PD or a region to lose quorum. The target limit still applies.",
)
@click.option(
    "--exceed-limit",
    is_flag=True,
    help="Let one host or zone have more targets than safety.limit. The quorum guard still applies.",
)
@read_only_option
@click.option("--dry-run", is_flag=True, help="Preview without injecting.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
def inject(
    kind: str,
    target: str,
    words: tuple[str, ...],
    duration: float | None,
    params: tuple[str, ...],
    watch: bool,
    abort_if: tuple[str, ...],
    allow_quorum_loss: bool,
    exceed_limit: bool,
    dry_run: bool,
    as_json: bool,
    read_only: bool,
    cluster_args: ClusterArgs,
) -> int:
    """Inject KIND on TARGET and exit. The watchdog reverts the fault when it expires.

    TARGET is a service or container name, a pattern (tikv*), a list (tikv0,tikv1), pd-leader, pd-follower,
    store-with-most-leaders, hottest-store, store-of-region:7, load, host:NAME, zone:NAME, a label (zone=a), n-1,
    n-2, a percentage (40%), random, random:2 or random:2@SEED. Numbers accept units: 30s, 5m, 100ms, 10%, 1GiB.

    \b
    Examples:
      chaos-console inject kill tikv1
      chaos-console inject latency pd-leader 30s delay=200
      chaos-console inject partition zone:b 60s --exceed-limit
    """
    arguments = realign_arguments(InjectArguments(kind, target, words, cluster_args))
    fault = find_fault(arguments.kind, arguments.target)
    reject_extra_targets(arguments, fault)
    duration_s = read_duration(arguments.words, duration, fault)
    param_pairs = (*params, *list_param_words(arguments.words))
    request = InjectionRequest(
        kind=arguments.kind,
        selector=arguments.target,
        params=parse_params(param_pairs, fault),
        duration_s=duration_s,
        allow_quorum_loss=allow_quorum_loss,
        abort_if=abort_if,
        exceed_limit=exceed_limit,
    )
    mistake = _find_mistake(fault, request)
    if mistake is not None:
        if dry_run:
            return _report_preview(_build_refused_preview(request.kind, fault, mistake), as_json)
        raise _build_refusal_failure(mistake)

    # The simulated cluster stops with this process, so --sim implies --watch.
    is_watch_requested = watch or abort_if or cluster_args.sim
    should_watch = is_watch_requested and not dry_run
    options = build_options(
        arguments.cluster_args,
        read_only=read_only,
        detached=not should_watch,
        reverts_own_only=True,
        detaches_if_locked=True,
    )
    options = replace(options, checks_database=False, is_inject_command=True, monitors_sql=bool(should_watch))
    configured = map(parse_condition, options.settings.safety.abort_if)
    needs_monitor = any(each.needs_monitoring for each in configured) and not (should_watch or dry_run)
    if needs_monitor and not abort_monitor.is_monitor():
        return abort_monitor.run_in_monitor()
    needs_watchdog = not dry_run and not options.sim
    with _keep_watchdog_ready(options) if needs_watchdog else nullcontext():
        if should_watch or needs_monitor:
            return run_async(_inject_and_watch(options, request, as_json))
        if _needs_session(options, request):
            outcome = run_async(_inject_with_session(options, request, dry_run))
        else:
            outcome = run_async(_inject_without_session(options, request, dry_run))

    if isinstance(outcome, Preview):
        return _report_preview(outcome, as_json)
    print_injections(_require_injected(outcome), as_json)
    return ExitCode.OK


def _needs_session(options: Options, request: InjectionRequest) -> bool:
    """Return whether the request needs a full session, which starts more slowly than the one-shot injector."""
    if options.sim or options.pd or options.blind:
        return True
    return request.kind not in FAULTS or bool(request.abort_if)


def _build_refused_preview(kind: str, fault: Fault, refusal: Refusal) -> Preview:
    return Preview(
        kind=kind,
        targets=(),
        mechanism=fault.mechanism,
        signature=fault.signature,
        quorum="",
        expires_s=0.0,
        undo="",
        refusal=refusal,
    )


def _report_preview(preview: Preview, as_json: bool) -> int:
    """Print the preview and return the exit code."""
    print_preview(preview, as_json)
    return _choose_refusal_code(preview.refusal) if preview.refusal else ExitCode.OK


def _keep_watchdog_ready(options: Options) -> AbstractContextManager[None]:
    """Return a context manager that forks the watchdog process in advance.

    The modules that both processes need are imported before the fork, so that they are loaded only once.
    """
    with pause_garbage_collection():
        from console.faults import watchdog
        from console.faults.platform import find_platform
        from console.faults.revert.watchdog_process import keep_watchdog_ready

        with suppress(PlatformError):  # The lab lookup reports this error later.
            find_platform(options.wanted_address)
    return keep_watchdog_ready(watchdog.main)


def _find_mistake(fault: Fault, request: InjectionRequest) -> Refusal | None:
    """Return a refusal if the request has an invalid parameter, duration or abort condition, or else None.

    These checks do not depend on the cluster, so the container engine is not contacted.
    """
    if reason := guard.describe_wrong_parameter(fault, request.params):
        return Refusal(RefusalCode.BAD_PARAMETER, reason)
    if request.duration_s is not None and (reason := guard.describe_wrong_duration(request.duration_s)):
        return Refusal(RefusalCode.BAD_DURATION, reason)
    try:
        for condition in request.abort_if:
            parse_condition(condition)
    except AbortError as error:
        return Refusal(RefusalCode.BAD_ABORT, str(error))
    return None


def _require_injected(result: tuple[Injection, ...] | Refusal) -> tuple[Injection, ...]:
    if isinstance(result, Refusal):
        raise _build_refusal_failure(result)
    return result


def _build_refusal_failure(refusal: Refusal) -> CommandError:
    return CommandError(f"{refusal.code}: {refusal.reason}", _choose_refusal_code(refusal))


def _choose_refusal_code(refusal: Refusal) -> ExitCode:
    """Return ROLLBACK if the fault may be active, USAGE for an invalid request, and otherwise REFUSED."""
    if refusal.code is RefusalCode.MAY_BE_ACTIVE:
        return ExitCode.ROLLBACK
    return ExitCode.USAGE if refusal.code in _USAGE_REFUSALS else ExitCode.REFUSED


async def _require_observed(session: Observer) -> None:
    if not await wait_until_observed(session, trusts_healthy_startup=True):
        raise build_unobserved_failure(session)


async def _inject_with_session(options: Options, request: InjectionRequest, dry_run: bool) -> _Outcome:
    async with run_session(options, "injected and handed off to the watchdog") as session:
        if not dry_run and session.actor is not None:
            session.actor.prepare_injection(request.kind)
        await _require_observed(session)
        if dry_run:
            await _wait_for_rates(session, request.kind)
            return await session.operations.preview(request)
        return await session.operations.inject(request)


async def _inject_without_session(options: Options, request: InjectionRequest, dry_run: bool) -> _Outcome:
    with pause_garbage_collection():
        from console.session.one_shot_injector import open_one_shot_injector
    try:
        async with open_one_shot_injector(options) as injector:
            injector.actor.lab.wait_listeners.append(print_wait)
            await injector.actor.replace_watchdog()
            if not dry_run:
                injector.actor.prepare_injection(request.kind)
            await _require_observed(injector)
            if dry_run:
                await _wait_for_rates(injector, request.kind)
                return await injector.preview(request)
            return await injector.inject(request)
    except OpenError as error:
        raise CommandError(str(error), error.code) from error


async def _wait_for_rates(session: Observer, kind: str) -> None:
    """Wait for the engine to report resource usage, if this fault type's preview needs it."""

    def has_rates() -> bool:
        running = [instance for instance in session.cluster.instances.values() if instance.state == "running"]
        return all(instance.stats is not None and instance.stats.cpu_pct is not None for instance in running)

    if needs_rates(kind) and session.cluster.traits.shows_usage:
        await session.wait_until(has_rates, RATES_TIMEOUT_S)


class _TimelineWatcher:
    """Waits for an injection's progress, and meanwhile prints new timeline events unless `quiet` is set.

    The timeline revises its events as measurements arrive, but a printed line cannot be revised. Each event is
    therefore printed once, when it has settled.
    """

    def __init__(self, session: Session, *, quiet: bool) -> None:
        self._session = session
        self._quiet = quiet
        self._printed = {key for key, _ in self._identify_events()}
        self._seen_at: dict[tuple[_EventKey, TimelineEvent], float] = {}  # When each unprinted event last changed.

    async def wait_for_baseline(self) -> None:
        """On a cluster with TiDB, wait for a baseline of the SQL clients, and warn if their apps are not measured."""
        if not has_sql_baseline(self._session.view()):
            self._print_note("measuring the baseline of the SQL clients before injecting")
            await self._print_events_until(lambda: has_sql_baseline(self._session.view()), SQL_BASELINE_TIMEOUT_S)
        if warning := explain_uncounted_apps(self._session.cluster):
            self._print_note(warning)

    async def wait_for_final_impact(self, injection_id: str) -> None:
        """Wait until clients have recovered from a fault that has ended, so that their stalls are not cut short."""

        def is_final() -> bool:
            view = self._session.view()
            return is_impact_final(find_record(view, injection_id), view)

        await self._print_events_until(is_final, RECOVERY_TIMEOUT_S)

    def _print_note(self, text: str) -> None:
        if not self._quiet:
            _print_event(self._session.now(), "console", text)

    async def wait_for_end(self, injection_ids: Sequence[str], timeout_s: float) -> None:
        """Wait until none of these injections is active."""

        def has_ended() -> bool:
            actor = self._session.actor
            return not actor or not any(injection.id in injection_ids for injection in actor.live)

        await self._print_events_until(has_ended, timeout_s)

    async def wait_for_revert_result(self, since: float) -> None:
        """Wait briefly for a revert result, so that it reaches the log and sinks before the session closes."""

        def has_revert_result() -> bool:
            return any(event.source == "revert" and event.t >= since for event in self._session.view().timeline)

        await self._print_events_until(has_revert_result, REVERT_RESULT_S)

    async def _print_events_until(self, condition: Callable[[], bool], timeout_s: float) -> None:
        def poll() -> bool:
            self.print_new_events(only_settled=True)
            return condition()

        await self._session.wait_until(poll, timeout_s)

    def print_new_events(self, *, only_settled: bool = False) -> None:
        """Print the events that are not printed yet, or only those that have stopped changing."""
        now = time.monotonic()
        unprinted = {key: event for key, event in self._identify_events() if key not in self._printed}
        self._seen_at = {version: self._seen_at.get(version, now) for version in unprinted.items()}
        for key, event in unprinted.items():
            settle_s = _IMPACT_SETTLE_S if event.source == _CLIENTS_SOURCE else _SETTLE_S
            if not self._quiet and (not only_settled or now - self._seen_at[key, event] >= settle_s):
                self._printed.add(key)
                _print_event(event.t, event.source, event.text)

    def _identify_events(self) -> Iterator[tuple[_EventKey, TimelineEvent]]:
        """Yield each event with its identity. Its position and time cannot be used, because both can change."""
        counts = Counter[str]()
        for event in self._session.view().timeline:
            name = event.key or event.text
            counts[name] += 1
            yield (name, counts[name]), event


def _print_event(t: float, source: str, text: str) -> None:
    click.echo(f"{t:8.1f}  {source:<10} {text}")


async def _inject_and_watch(options: Options, request: InjectionRequest, as_json: bool) -> int:
    """Inject a fault and wait until it expires, trips an abort condition or is reverted."""
    session = await start_session(options)
    watcher = _TimelineWatcher(session, quiet=as_json or options.detached)
    try:
        await _require_observed(session)
        if options.monitors_sql and not options.read_only:
            await watcher.wait_for_baseline()
        began = session.now()
        if conditions := [parse_condition(text) for text in (*request.abort_if, *options.settings.safety.abort_if)]:
            await session.wait_until(lambda: _can_evaluate(conditions, session.view()), BASELINE_TIMEOUT_S)
        injections = _require_injected(await session.operations.inject(request))
        injection_ids = [injection.id for injection in injections]
        if options.detached:
            print_injections(injections, as_json)
            abort_monitor.release_command()
        if options.speed > 1 and session.is_embedded:
            session.start_task("simulated expiry", _expire_in_simulated_time(session, injections))
        longest_s = max(injection.expires_wall - injection.began_wall for injection in session.view().injections)
        await watcher.wait_for_end(injection_ids, longest_s + _REVERT_GRACE_S)
        await watcher.wait_for_revert_result(since=began)
        if options.monitors_sql:
            await watcher.wait_for_final_impact(injection_ids[0])
        watcher.print_new_events()
    except asyncio.CancelledError:
        with suppress(OutputLostError):  # The revert must still run.
            watcher.print_new_events()
        print_reverts(await _end_watch(session, "the watch was interrupted"))
        raise
    except BaseException:
        # A closing terminal fails a write and then sends SIGHUP, which must not cancel the revert.
        await finish_despite_cancel(_end_watch(session, "watch stopped"))
        raise
    await _end_watch(session, "watch stopped")
    return print_outcome(session, injection_ids, as_json)


def _can_evaluate(conditions: Sequence[AbortCondition], view: View) -> bool:
    """Return whether clients have reported enough for these conditions."""
    if any(condition.needs_baseline for condition in conditions):
        return bool(view.impact.baseline_ops)
    needs_clients = any(condition.metric in ("throughput", "errors", "latency") for condition in conditions)
    return not needs_clients or bool(view.cluster.workload.intervals)


async def _expire_in_simulated_time(session: Session, injections: Sequence[Injection]) -> None:
    """Revert the injections once their duration has passed on the simulation clock.

    The journal's expiry uses real time, which is too late when the simulation runs faster.
    """
    ends_at = max((each.called or session.now()) + each.expires_wall - each.began_wall for each in injections)
    await session.clock.sleep(ends_at - session.now())
    active_ids = {injection.id for injection in session.view().active if injection.state is InjectionState.VERIFIED}
    ids = [injection.id for injection in injections if injection.id in active_ids]
    if ids:
        await session.operations.revert_injections(ids, DURATION_OVER)


async def _end_watch(session: Session, reason: str) -> tuple[Revert, ...]:
    """Close the session and return the revert results.

    If another console owns the injections, closing the session would not revert them. In that case, the faults that
    this command injected are reverted explicitly first.
    """
    # `called` is a time on this session's clock, so injections from other processes do not have it.
    injected_here = [injection.id for injection in session.view().active if injection.called is not None]
    reverts: tuple[Revert, ...] = ()
    try:
        if injected_here and not session.owns_injections:
            reverts = await session.operations.revert_injections(injected_here, reason)
    finally:
        own_reverts = await session.close(reason)
    return (*reverts, *own_reverts)
