"""The checkers for the promises about client impact. Like the others, they import nothing from the console."""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import cache
from itertools import chain, groupby, pairwise, product

from .history import KEPT, ClientRequest, Frame, History, ShownPeriod
from .plan import Setup

OUTAGE_S = 10.0
SCRAPE_S = 5.0  # for an attempt to reach the screen, at the slowest scrapes of a cluster with clients
STALL_TOLERANCE_S = 2.0
ERROR_TOLERANCE = 0.05
MIN_HUNG_SESSIONS = 3
QUIET_S = 15.0  # A bursty app is never quiet for longer.
LOW_RATE = 2.4  # 30% of the app's usual requests per second
# A proxy's health checks are failed logins too. Fewer can be told from them once the console has seen the app.
MIN_LOGINS_PER_S = 20
MIN_LOGINS_PER_S_WITH_BASELINE = 2
APP_NAMING_S = 5.0  # from the 10th second of an app's outage, or from its end, until every view shows that
APP_TOLERANCE_S = 3.0  # An app's counts are polled, so the console knows its last success only this precisely.
MIN_FAILURES = 3
RECONNECT_S = 15.0  # from the end of a bad link until the console has reached every server again
VIEW_TOLERANCE_S = 3.5


@dataclass
class _Outage:
    """A time between two successes of the app, in which it made these attempts."""

    last_success: float
    ended: float
    attempts: list[ClientRequest]

    @property
    def began(self) -> float:
        return max(self.last_success, self.attempts[0].began)

    def is_certain(self, since: float, now: float) -> bool:
        """Return whether TiDB has seen attempts that are 10s apart, or that have waited for so long."""
        errors = [each for each in self.attempts if each.is_server_error and since < each.ended < now]
        failures = [each.ended for each in errors if not each.is_login or self.has_many_logins(since)]
        since = max(since, self.last_success)  # A session may have hung while others were still served.
        waiting = [each for each in self.attempts if max(since, each.began) + OUTAGE_S < now < each.ended]
        return (len(failures) >= MIN_FAILURES and max(failures) - min(failures) > OUTAGE_S) or len(
            waiting
        ) >= MIN_HUNG_SESSIONS

    def has_kept_trying(self, since: float, now: float) -> bool:
        """Return whether one app had tried for 10s in time to be named, and is still trying."""
        since, due = max(since, self.last_success), now - APP_NAMING_S
        errors = [each.ended for each in self.attempts if each.is_server_error and since < each.ended < due]
        is_failing = len(errors) >= MIN_FAILURES and min(errors) + OUTAGE_S <= max(errors) > now - OUTAGE_S
        is_waiting = any(max(since, each.began) + OUTAGE_S <= due and now < each.ended for each in self.attempts)
        # Without an earlier success, nobody can tell a hung statement from a long one.
        return is_failing or (is_waiting and self.last_success > 0)

    def may_be_shown(self, now: float) -> bool:
        """Return whether one app has been without service for long enough, and has tried recently."""
        is_long = min(now, self.ended) - self.last_success >= OUTAGE_S - APP_TOLERANCE_S
        unserved = (each for each in self.attempts if each.has_failed or each.ended - each.began > APP_TOLERANCE_S)
        has_tried = any(each.began < now < each.ended + OUTAGE_S + APP_NAMING_S for each in unserved)
        return is_long and has_tried and now < self.ended + APP_NAMING_S

    def has_many_logins(self, since: float) -> bool:
        rate = sum(each.is_login for each in self.attempts) / (self.ended - self.began)
        return rate >= (MIN_LOGINS_PER_S_WITH_BASELINE if since + OUTAGE_S < self.last_success else MIN_LOGINS_PER_S)


def _list_successes(history: History) -> list[float]:
    """The promises are about all SQL clients together, which is what TiDB counts."""
    requests = (*history.app_requests, *history.client_requests, *history.check_requests)
    return sorted(each.ended for each in requests if not each.has_failed)


def _list_outages(history: History) -> Iterator[_Outage]:
    return _find_outages(history.app_requests, _list_successes(history), history.ended, OUTAGE_S)


def _list_app_outages(history: History, app: str) -> Iterator[_Outage]:
    requests = [each for each in (*history.app_requests, *history.failed_connections) if each.app == app]
    requests.sort(key=lambda each: each.began)
    successes = sorted(each.ended for each in requests if not each.has_failed)
    return _find_outages(requests, successes, history.ended, OUTAGE_S - APP_TOLERANCE_S)


def _find_outages(requests: list[ClientRequest], successes: list[float], end: float, min_s: float) -> Iterator[_Outage]:
    for last_success, ended in pairwise([0.0, *(t for t in successes if t < end), end]):
        if ended - last_success > min_s:
            attempts = [each for each in requests if each.ended > last_success and each.began < ended]
            if attempts:
                yield _Outage(last_success, ended, attempts)


def _list_dashboards(history: History) -> list[list[Frame]]:
    """Return each dashboard's frames. It measures nothing over a bad link, and counts as a new one afterward."""
    frames = []
    for frame in history.frames:
        links = (link for link in history.bad_links if link.user == frame.user and link.began <= frame.at)
        opened = max([frame.opened, *(link.ended + RECONNECT_S for link in links)])
        if opened <= frame.at:
            frames.append(replace(frame, opened=opened))
    frames.sort(key=lambda frame: (frame.user, frame.opened))
    return [list(group) for _, group in groupby(frames, lambda frame: (frame.user, frame.opened))]


def check_outage_floor(history: History, _setup: Setup) -> Iterator[str]:
    """If clients keep trying and nothing succeeds for 10s, every view shows a critical outage."""
    for outage in _list_outages(history):
        for frames in _list_dashboards(history):
            for frame in frames:
                if frame.at > outage.ended or frame.is_blind or _has_lost_tidb(history, outage.began, frame.at):
                    continue
                if outage.is_certain(frame.opened + SCRAPE_S, frame.at - SCRAPE_S):
                    views = _list_calm(frame)
                    missed = f"{frame.user} missed the outage of {outage.began:.1f}s in {views} at {frame.at:.1f}s"
                    yield missed if views else KEPT


def _has_lost_tidb(history: History, began: float, ended: float) -> bool:
    """Attempts at a TiDB server that cannot be scraped are not measured."""
    causes = (cause for cause in history.causes if cause.server.startswith("tidb"))
    return any(cause.began < ended and began < cause.recovered + SCRAPE_S for cause in causes)


def _list_calm(frame: Frame) -> str:
    shows_outage = {
        "the header": frame.is_header_critical,
        "the level": not frame.is_green,
        "the severity": "critical" in frame.severities,
        "the chart": any(period.type == "stalled" and period.is_ongoing for period in frame.periods),
    }
    return ", ".join(name for name, is_shown in shows_outage.items() if not is_shown)


def check_stalls(history: History, _setup: Setup) -> Iterator[str]:
    """Stalls are within 2s of the clients' own count."""
    for outage in _list_outages(history):
        for frames in _list_dashboards(history):
            last = frames[-1]
            is_watched = last.opened + OUTAGE_S < outage.last_success and outage.ended + OUTAGE_S < last.at
            if not is_watched or not outage.is_certain(last.opened, outage.ended - SCRAPE_S):
                continue
            if _has_lost_tidb(history, outage.began, outage.ended):
                continue
            stalls = [each for each in last.periods if each.type == "stalled" and _overlaps(each, outage)]
            shown_s = sum(each.ended - each.began - each.excluded_s for each in stalls)
            shortest_s = outage.ended - outage.began
            # One stall can cover several outages with a few successes between them.
            covered = [each for each in _list_outages(history) if any(_overlaps(stall, each) for stall in stalls)]
            longest_s = sum(_measure_low_time(history, each) for each in covered or [outage])
            yield KEPT
            if not shortest_s - STALL_TOLERANCE_S <= shown_s <= longest_s + STALL_TOLERANCE_S:
                yield f"{last.user} was told {shown_s:.1f}s of the {shortest_s:.1f}s stall at {outage.began:.1f}s"


def check_error_counts(history: History, _setup: Setup) -> Iterator[str]:
    """Errors are within 5% of the clients' own count."""
    for frames in _list_dashboards(history):
        last = frames[-1]
        times = [each.ended for each in history.app_requests if each.is_server_error]
        is_watched = bool(times) and last.opened + OUTAGE_S < min(times) and max(times) + OUTAGE_S < last.at
        logins = [each for each in history.app_requests if each.is_login]  # These count only during an outage.
        outages = (each for each in _list_outages(history) if each.ended - each.began > OUTAGE_S)
        if logins and not any(logins[-1] in each.attempts and each.has_many_logins(last.opened) for each in outages):
            continue
        if is_watched and not _has_lost_tidb(history, min(times), max(times)):
            shown = sum(each.errors for each in last.periods if each.type == "failing")
            # A TiDB server that is lost takes the errors since its last scrape with it.
            scraped = [t for t in times if not _has_lost_tidb(history, t, t + SCRAPE_S)]
            tolerance = max(1, ERROR_TOLERANCE * len(times))
            yield KEPT
            if not len(scraped) - tolerance <= shown <= len(times) + tolerance:
                yield f"{last.user} was told of {shown} errors, but there were {len(times)}"


def _overlaps(period: ShownPeriod, outage: _Outage) -> bool:
    return period.began < outage.ended and outage.began < period.ended


def _measure_low_time(history: History, outage: _Outage) -> float:
    """Return the duration of an outage, with the adjacent time in which the app got almost nothing either."""
    abandoned = {each.ended for each in history.app_requests if each.is_abandoned}
    successes = [t for t in _list_successes(history) if t not in abandoned]

    def measure_distance(t: float, edge: float) -> float:
        is_waiting = any(each.began + STALL_TOLERANCE_S < t < each.ended for each in history.app_requests)
        return abs(t - edge) if is_waiting else min(QUIET_S, abs(t - edge))

    before = [measure_distance(t, outage.last_success) for t in reversed(successes) if t < outage.last_success]
    after = [measure_distance(t, outage.ended) for t in successes if t > outage.ended]
    low_s = [
        max((distance_s for count, distance_s in enumerate(side) if count <= LOW_RATE * distance_s), default=0.0)
        for side in (before, after)
    ]
    return outage.ended - outage.last_success + sum(low_s)


def _list_due_apps(history: History) -> Iterator[tuple[str, _Outage, Frame]]:
    """Return each app's outages, with every frame that must name the app."""
    frames = [frame for frames in _list_dashboards(history) for frame in frames if not frame.is_blind]
    for app in sorted({each.app for each in history.app_requests}):
        for outage, frame in product(_list_app_outages(history, app), frames):
            is_due = frame.at < outage.ended and outage.has_kept_trying(frame.opened + SCRAPE_S, frame.at)
            if is_due and not _has_lost_tidb(history, outage.last_success, frame.at):
                yield app, outage, frame


def check_down_apps(history: History, _setup: Setup) -> Iterator[str]:
    """An app that keeps trying and gets nothing for 10s is named within 15s. One that is served or stopped never is."""
    for app, outage, frame in _list_due_apps(history):
        yield KEPT
        views = [view for view, names in frame.down_apps_by_view.items() if app not in names]
        if not _is_only_outage(history, app, outage, frame):
            views = [view for view in views if view not in ("header", "diagnosis")]
        if views:
            place = f"{', '.join(views)} at {frame.at:.1f}s"
            yield f"{frame.user} was not told that {app} is down since {outage.began:.1f}s in {place}"

    list_outages = cache(lambda app: list(_list_app_outages(history, app)))
    for frame in chain.from_iterable(_list_dashboards(history)):
        for view, names in frame.down_apps_by_view.items():
            for app in sorted(names):
                yield KEPT
                if not any(outage.may_be_shown(frame.at) for outage in list_outages(app)):
                    yield f"{frame.user} was wrongly told that {app} is down in {view} at {frame.at:.1f}s"


def _is_only_outage(history: History, app: str, outage: _Outage, frame: Frame) -> bool:
    """Return whether another app is served and no server has failed. Otherwise, a headline can be about the cluster."""
    others = (each for each in history.app_requests if each.app != app and not each.has_failed)
    failures = (cause for cause in history.causes if cause.effect != "sql")
    is_other_served = any(frame.at - OUTAGE_S < each.ended < frame.at - APP_NAMING_S for each in others)
    return is_other_served and not any(each.began < frame.at and outage.began < each.recovered for each in failures)


def check_periods(history: History, _setup: Setup) -> Iterator[str]:
    """Periods of one type never overlap."""
    for frame in history.frames:
        for earlier, later in pairwise(sorted(frame.periods)):
            yield KEPT
            if earlier.type == later.type and later.began < earlier.ended - 1e-6:
                yield f"{frame.user} was shown {earlier} and {later} at {frame.at:.1f}s"


def check_views(history: History, _setup: Setup) -> Iterator[str]:
    """No two views of the same moment disagree."""
    for frame in history.frames:
        for by_view in (frame.stalled_s_by_view, frame.app_down_s_by_view):
            durations = [seconds for seconds in by_view.values() if seconds is not None]
            is_missing = len(durations) not in (0, len(by_view))
            if durations:
                yield KEPT
            if is_missing or (durations and max(durations) - min(durations) > VIEW_TOLERANCE_S):
                yield f"{frame.user} was shown these stalls at {frame.at:.1f}s: {by_view}"
