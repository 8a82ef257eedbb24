"""Test that a crash log read from a real engine covers only the process that exited."""

import asyncio
import io
import tarfile
import uuid
from collections.abc import Iterator

import pytest

from console.platforms.docker.crash_log import read_crash_log
from console.platforms.docker.engine import Engine, find_endpoint, parse_container
from tests.tikv.crash_logs import SNAPSHOT_PANIC, SNAPSHOT_WORDS

from . import images
from .conftest import ENGINE_URL, explain_no_standins
from .docker_cli import run_docker

pytestmark = pytest.mark.thorough

# A TiKV panic with 8,000 stack frames and no timestamp, which the server adds. SNAPSHOT_WORDS is its summary.
LONG_PANIC = SNAPSHOT_PANIC.replace("   1: <unknown>", "   1: a frame\\n" * 8000).partition("] ")[2]
# The first process panics on request, and the next one only logs its start.
SERVER = """exec >>"$1"; echo Welcome to TiKV
[ ! -e /data/has-run ] || exec sleep 600
touch /data/has-run; while [ ! -e /data/go ]; do sleep 0.05; done
printf '[%s.999 +00:00] ' "$(date -u '+%Y/%m/%d %H:%M:%S')"; cat /panic; sleep 1; exit 1"""


@pytest.fixture
def image() -> Iterator[str]:
    if reason := explain_no_standins():
        pytest.skip(reason)
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as tar:
        tree = images._Tree(tar)
        tree.add_shell()
        tree.add_content("panic", LONG_PANIC.encode(), 0o644)
    name = f"chaos-console-test-words-{uuid.uuid4().hex[:8]}"
    run_docker("import", "-", name, given=packed.getvalue())
    yield name
    run_docker("rm", "-f", name)
    run_docker("rmi", name)


@pytest.mark.parametrize(
    ("log", "option"),
    [("/dev/stdout", []), ("/data/tikv.log", ["--log-file=/data/tikv.log"])],
    ids=["stdout", "log file"],
)
async def test_long_panic_is_read_after_restart_but_not_after_later_kill(
    image: str, log: str, option: list[str]
) -> None:
    limits = ("--memory=64m", "--network=none", "--restart=on-failure:1")
    run_docker("run", "-d", "--name", image, *limits, image, "/bin/sh", "-c", SERVER, "tikv-server", log, *option)
    engine = Engine(find_endpoint(ENGINE_URL))
    try:
        panicked = parse_container(await engine.inspect(image), engine.where)

        # Trigger the panic, and wait for the engine to restart the container.
        restarted = panicked
        run_docker("exec", image, "touch", "/data/go")
        async with asyncio.timeout(60):
            while restarted.started_at == panicked.started_at or restarted.state != "running":
                await asyncio.sleep(0.1)
                restarted = parse_container(await engine.inspect(image), engine.where)

        crash_log = await read_crash_log(engine, panicked)
        assert crash_log is not None
        assert crash_log.summary == SNAPSHOT_WORDS

        # The panic is still in the log, but it belongs to the first process.
        await engine.kill(image)
        assert await read_crash_log(engine, restarted) is None
    finally:
        await engine.close()
