"""Runs detectors over observations and correlates their findings into incidents.

The words of this package:

- A *signal* is one instrument of a vantage point, such as the timeouts of the probes or PD's heartbeats.
- A *finding* is a symptom that a signal sees on a component, from its onset until it is cleared. Detectors write
  findings into the ledger.
- An *episode* is one unbroken stretch of a finding.
- A *cause* is the set of episodes that belong together. The user sees it as one incident.
- The *root* of a cause is its one episode that no other cause explains.

An example: tikv1 is paused at 10 s and continued at 30 s. The engine states the pause at once, and that episode founds
a cause. At 11 s the probe finds the port silent, at 12 s the reads stall, and at 25 s PD misses the heartbeat. The
pause explains all three, so they become its effects and open no incident of their own. PD hears the store again only at
34 s. The cause has ended by then, so the last 4 s of that episode are cut off and kept as its aftermath.
"""

from .detection import Detection, reduce_to_data_plane

__all__ = ["Detection", "reduce_to_data_plane"]
