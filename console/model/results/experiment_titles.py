"""Former titles of the library experiments and the `app test` faults.

Stored runs refer to an experiment by its title. So does the `widens` field, which names the smaller experiment that
must be confirmed first. A renamed experiment must therefore still match its former title.
"""

_TITLES_BY_FORMER_TITLE = {
    "A PD follower that hangs": "Hung PD follower",
    "A full folder of snapshots ends a healthy store": "Store panic on a full snapshot directory",
    "A hot region": "Hot region",
    "A long lease on one store serves stale reads": "Stale reads with a long leader lease",
    "A placement rule that cannot be kept": "Unsatisfiable placement rule",
    "A record that was damaged": "Corrupt record",
    "A rolling restart of all stores": "Store rolling restart",
    "A store behind a bad link": "Store packet loss",
    "A store returns by a snapshot": "Control: snapshot catch-up with free space",
    "A store that answers 100 ms late": "Store network latency (100ms)",
    "A store that cannot resolve names": "Store DNS failure",
    "A store that joins and leaves": "Store scale-out and scale-in",
    "A store that misses more than the logs keep": "Store outage beyond Raft log retention",
    "A store that starves for CPU": "Store CPU starvation",
    "A store whose disk hangs": "Hung store disk",
    "A store whose volume fills up": "Store disk fill",
    "A store with far too little memory": "Store memory pressure",
    "A store without its label": "Missing store label",
    "All leaders leave a store": "Store leader eviction",
    "Disks that lie about a sync lose acknowledged writes": "Lost writes on disks that ignore fsync",
    "Each tier: client": "Tier failure: client",
    "Each tier: control plane": "Tier failure: control plane",
    "Each tier: storage": "Tier failure: storage",
    "Honest disks lose no acknowledged write": "Control: power loss with durable fsync",
    "How far does one loss reach": "Blast radius of a store failure",
    "Losing a store from the network for 30 seconds": "Store network partition (30s)",
    "More load than was planned for": "Client overload",
    "N-1: one store is removed": "N-1: single store failure",
    "N-1: the most critical store is removed": "N-1: critical store failure",
    "N-2: two stores are removed": "N-2: double store failure",
    "Nothing is lost while a store is cut off": "Consistency during a store partition",
    "Nothing written is lost when a leader crashes": "Write durability after a leader crash",
    "PD leadership moves": "PD leader transfer",
    "PD repairs the replicas of a lost store": "Replica repair after store loss",
    "Rebalancing ends within a minute": "Rebalancing within 60s",
    "Rebalancing with scheduling stopped": "PD scheduling stopped",
    "Stale reads are caught (meant to be rejected)": "Stale read detection (rejection expected)",
    "The PD leader is killed": "PD leader failure",
    "The hottest store is removed": "Hottest store failure",
    "The usual lease serves no stale read": "Control: default leader lease",
    "Two stores at one address": "Duplicate store address",
    "Up to 95 % of what the cluster can do": "Load ramp to 95% of peak",
    "Application: the whole cluster is stopped and started": "Application: cluster restart",
    "Application: a store is killed": "Application: store kill",
    "Application: a store is frozen": "Application: store pause",
    "Application: a store is cut off": "Application: store partition",
    "Application: PD's leader is killed": "Application: PD leader kill",
    "Application: PD's leader is frozen": "Application: PD leader pause",
    "Application: PD's leader is cut off": "Application: PD leader partition",
    "Application: PD's leader is moved": "Application: PD leader transfer",
    "Application: the servers restart in turn": "Application: rolling restart",
}


def resolve_title(title: str) -> str:
    """Return the current form of a title, keeping the `[axes]` suffix of a campaign variant."""
    base, bracket, axes = title.partition(" [")
    return _TITLES_BY_FORMER_TITLE.get(base, base) + bracket + axes
