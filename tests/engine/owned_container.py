"""A container with settings of its own on a real engine.

Everything is read through the Docker CLI, so the engine can be on another machine, with cgroup v1 or v2.
"""

from typing import Any

from console.platforms.docker.faults.helper import HELPER_IMAGE
from tests.faults.docker.owned_cluster import OWN_WRITE_RATE, TARGET

from .docker_environment import MEMORY_LIMIT, TEST_LABEL, DockerEnv

# These may end the process. They are refused if the network namespace has its own settings.
RESTARTING_KINDS = (
    "kill",
    "stop",
    "restart",
    "crash-loop",
    "long-absence",
    "rolling-restart",
    "memory",
    "disk-hang",
    "disk-error",
)
QDISC_KINDS = ("bandwidth", "latency", "reorder", "duplicate", "corrupt")  # refused if the target has a root qdisc
OWN_QDISC = "tc qdisc add dev eth0 root handle 1: tbf rate 1gbit burst 1mb latency 50ms"
OWN_RULE = "iptables -A INPUT -i eth0 -p tcp --dport 9 -j DROP"
OWN_ROUTE = "ip route add 198.18.255.0/24 dev eth0"
# BusyBox's shell may prefer its own tc, which cannot add qdiscs.
_DEFINE_TC = 'tc() { "$(ls /usr/sbin/tc /sbin/tc 2>/dev/null | head -n 1)" "$@"; }; '
_SHOW_NETWORK = "iptables-save | grep -e '^-A' -e '^:.* - '; tc qdisc show | sed 's/refcnt [0-9]*//'; ip route"
# Other tests remove their cgroups during the search, which makes `find` print errors.
_SHOW_LIMITS = """for group in $(find /cgroup -maxdepth 4 -type d -name '*{id}*' 2>/dev/null | sort); do
  cd $group
  grep -sH . cpu.cfs_*_us cpu.max memory.*limit_in_bytes memory.max memory.swap.max blkio.throttle.*_device io.max
done; true"""
_SHOW_DISK = """block=/sys/dev/block/$(awk '$5 == "/data" {print $3}' /proc/self/mountinfo)
[ ! -e $block/partition ] || block=$block/..
sed -n 's,^DEVNAME=,/dev/,p' $block/uevent"""


class OwnedContainer:
    """The store `TARGET`, with its own limits, restart policy, label, ports, firewall rule, route and qdisc."""

    def __init__(self, lab_env: DockerEnv) -> None:
        self.lab_env = lab_env

    async def run_script(self, script: str) -> str:
        """Run a script in the target's network namespace, with its volume at /data and all cgroups at /cgroup."""
        lab_env = self.lab_env
        return await lab_env.run_docker(
            "run", "--rm", "--memory", MEMORY_LIMIT, "--label", f"{TEST_LABEL}={lab_env.token}",
            "--cap-add", "NET_ADMIN",
            "--network", f"container:{lab_env.name(TARGET)}", "--volume", "/sys/fs/cgroup:/cgroup:ro",
            "--volume", f"{lab_env.name_volume(TARGET)}:/data:ro", "--entrypoint", "sh", HELPER_IMAGE,
            "-c", _DEFINE_TC + script,
        )  # fmt: skip

    async def recreate(self, *options: str) -> None:
        """Recreate the target with these `docker run` options, until the next test."""
        await self.lab_env.recreate_with(TARGET, "STANDIN_OWN_SETTINGS=1", options=options)
        await self.lab_env.wait_until_well()

    async def configure(self, kind: str) -> None:
        disk = (await self.run_script(_SHOW_DISK)).strip()
        options = [
            "--device-write-bps", f"{disk}:{OWN_WRITE_RATE}", "--device-write-iops", f"{disk}:5000",
            "--cpu-period", "50000", "--cpu-quota", "40000", "--memory-swap", "96m",
            "--restart", "on-failure:3", "--label", "owner=storage", "--network-alias", "own",
        ]  # fmt: skip
        if kind in RESTARTING_KINDS:
            await self.recreate(*options)
            return
        await self.recreate(*options, "--publish", "127.0.0.1::20160")
        commands = [OWN_RULE, OWN_ROUTE] if kind in QDISC_KINDS else [OWN_RULE, OWN_ROUTE, OWN_QDISC]
        await self.run_script(" && ".join(commands))

    async def capture(self) -> dict[str, Any]:
        raw = await self.lab_env.inspect(TARGET)
        (endpoint,) = raw["NetworkSettings"]["Networks"].values()
        kernel = await self.run_script(f"{_SHOW_NETWORK}; {_SHOW_LIMITS.format(id=raw['Id'])}")
        return {
            "status": raw["State"]["Status"],
            "config": raw["Config"],
            "host config": raw["HostConfig"],
            "ports": raw["NetworkSettings"]["Ports"],
            "endpoint": (sorted(endpoint["Aliases"]), endpoint["IPAMConfig"] or {}),
            "kernel": [line for line in kernel.splitlines() if "DOCKER_" not in line],  # the resolver's ports change
        }
