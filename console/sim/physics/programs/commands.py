"""Simulates the standard programs that containers and `exec` can run, such as `sh`, `df` and the go-ycsb shell.

`tikv-server` only models PD rejecting a second store on an address that is already in use.
"""

from __future__ import annotations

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
    for words in (line.split() for line in lines if line.strip()):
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
        out += _run_command(machine, name, key, words[2:])
        duration_s += 0.002
    return Result(out=out, duration_s=duration_s)


def _run_command(machine: Machine, name: str, key: str, fields: Sequence[str]) -> str:
    if name in ("Insert", "Update"):
        machine.records[key] = dict(f.partition("=")[::2] for f in fields)
        return f"{name} {key} ok\n"
    if name == "Delete":
        machine.records.pop(key, None)
        return f"Delete {key} ok\n"
    if key not in machine.records:
        return f"Read empty for {key}\n"
    return f"Read {key} ok\n" + "".join(f"{f}={v}\n" for f, v in machine.records[key].items())


def _is_key_served(machine: Machine, container: SimContainer, key: str) -> bool:
    """Return whether the client is running and the key's region has a leader that can commit."""
    full = f"{TABLE_NAME}:{key}".encode()
    for region in machine.raft.regions.values():
        if region.start <= full and (not region.end or full < region.end):
            node = machine.raft.stores.get(region.leader)
            is_reached = node is not None and node.serving and container.status == "running"
            return is_reached and region.healthy
    return False


PD_CONTACT_S = 0.9  # time to create directories, find PD and get a store ID


def run_second_store(machine: Machine, container: SimContainer, argv: Sequence[str]) -> Result:
    """Run `tikv-server --advertise-addr=HOST:PORT ...`."""
    del container
    address = next((a.partition("=")[2] for a in argv if a.startswith("--advertise-addr=")), "")
    first = next((node for node in machine.raft.stores.values() if node.address == address), None)
    if first is None:
        return Result(duration_s=None)
    message = f'duplicated store address: address:\\"{address}\\", already registered by id:{first.id}'
    return Result(
        1, err=f'[FATAL] [server.rs:1080] ["failed to start node: Grpc(\\"{message}\\")"]\n', duration_s=PD_CONTACT_S
    )


BYTES_BY_UNIT = {"": 1, "K": 1 << 10, "M": 1 << 20, "G": 1 << 30, "T": 1 << 40}


def _run_echo(_machine: Machine, _container: SimContainer, argv: Sequence[str]) -> Result:
    return Result(out=" ".join(argv[1:]) + "\n")


def _run_true(_machine: Machine, _container: SimContainer, _argv: Sequence[str]) -> Result:
    return Result()


def _run_false(_machine: Machine, _container: SimContainer, _argv: Sequence[str]) -> Result:
    return Result(code=1)


def _run_sleep(_machine: Machine, _container: SimContainer, argv: Sequence[str]) -> Result:
    try:
        return Result(duration_s=None if argv[1:] == ["infinity"] else float(argv[1].rstrip("s")))
    except (IndexError, ValueError):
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
    for part in argv[2].replace("\n", ";").split(";"):
        for step in part.split("&&"):
            fed, _, reader = step.rpartition("|")
            words = shlex.split(reader)
            if fed and words[1:2] == ["shell"] and words[0].endswith("go-ycsb"):
                result = _run_piped_ycsb_shell(machine, container, shlex.split(fed))
                out = out + result.out
                duration_s = duration_s + (result.duration_s or 0)
                continue
            words = shlex.split(step)
            if not words:
                continue
            if words[0].partition("=")[0].isidentifier() and "=" in words[0] and len(words) == 1:
                continue  # ignore assignments, because no simulated program reads its environment
            if words[0] == "exit":
                return Result(int(words[1]) if words[1:] else code, out, err, duration_s + 0.01)
            if words[0] == "exec":
                words = words[1:]
            try:
                result = run_program(machine, container, words)
            except NoSuchProgramError as missing:
                result = Result(127, err=f"sh: {missing}: not found\n")
            out = out + result.out
            err = err + result.err
            code = result.code
            if result.duration_s is None:
                return Result(code, out, err, None)
            duration_s += result.duration_s
            if code:
                break
    return Result(code, out, err, duration_s + 0.01)


def _run_piped_ycsb_shell(machine: Machine, container: SimContainer, words: Sequence[str]) -> Result:
    """Run `printf 'LINES' | go-ycsb shell ...`."""
    return run_ycsb_shell(machine, container, words[-1].replace("\\n", "\n").splitlines() if words else ())


def _parse_size(text: str) -> int:
    unit = text[-1:].upper() if text[-1:].isalpha() else ""
    return int(float(text[: len(text) - len(unit)] or 0) * BYTES_BY_UNIT[unit])


def _run_fallocate(machine: Machine, container: SimContainer, argv: Sequence[str]) -> Result:
    """Run `fallocate -l SIZE FILE`, which consumes space on the store's disk."""
    try:
        size = _parse_size(argv[argv.index("-l") + 1])
        path = argv[-1]
    except (ValueError, IndexError, KeyError):
        return Result(code=1, err="fallocate: invalid length value specified\n")
    node = machine.find_store(container)
    if node is not None and size > node.disk.available:
        return Result(code=1, err="fallocate: fallocate failed: No space left on device\n")
    machine.write_file(container, path, size)
    return Result(duration_s=0.05)


def _run_rm(machine: Machine, container: SimContainer, argv: Sequence[str]) -> Result:
    """Run `rm [-f] FILE...`, which frees the space that fallocate used."""
    paths = [a for a in argv[1:] if not a.startswith("-")]
    missing = [p for p in paths if not machine.remove_file(container, p)]
    if missing and not any("f" in a for a in argv[1:] if a.startswith("-")):
        return Result(code=1, err=f"rm: cannot remove '{missing[0]}': No such file or directory\n")
    return Result()


def _run_ls(machine: Machine, container: SimContainer, argv: Sequence[str]) -> Result:
    """Run `ls [-A] DIRECTORY`. Lists only files created by other commands, not the store's data files."""
    folders = [a for a in argv[1:] if not a.startswith("-")] or ["/"]
    return Result(out="".join(f"{name}\n" for name in machine.list_files(container, folders[-1])))


def _run_df(machine: Machine, container: SimContainer, argv: Sequence[str]) -> Result:
    """Run `df [-B1]`, which reports the store's data volume in KiB or bytes."""
    node = machine.find_store(container)
    unit = 1 if "-B1" in argv else 1024
    disk = node.disk if node else None
    total = disk.capacity if disk else machine.kernel.spec.store_disk
    free = disk.available if disk else total // 2
    used_bytes = total - free
    head = (
        "Filesystem     1B-blocks Used Available Use% Mounted on"
        if unit == 1
        else ("Filesystem     1K-blocks Used Available Use% Mounted on")
    )
    percent = round(100 * used_bytes / total)
    return Result(out=f"{head}\n/dev/vdb {total // unit} {used_bytes // unit} {free // unit} {percent}% /data\n")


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
        "sh": _run_shell,
        "bash": _run_shell,
        "fallocate": _run_fallocate,
        "rm": _run_rm,
        "df": _run_df,
        "ls": _run_ls,
    }
