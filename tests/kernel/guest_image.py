"""Builds the guest's disk image from Debian packages, and caches it outside the checkout."""

import hashlib
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

SUITE = "bookworm"
PACKAGES = (
    "linux-image-cloud-amd64", "systemd-sysv", "udev", "dbus", "libpam-systemd", "apparmor", "docker.io",
    "openssh-server", "sudo", "iproute2", "nftables", "iptables", "strace", "python3", "socat", "procps",
)  # fmt: skip
DISK_SIZE = "6G"  # The image is sparse, and this bounds what a guest can write to the host's disk.
BUILD_TIMEOUT_S = 1500
DEPLOY_USER = "tidb"
# Runs inside the new root file system. 10.0.2.15 is the address to which QEMU forwards ports.
_CONFIGURE = f"""set -e
echo guest >/etc/hostname
echo '127.0.0.1 localhost guest' >/etc/hosts
: >/etc/resolv.conf
printf '[Match]\\nName=en*\\n[Network]\\nAddress=10.0.2.15/24\\n' >/etc/systemd/network/guest.network
systemctl enable systemd-networkd
systemctl mask systemd-networkd-wait-online apt-daily.timer apt-daily-upgrade.timer fstrim.timer
useradd --create-home --shell /bin/bash {DEPLOY_USER}
echo '{DEPLOY_USER} ALL=(ALL) NOPASSWD:ALL' >/etc/sudoers.d/{DEPLOY_USER}
ssh-keygen -q -t ed25519 -N '' -C guest -f /etc/ssh/client_key
echo 'AuthorizedKeysFile /etc/ssh/client_key.pub' >/etc/ssh/sshd_config.d/guest.conf
"""


class GuestError(Exception):
    """The guest could not be built, started or reached."""


def prepare_image() -> Path:
    """Return the directory with the guest's disk, kernel and SSH keys, building it if the recipe has changed."""
    recipe = hashlib.sha256(repr((SUITE, PACKAGES, DISK_SIZE, _CONFIGURE)).encode()).hexdigest()[:12]
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "chaos-console-guest"
    image = cache / recipe
    if image.exists():
        return image
    if os.geteuid() or not shutil.which("mmdebstrap"):
        raise GuestError("building the guest requires root and mmdebstrap")
    cache.mkdir(parents=True, exist_ok=True, mode=0o700)
    with tempfile.TemporaryDirectory(dir=cache) as work:
        root, draft = Path(work, "root"), Path(work, "image")
        _install_packages(root)
        _export_image(root, draft)
        draft.rename(image)
    return image


def _install_packages(root: Path) -> None:
    # In a private mount namespace, an interrupted build cannot leave the host's /dev or /sys mounted below `root`.
    options = ["--variant=minbase", "--architectures=amd64", f"--include={','.join(PACKAGES)}"]
    _run("unshare", "--mount", "mmdebstrap", *options, SUITE, str(root))
    _run("chroot", str(root), "sh", "-c", _CONFIGURE)


def _export_image(root: Path, image: Path) -> None:
    image.mkdir()
    shutil.copy(root / "vmlinuz", image / "kernel")
    shutil.copy(root / "initrd.img", image / "initrd")
    shutil.move(root / "etc/ssh/client_key", image / "key")
    (image / "known_hosts").write_text(f"* {(root / 'etc/ssh/ssh_host_ed25519_key.pub').read_text()}")
    _run("mke2fs", "-q", "-t", "ext4", "-d", str(root), str(image / "disk"), DISK_SIZE)


def _run(*command: str) -> None:
    done = subprocess.run(command, capture_output=True, text=True, timeout=BUILD_TIMEOUT_S, check=False)
    if done.returncode:
        raise GuestError(f"failed to build the guest: {(done.stdout + done.stderr)[-2000:]}")
