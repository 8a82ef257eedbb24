"""Test that pattern-based redaction finds secrets, preserves ordinary logs and is fast on any input."""

import gzip
import json
from pathlib import Path

import pytest

from console.util.redaction import REDACTED_TEXT, redact_shapes
from console.util.secret_names import _SECRET_WORDS
from tests.support.marks import parametrize_first_quick

from .secret_shapes import HARMLESS_TEXTS, PASSWORD_TEXTS, TOKEN_TEXTS

NO_DIGITS = str.maketrans("", "", "0123456789")
RECORDS = Path(__file__).parents[1] / "records"


@pytest.mark.parametrize("text", PASSWORD_TEXTS)
def test_password_is_redacted(text: str) -> None:
    """Every sample has a password that contains "hunter", such as `DB_PASS=hunter2`."""
    out = redact_shapes(text)
    assert "hunter" not in out, out
    assert REDACTED_TEXT in out


@pytest.mark.parametrize(("text", "secret_part"), TOKEN_TEXTS)
def test_token_is_redacted(text: str, secret_part: str) -> None:
    assert secret_part not in redact_shapes(text)


@pytest.mark.parametrize("text", HARMLESS_TEXTS)
def test_harmless_text_is_not_redacted(text: str) -> None:
    assert redact_shapes(text) == text


def test_private_key_redaction_keeps_surrounding_lines() -> None:
    text = "before\n-----BEGIN EC PRIVATE KEY-----\nMHcCAQ\noAo=\n-----END EC PRIVATE KEY-----\nafter"
    assert redact_shapes(text).split("\n") == ["before", *[REDACTED_TEXT] * 4, "after"]


@pytest.mark.longest
def test_ordinary_logs_stay_as_they_are() -> None:
    """Checks one line of each format from real recordings and raw load generator output."""
    lines: dict[str, str] = {}
    for path in (*RECORDS.glob("*.gz"), *(RECORDS / "go-ycsb").glob("*.gz"), *RECORDS.glob("*.txt")):
        raw = path.read_bytes()
        for line in (gzip.decompress(raw) if path.suffix == ".gz" else raw).decode().splitlines():
            lines.setdefault(line.translate(NO_DIGITS), line)  # Lines that differ only in digits share a format.
    assert len(lines) > 500, "the recordings were found"
    assert [redact_shapes(line) for line in lines.values() if redact_shapes(line) != line] == []


# Fragments of secret patterns, which could make a regex backtrack when they are repeated.
SLOW_PIECES = (
    "a-", "token-", "token=", "token=-", "pass=null,", " ", "\t", "=", ":", "://", "://a", "@", "a:", "a:b@", '"',
    '\\"', "%22", "%22a", ",", ",a", ";;", "eyJ", "eyJaaaaaaaa.", "sk-", "ghp_", "A1b", "bearer ", "basic a", "-u a",
    "-u a:", "mysql ", "mysql -x ", "password ", "login x ", "<a>", "<token>", "--token ",
    "-----BEGIN PRIVATE KEY-----", "-----END PRIVATE KEY-----", "-----BEGIN PRIVATE KEY-----\"", "AAAA\n", "cookie: ",
    "cookie:x\"", "\\", "{", "}", "é",
)  # fmt: skip


# A quadratic algorithm would need hours for these texts.
@pytest.mark.timeout(60)
@parametrize_first_quick("piece", SLOW_PIECES)
def test_redaction_is_fast_for_any_text(piece: str) -> None:
    redact_shapes(piece * (200_000 // len(piece)))


def test_redaction_is_idempotent_and_keeps_json_valid() -> None:
    text = json.dumps({"env": ["DB_PASS=hunter2", "A=1"], "password": "hunter2", "n": 1})
    once = redact_shapes(text)
    assert json.loads(once)["n"] == 1
    assert redact_shapes(once) == once


@pytest.mark.parametrize("line", ['token = "env:GITHUB_TOKEN"', 'headers = { Authorization = "env:LAB_AUTH" }'])
def test_environment_reference_is_not_redacted(line: str) -> None:
    """In a config file, `env:NAME` names the variable that holds the secret."""
    assert redact_shapes(line) == line


@pytest.mark.parametrize(
    "value",
    ["env:hunter2", "env:NAME hunter2", "env:NAME=hunter2"],
    ids=["lowercase name", "trailing text", "assignment"],
)
def test_secret_that_resembles_a_reference_is_redacted(value: str) -> None:
    assert "hunter2" not in redact_shapes(f'token = "{value}"')


@pytest.mark.parametrize("name", sorted(_SECRET_WORDS))
def test_every_secret_name_is_found_without_another_hint(name: str) -> None:
    assert "493x817" not in redact_shapes(f"{name}=493x817")
