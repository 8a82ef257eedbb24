"""The fault types and targets that are tested on every engine."""

from console.model.component import Role
from console.model.fault import Refusal

from .environment import LabEnv
from .fixtures import KINDS, Injector
from .journal_file import map_states

TARGET_BY_KIND = {Role.STORE: "tikv1", Role.PD: "pd1", Role.LOAD: "ycsb"}
CASES = [
    (name, TARGET_BY_KIND[target])
    for name, kind in KINDS.items()
    for target in kind.spec.targets
    if target in TARGET_BY_KIND
    if not kind.spec.majority
]


async def check_refusal(lab_env: LabEnv, injector: Injector, kind: str, target: str, code: str, why: str) -> None:
    """Check that a fault which cannot work here is refused with this reason, and never begun."""
    began = await lab_env.read_time()
    said = await injector.inject(kind, target)
    assert isinstance(said, Refusal)
    assert said.code == code
    assert why in said.reason
    assert await lab_env.list_changes(began) == []
    assert map_states(injector.database) == {}
