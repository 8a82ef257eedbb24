"""Runs the guest under QEMU. Its only connection is SSH on a loopback port, which carries all forwarded ports."""

import asyncio
import os
import re
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.ports import reserve_port

from .guest_image import GuestError

QEMU = "qemu-system-x86_64"
MEMORY_MB = 2048
CORES = 2
BOOT_TIMEOUT_S = 600
SCRIPT_TIMEOUT_S = 300
_EXIT_WITH_PARENT = ("setpriv", "--pdeathsig", "KILL")


def choose_accelerator() -> str:
    """Return `kvm` if this user can use hardware virtualization, and `tcg` for emulation otherwise."""
    has_extension = re.search(r"\b(vmx|svm)\b", Path("/proc/cpuinfo").read_text())
    return "kvm" if has_extension and os.access("/dev/kvm", os.R_OK | os.W_OK) else "tcg"


class Guest:
    """A root shell in a running guest. Changes to its disk survive `reboot`, and are discarded when QEMU exits."""

    def __init__(self, image: Path, folder: Path, ssh_port: int, qemu: subprocess.Popen[bytes]) -> None:
        self.image = image
        self.ssh_port = ssh_port
        self.docker_host = f"unix://{folder}/docker.sock"
        self._folder = folder
        self._qemu = qemu
        self._forwards = [f"{folder}/docker.sock:/run/docker.sock"]
        self._boot_id = ""

    def run_now(self, script: str) -> str:
        """Run a script as root and return its output. Raises GuestError if any of its commands fails."""
        done = self._call_ssh("sh -es", script=f"{{\n{script}\n}} </dev/null")
        if done.returncode:
            raise GuestError(f"exit code {done.returncode} from {script[:300]}: {done.stdout}{done.stderr}")
        return done.stdout

    async def run(self, script: str) -> str:
        """Call `run_now` in a thread."""
        return await asyncio.to_thread(self.run_now, script)

    def forward_port(self, port: int) -> None:
        """Forward a loopback port of the host to the same loopback port of the guest."""
        forward = f"127.0.0.1:{port}:127.0.0.1:{port}"
        self._forwards.append(forward)
        self._open_forward(forward)

    def reboot(self) -> None:
        """Reset the guest without stopping its services, and wait until it has booted."""
        self.run_now("sync; systemd-run --quiet --on-active=1 --timer-property=AccuracySec=1ms reboot -ff")
        self.connect()

    def connect(self) -> None:
        """Wait until a new boot has finished, and open the forwarded ports."""
        deadline = time.monotonic() + BOOT_TIMEOUT_S
        while (boot_id := self._read_boot_id()) in ("", self._boot_id):
            if self._qemu.poll() is not None or time.monotonic() > deadline:
                output = (self._folder / "console.log").read_text(errors="replace")
                raise GuestError(f"the guest did not boot: {output[-2000:]}")
            time.sleep(2)
        self._boot_id = boot_id
        self.run_now("systemctl is-system-running --wait || systemctl is-active docker")
        for forward in self._forwards:
            self._open_forward(forward)

    def disconnect(self) -> None:
        """Close the SSH connection and its forwarded ports."""
        self._call_ssh("-O", "exit")

    def _read_boot_id(self) -> str:
        self.disconnect()
        return self._call_ssh("cat /proc/sys/kernel/random/boot_id").stdout

    def _open_forward(self, forward: str) -> None:
        done = self._call_ssh("-O", "forward", "-L", forward)
        if done.returncode:
            raise GuestError(f"failed to forward {forward}: {done.stderr}")

    def _call_ssh(self, *words: str, script: str = "") -> subprocess.CompletedProcess[str]:
        settings = {
            "BatchMode": "yes",
            "IdentitiesOnly": "yes",
            "IdentityFile": self.image / "key",
            "UserKnownHostsFile": self.image / "known_hosts",
            "ControlMaster": "auto",
            "ControlPath": self._folder / "ssh.sock",
            "ControlPersist": "yes",
            "StreamLocalBindUnlink": "yes",
            "ConnectTimeout": 15,
            "ServerAliveInterval": 10,
            "Port": self.ssh_port,
        }
        options = [f"-o{name}={value}" for name, value in settings.items()]
        command = ["ssh", "-F", "none", *options, "root@127.0.0.1", *words]
        return subprocess.run(
            command, input=script, capture_output=True, text=True, timeout=SCRIPT_TIMEOUT_S, check=False
        )


@contextmanager
def start_guest(image: Path) -> Iterator[Guest]:
    """Boot the image from `prepare_image`, and kill the guest at the end of the block."""
    if not shutil.which(QEMU):
        raise GuestError(f"{QEMU} not found; on Debian, install qemu-system-x86")
    with tempfile.TemporaryDirectory(prefix="guest-") as name, reserve_port() as ssh_port:
        folder = Path(name)
        with (folder / "console.log").open("wb") as log:
            qemu = subprocess.Popen(_build_command(image, ssh_port), stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        guest = Guest(image, folder, ssh_port, qemu)
        try:
            guest.connect()
            yield guest
        finally:
            qemu.kill()
            qemu.wait()
            guest.disconnect()


def _build_command(image: Path, ssh_port: int) -> list[str]:
    return [
        *_EXIT_WITH_PARENT, QEMU, "-accel", choose_accelerator(), "-smp", str(CORES), "-m", str(MEMORY_MB),
        "-nodefaults", "-display", "none", "-serial", "stdio", "-device", "virtio-rng-pci",
        "-kernel", str(image / "kernel"), "-initrd", str(image / "initrd"),
        "-append", "root=/dev/vda rw console=ttyS0 quiet mitigations=off",  # mitigations slow down emulation
        "-drive", f"file={image / 'disk'},format=raw,if=virtio,snapshot=on",
        "-nic", f"user,model=virtio-net-pci,restrict=on,hostfwd=tcp:127.0.0.1:{ssh_port}-:22",
    ]  # fmt: skip
