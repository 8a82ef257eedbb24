"""Health evaluation: pure functions over the folded cluster. Each module answers one question.

- `component_health`: Is this server healthy, and if not, why? Start here.
- `component_status`: Which short label does an unhealthy component get on the map, and which links are affected?
- `region_health`: Which regions lack a leader or replicas, and which leaders and replicas moved?
- `health_problems`: Which problems persist until an operator acts, such as a full disk?
- `cluster_level`: How healthy is the cluster as a whole, and can the console observe it at all?
- `cluster_status`: What do the header and panes show? It combines the above with incidents and client impact.
"""
