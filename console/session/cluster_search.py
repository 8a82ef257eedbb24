"""Finds the cluster to attach to: on Kubernetes, or on the Docker engines that were named or run here."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Sequence

from console.model.exit_codes import ExitCode
from console.model.platform import PlatformError
from console.model.text import clean_line
from console.observe.own_labels import ALLOW_LABEL
from console.platforms.docker.engine import Engine, EngineEndpoint, find_endpoints
from console.platforms.docker.engine.project import find_projects
from console.platforms.docker.lab import build_component_map
from console.platforms.kubernetes.namespace import KUBE_SCHEME, format_kube_address

from .options import Options

FIND_TIMEOUT_S = 2.0


class OpenError(Exception):
    """The session cannot be opened. The message is one line; `code` is the exit code of the command."""

    def __init__(self, message: str, code: ExitCode = ExitCode.UNREACHABLE) -> None:
        super().__init__(message)
        self.code = code


def find_kube_address(options: Options) -> str:
    """Return the address of a cluster on Kubernetes that the options or the settings name, or an empty text."""
    if options.docker_host:
        return options.docker_host if options.docker_host.startswith(KUBE_SCHEME) else ""
    kube = options.settings.kube
    named = not (options.project or options.sim) and kube.namespace
    return format_kube_address(kube.context, kube.namespace, kube.cluster) if named else ""


def find_engines(options: Options) -> tuple[EngineEndpoint, ...]:
    """Return the engines that the options or the settings name, else the docker CLI's. Raises OpenError."""
    named = " ".join(f"{host}={place}" for host, place in options.settings.engines.items())
    try:
        return find_endpoints(options.docker_host or named or None)
    except PlatformError as error:
        raise OpenError(str(error), ExitCode.USAGE) from error


async def find_cluster(
    options: Options, where: Sequence[EngineEndpoint], named: bool
) -> tuple[list[Engine], str] | str:
    """Return the engines and the project to attach to, or the reason why there is none. Raises OpenError if no engine
    can be used, or if there are several clusters to choose from. Of several engines some may be away."""
    if not named and not _is_engine_listening(where[0]):
        return "no Docker engine runs here (there is no socket, or nothing listens on it)"
    engines = [Engine(w) for w in where]
    try:
        projects_allowed = await _find_projects(options, engines, None if named else FIND_TIMEOUT_S)
        return engines, _choose_project(options, projects_allowed, named)
    except LookupError as error:
        await _close_all(engines)
        return str(error)
    except OpenError:
        await _close_all(engines)
        raise


async def _close_all(engines: Sequence[Engine]) -> None:
    await asyncio.gather(*(e.close() for e in engines))


async def _find_projects(options: Options, engines: Sequence[Engine], timeout_s: float | None) -> dict[str, bool]:
    """Return the projects on all engines that answer, and whether they allow faults. Raises OpenError if none does."""

    async def ask(engine: Engine) -> dict[str, bool] | str:
        try:
            async with asyncio.timeout(timeout_s):
                return await find_projects(engine, build_component_map(options.settings))
        except (PlatformError, TimeoutError) as error:
            why = str(error) or f"no answer within {timeout_s:g} s"
            return f"the Docker engine at {clean_line(engine.where.url)} ({engine.where.source}) cannot be used: {why}"

    answers = await asyncio.gather(*(ask(e) for e in engines))
    allowed: dict[str, bool] = {}
    for found in (a for a in answers if not isinstance(a, str)):
        allowed |= {name: ok or allowed.get(name, False) for name, ok in found.items()}
    if all(isinstance(a, str) for a in answers):
        raise OpenError("; ".join(str(a) for a in answers))
    return allowed


def _choose_project(options: Options, projects_allowed: dict[str, bool], named: bool) -> str:
    """Return the requested project. Raises LookupError if there is none, OpenError if there are several candidates."""
    if options.project:
        if options.project in projects_allowed:
            return options.project
        known = ", ".join(sorted(projects_allowed)) or "none"
        raise LookupError(
            f"no project {options.project!r} with TiKV or PD containers runs on this engine (there are: {known})"
        )
    candidates = sorted(p for p, ok in projects_allowed.items() if ok) or (sorted(projects_allowed) if named else [])
    if len(candidates) > 1:
        meant = ", ".join(candidates)
        raise OpenError(f"several clusters run here, choose one with --project: {meant}", ExitCode.USAGE)
    if candidates:
        return candidates[0]
    others = (
        f" ({', '.join(sorted(projects_allowed))} has no label {ALLOW_LABEL}=true: name it with --project)"
        if projects_allowed
        else ""
    )
    raise LookupError(
        f"no project with TiKV or PD containers runs on this engine{others}; `chaos-console up` starts one"
    )


def _is_engine_listening(where: EngineEndpoint) -> bool:
    """Return whether a process listens on a local socket. A socket without access rights counts as present."""
    path = where.url.removeprefix("unix://")
    with socket.socket(socket.AF_UNIX) as probe:
        probe.settimeout(FIND_TIMEOUT_S)
        try:
            probe.connect(path)
        except (FileNotFoundError, ConnectionRefusedError):
            return False
        except OSError:
            return True
    return True
