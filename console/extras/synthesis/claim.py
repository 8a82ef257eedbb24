"""Defines statements, claims and contradictions, and splits a discussion into attributed statements."""

import re
from collections.abc import Mapping

from msgspec import Struct

from console.util.safe_output import clean_line

MAX_STATEMENTS = 2000
MAX_LINE_LENGTH = 50_000  # generous, because a whole paragraph may be on one line
MAX_SENTENCE_LENGTH = 1000
_SENTENCE_END = re.compile(r"(?<=[.!?])\s+(?=[A-Z\"'(])")
_SPEAKER_PATTERN = re.compile(r"^\W{0,4}([A-Za-z][\w .@-]{0,40}?)\W{0,3}:\s+(?=\S)")
_OPEN_PATTERN = re.compile(
    r"^(?:still |to be )?(?:open|questions?|todo|to do|tbd|unclear|unknown)(?: questions?)?\s*:\s*", re.IGNORECASE
)
_LINE_MARK = re.compile(r"^(?:\[?\d\d?:\d\d(?::\d\d)?\]?|\d{1,3}[.)])\s+(?=\W{0,2}[A-Z])")  # a timestamp or list number
_REPORTED_SPEECH = re.compile(
    r"(?!It |That |This )([A-Z][a-z]+) (?:says|said|thinks|believes|noted|notes|reported|reports|claims|claimed"
    r"|argued|argues|insists|insisted|feels|replied|mentioned|pointed out|confirmed)(?: that)? (?=\S+ \S)"
)


class Claim(Struct, frozen=True):
    """An assertion attributed to a source."""

    source: str
    says: str
    evidence: str = ""  # where the claim was made, or the fact that supports it


class Contradiction(Struct, frozen=True):
    """Two claims that cannot both be true."""

    about: str
    first: Claim
    second: Claim
    test: str  # a test that would decide between the claims
    result: str = ""  # the test's result, if it was run
    found_by: str = "facts"  # `facts` if measured; otherwise the heuristic or model that found it
    proposal: str = ""  # a suggested resolution, which people must still accept


class Statement(Struct, frozen=True):
    """One sentence with its speaker and location."""

    source: str
    text: str
    where: str  # `file:line`
    is_open: bool = False  # whether it is a question or is labeled as an open question

    @property
    def assertion(self) -> str:
        """The text without an introduction such as `Ann said that`."""
        introduction = _REPORTED_SPEECH.match(self.text)
        return self.text[introduction.end() :] if introduction else self.text

    @property
    def claim(self) -> Claim:
        return Claim(self.source, self.text, self.where)


def split_statements(texts: Mapping[str, str]) -> list[Statement]:
    """Split texts, keyed by file name, into sentences. A `Name:` prefix sets the speaker."""
    statements: list[Statement] = []
    for name, text in texts.items():
        speaker = name
        for number, row in enumerate(text.splitlines(), 1):
            line = _strip_markup(row)
            # A speaker applies to the following lines too, until a blank line or an open question.
            is_open = _OPEN_PATTERN.match(line) is not None
            if is_open:
                speaker = name
                line = _OPEN_PATTERN.sub("", line)
            elif (speaker_match := _SPEAKER_PATTERN.match(line)) is not None:
                speaker = speaker_match[1].strip()
                line = line[speaker_match.end() :]
            elif not line:
                speaker = name

            for sentence in _SENTENCE_END.split(line):
                if sentence.strip():
                    statements.append(_build_statement(sentence, speaker, f"{name}:{number}", is_open=is_open))
            if len(statements) >= MAX_STATEMENTS:
                return statements[:MAX_STATEMENTS]
    return statements


def _strip_markup(line: str) -> str:
    """Remove Markdown marks, and a leading timestamp or list number."""
    text = clean_line(line, MAX_LINE_LENGTH).replace("**", "").strip(" \t-*#>|")
    return _LINE_MARK.sub("", text)


def _build_statement(sentence: str, speaker: str, location: str, *, is_open: bool) -> Statement:
    introduction = _REPORTED_SPEECH.match(sentence)
    source = introduction[1] if introduction else speaker  # `Ann said that ...` is Ann's statement
    return Statement(source, sentence[:MAX_SENTENCE_LENGTH], location, is_open or sentence.endswith("?"))
