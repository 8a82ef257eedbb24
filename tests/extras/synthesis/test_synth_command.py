"""Test `synth` end to end and stage by stage, including tamper detection for sealed files.

`synth` finds contradictions in meeting notes, then writes a decision record (dao_record_*.yaml) and a Graphviz map.
Its last stage, `notarize`, seals the inputs and outputs with checksums.
"""

import shutil
import subprocess
from pathlib import Path

import msgspec
import pytest
import yaml

from console.extras.synthesis.decision_record import Decision
from console.model.exit_codes import ExitCode
from tests.cli.console_process import run_console

NOTES = (
    "Ann: The store recovers within 30 s after a kill.\nBo: The store recovers within 90 s after a kill.\n"
    "Decision: we measure it."
)
TOPIC = 'Loss: "] -> x; # <b> \\'  # needs escaping in DOT, YAML and Markdown


@pytest.fixture
def out(tmp_path: Path) -> Path:
    """Return the output directory, which does not exist yet. `notes.txt` is next to it."""
    (tmp_path / "notes.txt").write_text(NOTES)
    return tmp_path / "synthesis_output"


def run_synth(out: Path, *args: str, code: int = 0) -> str:
    """Run `synth`, check that it exits with `code`, and return its output."""
    process = run_console("synth", *args, "--out", str(out), CHAOS_CONSOLE_HOME=str(out.parent / "home"))
    assert process.returncode == code, process.stderr
    assert "Traceback" not in process.stderr
    return process.stdout + process.stderr


@pytest.mark.longest
def test_notes_become_a_sealed_record_that_detects_tampering(out: Path) -> None:
    args = ("--topic", TOPIC, "--session", "s1", "--participants", "Ann, Bo", "--input", str(out.parent / "notes.txt"))
    assert "1 contradiction" in run_synth(out, *args)

    # The SVG is written only if Graphviz is installed.
    names = {str(path.relative_to(out)) for path in out.rglob("*") if path.is_file()} - {"cognitive_map.svg"}
    assert names == {
        "contradictions_s1/contradictions.json", "dao_record_s1.yaml", "notary_s1/SHA256SUMS", "cognitive_map.dot",
        "cognitive_update_s1.dot", "SYNTHESIS_SUMMARY_s1.md",
    }  # fmt: skip

    record = msgspec.convert(yaml.safe_load((out / "dao_record_s1.yaml").read_text()), Decision)
    assert record.topic == TOPIC
    assert record.status == "decided"
    assert record.decision == ["we measure it."]
    assert record.participants == ["Ann", "Bo"]

    # A search finds the seal's audit row ("notarised"). The record cannot be overwritten, and passes verification.
    assert "notarised" in run_console("search", "we measure it", CHAOS_CONSOLE_HOME=str(out.parent / "home")).stdout
    assert "already exists" in run_synth(out, *args, code=ExitCode.REFUSED)
    assert "unchanged since it was sealed" in run_synth(out, "verify", "--session", "s1")
    subprocess.run(["sha256sum", "--check", "--quiet", "notary_s1/SHA256SUMS"], cwd=out, check=True)

    # Changing one byte of an output or input fails verification.
    for path in (out / "dao_record_s1.yaml", out / "SYNTHESIS_SUMMARY_s1.md", out.parent / "notes.txt"):
        original = path.read_bytes()
        path.write_bytes(original[:-1] + b"!")
        assert path.name in run_synth(out, "verify", "--session", "s1", code=ExitCode.CHECK_FAILED)
        path.write_bytes(original)
    assert "unchanged since it was sealed" in run_synth(out, "verify", "--session", "s1")


@pytest.mark.thorough
def test_without_input_the_decision_is_open(out: Path) -> None:
    assert "the decision is open" in run_synth(out, "--topic", "Roadmap", "--session", "s1", "--participants", "Ann,Bo")

    record = yaml.safe_load((out / "dao_record_s1.yaml").read_text())
    assert record["status"] == "open"
    assert record["grounds"] == []
    assert record["participants"] == ["Ann", "Bo"]

    # The user writes the decision into the record and seals it.
    (out / "dao_record_s1.yaml").write_text(yaml.safe_dump({**record, "status": "decided", "decision": ["Go on"]}))
    run_synth(out, "notarize", "--session", "s1")
    assert "- Go on" in (out / "SYNTHESIS_SUMMARY_s1.md").read_text()


@pytest.mark.thorough
def test_inputs_with_same_name_are_both_read(out: Path) -> None:
    """Each input gets a unique name. Exceeding the input limit is an error."""
    for folder, line in zip(("a", "b"), NOTES.splitlines()[:2], strict=True):
        (out.parent / folder).mkdir()
        (out.parent / folder / "notes.txt").write_text(line)
    inputs = ["--input", str(out.parent / "a/notes.txt"), "--input", str(out.parent / "b/notes.txt")]

    output = run_synth(out, "--topic", "x", *inputs)
    assert "1 contradiction" in output

    output = run_synth(out, "--topic", "y", *inputs * 26, code=ExitCode.USAGE)
    assert "too many inputs (52); the maximum is 50" in output


@pytest.mark.longest
def test_stages_run_alone_and_one_map_covers_all_sessions(out: Path) -> None:
    notes = ("--input", str(out.parent / "notes.txt"))
    for session in ("a", "b"):
        options = ("--session", session, "--topic", f"Topic {session}")
        run_synth(out, "contradictions", *options, *notes)
        run_synth(out, "decision", *options)
        run_synth(out, "map", *options)

        assert "has no seal" in run_synth(out, "verify", "--session", session, code=ExitCode.CHECK_FAILED)
        run_synth(out, "notarize", *options)
        run_synth(out, "verify", "--session", session)
    combined_map = (out / "cognitive_map.dot").read_text()

    assert "Topic a" in combined_map
    assert "Topic b" in combined_map
    assert combined_map.count('"claim: Ann: The store recovers within 30 s after a kill." [') == 1, "one node, not two"


@pytest.mark.skipif(shutil.which("dot") is None, reason="no Graphviz on this machine")
def test_graphviz_reads_the_map_whatever_the_topic(out: Path) -> None:
    run_synth(out, "--topic", TOPIC, "--session", "s1", "--input", str(out.parent / "notes.txt"))
    subprocess.run(["dot", "-Tsvg", str(out / "cognitive_update_s1.dot")], check=True, capture_output=True)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("args", "code", "message"),
    [
        ((), ExitCode.USAGE, "--topic"),
        (("--topic", "x", "--run", "nothing"), ExitCode.USAGE, "run 'nothing' not found"),
        (("--topic", "x", "--session", "../../x", "--input", "a"), ExitCode.USAGE, "invalid session name"),
        (("--topic", "x", "--input", "nowhere.txt"), ExitCode.USAGE, "nowhere.txt"),
        # The first stage's output is missing.
        (("notarize", "--session", "never"), ExitCode.NOT_RUN, "contradictions.json"),
    ],
)
def test_bad_input_is_a_one_line_error(out: Path, args: tuple[str, ...], code: int, message: str) -> None:
    assert message in run_synth(out, *args, code=code)
    assert not out.exists()


def test_record_has_a_json_schema() -> None:
    schema = msgspec.json.schema(Decision)["$defs"]["Decision"]
    assert {"session", "decision", "contradictions"} <= set(schema["required"])
