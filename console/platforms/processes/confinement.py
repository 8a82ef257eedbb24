"""Uses Landlock to keep a server from writing outside one directory.

The servers of a scratch lab need no login, and requests such as TiKV's `Backup` write wherever the caller says. Under
root, that would let any local user create files anywhere. Another user ID is no alternative, because it could reach
neither root's data directory nor binaries in root's home.

Landlock cannot be read back from a process, so `FOLDER_VARIABLE` marks a confined one, and confines its successor.
"""

import ctypes
import os
import shlex
import sys

FOLDER_VARIABLE = "CHAOS_CONSOLE_WRITABLE_FOLDER"
_CREATE_RULESET = 444  # The system calls have the same numbers on every architecture that TiKV supports.
_ADD_RULE = 445
_RESTRICT_SELF = 446
_GET_VERSION = 1
_MIN_VERSION = 2  # Linux 5.19. Before that, a confined process cannot move a file to another directory.
_PYTHON = os.path.realpath(sys.executable)  # A revert must work after the virtual environment is gone.
# Confines itself to the directory in `FOLDER_VARIABLE`, and runs its arguments. The rights are the bits of
# `LANDLOCK_ACCESS_FS_*`: writing, removing and creating each type of file, moving, and from version 3, truncating.
_CONFINE = f"""
import ctypes, os, signal, struct, sys
libc = ctypes.CDLL(None, use_errno=True)
def call(*arguments):
    result = libc.syscall(*(ctypes.c_long(each) if isinstance(each, int) else each for each in arguments))
    if result < 0:
        sys.exit("Landlock failed: " + os.strerror(ctypes.get_errno()))
    return result
file_rights = 0x2 | (0x4000 if call({_CREATE_RULESET}, 0, 0, {_GET_VERSION}) >= 3 else 0)
all_rights = file_rights | 0x3FF0
devices_and_symlinks = 0x1840
folder = os.environ["{FOLDER_VARIABLE}"]
ruleset = call({_CREATE_RULESET}, struct.pack("Q", all_rights), 8, 0)
for path, rights in ((folder, all_rights & ~devices_and_symlinks), (os.devnull, file_rights)):
    call({_ADD_RULE}, ruleset, 1, struct.pack("=Qi", rights, os.open(path, os.O_PATH)), 0)
libc.prctl(*map(ctypes.c_long, (38, 1, 0, 0, 0)))  # PR_SET_NO_NEW_PRIVS
call({_RESTRICT_SELF}, ruleset, 0)
os.environ["TMPDIR"] = os.path.join(folder, "tmp")
os.makedirs(os.environ["TMPDIR"], exist_ok=True)
for ignored_by_python in (signal.SIGPIPE, signal.SIGXFSZ):
    signal.signal(ignored_by_python, signal.SIG_DFL)
os.execv(sys.argv[1], sys.argv[1:])
"""


def is_supported() -> bool:
    arguments = map(ctypes.c_long, (_CREATE_RULESET, 0, 0, _GET_VERSION))
    return bool(ctypes.CDLL(None).syscall(*arguments) >= _MIN_VERSION)


def confine_script(script: str, folder: str | None) -> str:
    """Wrap an `sh` script so that it can write only in `folder`, if given. The result fails without Landlock."""
    if folder is None:
        return script
    command = shlex.join((_PYTHON, "-I", "-S", "-c", _CONFINE, "/bin/sh", "-c", script))
    return f'export {FOLDER_VARIABLE}={shlex.quote(folder)}; exec {command} "$0" "$@"'
