"""Scripts for `sh` on a host, here or over ssh, and the timer by which a host ends a fault without the console."""

from __future__ import annotations

import asyncio
import hashlib
from shlex import quote

from console.model.platform import PlatformError
from console.util.safe_output import clean_line

from .script_runner import ScriptRunner

DEADLINE_S = 10.0
MAX_LOCAL_SCRIPTS = 16  # at once, and as many again for reverts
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
# A scope of systemd outlives the login, which may take all its processes along.
_ARM_TIMER = """mkdir -m 700 {folder}
scope=; if [ "$(id -u)" = 0 ] && [ -d /run/systemd/system ]; then scope='systemd-run --quiet --scope'; fi
printf %s {script} | setsid $scope sh >{folder}/output 2>&1 &
for _ in $(seq 100); do grep -qs '^{word}$' {folder}/output && exit; sleep 0.05; done
echo "the revert timer failed to start: $(tail -n 1 {folder}/output)" >&2; exit 1"""
_RUN_TIMER = """set +e; {helper}
echo armed; read -r now _ </proc/uptime; until=$((${{now%.*}} + {seconds}))
while [ -O {folder} ] && read -r now _ </proc/uptime && [ "${{now%.*}}" -lt $until ]; do sleep 1; done
[ -z "$!" ] || kill "$!"
if [ -O {folder} ]; then {undo}
rm -rf {folder}; fi"""


class LoginError(PlatformError):
    """A host answers, and lets the console run nothing. Another attempt would fail too."""


class ScriptError(PlatformError):
    """A script exited with an error. `cause` is the relevant line of its stderr, or empty if it printed nothing."""

    def __init__(self, host: str, code: int, cause: str) -> None:
        super().__init__(clean_line(f"{host}: {cause or f'exit code {code}'}", 300))
        self.cause = clean_line(cause, 300)


class Shell:
    """Runs scripts on this machine."""

    def __init__(self, host: str = "") -> None:
        self.host = host  # its name in messages and in the journal; empty for `--local`
        self._scripts = ScriptRunner(MAX_LOCAL_SCRIPTS, MAX_LOCAL_SCRIPTS)

    async def run(self, script: str, *, as_root: bool = False, deadline_s: float = DEADLINE_S) -> str:
        """Return the output of a script, which ends at its first error. Raises PlatformError."""
        try:
            async with asyncio.timeout(deadline_s):
                code, output, errors = await self._execute(_AS_ROOT if as_root else "exec sh -s", _wrap(script))
        except TimeoutError:
            raise PlatformError(f"{self.title} did not respond within {deadline_s:g}s", retryable=True) from None
        except OSError as error:
            raise PlatformError(f"{self.title}: {error}") from error
        if code:
            raise self._build_error(code, errors)
        return output

    @property
    def title(self) -> str:
        """The host in a message."""
        return self.host or "this host"

    async def arm_timer(self, injection: str, seconds: int, undo: str, *, as_root: bool, helper: str = "") -> None:
        """Let the host run `undo` in so many seconds.

        Args:
            helper: A command that runs until then, and says `ready`.
        """
        folder = self._name_timer(injection)
        in_background = f"{helper} &" if helper else ""
        script = _RUN_TIMER.format(helper=in_background, seconds=seconds, folder=folder, undo=undo)
        timer_script = _ARM_TIMER.format(
            folder=folder, script=quote(_wrap(script)), word="ready" if helper else "armed"
        )
        await self.run(timer_script, as_root=as_root)

    async def cancel_timer(self, injection: str, *, as_root: bool, undo: str = "") -> None:
        """Run `undo`, and then let the timer end without an action."""
        await self.run(f"{undo}\nrm -rf {self._name_timer(injection)}", as_root=as_root)

    async def close(self) -> None:
        """End the connection, if there is one."""

    def _name_timer(self, injection: str) -> str:
        """Return the folder whose presence keeps a timer alive. Hosts may share a file system."""
        return quote(f"/tmp/chaos-console-{injection}-{hashlib.sha256(self.host.encode()).hexdigest()[:8]}")  # noqa: S108

    def _build_error(self, code: int, errors: str) -> PlatformError:
        lines = [line for line in errors.splitlines() if line.strip(" ^~\t")] or [""]
        # nft follows its `Error:` with the rule and a line that points into it; other programs end with their cause.
        cause = next((line for line in lines if "rror" in line), lines[-1])
        return ScriptError(self.title, code, cause)

    async def _execute(self, command: str, script: str) -> tuple[int, str, str]:
        return await self._scripts.run(["sh", "-c", command], script)


def _wrap(script: str) -> str:
    """Return a script for the input of `sh`: it runs only if it has arrived whole, and no command reads its rest."""
    return f"{{\n{_SCRIPT_START}{script}\n}} </dev/null\n"
