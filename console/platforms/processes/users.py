"""Opens files and runs scripts as a server's user (docs/reference/security.md, "Root on a shared host").

That user controls the server's paths and could place a symlink anywhere in them. The console therefore never accesses
them with its own privileges. A child process switches to that user first.

No Python code may run between `fork` and `exec`, because another thread may have held a lock during the fork.
"""

import errno
import os
import pwd
import shlex
import socket
import stat
import subprocess
import sys
import tempfile
from collections.abc import Callable, Mapping, Sequence
from typing import IO

from msgspec import Struct

from console.model.platform import PlatformError
from console.util.input import caps
from console.util.safe_output import clean_line

DEADLINE_S = 10.0
_READ_FLAGS = os.O_RDONLY | os.O_NONBLOCK | os.O_NOCTTY
# Arguments: path, UID, GID and groups. It sends the descriptor, or else the errno, over its standard input. It changes
# its user after `exec`, so that the user cannot trace it. The alarm ends it if the path is on a hung file system.
_SEND_DESCRIPTOR = f"""
import _signal, _socket, posix, sys
_signal.signal(_signal.SIGALRM, _signal.SIG_DFL)
_signal.alarm({DEADLINE_S:.0f})
uid, gid, *groups = map(int, sys.argv[2:])
parent = _socket.socket(fileno=0)
try:
    if set(posix.getgroups()) != set(groups):
        posix.setgroups(groups)
    posix.setgid(gid)
    posix.setuid(uid)
    descriptor = posix.open(sys.argv[1], {_READ_FLAGS}).to_bytes(4, sys.byteorder)
    parent.sendmsg([b"0"], [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, descriptor)])
except OSError as error:
    parent.send(b"%d" % error.errno)
"""
# Waits, with the console's privileges, until its settings have been changed from outside. Then it runs its arguments.
_AWAIT_SETTINGS = 'echo >&0; read -r _ && exec "$@" </dev/null'
# The user's variables, such as LD_LIBRARY_PATH, must not reach a program that still runs as root.
_IMPORT_ENVIRONMENT = 'eval "$SCRIPT_ENVIRONMENT"; unset SCRIPT_ENVIRONMENT\n'


class User(Struct, frozen=True):
    """The identity under which a process runs."""

    uid: int
    gid: int
    groups: tuple[int, ...] = ()

    @property
    def name(self) -> str:
        """The account name, or the UID if there is no account."""
        try:
            return pwd.getpwuid(self.uid).pw_name
        except KeyError:
            return str(self.uid)

    @property
    def is_reachable(self) -> bool:
        """Whether this process runs as the user or can switch to it."""
        return os.geteuid() in (0, self.uid)


class ChildSettings(Struct, frozen=True):
    """The process settings of a script. They need Linux."""

    apply: Callable[[int], None]  # gets the PID while it still has the console's privileges; raises OSError
    umask: int = -1  # -1 keeps that of the console
    has_no_new_privileges: bool = False


def get_own_user() -> User:
    return User(os.geteuid(), os.getegid(), tuple(os.getgroups()))


def find_account(name: str) -> User | None:
    """Look up a local account by name, or return None."""
    try:
        account = pwd.getpwnam(name)
    except KeyError:
        return None
    return User(account.pw_uid, account.pw_gid, tuple(os.getgrouplist(name, account.pw_gid)))


def open_as(user: User, path: str) -> int:
    """Open a file or directory for reading as the given user. This call may block. Raises OSError.

    If the console cannot switch to that user, the file must be owned by the user, unless the user is root.
    """
    must_switch_user = os.geteuid() == 0 and user.uid != 0
    descriptor = _open_in_child(user, path) if must_switch_user else os.open(path, _READ_FLAGS)
    status = os.fstat(descriptor)
    is_file_or_directory = stat.S_ISREG(status.st_mode) or stat.S_ISDIR(status.st_mode)
    may_read = user.is_reachable or user.uid in (0, status.st_uid)
    if is_file_or_directory and may_read:
        return descriptor
    os.close(descriptor)
    raise OSError(errno.EACCES, f"not a file owned by {user.name}")


def _open_in_child(user: User, path: str) -> int:
    """Open a path as the user in a child process, which passes the descriptor back. Raises OSError."""
    ids = map(str, (user.uid, user.gid, *user.groups))
    command = [sys.executable, "-I", "-S", "-c", _SEND_DESCRIPTOR, path, *ids]
    ours, theirs = socket.socketpair()
    with ours, theirs:
        try:
            subprocess.run(command, stdin=theirs.fileno(), capture_output=True, timeout=DEADLINE_S, check=True)
        except (OSError, subprocess.SubprocessError) as error:
            raise OSError(errno.EIO, f"the file cannot be opened as {user.name}") from error
        response, files, _, _ = socket.recv_fds(ours, 16, 1)
    if not files:
        raise OSError(int(response), os.strerror(int(response)))
    os.set_inheritable(files[0], False)
    return files[0]


def read_as(user: User, path: str, cap: caps.Cap) -> bytes:
    """Read a file as the given user. Raises OSError or ExcessError."""
    with open(open_as(user, path), "rb") as file:
        content = file.read(cap.most_bytes + 1)
    cap.check_size(len(content))
    return content


def run_as(
    user: User,
    script: str,
    arguments: Sequence[str] = (),
    *,
    environment: Mapping[str, str] | None = None,
    settings: ChildSettings | None = None,
    deadline_s: float = DEADLINE_S,
) -> str:
    """Run an `sh` script in `/` as the given user and return its output. This call blocks. Raises PlatformError.

    Args:
        environment: The script's entire environment. `PATH` defaults to the console's.
    """
    variables = {"PATH": os.environ.get("PATH", os.defpath), **(environment or {})}
    # Use files rather than pipes, so that a background process started by the script does not block the read.
    with tempfile.TemporaryFile() as output, tempfile.TemporaryFile() as errors:
        script_run = _ScriptRun(user, script, arguments, variables, output, errors)
        try:
            code = script_run.run(deadline_s) if settings is None else script_run.run_with(settings, deadline_s)
        except subprocess.TimeoutExpired, TimeoutError:
            raise PlatformError(f"a script run as {user.name} timed out after {deadline_s:g}s") from None
        except (OSError, ValueError, subprocess.SubprocessError) as error:
            raise PlatformError(f"failed to run a script as {user.name}: {error}") from error
        result_file = errors if code else output
        text = os.pread(result_file.fileno(), caps.HOST_RESPONSE.most_bytes, 0).decode(errors="replace")
    if code:
        raise PlatformError(clean_line(text.strip().rpartition("\n")[2] or f"exit code {code}", 300))
    return text


class _ScriptRun(Struct, frozen=True):
    user: User
    script: str
    arguments: Sequence[str]
    variables: Mapping[str, str]
    output: IO[bytes]
    errors: IO[bytes]

    def run(self, deadline_s: float) -> int:
        user = self.user
        is_other = user.uid != os.geteuid()
        return subprocess.run(
            ["/bin/sh", "-c", self.script, "chaos-console", *self.arguments],
            cwd="/",
            env=self.variables,
            stdin=subprocess.DEVNULL,
            stdout=self.output,
            stderr=self.errors,
            user=user.uid if is_other else None,
            group=user.gid if is_other else None,
            extra_groups=user.groups if is_other and set(user.groups) != set(os.getgroups()) else None,
            start_new_session=True,
            timeout=deadline_s,
            check=False,
        ).returncode

    def run_with(self, settings: ChildSettings, deadline_s: float) -> int:
        """The user changes last, because changing another user's process needs capabilities that containers lack."""
        exports = shlex.join(["export", *(f"{name}={value}" for name, value in self.variables.items())])
        command = [*self._build_setpriv(settings), "/bin/sh", "-c", _IMPORT_ENVIRONMENT + self.script, "chaos-console"]
        ours, theirs = socket.socketpair()
        with ours, theirs:
            child = subprocess.Popen(
                ["/bin/sh", "-c", _AWAIT_SETTINGS, "chaos-console", *command, *self.arguments],
                cwd="/",
                env={"PATH": f"{os.defpath}:{os.environ.get('PATH', os.defpath)}", "SCRIPT_ENVIRONMENT": exports},
                stdin=theirs.fileno(),
                stdout=self.output,
                stderr=self.errors,
                umask=settings.umask,
                start_new_session=True,
            )
            try:
                ours.settimeout(deadline_s)
                ours.recv(1)  # Until then, `exec` could still overwrite a limit.
                try:
                    settings.apply(child.pid)
                except OSError as error:
                    raise PlatformError(str(error)) from error
                ours.sendall(b"\n")
                return child.wait(deadline_s)
            finally:
                child.kill()
                child.wait()

    def _build_setpriv(self, settings: ChildSettings) -> list[str]:
        user = self.user
        options = ["--no-new-privs"] if settings.has_no_new_privileges else []
        if set(user.groups) != set(os.getgroups()):
            options.append(f"--groups={','.join(map(str, user.groups))}" if user.groups else "--clear-groups")
        elif (user.uid, user.gid) != (os.geteuid(), os.getegid()):
            options.append("--keep-groups")
        if (user.uid, user.gid) != (os.geteuid(), os.getegid()):
            options += [f"--reuid={user.uid}", f"--regid={user.gid}"]
        return ["setpriv", *options] if options else []
