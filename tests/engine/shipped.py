"""The shipped docker-compose.yaml on a real engine, with stand-ins for its images: started and stopped by the console's
own commands, on free ports, as a project of its own."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from tests.faults.shell import CommandResult, Shell
from tests.ports import reserve_port

from . import images
from .realbed import RealBed

PORT_VARIABLES = ("PD0_PORT", "PD1_PORT", "PD2_PORT", "TIKV0_STATUS_PORT", "TIKV1_STATUS_PORT", "TIKV2_STATUS_PORT")
IMAGE_VARIABLES = ("PD_IMAGE", "TIKV_IMAGE", "YCSB_IMAGE")
ENTRY_POINT = 'ENTRYPOINT ["/pd-server"]'  # as in PD's own image; the Compose file sets the other entry points
PROJECT_FILTER = "label=com.docker.compose.project="
CLIENT_RATE = "150"  # operations a second, which the interpreters of a small machine manage easily


class Shipped(RealBed):
    """The lab that `chaos-console up` gives to a new user, with stand-ins for its programs."""

    def __init__(self, docker_host: str) -> None:
        super().__init__(docker_host)
        self._ports = ExitStack()

    def prepare(self) -> None:
        """Build only the images: Compose creates the networks and volumes."""
        self.make_image()
        self._prepare_nettools()

    def make_image(self) -> None:
        """Build one image for all three: the Compose file says what each of them runs."""
        self._import(images.pack_standins, self.image, ENTRY_POINT)

    def create_shell(self, home: Path, **more: str) -> Shell:
        """Return a shell for this engine, with the variables that the Compose file reads."""
        ours = {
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
        """Remove what a test left of the project, and the images."""
        mark = f"{PROJECT_FILTER}{self.project}"
        for what, away in (("ps -a", "rm -f -v"), ("network ls", "network rm"), ("volume ls", "volume rm")):
            if found := self.run_docker_now(*what.split(), "-q", "--filter", mark).split():
                self.run_docker_now(*away.split(), *found, code=None)
        self._ports.close()
        super().close()


@dataclass(frozen=True)
class _LabShell(Shell):
    """A shell whose commands use the lab's images and ports instead of the developer's."""

    variables: Mapping[str, str]

    @property
    def env(self) -> dict[str, str]:
        """The environment with the variables that the Compose file reads."""
        return {k: v for k, v in super().env.items() if k != "NOFILE"} | dict(self.variables)


def read_error_line(said: CommandResult) -> str:
    """Return the single line that a failed command wrote to stderr."""
    (line,) = said.err.strip().splitlines()
    return line
