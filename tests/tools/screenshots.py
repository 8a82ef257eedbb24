"""Generates the images in `screenshots/` from simulated clusters with a fixed seed: `make screenshots`.

Demo screenshots are rendered in virtual time and are deterministic, so a test can compare them. The others show the
results of the README's commands, or are captured by sending keystrokes to a running console.
"""

import asyncio
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from functools import cache
from pathlib import Path
from typing import Any

from console.cli.options.option_groups import ClusterArgs
from console.cli.task_launcher import install_launcher
from console.demo.script import load_scripts
from console.demo.tape.camera import draw_svg
from console.demo.tape.virtual_session import play_demo
from console.model.experiment import Status
from console.model.health.cluster_level import Level
from console.model.view import View
from console.sim.server import SimServer
from console.storage.checklists import list_checklist_files, read_checklist
from console.ui.screens.results import ResultsScreen
from console.util.structs import replace
from tests.tools.animation import record_frames, write_animation

OUTPUT_FOLDER = Path(__file__).resolve().parents[2] / "screenshots"
SEED = 1
DEADLINE_S = 120.0
TASK_DEADLINE_S = 900.0
WIDE_SIZE = (120, 40)
Wanted = Callable[[View], bool]
MARGIN_PX = 230
TITLE_BAR_PX = 41  # Rich draws the terminal below a window title bar.
CALLOUTS = (
    ("Topology", "left", ("Store health", "and region", "leaders")),
    ("Throughput", "left", ("Client impact:", "lost throughput", "is red")),
    ("Faults", "left", ("Active faults", "and time left")),
    ("Detection", "right", ("Time to detect", "and outage")),
    ("Diagnosis", "right", ("Root cause", "and evidence")),
    ("Timeline", "right", ("Recent events",)),
)


TASK_COMMANDS = {
    "cluster-test": "cluster test --sim --tidb 2 --yes",
    "app-test": "app test --url sim:sql-no-timeout --only tidb-kill,tidb-pause",
    "tuning": "experiment tune domain-n-1 --sim",
}
# Screenshots of the store kill demo. Each one uses the first view that satisfies its condition.
DEMO_PICTURES: dict[str, tuple[tuple[int, int], Wanted]] = {
    "detected": (
        WIDE_SIZE,
        lambda v: v.latest_record is not None and all(at is not None for _, at in v.latest_record.lanes),
    ),
    "reverted": (
        WIDE_SIZE,
        lambda v: v.latest_record is not None and v.latest_record.healthy is not None and v.level is Level.GREEN,
    ),
}


@cache
def play_store_kill(tidb: int = 0) -> Sequence[View]:
    """Run the store kill demo and return its views."""
    return play_demo(load_scripts()["store-kill"], SEED, tidb=tidb).frames


def draw_demo() -> Iterator[tuple[str, str]]:
    """Yield the name and SVG of each demo screenshot."""
    pictures = [replace(p, chapter=None) for p in play_store_kill()]
    for name, (size, wanted) in DEMO_PICTURES.items():
        shown = next(p for p in pictures if wanted(p))
        svg = asyncio.run(draw_svg(shown, size))
        yield name, svg
        if name == "detected":
            yield "tour", annotate(svg)
    yield "demo", asyncio.run(draw_svg(play_store_kill(tidb=2)[-1], WIDE_SIZE))


def annotate(svg: str) -> str:
    """Add the tour callouts to the margins, each aligned with its pane title."""
    view_box = re.search(r'viewBox="0 0 ([\d.]+) ([\d.]+)"', svg)
    assert view_box is not None
    width, height = float(view_box[1]), float(view_box[2])
    callouts = []
    for title, side, lines in CALLOUTS:
        anchor = re.search(rf'<text [^>]* y="([\d.]+)"[^>]*>[^<]*{title.replace(" ", "&#160;")}', svg)
        assert anchor is not None, f"the dashboard does not show {title!r}"
        y = round(float(anchor[1])) + TITLE_BAR_PX
        x, base, tip = (-MARGIN_PX, -20, 6) if side == "left" else (width + 20, width + 20, width - 6)
        callouts += [
            f'<rect x="{x}" y="{y - 28}" width="{MARGIN_PX - 20}" height="{30 * len(lines) + 12}" fill="#ffd866"/>',
            f'<path d="M{base} {y - 20}L{tip} {y - 7}L{base} {y + 6}Z" fill="#ffd866"/>',
            *(f'<text x="{x + 10}" y="{y + 30 * row}">{line}</text>' for row, line in enumerate(lines)),
        ]
    svg = svg.replace(view_box[0], f'viewBox="{-MARGIN_PX} 0 {width + 2 * MARGIN_PX} {height}"')
    return svg.replace("</svg>", f'<g font-family="sans-serif" font-size="24">{"".join(callouts)}</g></svg>')


async def main() -> int:
    """Capture the screenshots that require a running console."""
    for name, command in TASK_COMMANDS.items():
        await _take_result(name, command)
    take_sign_off()
    await _take_overview_and_preview(WIDE_SIZE)
    await _take_screen("details", WIDE_SIZE, "j", "enter")
    await _take_screen("tasks", WIDE_SIZE, "n")
    await _take_experiment(WIDE_SIZE)
    await _take_detection("kubernetes", WIDE_SIZE, address="kube:///", sim=True)
    with SimServer(seed=SEED, hosts=3) as server:
        where = server.addresses
        await _take_detection("several-hosts", WIDE_SIZE, address=where.docker_host, project=where.project)
    return 0


async def _take_result(name: str, command: str) -> None:
    """Run a task, and open the result that it stored."""
    home = Path(os.environ["CHAOS_CONSOLE_HOME"])
    earlier = set(list_checklist_files(home))
    arguments = [sys.executable, "-m", "console", *command.split()]
    await asyncio.to_thread(subprocess.run, arguments, stdout=subprocess.DEVNULL, timeout=TASK_DEADLINE_S, check=False)
    (path,) = set(list_checklist_files(home)) - earlier
    result = read_checklist(path)
    notes = tuple((label, text) for label, text in result.notes if str(home) not in text)
    app, session = await _create_app()
    async with app.run_test(size=WIDE_SIZE) as pilot:
        live = await session()
        await app.push_screen(ResultsScreen(replace(result, notes=notes, page="")))
        await _pause(pilot, 1.0)
        _save(name, app.export_screenshot(title="Chaos Console"))
        await live.close("the picture is taken")


def take_sign_off() -> None:
    """Render the top of the latest cluster test's report with Chromium."""
    report = max(Path(os.environ["CHAOS_CONSOLE_HOME"]).glob("cluster-tests/**/*.html"), key=os.path.getmtime)
    with tempfile.TemporaryDirectory() as profile:
        options = ["--headless", "--disable-gpu", "--disable-background-networking", "--hide-scrollbars"]
        options += [f"--user-data-dir={profile}", "--window-size=900,1400"]
        if os.geteuid() == 0:  # Chromium refuses to start its sandbox as root.
            options.append("--no-sandbox")
        command = ["chromium", *options, f"--screenshot={OUTPUT_FOLDER / 'sign-off.png'}", report.as_uri()]
        subprocess.run(command, capture_output=True, timeout=DEADLINE_S, check=True)


async def _take_overview_and_preview(size: tuple[int, int]) -> None:
    app, session = await _create_app()
    async with app.run_test(size=size) as pilot:
        live = await session()
        await _wait_until(pilot, lambda: len(live.view().cluster.workload.intervals) >= 25)
        _save("overview", app.export_screenshot(title="Chaos Console"))
        await pilot.press("j", "f")
        await _pause(pilot, 0.8)
        await pilot.press("enter")
        await _pause(pilot, 1.2)
        _save("preview", app.export_screenshot(title="Chaos Console"))
        await live.close("the picture is taken")


async def _take_screen(name: str, size: tuple[int, int], *keys: str) -> None:
    """Take a screenshot of the screen that the keys open on a healthy cluster."""
    app, session = await _create_app()
    async with app.run_test(size=size) as pilot:
        live = await session()
        await _wait_until(pilot, lambda: len(live.view().cluster.workload.intervals) >= 25)
        await pilot.press(*keys)
        await _pause(pilot, 3.0)
        _save(name, app.export_screenshot(title="Chaos Console"))
        await live.close("the picture is taken")


async def _take_detection(name: str, size: tuple[int, int], **options: Any) -> None:
    """Kill a store and take a screenshot after diagnosis, before PD detects the failure."""
    app, session = await _create_app(**options)
    async with app.run_test(size=size) as pilot:
        live = await session()
        await _wait_until(pilot, lambda: len(live.view().cluster.workload.intervals) >= 12)
        await pilot.press("j", "f", "enter", "enter")
        await _wait_until(pilot, lambda: bool(live.view().latest_record and live.view().latest_record.diagnosed))
        await _pause(pilot, 3.0)
        _save(name, app.export_screenshot(title="Chaos Console"))
        await live.close("the picture is taken")


async def _take_experiment(size: tuple[int, int]) -> None:
    """Take a screenshot of a finished experiment."""
    app, session = await _create_app()
    async with app.run_test(size=size) as pilot:
        live = await session()
        await _wait_until(pilot, lambda: len(live.view().cluster.workload.intervals) >= 5)
        await pilot.press("e", "slash", *"n-1", "enter", "down", "enter", "enter")
        await _wait_until(pilot, lambda: live.view().experiment is not None and not live.view().experiment.running)
        status = live.view().experiment.status
        assert status == Status.CONFIRMED, f"the experiment ended with {status}; run this on an idle host"
        await _pause(pilot, 1.5)
        _save("experiment", app.export_screenshot(title="Chaos Console"))
        await live.close("the pictures are taken")


async def _create_app(**options: Any) -> tuple[Any, Callable[[], Any]]:
    from console.experiments.runs.in_session import install_experiments
    from console.session.factory import open_session
    from console.session.options import Options
    from console.ui.app import ConsoleApp

    opened: asyncio.Future[Any] = asyncio.get_running_loop().create_future()

    async def connect() -> Any:
        wanted = Options(seed=SEED, **(options or {"sim": True}))
        wait_for_session = await open_session(wanted)
        install_experiments(wait_for_session, wanted.home)
        install_launcher(wait_for_session, wanted.home, ClusterArgs(sim=True))
        await wait_for_session.start()
        opened.set_result(wait_for_session)
        return wait_for_session

    async def session() -> Any:
        return await asyncio.wait_for(opened, DEADLINE_S)

    return ConsoleApp(connect, theme="chaos"), session


async def _pause(pilot: Any, seconds: float) -> None:
    await asyncio.sleep(seconds)
    await pilot.pause()


async def _wait_until(pilot: Any, done: Callable[[], bool]) -> None:
    async with asyncio.timeout(DEADLINE_S):
        while not done():  # noqa: ASYNC110 - polling lets the app keep running
            await asyncio.sleep(0.1)
    await _pause(pilot, 0.4)


def _save(name: str, picture: str) -> None:
    path = OUTPUT_FOLDER / f"{name}.svg"
    path.write_text(picture)
    print(path.relative_to(OUTPUT_FOLDER.parent))


if __name__ == "__main__":
    OUTPUT_FOLDER.mkdir(exist_ok=True)
    for each in draw_demo():
        _save(*each)
    write_animation(OUTPUT_FOLDER / "demo.gif", record_frames(play_store_kill(tidb=2)))
    with tempfile.TemporaryDirectory(prefix="chaos-shots-") as home:
        os.environ["CHAOS_CONSOLE_HOME"] = home
        os.environ["CHAOS_CONSOLE_CONFIG"] = os.devnull
        sys.exit(asyncio.run(main()))
