"""Builds exact SQL rates, without samples."""

from collections import Counter

from console.model.sql.sql_evidence import SqlRates

from .busy_tidb import count_statements


def build_rates(*statements: tuple[str, float, float], hung=0.0, connections=40, **metrics: float) -> SqlRates:
    """Return steady rates with `hung` unfinished statements.

    Args:
        statements: The type, rate and latency of each kind of statement.
        metrics: Further rates. `read_s__1` stands for `sql_read_s/1`.
    """
    rates = Counter({f"sql_{name.replace('__', '/')}": rate for name, rate in metrics.items()})
    for each in statements:
        rates.update(count_statements(*each))
    in_flight = rates["sql_s"] + hung
    return SqlRates(0.0, rates, in_flight, in_flight, connections, without_timestamps=(), max_in_flight=in_flight)
