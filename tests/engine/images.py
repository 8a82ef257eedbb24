"""Build images without a registry from what this machine has: its Python interpreter and its network tools."""

from __future__ import annotations

import glob
import io
import os
import re
import shutil
import subprocess
import sys
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import IO

ENGINE_FOLDER = Path(__file__).parent
NETTOOLS_FOLDER = ENGINE_FOLDER.parents[1] / "console" / "platforms" / "docker" / "nettools"
SHELL_PROGRAM = "busybox"
NETWORK_TOOLS = (SHELL_PROGRAM, "tc", "ip", "iptables", "strace")
STANDIN_SCRIPTS = {"pd-server": "pd.py", "tikv-server": "store.py", "go-ycsb": "go-ycsb.py"}
CURL_SCRIPT = b'#!/bin/sh\nexec wget -q -O - "$2"\n'  # health checks call it as curl -sf URL
_SKIPPED = re.compile(r"/(site-packages|test|tests|idlelib|ensurepip|lib2to3|tkinter|turtledemo|config-[^/]*)(/|$)")
_FOLDERS = ("tmp", "run", "proc", "sys", "fill", "data")
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


def find_interpreter() -> str:
    """Return the file of this interpreter, outside of any virtual environment."""
    return os.path.realpath(sys.executable)


def explain_no_shell() -> str:
    """Return why the stand-ins' image cannot be made here, or an empty text."""
    return (
        ""
        if _find_program(SHELL_PROGRAM)
        else f"no {SHELL_PROGRAM} on this machine, which is the shell of the stand-ins' image"
    )


def list_missing_tools() -> str:
    """Return the tools that the network helper needs and this machine lacks, or an empty text."""
    return ", ".join(name for name in NETWORK_TOOLS if _find_program(name) is None)


def pack_standins(into: IO[bytes]) -> None:
    """Pack the interpreter, a shell and the stand-ins' scripts, which take the paths of the real programs."""
    with tarfile.open(fileobj=into, mode="w") as tar:
        tree = _Tree(tar)
        tree.add_python()
        tree.add_shell()
        for script in sorted((ENGINE_FOLDER / "standin").glob("*.py")):
            tree.add_file(str(script), f"standin/{script.name}")
        for place, script_name in STANDIN_SCRIPTS.items():
            # The process has another name than the real program, so that nobody kills it by the name pd-server.
            start = f'#!/bin/sh\nexec {find_interpreter()} -SEBu /standin/{script_name} "$@"\n'
            tree.add_content(place, start.encode(), 0o755)
        tree.add_content("usr/bin/curl", CURL_SCRIPT, 0o755)


def pack_nettools(into: IO[bytes]) -> None:
    """Pack what the helper's Dockerfile installs, and the two programs chx and chx-delay."""
    with tarfile.open(fileobj=into, mode="w") as tar:
        tree = _Tree(tar)
        tree.add_python()
        tree.add_link("usr/bin/python3", find_interpreter())
        for name in NETWORK_TOOLS[1:]:
            found = _find_program(name)
            assert found is not None
            tree.add_program(found, f"usr/sbin/{os.path.basename(found)}")
        firewall = os.path.basename(_find_program("iptables") or "")
        for name in ("iptables", "iptables-save", "iptables-restore"):
            tree.add_link(f"usr/sbin/{name}", firewall)
        for plugin in glob.glob("/usr/lib/*/xtables/*.so") + glob.glob("/usr/lib/xtables/*.so"):
            tree.add_file(plugin, plugin)
        tree.add_shell()
        for program in ("chx", "chx-delay"):
            tree.add_file(str(NETTOOLS_FOLDER / program), f"usr/local/bin/{program}", 0o755)


def _find_program(name: str) -> str | None:
    found = shutil.which(name, path=f"{os.environ.get('PATH', '')}:{PATH}")
    return os.path.realpath(found) if found else None


class _Tree:
    """A file system that is being packed; it takes every path once."""

    def __init__(self, tar: tarfile.TarFile) -> None:
        self._tar = tar
        self._there: set[str] = set()
        for name in _FOLDERS:
            folder = tarfile.TarInfo(name)
            folder.type, folder.mode = tarfile.DIRTYPE, 0o777
            tar.addfile(folder)

    def add_file(self, source: str, place: str, mode: int | None = None) -> None:
        """Add a file, following links."""
        place = os.path.normpath(place).lstrip("/")  # the libraries of a Python from conda are found by `../lib`
        if place in self._there:
            return
        self._there.add(place)
        real = os.path.realpath(source)
        facts = os.stat(real)
        entry = tarfile.TarInfo(place)
        entry.size, entry.mode = facts.st_size, mode or (facts.st_mode & 0o777)
        entry.mtime = int(facts.st_mtime)  # with another time Python would compile its library anew at every start
        with open(real, "rb") as content:
            self._tar.addfile(entry, content)

    def add_link(self, place: str, to: str) -> None:
        """Add a symbolic link."""
        if place not in self._there:
            self._there.add(place)
            entry = tarfile.TarInfo(place)
            entry.type, entry.linkname = tarfile.SYMTYPE, to
            self._tar.addfile(entry, io.BytesIO())

    def add_content(self, place: str, content: bytes, mode: int) -> None:
        """Add a file with this content."""
        entry = tarfile.TarInfo(place)
        entry.size, entry.mode = len(content), mode
        self._tar.addfile(entry, io.BytesIO(content))

    def add_shell(self) -> None:
        """Add Busybox, under each of its names that no other program has."""
        busybox = _find_program(SHELL_PROGRAM)
        assert busybox is not None
        self.add_program(busybox, "usr/sbin/busybox")
        applets = subprocess.run([busybox, "--list"], capture_output=True, text=True, check=True).stdout
        for applet in sorted(set(applets.split()) - {*NETWORK_TOOLS, "python3"}):
            self.add_link(f"bin/{applet}", "/usr/sbin/busybox")

    def add_program(self, source: str, place: str) -> None:
        """Add a program and the libraries it is linked with."""
        self.add_file(source, place, 0o755)
        for library in _list_libraries(source):
            self.add_file(library, library)

    def add_python(self) -> None:
        """Add the interpreter at its path on this machine, and its standard library."""
        self.add_program(find_interpreter(), find_interpreter())
        library = os.path.dirname(os.path.realpath(os.__file__))
        for folder, _, names in os.walk(library):
            if _SKIPPED.search(folder.removeprefix(library)):
                continue
            for name in names:
                file = f"{folder}/{name}"
                self.add_file(file, file)
                if name.endswith(".so"):
                    for other in _list_libraries(file):
                        self.add_file(other, other)


def _list_libraries(program: str) -> Iterator[str]:
    said = subprocess.run(["ldd", program], capture_output=True, text=True, check=False).stdout
    yield from (found for found in re.findall(r"(/[^\s):]+)", said) if os.path.isfile(found) and found != program)
