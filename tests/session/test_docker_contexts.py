"""Test the fallback to the simulator under a Docker context, as Docker Desktop, Colima and rootless Docker set one."""

import contextlib
import os
import socket
import tempfile
from pathlib import Path

import pytest
from aiohttp import web

from console.faults.platform import LabSelector
from console.model.platform import NoClusterError, OpenError
from console.platforms.docker.search import find_lab
from console.session.factory import open_session
from console.session.options import Options
from console.settings import Settings

pytestmark = pytest.mark.thorough
NOBODY_UID = 65534


@pytest.fixture
def socket_path(monkeypatch):
    """Make desktop-linux the current Docker context, and yield its socket path, on which nothing listens yet."""
    with tempfile.TemporaryDirectory(dir="/tmp") as directory:
        os.chmod(directory, 0o755)
        monkeypatch.setenv("DOCKER_CONFIG", directory)
        use_context("desktop-linux", f"unix://{directory}/docker.sock")
        yield f"{directory}/docker.sock"


def use_context(name, host):
    from docker.context import ContextAPI

    Path(os.environ["DOCKER_CONFIG"], "config.json").write_text(f'{{"currentContext": "{name}"}}')
    ContextAPI.create_context(name, host=host)


@pytest.fixture(params=["running", "stopped"])
async def fallback_reason(request, socket_path):
    """Run or stop an engine without containers, and yield what the console must say about it."""

    async def respond(request):
        return web.json_response({"ApiVersion": "1.44"} if request.path == "/version" else [])

    runner = web.ServerRunner(web.Server(respond))
    await runner.setup()
    if request.param == "running":
        await web.UnixSite(runner, socket_path).start()
        yield "`chaos-console up` starts one"
    else:
        yield f"{socket_path} (context desktop-linux)"
    await runner.cleanup()


async def test_local_context_falls_back_and_says_why(tmp_path, fallback_reason):
    session = await open_session(Options(home=tmp_path, record=False))
    why_simulated = session.view().why_simulated
    await session.close("over")
    assert fallback_reason in why_simulated


@pytest.mark.parametrize(
    ("variables", "options"),
    [
        pytest.param({"DOCKER_CONTEXT": "desktop-linux"}, {}, id="DOCKER_CONTEXT"),
        pytest.param({"DOCKER_HOST": "unix://{socket_path}"}, {}, id="DOCKER_HOST"),
        pytest.param({}, {"sim": False}, id="--live"),
        pytest.param({}, {"project": "lab"}, id="--project"),
        pytest.param({}, {"address": "a=desktop-linux"}, id="--engine"),
    ],
)
async def test_named_cluster_never_falls_back(tmp_path, monkeypatch, socket_path, fallback_reason, variables, options):
    """The stopped engine "is unavailable", and the running one has "no project"."""
    for name, value in variables.items():
        monkeypatch.setenv(name, value.format(socket_path=socket_path))
    with pytest.raises(OpenError, match=r"is unavailable|no project"):
        await open_session(Options(home=tmp_path, record=False, **options))


async def test_tcp_context_never_falls_back(tmp_path, fallback_reason):
    with socket.socket() as closed_port:
        closed_port.bind(("127.0.0.1", 0))
        use_context("tunnel", f"tcp://127.0.0.1:{closed_port.getsockname()[1]}")
        with pytest.raises(OpenError, match=r"is unavailable|no project"):
            await open_session(Options(home=tmp_path, record=False))


@pytest.mark.parametrize(("must_be_live", "error_type"), [(False, NoClusterError), (True, OpenError)])
async def test_denied_socket_allows_the_fallback_unless_named(socket_path, must_be_live, error_type):
    """`NoClusterError` is the subclass of `OpenError` that permits the fallback."""
    import console.platforms.docker.engine.sdk  # noqa: F401 (the unprivileged user may be unable to read the source)

    with socket.socket(socket.AF_UNIX) as server, contextlib.ExitStack() as stack:
        server.bind(socket_path)
        server.listen()
        os.chmod(socket_path, 0)

        # Root ignores file permissions, so switch to an unprivileged user.
        if os.geteuid() == 0:
            for path in Path(socket_path).parent.rglob("*"):
                os.chown(path, NOBODY_UID, -1)
            os.seteuid(NOBODY_UID)
            stack.callback(os.seteuid, 0)
        with pytest.raises(OpenError, match=r"permission denied.*`docker`") as failure:
            await find_lab(LabSelector(must_be_live=must_be_live, settings=Settings()))
    assert failure.type is error_type
