"""Test that a review handles every Compose syntax and reports what it could not read."""

import pytest

from console.model.incidents.diagnosis import DiagnosisStatus

from .grounds import ask_advisor

# Four harmless lines; each test appends a field as line 5. "secret" in the name must not trigger redaction.
SERVICE = "services:\n  secret-store:\n    image: shop/db:1\n    mem_limit: 1g\n    "


async def review(text: str) -> str:
    """Return the review text, after checking that it quotes no secret, not even a redacted one."""
    answer = await ask_advisor(None, "", "review", file=text)
    assert "[redacted]" not in answer.text
    assert "hunter2" not in answer.text
    return answer.text


@pytest.mark.parametrize(
    ("field", "severity", "expected"),
    [
        # An exposed PD or TiKV TCP port is critical, and other ports here are warnings. Variables use their defaults.
        ("ports: [2379]", "critical", "port 2379 (PD) is open to all"),
        ("ports: [2222:22]", "warning", "port 22 is"),
        ("ports: ['[::]:1:2379']", "critical", "all interfaces"),
        ("ports: ['10.0.0.5::20160']", "critical", "the network of 10.0.0.5"),
        ("ports: ['2378-2380:2378-2380/tcp']", "critical", "(PD, PD peer)"),
        ("ports: ['2379:2379/udp']", "warning", "2379/udp"),
        ("ports: [{target: '2379'}]", "critical", "2379"),
        ("ports: ['${A:-${B:-0.0.0.0}}:${P}:${Q-2379}']", "critical", "2379"),
        ("ports: !override ['2379:2379']", "critical", "2379"),
        ("network_mode: host\n    command: --client-urls=http://0.0.0.0:2379", "critical", "2379"),
        # Access to the host.
        ("privileged: 'true'", "critical", "root privileges"),
        ("<<: {privileged: '${ROOT:-true}'}", "critical", "root privileges"),
        ("volumes: ['${SOCKET:-/var/run/docker.sock}:/s']", "critical", "socket"),
        ("volumes: [{type: bind, source: /var/run/, target: /r}]", "critical", "socket"),
        ("volumes: ['/:/host:ro']", "critical", "host path / is mounted"),
        ("volumes: ['${HOME}/.ssh:/k']", "warning", ".ssh is mounted"),
        ("cap_add: [cap_sys_admin]", "warning", "SYS_ADMIN"),
        # Credentials.
        ("environment: ['DB_PASSWORD=${P:-hunter2}']", "critical", "DB_PASSWORD is stored in plaintext"),
        ("environment: {DB_PASSWORD: 123456}", "critical", "DB_PASSWORD"),
        ("environment: {DB_URL: 'mysql://ann:hunter2@db/x'}", "critical", "DB_URL"),
        ("environment: {MYSQL_ALLOW_EMPTY_PASSWORD: yes}", "warning", "allows anyone"),
        ("entrypoint: [redis-server, --requirepass, hunter2]", "critical", "entrypoint"),
        ("healthcheck: {test: [CMD, mysqladmin, ping, -phunter2]}", "critical", "healthcheck.test"),
        ("build: {args: [NPM_TOKEN=hunter2]}", "critical", "build.args"),
        ("user: ann\nconfigs: {a: {content: 'password = hunter2'}}", "critical", "configs.a.content"),
        # A value that is malformed or defined outside the file cannot be checked.
        ("ports: ['${BIND}:1:2379']", "not read", "variable without a default"),
        ("ports: 2379", "not read", "not a list"),
        ("privileged: ${ROOT}", "not read", "privileged"),
        ("env_file: .env", "not read", ".env"),
        ("extends: {file: base.yml, service: a}", "not read", "base.yml"),
        ("extends: secret-store", "not read", "extends"),  # extends itself
        ("port: ['1:2']", "not read", "unknown service field"),
        ("user: ann\ninclude: [more.yml]", "not read", "more.yml"),
        ("user: ann\n---\nservices: {b: {privileged: true}}", "critical", "services.b"),  # second YAML document
    ],
)
async def test_risky_setting_is_reported_in_every_syntax(field: str, severity: str, expected: str) -> None:
    text = await review(SERVICE + field)
    assert any(f"**{severity}**" in line and expected in line for line in text.splitlines()), text
    assert "No issues" not in text


@pytest.mark.parametrize(
    "field",
    [
        "ports: ['${BIND:-127.0.0.1}:1:2379', '[::1]:1:2379', '::1:1:2379', {target: 2379, host_ip: 127.0.0.2}]",
        "ports: !reset ['2379:2379']",
        "privileged: !override false",
        "environment: {A_PASSWORD_FILE: /run/secrets/a, ALLOW_EMPTY_PASSWORD: 'no', USE_TOKEN: 1, B_PASSWORD: }",
        "environment: ['A_PASSWORD', 'B_PASSWORD=${B:?set it}', 'URL=pg://ann:${P}@db', 'SECRET_ROTATION_DAYS=30']",
        "environment: {TLS_KEY: /certs/a.key, URL: 'pg://ann@db', DSN: 'ann:${P}@tcp(db)/x'}",
        "command: run --password=$${P} --token $$(cat /run/secrets/t) --auth=on --initial-cluster-token pd",
        "healthcheck: {test: 'mysqladmin ping -p$$MYSQL_ROOT_PASSWORD'}",
        "secrets: [db_password]\nsecrets: {db_password: {file: ./password.txt}}",
        "volumes: ['/etc/localtime:/etc/localtime:ro', /var/run, 'data:/data']\n  b: {extends: secret-store}",
    ],
    ids=[
        "loopback ports",
        "reset discards the ports",
        "not privileged",
        "secret-like names without secrets",
        "passwords from the environment",
        "key path and URLs without a password",
        "secrets resolved at run time",
        "escaped variable",
        "Compose secret",
        "harmless mounts and local extends",
    ],
)
async def test_harmless_setting_is_not_reported(field: str) -> None:
    assert "No issues found" in await review(SERVICE + field)


@pytest.mark.parametrize(
    ("field", "expected"),
    [("ports: [1", "line 6"), ("ports: !merge []", "line 5"), ("ports: [1]\n    ports: []", "duplicate key 'ports'")],
    ids=["list still open at end of file", "unknown tag", "duplicate key"],
)
async def test_a_broken_file_is_refused_with_its_line(field: str, expected: str) -> None:
    answer = await ask_advisor(None, "", "security", file=f"{SERVICE}{field}\n")
    assert answer.status is DiagnosisStatus.FAILED
    assert expected in answer.error


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("apiVersion: v1\nkind: Pod\n", "Nothing was checked: a Kubernetes object (Pod)"),
        ("FROM alpine\n", "Nothing was checked"),
        ("db:\n  image: a:1\n  privileged: true\n", "root privileges"),
        ("diff --git a/x b/x\nBinary files a/x and b/x differ\n", "the file is binary"),
        ("--- a/compose.yml\n+++ b/compose.yml\n@@ -1 +1,2 @@\n     ports:\n+      - '2379:2379'\n", "port 2379"),
    ],
    ids=["Kubernetes manifest", "Dockerfile", "Compose v1", "binary diff", "Compose diff"],
)
async def test_other_content_is_never_called_safe(text: str, expected: str) -> None:
    assert expected in await review(text)
