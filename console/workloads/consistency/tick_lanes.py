"""Summarizes the operations of one tick as a row of cells for each client."""

from collections.abc import Sequence

from console.model.consistency import (
    CELL_BY_FUNCTION,
    CELLS_PER_TICK,
    CLIENTS,
    FAILED_CELL,
    IDLE_CELL,
    UNKNOWN_CELL,
    WAITING_CELL,
    Operation,
    OperationOutcome,
)

_OUTCOMES_BEST_FIRST = (OperationOutcome.DONE, OperationOutcome.NOT_DONE, OperationOutcome.UNKNOWN)


def draw_lanes(
    began: float, ended: float, finished: Sequence[Operation], pending: Sequence[Operation]
) -> tuple[str, ...]:
    """Return `CELLS_PER_TICK` cells for each client. A cell shows the worst outcome in its time span."""
    cell_s = max(ended - began, 1e-6) / CELLS_PER_TICK
    lanes = [[IDLE_CELL] * CELLS_PER_TICK for _ in range(CLIENTS)]

    def find_cell(t: float) -> int:
        return min(max(0, int((t - began) / cell_s)), CELLS_PER_TICK - 1)

    def draw_wait(operation: Operation, until: float) -> None:
        # A fast request is not drawn as waiting, even if it spans two cells.
        if until - operation.began >= cell_s:
            for cell in range(find_cell(operation.began), find_cell(until) + 1):
                lanes[int(operation.client)][cell] = WAITING_CELL

    for operation in pending:
        draw_wait(operation, ended)
    for operation in sorted(finished, key=lambda each: _OUTCOMES_BEST_FIRST.index(each.outcome)):
        draw_wait(operation, operation.ended)
        lanes[int(operation.client)][find_cell(operation.ended)] = _choose_cell(operation)
    return tuple("".join(lane) for lane in lanes)


def _choose_cell(operation: Operation) -> str:
    if operation.outcome is OperationOutcome.DONE or operation.found:
        return CELL_BY_FUNCTION[operation.function]
    if operation.outcome is OperationOutcome.NOT_DONE:
        return FAILED_CELL
    return UNKNOWN_CELL
