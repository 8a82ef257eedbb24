"""Test that experiment secrets never appear in terminal output, files, the database or recordings.

Secrets are all `secrets` values, plus `configuration` entries with names such as `dbpass`. A very short secret cannot
be redacted by searching for it, so the entire output of an activity that receives one is redacted.
"""

import json
import os
import sqlite3
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from console.experiments.chaoslib.chaoslib_secrets import (
    REDACTED_TEXT,
    ExperimentSecrets,
    remove_inline_secrets,
    restore_inline_secrets,
)
from console.storage import Database, runs

ROOT = Path(__file__).parents[3]
PLANTED_VARIABLES = {"SHOP_TOKEN": "zq-91-x", "SHOP_DB": "y", "SHOP_URL": "http://shop", "SHOP_PIN": "x7"}
INLINE_SECRET = "hunter2-inline-value"
MODULE_TEXT = """
import sys

def hand_over(secrets, configuration):
    print(secrets)
    return {"got": dict(secrets), "from": dict(configuration)}

def fail_with(secrets):
    raise ValueError(f"cannot log in with {secrets['token']} and {secrets['pin']}")

def before_activity_control(context, secrets, **_):
    print(secrets, file=sys.stderr)
"""


def build_python_probe(func: str, name: str) -> dict[str, Any]:
    provider = {"type": "python", "module": "shop_login", "func": func, "secrets": ["shop"]}
    return {"type": "probe", "name": name, "provider": provider}


SECRET_EXPERIMENT: dict[str, Any] = {
    "title": "The shop keeps its secrets",
    "description": "Nothing is done.",
    "configuration": {
        "dbpass": {"type": "env", "key": "SHOP_DB"}, "address": {"type": "env", "key": "SHOP_URL"},
    },
    "secrets": {
        "shop": {
            "token": {"type": "env", "key": "SHOP_TOKEN"}, "inline": INLINE_SECRET, "short": "q9",
            "pin": {"type": "env", "key": "SHOP_PIN"},
        },
    },
    "controls": [{"name": "log", "provider": {"type": "python", "module": "shop_login"}}],
    "steady-state-hypothesis": {"title": "It echoes", "probes": [
        {"type": "probe", "name": "echo", "tolerance": {"type": "regex", "pattern": "${token}", "target": "stdout"},
         "provider": {"type": "process", "path": "echo", "arguments": "as ${token}"}},
    ]},
    "method": [
        {"type": "probe", "name": "who", "provider": {
            "type": "process", "path": "echo", "arguments": "token=[${token}] inline=[${inline}] at=[${address}]"}},
        {"type": "probe", "name": "short", "provider": {
            "type": "process", "path": "echo", "arguments": "db=[${dbpass}] pin=[${pin}] short=[${short}]"}},
        build_python_probe("hand_over", "hand over"),
        build_python_probe("fail_with", "fail"),
    ],
    "extensions": [{
        "name": "chaos-console", "version": 1, "experiment_type": "Infrastructure", "target_component": "tikv0",
        "hypothesis": "When nothing is done, the system should go on.", "environment": "test", "duration": 5,
        "blast_radius": {"max_targets": 1}, "baseline_s": 4, "canary": False, "rollback_plan": ["nothing"],
    }],
}  # fmt: skip
# Short secrets could match by chance, so they are listed with the text that would surround them.
LEAKED_FORMS = ("zq-91-x", INLINE_SECRET, "db=[y]", "pin=[x7]", "short=[q9]", "and x7", "'pin': 'x7'", '"q9"', "'q9'")


@pytest.mark.thorough
def test_no_output_contains_a_secret(tmp_path: Path) -> None:
    """Run the command and search all that it writes; ordinary values must be there."""
    home, file = tmp_path / "state", tmp_path / "shop.json"
    file.write_text(json.dumps(SECRET_EXPERIMENT))
    (tmp_path / "shop_login.py").write_text(MODULE_TEXT)
    env = {
        **os.environ, **PLANTED_VARIABLES, "CHAOS_CONSOLE_HOME": str(home),
        "PYTHONPATH": os.pathsep.join([str(ROOT), str(tmp_path)]),
    }  # fmt: skip
    arguments = ["experiment", "run", str(file), "--sim", "--seed", "3", "--speed", "2"]
    process = subprocess.run(
        [sys.executable, "-m", "console", *arguments],
        cwd=tmp_path,
        env=env,
        capture_output=True,
        text=True,
        check=False,
    )

    assert process.returncode == 0, process.stdout + process.stderr
    assert "inline=[[redacted]] at=[http://shop]" in process.stdout
    assert "short: [redacted]" in process.stdout

    written = {"standard output": process.stdout.encode(), "standard error": process.stderr.encode()}
    written |= {str(path): path.read_bytes() for path in home.rglob("*") if path.is_file()}
    assert any(name.endswith("console.db") for name in written)
    assert {"report.md", "report.json", "behaviour.jsonl"} <= {Path(name).name for name in written}

    leaks = [(name, secret) for name, data in written.items() for secret in LEAKED_FORMS if secret.encode() in data]
    assert not leaks


def test_inline_secret_is_redacted_and_resolved_again() -> None:
    redacted = remove_inline_secrets({**SECRET_EXPERIMENT, "configuration": {"api_key": "abc", "address": "here"}})
    assert redacted["secrets"]["shop"]["inline"] == REDACTED_TEXT
    assert redacted["secrets"]["shop"]["token"] == {"type": "env", "key": "SHOP_TOKEN"}
    assert redacted["configuration"] == {"api_key": REDACTED_TEXT, "address": "here"}

    restored = restore_inline_secrets(redacted, {**SECRET_EXPERIMENT, "configuration": {"api_key": "abc"}})
    assert restored["secrets"] == SECRET_EXPERIMENT["secrets"]
    assert restored["configuration"] == {"api_key": "abc", "address": "here"}

    # The original file no longer has the redacted values.
    with pytest.raises(KeyError):
        restore_inline_secrets(redacted, {**SECRET_EXPERIMENT, "secrets": {}})


def test_activity_that_uses_a_short_secret_is_recognized() -> None:
    secrets = ExperimentSecrets(
        configuration={"dbpass": "y", "port": 1}, secrets={"shop": {"token": "long-enough"}}, declared_configuration={}
    )

    echo = {"type": "process", "path": "echo"}
    assert secrets.values == ["long-enough", "y"]
    assert secrets.has_short_secret({"provider": {**echo, "arguments": ["-u", "${dbpass}"]}})
    assert not secrets.has_short_secret({"provider": {**echo, "arguments": "${port} ${token}"}})
    # A Python activity can read the entire configuration, including `dbpass`.
    assert secrets.has_short_secret({"provider": {"type": "python", "module": "m", "func": "f"}})
    assert not secrets.has_short_secret({"ref": "x"})


def insert_confirmed_run(connection: sqlite3.Connection, experiment: str, *, dry: str) -> None:
    """Store a confirmed run with one target. The other columns are placeholders."""
    connection.execute(
        "INSERT INTO runs VALUES "
        "(?, ?, '', '', '', 1, 'HYPOTHESIS_CONFIRMED', 'COMPLETE', '', '', '', 0.0, 1.0, NULL, NULL, '', ?)",
        (f"{experiment}-run", experiment, json.dumps({"chaos-console": {"dry": dry}})),
    )


async def test_dry_run_does_not_permit_more_targets(tmp_path: Path) -> None:
    """A wider experiment requires a confirmed narrower one. A dry run injected nothing, so it does not count."""
    db = await Database.open(tmp_path / "console.db")
    await db.close()
    with sqlite3.connect(tmp_path / "console.db") as connection:
        insert_confirmed_run(connection, "dry", dry="actions")
        insert_confirmed_run(connection, "real", dry="")

    db = await Database.open(tmp_path / "console.db")
    try:
        assert await runs.is_confirmed(db, "dry", max_targets=1) is False
        assert await runs.is_confirmed(db, "real", max_targets=1) is True
    finally:
        await db.close()
