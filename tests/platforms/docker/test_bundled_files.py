"""Test the bundled Compose file and helper script under the conditions of users' machines."""

import hashlib
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

from console.platforms.docker.engine.compose import find_compose_file
from console.platforms.docker.faults.helper import HELPER_IMAGE
from console.platforms.docker.images import HELPER_DIRECTORY


def test_every_service_clears_the_docker_proxy_setting() -> None:
    names = [f"{scheme}_proxy" for scheme in ("http", "https", "ftp", "all")]
    cleared = dict.fromkeys([*names, *map(str.upper, names)], "")
    for name, service in yaml.safe_load(find_compose_file().read_text())["services"].items():
        assert cleared.items() <= service.get("environment", {}).items(), name


@pytest.mark.skipif(not (shutil.which("busybox") and shutil.which("unshare")), reason="requires BusyBox and unshare")
@pytest.mark.parametrize("device", ["/dev/sda1", "/dev/mapper/ubuntu--vg-ubuntu--lv"])
def test_helper_reads_free_space_with_any_device_name(device: str, tmp_path: Path) -> None:
    (tmp_path / "df").symlink_to(str(shutil.which("busybox")))
    (tmp_path / "volume").mkdir()
    script = 'mount -t tmpfs -o size=7m "$0" volume && echo mounted && PATH="$PWD:$PATH" sh "$1" free "$PWD/volume"'
    command = ["unshare", "--map-root-user", "--mount", "sh", "-c", script, device, str(HELPER_DIRECTORY / "chx")]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    if not result.stdout:
        pytest.skip(f"cannot mount in a private namespace: {result.stderr}")
    assert result.stdout.split() == ["mounted", "7"]


def test_helper_tag_changes_with_its_contents() -> None:
    """Engines keep an image with a known tag. If its behavior changes, increase the tag, then update both values."""
    contents = b"".join((HELPER_DIRECTORY / name).read_bytes() for name in ("Dockerfile", "chx", "chx-delay"))
    assert (HELPER_IMAGE, hashlib.sha256(contents).hexdigest()[:12]) == ("chaos-console/nettools:2", "bea9d507b0c9")
