"""Scripts for `sh` on a host, here or over ssh, and the timer by which a host ends a fault without the console."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import os
import shutil
import subprocess
import tempfile
from pathlib import Path
from shlex import quote

from console.boundary import caps
from console.model.platform import PlatformError
from console.model.text import clean_line

DEADLINE_S = 10.0
MAX_SESSIONS = 6  # at once; sshd allows ten on a connection
SSH_FAILED = 255
_AS_ROOT = 'if [ "$(id -u)" = 0 ]; then exec sh -s; else exec sudo -n sh -s; fi'
# `find_group PID CONTROLLER` sets $group, the folder of a process's control group, and $root, that of its hierarchy.
# The controller "" stands for version 2. It starts no process, because it is called every second.
_SCRIPT_START = """set -e; PATH=$PATH:/usr/sbin:/sbin; export LC_ALL=C
unified=/sys/fs/cgroup; [ -e $unified/cgroup.controllers ] || unified=$unified/unified
find_group() {
  root= group=
  [ -r "/proc/$1/cgroup" ] || return 0
  while IFS=: read -r _ names path; do
    case ",$names," in
      ,,) root=$unified; group=$root${path%/};;
      *",$2,"*) root=/sys/fs/cgroup/$2; group=$root${path%/}; return;;
    esac
  done < "/proc/$1/cgroup"
}
"""
_REMOVE_AT_END = 'exec 3<&0; (read -r _ <&3; rm -f "$1/socket"; rmdir "$1") &'
# A scope of systemd outlives the login, which may take all its processes along.
_ARM_TIMER = """mkdir -m 700 {folder}
scope=; if [ "$(id -u)" = 0 ] && [ -d /run/systemd/system ]; then scope='systemd-run --quiet --scope'; fi
printf %s {script} | setsid $scope sh >{folder}/said 2>&1 &
for _ in $(seq 100); do grep -qs '^{word}$' {folder}/said && exit; sleep 0.05; done
echo "the timer did not start: $(tail -n 1 {folder}/said)" >&2; exit 1"""
_RUN_TIMER = """set +e; {helper}
echo armed; read -r now _ </proc/uptime; until=$((${{now%.*}} + {seconds}))
while [ -O {folder} ] && read -r now _ </proc/uptime && [ "${{now%.*}}" -lt $until ]; do sleep 1; done
[ -z "$!" ] || kill "$!"
if [ -O {folder} ]; then {undo}
rm -rf {folder}; fi"""


class Shell:
    """The shell of this machine. `host`: its name in messages and in the journal."""

    def __init__(self, host: str = "") -> None:
        self.host = host

    async def run(self, script: str, *, as_root: bool = False, deadline_s: float = DEADLINE_S) -> str:
        """Return the output of a script, which ends at its first error. Raises PlatformError."""
        try:
            async with asyncio.timeout(deadline_s):
                code, output, errors = await self._execute(_AS_ROOT if as_root else "exec sh -s", _wrap(script))
        except TimeoutError:
            raise PlatformError(f"{self.title} does not answer within {deadline_s:g} s", away=True) from None
        except OSError as error:
            raise PlatformError(f"{self.title}: {error}") from error
        if code:
            raise self._build_error(code, errors)
        return output

    @property
    def title(self) -> str:
        """The host in a sentence."""
        return self.host or "this machine"

    async def arm_timer(self, injection: str, seconds: int, undo: str, *, as_root: bool, helper: str = "") -> None:
        """Let the host run `undo` in so many seconds. `helper`: a command that runs until then, and says `ready`."""
        folder = self._name_timer(injection)
        script = _RUN_TIMER.format(helper=helper and f"{helper} &", seconds=seconds, folder=folder, undo=undo)
        armed = _ARM_TIMER.format(folder=folder, script=quote(_wrap(script)), word="ready" if helper else "armed")
        await self.run(armed, as_root=as_root)

    async def cancel_timer(self, injection: str, *, as_root: bool, undo: str = "") -> None:
        """Run `undo`, and then let the timer end without an action."""
        await self.run(f"{undo}\nrm -rf {self._name_timer(injection)}", as_root=as_root)

    async def close(self) -> None:
        """End the connection, if there is one."""

    def _name_timer(self, injection: str) -> str:
        """Return the folder whose presence keeps a timer alive. Hosts may share a file system."""
        return quote(f"/tmp/chaos-console-{injection}-{hashlib.sha256(self.host.encode()).hexdigest()[:8]}")  # noqa: S108

    def _build_error(self, code: int, errors: str) -> PlatformError:
        lines = [line for line in errors.splitlines() if line.strip(" ^~\t")] or [f"exit code {code}"]
        return PlatformError(clean_line(f"{self.title}: {next((x for x in lines if 'rror' in x), lines[-1])}", 300))

    async def _execute(self, command: str, script: str) -> tuple[int, str, str]:
        return await _communicate(["sh", "-c", command], script)


class SshShell(Shell):
    """The shell of another host, over one connection of the system's ssh. The host's key must be known."""

    def __init__(self, host: str, port: int, user: str, key: Path | None) -> None:
        super().__init__(host)
        self._options = ["-p", str(port), "-l", user, *(("-i", str(key)) if key else ())]
        self._folder = ""  # of the connection's socket
        self._lifeline = -1  # the folder lasts until this descriptor is closed
        self._connecting, self._sessions = asyncio.Lock(), asyncio.Semaphore(MAX_SESSIONS)
        self._remedy = f"connect once by hand, and compare its fingerprint: ssh -p {port} {user}@{host}"

    def _build_command(self, *words: str) -> list[str]:
        settings = (
            *("BatchMode=yes", "StrictHostKeyChecking=yes", "ForwardAgent=no", "ClearAllForwardings=yes"),
            *("ConnectTimeout=4", "ServerAliveInterval=2", "ServerAliveCountMax=2", "LogLevel=ERROR"),
            *("ControlMaster=auto", "ControlPersist=20", f"ControlPath={self._folder}/socket"),
        )
        return ["ssh", "-T", *(f"-o{setting}" for setting in settings), *self._options, *words]

    async def _execute(self, command: str, script: str) -> tuple[int, str, str]:
        async with self._connecting:  # or each caller would make a connection of its own
            if not self._folder:
                self._folder, self._lifeline = await asyncio.to_thread(_make_passing_folder)
            if not await asyncio.to_thread(Path(self._folder, "socket").exists):
                code, _, errors = await _communicate(self._build_command("--", self.host, "true"), "")
                if code:
                    return code, "", errors
        async with self._sessions:
            return await _communicate(self._build_command("--", self.host, f"sh -c {quote(command)}"), script)

    def _build_error(self, code: int, errors: str) -> PlatformError:
        if "Host key verification failed" in errors:
            return PlatformError(f"the key of the host {self.host} is unknown or has changed; {self._remedy}")
        error = super()._build_error(code, errors)
        error.away = code == SSH_FAILED and "Permission denied" not in errors
        return error

    async def close(self) -> None:
        if self._folder:
            with contextlib.suppress(OSError, TimeoutError):
                async with asyncio.timeout(DEADLINE_S):
                    await _communicate(self._build_command("-O", "exit", "--", self.host), "")
            shutil.rmtree(self._folder, ignore_errors=True)
            os.close(self._lifeline)
            self._folder = ""


def _make_passing_folder() -> tuple[str, int]:
    """Return a private folder, and a descriptor with whose end it is removed, also if the console is killed."""
    folder = tempfile.mkdtemp(prefix="chaos-console-ssh-")
    reading, writing = os.pipe()
    try:
        command = ["/bin/sh", "-c", _REMOVE_AT_END, "chaos-console", folder]
        quiet = subprocess.DEVNULL
        subprocess.run(command, stdin=reading, stdout=quiet, stderr=quiet, start_new_session=True, check=False)
    finally:
        os.close(reading)
    return folder, writing


def _wrap(script: str) -> str:
    """Return a script for the input of `sh`: it runs only if it has arrived whole, and no command reads its rest."""
    return f"{{\n{_SCRIPT_START}{script}\n}} </dev/null\n"


async def _communicate(command: list[str], script: str) -> tuple[int, str, str]:
    """Return the exit code, the output and the errors of a command. It outlives a ctrl+c in the terminal."""
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(
        *command, stdin=pipe, stdout=pipe, stderr=pipe, start_new_session=True
    )
    assert process.stdin is not None
    try:
        process.stdin.write(script.encode())
        process.stdin.close()
        output, errors = await asyncio.gather(_read_capped(process.stdout), _read_capped(process.stderr))
        return await process.wait(), output, errors
    finally:
        if process.returncode is None:
            with contextlib.suppress(ProcessLookupError, PermissionError):
                process.kill()


async def _read_capped(stream: asyncio.StreamReader | None) -> str:
    assert stream is not None
    try:
        await stream.readexactly(caps.HOST_ANSWER.most_bytes)
    except asyncio.IncompleteReadError as ended:
        return ended.partial.decode(errors="replace")
    raise OSError(f"its answer has more than {caps.HOST_ANSWER.size_text}")
