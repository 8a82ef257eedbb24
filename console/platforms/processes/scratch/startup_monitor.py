"""Starts a scratch lab server under a temporary parent shell, which records its exit code.

The server must outlive the console, so the console cannot wait for it. Once the lab is ready, the parent is killed, so
that it is not mistaken for a supervisor.
"""

import contextlib
import shlex
from collections.abc import Iterable

import psutil

from console.faults.scratch.record import ScratchRecord
from console.faults.scratch.start_failure import SIGKILL_EXIT_CODE, ServerExit
from console.platforms.processes.log_files import read_local_tail
from console.platforms.processes.users import User
from console.util.finite_number import parse_int

MEMORY_REMEDY = "free memory, use fewer stores, or run `strip --strip-debug` on a copy of tikv-server"
MONITOR_NAME = "chaos-console-startup"
MAX_STATUS_BYTES = 100
# The command is passed in a variable, so that process discovery does not match the monitor.
_MONITOR = """eval "set -- $SERVER_COMMAND"; unset SERVER_COMMAND
count_kills() { grep -s '^oom_kill ' /proc/vmstat; }; before=$(count_kills)
"$@" 3>&- 4>&- & exec 4>&-; wait $! 2>/dev/null; code=$?
[ "$(count_kills)" = "$before" ] || code="$code oom"; echo "$code" >&3"""
# Arguments: data directory, path of the server's files without a suffix, config, quoted command, config file.
# It removes symlinks instead of writing through them, and returns when the monitor has forked and closed descriptor 4.
START_SCRIPT = f"""set -e; mkdir -p "${{1%/*}}"; mkdir "$1"; cd "$1"
for file in "$5" "$2.log" "$2.out"; do [ ! -L "$file" ] || rm "$file"; done
rm -f "$2.exit"; printf %s "$3" >"$5"
: "$(SERVER_COMMAND=$4 exec /bin/sh -c {shlex.quote(_MONITOR)} {MONITOR_NAME} 4>&1 3>"$2.exit" >>"$2.out" 2>&1 &)"
"""


def list_exits(record: ScratchRecord, owner: User) -> list[ServerExit]:
    """Return the recorded exits. This call blocks.

    A SIGKILL counts as an OOM kill if the kernel's OOM counter increased while the server was running.
    """
    exits = []
    for server in record.spec.process_names:
        status = read_local_tail(owner, f"{record.folder / server}.exit", 0, MAX_STATUS_BYTES)
        if status is not None and (words := status.text.split()):
            code = parse_int(words[0])
            is_oom = code == SIGKILL_EXIT_CODE and "oom" in words
            exits.append(ServerExit(server, code, is_oom=is_oom, memory_remedy=MEMORY_REMEDY))
    return exits


def detach(servers: Iterable[psutil.Process]) -> None:
    """Kill the temporary parent shell of each server, leaving the servers running."""
    for server in servers:
        with contextlib.suppress(psutil.Error):
            parent = server.parent()
            if parent is not None and parent.cmdline()[-1:] == [MONITOR_NAME]:
                parent.kill()
