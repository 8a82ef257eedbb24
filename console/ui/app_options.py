"""The groups of options that `ConsoleApp` takes."""

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from msgspec import Struct

from console.model.view import DrillEntry

from .view_feed import CHECK_PERIOD_S


class DisplayOptions(Struct, frozen=True):
    """How the app draws and reads keys. Most come from `[screen]` in the config file."""

    keymap: Mapping[str, str] = {}
    fps: float = 1 / CHECK_PERIOD_S
    columns: Sequence[str] = ()
    notify: str = "off"
    is_ascii: bool = False  # If set, the driver writes only ASCII.


class HostServices(Struct, frozen=True):
    """What the app needs from its process, because screens cannot access storage themselves."""

    screenshot_dir: Path | None = None
    copied_file: Path | None = None
    on_theme: Callable[[str], None] | None = None
    read_drills: Callable[[], tuple[DrillEntry, ...]] = tuple
    revert_by_process: Callable[[], None] = lambda: None  # reverts all faults if the event loop is unresponsive
    close_deadline_s: float = 30.0
