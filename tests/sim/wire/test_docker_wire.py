"""Test the simulated Docker Engine API with plain HTTP and with the Python SDK that the console uses.

`sim` runs the Compose project tikvlab on the network tikvlab_chaos, and `engine` is an SDK client for it.
Expected status codes, messages and key orders are those of a real Docker engine.
"""

import json
import os
import stat
import threading
import time
from typing import Any, NamedTuple

import docker.errors
import pytest

from console.sim.server import SimServer
from tests.sim.wires import call_engine, create_engine_client, read_state

CONTAINER_COUNT = 7  # 3 PD members, 3 stores and go-ycsb
SIGKILL_EXIT_CODE = 137
INSPECT_KEYS = [
    "Id",
    "Created",
    "Path",
    "Args",
    "State",
    "Image",
    "ResolvConfPath",
    "HostnamePath",
    "HostsPath",
    "LogPath",
    "Name",
    "RestartCount",
    "Driver",
    "Platform",
    "MountLabel",
    "ProcessLabel",
    "AppArmorProfile",
    "ExecIDs",
    "HostConfig",
    "GraphDriver",
    "Mounts",
    "Config",
    "NetworkSettings",
]
LIST_KEYS = [
    "Id",
    "Names",
    "Image",
    "ImageID",
    "Command",
    "Created",
    "Ports",
    "Labels",
    "State",
    "Status",
    "HostConfig",
    "NetworkSettings",
    "Mounts",
]
STATE_KEYS = [
    "Status",
    "Running",
    "Paused",
    "Restarting",
    "OOMKilled",
    "Dead",
    "Pid",
    "ExitCode",
    "Error",
    "StartedAt",
    "FinishedAt",
]


class Reply(NamedTuple):
    status: int
    message: str


# -- the engine -----------------------------------------------------------------------------------------------------


def test_ping_version_and_info_answer(sim: SimServer) -> None:
    """The version is 1.41, by GET and HEAD, with or without a version in the path."""
    with create_engine_client(sim) as http:
        for method in ("GET", "HEAD"):
            response = http.request(method, "http://docker/_ping")
            assert response.status_code == 200
            assert response.headers["api-version"] == "1.41"
            assert response.headers["ostype"] == "linux"
        assert http.get("/version").json()["ApiVersion"] == "1.41"

        info = http.get("/info").json()
        assert info["Containers"] == info["ContainersRunning"] == CONTAINER_COUNT
        assert info["CgroupVersion"] == "1"

        # Unsupported API versions and unknown paths are rejected.
        assert http.get("http://docker/v1.99/info").status_code == 400
        assert "too old" in http.get("http://docker/v1.10/info").text
        missing = http.get("/nothing")
        assert (missing.status_code, missing.json()) == (404, {"message": "page not found"})


def test_the_socket_is_for_this_user_only(sim: SimServer) -> None:
    """The mode is 0600, in a directory of 0700."""
    path = sim.addresses.docker_host.removeprefix("unix://")
    assert stat.S_IMODE(os.stat(path).st_mode) == 0o600
    assert stat.S_IMODE(os.stat(os.path.dirname(path)).st_mode) == 0o700


# -- containers -----------------------------------------------------------------------------------------------------


def test_list_and_inspect_match_docker_format(sim: SimServer) -> None:
    """Keys are in Docker's order, and containers have the Compose and allow labels."""
    with create_engine_client(sim) as http:
        rows = http.get("/containers/json").json()
        inspected = http.get("/containers/tikvlab-tikv0-1/json").json()

    services = ("pd0", "pd1", "pd2", "tikv0", "tikv1", "tikv2", "ycsb")
    assert {row["Names"][0] for row in rows} == {f"/tikvlab-{service}-1" for service in services}
    assert list(rows[0]) == LIST_KEYS
    assert list(inspected) == INSPECT_KEYS

    labels = inspected["Config"]["Labels"]
    assert labels["com.docker.compose.service"] == "tikv0"
    assert labels["com.docker.compose.project"] == "tikvlab"
    assert labels["chaos-console.allow"] == "true"  # permits fault injection

    assert list(inspected["State"]) == STATE_KEYS
    assert inspected["State"]["FinishedAt"] == "0001-01-01T00:00:00Z"  # Go's zero time: it has never exited.

    network = inspected["NetworkSettings"]["Networks"]["tikvlab_chaos"]
    assert "tikv0" in network["Aliases"]
    published = inspected["NetworkSettings"]["Ports"]["20180/tcp"][0]
    assert sim.addresses.status["tikv0"] == f"http://{published['HostIp']}:{published['HostPort']}"
    if sim.addresses.direct:  # Containers have their own loopback addresses only on Linux.
        assert network["IPAddress"] == sim.addresses.direct["tikv0"]


@pytest.mark.parametrize(
    ("filters", "count"),
    [
        ({"label": ["com.docker.compose.project=tikvlab"]}, CONTAINER_COUNT),
        ({"label": ["com.docker.compose.service=tikv0"]}, 1),
        ({"label": {"chaos-console.allow": True}}, CONTAINER_COUNT),
        ({"label": ["chaos-console.allow=false"]}, 0),
        ({"name": ["tikv"]}, CONTAINER_COUNT),  # matches the project prefix "tikvlab"
        ({"name": ["tikv0"]}, 1),
        ({"name": ["^/tikvlab-pd"]}, 3),
        ({"status": ["running"]}, CONTAINER_COUNT),
        ({"status": ["exited"]}, 0),
        ({"network": ["tikvlab_chaos"]}, CONTAINER_COUNT),
        ({"network": ["bridge"]}, 0),
    ],
)
def test_lists_are_filtered(sim: SimServer, filters: dict[str, Any], count: int) -> None:
    """A filter's values can be a list, or a map with the values as keys."""
    with create_engine_client(sim) as http:
        assert len(http.get("/containers/json", params={"filters": json.dumps(filters)}).json()) == count


@pytest.mark.parametrize(
    ("filters", "status", "message"),
    [
        ("bad", 500, "invalid character 'b' looking for beginning of value"),
        ('{"foo":["x"]}', 400, "Invalid filter 'foo'"),
        ('{"status":["foo"]}', 400, "Invalid filter 'status=foo'"),
        ("[1]", 400, "invalid filter"),
        ('{"label":3}', 400, "invalid filter"),
    ],
)
def test_invalid_filter_errors_match_docker(sim: SimServer, filters: str, status: int, message: str) -> None:
    with create_engine_client(sim) as http:
        response = http.get("/containers/json", params={"filters": filters})
    assert (response.status_code, response.json()["message"]) == (status, message)


def test_error_responses_match_docker(sim: SimServer) -> None:
    """Codes and messages were measured on a real engine 20.10.24."""
    name = "tikvlab-tikv1-1"
    container = f"/containers/{name}"
    with create_engine_client(sim) as http:
        container_id = http.get(f"{container}/json").json()["Id"]

        def post(path: str, **options: Any) -> Reply:
            response = http.post(path, **options)
            return Reply(response.status_code, response.json()["message"] if response.content else "")

        # Lifecycle calls on a missing or running container
        assert post("/containers/nope/stop") == (404, "No such container: nope")
        assert post(f"{container}/unpause") == (500, f"Container {container_id} is not paused")
        assert post(f"{container}/start") == (304, "")
        assert post(f"{container}/kill?signal=FOO") == (400, "Invalid signal: FOO")
        assert post(f"{container}/stop?t=abc").status == 500

        # Invalid limits
        assert post(f"{container}/update", json={"Memory": 1000}) == (400, "Minimum memory limit allowed is 6MB")
        type_error = "json: cannot unmarshal string into Go struct field UpdateConfig.CpuQuota of type int64"
        assert post(f"{container}/update", json={"CpuQuota": "x"}) == (500, type_error)

        # Invalid network calls
        assert post("/networks/nope/connect", json={"Container": name}) == (404, "network nope not found")
        assert post("/networks/tikvlab_chaos/connect", json={"Container": "nope"}).status == 404
        assert post("/networks/tikvlab_chaos/connect", json={"Container": name}).status == 403  # already connected
        assert post("/networks/bridge/disconnect", json={"Container": name}).status == 500  # not connected

        # A paused container
        assert post(f"{container}/pause").status == 204
        assert post(f"{container}/pause") == (409, f"Container {container_id} is already paused")
        paused_error = f"Container {name} is paused, unpause the container before exec"
        assert post(f"{container}/exec", json={"Cmd": ["ls"]}) == (409, paused_error)

        # A killed container
        assert post(f"{container}/kill").status == 204
        not_running_error = f"Cannot kill container: {name}: Container {container_id} is not running"
        assert post(f"{container}/kill") == (409, not_running_error)
        assert post(f"{container}/stop") == (304, "")

        # A running container cannot be removed.
        assert http.delete("/containers/tikvlab-pd0-1").status_code == 409


@pytest.mark.parametrize("body", [b"", b"{", b"null", b"[]", b'"x"', b"\xff\xfe", b"{}" * 10])
def test_malformed_body_returns_error_response(sim: SimServer, body: bytes) -> None:
    with create_engine_client(sim) as http:
        for path in ("/containers/tikvlab-tikv1-1/update", "/networks/tikvlab_chaos/connect", "/containers/create"):
            response = http.post(path, content=body)
            assert response.status_code in (400, 404, 500)
            assert response.json()["message"]
        assert http.get("/containers/json").status_code == 200


def test_the_sdk_kills_starts_pauses_and_limits(engine: Any) -> None:
    """The console uses these calls itself."""
    store = engine.containers.get("tikvlab-tikv1-1")

    store.kill()
    store.reload()
    assert store.status == "exited"
    assert store.attrs["State"]["ExitCode"] == SIGKILL_EXIT_CODE
    assert store.attrs["NetworkSettings"]["Ports"] == {}

    store.start()
    store.reload()
    assert store.status == "running"

    store.pause()
    store.reload()
    assert store.status == "paused"
    assert store.attrs["State"]["Paused"] is True

    store.unpause()
    store.update(cpu_quota=20_000, cpu_period=100_000)
    store.reload()
    assert store.attrs["HostConfig"]["CpuQuota"] == 20_000

    store.restart(timeout=5)
    store.stop(timeout=5)
    assert store.wait()["StatusCode"] == 0
    assert [c.name for c in engine.containers.list(filters={"status": "exited"})] == ["tikvlab-tikv1-1"]

    with pytest.raises(docker.errors.NotFound, match="No such container"):
        engine.containers.get("nobody")


def test_sdk_disconnects_and_connects(engine: Any) -> None:
    """Alias and address are restored only if the call asks for them."""
    network = engine.networks.get("tikvlab_chaos")
    store = engine.containers.get("tikvlab-tikv1-1")
    before = store.attrs["NetworkSettings"]["Networks"]["tikvlab_chaos"]

    network.disconnect(store)
    store.reload()
    assert store.attrs["NetworkSettings"]["Networks"] == {}

    network.connect(store)
    store.reload()
    assert "tikv1" not in store.attrs["NetworkSettings"]["Networks"]["tikvlab_chaos"]["Aliases"]

    network.disconnect(store)
    network.connect(store, aliases=["tikv1"], ipv4_address=before["IPAddress"])
    store.reload()
    after = store.attrs["NetworkSettings"]["Networks"]["tikvlab_chaos"]
    assert after["IPAddress"] == before["IPAddress"]
    assert "tikv1" in after["Aliases"]

    with pytest.raises(docker.errors.APIError, match="already exists"):
        network.connect(store)
    network.reload()
    assert len(network.attrs["Containers"]) == CONTAINER_COUNT


# -- foreign containers ----------------------------------------------------------------------------------------------


def test_helper_runs_in_the_target_namespace_and_is_removed(engine: Any) -> None:
    """The helper is created, started, given a command, and removed, as fault helpers are."""
    target = engine.containers.get("tikvlab-tikv1-1")
    helper = engine.containers.run(
        "busybox:1",
        ["sleep", "600"],
        detach=True,
        name="helper-1",
        network_mode=f"container:{target.id}",
        cap_add=["NET_ADMIN"],
        labels={"chaos-console.injection": "x"},
    )
    helper.reload()
    assert helper.status == "running"
    assert helper.attrs["HostConfig"]["NetworkMode"] == f"container:{target.id}"
    assert helper.attrs["HostConfig"]["CapAdd"] == ["NET_ADMIN"]
    assert helper.attrs["NetworkSettings"]["Networks"] == {}  # It uses the target's interfaces.

    code, output = helper.exec_run(["echo", "inside"])
    assert code == 0
    assert output == b"inside\n"
    code, output = helper.exec_run(["sh", "-c", "exit 7"])
    assert code == 7
    code, output = helper.exec_run(["nosuch"])
    assert code == 126  # Docker's exit code for a failed exec
    assert b"executable file not found" in output

    helper.stop(timeout=0)
    assert helper.wait()["StatusCode"] == SIGKILL_EXIT_CODE
    helper.remove()
    with pytest.raises(docker.errors.NotFound):
        engine.containers.get("helper-1")


def test_container_exits_with_its_command(engine: Any) -> None:
    """Output and exit code are kept; a missing program prevents the start."""
    assert engine.containers.run("busybox:1", ["echo", "hello"], remove=True) == b"hello\n"
    with pytest.raises(docker.errors.ContainerError):
        engine.containers.run("busybox:1", ["false"], remove=True)
    with pytest.raises(docker.errors.APIError, match="executable file not found"):
        engine.containers.run("busybox:1", ["nosuch"], remove=True)
    with pytest.raises(docker.errors.ImageNotFound):
        engine.images.get("nope:1")
    with pytest.raises(docker.errors.APIError):
        engine.containers.run("nope:1")


def test_container_names_must_be_unique_and_valid(sim: SimServer) -> None:
    """A second use is refused with 409 and the engine's long message; invalid names are refused too."""
    body = {"Image": "busybox:1", "Cmd": ["sleep", "1"]}
    with create_engine_client(sim) as http:
        assert http.post("/containers/create?name=one", json=body).status_code == 201
        duplicate = http.post("/containers/create?name=one", json=body)
        assert duplicate.status_code == 409
        assert "is already in use by container" in duplicate.text

        assert http.post("/containers/create?name=bad%20name", json=body).status_code == 400

        # A missing network namespace fails at start, not at creation.
        missing_namespace = {**body, "HostConfig": {"NetworkMode": "container:nope"}}
        assert http.post("/containers/create?name=two", json=missing_namespace).status_code == 201
        assert http.post("/containers/two/start").json()["message"] == "No such container: nope"
        assert http.delete("/containers/two").status_code == 204


def test_wait_returns_the_exit_code(engine: Any, sim: SimServer) -> None:
    store = engine.containers.get("tikvlab-tikv1-1")
    codes: list[int] = []
    waiter = threading.Thread(target=lambda: codes.append(store.wait()["StatusCode"]), daemon=True)
    waiter.start()
    time.sleep(0.1)

    call_engine(sim, "kill", "tikv1")
    waiter.join(10)

    assert codes == [SIGKILL_EXIT_CODE]
    assert read_state(sim, "tikv1") == "exited"
