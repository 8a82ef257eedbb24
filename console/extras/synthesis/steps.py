"""The synthesis steps: contradictions, decision, map, notarize, and summary.

Each step can run separately. Later steps locate the output of earlier steps by file name, so the names must be stable.

The `map` step writes the graphs. The `notarize` step writes the checksums, and then seals them, which means recording
them in the audit log.
"""

import json
import re
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from string.templatelib import Template

import msgspec
from msgspec import Struct, to_builtins

from console.storage import Database
from console.storage.audit_log.audit_rows import CONTRADICTIONS_FOUND, CONTRADICTIONS_SETTLED
from console.storage.runs import StoredRun
from console.util.data_folder import make_private_folder, refuse_link
from console.util.formatting import format_utc_date
from console.util.input import caps, text_file, yaml_text
from console.util.markdown import build_list, build_table, join_lines, render_page
from console.util.safe_output import clean_line
from console.util.secrets import redact_secrets

from . import checksums, decision_graph, run_claims, text_claims
from .checksums import DIGEST_LENGTH, NAME_OFFSET, SUMS_FILE
from .claim import Contradiction, Statement, split_statements
from .decision_record import NONE_STATED, Decision, build_difference, find_decisions, read_run_decision, to_yaml

_NAME_PATTERN = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,79}")
MAX_ABSTRACT_LENGTH = 1000  # characters
MAX_NAME_LENGTH = 80  # must agree with `_NAME_PATTERN`
MAX_NAME_WORDS = 5


def check_session_name(text: str) -> str:
    """Validate and return a session name. Raises ValueError if it is not safe to use in a file name."""
    if not _NAME_PATTERN.fullmatch(text) or ".." in text:
        raise ValueError(f"invalid session name {clean_line(text, 60)!r}: use up to 80 letters, digits, dots or dashes")
    return text


class SessionFiles(Struct, frozen=True):
    folder: Path
    session: str  # must be validated with `check_session_name`

    @property
    def contradictions(self) -> Path:
        return self.folder / f"contradictions_{self.session}" / "contradictions.json"

    @property
    def decision(self) -> Path:
        return self.folder / f"dao_record_{self.session}.yaml"

    @property
    def checksum_file(self) -> Path:
        return self.folder / f"notary_{self.session}" / SUMS_FILE

    @property
    def session_graph(self) -> Path:
        return self.folder / f"cognitive_update_{self.session}.dot"

    @property
    def merged_graph(self) -> Path:
        """Path to the merged graph of all sessions in the output directory."""
        return self.folder / "cognitive_map.dot"

    @property
    def summary(self) -> Path:
        return self.folder / f"SYNTHESIS_SUMMARY_{self.session}.md"

    @property
    def checksummed_files(self) -> tuple[Path, ...]:
        return (self.contradictions, self.decision, self.session_graph)

    @property
    def existing_files(self) -> list[Path]:
        return [p for p in (*self.checksummed_files, self.checksum_file, self.summary) if p.exists() or p.is_symlink()]

    def write_file(self, path: Path, content: str | bytes) -> Path:
        """Write a file, refusing to follow a symbolic link. Raises OSError on failure."""
        make_private_folder(self.folder)
        if path.parent != self.folder:
            make_private_folder(path.parent)
        data = content.encode() if isinstance(content, str) else content
        refuse_link(path).write_bytes(data)
        return path


class SynthesisInput(Struct, frozen=True):
    topic: str
    participants: tuple[str, ...] = ()
    texts: Mapping[str, str] | None = None  # keyed by file name
    input_paths: tuple[Path, ...] = ()  # paths of the text files
    run: StoredRun | None = None

    @property
    def statements(self) -> list[Statement]:
        """All sentences in the texts."""
        return split_statements(self.texts or {})


def write_contradictions(
    files: SessionFiles, material: SynthesisInput, from_texts: Sequence[Contradiction] | None = None
) -> list[Contradiction]:
    """Find contradictions and write them to the session's JSON file. Raises OSError on failure.

    Args:
        from_texts: Contradictions that a model found in the texts. If None, the heuristics are used.
    """
    contradictions = run_claims.find_contradictions(material.run) if material.run is not None else []
    statements = material.statements
    in_texts = text_claims.find_contradictions(statements) if from_texts is None else from_texts
    decisions = find_decisions(statements)
    contradictions += [text_claims.settle_contradiction(c, decisions) for c in in_texts]

    text = json.dumps({"topic": material.topic, "contradictions": [to_builtins(c) for c in contradictions]}, indent=2)
    files.write_file(files.contradictions, text + "\n")
    return contradictions


def read_contradictions(files: SessionFiles) -> list[Contradiction]:
    """Read the saved contradictions. Raises OSError or ValueError on failure."""
    data = msgspec.json.decode(text_file.read_file(files.contradictions, caps.EXPERIMENT_FILE))
    return msgspec.convert(data.get("contradictions") if isinstance(data, dict) else None, list[Contradiction])


def read_decision(files: SessionFiles) -> Decision:
    """Read the saved decision record. Raises OSError or ValueError on failure."""
    text = text_file.read_text_file(files.decision, caps.EXPERIMENT_FILE)
    return msgspec.convert(yaml_text.decode_yaml(text, caps.EXPERIMENT_FILE)[0], Decision)


def write_decision(files: SessionFiles, material: SynthesisInput, contradictions: Sequence[Contradiction]) -> Decision:
    """Write the decision record. Raises OSError on failure."""
    decisions: list[str] = []
    grounds: list[str] = []
    if material.run is not None:
        decisions, grounds = read_run_decision(material.run)
    decisions += find_decisions(material.statements)

    open_questions = [f"{s.text} ({s.source})" for s in material.statements if s.is_open]
    open_questions += [f"{c.about}: {c.test}" for c in contradictions if not c.result]

    record = Decision(
        session=files.session,
        topic=clean_line(material.topic, 300),
        written_utc=time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime()),
        participants=[clean_line(p, 100) for p in material.participants],
        status="decided" if decisions else "open",
        decision=[clean_line(s, 1000) for s in decisions] or [NONE_STATED],
        grounds=[clean_line(g, 500) for g in grounds],
        contradictions=[build_difference(each) for each in contradictions],
        open_questions=[clean_line(question, 500) for question in open_questions],
        inputs=[clean_line(str(p), 500) for p in material.input_paths],
    )
    files.write_file(files.decision, to_yaml(record))
    return record


def write_graphs(
    files: SessionFiles, record: Decision, contradictions: Sequence[Contradiction], run: StoredRun | None
) -> None:
    """Write the session's graph, merge all graphs in the output directory, and render the result as SVG.

    Raises:
        OSError: If a file cannot be read or written.
        NotDrawnError: If the DOT files were written but rendering failed.
    """
    files.write_file(files.session_graph, decision_graph.build_session_graph(record, contradictions, run))
    session_graphs = [
        p.read_text(encoding="utf-8", errors="replace") for p in sorted(files.folder.glob("cognitive_update_*.dot"))
    ]
    merged_graph = decision_graph.merge_graphs(session_graphs)
    files.write_file(files.merged_graph, merged_graph)
    files.write_file(files.merged_graph.with_suffix(".svg"), decision_graph.draw_svg(merged_graph))


def list_checksummed_inputs(files: SessionFiles) -> list[Path]:
    """Return the files in the checksum list that are outside the output directory, such as the input files."""
    try:
        rows = files.checksum_file.read_text(encoding="utf-8", errors="replace").splitlines()
    except OSError:
        return []
    names = [row[NAME_OFFSET:] for row in rows]
    return [Path(name) for name in names if name.startswith("/")]


def write_checksums(files: SessionFiles, extra_paths: Sequence[Path] = ()) -> list[str]:
    """Write checksums for the session's output files and `extra_paths`, and return the checksum lines.

    Raises OSError or ValueError on failure.
    """
    existing = [p for p in files.checksummed_files if p.exists()]
    text = checksums.build_sums([*existing, *extra_paths], files.folder)
    files.write_file(files.checksum_file, text)
    return text.splitlines()


def write_summary(
    files: SessionFiles, record: Decision, contradictions: Sequence[Contradiction], checksum_lines: Sequence[str]
) -> Path:
    """Write the Markdown summary. Raises OSError on failure."""
    participants = ", ".join(record.participants) or "not named"
    blocks = [
        t"# {record.topic}",
        t"Session `{record.session}`, {record.written_utc}. Participants: {participants}.",
        t"## Decision ({record.status})",
        build_list(record.decision),
    ]
    if record.grounds:
        blocks.append(t"Rationale: {'; '.join(record.grounds)}.")

    blocks.append(t"## Contradictions")
    blocks += [_format_contradiction(contradiction) for contradiction in contradictions] or [t"None found."]
    if record.open_questions:
        blocks += [t"## Open questions", build_list(t"[ ] {question}" for question in record.open_questions)]

    sums = [(t"`{line[NAME_OFFSET:]}`", t"`{line[:DIGEST_LENGTH]}`") for line in checksum_lines]
    blocks += [
        t"## Files and their SHA-256",
        build_table(("file", "sum"), sums),
        t"Sealed in the originating host's audit log; verify the files with `chaos-console synth verify`.",
    ]
    return files.write_file(files.summary, render_page(*blocks))


def _format_contradiction(contradiction: Contradiction) -> Template:
    lines = [
        t"- **{contradiction.about}** ({contradiction.found_by})",
        *(t"  - {side.source}: {side.says} ({side.evidence})" for side in (contradiction.first, contradiction.second)),
        t"  - deciding test: {contradiction.test}",
    ]
    if contradiction.result:
        lines.append(t"  - result: {contradiction.result}")
    if contradiction.proposal:
        lines.append(t"  - proposed: {contradiction.proposal}")
    return join_lines(*lines)


async def seal_files(
    db: Database, actor: str, files: SessionFiles, record: Decision, contradictions: Sequence[Contradiction]
) -> None:
    """Record the checksums and a searchable abstract in the audit log. Raises StorageError or OSError on failure."""
    counts = {
        CONTRADICTIONS_FOUND: len(contradictions),
        CONTRADICTIONS_SETTLED: sum(bool(c.result) for c in contradictions),
    }
    parts = (record.topic, *record.decision, *(c.about for c in contradictions), *record.open_questions)
    abstract = redact_secrets("; ".join(parts))[:MAX_ABSTRACT_LENGTH]
    await checksums.seal_session(
        db, actor, files.session, files.checksum_file, files.summary, abstract=abstract, **counts
    )


def choose_session_name(topic: str) -> str:
    """Generate a session name from the current UTC date and the first five words of the topic."""
    words = re.findall(r"[A-Za-z0-9]+", topic.lower())[:MAX_NAME_WORDS]
    return "-".join([format_utc_date(time.time()), *words])[:MAX_NAME_LENGTH]
