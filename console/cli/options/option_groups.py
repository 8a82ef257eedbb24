"""Typed groups of command-line options. A command receives each group as one struct, which mypy can check."""

from collections.abc import Callable, Collection, Mapping, Sequence
from functools import wraps

from msgspec import Struct

Callback = Callable[..., object]
PlatformValue = str | tuple[str, ...] | None


class ClusterArgs(Struct, frozen=True, kw_only=True):
    """The options that select a cluster, as given on the command line. `build_options` validates them."""

    project: str | None = None
    pd: str | None = None
    docker_host: str | None = None
    platform: Mapping[str, PlatformValue] = {}  # Platform-specific options such as `--kube`, by name.
    sql: str | None = None
    sim: bool | None = None
    seed: int | None = None
    speed: float | None = None
    stores: int | None = None
    zones: int | None = None
    tidb: int | None = None
    blind: bool = False

    @property
    def names_cluster(self) -> bool:
        """Whether any option selects a cluster."""
        values = (self.project, self.pd, self.docker_host, self.sim, *self.platform.values())
        return any(value not in (None, ()) for value in values)


DEFAULT_CLUSTER = ClusterArgs()


def add_options(command: Callback, options: Sequence[Callable[[Callback], Callback]]) -> Callback:
    """Apply option decorators so that `--help` lists the options in the given order."""
    for option in reversed(options):
        command = option(command)
    return command


def group_options(parameter: str, group: type[Struct]) -> Callable[[Callback], Callback]:
    """Return a decorator that collects the options matching `group`'s fields into one struct named `parameter`."""
    return collect_options(parameter, group.__struct_fields__, group)


def collect_options(
    parameter: str, names: Collection[str], build: Callable[..., object]
) -> Callable[[Callback], Callback]:
    """Return a decorator that passes the options in `names` to `build`, and its result to the command."""

    def decorate(command: Callback) -> Callback:
        @wraps(command)
        def invoke(*arguments: object, **values: object) -> object:
            collected = {name: values.pop(name) for name in names if name in values}
            values[parameter] = build(**collected)
            return command(*arguments, **values)

        return invoke

    return decorate
