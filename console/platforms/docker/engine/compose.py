"""The Compose program: it starts and stops the shipped lab and reports the progress and the cause of a failure."""

from __future__ import annotations

import asyncio
import os
import re
import shutil
from collections.abc import AsyncIterator, Sequence
from pathlib import Path

DEFAULT_PROJECT = "chaos-console"
_ERROR_WORDS = re.compile(r"(?i)error|denied|failed|invalid|no such|cannot|limit")
_WITHOUT_CAUSE = re.compile(r"\.\.\. error$|^Encountered errors while")
# The beginning of an error line, before the cause: the service, and the layers of the engine that passed the error on.
_SERVICE_PREFIX = re.compile(r"(?:ERROR: for \S+\s+)?(?:Cannot start service (\S+): )?")
_ENGINE_PREFIXES = re.compile(
    r"(?:failed to create [\w ]*task[\w ]*|OCI runtime create failed|runc create failed|[\w.]+\.go:\d+"
    r"|(?:unable to start|starting) container process|error during container init|Error response from daemon): "
)
MAX_TAIL_LINES = 30  # last lines of output that are searched for the cause of a failure
MAX_CAUSES = 3
PACKAGE_FOLDER = Path(__file__).resolve().parents[3]


class ComposeError(Exception):
    """Compose cannot be used, or it failed; the message is one line."""


def find_compose_file() -> Path:
    """Return the shipped file: at the top of a checkout, or inside the package of an installed wheel.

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


async def run_compose(
    project: str, *arguments: str, console_data: Path | None = None, has_sql: bool = False
) -> AsyncIterator[str]:
    """Run Compose on the shipped file and yield its output line by line. Raises ComposeError if it fails.

    Args:
        console_data: The data folder, whose log the profile `observability` collects.
        has_sql: On the volumes of the lab with TiDB.
    """
    program = await find_compose_command()
    command = [*program, "-f", str(find_compose_file()), "-p", project, *arguments]
    process = await asyncio.create_subprocess_exec(
        *command,
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
        env=_build_environment(project, console_data) | {"LAB_DATA": "sql-" if has_sql else ""},
    )
    assert process.stdout is not None
    tail: list[str] = []
    try:
        async for raw in process.stdout:
            line = raw.decode("utf-8", "replace").rstrip()
            if line:
                tail = [*tail[-MAX_TAIL_LINES + 1 :], line]
                yield line
        code = await process.wait()
    finally:
        if process.returncode is None:
            process.terminate()
            await process.wait()
    if code != 0:
        raise ComposeError(f"{' '.join(program)} {_find_verb(arguments)} failed ({code}): {_describe_cause(tail)}")


def _build_environment(project: str, console_data: Path | None) -> dict[str, str]:
    """Return the environment with the variables that the file needs; existing values stay."""
    known_variables = {
        "OBSERVABILITY": str(PACKAGE_FOLDER / "extras/watch/observability"),
        "COMPOSE_PROJECT_NAME": project,
    }
    if console_data is not None:
        known_variables["CONSOLE_DATA"] = str(console_data)
    return {**known_variables, **os.environ}


def _find_verb(arguments: Sequence[str]) -> str:
    """Return the command of the arguments: `up` of `--profile NAME up -d`."""
    return next((word for word in arguments if word in ("up", "down")), arguments[0])


def _describe_cause(tail: Sequence[str]) -> str:
    """Return the lines that name the cause, each once, and what may help.

    Compose repeats the same line for every service that fails, and then once more for all of them.
    """
    services: dict[str, list[str]] = {}
    for line in tail:
        if _ERROR_WORDS.search(line) and not _WITHOUT_CAUSE.search(line):
            service_match = _SERVICE_PREFIX.match(line.strip())
            reason = _ENGINE_PREFIXES.sub("", _SERVICE_PREFIX.sub("", line.strip()))
            services.setdefault(reason, []).extend(
                dict.fromkeys([service_match[1]] if service_match and service_match[1] else [])
            )
    causes = [f"{', '.join(sorted(set(named)))}: {reason}" if named else reason for reason, named in services.items()][
        -MAX_CAUSES:
    ]
    message = " | ".join(causes) or (tail[-1].strip() if tail else "no output")
    if "rlimit" in message:
        message += "; the engine may not give so many open files: NOFILE=<its hard limit> chaos-console up"
    if "NanoCPUs" in message:
        message += "; the engine cannot give that CPU limit: TIKV_CPUS=0 chaos-console up sets none"
    return message
