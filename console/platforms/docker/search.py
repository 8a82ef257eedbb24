"""Finds the Compose project to connect to, on the specified Docker engines or the default one."""

import asyncio
import socket
from collections.abc import Sequence

from console.faults.cluster_choice import choose_cluster, list_clusters
from console.faults.platform import LabSelector
from console.model.exit_codes import ExitCode
from console.model.platform import MEMBERS_MARK, EmptyPlatformError, NoClusterError, OpenError, PlatformError
from console.monitor.observe.instance_facts import ALLOW_LABEL
from console.settings import Settings
from console.util.safe_output import clean_line

from .engine import Engine, EngineEndpoint, find_endpoints
from .engine.project import find_projects
from .lab import DockerLab, build_component_map

FIND_TIMEOUT_S = 2.0
SIMULATED_ENGINE = "Chaos Console simulated cluster"  # the platform name that `chaos-console sim` reports


async def find_lab(selector: LabSelector) -> DockerLab:
    """Find the lab on the specified engines, or on the Docker CLI's engine. At least one engine must respond.

    Raises NoClusterError if the user specified nothing and no cluster is found. Other failures raise OpenError or
    TlsError.
    """
    try:
        endpoints = find_engines(selector.address, selector.settings)
    except PlatformError as error:
        raise OpenError(str(error), ExitCode.USAGE) from error
    # `is_named`: the user asked for a real cluster, so not finding one must not lead to the simulator.
    # `is_chosen` also covers a local current context. It lifts the search timeout and accepts unlabeled projects.
    is_named = bool(selector.project) or selector.must_be_live or any(endpoint.is_explicit for endpoint in endpoints)
    is_chosen = is_named or endpoints[0].is_configured
    if not is_named:
        _check_local_socket(endpoints[0])
    engines = [Engine(endpoint) for endpoint in endpoints]
    try:
        timeout_s = None if is_chosen else FIND_TIMEOUT_S * engines[0].timeout_factor
        projects_allowed = await _find_projects(selector, engines, timeout_s)
        project = _choose_project(selector, projects_allowed, is_named, accept_unlabeled=is_chosen)
        lab = await _narrow_to_cluster(await DockerLab.create(engines, project, selector.settings), selector)
        lab.is_simulated = await _are_simulated(engines)
    except Exception as error:
        await asyncio.gather(*(e.close() for e in engines))
        if isinstance(error, PlatformError):
            raise OpenError(f"the Docker engine is unavailable: {error}") from error
        raise
    return lab


def find_engines(address: str, settings: Settings) -> tuple[EngineEndpoint, ...]:
    """Return the engines from the address or the settings, falling back to the Docker CLI's. Raises PlatformError."""
    return find_endpoints(address or " ".join(f"{host}={place}" for host, place in settings.engines.items()) or None)


async def _are_simulated(engines: Sequence[Engine]) -> bool:
    versions = await asyncio.gather(*(e.read_version() for e in engines), return_exceptions=True)
    responses = [v for v in versions if not isinstance(v, BaseException)]
    if not responses and isinstance(versions[0], BaseException):
        raise versions[0]
    return all(SIMULATED_ENGINE in str(response.get("Platform")) for response in responses)


async def _narrow_to_cluster(lab: DockerLab, selector: LabSelector) -> DockerLab:
    """Narrow the lab to the selected cluster if the project has several. Raises OpenError or PlatformError."""
    if not selector.cluster and not await lab.compose.may_have_several_clusters():
        return lab
    containers = await lab.list_reachable()
    clusters = await list_clusters(lab, containers)
    if not clusters:
        if selector.cluster and selector.cluster not in (c.service for c in containers):
            raise OpenError(
                f"--cluster: the project {lab.project} has no component {selector.cluster!r}", ExitCode.USAGE
            )
        return lab
    chosen_cluster = choose_cluster(clusters, lab.project, selector.cluster)
    name = lab.project + MEMBERS_MARK + ",".join(member.service for member in chosen_cluster.members)
    narrowed_lab = await DockerLab.create(lab.compose.engines.values(), name, selector.settings)
    narrowed_lab.compose.hidden = frozenset().union(*(c.components for c in clusters)) - chosen_cluster.components
    return narrowed_lab


async def _find_projects(selector: LabSelector, engines: Sequence[Engine], timeout_s: float | None) -> dict[str, bool]:
    """Return the projects on all reachable engines, and whether each allows faults.

    Raises OpenError if no engine responds.
    """

    async def find_on(engine: Engine) -> dict[str, bool]:
        try:
            async with asyncio.timeout(timeout_s):
                return await find_projects(engine, build_component_map(selector.settings))
        except (PlatformError, TimeoutError) as error:
            reason = str(error) or f"no response within {timeout_s:g}s{DockerLab.timeout_hint}"
            place = f"{clean_line(engine.where.url)} ({engine.where.source})"
            raise OpenError(f"the Docker engine at {place} is unavailable: {reason}") from error

    is_allowed_by_project: dict[str, bool] = {}
    failures: list[OpenError] = []
    for response in await asyncio.gather(*map(find_on, engines), return_exceptions=True):
        if isinstance(response, OpenError):
            failures.append(response)
        elif isinstance(response, BaseException):
            raise response
        else:
            is_allowed_by_project |= {
                name: ok or is_allowed_by_project.get(name, False) for name, ok in response.items()
            }
    if len(failures) == len(engines):
        raise OpenError("; ".join(map(str, failures)))
    return is_allowed_by_project


def _choose_project(
    selector: LabSelector, projects_allowed: dict[str, bool], named: bool, *, accept_unlabeled: bool
) -> str:
    """Return the requested project or the only candidate. Raises OpenError if there are none or several."""
    if selector.project:
        if selector.project in projects_allowed:
            return selector.project
        known_projects = ", ".join(sorted(projects_allowed)) or "none"
        raise OpenError(
            f"no project {selector.project!r} with TiKV or PD containers is running on this engine (available: "
            f"{known_projects})"
        )
    candidates = sorted(p for p, ok in projects_allowed.items() if ok)
    if not candidates and accept_unlabeled:
        candidates = sorted(projects_allowed)
    if len(candidates) > 1:
        candidate_names = ", ".join(candidates)
        raise OpenError(f"multiple clusters found; choose one with --project: {candidate_names}", ExitCode.USAGE)
    if candidates:
        return candidates[0]
    unlabelled_text = (
        f" ({', '.join(sorted(projects_allowed))} has no label {ALLOW_LABEL}=true: select it with --project)"
        if projects_allowed
        else ""
    )
    error_type = EmptyPlatformError if named else NoClusterError
    raise error_type(
        f"no project with TiKV or PD containers is running on this engine{unlabelled_text}; `chaos-console up` starts "
        "one"
    )


def _check_local_socket(endpoint: EngineEndpoint) -> None:
    """Raise NoClusterError if the local engine is stopped, or this user may not access its socket."""
    place = clean_line(f"{endpoint.socket_path} ({endpoint.source})")
    try:
        is_listening = _is_engine_listening(endpoint)
    except PermissionError as error:
        raise NoClusterError(
            f"permission denied on the Docker socket {place}; join the `docker` group and log in again"
        ) from error
    if not is_listening:
        raise NoClusterError(f"no Docker engine found: nothing is listening on {place}")


def _is_engine_listening(endpoint: EngineEndpoint) -> bool:
    """Return whether a process listens on a local socket. Raises PermissionError."""
    with socket.socket(socket.AF_UNIX) as probe:
        probe.settimeout(FIND_TIMEOUT_S)
        try:
            probe.connect(endpoint.socket_path)
        except FileNotFoundError, ConnectionRefusedError:
            return False
        except PermissionError:
            raise
        except OSError:  # inconclusive, such as a timeout, so let the first request decide
            return True
    return True
