"""Builds container images from the host's Python interpreter and network tools, so that no registry is needed."""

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
    """Return the real path of the Python interpreter, outside any virtual environment."""
    return os.path.realpath(sys.executable)


def explain_no_shell() -> str:
    """Return the reason the mock server image cannot be built, or an empty string if it can."""
    return (
        ""
        if _find_program(SHELL_PROGRAM)
        else f"no {SHELL_PROGRAM} on this machine, which is the shell of the stand-ins' image"
    )


def list_missing_tools() -> str:
    """Return a comma-separated list of the tools that the network helper needs but are not installed."""
    return ", ".join(name for name in NETWORK_TOOLS if _find_program(name) is None)


def pack_standins(into: IO[bytes], launcher: Path | None = None) -> None:
    """Write a tar archive with Python, a shell and the mock servers, installed at the paths of the real binaries.

    Args:
        launcher: A Python script that runs each mock server, given its path and arguments.
    """
    with tarfile.open(fileobj=into, mode="w") as tar:
        tree = _Tree(tar)
        tree.add_python()
        tree.add_shell()
        for script in sorted((ENGINE_FOLDER / "standin").glob("*.py")):
            tree.add_file(str(script), f"standin/{script.name}")
        python = f"{find_interpreter()} -SEBu"
        if launcher:
            tree.add_file(str(launcher), f"standin/{launcher.name}")
            python += f" /standin/{launcher.name}"
        for place, script_name in STANDIN_SCRIPTS.items():
            # Run under the interpreter's process name, so that killing `pd-server` by name does not hit a mock.
            start = f'#!/bin/sh\nexec {python} /standin/{script_name} "$@"\n'
            tree.add_content(place, start.encode(), 0o755)
        tree.add_content("usr/bin/curl", CURL_SCRIPT, 0o755)


def pack_nettools(into: IO[bytes]) -> None:
    """Write a tar archive with the tools from the helper's Dockerfile, plus `chx` and `chx-delay`."""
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
    """Builds a root file system in a tar archive, skipping duplicate paths."""

    def __init__(self, tar: tarfile.TarFile) -> None:
        self._tar = tar
        self._there: set[str] = set()
        for name in _FOLDERS:
            folder = tarfile.TarInfo(name)
            folder.type, folder.mode = tarfile.DIRTYPE, 0o777
            tar.addfile(folder)

    def add_file(self, source: str, place: str, mode: int | None = None) -> None:
        """Add a host file, following symlinks."""
        place = os.path.normpath(place).lstrip("/")  # conda's Python has library paths containing `../lib`
        if place in self._there:
            return
        self._there.add(place)
        real = os.path.realpath(source)
        facts = os.stat(real)
        entry = tarfile.TarInfo(place)
        entry.size, entry.mode = facts.st_size, mode or (facts.st_mode & 0o777)
        entry.mtime = int(facts.st_mtime)  # a changed mtime would invalidate Python's cached bytecode
        with open(real, "rb") as content:
            self._tar.addfile(entry, content)

    def add_link(self, place: str, to: str) -> None:
        if place not in self._there:
            self._there.add(place)
            entry = tarfile.TarInfo(place)
            entry.type, entry.linkname = tarfile.SYMTYPE, to
            self._tar.addfile(entry, io.BytesIO())

    def add_content(self, place: str, content: bytes, mode: int) -> None:
        entry = tarfile.TarInfo(place)
        entry.size, entry.mode = len(content), mode
        self._tar.addfile(entry, io.BytesIO(content))

    def add_shell(self) -> None:
        """Add BusyBox and symlinks for its applets, except those provided by another binary."""
        busybox = _find_program(SHELL_PROGRAM)
        assert busybox is not None
        self.add_program(busybox, "usr/sbin/busybox")
        applets = subprocess.run([busybox, "--list"], capture_output=True, text=True, check=True).stdout
        for applet in sorted(set(applets.split()) - {*NETWORK_TOOLS, "python3"}):
            self.add_link(f"bin/{applet}", "/usr/sbin/busybox")

    def add_program(self, source: str, place: str) -> None:
        """Add a binary and its shared libraries."""
        self.add_file(source, place, 0o755)
        for library in _list_libraries(source):
            self.add_file(library, library)
            if not library.startswith(("/lib", "/usr/lib")):  # The image lacks the host's loader cache.
                self.add_link(f"usr/lib/{os.path.basename(library)}", library)

    def add_python(self) -> None:
        """Add the Python interpreter and standard library at their host paths."""
        self.add_program(find_interpreter(), find_interpreter())
        library = os.path.dirname(os.path.realpath(os.__file__))
        for folder, _, names in os.walk(library):
            if _SKIPPED.search(folder.removeprefix(library)):
                continue
            for name in names:
                if ".opt-" in name:  # bytecode for `python -O`
                    continue
                file = f"{folder}/{name}"
                self.add_file(file, file)
                if name.endswith(".so"):
                    for other in _list_libraries(file):
                        self.add_file(other, other)


def _list_libraries(program: str) -> Iterator[str]:
    said = subprocess.run(["ldd", program], capture_output=True, text=True, check=False).stdout
    yield from (found for found in re.findall(r"(/[^\s):]+)", said) if os.path.isfile(found) and found != program)
