"""Test canary records, which are written before a fault and read back to detect data loss.

They go through `go-ycsb shell` in the load generator's container. `Canary.read` returns (intact, reason), where
`intact` is None if the records could not be read.
"""

import re
from collections.abc import Sequence

import pytest

from console.tikv.canary import Canary, CanaryError, LoadClient, build_client_flags

RECORD_COUNT = 8  # per canary


class FakeClientAccess:
    """A fake go-ycsb shell. It cannot find the first `lost` records, exits with `code`, or raises `error`."""

    def __init__(self, client: LoadClient | None, *, lost: int = 0, code: int = 0, error: str = "") -> None:
        self.client = client
        self.lost = lost
        self.code = code
        self.error = error
        self.stored: dict[str, str] = {}
        self.commands: list[str] = []

    async def find_load_client(self) -> LoadClient | None:
        return self.client

    async def run_command(self, container: str, argv: Sequence[str]) -> tuple[int, str]:
        assert container == "c1"
        if self.error:
            raise CanaryError(self.error)
        self.commands.append(argv[2])
        if self.code:
            return self.code, "sh: go-ycsb: not found"
        script = argv[2].split("'")[1]  # The command line has the shell's input in single quotes.
        out = []
        for line in script.split("\\n"):
            verb, _, rest = line.partition(" ")
            key, _, value = rest.partition(" ")
            if verb in ("insert", "update"):
                self.stored[key] = value.removeprefix("field0=")
            elif verb == "read" and key in list(self.stored)[self.lost :]:
                out.append(f"Read {key} ok\nfield0={self.stored[key]}")
            elif verb == "read":
                out.append(f"Read empty for {key}")
            elif verb == "delete":
                self.stored.pop(key, None)
        return 0, "\n".join(out)


def build_client(*command: str, pd: tuple[str, ...] = ("pd0:2379",)) -> LoadClient:
    """Describe a load generator with this command line. `pd` has the addresses that the console knows."""
    return LoadClient("c1", "ycsb", command, pd)


async def test_canary_is_written_read_and_removed() -> None:
    access = FakeClientAccess(build_client("-p", "tikv.pd=pd0:2379,pd1:2379", "-p", "tikv.type=txn"))
    canary = Canary()

    await canary.write(access)
    intact, _ = await canary.read(access)
    assert intact is True

    await canary.remove(access)
    assert access.stored == {}
    # Only the first PD address is passed, because `go-ycsb shell` splits properties at commas.
    assert "-p tikv.pd=pd0:2379 -p tikv.type=txn" in access.commands[0]


async def test_lost_record_is_reported() -> None:
    access = FakeClientAccess(build_client())
    canary = Canary()
    await canary.write(access)

    access.lost = 2
    intact, reason = await canary.read(access)
    assert intact is False
    assert "2 of 8" in reason


def test_client_flags_default_to_the_known_pd() -> None:
    without_address = build_client("sh", "-c", "exec go-ycsb run tikv $COMMON", pd=("pd0:2379",))
    unsafe_address = build_client("-p", "tikv.pd=$(reboot)", pd=("pd1:2379",))

    assert build_client_flags(without_address) == "-p tikv.pd=pd0:2379"
    assert build_client_flags(unsafe_address) == "-p tikv.pd=pd1:2379"
    assert build_client_flags(build_client(pd=())) == ""


@pytest.mark.parametrize(
    ("access", "reason"),
    [
        (FakeClientAccess(None), "require a running go-ycsb container"),
        (FakeClientAccess(build_client(pd=())), "the PD address is unknown"),
        (FakeClientAccess(build_client(), code=127), "no shell or no go-ycsb in ycsb"),
        (FakeClientAccess(build_client(), error="the engine is away"), "the engine is away"),
    ],
)
async def test_failed_canary_read_gives_its_reason(access: FakeClientAccess, reason: str) -> None:
    with pytest.raises(CanaryError, match=re.escape(reason)):
        await Canary().write(access)
    intact, message = await Canary().read(access)
    assert intact is None
    assert reason in message


async def test_corrupt_record_is_detected_and_can_be_rewritten() -> None:
    access = FakeClientAccess(build_client())
    canary = Canary("r1")
    await canary.write(access)

    await canary.overwrite_record(access)  # gives one record a wrong checksum
    intact, _ = await canary.read(access)
    assert intact is False
    assert await canary.count_records(access) == RECORD_COUNT

    await canary.write(access)
    intact, _ = await canary.read(access)
    assert intact is True

    await canary.remove(access)
    assert await canary.count_records(access) == 0
