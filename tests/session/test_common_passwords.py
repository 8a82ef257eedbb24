"""Test that a password changes nothing that the console does, even if it is one of the console's words."""

import json
import re
from pathlib import Path
from random import Random

import pytest

from console.cli.main import run
from console.settings import SqlSettings
from console.tidb.sql_pool import read_login
from console.util import secrets
from console.util.safe_output import clean_line, clean_structure
from console.util.secrets import SQL_PASSWORD_VARIABLE, SQL_USER_VARIABLE, redact_known_secrets, register_secret

RECORDING = Path(__file__).parents[1] / "records/sql/three_apps.jsonl.gz"
TEST = ["cluster", "test", "--sim", "--only", "store-kill", "--seed", "1", "--json"]
REPLAY = ["replay", str(RECORDING), "--json"]
CREDENTIALS = (
    "password={}", '{{"password": "{}"}}', "mysql -uroot -p{}", "app --password {}", "root:{}@tcp(db:4000)/shop",
    "CREATE USER a IDENTIFIED BY '{}'", "MYSQL_PWD={} mysql",
)  # fmt: skip


def run_with(password: str, command: list[str], monkeypatch, capsys) -> dict:
    """Return a command's JSON without what differs between two runs."""
    monkeypatch.setenv(SQL_PASSWORD_VARIABLE, password)
    assert run(command) == 0
    return json.loads(re.sub(r"\d{8}[T-]\d{6}(-\w+)?", "ID", capsys.readouterr().out))


def list_words(data: object) -> list[str]:
    return sorted(set(re.findall(r"[a-z]{4,}", json.dumps(data))))


@pytest.mark.parametrize("word", ["monitor", "tidb", "tikv", "leader", "pause", "root", "PASS", "store-kill", "4000"])
def test_own_word_is_redacted_only_as_a_credential(word: str) -> None:
    register_secret(word)
    own = f"sql {word}, {word}ing of tikv1:4000"
    assert clean_structure({"source": own, own: 1}) == {"source": own, own: 1}
    for form in CREDENTIALS:
        assert redact_known_secrets(form.format(word)) == form.format("[redacted]")


def test_other_secret_is_redacted_everywhere() -> None:
    register_secret("plumtree")
    assert clean_line("login with plumtree failed, xplumtreey") == "login with [redacted] failed, x[redacted]y"


def test_names_in_the_cluster_stay_intact(monkeypatch) -> None:
    monkeypatch.setenv(SQL_USER_VARIABLE, "quinceapp")
    monkeypatch.setenv(SQL_PASSWORD_VARIABLE, "quinceapp")
    read_login(SqlSettings())
    register_secret("damson")
    data = {"address": "damson-2.internal:20160", "text": "quinceapp on damson-2: password=quinceapp -pdamson"}
    assert clean_structure(data) == data | {"text": "quinceapp on damson-2: password=[redacted] -p[redacted]"}


@pytest.mark.thorough
@pytest.mark.parametrize("command", [TEST, REPLAY], ids=["verdict and revert", "incidents"])
def test_each_word_as_the_password_gives_the_same_result(command: list[str], monkeypatch, capsys) -> None:
    """All words of the result are registered at once, and one chosen by a seed also goes through the variable."""
    expected = run_with("", command, monkeypatch, capsys)
    words = [word for word in list_words(expected) if secrets._is_own_word(word)]
    assert len(words) > 0.8 * len(list_words(expected))
    register_secret(*words, "monitor", "tidb", "tikv", "leader", "pause")
    assert run_with(Random(1).choice(words), command, monkeypatch, capsys) == expected
    for word in words:
        assert [redact_known_secrets(each.format(word)) for each in CREDENTIALS] == [
            each.format("[redacted]") for each in CREDENTIALS
        ]
