"""Detects histories that do not match the model they are checked against.

Many Jepsen workloads use the names `read`, `write` and `add` with different semantics. Checking such a history as a
register or a set would report false violations.
"""

from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from console.model.consistency import Operation, OperationOutcome

from .search import NO_VALUE, find_effect, get_new_value

# The names of transaction steps, as JSON strings and as EDN keywords.
_STEP_NAMES = frozenset(("r", "w", "read", "write", "append", ":r", ":w", ":read", ":write", ":append"))


class FrozenMap(tuple[tuple[str, Any], ...]):
    """A hashable map, stored as its items sorted by key."""

    __slots__ = ()


class Mismatch(NamedTuple):
    """Evidence that a history comes from a different workload."""

    moment: float  # the number of the offending event
    reason: str


def is_pair(value: Any) -> bool:
    """Return whether a value is a two-element list, which is stored as a tuple."""
    return type(value) is tuple and len(value) == 2


def describe_event_mismatch(
    function: str, invoke_value: Any, completion_value: Any, outcome: OperationOutcome
) -> str | None:
    """Return why an invocation and its completion are not a plain read or write, or None if they are."""
    if _are_steps(invoke_value) or _are_steps(completion_value):
        return f"this {function} contains transaction steps"
    if invoke_value is None:
        return None
    is_done = outcome is OperationOutcome.DONE
    if function != "read":
        if is_done and isinstance(completion_value, tuple) and completion_value != invoke_value:
            return f"this {function} has different invocation and completion values"
        return None
    if is_pair(invoke_value) and invoke_value[1] is None:
        has_same_key = is_pair(completion_value) and completion_value[0] == invoke_value[0]
        if is_done and not has_same_key:
            return "this read does not return its [key, value]"
        return None
    if is_done and invoke_value == completion_value:  # Some tools copy a read's result into its invocation.
        return None
    return "this read is invoked with an argument"


def _are_steps(value: Any) -> bool:
    """Return whether a value is a list of transaction steps, each `[function, key, value]`."""
    if type(value) is not tuple or not value:
        return False
    return all(type(step) is tuple and len(step) == 3 and step[0] in _STEP_NAMES for step in value)


def find_shape_mismatch(operations: Sequence[Operation]) -> Mismatch | None:
    """Return a mismatch if the value types (map, list or scalar) do not fit the model, or else None.

    That is the case if no read returns a type that was written, or if the writes are maps with different keys. If only
    some reads have the wrong type, the checker reports them as violations instead.
    """
    set_keys = {operation.key for operation in operations if operation.function == "add"}
    writes = [operation for operation in operations if operation.function != "read"]
    written_values = [get_new_value(write) for write in writes]
    map_key_sets = {tuple(dict(value)) for value in written_values if isinstance(value, FrozenMap)}
    if len(map_key_sets) > 1 and not set_keys:
        return Mismatch(writes[0].began, "the writes are maps with different keys, which suggests multiple registers")

    written_shapes = {_name_shape(value) for value in written_values if value is not None}
    first_mismatch = None
    for read in operations:
        for value in _list_read_values(read, is_set=read.key in set_keys):
            shape = _name_shape(value)
            if shape in written_shapes:
                return None
            if not written_shapes and not isinstance(value, tuple):  # may be the register's initial value
                return None
            if first_mismatch is None:
                first_mismatch = Mismatch(read.ended, _describe_shape_mismatch(shape, has_writes=bool(writes)))
    return first_mismatch


def _list_read_values(operation: Operation, *, is_set: bool) -> Iterator[Any]:
    if operation.function != "read" or operation.value is None:
        return
    if is_set and type(operation.value) is tuple:
        yield from (element for element in operation.value if element is not None)
    else:
        yield operation.value


def _name_shape(value: Any) -> str:
    if isinstance(value, FrozenMap):
        return "map"
    return "list" if isinstance(value, tuple) else "single value"


def _describe_shape_mismatch(shape: str, *, has_writes: bool) -> str:
    if has_writes:
        return f"every read returns a {shape}, but a different type was written"
    remedy = "; if those are balances, use --model bank" if shape == "map" else ""
    return f"every read returns a {shape}, and there are no writes{remedy}"


def list_seen_values(operations: Sequence[Operation]) -> list[Any]:
    """Return the distinct register values that these operations definitely observed, in completion order."""
    certain = [operation for operation in operations if operation.outcome is not OperationOutcome.UNKNOWN]
    certain.sort(key=lambda operation: operation.ended)
    seen_values = (find_effect(operation).observed for operation in certain)
    return list(dict.fromkeys(value for value in seen_values if value is not NO_VALUE))


def was_there_before(value: Any, operations: Sequence[Operation]) -> bool:
    """Return whether a value that no client tried to write was observed before any write had completed."""
    writes = [operation for operation in operations if operation.function != "read"]
    if any(get_new_value(write) == value for write in writes):
        return False
    write_ends = [write.ended for write in writes if write.outcome is OperationOutcome.DONE]
    first_end = min(write_ends, default=float("inf"))
    early_operations = [operation for operation in operations if operation.began < first_end]
    return value in list_seen_values(early_operations)
