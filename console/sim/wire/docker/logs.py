"""Implements `GET /containers/x/logs`, which streams past and live output as multiplexed frames."""

from aiohttp import web
from msgspec import Struct

from console.sim.physics.engine.containers import LogLine, SimContainer
from console.sim.physics.engine.engine import EngineRefusalError
from console.sim.physics.kernel.event_queue import SimOperation
from console.sim.physics.kernel.kernel import format_rfc3339_ns
from console.sim.physics.world import World
from console.sim.wire.http import WireRequest

from .events import parse_timestamp_ns
from .stream import Pipe, build_frame, write_pipe

STDOUT_STREAM = 1
LINES_PER_WRITE = 500


class LogQuery(Struct, frozen=True):
    stdout: bool
    stderr: bool
    follow: bool
    timestamps: bool
    tail: int | None
    since: int | None
    until: int | None

    def is_match(self, line: LogLine) -> bool:
        """Return whether the line matches the requested streams and time range."""
        is_stream_selected = self.stdout if line.stream == STDOUT_STREAM else self.stderr
        is_late_enough = self.since is None or line.at_ns >= self.since
        is_early_enough = self.until is None or line.at_ns <= self.until
        return is_stream_selected and is_late_enough and is_early_enough

    def build_line_frame(self, line: LogLine) -> bytes:
        """Encode the line as a frame, with a timestamp if requested."""
        stamp = f"{format_nine_digits(line.at_ns)} " if self.timestamps else ""
        return build_frame(line.stream, f"{stamp}{line.text}\n".encode())


def format_nine_digits(at_ns: int) -> str:
    """Format a log timestamp as RFC 3339 with exactly nine fractional digits."""
    whole, _, fraction = format_rfc3339_ns(at_ns).removesuffix("Z").partition(".")
    return f"{whole}.{fraction:0<9}Z"


def parse_log_query(request: WireRequest) -> LogQuery:
    """Parse the query parameters. Raises `EngineRefusalError` (400) if neither stdout nor stderr is selected."""

    def is_on(name: str) -> bool:
        return request.get_parameter(name).lower() not in ("", "0", "no", "false", "none")

    if not is_on("stdout") and not is_on("stderr"):
        raise EngineRefusalError(400, "Bad parameters: you must choose at least one stream")
    tail = request.get_parameter("tail", "all")
    return LogQuery(
        stdout=is_on("stdout"),
        stderr=is_on("stderr"),
        follow=is_on("follow"),
        timestamps=is_on("timestamps"),
        tail=int(tail) if tail.isdecimal() else None,
        since=parse_timestamp_ns(request.get_parameter("since")) or None,
        until=parse_timestamp_ns(request.get_parameter("until")) or None,
    )


async def stream_logs(world: World, container: SimContainer, query: LogQuery, response: web.StreamResponse) -> None:
    """Write the matching past lines and, if following, new lines until the container exits."""
    past = [line for line in container.log if query.is_match(line)]
    if query.tail == 0:
        past = []
    elif query.tail is not None:
        past = past[-query.tail :]

    pipe = Pipe()

    def queue_line(line: LogLine) -> None:
        if query.is_match(line):
            pipe.put(query.build_line_frame(line))

    exit_op = SimOperation()
    can_log_more = container.alive or container.status == "restarting"
    is_following = query.follow and can_log_more
    if is_following:
        container.log.listeners.append(queue_line)
        exit_op = world.engine.watch_exit(container)
        exit_op.on_done(pipe.end)
    try:
        for start in range(0, len(past), LINES_PER_WRITE):
            batch = past[start : start + LINES_PER_WRITE]
            await response.write(b"".join(query.build_line_frame(line) for line in batch))
        if is_following:
            await write_pipe(pipe, response)
    finally:
        if queue_line in container.log.listeners:
            container.log.listeners.remove(queue_line)
            world.engine.stop_watching_exit(container, exit_op)
