"""Test the capabilities of each session type. Unsupported ones are absent instead of raising errors."""

from pathlib import Path

from console.demo.guided_demo import GuidedDemo
from console.demo.script import load_scripts
from console.demo.stage import PlayOptions
from console.model.session.session_api import Demo, Live, SessionApi, Transport
from console.monitor.observe.record import read_record
from console.session.factory import open_session
from console.session.options import Options
from console.session.replay.playback import ReplaySession

RECORD = Path(__file__).parents[1] / "records" / "steady.jsonl.gz"
# The public members of each capability's interface.
LIVE_NAMES = {name for name in vars(Live) if not name.startswith("_")}
TRANSPORT_NAMES = {name for name in vars(Transport) if not name.startswith("_")}
DEMO_NAMES = {name for name in vars(Demo) if not name.startswith("_")}


def list_capabilities(session: SessionApi) -> list[str]:
    """`live` acts on the cluster, `transport` controls playback, and `demo` navigates chapters."""
    return [name for name in ("live", "transport", "demo") if getattr(session, name) is not None]


def test_replay_has_only_playback_capability() -> None:
    session = ReplaySession(read_record(RECORD))
    assert list_capabilities(session) == ["transport"]
    assert not {name for name in LIVE_NAMES | DEMO_NAMES if hasattr(session, name)}


async def test_live_session_has_operations_and_accepts_demo(tmp_path: Path) -> None:
    session = await open_session(Options(sim=True, record=False, home=tmp_path))
    try:
        assert list_capabilities(session) == ["live"]
        # Operations are reached only through a capability, such as `session.live`.
        assert not {name for name in LIVE_NAMES | TRANSPORT_NAMES | DEMO_NAMES if hasattr(session, name)}

        demo = GuidedDemo(session, load_scripts()["store-kill"], PlayOptions(lambda _, __: None, auto=True))
        session.set_demo(demo)
        assert session.demo is demo
    finally:
        await session.close("the test is over")


async def test_pd_only_session_is_read_only(tmp_path: Path) -> None:
    """With only a PD address, there is no container engine through which to inject faults."""
    session = await open_session(Options(pd=("http://127.0.0.1:9",), record=False, home=tmp_path))
    try:
        assert list_capabilities(session) == []
        assert session.view().read_only
    finally:
        await session.close("the test is over")
