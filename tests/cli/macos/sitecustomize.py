"""Emulates macOS in any Python process that has this directory on its path.

Sockets behave as on BSD, and Linux-only system calls and /proc are unavailable. A process starts with a limit of
256 open files.
"""

import errno
import os
import resource
import select
import socket
import sys
import time

OPEN_FILES = 256
LINUX_ONLY = {
    os: ("pidfd_open", "sched_setaffinity", "sched_getaffinity", "pipe2", "eventfd", "fdatasync", "O_PATH"),
    select: ("epoll",),
    socket: ("SOCK_NONBLOCK", "SOCK_CLOEXEC", "AF_NETLINK", "TCP_INFO", "TCP_KEEPIDLE", "SO_PEERCRED"),
    time: ("CLOCK_BOOTTIME",),
}


class BsdSocket(socket.socket):
    """A socket that never connects immediately and cannot bind to loopback addresses other than 127.0.0.1."""

    __slots__ = ("is_opening",)

    def connect_ex(self, address):
        self.is_opening = True
        return super().connect_ex(address)

    def send(self, *arguments):
        if getattr(self, "is_opening", False):
            self.is_opening = False
            raise OSError(errno.ENOTCONN, "Socket is not connected")
        return super().send(*arguments)

    def bind(self, address):
        if isinstance(address, tuple) and address[0].startswith("127.") and address[0] != "127.0.0.1":
            raise OSError(errno.EADDRNOTAVAIL, "Can't assign requested address")
        super().bind(address)


def hide_kernel_files(event, arguments):
    if event in ("open", "os.listdir", "os.scandir") and str(arguments[0]).startswith(("/proc", "/sys/")):
        raise FileNotFoundError(errno.ENOENT, "No such file or directory", arguments[0])


def imitate_macos():
    # Import these first, because they select their native extensions based on the platform name.
    import ctypes  # noqa: F401
    import sysconfig
    import urllib.request  # noqa: F401

    import psutil  # noqa: F401

    sysconfig.get_config_vars()
    for module, names in LINUX_ONLY.items():
        for name in names:
            vars(module).pop(name, None)
    os.process_cpu_count = os.cpu_count  # The Linux version calls `sched_getaffinity`.
    sys.modules.pop("selectors", None)
    resource.setrlimit(resource.RLIMIT_NOFILE, (OPEN_FILES, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
    socket.socket = BsdSocket
    sys.platform = "darwin"
    sys.addaudithook(hide_kernel_files)


if sys.platform == "linux":
    imitate_macos()
