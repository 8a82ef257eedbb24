"""The child process of a task that the dashboard runs in the background. `suites/background.py` has the protocol."""

import base64
import contextlib
import os
import select
import signal
import sys
import threading

import msgspec

from console.suites.background import DASHBOARD_LINK, DashboardLink, encode_line
from console.util.installation import remember_source

from .main import run

UPDATE_PERIOD_S = 0.25
SEND_TIMEOUT_S = 60.0


def main() -> int:
    remember_source()
    link = msgspec.msgpack.decode(base64.b64decode(sys.stdin.readline()), type=DashboardLink)
    DASHBOARD_LINK.set(link)
    has_ended = threading.Event()
    sender = threading.Thread(target=_serve_dashboard, args=(link, os.dup(1), has_ended), daemon=True)
    os.dup2(os.open(os.devnull, os.O_WRONLY), 1)
    signal.signal(signal.SIGINT, signal.default_int_handler)  # The dashboard may have inherited it as ignored.
    sender.start()
    try:
        return run(sys.argv[1:])
    finally:
        has_ended.set()
        sender.join(SEND_TIMEOUT_S)


def _serve_dashboard(link: DashboardLink, descriptor: int, has_ended: threading.Event) -> None:
    """Send the latest update, and stop the command when stdin closes. A full pipe blocks only this thread."""
    sent = view = None
    is_last = is_stopping = False
    while not is_last:
        is_last = has_ended.wait(UPDATE_PERIOD_S)
        if link.checklist is not sent or link.view is not view:
            sent = link.checklist
            view = link.view
            with contextlib.suppress(BrokenPipeError), open(descriptor, "wb", closefd=False) as pipe:
                pipe.write(encode_line((sent, view)))
        is_running = not is_last and (sent is None or sent.is_running)
        if is_running and not is_stopping and select.select([sys.stdin], [], [], 0)[0]:
            is_stopping = True
            os.kill(os.getpid(), signal.SIGINT)


if __name__ == "__main__":
    sys.exit(main())
