"""Formats a summary of the cluster topology and the available faults."""

from string.templatelib import Template

from console.model.component import natural_sort_key
from console.model.view import View
from console.util.markdown import build_list, join_blocks


def describe_parts(view: View) -> Template:
    """Return a bulleted list of the PD members, stores, region count and available faults."""
    cluster = view.cluster
    followers = [n for n in sorted(cluster.members, key=natural_sort_key) if n != cluster.leader]
    members = [f"{cluster.leader} (leader)", *followers] if cluster.leader else followers
    lines = [f"PD members: {', '.join(members) or 'none'}"]
    for name in sorted(cluster.stores, key=natural_sort_key):
        pd = cluster.stores[name].pd
        lines.append(f"{name}, store {pd.id} at {pd.address}, {pd.version or 'version unknown'}" if pd else name)
    region_count = "unknown" if cluster.regions.total is None else cluster.regions.total
    lines.append(f"Regions: {region_count}")
    kinds = ", ".join(sorted(e.fault.kind for e in view.faults if e.availability.ok))
    lines.append(f"{build_faults_title(view)}: {kinds or 'none found'}")
    return join_blocks(t"{view.project} ({view.mode.value})", build_list(lines))


def build_faults_title(view: View) -> str:
    """Return the title of the fault list. Read-only sessions do not check fault availability."""
    is_checked = all(e.availability.known for e in view.faults)
    return "Available faults" if is_checked else "Faults (`chaos-console faults` checks availability)"
