"""Emulates a subset of the Docker CLI with the Docker SDK, for machines where the CLI is not installed.

A test that uses an unsupported command or option is skipped with an explanation.
"""

import argparse
import json
from collections.abc import Callable
from typing import Any, NoReturn

import docker
import docker.errors
import pytest

API_VERSION = "1.41"
DEADLINE_S = 90
_NO_DOCKER = "no docker command line on this machine, and the SDK does not stand in for it"


class _CommandParser(argparse.ArgumentParser):
    """An argument parser that skips the test instead of exiting on an unsupported argument."""

    def error(self, message: str) -> NoReturn:
        pytest.skip(f"{_NO_DOCKER}: docker {self.prog} ({message})")


def run_docker(docker_host: str, words: tuple[str, ...]) -> tuple[int, str]:
    """Emulate `docker WORDS` and return its exit code and output."""
    name, rest = words[0], list(words[1:])
    if name == "network":
        name, rest = f"{name} {rest[0]}", rest[1:]
    if name not in _COMMANDS:
        pytest.skip(f"{_NO_DOCKER}: docker {' '.join(words)}")
    parser = _CommandParser(prog=name, add_help=False)
    takes, does = _COMMANDS[name]
    takes(parser)
    given = parser.parse_args(rest)
    api = docker.APIClient(base_url=docker_host, version=API_VERSION, timeout=DEADLINE_S)
    try:
        said = does(api, given)
    except docker.errors.APIError as error:
        return 1, str(error.explanation or error)
    finally:
        api.close()
    return said if isinstance(said, tuple) else (0, said)


_Parser = argparse.ArgumentParser


def _add_names(parser: _Parser) -> None:
    parser.add_argument("names", nargs="+")


def _build_command_for_each(
    work: Callable[[Any, str], object],
) -> tuple[Callable[[_Parser], None], Callable[[Any, Any], Any]]:
    """Build a command that applies `work` to each named container and outputs the names."""

    def does(api: Any, given: Any) -> str:
        for name in given.names:
            work(api, name)
        return "\n".join(given.names)

    return _add_names, does


def _inspect(api: Any, given: Any) -> str:
    return json.dumps([api.inspect_container(name) for name in given.names])


def _add_json_option(parser: _Parser) -> None:
    parser.add_argument("--format", required=True, choices=["{{json .}}"])


def _print_info(api: Any, given: Any) -> str:
    del given
    return json.dumps(api.info())


def _add_ps_options(parser: _Parser) -> None:
    parser.add_argument("-a", action="store_true")
    parser.add_argument("-q", action="store_true")
    parser.add_argument("--filter", action="append", default=[])
    parser.add_argument("--format", choices=["{{.Names}}"])


def _list_containers(api: Any, given: Any) -> str:
    filters: dict[str, list[str]] = {}
    for text in given.filter:
        key, _, value = text.partition("=")
        filters.setdefault(key, []).append(value)
    found = api.containers(all=given.a, filters=filters)
    return "\n".join(box["Id"] if given.q else box["Names"][0].lstrip("/") for box in found)


def _add_events_options(parser: _Parser) -> None:
    _add_json_option(parser)
    parser.add_argument("--since", required=True)
    parser.add_argument("--until", required=True)


def _list_events(api: Any, given: Any) -> str:
    return "\n".join(json.dumps(e) for e in api.events(since=given.since, until=given.until, decode=True))


def _add_exec_options(parser: _Parser) -> None:
    parser.add_argument("name")
    parser.add_argument("command", nargs=argparse.REMAINDER)


def _run_in_container(api: Any, given: Any) -> tuple[int, str]:
    made = api.exec_create(given.name, given.command)["Id"]
    output = bytes(api.exec_start(made) or b"").decode("utf-8", "replace")
    return int(api.exec_inspect(made)["ExitCode"] or 0), output


def _add_run_options(parser: _Parser) -> None:
    parser.add_argument("-d", action="store_true", required=True)
    parser.add_argument("--name", required=True)
    parser.add_argument("--label", action="append", default=[])
    parser.add_argument("--network")
    parser.add_argument("--network-alias", action="append")
    parser.add_argument("image")
    parser.add_argument("command", nargs=argparse.REMAINDER)


def _run_container(api: Any, given: Any) -> str:
    networks, how = None, {}
    if given.network:
        networks = api.create_networking_config(
            {given.network: api.create_endpoint_config(aliases=given.network_alias)}
        )
        how = {"host_config": api.create_host_config(network_mode=given.network)}
    labels = dict(text.partition("=")[::2] for text in given.label)
    made = api.create_container(
        given.image, given.command, name=given.name, labels=labels, networking_config=networks, **how
    )
    api.start(made["Id"])
    return str(made["Id"])


def _add_rm_options(parser: _Parser) -> None:
    parser.add_argument("-f", action="store_true")
    _add_names(parser)


def _remove_containers(api: Any, given: Any) -> str:
    for name in given.names:
        api.remove_container(name, force=given.f)
    return "\n".join(given.names)


def _add_stop_options(parser: _Parser) -> None:
    parser.add_argument("-t", type=int, default=10)
    _add_names(parser)


def _stop(api: Any, given: Any) -> str:
    for name in given.names:
        api.stop(name, timeout=given.t)
    return "\n".join(given.names)


def _add_connect_options(parser: _Parser) -> None:
    parser.add_argument("--ip")
    parser.add_argument("--alias", action="append")
    _add_disconnect_options(parser)


def _connect(api: Any, given: Any) -> str:
    api.connect_container_to_network(given.name, given.network, ipv4_address=given.ip, aliases=given.alias)
    return ""


def _add_disconnect_options(parser: _Parser) -> None:
    parser.add_argument("network")
    parser.add_argument("name")


def _disconnect(api: Any, given: Any) -> str:
    api.disconnect_container_from_network(given.name, given.network)
    return ""


_COMMANDS: dict[str, tuple[Callable[[_Parser], None], Callable[[Any, Any], Any]]] = {
    "inspect": (_add_names, _inspect),
    "info": (_add_json_option, _print_info),
    "ps": (_add_ps_options, _list_containers),
    "events": (_add_events_options, _list_events),
    "exec": (_add_exec_options, _run_in_container),
    "run": (_add_run_options, _run_container),
    "rm": (_add_rm_options, _remove_containers),
    "stop": (_add_stop_options, _stop),
    "kill": _build_command_for_each(lambda api, name: api.kill(name)),
    "start": _build_command_for_each(lambda api, name: api.start(name)),
    "restart": _build_command_for_each(lambda api, name: api.restart(name)),
    "pause": _build_command_for_each(lambda api, name: api.pause(name)),
    "unpause": _build_command_for_each(lambda api, name: api.unpause(name)),
    "network connect": (_add_connect_options, _connect),
    "network disconnect": (_add_disconnect_options, _disconnect),
}
