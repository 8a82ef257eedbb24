"""TiDB metrics and error codes for tests of SQL outages."""

from collections import Counter

from console.model.observation import Observation
from console.monitor.diagnose.pipeline import DiagnosisPipeline

DUPLICATE_KEY = 1062
SYNTAX_ERROR = 1064
NO_SUCH_TABLE = 1146
READ_ONLY_MODE = 1836
LOCK_NOWAIT = 3572
UNKNOWN_CODE = 4242
REGION_UNAVAILABLE = 9005

# One second of TiDB metrics. `sql_n` counts statements, and `sql_s` is their total duration in seconds.
NORMAL = {"sql_n": 100, "sql_s": 1, "sql_in_flight": 1, "sql_timestamps": 100}
GAUGES = ("sql_in_flight", "sql_ddl_in_flight", "sql_tiflash_in_flight", "sql_connections", "sql_cores")
IDLE = {"sql_n": 0, "sql_s": 0, "sql_in_flight": 0}
HUNG = {**IDLE, "sql_in_flight": 8}


def failing(code: int, percent: int) -> dict:
    return {"sql_errors": percent, f"sql_error/{code}": percent}


class TidbFeed:
    """Feeds the observations of one responsive TiDB server to a pipeline."""

    def __init__(self, pipeline: DiagnosisPipeline) -> None:
        self._pipeline = pipeline
        self._totals = Counter()
        servers = [{"addr": "tidb0:4000", "alive": True}]
        pipeline.feed(Observation(0.1, "pd0", "sql-servers", {"status": 200, "body": servers}))

    def add_second(self, t: float, changes: dict) -> None:
        """Report one second of NORMAL metrics, overridden by `changes`."""
        metrics = NORMAL | changes
        self._totals.update(metrics)
        scraped = {name: metrics.get(name, 0) if name in GAUGES else total for name, total in self._totals.items()}
        self._pipeline.feed(Observation(t, "tidb0", "status", {"status": 200, "rtt_ms": 1}))
        self._pipeline.feed(Observation(t, "tidb0", "sql-metrics", scraped))
