"""Pulls and builds the images of a lab, with compact progress. An operation times out only if it stalls."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterable, Mapping
from functools import partial
from pathlib import Path
from typing import Any

from console.faults.lab import read_loop_time
from console.faults.scratch.host import ProgressListener
from console.util.finite_number import parse_int
from console.util.input.shapes import read_mapping
from console.util.quantity import format_size
from console.util.safe_output import clean_line

from .engine import Engine, EngineError
from .engine.client import StepListener
from .engine.project import ComposeProject
from .faults.helper import BUILD_IMAGE_HINT, HELPER_IMAGE
from .faults.resource import RESOURCE_KINDS
from .faults.shaping import SHAPING_KINDS
from .faults.syncs import SYNC_KINDS
from .lab import DockerLab

PROGRESS_PERIOD_S = 5.0
MAX_COUNTERS = 2000  # an image has at most 127 layers, each with a few phases
HELPER_DIRECTORY = Path(__file__).parent / "nettools"


class _Progress:
    """The progress of a pull or a build. The SDK's thread writes it, and the event loop reads it."""

    def __init__(self) -> None:
        self.advances = 0
        self.text = "waiting for the registry"
        self.is_abandoned = False
        self.warning = ""
        self._counters: dict[tuple[str, str], int] = {}  # by layer and phase
        self._sizes: dict[str, int] = {}

    def record(self, step: Mapping[str, Any]) -> None:
        """Process one event. The engine repeats events during a stall, so only a changed counter is progress."""
        if self.is_abandoned:
            raise EngineError("canceled")
        if warning := step.get("warning"):
            self.warning = clean_line(warning, 400)
            return
        if output := clean_line(step.get("stream") or "", 100).strip():
            self.text = output
            self.advances += 1
            return
        layer = clean_line(step.get("id"), 80)
        phase = clean_line(step.get("status"), 80)
        detail = read_mapping(step.get("progressDetail"))
        current = parse_int(detail.get("current")) or 0
        is_repeat = self._counters.get((layer, phase)) == current
        if is_repeat or phase.startswith("Retrying") or len(self._counters) > MAX_COUNTERS:
            return
        self._counters[layer, phase] = current
        self.advances += 1
        if phase == "Downloading":
            self._sizes[layer] = max(current, parse_int(detail.get("total")) or 0)
        elif phase == "Download complete":
            self._counters[layer, "Downloading"] = self._sizes.get(layer, 0)
        if self._sizes:
            done = sum(self._counters[name, "Downloading"] for name in self._sizes)
            suffix = ", extracting" if phase == "Extracting" else ""
            self.text = f"{format_size(done)} of {format_size(sum(self._sizes.values()))}{suffix}"


async def _follow(
    title: str, operation: Callable[[StepListener], Awaitable[None]], emit: ProgressListener, stall_s: float
) -> None:
    emit(title)
    progress = _Progress()
    task = asyncio.ensure_future(operation(progress.record))
    seen_advances = 0
    advanced_at = read_loop_time()
    try:
        while not (await asyncio.wait({task}, timeout=PROGRESS_PERIOD_S))[0]:
            if progress.advances != seen_advances:
                seen_advances = progress.advances
                advanced_at = read_loop_time()
            elif read_loop_time() - advanced_at >= stall_s:
                remedy = "check the Docker engine's network and proxy settings, then retry"
                raise EngineError(f"{title} made no progress for {stall_s:g}s ({progress.text}); {remedy}")
            emit(f"{title}: {progress.text}")
        task.result()
        if progress.warning:
            emit(f"warning: {progress.warning}")
    finally:
        progress.is_abandoned = True
        task.cancel()


async def pull_missing(engine: Engine, images: Iterable[str], emit: ProgressListener, stall_s: float) -> None:
    """Pull the images that the engine does not have. Raises EngineError."""
    for image in dict.fromkeys(images):
        if await engine.find_image(image) is None:
            await _follow(f"Pulling {clean_line(image, 200)}", partial(engine.pull, image), emit, stall_s)


async def build_helper(engine: Engine, emit: ProgressListener, stall_s: float) -> None:
    """Build the fault helper image. Raises EngineError."""
    await _follow(f"Building {HELPER_IMAGE}", partial(engine.build, str(HELPER_DIRECTORY), HELPER_IMAGE), emit, stall_s)


async def provide_helper(engine: Engine, emit: ProgressListener, stall_s: float) -> None:
    """Build the helper image if it is missing. A lab works without it, so a failure is only a warning."""
    try:
        if await engine.find_image(HELPER_IMAGE) is None:
            await build_helper(engine, emit, stall_s)
    except EngineError as error:
        emit(f"warning: failed to build the helper image: {clean_line(error, 400)}")
        emit(f"warning: unavailable faults: {', '.join(await _list_helper_faults(engine))}")
        emit("To retry the build, run `chaos-console dev nettools`")


async def _list_helper_faults(engine: Engine) -> list[str]:
    lab = DockerLab("images", ComposeProject("", [engine]))
    names = []
    for kind in (*SHAPING_KINDS, *RESOURCE_KINDS, *SYNC_KINDS):
        with contextlib.suppress(EngineError):
            if (await kind.check_availability(lab)).remedy == BUILD_IMAGE_HINT:
                names.append(str(kind.spec.kind))
    return names
