"""Passes each observation through recording, folding and detection, then acts on incident changes."""

from console.model.health.region_health import have_moved
from console.model.incidents.incident import Incident
from console.model.observation import Observation
from console.model.servers.regions import REGION_LIST_KIND
from console.monitor.observe.record import TIME_DIGITS
from console.monitor.observe.supervised_source import clean_observation
from console.tikv.pd_curl import build_direct_endpoint

from .diagnosis.verdict import find_earlier_start
from .parts import SessionParts
from .sinks import IncidentChanges
from .sql_aliases import SqlAliases

YOUNG_INCIDENT_S = 120.0  # stop polling regions for older incidents, which can stay open for days


class Ingestion:
    """Processes the observations of one session in order."""

    def __init__(self, parts: SessionParts) -> None:
        self._parts = parts
        self._incidents = IncidentChanges()
        self._fed_t = 0.0  # time of the last observation
        self._aliases: SqlAliases | None = None

    def present(self, aliases: SqlAliases) -> None:
        """Hide SQL user and database names from now on. The recording keeps them."""
        self._aliases = aliases
        detection = self._parts.resources.pipeline.detection
        detection.cluster = self._aliases.mask_cluster(detection.cluster)

    def feed(self, obs: Observation) -> None:
        """Record one observation and run it through the diagnosis pipeline.

        Text is sanitized and redacted here, so that all later code can safely display, send and store it.
        """
        # Use the same rounded, nondecreasing times as the recording, so that a replay finds the same incidents.
        self._fed_t = max(self._fed_t, round(obs.t, TIME_DIGITS))
        obs = clean_observation(obs, self._fed_t)
        if self._parts.resources.recording is not None:
            self._parts.resources.recording.write(obs, cleaned=True)
        if self._aliases is not None:
            obs = self._aliases.mask_observation(obs)
        pipeline = self._parts.resources.pipeline
        if obs.kind in ("tick", "members"):
            self._choose_pd_endpoint()
        earlier_events = self._parts.timeline.events
        earlier_regions = pipeline.cluster.region_list
        has_changed = pipeline.feed(obs)
        if obs.kind.startswith("stats/"):
            self._parts.usage.add_sample(pipeline.cluster, obs.kind.removeprefix("stats/"))
        self._parts.timeline.observe(obs, pipeline.cluster, pipeline.measure_impact)
        if has_changed:
            self._report_incidents()
        if has_changed or obs.kind == "tick":
            self._follow_incidents()
        have_regions_moved = obs.kind == REGION_LIST_KIND and have_moved(earlier_regions, pipeline.cluster.region_list)
        self._parts.changes.note_change(news=have_regions_moved or self._parts.timeline.events is not earlier_events)

    def _choose_pd_endpoint(self) -> None:
        """Point the suggested commands at the PD leader. Any other member would only forward them to it."""
        resources = self._parts.resources
        directory = self._parts.sources.directory
        if not directory.pd_urls:
            return
        leader = resources.pipeline.cluster.leader
        member = leader if leader in directory.pd_urls else min(directory.pd_urls)
        url = directory.pd_urls[member]
        if resources.actor is None:
            resources.pipeline.set_pd_endpoint(build_direct_endpoint(url, directory.tls))
        else:
            resources.pipeline.set_pd_endpoint(resources.actor.lab.build_pd_endpoint(member, url))

    def _report_incidents(self) -> None:
        for change in self._incidents.find_changes(self._parts.now(), (j.incident for j in self._parts.diagnosed)):
            self._parts.emit(change)
            if change.incident.began_before_session and change.incident.ended is None:
                self._parts.tasks.start(f"start of {change.incident.id}", self._date_incident(change.incident))

    async def _date_incident(self, incident: Incident) -> None:
        """Set the start time of an incident that began before this session, if the journal or a ticket has it."""
        began_wall = await find_earlier_start(self._parts.resources, self._parts.lookups.tickets.lab, incident)
        if began_wall is not None:
            resources = self._parts.resources
            resources.pipeline.set_known_start(incident.id, resources.clock.to_session_time(began_wall))
            self._parts.changes.note_change()

    def _follow_incidents(self) -> None:
        """Start the diagnoses and deciding tests that are due, and update the fault records."""
        self._parts.policy.follow_incidents(self._parts.now())
        self._parts.deciding_tests.start_due_test(self._parts.now())
        self._parts.update_records()
        if not self._parts.resources.is_short:
            running = (record for record in self._parts.tracker.records if record.running)
            is_eventful = any(each.injection or self._parts.now() - each.began < YOUNG_INCIDENT_S for each in running)
            self._parts.sources.follow_regions(self._parts.resources.pipeline.cluster, is_eventful=is_eventful)
