"""Docker platform: a Compose project on one or more engines."""

from console.model.exit_codes import ExitCode
from console.model.observation import DOCKER
from console.model.platform import Action, ClusterOption, GivenOptions, OpenError, Traits

from .address import is_engine_address
lazy from .platform import DockerPlatform


def _build_address(options: GivenOptions) -> str:
    engines = options.get("engines", ())
    if engines and any(options.get(name) for name in ("docker_host", "pd", "sim")):
        raise OpenError("--engine cannot be combined with --docker-host, --pd or --sim", ExitCode.USAGE)
    malformed = [engine for engine in engines if "=" not in engine or len(engine.split()) != 1]
    if malformed and malformed[0]:  # an empty value is not reported
        raise OpenError(f"--engine {malformed[0]!r} must have the form HOST=CONTEXT or HOST=ADDRESS", ExitCode.USAGE)
    return " ".join(engines)


TRAITS = Traits(
    title="docker",
    controller="the engine",
    source=DOCKER,
    shows_networks=True,
    shows_usage=True,
    commands={
        Action.CONNECT: "docker network connect --alias {c}{ip_option} {network} {container}{place}",
        Action.LIFT_CPU_LIMIT: "docker update --cpu-quota -1 {container}{place}",
        Action.RAISE_MEMORY_LIMIT: "docker update --memory {memory} --memory-swap {memory} {container}{place}",
        Action.SHOW_LOG: "docker logs --tail 50 {container}{place}",
        Action.SHOW_LONG_LOG: "docker logs --tail 100 {container}{place}",
        Action.SHOW_USAGE: "docker stats --no-stream",
        Action.START: "docker start {container}{place}",
        Action.UNPAUSE: "docker unpause {container}{place}",
    },
    place="  # on {host}",
    wording={
        "network": {
            "confirm": "docker inspect shows it running with no network, or packets to its address are dropped."
        },
        "exit": {"confirm": "docker inspect shows exit code 137 without OOMKilled."},
        "exits": {"confirm": "docker logs shows the last lines before each exit."},
        "memory": {"confirm": "docker stats shows how close it is to the limit."},
        "oom": {"confirm": "docker inspect shows OOMKilled."},
        "cpu": {"confirm": "docker stats shows whether its CPU usage is pinned at the limit."},
    },
    skips_login=is_engine_address,
    options=(
        ClusterOption(
            "--engine",
            "engines",
            "HOST=CONTEXT",
            "Docker context for a host. Repeat for each cluster host.",
            is_repeatable=True,
        ),
    ),
    build_address=_build_address,
)


def build_platform() -> DockerPlatform:
    """Create the platform, importing its implementation on first use."""
    return DockerPlatform()
