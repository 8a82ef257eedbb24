"""Checks the invariants of the example banks. Usage: verify.py PROBE_LOG [DUMP_URL]."""

import sys
import urllib.error
import urllib.request
from collections import Counter
from pathlib import Path

url = sys.argv[2] if len(sys.argv) > 2 else "http://127.0.0.1:8080/dump"
try:
    with urllib.request.urlopen(url, timeout=30) as response:  # noqa: S310 - the user's own URL
        rows = [line.split() for line in response.read().decode().splitlines()]
except urllib.error.HTTPError as error:
    sys.exit(f"the data is unreadable: {error.read().decode()}")
except OSError as error:
    sys.exit(f"the bank is not responding: {error}")

balances = {key.removeprefix("bank/account/"): int(value) for key, value in rows if "/account/" in key}
bookings = Counter[str]()
expected = Counter[str]()
for transfer, payer, payee in (value.split(",") for key, value in rows if "/ledger/" in key):
    bookings[transfer] += 1
    expected.update({payer: -1, payee: 1})

problems = [
    f"account {account} holds {balances.get(account, 0)}, but the ledger says {expected[account]}"
    for account in sorted({*balances, *expected})
    if balances.get(account, 0) != expected[account]
]
allowed_bookings = {"acknowledged": (1,), "failed": (0,), "unknown": (0, 1)}
outcomes = [line.split() for line in Path(sys.argv[1]).read_text().splitlines()]
problems += [
    f"transfer {transfer} ({outcome}) was booked {bookings[transfer]} times"
    for transfer, outcome in outcomes
    if bookings[transfer] not in allowed_bookings[outcome]
]
if problems:
    sys.exit("\n".join(problems))
sys.stdout.write(f"{bookings.total()} transfers match {len(outcomes)} probes\n")
