"""The `faults` and `inject` commands, which list fault types and inject a fault without the UI."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext, suppress
from typing import TYPE_CHECKING, Any

import click

from console.faults import guard
from console.faults.expected_effect import needs_rates
from console.model.abort_conditions import AbortError, parse_condition
from console.model.exit_codes import ExitCode
from console.model.fault import (
    DURATION_OVER,
    Fault,
    Injection,
    InjectionRequest,
    InjectionState,
    Outcome,
    Preview,
    Refusal,
    Revert,
    suggest_parameter,
)
from console.model.fault_catalogue import FAULTS
from console.model.platform import OpenError, PlatformError
from console.model.refusal_code import RefusalCode
from console.session.options import Options
from console.util.formatting import describe_not_found
from console.util.own_process import pause_garbage_collection
from console.util.quantity import parse_quantity
from console.util.safe_output import clean_line
from console.util.structs import replace

from .argument_aliases import RenamedOption
from .common import (
    ClusterCommand,
    CommandError,
    Observer,
    Seconds,
    build_options,
    build_unobserved_failure,
    cluster_options,
    emit_json,
    list_platform_options,
    print_table,
    read_only_option,
    run_async,
    run_session,
    start_session,
    wait_until_observed,
)
from .completion import KIND, TARGET
from .injections import format_outcome, to_data
from .option_groups import ClusterArgs
from .standard_streams import set_exit_code

if TYPE_CHECKING:
    from console.session.live import Session

BASELINE_TIMEOUT_S = 30.0  # A client may report only every 10s, and a rate needs two reports.
RATES_TIMEOUT_S = 8.0
DURATION_PREFIX = "duration="  # Accepted for compatibility with `:inject`.
REVERT_RESULT_S = 2.0  # The revert result arrives just after the injection ends, if there is one.
_USAGE_REFUSALS = (
    RefusalCode.UNKNOWN_KIND,
    RefusalCode.BAD_PARAMETER,
    RefusalCode.BAD_DURATION,
    RefusalCode.BAD_SELECTOR,
    RefusalCode.BAD_ABORT,
    RefusalCode.NO_TARGET,
)


@click.command()
@cluster_options
@click.option("--json", "as_json", is_flag=True, help="Print a JSON list.")
def faults(as_json: bool, cluster_args: ClusterArgs) -> int:
    """List fault types and their availability."""
    entries = run_async(_list_faults(build_options(cluster_args, read_only=True, record=False, simulate=True)))
    rows = [
        {
            "kind": e.fault.kind,
            "family": e.fault.family,
            "targets": [t.value for t in e.fault.targets],
            "mechanism": e.fault.mechanism,
            "signature": e.fault.signature,
            "params": {
                p.name: {"default": p.default, "low": p.low, "high": p.high, "unit": p.unit} for p in e.fault.params
            },
            "available": e.availability.ok,
            "reason": e.availability.reason or None,
            "remedy": e.availability.remedy or None,
        }
        for e in entries
    ]
    if as_json:
        emit_json(rows)
        return ExitCode.OK
    print_table(
        [
            (
                r["kind"],
                r["family"],
                "/".join(r["targets"]),
                "yes" if r["available"] else "no",
                r["reason"] or r["mechanism"],
            )
            for r in rows
        ],
        ("fault", "family", "targets", "works", "mechanism or reason"),
    )
    return ExitCode.OK


async def _list_faults(options: Options) -> Any:
    async with run_session(options, "fault types listed") as session:
        if session.why_simulated:
            click.echo(f"chaos-console: using a simulated cluster: {session.why_simulated}", err=True)
        await session.operations.check_availability()
        return session.operations.faults


def parse_params(pairs: tuple[str, ...], fault: Fault) -> dict[str, float]:
    """Parse `name=value` pairs, where a value may include the parameter's unit.

    Raises CommandError for the first invalid pair.
    """
    units = {p.name: p.unit for p in fault.params}
    params = {}
    for pair in pairs:
        name, _, value = pair.partition("=")
        try:
            params[name.strip()] = parse_quantity(value, units.get(name.strip(), ""))
        except ValueError as error:
            usage = f"{fault.kind} takes {', '.join(units) or 'no parameter'}"
            reason = error if name.strip() in units else usage
            raise CommandError(f"--param {pair!r}: expected name=number; {reason}", ExitCode.USAGE) from error
        if not name.strip():
            raise CommandError(f"--param {pair!r}: expected name=number", ExitCode.USAGE)
    return params


@click.command(cls=ClusterCommand)
@click.argument("kind", shell_complete=KIND)
@click.argument("target", shell_complete=TARGET)
@click.argument("words", nargs=-1, metavar="[TIME] [NAME=VALUE]...")
@cluster_options
@click.option(
    "--for",
    "--duration",
    "duration",
    cls=RenamedOption,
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
@click.option("--watch", is_flag=True, help="Wait until the fault ends; ctrl+c reverts it. Implied by --sim.")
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
    if kind not in FAULTS and words and (option := _find_option_with_kind(cluster_args)):
        words = (target, *words)
        target = kind
        kind = str(cluster_args.platform[option])
        cluster_args = replace(cluster_args, platform={**cluster_args.platform, option: ""})
    fault = _find_fault(kind, target)
    duration = _read_duration(words, duration, fault)
    params += tuple(word for word in words if "=" in word and not word.startswith(DURATION_PREFIX))
    # The simulated cluster stops with this process, so --sim implies --watch.
    stay = watch or bool(abort_if) or (cluster_args.sim and not dry_run)
    request = InjectionRequest(
        kind=kind,
        selector=target,
        params=parse_params(params, fault),
        duration_s=duration,
        allow_quorum_loss=allow_quorum_loss,
        abort_if=abort_if,
        exceed_limit=exceed_limit,
    )
    if (mistake := _find_mistake(fault, request)) is not None:
        if dry_run:
            return _print_preview(
                Preview(
                    kind=kind,
                    targets=(),
                    mechanism=fault.mechanism,
                    signature=fault.signature,
                    quorum="",
                    expires_s=0.0,
                    undo="",
                    refusal=mistake,
                ),
                as_json,
            )
        raise _build_refusal_failure(mistake)
    options = build_options(cluster_args, read_only=read_only, detached=dry_run or not stay, own=True, guest=True)
    with nullcontext() if dry_run or options.sim else _keep_watchdog_ready(options):
        if stay and not dry_run:
            return run_async(_inject_and_stay(options, request, as_json))
        needs_session = options.sim or options.pd or options.blind or kind not in FAULTS or abort_if
        if needs_session:
            answer = run_async(_inject_and_leave(options, request, dry_run))
        else:
            answer = run_async(_inject_without_session(options, request, dry_run))
    if isinstance(answer, Preview):
        return _print_preview(answer, as_json)
    injections = _require_injected(answer)
    if as_json:
        emit_json([to_data(i) for i in injections] if len(injections) > 1 else to_data(injections[0]))
    else:
        for i in injections:
            click.echo(f"{i.id}: {i.kind} on {i.component}, {_describe_end(i)}")
    return ExitCode.OK


def _keep_watchdog_ready(options: Options) -> AbstractContextManager[None]:
    """Import the modules shared with the watchdog, then fork it, so that they are loaded only once."""
    with pause_garbage_collection():
        from console.faults import watchdog
        from console.faults.platform import find_platform
        from console.faults.watchdog_process import keep_watchdog_ready

        with suppress(PlatformError):  # The lab lookup reports this error later.
            find_platform(options.wanted_address)
    return keep_watchdog_ready(watchdog.main)


def _describe_end(injection: Injection) -> str:
    """Describe when a fault will end, or its result if it completed immediately, as a restart does."""
    if not injection.state.live:
        return f"done: {clean_line(injection.note, 300)}"
    return f"auto-reverts after {injection.expires_wall - injection.began_wall:.0f}s"


def _find_option_with_kind(cluster_args: ClusterArgs) -> str | None:
    """Return the option that consumed the fault type as its value, as in `--local kill tikv1 30s`, or None."""
    for option in list_platform_options():
        if option.is_value_optional and cluster_args.platform[option.name] in FAULTS:
            return option.name
    return None


def _read_duration(words: Sequence[str], of_option: float | None, fault: Fault) -> float | None:
    """Return the duration from the arguments after the target, or from `--for`. Raises CommandError."""
    texts = [word.removeprefix(DURATION_PREFIX) for word in words if "=" not in word.removeprefix(DURATION_PREFIX)]
    for word in words:
        if hint := suggest_parameter(fault, word):
            raise CommandError(f"{RefusalCode.BAD_DURATION}: {hint}", ExitCode.USAGE)
    try:
        times = [parse_quantity(text, "s") for text in texts]
    except ValueError as error:
        raise CommandError(f"expected a duration or NAME=VALUE after the target: {error}", ExitCode.USAGE) from error
    if of_option is not None:
        times.append(of_option)
    if len(times) > 1:
        raise CommandError("the fault duration is specified twice", ExitCode.USAGE)
    return next(iter(times), None)


def _find_fault(kind: str, target: str) -> Fault:
    """Look up a fault type by name. Raises CommandError if it is unknown."""
    if kind in FAULTS:
        return FAULTS[kind]
    from console.session.game_master import GAME_MASTER, GAME_MASTER_SPEC

    known_kinds = {**FAULTS, GAME_MASTER: GAME_MASTER_SPEC}
    if kind not in known_kinds and target in known_kinds:
        remedy = f"use `chaos-console inject {target} {kind}`"
        raise CommandError(f"UNKNOWN_KIND: the fault type must precede the target; {remedy}", ExitCode.USAGE)
    if kind not in known_kinds:
        raise CommandError(
            f"UNKNOWN_KIND: {describe_not_found('fault type', kind, sorted(known_kinds))}", ExitCode.USAGE
        )
    return known_kinds[kind]


def _find_mistake(fault: Fault, request: InjectionRequest) -> Refusal | None:
    """Return a refusal if the request is invalid on any cluster. This check does not contact the engine."""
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


def _require_injected(answer: tuple[Injection, ...] | Refusal) -> tuple[Injection, ...]:
    if isinstance(answer, Refusal):
        raise _build_refusal_failure(answer)
    return answer


def _build_refusal_failure(refusal: Refusal) -> CommandError:
    return CommandError(f"{refusal.code}: {refusal.reason}", _choose_refusal_code(refusal))


def _choose_refusal_code(refusal: Refusal) -> ExitCode:
    """Return USAGE for an invalid request, or REFUSED if a safety rule forbids it."""
    return ExitCode.USAGE if refusal.code in _USAGE_REFUSALS else ExitCode.REFUSED


async def _require_observed(session: Observer) -> None:
    if not await wait_until_observed(session, well_is_enough=True):
        raise build_unobserved_failure(session)


async def _inject_and_leave(
    options: Options, request: InjectionRequest, dry_run: bool
) -> tuple[Injection, ...] | Refusal | Preview:
    async with run_session(options, "injected and handed off to the watchdog") as session:
        if not dry_run and session.actor is not None:
            session.actor.prepare_injection(request.kind)
        await _require_observed(session)
        if dry_run:
            await _wait_for_rates(session, request.kind)
            return await session.operations.preview(request)
        return await session.operations.inject(request)


async def _inject_without_session(
    options: Options, request: InjectionRequest, dry_run: bool
) -> tuple[Injection, ...] | Refusal | Preview:
    with pause_garbage_collection():
        from console.session.one_shot_injector import open_one_shot_injector
    try:
        async with open_one_shot_injector(options) as injector:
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
        running = (c for c in session.cluster.instances.values() if c.state == "running")
        return all(c.stats is not None and c.stats.cpu_pct is not None for c in running)

    if needs_rates(kind) and session.cluster.traits.shows_usage:
        await session.wait_until(has_rates, RATES_TIMEOUT_S)


async def _inject_and_stay(options: Options, request: InjectionRequest, as_json: bool) -> int:
    """Inject a fault and wait until it expires, trips an abort condition or is reverted."""
    session = await start_session(options)
    # Track printed events by text, because an event can be inserted earlier or have its time refined later.
    printed = Counter(event.text for event in session.view().timeline)

    def is_over() -> bool:
        listed = Counter[str]()
        for event in session.view().timeline:
            listed[event.text] += 1
            if not as_json and listed[event.text] > printed[event.text]:
                printed[event.text] += 1
                click.echo(f"{event.t:8.1f}  {event.source:<10} {event.text}")
        return not session.actor or not {i.id for i in session.actor.live} & set(ids)

    def has_revert_result() -> bool:
        is_over()
        return any(event.source == "revert" and event.t >= began for event in session.view().timeline)

    ids: list[str] = []
    try:
        await _require_observed(session)
        began = session.now()
        if any(word in condition for condition in request.abort_if for word in ("throughput", "errors", "latency")):
            await session.wait_until(lambda: bool(session.view().cluster.workload.intervals), BASELINE_TIMEOUT_S)
        injections = _require_injected(await session.operations.inject(request))
        ids = [i.id for i in injections]
        if options.speed > 1 and session.is_embedded:
            session.start_task("simulated expiry", _expire_in_simulated_time(session, injections))
        await session.wait_until(is_over, max(i.expires_wall - i.began_wall for i in session.view().injections) + 90)
        # Let the revert result reach the log and sinks before the session closes.
        await session.wait_until(has_revert_result, REVERT_RESULT_S)
    except asyncio.CancelledError:
        _print_reverts(await _end_watch(session, "the watch was interrupted"))
        raise
    except BaseException:
        await _end_watch(session, "watch stopped")
        raise
    await _end_watch(session, "watch stopped")
    return _print_outcome(session, ids, as_json)


async def _expire_in_simulated_time(session: Session, injections: Sequence[Injection]) -> None:
    """Revert the injections once their duration has passed on the simulation clock.

    The journal's expiry uses real time, which is too late when the simulation runs faster.
    """
    ends_at = max((i.called or session.now()) + i.expires_wall - i.began_wall for i in injections)
    await session.clock.sleep(ends_at - session.now())
    active_ids = {i.id for i in session.view().active if i.state is InjectionState.VERIFIED}
    if ids := [i.id for i in injections if i.id in active_ids]:
        await session.operations.revert_injections(ids, DURATION_OVER)


async def _end_watch(session: Session, reason: str) -> tuple[Revert, ...]:
    """Close the session and return the revert results.

    If another console owns the injections, closing would not revert them, so they are reverted first.
    """
    called_here = [i.id for i in session.view().active if i.called is not None]
    leftover_injections = [] if session.owns_injections else called_here
    try:
        reverts = await session.operations.revert_injections(leftover_injections, reason) if leftover_injections else ()
    finally:
        own_reverts = await session.close(reason)
    return (*reverts, *own_reverts)


def _print_reverts(reverts: Sequence[Revert]) -> None:
    """Print the revert results after ctrl+c, before the command exits."""
    for r in reverts:
        click.echo(format_outcome(r), err=True)
    if any(r.outcome is not Outcome.COMPLETE for r in reverts):
        set_exit_code(ExitCode.ROLLBACK)


def _print_outcome(session: Session, ids: Sequence[str], as_json: bool) -> int:
    own_injections = [i for i in session.view().injections if i.id in ids]
    tripped_conditions = {k: str(t) for k, t in session.operations.tripped.items() if k in ids}
    if any(i.state.live for i in own_injections):
        code = ExitCode.ROLLBACK
    elif tripped_conditions:
        code = ExitCode.CHECK_FAILED
    else:
        code = ExitCode.OK
    set_exit_code(code)
    if as_json:
        emit_json([{**to_data(i), "aborted": tripped_conditions.get(i.id)} for i in own_injections])
    else:
        for i in own_injections:
            note = clean_line(i.note)
            state = i.state.label
            click.echo(f"{i.id}: {i.kind} on {i.component}: {note if note.startswith(state) else f'{state}, {note}'}")
        for reason in tripped_conditions.values():
            click.echo(f"aborted: {reason}", err=True)
    return code


_PREVIEW_LABELS = {  # Maps JSON keys to the labels used in the UI's preview.
    "signature": "symptoms",
    "carries": "current load",
    "undo": "reverted by",
    "offer": "",
    "unlocated": "not included",
}


def _print_preview(preview: Preview, as_json: bool) -> int:
    data = {
        "kind": preview.kind,
        "targets": [t.container_name for t in preview.targets],
        "domain": preview.domain or None,
        "unlocated": list(preview.unlocated),
        "mechanism": preview.mechanism,
        "signature": preview.signature,
        "carries": preview.current_load,
        "effect": preview.effect.text,
        "felt": preview.effect.is_felt if preview.effect.text else None,
        "offer": dict(preview.effect.offer),
        "quorum": preview.quorum,
        "expires_s": preview.expires_s,
        "undo": preview.undo,
        "refused": {"code": preview.refusal.code, "sentence": preview.refusal.reason} if preview.refusal else None,
    }
    if as_json:
        emit_json(data)
    else:
        offer = preview.effect.offer_text and f"try --param {preview.effect.offer_text}"
        for key, value in {**data, "felt": None, "offer": offer, "unlocated": preview.describe_unlocated()}.items():
            if value not in (None, [], "", 0.0):
                value_text = ", ".join(value) if isinstance(value, list) else value
                text = value_text["sentence"] if isinstance(value_text, dict) else value_text
                if key == "expires_s":
                    key = "expires"
                    text = f"automatically after {text:g}s"
                click.echo(f"{_PREVIEW_LABELS.get(key, key):<14}  {text}")
    return _choose_refusal_code(preview.refusal) if preview.refusal else ExitCode.OK
