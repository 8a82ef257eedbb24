"""Check that monitoring does not affect real PD and TiKV servers: `make bystander PROGRAMS=DIR`.

Starts three PD members and three stores on the loopback interface, once without TLS and once with it. Each type of
server is gracefully stopped and restarted, and PD leadership is transferred. These steps run alternately with and
without a console that monitors the cluster and sends read probes. The check fails if the console changes an exit code
or significantly changes the duration of a step.
"""

import argparse
import contextlib
import os
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

from tests.support.ports import reserve_port
from tests.support.real_cluster import SERVERS_OF_A_ROLE, RealCluster, Server, wait_until

MAX_FACTOR, MAX_EXTRA_S = 1.5, 2.0  # tolerance for random variation in step duration


@contextlib.contextmanager
def run_console(cluster: RealCluster) -> Iterator[None]:
    """Run `watch` against the cluster, and yield once it has recorded a round of read probes."""
    home = Path(tempfile.mkdtemp(prefix="console-", dir=cluster.folder))
    environment = {"CHAOS_CONSOLE_HOME": str(home), "CHAOS_CONSOLE_CONFIG": str(cluster.folder / "console.toml")}
    cluster_id = cluster.request_pd("/members")["header"]["cluster_id"]
    command = [sys.executable, "-m", "console", "watch", "--local", str(cluster_id)]
    with subprocess.Popen(
        command, env=os.environ | environment, stdout=subprocess.DEVNULL, start_new_session=True
    ) as console:
        try:
            wait_until(lambda: any('"round"' in p.read_text() for p in home.glob("records/*.jsonl")), "a read")
            yield
            if console.poll() is not None:
                raise SystemExit(f"bystander: the console has ended with {console.returncode}")
        finally:
            console.send_signal(signal.SIGTERM)


class Steps:
    """Runs the steps and records their durations and exit codes. Runs with and without a console use one each."""

    def __init__(self, cluster: RealCluster) -> None:
        self._cluster = cluster
        self.seconds: dict[str, list[float]] = defaultdict(list)
        self.codes: dict[str, set[int]] = defaultdict(set)

    def restart_store(self) -> None:
        """Restart the store with the most region leaders, because a store without leaders would stop faster."""
        wait_until(self._cluster.is_replicated, "a replica of each region on each store")
        self._restart("a store", self._cluster.find_busiest_store())

    def restart_members(self) -> None:
        cluster = self._cluster
        self._restart("PD's follower", cluster.members[self._find_follower()])
        self._restart("PD's leader", cluster.members[cluster.find_leader()])
        successor = self._find_follower()
        with self._measure("change PD's leader"):
            cluster.request_pd(f"/leader/transfer/{successor}", "POST")
            wait_until(lambda: cluster.find_leader() == successor, f"the leadership of {successor}")

    def describe(self, step: str) -> str:
        codes = ", ".join(map(str, sorted(self.codes[step])))
        return f"{statistics.median(self.seconds[step]):5.1f} s" + (f", code {codes}" if codes else "")

    def _find_follower(self) -> str:
        wait_until(lambda: self._cluster.find_leader() is not None, "a leader of PD")
        return min(self._cluster.members.keys() - {self._cluster.find_leader()})

    def _restart(self, what: str, server: Server) -> None:
        with self._measure(f"stop {what}"):
            self.codes[f"stop {what}"].add(server.stop())
        with self._measure(f"start {what}"):
            server.start()
            self._cluster.wait_for_health(server)
        wait_until(lambda: self._cluster.find_leader() is not None, "a leader of PD")

    @contextlib.contextmanager
    def _measure(self, step: str) -> Iterator[None]:
        time.sleep(3)  # give the console time to connect to a restarted server
        began = time.monotonic()
        yield
        self.seconds[step].append(time.monotonic() - began)


def check_cluster(programs: Path, turns: int, *, has_tls: bool) -> bool:
    """Print the results of each step, and return True if the console affected none of them."""
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="chaos-bystander-")))
        ports = [stack.enter_context(reserve_port()) for _ in range(4 * SERVERS_OF_A_ROLE)]
        cluster = RealCluster(programs, folder, iter(ports), has_tls=has_tls)
        stack.enter_context(cluster.run())
        alone = Steps(cluster)
        watched = Steps(cluster)
        # Restart the stores first. They transfer their leaders through PD, and a PD leader change delays that.
        for take_steps in (Steps.restart_store, Steps.restart_members):
            for _ in range(turns):  # alternate, so that changes in host load affect both sides
                take_steps(alone)
                with run_console(cluster):
                    take_steps(watched)
    print(f"{'with TLS' if has_tls else 'without TLS':<22}{'alone':<20}watched")
    changed = [step for step in alone.seconds if is_changed(step, alone, watched)]
    for step in alone.seconds:
        print(f"{step:<22}{alone.describe(step):<20}{watched.describe(step):<20}{'CHANGED' if step in changed else ''}")
    print(f"medians of {turns} turns; {os.cpu_count()} cores, with a load of {os.getloadavg()[1]:.1f}", flush=True)
    return not changed


def is_changed(step: str, alone: Steps, watched: Steps) -> bool:
    shorter_s, longer_s = sorted(statistics.median(steps.seconds[step]) for steps in (alone, watched))
    return longer_s > MAX_FACTOR * shorter_s + MAX_EXTRA_S or watched.codes[step] != alone.codes[step]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the folder with pd-server and tikv-server")
    parser.add_argument("--turns", type=int, default=3, help="how often each step is taken")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("bystander: ended by SIGTERM"))  # stops the servers too
    results = [check_cluster(options.programs.resolve(), options.turns, has_tls=has_tls) for has_tls in (False, True)]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
