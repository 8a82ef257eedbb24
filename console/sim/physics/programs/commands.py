"""Simulates the standard programs that containers and `exec` can run, such as `sh`, `df` and the go-ycsb shell.

`tikv-server` only models PD rejecting a second store on an address that is already in use.
"""

import shlex
from collections.abc import Sequence

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.machine import Machine, Program, run_program

from .program import NoSuchProgramError, Result

TABLE_NAME = "usertable"
REQUEST_TIMEOUT_S = 5.0  # a request to a region without a leader fails after its backoff


def run_ycsb_shell(machine: Machine, container: SimContainer, lines: Sequence[str]) -> Result:
    """Run go-ycsb shell commands (`insert KEY FIELD=VALUE`, `read KEY`, `delete KEY`) and return their output."""
    out = ""
    duration_s = 0.05
    for line in lines:
        words = line.split()
        if not words:
            continue
        command = words[0]
        key = words[1] if len(words) > 1 else ""
        if command not in ("insert", "update", "read", "delete") or not key:
            out += f'Error: unknown command "{command}" for "shell"\n'
            continue
        name = command.capitalize()
        if not _is_key_served(machine, container, key):
            out += f"{name} {key} failed context deadline exceeded\n"
            duration_s += REQUEST_TIMEOUT_S
            continue
        out += _run_ycsb_command(machine, name, key, words[2:])
        duration_s += 0.002
    return Result(out=out, duration_s=duration_s)


def _run_ycsb_command(machine: Machine, name: str, key: str, fields: Sequence[str]) -> str:
    if name in ("Insert", "Update"):
        record = {}
        for assignment in fields:
            field, _, value = assignment.partition("=")
            record[field] = value
        machine.records[key] = record
        return f"{name} {key} ok\n"
    if name == "Delete":
        machine.records.pop(key, None)
        return f"Delete {key} ok\n"
    if key not in machine.records:
        return f"Read empty for {key}\n"
    return f"Read {key} ok\n" + "".join(f"{field}={value}\n" for field, value in machine.records[key].items())


def _is_key_served(machine: Machine, container: SimContainer, key: str) -> bool:
    """Return whether the client is running and the key's region has a leader that can commit."""
    raw_key = f"{TABLE_NAME}:{key}".encode()
    for region in machine.raft.regions.values():
        if region.holds(raw_key):
            node = machine.raft.stores.get(region.leader)
            is_reached = node is not None and node.serving and container.status == "running"
            return is_reached and region.healthy
    return False


PD_CONTACT_S = 0.9  # time to create directories, find PD and get a store ID


def run_second_store(machine: Machine, container: SimContainer, argv: Sequence[str]) -> Result:
    """Run `tikv-server --advertise-addr=HOST:PORT ...`."""
    del container
    address = _find_option(argv, "--advertise-addr=")
    for node in machine.raft.stores.values():
        if node.address == address:
            message = f'duplicated store address: address:\\"{address}\\", already registered by id:{node.id}'
            log_line = f'[FATAL] [server.rs:1080] ["failed to start node: Grpc(\\"{message}\\")"]\n'
            return Result(1, err=log_line, duration_s=PD_CONTACT_S)
    return Result(duration_s=None)


def _find_option(argv: Sequence[str], prefix: str) -> str:
    """Return the rest of the first argument that starts with `prefix`, or an empty string."""
    for arg in argv:
        if arg.startswith(prefix):
            return arg.removeprefix(prefix)
    return ""


SHELL_OVERHEAD_S = 0.01
BYTES_BY_UNIT = {"": 1, "K": 1 << 10, "M": 1 << 20, "G": 1 << 30, "T": 1 << 40}


def _run_echo(_machine: Machine, _container: SimContainer, argv: Sequence[str]) -> Result:
    return Result(out=" ".join(argv[1:]) + "\n")


def _run_true(_machine: Machine, _container: SimContainer, _argv: Sequence[str]) -> Result:
    return Result()


def _run_false(_machine: Machine, _container: SimContainer, _argv: Sequence[str]) -> Result:
    return Result(code=1)


def _run_sleep(_machine: Machine, _container: SimContainer, argv: Sequence[str]) -> Result:
    if argv[1:] == ["infinity"]:
        return Result(duration_s=None)
    try:
        return Result(duration_s=float(argv[1].rstrip("s")))
    except IndexError, ValueError:
        return Result(code=1, err="sleep: invalid number\n")


def _run_forever(_machine: Machine, _container: SimContainer, _argv: Sequence[str]) -> Result:
    return Result(duration_s=None)


def _run_shell(machine: Machine, container: SimContainer, argv: Sequence[str]) -> Result:
    """Run `sh -c`. Supports only known programs joined by `;` or `&&`, and a pipe into the go-ycsb shell."""
    if len(argv) < 3 or argv[1] != "-c":
        return Result(duration_s=None)

    out = ""
    err = ""
    code = 0
    duration_s = 0.0
    for statement in argv[2].replace("\n", ";").split(";"):
        for command in statement.split("&&"):
            ycsb_input = _parse_ycsb_pipe(command)
            if ycsb_input is not None:
                result = run_ycsb_shell(machine, container, ycsb_input)
                out += result.out
                duration_s += result.duration_s or 0
                continue

            words = shlex.split(command)
            if not words or _is_assignment(words):  # no simulated program reads its environment
                continue
            if words[0] == "exit":
                exit_code = int(words[1]) if len(words) > 1 else code
                return Result(exit_code, out, err, duration_s + SHELL_OVERHEAD_S)

            result = _run_shell_command(machine, container, words)
            out += result.out
            err += result.err
            code = result.code
            if result.duration_s is None:  # the program never exits
                return Result(code, out, err, None)
            duration_s += result.duration_s
            if code:
                break  # skip the rest of the `&&` chain
    return Result(code, out, err, duration_s + SHELL_OVERHEAD_S)


def _parse_ycsb_pipe(command: str) -> list[str] | None:
    """Return the lines in `printf 'LINES' | go-ycsb shell ...`, or None for any other command."""
    producer, _, consumer = command.rpartition("|")
    consumer_words = shlex.split(consumer)
    is_ycsb_shell = len(consumer_words) > 1 and consumer_words[0].endswith("go-ycsb") and consumer_words[1] == "shell"
    if not producer or not is_ycsb_shell:
        return None
    producer_words = shlex.split(producer)
    if not producer_words:
        return []
    return producer_words[-1].replace("\\n", "\n").splitlines()


def _is_assignment(words: Sequence[str]) -> bool:
    name, equals, _ = words[0].partition("=")
    return len(words) == 1 and bool(equals) and name.isidentifier()


def _run_shell_command(machine: Machine, container: SimContainer, words: Sequence[str]) -> Result:
    if words[0] == "exec":
        words = words[1:]
    try:
        return run_program(machine, container, words)
    except NoSuchProgramError as missing:
        return Result(127, err=f"sh: {missing}: not found\n")


def _parse_size(text: str) -> int:
    """Parse a size such as `512` or `1.5G` into bytes."""
    unit = text[-1:].upper() if text[-1:].isalpha() else ""
    number = text[: len(text) - len(unit)]
    return int(float(number or 0) * BYTES_BY_UNIT[unit])


def _run_fallocate(machine: Machine, container: SimContainer, argv: Sequence[str]) -> Result:
    """Run `fallocate -l SIZE FILE`, which consumes space on the store's disk."""
    try:
        size = _parse_size(argv[argv.index("-l") + 1])
        path = argv[-1]
    except ValueError, IndexError, KeyError:
        return Result(code=1, err="fallocate: invalid length value specified\n")
    node = machine.find_store(container)
    if node is not None and size > node.disk.available:
        return Result(code=1, err="fallocate: fallocate failed: No space left on device\n")
    machine.write_file(container, path, size)
    return Result(duration_s=0.05)


def _run_rm(machine: Machine, container: SimContainer, argv: Sequence[str]) -> Result:
    """Run `rm [-f] FILE...`, which frees the space that fallocate used."""
    paths = [arg for arg in argv[1:] if not arg.startswith("-")]
    is_forced = any("f" in arg for arg in argv[1:] if arg.startswith("-"))
    missing = []
    for path in paths:
        if not machine.remove_file(container, path):
            missing.append(path)
    if missing and not is_forced:
        return Result(code=1, err=f"rm: cannot remove '{missing[0]}': No such file or directory\n")
    return Result()


def _run_ls(machine: Machine, container: SimContainer, argv: Sequence[str]) -> Result:
    """Run `ls [-A] DIRECTORY`. Lists only files created by other commands, not the store's data files."""
    folders = [arg for arg in argv[1:] if not arg.startswith("-")] or ["/"]
    return Result(out="".join(f"{name}\n" for name in machine.list_files(container, folders[-1])))


def _run_df(machine: Machine, container: SimContainer, argv: Sequence[str]) -> Result:
    """Run `df [-B1]`, which reports the store's data volume in KiB or bytes."""
    node = machine.find_store(container)
    if node:
        total = node.disk.capacity
        free = node.disk.available
    else:
        total = machine.kernel.spec.store_disk
        free = total // 2
    used = total - free
    percent = round(100 * used / total)

    unit = 1 if "-B1" in argv else 1024
    unit_name = "1B" if unit == 1 else "1K"
    header = f"Filesystem     {unit_name}-blocks Used Available Use% Mounted on"
    return Result(out=f"{header}\n/dev/vdb {total // unit} {used // unit} {free // unit} {percent}% /data\n")


def build_standard_programs() -> dict[str, Program]:
    """Return the programs available in every image, by name."""
    return {
        "echo": _run_echo,
        "true": _run_true,
        "false": _run_false,
        "sleep": _run_sleep,
        "tail": _run_forever,
        "go-ycsb": _run_forever,
        "tikv-server": run_second_store,
        "cat": _run_true,
        **dict.fromkeys(("ip", "iptables-save", "tc"), _run_true),  # containers have no network settings of their own
        "sh": _run_shell,
        "bash": _run_shell,
        "fallocate": _run_fallocate,
        "rm": _run_rm,
        "df": _run_df,
        "ls": _run_ls,
    }
