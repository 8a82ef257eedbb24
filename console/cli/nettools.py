"""The command `nettools`: build the image for network, disk and stress faults on the engine that will run it."""

from __future__ import annotations

import click

from console.model.exit_codes import ExitCode
from console.model.text import clean_line

from .common import Failure, run_async


@click.command()
@click.option("--docker-host", metavar="URL", help="Engine to build on instead of the docker CLI's.")
def nettools(docker_host: str | None) -> int:
    """Build the fault helper's image (a few megabytes; its base image has to be present or downloadable)."""
    return run_async(_build_image(docker_host))


async def _build_image(host: str | None) -> int:
    from pathlib import Path

    import console.platforms.docker
    from console.platforms.docker.engine import Engine, EngineError, find_endpoint
    from console.platforms.docker.faults.helper import HELPER_IMAGE

    folder = Path(console.platforms.docker.__file__).parent / "nettools"
    try:
        engine = Engine(find_endpoint(host))
    except EngineError as error:
        raise Failure(str(error), ExitCode.UNREACHABLE) from error
    try:
        await engine.read_version()
        await engine.build(str(folder), HELPER_IMAGE, lambda line: click.echo(clean_line(line, 300)))
    except EngineError as error:
        raise Failure(str(error), ExitCode.UNREACHABLE if error.away else ExitCode.NOT_RUN) from error
    finally:
        await engine.close()
    click.echo(f"{HELPER_IMAGE} is on {engine.where.url}")
    return ExitCode.OK
