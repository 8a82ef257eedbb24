"""What each app gets from TiDB. An app is a SQL user or a database, and only names and counts are kept."""

from typing import Annotated

from msgspec import Meta, Struct

from .sql_evidence import Amount, Count

APPS_KIND = "apps"
MAX_APPS = 64  # including `OTHER_APPS`
OTHER_APPS = "other apps"
IDLE_APP_S = 3600.0  # after which an app is forgotten
MAX_NAME_LENGTH = 64  # TiDB's limit for a database name
SLOW_POLL_S = 3.0  # An outage's start can be this much too late, so a longer period would miss the 15s to detect it.
FAST_POLL_S = 1.5
MAX_ROUND_AGE_S = 2.5 * SLOW_POLL_S
AppName = Annotated[str, Meta(min_length=1, max_length=MAX_NAME_LENGTH)]


class AppCounts(Struct, frozen=True, omit_defaults=True):
    """What one app did on all TiDB servers during a round."""

    successes: Count = 0  # statements on its tables, without those of failed transactions
    latency_s: Amount = 0.0  # their mean
    errors: Annotated[dict[str, Count], Meta(max_length=32)] = {}  # by MySQL error code, including failed logins
    waiting: Count = 0  # sessions whose statement has taken far longer than it usually does
    pending: Count = 0  # sessions whose statement is slow and has never finished, so it may be an export
    waited_s: Amount = 0  # the age of the oldest waiting statement, or else of the oldest pending one
    failed_s: Amount = 0  # since its first error, if it has only now had enough of them to be an app


class AppRound(Struct, frozen=True, omit_defaults=True):
    """One poll of every TiDB server, compared with the previous poll. An app that is not listed was idle."""

    seconds: Amount = 0.0  # 0 if nothing was measured
    apps: Annotated[dict[AppName, AppCounts], Meta(max_length=MAX_APPS)] = {}
    unmeasured: Annotated[tuple[AppName, ...], Meta(max_length=MAX_APPS)] = ()  # evictions hide their statements
    suspects: Annotated[tuple[AppName, ...], Meta(max_length=MAX_APPS)] = ()  # idle, but with an error just before
    recovered: Annotated[tuple[AppName, ...], Meta(max_length=MAX_APPS)] = ()  # served, although a server is missing
    monitoring: Count = 0  # statements that are no app's work, other than polls
    has_check: bool = False  # a console's own workload or check is running
    polls: Amount = 1.0  # per server, by all consoles
    poll_s: Amount = 0.0  # how long the poll takes in TiDB; 0 if some server was not polled
    problem: Annotated[str, Meta(max_length=400)] = ""  # why nothing was measured, if that will last
