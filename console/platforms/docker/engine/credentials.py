"""Registry credentials from the Docker CLI's config file and its credential helpers.

The Docker SDK would run every configured helper before a build, without a timeout, and fail if any of them fails. The
console asks only for the one registry that it needs, and treats credentials as optional, because its images are public.
"""

import asyncio
import contextlib
import json
import os
import shutil
import signal
import tempfile
from collections.abc import Awaitable, Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

from console.util.child_input import write_input
from console.util.input import caps, json_text
from console.util.input.shapes import read_mapping
from console.util.safe_output import clean_line

from .endpoint import get_config_folder, read_cli_config
from .errors import EngineError
lazy from .sdk import DockerException, docker

DOCKER_HUB = "https://index.docker.io/v1/"  # the name under which the Docker CLI stores its credentials
HELPER_TIMEOUT_S = 15.0
EXIT_TIMEOUT_S = 5.0
_DOCKER_HUB_HOSTS = ("docker.io", "index.docker.io")
_LOGIN_KEYS = ("auths", "credsStore", "credHelpers")
_NO_LOGIN_OUTPUT = b"credentials not found in native keychain"  # defined by the helper protocol
_TOKEN_USERNAME = "<token>"  # noqa: S105 - marks the secret as an identity token

Credentials = Mapping[str, Any]  # the Engine API's `AuthConfig`; empty for anonymous access


class CredentialError(Exception):
    """The credentials for a registry cannot be read. The message never contains a secret."""


def find_registry(image: str) -> str:
    """Return the name under which the credentials for an image's registry are stored."""
    host, has_path, _ = image.partition("/")
    if not has_path:
        return DOCKER_HUB
    is_host = "." in host or ":" in host or host == "localhost"
    return host if is_host and host not in _DOCKER_HUB_HOSTS else DOCKER_HUB


async def transfer_with_optional_login(
    registry: str, transfer: Callable[[Credentials], Awaitable[None]], warn: Callable[[str], None]
) -> None:
    """Run a pull or a build with the user's credentials, or anonymously if they are unreadable or rejected.

    Raises EngineError.
    """
    try:
        credentials = await read_credentials(registry)
    except CredentialError as error:
        await _transfer_after_helper_failure(transfer, error, warn)
        return
    try:
        await transfer(credentials)
    except EngineError as error:
        # Registries have no common status or message for an expired login, so any refusal could be one.
        if not credentials or error.retryable:
            raise
        try:
            await transfer({})
        except EngineError:
            raise error from None
        warn(f"succeeded only without your credentials for {registry}; run `docker login` again ({error})")


async def _transfer_after_helper_failure(
    transfer: Callable[[Credentials], Awaitable[None]], failure: CredentialError, warn: Callable[[str], None]
) -> None:
    warn(f"continued without a registry login because {failure}")
    try:
        await transfer({})
    except EngineError as error:
        remedy = f"if the image is private, log in again or fix the helper in {get_config_folder() / 'config.json'}"
        raise EngineError(f"{error}; {failure}; {remedy}", error.status, retryable=error.retryable) from error


async def read_credentials(registry: str) -> Credentials:
    """Return the stored credentials for a registry, using the Docker CLI's lookup order. Raises CredentialError."""
    config = read_cli_config()
    helper = read_mapping(config.get("credHelpers")).get(registry) or config.get("credsStore")
    if helper and (credentials := await _query_helper(f"docker-credential-{helper}", registry)):
        return credentials
    if not config.get("auths"):
        return {}

    try:
        logins = docker.auth.AuthConfig.parse_auth(read_mapping(config["auths"]))
    except (DockerException, ValueError, TypeError, AttributeError) as error:
        raise CredentialError("the Docker config file has an invalid entry under `auths`") from error
    return docker.auth.AuthConfig({"auths": logins}).resolve_authconfig(registry) or {}


async def _query_helper(program: str, registry: str) -> Credentials:
    name = clean_line(program, 100)
    if shutil.which(program) is None:
        raise CredentialError(f"{name} is not installed")
    try:
        code, output = await _run_helper(program, registry)
    except TimeoutError as error:
        raise CredentialError(f"{name} did not respond within {HELPER_TIMEOUT_S:g}s") from error
    except (OSError, ValueError) as error:
        raise CredentialError(f"{name} failed to run: {clean_line(error, 200)}") from error
    if code and _NO_LOGIN_OUTPUT in output:
        return {}
    if code:
        raise CredentialError(f"{name} failed with exit code {code}; its login may have expired")
    try:
        response = read_mapping(json_text.decode_json(output, caps.SECRET_FILE))
    except ValueError as error:
        raise CredentialError(f"{name} returned invalid JSON") from error
    username = str(response.get("Username") or "")
    secret = str(response.get("Secret") or "")
    if not secret:
        return {}
    if username == _TOKEN_USERNAME:
        return {"ServerAddress": registry, "IdentityToken": secret}
    return {"ServerAddress": registry, "Username": username, "Password": secret}


async def _run_helper(program: str, registry: str) -> tuple[int, bytes]:
    """Return the exit code and output of the helper's `get` command. Raises OSError, including TimeoutError."""
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(
        program, "get", stdin=pipe, stdout=pipe, stderr=asyncio.subprocess.DEVNULL, start_new_session=True
    )
    assert process.stdin is not None
    assert process.stdout is not None
    try:
        async with asyncio.timeout(HELPER_TIMEOUT_S):
            write_input(process.stdin, registry.encode())
            process.stdin.close()
            try:
                await process.stdout.readexactly(caps.SECRET_FILE.most_bytes)
            except asyncio.IncompleteReadError as ended:
                return await process.wait(), ended.partial
            raise OSError(f"its output exceeds {caps.SECRET_FILE.size_text}")
    except BaseException:
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(process.pid, signal.SIGKILL)
        with contextlib.suppress(TimeoutError):  # Reading to the end closes the pipe, unless a daemon has inherited it.
            async with asyncio.timeout(EXIT_TIMEOUT_S):
                await process.communicate()
        raise


async def find_helper_failure() -> str:
    """Return the error of the first credential helper that fails, or an empty string if all of them work."""
    registries = dict.fromkeys((DOCKER_HUB, *read_mapping(read_cli_config().get("credHelpers"))))
    for registry in registries:
        try:
            await read_credentials(registry)
        except CredentialError as error:
            return str(error)
    return ""


@contextlib.contextmanager
def create_anonymous_config() -> Iterator[Path]:
    """Yield a `DOCKER_CONFIG` directory with the user's contexts, plugins and settings, but without logins.

    Raises OSError.
    """
    settings = {key: value for key, value in read_cli_config().items() if key not in _LOGIN_KEYS}
    # If the file has no entry at all, the Docker CLI selects the platform's default helper.
    settings["auths"] = {DOCKER_HUB: {}}
    with tempfile.TemporaryDirectory(prefix="chaos-console-docker-") as name:
        folder = Path(name)
        for entry in get_config_folder().absolute().iterdir():
            if entry.name != "config.json":
                (folder / entry.name).symlink_to(entry)
        (folder / "config.json").write_text(json.dumps(settings))
        yield folder
