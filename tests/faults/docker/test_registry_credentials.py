"""Test pulls and builds against a mock engine, with real credential helper programs that work, fail or hang."""

import base64
import json
import os
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from console.platforms.docker import images
from console.platforms.docker.compose_lab import ComposeLab
from console.platforms.docker.engine import Engine, EngineError, credentials, find_endpoint
from console.platforms.docker.engine.credentials import DOCKER_HUB, find_registry
from tests.support.marks import parametrize_first_quick

PASSWORD = "correct-horse"
# Installed as docker-credential-NAME. The helper "missing" is deliberately absent.
HELPER_SCRIPTS = {
    "working": f"""echo '{{"Username": "me", "Secret": "{PASSWORD}"}}'""",
    "stale": """echo '{"Username": "me", "Secret": "expired-password"}'""",
    "expired": "echo 'token has expired'; exit 1",
    "empty": "echo 'credentials not found in native keychain'; exit 1",  # the standard "not logged in" response
    "garbled": "echo 'please log in'",
    "endless": "yes",
    "hung": "sleep 600",
}


class MockEngine:
    """Serves public images to anyone but a client with a wrong password, as Docker Hub does."""

    def __init__(self) -> None:
        self.passwords: list[str | None] = []  # one per pull or build; None is anonymous

    async def respond(self, request: web.BaseRequest) -> web.StreamResponse:
        await request.read()
        if request.path.endswith("/version"):
            return web.json_response({"ApiVersion": "1.43", "MinAPIVersion": "1.24", "Version": "24.0.0"})
        if request.method != "POST":
            return web.json_response({"message": "no such image"}, status=404)
        password = read_password(request)
        self.passwords.append(password)
        is_private = "private" in request.query.get("fromImage", "")
        if password != PASSWORD and (password or is_private):
            return web.json_response({"message": "unauthorized"}, status=500)
        response = web.StreamResponse()
        response.enable_chunked_encoding()
        await response.prepare(request)
        await response.write(b'{"stream": "done"}\n')
        return response


def read_password(request: web.BaseRequest) -> str | None:
    header = request.headers.get("X-Registry-Auth") or request.headers.get("X-Registry-Config")
    login = json.loads(base64.urlsafe_b64decode(header)) if header else {}
    login = login.get(DOCKER_HUB, login)
    return login.get("Password") or login.get("password")


@pytest.fixture
def mock() -> MockEngine:
    return MockEngine()


@pytest.fixture
async def engine(mock: MockEngine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Engine]:
    for name, script in HELPER_SCRIPTS.items():
        write_program(tmp_path / f"docker-credential-{name}", script)
    monkeypatch.setenv("PATH", f"{tmp_path}{os.pathsep}{os.environ['PATH']}")
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    async with RawTestServer(mock.respond) as server:
        engine = Engine(find_endpoint(f"tcp://127.0.0.1:{server.port}"), deadline_s=60)
        yield engine
        await engine.close()


def write_program(path: Path, script: str) -> None:
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(0o755)


def write_config(**config: Any) -> None:
    Path(os.environ["DOCKER_CONFIG"], "config.json").write_text(json.dumps(config))


async def pull_and_build(engine: Engine) -> list[str]:
    """Pull a public image and build the console's own image, both from Docker Hub. Return the warnings."""
    lines: list[str] = []
    await images.pull_missing(engine, ["public/image:1"], lines.append, stall_s=120)
    await images.build_helper(engine, lines.append, stall_s=120)
    return [line for line in lines if line.startswith("warning")]


@parametrize_first_quick(
    ("helper", "reason"),
    [
        ("missing", "docker-credential-missing is not installed"),
        ("expired", "failed with exit code 1"),
        ("garbled", "invalid JSON"),
        ("endless", "output exceeds"),
        ("stale", "run `docker login` again"),
        ("hung", "did not respond"),
    ],
)
async def test_public_images_need_no_working_helper(engine, mock, helper, reason, monkeypatch) -> None:
    if helper == "hung":
        monkeypatch.setattr(credentials, "HELPER_TIMEOUT_S", 0.1)
    write_config(credsStore=helper)

    warnings = await pull_and_build(engine)

    pull_warning, build_warning = warnings
    assert reason in pull_warning
    assert reason in build_warning
    assert "expired-password" not in "".join(warnings)
    assert mock.passwords.count(None) == 2  # The pull and the build both fall back to anonymous access.


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("config", "password"),
    [
        pytest.param({}, None, id="no config"),
        pytest.param({"credsStore": "empty"}, None, id="not logged in"),
        pytest.param(
            {"credHelpers": {"other.invalid": "expired", "more.invalid": "missing"}}, None, id="other registries only"
        ),
        pytest.param(
            {"credsStore": "working", "credHelpers": {"other.invalid": "expired"}}, PASSWORD, id="default store"
        ),
        pytest.param(
            {"credsStore": "missing", "credHelpers": {DOCKER_HUB: "working"}},
            PASSWORD,
            id="registry helper overrides the store",
        ),
        pytest.param(
            {"auths": {DOCKER_HUB: {"auth": base64.b64encode(f"me:{PASSWORD}".encode()).decode()}}},
            PASSWORD,
            id="inline login",
        ),
    ],
)
async def test_only_the_login_of_the_needed_registry_is_used(engine, mock, config, password) -> None:
    write_config(**config)
    assert await pull_and_build(engine) == []
    assert mock.passwords == [password, password]


@pytest.mark.thorough
async def test_a_private_image_needs_its_login(engine) -> None:
    write_config(credHelpers={"mirror.invalid": "working"})
    await images.pull_missing(engine, ["mirror.invalid/private"], print, stall_s=120)

    write_config(credHelpers={"mirror.invalid": "expired"})
    with pytest.raises(EngineError, match=r"unauthorized; docker-credential-expired failed.*log in again"):
        await images.pull_missing(engine, ["mirror.invalid/private"], print, stall_s=120)

    write_config(credHelpers={"mirror.invalid": "stale"})
    with pytest.raises(EngineError, match="unauthorized"):
        await images.pull_missing(engine, ["mirror.invalid/private"], print, stall_s=120)


@pytest.mark.parametrize(
    ("image", "registry"),
    [("tikv:v8.5", DOCKER_HUB), ("a/b:1", DOCKER_HUB), ("localhost/a", "localhost"), ("m:5000/a", "m:5000")],
)
def test_find_registry(image: str, registry: str) -> None:
    assert find_registry(image) == registry


@pytest.mark.thorough
@pytest.mark.parametrize(("helper", "keeps_logins"), [("missing", False), ("working", True)])
async def test_compose_builds_without_a_broken_helper(engine, helper, keeps_logins, tmp_path: Path) -> None:
    """Compose fails if a credential helper does, so it then gets a copy of the config without the logins."""
    # The mock `docker` copies the config that it is given to the file `seen`.
    script = f'[ "$2" = version ] || cat "$DOCKER_CONFIG/config.json" "$DOCKER_CONFIG/contexts" > {tmp_path}/seen'
    write_program(tmp_path / "docker", script)
    (tmp_path / "contexts").write_text("the contexts")
    write_config(credsStore=helper, currentContext="remote")
    lab = ComposeLab(engine, "lab", profiles=("observability",), stall_s=60, emit=print)

    await lab._create_containers({})

    compose_config = (tmp_path / "seen").read_text()
    assert ("credsStore" in compose_config) == keeps_logins
    assert "remote" in compose_config
    assert "the contexts" in compose_config
