"""Parses server command lines to find the program that runs and the addresses that it advertises.

TiKV and PD accept `--flag value` and `--flag=value`. go-ycsb uses `-p tikv.pd=...`.
"""

import re
import shlex
from collections.abc import Iterable, Mapping, Sequence

from console.model.component import ROLE_BY_FAMILY, Role

from .address import STORE_PORT, join_address, split_address


def _map_programs_to_roles() -> dict[str, Role]:
    role_by_program = {}
    for role in Role:
        for program in role.traits.programs:
            role_by_program[program] = role
    return role_by_program


_ROLE_BY_PROGRAM = _map_programs_to_roles()
_ROLE_BY_IMAGE = {**ROLE_BY_FAMILY, **dict.fromkeys(Role.LOAD.traits.programs, Role.LOAD)}
_IMAGE_PATTERN = re.compile(rf"(?:^|/)({'|'.join(_ROLE_BY_IMAGE)})(?:[:@]|$)")
_ADVERTISING_FLAGS = ("--advertise-addr", "--advertise-client-urls", "--advertise-status-addr")
_BINDING_FLAGS = ("--addr", "-A", "--client-urls", "--status-addr")
_ANY_HOST = ("0.0.0.0", "::", "")  # noqa: S104 - the host of a process that listens on all interfaces
_VARIABLE_PATTERN = re.compile(r"\$\{?([A-Za-z_][A-Za-z0-9_]*)\}?")
_TOOL_COMMANDS = ("cli", "redo", "dttool", "version")  # subcommands of `cdc` and `tiflash` that are not servers
_WORKER_PROGRAM = "tikv-worker"  # runs from the TiKV image, but is not a store
MAX_WORDS = 400
MAX_VARIABLE_LENGTH = 500  # caps each substitution, since a script may repeat a variable thousands of times


def split_command(command: Iterable[object], environment: Mapping[str, str] | None = None) -> list[str]:
    """Split an entrypoint and its arguments into words.

    Inline shell scripts are split too, and variables are expanded from `environment`.
    """
    split_words: list[str] = []
    for part in command:
        text = str(part)[:20_000]
        if environment:
            text = _VARIABLE_PATTERN.sub(lambda m: environment.get(m[1], m[0])[:MAX_VARIABLE_LENGTH], text)
        if " " not in text:
            split_words.append(text)
            continue
        try:
            split_words += shlex.split(text, comments=False)
        except ValueError:  # unbalanced quotes, so split on whitespace
            split_words += text.split()
    return split_words[:MAX_WORDS]


def find_program_role(image: str, command: Sequence[str]) -> Role:
    """Infer the role from the program in the command, falling back to the image name."""
    for number, word in enumerate(command):
        role = _ROLE_BY_PROGRAM.get(word.rsplit("/", 1)[-1])
        following_words = command[number + 1 : number + 3]
        if role in (Role.TICDC, Role.TIFLASH) and "server" not in following_words:
            if following_words and following_words[0] in _TOOL_COMMANDS:
                return Role.OTHER
            if number == 0:
                return role
        elif role is not None:
            return Role.OTHER if _is_microservice(following_words) else role
    if any(word.rsplit("/", 1)[-1] == _WORKER_PROGRAM for word in command):
        return Role.OTHER
    match = _IMAGE_PATTERN.search(image)
    return _ROLE_BY_IMAGE[match[1]] if match else Role.OTHER


def _is_microservice(words: Sequence[str]) -> bool:
    """Return whether `pd-server` arguments start a microservice, such as `services tso`, but not `services api`."""
    return len(words) == 2 and words[0] == "services" and words[1] != "api"


def read_flags(command: Sequence[str]) -> dict[str, str]:
    """Parse `--flag value` and `--flag=value` into a mapping. If a flag is repeated, the last value wins."""
    values: dict[str, str] = {}
    for number, word in enumerate(command):
        if not word.startswith("-"):
            continue
        name, equals, value = word.partition("=")
        if not equals:
            value = command[number + 1] if number + 1 < len(command) else ""
            if value.startswith("-"):
                continue
        values[name] = value
    return values


def list_advertised_addresses(command: Sequence[str]) -> tuple[str, ...]:
    """Return `host:port` for all advertised addresses, and for bind addresses with a specific host."""
    flags = read_flags(command)
    addresses: list[str] = []
    for flag in (*_ADVERTISING_FLAGS, *_BINDING_FLAGS):
        for value in flags.get(flag, "").split(","):
            host, port = split_address(value)
            if value and host not in _ANY_HOST and "$" not in value:
                addresses.append(
                    join_address(host, STORE_PORT if port is None and flag == "--advertise-addr" else port)
                )
    sql_host = flags.get("--advertise-address", "")  # TiDB takes the port from another flag
    if sql_host not in _ANY_HOST and "$" not in sql_host:
        addresses.append(join_address(sql_host, find_bound_port(command, "-P") or Role.TIDB.traits.client_port))
    return tuple(dict.fromkeys(addresses))


def find_bound_port(command: Sequence[str], flag: str) -> int | None:
    """Return the port that a flag binds to, or None if the command line does not set one."""
    flags = read_flags(command)
    value = flags.get(flag) or flags.get(flag[1:] if flag.startswith("--") else f"-{flag}", "")  # one or two dashes
    if flag and value:
        return split_address(f":{value}" if value.isdecimal() else value)[1]
    return None


def read_pd_name(command: Sequence[str]) -> str:
    """Return a PD member's `--name`, or an empty string if it is not set."""
    return read_flags(command).get("--name", "")


def read_ycsb_properties(command: Sequence[str]) -> dict[str, str]:
    """Parse go-ycsb's `-p name=value` properties into a mapping."""
    values: dict[str, str] = {}
    for before, word in zip(["", *command], command, strict=False):
        text = word if before in ("-p", "--prop", "-p=") else word.removeprefix("-p=").removeprefix("--prop=")
        if before not in ("-p", "--prop") and text == word and not word.startswith("tikv."):
            continue
        name, equals, value = text.partition("=")
        if equals:
            values[name] = value
    return values
