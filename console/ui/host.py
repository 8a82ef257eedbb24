"""The placeholder view that the app shows before it connects to a session."""

import time

from console.model.cluster import Cluster
from console.model.view import Mode, View


def build_blank_view(starting: str, mode: Mode = Mode.SIMULATED) -> View:
    """Return a view with no observations.

    Args:
        starting: The name of whatever the console is waiting for, such as `the cluster`.
    """
    return View(seq=-1, now=0.0, wall=time.time(), mode=mode, project="", cluster=Cluster(), starting=starting)


BLANK_VIEW = build_blank_view("the console")
