"""Runs `sh` scripts on a host, and sets the timers that revert faults there even if the console is gone."""

import asyncio
import hashlib
from shlex import quote

from console.model.platform import PlatformError
from console.util.safe_output import clean_line

from .script_runner import ScriptRunner

DEADLINE_S = 10.0
MAX_LOCAL_SCRIPTS = 16  # concurrent scripts; reverts have a separate limit of the same size
_AS_ROOT = 'if [ "$(id -u)" = 0 ]; then exec sh -s; else exec sudo -n sh -s; fi'
# `find_group PID CONTROLLER` sets $group to the process's cgroup directory and $root to the hierarchy's root. An empty
# controller means cgroup v2. It uses only shell builtins, because it runs every second.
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
_TIMER_PREFIX = "/tmp/chaos-console-"  # noqa: S108
# Use a systemd scope so that the timer survives logout, which may kill all of the session's processes.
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
    """A host is reachable, but the console cannot run scripts on it. Retrying will not help."""


class ScriptError(PlatformError):
    """A script exited with an error. `cause` is the relevant line of its stderr, or empty if it printed nothing."""

    def __init__(self, host: str, code: int, cause: str) -> None:
        super().__init__(clean_line(f"{host}: {cause or f'exit code {code}'}", 300))
        self.cause = clean_line(cause, 300)


class Shell:
    """Runs scripts on this machine."""

    def __init__(self, host: str = "") -> None:
        self.host = host  # used in messages and the journal; empty for `--local`
        self._scripts = ScriptRunner(MAX_LOCAL_SCRIPTS, MAX_LOCAL_SCRIPTS)

    async def run(self, script: str, *, as_root: bool = False, deadline_s: float = DEADLINE_S) -> str:
        """Run a script with `set -e` and return its output. Raises PlatformError."""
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
        """The name of the host in messages."""
        return self.host or "this host"

    async def arm_timer(self, injection: str, seconds: int, undo: str, *, as_root: bool, helper: str = "") -> None:
        """Start a timer on the host that runs `undo` after `seconds`.

        Args:
            helper: A command to keep running until then. It must print `ready` once it has started.
        """
        folder = self._name_timer(injection)
        in_background = f"{helper} &" if helper else ""
        script = _RUN_TIMER.format(helper=in_background, seconds=seconds, folder=folder, undo=undo)
        timer_script = _ARM_TIMER.format(
            folder=folder, script=quote(_wrap(script)), word="ready" if helper else "armed"
        )
        await self.run(timer_script, as_root=as_root)

    async def cancel_timer(self, injection: str, *, as_root: bool, undo: str = "") -> None:
        """Run `undo`, then cancel the timer."""
        await self.run(f"{undo}\nrm -rf {self._name_timer(injection)}", as_root=as_root)

    async def has_timer(self, injection: str) -> bool:
        """Return whether a timer was armed and has not finished. Its owner may know this host by another name."""
        script = f'for folder in {quote(_TIMER_PREFIX + injection)}-*; do [ ! -e "$folder" ] || echo armed; done'
        return bool((await self.run(script)).strip())

    async def close(self) -> None:
        """Close the connection, if there is one."""

    def _name_timer(self, injection: str) -> str:
        """Return the timer's directory. Removing it cancels the timer.

        The name includes a hash of the host name, because hosts may share /tmp.
        """
        return quote(f"{_TIMER_PREFIX}{injection}-{hashlib.sha256(self.host.encode()).hexdigest()[:8]}")

    def _build_error(self, code: int, errors: str) -> PlatformError:
        lines = [line for line in errors.splitlines() if line.strip(" ^~\t")] or [""]
        # nft prints the offending rule after its `Error:` line. Other programs print the cause last.
        error_lines = [line for line in lines if "rror" in line]  # matches "Error" and "error"
        cause = error_lines[0] if error_lines else lines[-1]
        return ScriptError(self.title, code, cause)

    async def _execute(self, command: str, script: str) -> tuple[int, str, str]:
        return await self._scripts.run(["sh", "-c", command], script)


def _wrap(script: str) -> str:
    """Wrap a script so that `sh` runs it only once fully received, and its commands cannot consume it from stdin."""
    return f"{{\n{_SCRIPT_START}{script}\n}} </dev/null\n"
