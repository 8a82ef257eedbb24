"""Opens files and runs scripts as a server's user (docs/reference/security.md, "Root on a shared host").

That user controls the server's paths and could place a symlink anywhere in them. The console therefore never accesses
them with its own privileges. A child process switches to that user first.
"""

from __future__ import annotations

import errno
import os
import pwd
import signal
import socket
import stat
import subprocess
import tempfile
from collections.abc import Callable, Mapping, Sequence

from msgspec import Struct

from console.model.platform import PlatformError
from console.util.input import caps
from console.util.safe_output import clean_line

DEADLINE_S = 10.0
_READ_FLAGS = os.O_RDONLY | os.O_NONBLOCK | os.O_NOCTTY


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

    def become(self) -> None:
        """Permanently drop privileges to this user. Call this only in a child process. Raises OSError."""
        if set(os.getgroups()) != set(self.groups):
            os.setgroups(self.groups)
        os.setgid(self.gid)
        os.setuid(self.uid)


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
    """Open a path as the user in a forked child, which passes the descriptor back over a socket. Raises OSError.

    On failure, the child sends the errno instead. It does all its work in `preexec_fn`, so `/bin/sh` never runs.
    """
    ours, theirs = socket.socketpair()

    def send_descriptor() -> None:
        signal.signal(signal.SIGALRM, signal.SIG_DFL)
        signal.alarm(int(DEADLINE_S))  # the path may be on a hung file system
        try:
            user.become()
            socket.send_fds(theirs, [b"0"], [os.open(path, _READ_FLAGS)])
        except OSError as error:
            theirs.send(str(error.errno).encode())
        os._exit(0)  # exit before exec, so that the user cannot trace this process

    with ours, theirs:
        try:
            subprocess.run(["/bin/sh", "-c", ":"], preexec_fn=send_descriptor, timeout=DEADLINE_S, check=True)
        except subprocess.SubprocessError as error:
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
    prepare: Callable[[], None] | None = None,
    deadline_s: float = DEADLINE_S,
) -> str:
    """Run an `sh` script in `/` as the given user and return its output. This call blocks. Raises PlatformError.

    Args:
        environment: The script's entire environment. `PATH` defaults to the console's.
        prepare: Called in the child process before it drops the console's privileges.
    """

    def enter() -> None:
        try:
            if prepare is not None:
                prepare()
            if prepare is not None or user.uid != os.geteuid():
                user.become()
        except (OSError, ValueError) as error:
            os.write(2, f"{error}\n".encode())
            os._exit(1)

    # Use files rather than pipes, so that a background process started by the script does not block the read.
    with tempfile.TemporaryFile() as output, tempfile.TemporaryFile() as errors:
        try:
            code = subprocess.run(
                ["/bin/sh", "-c", script, "chaos-console", *arguments],
                cwd="/",
                env={"PATH": os.environ.get("PATH", os.defpath), **(environment or {})},
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=errors,
                preexec_fn=enter,
                start_new_session=True,
                timeout=deadline_s,
                check=False,
            ).returncode
        except subprocess.TimeoutExpired:
            raise PlatformError(f"a script run as {user.name} timed out after {deadline_s:g}s") from None
        except (OSError, ValueError, subprocess.SubprocessError) as error:
            raise PlatformError(f"failed to run a script as {user.name}: {error}") from error
        result_file = errors if code else output
        text = os.pread(result_file.fileno(), caps.HOST_RESPONSE.most_bytes, 0).decode(errors="replace")
    if code:
        raise PlatformError(clean_line(text.strip().rpartition("\n")[2] or f"exit code {code}", 300))
    return text
