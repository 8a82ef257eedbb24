"""Test on a real engine that a revert restores the container's own settings, and that no fault destroys them."""

from functools import partial

import pytest

from console.model.component import Role
from console.model.fault import Refusal
from console.platforms.docker.faults.helper import build_helper_name
from tests.engine.docker_environment import DockerEnv
from tests.engine.owned_container import OWN_QDISC, OWN_ROUTE, OWN_RULE, OwnedContainer
from tests.faults.cases import check_refusal
from tests.faults.docker.owned_cluster import TARGET, FaultRunner, list_cases, runner  # noqa: F401 - a fixture
from tests.faults.fixtures import KINDS, Injector
from tests.faults.prior_state import DOCKER_KINDS, PD_KINDS, check_state_is_restored

pytestmark = pytest.mark.engine
STORE_KINDS = [kind for kind in DOCKER_KINDS if Role.STORE in KINDS[kind].spec.targets and kind not in PD_KINDS]
IN_CI = [("disk-slow", "crash"), ("cpu", "revert"), ("partition", "revert")]


@pytest.fixture
def container(lab_env: DockerEnv) -> OwnedContainer:
    if reason := lab_env.cannot.get("loss"):  # the helper image is missing
        pytest.skip(reason)
    return OwnedContainer(lab_env)


@pytest.mark.parametrize(("kind", "ending"), list_cases(STORE_KINDS, IN_CI))
async def test_own_settings_are_restored(
    container: OwnedContainer,
    runner: FaultRunner,  # noqa: F811
    kind: str,
    ending: str,
) -> None:
    await check_state_is_restored(container, kind, partial(runner.run, kind, ending))


@pytest.mark.longest
async def test_helper_restores_the_write_limit_without_a_console(container: OwnedContainer, injector: Injector) -> None:
    async def wait_for_helper() -> None:
        injection = await injector.inject_or_fail("disk-slow", TARGET, duration_s=1)
        await container.lab_env.run_docker("wait", build_helper_name(injection.id))

    await check_state_is_restored(container, "disk-slow", wait_for_helper)


@pytest.mark.parametrize(
    ("options", "script"),
    [
        pytest.param((), OWN_QDISC, id="qdisc", marks=pytest.mark.thorough),
        pytest.param((), OWN_RULE, id="rule", marks=pytest.mark.longest),
        pytest.param((), OWN_ROUTE, id="route", marks=pytest.mark.longest),
        pytest.param(("--publish", "127.0.0.1::20160"), ":", id="dynamic port", marks=pytest.mark.longest),
        pytest.param(("--link-local-ip", "169.254.9.9"), ":", id="link-local address", marks=pytest.mark.longest),
    ],
)
async def test_partition_keeps_the_interface_of_a_fragile_setting(
    container: OwnedContainer, injector: Injector, options: tuple[str, ...], script: str
) -> None:
    await container.recreate(*options)
    await container.run_script(script)
    before = await container.capture()

    await injector.inject_or_fail("partition", TARGET)
    assert await container.lab_env.probe_port(TARGET) in ("silent", "refused")
    assert (await container.lab_env.inspect(TARGET))["NetworkSettings"]["Networks"]
    await injector.actor.revert_all("done", disarm=False)

    assert await container.capture() == before


@pytest.mark.parametrize(
    ("script", "setting"),
    [
        pytest.param(OWN_QDISC, "qdisc", marks=pytest.mark.thorough),
        pytest.param(OWN_RULE, "firewall rule", marks=pytest.mark.longest),
        pytest.param(OWN_ROUTE, "static route", marks=pytest.mark.longest),
    ],
)
async def test_container_with_its_own_network_settings_is_not_ended(
    container: OwnedContainer, injector: Injector, script: str, setting: str
) -> None:
    await container.recreate()
    await container.run_script(script)
    for kind in ("kill", "restart"):
        await check_refusal(container.lab_env, injector, kind, TARGET, "NOT_HERE", f"would lose its own {setting}")


@pytest.mark.longest
async def test_own_qdisc_is_not_replaced(container: OwnedContainer, injector: Injector) -> None:
    async def refuse() -> None:
        refusal = await injector.inject("bandwidth", TARGET)
        assert isinstance(refusal, Refusal)
        assert "another qdisc" in refusal.reason

    await check_state_is_restored(container, "loss", refuse)  # as for `loss`, the target gets a root qdisc


@pytest.mark.thorough
async def test_latency_does_not_bypass_the_firewall(container: OwnedContainer, injector: Injector) -> None:
    await container.recreate()
    await container.run_script("iptables -A OUTPUT -p tcp --sport 20180 -j REJECT --reject-with tcp-reset")
    injection = await injector.inject_or_fail("latency", TARGET, delay=1, jitter=0)
    try:
        assert await container.lab_env.probe_port(TARGET) != 200
    finally:
        await container.run_script("iptables -D OUTPUT -p tcp --sport 20180 -j REJECT --reject-with tcp-reset")
        await injector.actor.revert_injections([injection.id])


@pytest.mark.thorough
async def test_container_that_would_be_removed_is_not_ended(container: OwnedContainer, injector: Injector) -> None:
    await container.recreate("--rm")
    for kind in ("kill", "stop", "crash-loop"):
        await check_refusal(container.lab_env, injector, kind, TARGET, "NOT_HERE", "removed when it exits")
    refusal = await injector.inject("memory", TARGET, megabytes=48)
    assert "removed when it exits" in refusal.reason


@pytest.mark.longest
async def test_data_on_tmpfs_is_not_discarded(lab_env: DockerEnv, injector: Injector) -> None:
    await lab_env.run_docker("rm", "-f", lab_env.name(TARGET))
    command = ["/tikv-server", f"--advertise-addr={TARGET}:20160", "--pd-endpoints=pd0:2379", "--data-dir=/tmp/kv"]
    lab_env.run_container(TARGET, command, [20180], ["STANDIN_OWN_SETTINGS=1"], options=("--tmpfs", "/tmp"))
    for kind in ("kill", "restart"):
        await check_refusal(lab_env, injector, kind, TARGET, "NOT_HERE", "on tmpfs")
