"""Runs the bundled docker-compose.yaml on a real engine, with mock images, free ports and a unique project name.

Tests start and stop the lab with the console's `up` and `down` commands.
"""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from tests.faults.shell import CommandResult, Shell
from tests.support.ports import reserve_port

from . import images
from .docker_environment import DockerEnv

PORT_VARIABLES = (
    "PD0_PORT",
    "PD1_PORT",
    "PD2_PORT",
    "TIKV0_STATUS_PORT",
    "TIKV1_STATUS_PORT",
    "TIKV2_STATUS_PORT",
    "TIKV0_PORT",
    "TIKV1_PORT",
    "TIKV2_PORT",
)
IMAGE_VARIABLES = ("PD_IMAGE", "TIKV_IMAGE", "YCSB_IMAGE")
ENTRY_POINT = 'ENTRYPOINT ["/pd-server"]'  # matches the PD image; the Compose file sets the other entry points
PROJECT_FILTER = "label=com.docker.compose.project="
CLIENT_RATE = "150"  # operations per second; low enough for the Python mocks on a small machine
# Every lab starts with this in its Docker config, as on a company laptop. Nothing listens on the port.
PROXY_URL = "http://127.0.0.1:1"
PROXIES = {"default": dict.fromkeys(("httpProxy", "httpsProxy", "ftpProxy", "allProxy"), PROXY_URL)}


class Shipped(DockerEnv):
    """The lab created by `chaos-console up`, with mock servers instead of the real binaries."""

    def prepare(self) -> None:
        """Build only the images, because Compose creates the networks and volumes."""
        self.make_image()
        self._prepare_nettools()

    def make_image(self) -> None:
        """Build a single image for PD, TiKV and go-ycsb. The Compose file selects the binary to run."""
        self._import(images.pack_standins, self.image, ENTRY_POINT)

    def create_shell(self, home: Path, **more: str) -> Shell:
        """Return a shell for this engine, with the variables that the Compose file reads."""
        config_directory = home / "docker"
        config_directory.mkdir(parents=True, exist_ok=True)
        config = {"proxies": PROXIES, "cliPluginsExtraDirs": [str(Path.home() / ".docker/cli-plugins")]}
        (config_directory / "config.json").write_text(json.dumps(config))
        ours = {
            "DOCKER_CONFIG": str(config_directory),
            **dict.fromkeys(IMAGE_VARIABLES, self.image),
            **{name: str(self._ports.enter_context(reserve_port())) for name in PORT_VARIABLES},
        }
        return _LabShell(self, home, {**ours, "DOCKER_HOST": self.docker_host, "YCSB_TARGET": CLIENT_RATE, **more})

    def list_remains(self) -> str:
        """List the project's containers, networks and volumes, whatever their state."""
        mark = f"{PROJECT_FILTER}{self.project}"
        found = self.run_docker_now("ps", "-a", "--filter", mark, "--format", "container {{.Names}}")
        found += self.run_docker_now("network", "ls", "--filter", mark, "--format", "network {{.Name}}")
        return found + self.run_docker_now("volume", "ls", "--filter", mark, "--format", "volume {{.Name}}")

    def close(self) -> None:
        """Remove the project's remaining resources and the images."""
        mark = f"{PROJECT_FILTER}{self.project}"
        for what, away in (("ps -a", "rm -f -v"), ("network ls", "network rm"), ("volume ls", "volume rm")):
            if found := self.run_docker_now(*what.split(), "-q", "--filter", mark).split():
                self.run_docker_now(*away.split(), *found, code=None)
        super().close()


@dataclass(frozen=True)
class _LabShell(Shell):
    """A shell whose commands use the lab's images and ports instead of the developer's."""

    variables: Mapping[str, str]

    @property
    def env(self) -> dict[str, str]:
        """The base environment plus the variables that the Compose file reads."""
        return {k: v for k, v in super().env.items() if k != "NOFILE"} | dict(self.variables)


def read_error_line(said: CommandResult) -> str:
    """Return the single line that a failed command wrote to stderr."""
    (line,) = said.err.strip().splitlines()
    return line
