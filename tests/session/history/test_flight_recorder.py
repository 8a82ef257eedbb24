"""Test that session recordings are private, and that recording failures do not affect the session."""

import errno
from pathlib import Path

import pytest

from console.model.observation import Observation
from console.monitor.observe.record import read_record
from console.session.history.flight_recorder import Recording
from tests.util.secret_shapes import PASSWORD_TEXTS


def test_simultaneous_sessions_get_separate_recordings(tmp_path: Path) -> None:
    first = Recording(tmp_path, "lab", {}, megabytes=1)
    second = Recording(tmp_path, "lab", {}, megabytes=1)
    assert first.path != second.path
    first.close()
    second.close()


def test_full_disk_is_reported_once_without_raising(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    recording = Recording(tmp_path, "lab", {}, megabytes=1)
    errors: list[str] = []
    recording.failed = errors.append

    def raise_disk_full(_: Observation, **_how: bool) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    assert recording._writer is not None
    monkeypatch.setattr(recording._writer, "write", raise_disk_full)
    for t in range(3):
        recording.write(Observation(float(t), "a", "b", None))
    recording.close()
    assert len(errors) == 1
    assert "No space left" in errors[0]


def test_record_contains_the_observations(tmp_path: Path) -> None:
    recording = Recording(tmp_path, "lab", {"started_at": "x"}, megabytes=1)
    recording.write(Observation(1.0, "tikv0", "status", {"status": 200, "body": ""}))
    recording.close()
    assert read_record(recording.path).observations[0].src == "tikv0"


def build_nested_list(depth: int) -> object:
    return [build_nested_list(depth - 1)] if depth else "in"


@pytest.mark.parametrize(
    "data",
    [
        "half \ud800 a pair",
        {"\udcff": "\udfff"},
        10**400,
        [-(2**70)],
        float("nan"),
        build_nested_list(600),
        "\x1b]52;c;eA==\x07",
        {3: 4},
    ],
    ids=["surrogate", "surrogates", "huge", "negative", "nan", "deep", "escape", "number as key"],
)
def test_malformed_observation_does_not_stop_recording(tmp_path: Path, data: object) -> None:
    recording = Recording(tmp_path, "lab", {}, megabytes=1)
    errors: list[str] = []
    recording.failed = errors.append
    surrogate = "\ud800"  # cannot be encoded as UTF-8, so it is dropped
    recording.write(Observation(1.0, f"tikv{surrogate}0", "\udfffstatus", data))
    recording.write(Observation(2.0, "tikv1", "status", None))
    recording.close()

    assert errors == []
    assert [obs.src for obs in read_record(recording.path).observations] == ["tikv0", "tikv1"]


@pytest.mark.parametrize(
    "name",
    ["../../x", "a/b", "\ud800", "x" * 500, "\x1b]52;c;eA==\x07", "漢" * 100, ""],
    ids=["parent directory", "slash", "surrogate", "too long", "terminal escape", "non-ASCII", "empty"],
)
def test_project_name_is_sanitized_in_file_name(tmp_path: Path, name: str) -> None:
    recording = Recording(tmp_path / "records", name, {"cluster": {"project": name}}, megabytes=1)
    recording.write(Observation(1.0, "tikv0", "status", None))
    recording.close()

    assert [path.parent for path in tmp_path.rglob("*.jsonl")] == [tmp_path / "records"]
    assert recording.path.name.isascii()
    assert recording.path.name.removesuffix(".jsonl").replace("-", "").replace("_", "").isalnum()


def test_record_contains_no_secret(tmp_path: Path) -> None:
    recording = Recording(tmp_path, "lab", {}, megabytes=1)
    for text in PASSWORD_TEXTS:  # the passwords contain "hunter"
        recording.write(Observation(1.0, "docker", "event", {"a": [text]}))
        recording.write(Observation(1.0, text, text, {text: 1, "password": "hunter"}))
    recording.close()

    assert "hunter" not in recording.path.read_text()
    assert recording.path.read_text().count("\n") == 2 * len(PASSWORD_TEXTS) + 1  # plus the header
