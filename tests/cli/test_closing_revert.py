"""Test that a revert that fails while a session closes is reported, however the command ends."""

from pathlib import Path
from unittest.mock import AsyncMock, Mock
from xml.etree import ElementTree as ET

import pytest

from console.cli import common, running
from console.cli.commands import app
from console.cli.main import run
from console.model.exit_codes import ExitCode
from console.model.fault import Outcome


@pytest.mark.parametrize("outcome", Outcome)
@pytest.mark.parametrize(
    ("ending", "code"),
    [
        (ExitCode.OK, ExitCode.OK),
        (KeyboardInterrupt(), ExitCode.INTERRUPTED),
        (SystemExit(143), 143),
        (common.CommandError("x", ExitCode.NOT_RUN), ExitCode.NOT_RUN),
    ],
    ids=["success", "SIGINT", "SIGTERM", "command error"],
)
def test_incomplete_revert_is_reported(tmp_path: Path, monkeypatch, capsys, *, outcome, ending, code) -> None:
    """A PARTIAL or FAILED revert overrides the command's own exit code with ROLLBACK, which is 4."""
    session = AsyncMock()
    session.close.return_value = [Mock(outcome=outcome, kind="kill", component="tikv0", detail="start failed")]

    async def open_and_close() -> None:
        async with running.run_session(None, "test finished"):
            pass

    def run_command(*_: object) -> int:
        """Replace the body of `app test`: close a session, then return or raise `ending`."""
        running.run_async(open_and_close())
        if isinstance(ending, BaseException):
            raise ending
        return ending

    monkeypatch.setattr(running, "start_session", AsyncMock(return_value=session))
    monkeypatch.setattr(app, "_test_and_print", run_command)

    exit_code = run(["app", "test", "--junit", str(tmp_path / "junit.xml")])

    is_incomplete = outcome is not Outcome.COMPLETE
    assert exit_code == (ExitCode.ROLLBACK if is_incomplete else code)
    assert ("kill on tikv0: start failed" in capsys.readouterr().err) is is_incomplete
    assert (ET.parse(tmp_path / "junit.xml").find(".//error[@type='exit 4']") is not None) is is_incomplete
