"""Models the go-ycsb process: startup output, a summary block every second, and signal handling."""

from console.sim.physics.engine.containers import SimContainer, format_log_line
from console.sim.physics.engine.engine import SimEngine
from console.sim.physics.kernel.kernel import SimKernel
lazy from console.sim.physics.pd.cluster import PdCluster

from . import log_lines
from .ycsb_text import format_block, format_distribution, format_end, format_header
lazy from .workload import SimWorkload

PRINT_INTERVAL_S = 1.0
START_S = (0.15, 0.4)
CLUSTER_ID_TRIES = 100  # one try per second, then "create db tikv failed" (docs/facts/tikv.md 4.4)
EXIT_S = (0.05, 0.2)
# In tests/records/, an interval is occasionally tens of milliseconds late.
LATE_INTERVAL_SHARE = 0.08
LATE_INTERVAL_S = (0.01, 0.11)


class LoadProcess:
    """The `ContainerProcess` of the load generator's container."""

    def __init__(self, kernel: SimKernel, engine: SimEngine) -> None:
        self.kernel = kernel
        self.engine = engine
        self.container: SimContainer
        self.workload: SimWorkload
        self.pd: PdCluster
        # Incremented on each start and exit. Scheduled callbacks of an earlier generation do nothing.
        self._generation = 0
        self._began = 0.0  # start time of the current run
        self._ticks = 0  # intervals scheduled so far in this run
        self._missed_interval = False  # a summary block was due while the container was paused

    def is_listening(self, _port: int, /) -> bool:
        """Return False, because the load generator has no open ports."""
        return False

    # -- lifecycle -------------------------------------------------------------------------------------------------

    def start(self) -> None:
        """Start the process. The run begins once a PD leader is reachable."""
        self._generation += 1
        generation = self._generation
        self.print_line(format_distribution(self.kernel.spec))
        self.kernel.call_later(self.kernel.chance("load").uniform(*START_S), lambda: self._find_pd(generation, 0))

    def start_running(self) -> None:
        """Start the run immediately, for a process that is already running when the simulation begins."""
        self._generation += 1
        self.print_line(format_distribution(self.kernel.spec))
        self._begin_run(self._generation)

    def _find_pd(self, generation: int, tries: int) -> None:
        if generation != self._generation:
            return
        if self.container.running and self.pd.find_leader_for(self.container) is not None:
            with self.kernel.change():
                self._begin_run(generation)
            return
        if tries >= CLUSTER_ID_TRIES:
            self.print_line("create db tikv failed [PD:client:ErrClientGetLeader]get leader from all members failed")
            self.engine.end_process(self.container, 1)
            return
        if self.container.running:
            self.write_log(log_lines.format_no_cluster_id())
        self.kernel.call_later(1.0, lambda: self._find_pd(generation, tries + 1))

    def _begin_run(self, generation: int) -> None:
        names = [f"{name}:2379" for name in sorted(self.pd.members)]
        self.write_log(
            f'[INFO] [client.go:392] ["[pd] create pd client with endpoints"] [pd-address="[{",".join(names)}]"]'
        )
        self.workload.routes.reset()
        self.workload.routes.refresh()
        self.workload.pd.find_leader()
        self.write_log(f'[INFO] [base_client.go:105] ["[pd] init cluster id"] [cluster-id={self.pd.id}]')
        for line in format_header(self.kernel.spec, names):
            self.print_line(line)
        self.workload.start_run()
        self._began = self.kernel.now
        self._ticks = 0
        self._missed_interval = False
        self._schedule_interval(generation)

    def handle_exit(self) -> None:
        """End the run and cancel pending output."""
        self._generation += 1
        self.workload.end_run()

    def handle_signal(self, number: int) -> None:
        """On SIGINT, SIGTERM, SIGHUP or SIGQUIT, print the final results and exit with code 0."""
        if number not in (1, 2, 3, 15):
            return
        name = {1: "hangup", 2: "interrupt", 3: "quit", 15: "terminated"}[number]
        generation = self._generation
        self.print_line("")
        self.print_line(f"Got signal [{name}] to exit.")
        self.kernel.call_later(self.kernel.chance("load").uniform(*EXIT_S), lambda: self._finish_run(generation))

    def _finish_run(self, generation: int) -> None:
        if generation != self._generation:
            return
        run = self.workload.flush_histograms()
        if run is not None:
            for _ in range(min(8, self.kernel.spec.threads) // 2):
                self.print_line("operation err: context canceled")
            for line in format_end(self.kernel.now - self._began):
                self.print_line(line)
            for line in format_block(self.kernel.now, run.histograms, run.first_sample_at):
                self.print_line(line)
        self.engine.end_process(self.container, 0)

    def handle_pause(self, paused: bool) -> None:
        """On unpause, print a missed summary block immediately, as Go's ticker would."""
        if not paused and self._missed_interval:
            self._missed_interval = False
            generation = self._generation

            def print_if_current() -> None:
                if generation == self._generation:
                    self._print_block()

            self.kernel.call_later(0.005, print_if_current)

    # -- results ---------------------------------------------------------------------------------------------------

    def _schedule_interval(self, generation: int) -> None:
        """Schedule the next summary block relative to the start of the run, so that delays do not accumulate."""
        self._ticks += 1
        chance = self.kernel.chance("load")
        delay_s = chance.uniform(0.0, 0.003)
        if self.kernel.spec.noise > 0 and chance.random() < LATE_INTERVAL_SHARE:
            delay_s += chance.uniform(*LATE_INTERVAL_S)
        self.kernel.call_at(
            self._began + self._ticks * PRINT_INTERVAL_S + delay_s, lambda: self._run_interval(generation)
        )

    def _run_interval(self, generation: int) -> None:
        if generation != self._generation:
            return
        self._schedule_interval(generation)
        if self.container.running:
            self._print_block()
        else:
            self._missed_interval = True
        self.workload.start_second()

    def _print_block(self) -> None:
        run = self.workload.flush_histograms()
        if run is None or not self.container.running:
            return
        for line in format_block(self.kernel.now, run.histograms, run.first_sample_at):
            self.print_line(line)

    def print_line(self, text: str) -> None:
        """Write a line to standard output."""
        self.container.log.write(self.kernel.get_wall_time_ns(), text)

    def write_log(self, text: str) -> None:
        """Write a client-go log line, unless the client is frozen. `text` starts with `[LEVEL] [file]`."""
        if self.container.running:
            # Drop the outermost brackets, which `format_log_line` adds back. Text in any other form is written as is.
            level, _, rest = text[1:].partition("] [")
            if rest:
                text = format_log_line(self.kernel.get_wall_time(), level, rest[:-1])
            self.container.log.write(self.kernel.get_wall_time_ns(), text)
