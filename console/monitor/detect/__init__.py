"""Runs detectors over observations and correlates their findings into incidents.

Terms used in this package:

- A *signal* is one type of data from a source, such as probe timeouts or PD heartbeats.
- A *finding* is a symptom on a component, from its onset until it clears. Detectors write findings to the ledger.
- An *episode* is one continuous period of a finding.
- A *cause* is a group of related episodes. The user sees it as one incident.
- The *root* of a cause is the episode that no other cause explains.

For example, tikv1 is paused at 10s and resumed at 30s. The engine reports the pause immediately, and that episode
becomes the root of a cause. The probe times out at 11s, reads stall at 12s, and PD misses a heartbeat at 25s. The pause
explains all three, so they become its effects instead of separate incidents. PD receives the next heartbeat at 34s. The
cause has ended by then, so the last 4s of that episode are split off as its aftermath.
"""

from .detection import Detection, reduce_to_data_plane

__all__ = ["Detection", "reduce_to_data_plane"]
