"""Runs Docker Compose to start and stop the bundled lab, and extracts the cause of a failure from its output."""

import asyncio
import itertools
import os
import re
import shutil
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from console.util.input import caps
from console.util.input.shapes import read_list, read_mapping
from console.util.quantity import parse_size
lazy from console.util.input.yaml_text import decode_yaml

DEFAULT_PROJECT = "chaos-console"
_ERROR_WORDS = re.compile(r"(?i)error|denied|failed|invalid|no such|cannot|limit")
_WITHOUT_CAUSE = re.compile(r"\.\.\. error$|^Encountered errors while")
# Prefixes that precede the cause in an error line: the service name, and the engine layers that wrapped the error.
_SERVICE_PREFIX = re.compile(r"(?:ERROR: for \S+\s+)?(?:Cannot start service (\S+): )?")
_ENGINE_PREFIXES = re.compile(
    r"(?:failed to create [\w ]*task[\w ]*|OCI runtime create failed|runc create failed|[\w.]+\.go:\d+"
    r"|(?:unable to start|starting) container process|error during container init|Error response from daemon): "
)
MAX_TAIL_LINES = 30  # number of trailing output lines searched for the cause of a failure
MAX_CAUSES = 3
STALL_TIMEOUT_S = 240.0
STOP_TIMEOUT_S = 10.0
PACKAGE_FOLDER = Path(__file__).resolve().parents[3]


class ComposeError(Exception):
    """Compose is unavailable or failed."""


class ComposeService(NamedTuple):
    image: str  # empty if Compose builds it
    memory_bytes: int


def find_compose_file() -> Path:
    """Return the bundled Compose file, from the repository root or from the installed package.

    Raises ComposeError.
    """
    for path in (PACKAGE_FOLDER.parent / "docker-compose.yaml", PACKAGE_FOLDER / "docker-compose.yaml"):
        if path.exists():
            return path
    raise ComposeError("docker-compose.yaml is missing from this installation")


async def find_compose_command() -> list[str]:
    """Return `docker compose` if the plugin is installed, else `docker-compose`. Raises ComposeError."""
    if shutil.which("docker"):
        process = await asyncio.create_subprocess_exec(
            "docker", "compose", "version", stdout=asyncio.subprocess.DEVNULL, stderr=asyncio.subprocess.DEVNULL
        )
        if await process.wait() == 0:
            return ["docker", "compose"]
    if shutil.which("docker-compose"):
        return ["docker-compose"]
    raise ComposeError("neither `docker compose` nor `docker-compose` is installed")


def build_profile_options(profiles: Sequence[str]) -> list[str]:
    options = []
    for profile in profiles:
        options += ["--profile", profile]
    return options


async def read_services(project: str, profiles: Sequence[str]) -> dict[str, ComposeService]:
    """Return the active services as Compose resolves them, including variables from `.env`. Raises ComposeError."""
    lines = [line async for line in run_compose(project, *build_profile_options(profiles), "config")]
    # Warnings precede the document.
    text = "\n".join(itertools.dropwhile(lambda line: line != "services:", lines))
    try:
        document, _ = decode_yaml(text, caps.EXPERIMENT_FILE)
        services = read_mapping(read_mapping(document).get("services"))
    except ValueError as error:
        raise ComposeError(f"failed to parse the output of `docker compose config`: {error}") from error

    active = {}
    for name, value in services.items():
        service = read_mapping(value)
        service_profiles = read_list(service.get("profiles"))
        if not service_profiles or any(profile in service_profiles for profile in profiles):
            memory_bytes = int(parse_size(str(service.get("mem_limit"))) or 0)
            active[name] = ComposeService(str(service.get("image", "")), memory_bytes)
    if not active:
        raise ComposeError("`docker compose config` listed no services; install Docker Compose 1.29 or later")
    return active


async def run_compose(
    project: str,
    *arguments: str,
    variables: Mapping[str, str] | None = None,
    has_sql: bool = False,
    ycsb_image: str = "",
    stall_s: float = STALL_TIMEOUT_S,
    docker_config: Path | None = None,
) -> AsyncIterator[str]:
    """Run Compose with the bundled file and yield its output line by line. Raises ComposeError if it fails.

    Args:
        variables: Defaults for the file's variables. The environment overrides them.
        has_sql: Use the volumes of the TiDB lab.
        ycsb_image: Overrides `YCSB_IMAGE`.
        stall_s: Fail after this long without output.
        docker_config: Replaces the user's Docker config directory.
    """
    environment = _build_environment(project, variables or {}) | {"LAB_DATA": "sql-" if has_sql else ""}
    if ycsb_image:
        environment["YCSB_IMAGE"] = ycsb_image
    if docker_config is not None:
        environment["DOCKER_CONFIG"] = str(docker_config)
    program = await find_compose_command()
    command = [*program, "-f", str(find_compose_file()), "-p", project, *arguments]
    process = await asyncio.create_subprocess_exec(
        *command,
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
        env=environment,
    )
    assert process.stdout is not None

    tail: deque[str] = deque(maxlen=MAX_TAIL_LINES)
    try:
        while raw := await _wait_at_most(process.stdout.readline(), stall_s):
            line = raw.decode("utf-8", "replace").rstrip()
            if line:
                tail.append(line)
                yield line
        code = await _wait_at_most(process.wait(), stall_s)
    except TimeoutError as error:
        raise ComposeError(f"{' '.join(program)} {_find_verb(arguments)} made no progress for {stall_s:g}s") from error
    finally:
        if process.returncode is None:
            process.terminate()
            try:
                await _wait_at_most(process.wait(), STOP_TIMEOUT_S)
            except TimeoutError:
                process.kill()
    if code != 0:
        raise ComposeError(f"{' '.join(program)} {_find_verb(arguments)} failed ({code}): {_describe_cause(tail)}")


async def _wait_at_most[T](work: Awaitable[T], seconds: float) -> T:
    async with asyncio.timeout(seconds):
        return await work


def _build_environment(project: str, variables: Mapping[str, str]) -> dict[str, str]:
    """Return the environment with the Compose file's variables added. Existing values take precedence."""
    known_variables = {
        "OBSERVABILITY": str(PACKAGE_FOLDER / "extras/watch/observability"),
        "COMPOSE_PROJECT_NAME": project,
    }
    return {**known_variables, **variables, **os.environ}


def _find_verb(arguments: Sequence[str]) -> str:
    """Return the Compose subcommand, such as `up` in `--profile NAME up -d`."""
    for word in arguments:
        if word in ("up", "down", "config"):
            return word
    return arguments[0]


def _group_services_by_cause(tail: Sequence[str]) -> dict[str, set[str]]:
    """Map each distinct error in the output, in order of appearance, to the services that it names."""
    services_by_cause: dict[str, set[str]] = {}
    for line in tail:
        if not _ERROR_WORDS.search(line) or _WITHOUT_CAUSE.search(line):
            continue
        error = line.strip()
        cause = _ENGINE_PREFIXES.sub("", _SERVICE_PREFIX.sub("", error))
        services = services_by_cause.setdefault(cause, set())
        service_match = _SERVICE_PREFIX.match(error)
        if service_match and service_match[1]:
            services.add(service_match[1])
    return services_by_cause


def _describe_cause(tail: Sequence[str]) -> str:
    """Return the distinct causes of a failure, with a suggested fix for known ones.

    Compose repeats an error for every failed service, and again in its summary.
    """
    causes = []
    for cause, services in _group_services_by_cause(tail).items():
        if services:
            causes.append(f"{', '.join(sorted(services))}: {cause}")
        else:
            causes.append(cause)
    message = " | ".join(causes[-MAX_CAUSES:])
    if not message:
        message = tail[-1].strip() if tail else "no output"

    if "rlimit" in message:
        message += "; the open file limit may be too high for the engine: NOFILE=<its hard limit> chaos-console up"
    if "NanoCPUs" in message:
        message += "; the engine cannot apply that CPU limit: disable it with TIKV_CPUS=0 chaos-console up"
    return message
