"""Test that no command drops a value or takes `~` literally. New options are covered automatically."""

import os
import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import click
import pytest

from console.cli.main import cli, run
from console.cli.options.option_types import FREE_TEXT
from console.model.exit_codes import ExitCode
from console.platforms.docker.engine.endpoint import find_endpoint
from console.settings import get_config_path, get_state_dir, load_settings
from console.util.own_process import build_own_environment
from tests.cli.command_tree import walk_commands

# The options that select nothing. Every other text or path must be unambiguous and not empty.
FREE_OPTIONS = {
    *("--action", "--approve", "--evidence", "--mode", "--participants", "--since", "--size", "--topic", "--without"),
    *("--change", "-X", "-d"),
}
PATH_WORDS = re.compile(r"FILE|DIR|PATH|\.cast")
# These may also be a library name or a question, so they are expanded when they are looked up.
NAME_OR_PATH = {"experiment validate", "experiment campaign run", "experiment campaign validate", "demo", "ask"}


def resolve(words: list[str]) -> None:
    """Apply the rules without running the command."""
    cli.resolve_command(click.Context(cli), words)


def list_naming_options() -> Iterator[tuple[list[str], click.Option]]:
    for words, command in walk_commands():
        for param in command.params:
            is_text = param.type.name in ("text", "path", "file", "directory")
            if isinstance(param, click.Option) and is_text and not param.is_flag and param.type is not FREE_TEXT:
                yield words, param


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("HOME", str(tmp_path))
    return tmp_path


def test_only_known_options_are_exempt() -> None:
    exempt = {param.opts[0] for _, command in walk_commands() for param in command.params if param.type is FREE_TEXT}
    assert exempt == FREE_OPTIONS


@pytest.mark.thorough
def test_every_option_refuses_empty_and_conflicting_values() -> None:
    for words, option in list_naming_options():
        first, last = option.opts[0], option.opts[-1]
        resolve([*words, first, "one", last, "one"])
        with pytest.raises(click.UsageError, match="must not be empty"):
            resolve([*words, first, ""])
        if option.multiple:
            resolve([*words, first, "one", last, "two"])
        else:
            with pytest.raises(click.UsageError, match="different values"):
                resolve([*words, first, "one", last, "two"])


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("cluster test --sim --dry-run --during 'true hunter22' --during false", "--during was given different values"),
        ("cluster test --sim --dry-run --location=", "--location must not be empty"),
        ("--project a status --project b --sim", "--project was given different values"),
        ("status --sim --kube ' '", "--kube must not be empty"),
        ("status --live --sim", "--sim cannot be combined with --live"),
        ("drill reset ''", "NAME must not be empty"),
        ("demo store-kill --scenario store-pause --sim", "conflicts with store-kill"),
    ],
)
def test_refusal_is_one_line_without_the_values(line: str, message: str, capsys) -> None:
    assert run(shlex.split(line)) == ExitCode.USAGE
    (error,) = capsys.readouterr().err.splitlines()
    assert message in error
    assert "hunter22" not in error


@pytest.mark.parametrize(
    "line",
    [
        "cluster test --sim --sim --yes --yes --rto 10s --rto 20s --seed 1 --seed 2",
        "status --kube --kube",
        "inject --kube partition tikv1",
        "app test --url http://app -d '' -- ./app --project a --project b ''",
    ],
)
def test_harmless_command_line_is_accepted(line: str) -> None:
    resolve(shlex.split(line))


def test_every_path_parameter_expands_the_home_directory(home: Path) -> None:
    (home / "x").touch()
    for words, command in walk_commands():
        for param in command.params:
            is_named_as_path = PATH_WORDS.search(param.metavar or (param.name or "").upper())
            is_exempt = " ".join(words) in NAME_OR_PATH or param.name == "profile"
            if isinstance(param.type, click.Path) or (is_named_as_path and not is_exempt):
                assert str(param.type.convert("~/x", param, None)) == str(home / "x"), (words, param.name)


@pytest.mark.parametrize("line", ["experiment validate", "experiment campaign validate", "demo --sim"])
def test_name_or_path_expands_the_home_directory(home: Path, line: str, capsys) -> None:
    (home / "x.toml").write_text("[")
    run([*line.split(), "~/x.toml"])
    output = capsys.readouterr()
    assert str(home / "x.toml") in output.out + output.err


def test_variables_expand_the_home_directory(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    names = ["CHAOS_CONSOLE_CONFIG", "CHAOS_CONSOLE_HOME", "DOCKER_CERT_PATH", "DOCKER_CONFIG", "TIUP_HOME"]
    for name in [*names, "XDG_STATE_HOME"]:
        monkeypatch.setenv(name, f"~/{name}")
    monkeypatch.setenv("KUBECONFIG", "~/a:~/b")
    monkeypatch.setenv("DOCKER_HOST", "unix://~/docker.sock")
    assert get_state_dir() == home / "CHAOS_CONSOLE_HOME"
    assert find_endpoint("unix://~/docker.sock").url == f"unix://{home}/docker.sock"

    run(["--version"])
    for name in [*names, "XDG_STATE_HOME"]:
        assert os.environ[name] == str(home / name)
    assert os.environ["DOCKER_HOST"] == f"unix://{home}/docker.sock"
    assert os.environ["KUBECONFIG"] == f"{home}/a:{home}/b"


def test_watchdog_finds_a_relative_config_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("CHAOS_CONSOLE_CONFIG", "lab.toml")
    assert build_own_environment()["CHAOS_CONSOLE_CONFIG"] == str(tmp_path / "lab.toml")


def test_settings_expand_the_home_directory(home: Path) -> None:
    get_config_path().write_text(
        'tls = {ca = "~/x", cert = "~/x", key = "~/x"}\n'
        'advisor = {recorded = "~/x"}\n'
        'app = {url = "http://127.0.0.1:1", command = ["~/x"]}\n'
    )
    settings = load_settings()
    paths = {settings.tls.ca, settings.tls.cert, settings.tls.key, settings.advisor.recorded, *settings.app.command}
    assert paths == {str(home / "x")}
