"""Runs scripts on a remote host over SSH, tolerating login banners and the user's interactive SSH settings."""

import asyncio
import contextlib
import os
import re
import shlex
import shutil
import subprocess
import tempfile
import time
from collections.abc import Awaitable, Callable
from pathlib import Path

from console.model.platform import PlatformError
from console.platforms.processes.script_runner import ScriptRunner, communicate
from console.platforms.processes.shell import DEADLINE_S, LoginError, Shell
from console.util.safe_output import clean_line

MAX_SESSIONS = 6  # concurrent sessions; sshd allows ten per connection
MAX_REVERT_SESSIONS = 4  # the remaining sessions are reserved for reverts
SSH_FAILED = 255
FIRST_LOGIN_S = 15  # logins can be slow on a busy host
LATER_LOGIN_S = 4  # added to the duration of the first login
MAX_SOCKET_FOLDER_LENGTH = 48  # socket paths are limited to 104 bytes, and ssh appends a suffix
# These markers delimit the script's output, because a login may print arbitrary text before and after it.
_BEGIN_MARK = "chaos-console-begins"
_END_MARK = "chaos-console-ends"
_SPARE_LINES = "\n" * 8  # a login prompt consumes these blank lines instead of the script
_FIXED_CONFIG = {
    "BatchMode": "yes",
    "StrictHostKeyChecking": "yes",
    "LogLevel": "ERROR",
    "ServerAliveInterval": "2",
    "ServerAliveCountMax": "2",
    "ControlMaster": "auto",
    "ControlPersist": "20",
    "ForwardAgent": "no",
    "ForwardX11": "no",
    "Tunnel": "no",
    "ClearAllForwardings": "yes",
    "RequestTTY": "no",
    "RemoteCommand": "none",
    "PermitLocalCommand": "no",
    "SessionType": "default",
    "StdinNull": "no",
    "ForkAfterAuthentication": "no",
    "AddKeysToAgent": "no",
}
_KEY_CONFIG = {
    "PubkeyAuthentication": "yes",
    "PreferredAuthentications": "publickey,gssapi-with-mic,hostbased",
    "IdentitiesOnly": "yes",  # otherwise agent keys could use up sshd's six attempts
}
_UNKNOWN_SETTING_PATTERN = re.compile(r"command.line:? line 0: Bad configuration option: (\w+)")
_BAD_CONFIG_PATTERN = re.compile(r".*(?:Bad owner or permissions|line \d+: ).*")
_REFUSAL_PATTERN = re.compile(r"Permission denied \(|Too many authentication failures")
# Removes the socket directory $1 once stdin reaches EOF. The script returns immediately and leaves a background
# subshell to wait. Stdin is copied to descriptor 3, because `sh` connects the stdin of a background job to /dev/null.
_REMOVE_FOLDER_ON_EOF = """exec 3<&0
(
  read -r _ <&3
  rm -f "$1/socket"
  rmdir "$1"
) &"""

# Runs a command line with the given stdin, and returns its exit code, stdout and stderr.
_Runner = Callable[[list[str], str], Awaitable[tuple[int, str, str]]]


class SshShell(Shell):
    """Runs scripts on a remote host over one multiplexed OpenSSH connection. The host key must already be known."""

    def __init__(self, host: str, port: int, user: str, key: Path) -> None:
        super().__init__(host)
        self._port = port
        self._user = user
        self._key = key
        self._arguments = ["-p", str(port)]  # the command line flags that a user would need too
        self._config = dict(_FIXED_CONFIG)  # ssh_config settings, passed with `-o`
        if os.path.isfile(key):
            self._arguments += ["-i", str(key)]
            self._config |= _KEY_CONFIG
        self._folder = ""  # the directory of the control socket; empty until the first login
        self._cleanup_fd = -1  # open only while `_folder` is set; closing it removes the directory
        self._connect_lock = asyncio.Lock()
        self._scripts = ScriptRunner(MAX_SESSIONS, MAX_REVERT_SESSIONS)
        self._is_first_login_over = False  # whether it succeeded or not
        self._first_login_s = 0.0  # its duration, if it succeeded
        self._login_deadline_s = FIRST_LOGIN_S

    async def run(self, script: str, *, as_root: bool = False, deadline_s: float = DEADLINE_S) -> str:
        """Run a script, extending the deadline to allow for a new connection and a new session."""
        if not self._is_first_login_over:
            await self._log_in_first()
        return await super().run(script, as_root=as_root, deadline_s=deadline_s + 2 * int(self._first_login_s))

    async def _log_in_first(self) -> None:
        async with self._connect_lock:
            if self._is_first_login_over:  # a concurrent caller has done it
                return
            began = time.monotonic()
            try:
                async with asyncio.timeout(FIRST_LOGIN_S):
                    await self._log_in()
                self._first_login_s = time.monotonic() - began
            except TimeoutError:
                raise PlatformError(
                    f"{self.host} did not respond to ssh within {FIRST_LOGIN_S}s", retryable=True
                ) from None
            except OSError as error:
                raise PlatformError(f"{self.host}: {error}") from error
            finally:
                self._is_first_login_over = True
                self._login_deadline_s = LATER_LOGIN_S + int(self._first_login_s)

    async def _execute(self, command: str, script: str) -> tuple[int, str, str]:
        async with self._connect_lock:  # prevents concurrent callers from opening separate connections
            if not self._folder or not await asyncio.to_thread(Path(self._folder, "socket").exists):
                await self._log_in()
        code, output, errors = await self._call_host(command, script, self._scripts.run)
        if not code and _END_MARK not in output:
            raise self._build_script_error(output + errors)
        return code, _remove_login_text(output), _remove_login_text(errors)

    async def _attempt_login(self) -> tuple[int, str, str]:
        """Run an empty script, which opens the connection.

        This does not wait for a `ScriptRunner` slot. A login holds the connect lock, so waiting would also block
        reverts, which need that lock.
        """
        return await self._call_host("exec sh -s", "", communicate)

    async def _call_host(self, command: str, script: str, run: _Runner) -> tuple[int, str, str]:
        """Run a command over SSH with the script as its stdin. Returns the exit code, stdout and stderr.

        The script itself prints the start marker on stdout, which shows that `sh` has read the script.
        """
        words = self._build_command("--", self.host, f"sh -c {shlex.quote(_add_markers(command))}")
        try:
            return await run(words, f"{_SPARE_LINES}printf {_BEGIN_MARK}\n{script}")
        except FileNotFoundError:
            raise LoginError("ssh not found in PATH; install the OpenSSH client") from None

    def _build_command(self, *words: str) -> list[str]:
        own_options = {"ConnectTimeout": str(self._login_deadline_s), "ControlPath": f"{self._folder}/socket"}
        settings = (f"-o{name}={value}" for name, value in (self._config | own_options).items())
        return ["ssh", "-T", *settings, *self._arguments, "-l", self._user, *words]

    async def _log_in(self) -> None:
        """Open the connection. Raises PlatformError with the cause."""
        if not self._folder:
            self._folder, self._cleanup_fd = await asyncio.to_thread(_make_temporary_folder)
        code, output, errors = await self._attempt_login()
        while code == SSH_FAILED and self._drop_unknown_setting(errors):
            code, output, errors = await self._attempt_login()
        if code == SSH_FAILED and _REFUSAL_PATTERN.search(errors):
            if await self._try_agent_keys():
                return
            cause = await asyncio.to_thread(_explain_key, self._key)
            raise LoginError(clean_line(f"{self.host} rejected login as {self._user}: {cause}", 600))
        if code == SSH_FAILED:
            raise self._build_error(code, errors)
        if _BEGIN_MARK not in output or _END_MARK not in output:
            raise self._build_script_error(output + errors)

    def _drop_unknown_setting(self, errors: str) -> bool:
        """Drop a setting that an older ssh rejected as unknown. Returns whether one was dropped."""
        unknown = _UNKNOWN_SETTING_PATTERN.search(errors)
        names = [name for name in self._config if unknown and name.lower() == unknown[1].lower()]
        for name in names:
            del self._config[name]
        return bool(names)

    async def _try_agent_keys(self) -> bool:
        """Retry the first login with the agent's keys after the cluster's key was rejected.

        Returns whether it worked.
        """
        if self._is_first_login_over or "IdentitiesOnly" not in self._config or not os.environ.get("SSH_AUTH_SOCK"):
            return False
        del self._config["IdentitiesOnly"]
        _, output, _ = await self._attempt_login()
        if _BEGIN_MARK in output:
            return True
        self._config["IdentitiesOnly"] = "yes"
        return False

    def _format_login(self) -> str:
        """Return an `ssh` command that the user can run to log in the same way as the console."""
        return shlex.join(["ssh", *self._arguments, f"{self._user}@{self.host}"])

    def _build_script_error(self, output: str) -> LoginError:
        last = output.replace(_BEGIN_MARK, "").replace(_END_MARK, "").strip().rpartition("\n")[2][:200]
        failure = f"failed to run a script as {self._user} on {self.host}"
        if last:
            failure += f" (output: {last})"
        remedy = "check the user's shell, its startup files and sshd's ForceCommand"
        return LoginError(clean_line(f"{failure}; {remedy}", 600))

    def _build_error(self, code: int, errors: str) -> PlatformError:
        if code != SSH_FAILED:
            return super()._build_error(code, errors)
        if "IDENTIFICATION HAS CHANGED" in errors or "has changed and you have" in errors:
            name = self.host if self._port == 22 else f"[{self.host}]:{self._port}"
            remedy = f"if it was reinstalled, run ssh-keygen -R {shlex.quote(name)}, then {self._format_login()}"
            return LoginError(f"the host key for {self.host} has changed; {remedy}")
        if "Host key verification failed" in errors:
            remedy = f"connect manually once and verify the fingerprint: {self._format_login()}"
            return LoginError(f"the host key for {self.host} is unknown; {remedy}")
        if mistake := _BAD_CONFIG_PATTERN.search(errors):
            return LoginError(clean_line(f"invalid ssh config: {mistake[0]}", 300))
        # The host may have received the script, or may still receive it.
        return PlatformError(
            str(super()._build_error(code, errors.strip() or "the SSH connection was lost")), retryable=True
        )

    async def close(self) -> None:
        if not self._folder:
            return
        exit_command = self._build_command("-O", "exit", "--", self.host)
        # Take ownership before the first await, so that a concurrent call has nothing left to close.
        folder = self._folder
        cleanup_fd = self._cleanup_fd
        self._folder = ""
        self._cleanup_fd = -1
        try:
            with contextlib.suppress(OSError, TimeoutError):
                async with asyncio.timeout(DEADLINE_S):
                    await communicate(exit_command, "")
        finally:
            shutil.rmtree(folder, ignore_errors=True)
            os.close(cleanup_fd)


def _add_markers(command: str) -> str:
    """Return a command that runs `command` and prints markers around its output, keeping its exit code."""
    steps = (
        "cd",  # to the home directory
        f"printf {_BEGIN_MARK} >&2",
        f"({command})",  # in a subshell, because the command uses `exec`
        "code=$?",
        f"printf {_END_MARK} >&2",
        f"printf {_END_MARK}",
        "exit $code",
    )
    return "; ".join(steps)  # on one line, because login shells such as csh reject a quoted line break


def _remove_login_text(output: str) -> str:
    """Return the text between the outermost markers. A log printed by the script may also contain markers."""
    _, has_begun, rest = output.partition(_BEGIN_MARK)
    own, has_ended, _ = rest.rpartition(_END_MARK)
    if has_ended:
        return own
    return rest if has_begun else output


def _explain_key(key: Path) -> str:
    """Return the likely reason why the cluster's key was rejected, with a suggested fix. This call blocks."""
    quoted_key = shlex.quote(str(key))
    if not os.path.isfile(key):
        return f"the cluster's key {quoted_key} is missing; restore it, or add a key for that user with ssh-add"
    if not os.access(key, os.R_OK):
        return f"the cluster's key {quoted_key} cannot be read; run the console as the user who deployed the cluster"
    status = key.stat()
    if status.st_uid == os.getuid() and status.st_mode & 0o077:
        return f"the permissions of the cluster's key are too open, so ssh ignores it; run chmod 600 {quoted_key}"
    with contextlib.suppress(OSError, subprocess.TimeoutExpired):
        command = ["ssh-keygen", "-y", "-P", "", "-f", str(key)]
        result = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=DEADLINE_S, check=False)
        if b"passphrase" in result.stderr:
            return f"the cluster's key has a passphrase; add it to the agent: ssh-add {quoted_key}"
        if result.returncode:
            return f"permission denied, and ssh-keygen finds no valid key in {quoted_key}; restore it"
    return f"permission denied for the key {quoted_key}; check the user's authorized_keys and the sshd log"


def _make_temporary_folder() -> tuple[str, int]:
    """Create a private directory, and return it with a descriptor.

    The directory is removed when the descriptor is closed, even if the console is killed.
    """
    parent = tempfile.gettempdir()
    is_usable = len(parent) <= MAX_SOCKET_FOLDER_LENGTH and re.fullmatch(r"[\w/.-]+", parent, re.ASCII)
    folder = tempfile.mkdtemp(prefix="chaos-console-ssh-", dir=parent if is_usable else "/tmp")  # noqa: S108
    reading, writing = os.pipe()
    try:
        command = ["/bin/sh", "-c", _REMOVE_FOLDER_ON_EOF, "chaos-console", folder]
        quiet = subprocess.DEVNULL
        subprocess.run(command, stdin=reading, stdout=quiet, stderr=quiet, start_new_session=True, check=False)
    finally:
        os.close(reading)
    return folder, writing
