"""The fault type of a demo script's command. It is not in the catalog, so nothing can request it by name."""

from console.model.component import Role
from console.model.fault import Fault
from console.model.injections.user_command import COMMAND

COMMAND_FAULT = Fault(
    kind=COMMAND,
    family="workload",
    title="User command",
    signature="unknown",
    help="Runs a demo script's command; the revert ends its processes and runs its undo.",
    targets=(Role.LOAD,),
    removes_target=False,
    mechanism="a shell command on the console's host",
)
