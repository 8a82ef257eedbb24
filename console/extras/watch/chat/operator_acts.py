"""The two commands that change something: acknowledging a ticket, and the kill switch, which a code protects."""

from __future__ import annotations

import secrets
import time

from console.model.text import clean_line
from console.model.ticket import TicketAct

from .desk import ChatDesk, ChatRequest

CODE_LIFETIME_S = 60.0


async def acknowledge_ticket(desk: ChatDesk, request: ChatRequest) -> str:
    """Acknowledge a ticket; the text is its id, as `T3`, and optionally a comment."""
    ticket, _, comment = request.text.partition(" ")
    message, _ = await desk.session.desks.tickets.act(
        ticket, TicketAct.ACK, f"{comment} (by {request.name}, {request.who})".strip()
    )
    return message


async def revert_with_code(desk: ChatDesk, request: ChatRequest) -> str:
    """List what would be reverted, and return a code. When the same user sends the code within a minute, revert
    everything."""
    code, valid_until = desk.revert_codes.get(request.who, ("", 0.0))
    if request.text:
        desk.revert_codes.pop(request.who, None)  # a code can be tried only once
        if (
            not code
            or time.monotonic() > valid_until
            or not secrets.compare_digest(code.encode(), request.text.encode())
        ):
            return "This code is wrong or older than a minute. Send `revert` without a code for a new one."
        return await desk.actions.revert_all()
    injected = await desk.actions.list_injected()
    code = secrets.token_hex(3)
    desk.revert_codes[request.who] = (code, time.monotonic() + CODE_LIFETIME_S)
    injected_lines = (
        "\n".join(f"  {clean_line(i, 200)}" for i in injected) or "  no known fault; leftovers will be searched for"
    )
    return (
        f"This reverts, on every cluster of this console:\n{injected_lines}\n"
        f"and blocks injections until somebody arms the console again.\nTo confirm: revert {code}"
    )
