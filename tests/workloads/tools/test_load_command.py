"""The command line of `--load`."""

import shlex

import pytest

from console.cli.common import CommandError
from console.cli.options.load_option import add_load_command
from console.model.exit_codes import ExitCode
from console.session.options import Options
from console.util.secrets import redact_secrets
from console.workloads.tools.load_command import LoadCommand


@pytest.mark.parametrize(
    ("command", "kept"),
    [
        ("sysbench oltp_insert --report-interval=1 --mysql-password={} --threads=4 run", "--threads=4 run"),
        ("go-tpc tpcc -P 4000 -p {} -T 4 run", "-P 4000 -p"),
        ("/usr/bin/go-tpc tpcc -p{} run", "run"),
        ("go-tpc tpcc -p={} run", "run"),
        ("go-tpc tpcc --password {} run", "run"),
        ("tiup bench tpcc -p {} run", "tiup bench"),
        ("go-ycsb run mysql -p recordcount=10 -p mysql.password={} -P workloada", "-p recordcount=10"),
        ("go-ycsb run mysql --prop=mysql.password={}", "run mysql"),
        ("env MYSQL_PWD={} ./bench.sh", "./bench.sh"),
        ("sh -c 'cd /tmp && go-tpc tpcc -p {} run'", "cd /tmp"),
    ],
)
@pytest.mark.parametrize("password", ["tidb", "x9", "S3c.r+t!@"])
def test_passwords_are_redacted(command: str, kept: str, password: str) -> None:
    parsed = LoadCommand(command.format(password))

    assert password not in parsed.redacted
    assert kept in parsed.redacted
    assert parsed.redact(f"dial root:{password} failed") == "dial root:[redacted] failed"
    # The password is not redacted globally, where "tidb" would corrupt component names.
    assert redact_secrets("tidb0 exited") == "tidb0 exited"


@pytest.mark.parametrize(
    ("command", "message"),
    [
        pytest.param("", "must contain a command", id="empty"),
        pytest.param("go-tpc 'tpcc", "No closing quotation", id="unclosed quote"),
        ("go-tpc tpcc -p hunter2 run | tee log", r"`\|` is shell syntax.*-p \[redacted\]"),
        # Without this flag, sysbench prints no throughput.
        ("sysbench oltp_read_write --mysql-password=hunter2 run", "--report-interval=1"),
        ("./tpc -p hunter2\\$x run | tee log", "is shell syntax"),
        ("./tpc -p a$hunter2 run", "quote the password"),
        ("A=1 sysbench oltp_insert run", "--report-interval=1"),
        pytest.param("x" * 9000, "use a script", id="over the limit of 8000 characters"),
    ],
)
def test_mistakes_are_usage_errors(command: str, message: str) -> None:
    with pytest.raises(CommandError, match=message) as raised:
        add_load_command(Options(), command)
    assert raised.value.code == ExitCode.USAGE
    assert "hunter2" not in raised.value.message


@pytest.mark.parametrize(
    "options",
    [Options(read_only=True), Options(pd=("http://pd:2379",)), Options(speed=2)],
    ids=["read-only", "--pd only observes", "simulation faster than real time"],
)
def test_sessions_that_cannot_run_a_tool_refuse_it(options: Options) -> None:
    with pytest.raises(CommandError, match="cannot"):
        add_load_command(options, "go-tpc tpcc run")


def test_a_tool_rules_out_the_fallback_to_the_simulator() -> None:
    assert not add_load_command(Options(simulate=True), "go-tpc tpcc -H {sql_host} -P $SQL_PORT run").simulate


@pytest.mark.parametrize(
    ("command", "flags"),
    [
        ("go-tpc tpcc run", ["--interval 1s"]),
        ("sh -c 'sysbench oltp_insert run'", ["--report-interval=1"]),
        # A script could run any tool, so it gets the flags of sysbench, go-tpc and go-ycsb.
        ("./bench.sh", ["--report-interval=1", "--interval 1s", "--interval 1`"]),
    ],
)
def test_suggested_flags_match_the_tool(command: str, flags: list[str]) -> None:
    suggestion = LoadCommand(command).suggest_flags()
    assert all(flag in suggestion for flag in flags)
    assert suggestion.count("interval") == len(flags)


@pytest.mark.parametrize(
    "command",
    [
        "./go-tpc-linux tpcc run -p{}",
        "tiup bench tpcc -Ubench -p{} run",
        "docker run example/go-tpc:v1 tpcc run -p {}",
        "go-tpc tpcc -p \\\n  {} run",
        "tiup bench ycsb run tidb -p mysql.password={}",
        "MYSQL_PWD={} ./bench.sh",
        "./bench -password {}",
        "./bench --dsn=root:{}'@tcp(db:4000)/test'",
        "./bench mysql://root:{}@db/test",
    ],
)
@pytest.mark.parametrize("password", ["hunter2==", "a=hunter2", "a$hunter2", "a hunter2", "a'hunter2", "a;hunter2"])
def test_passwords_are_redacted_by_position(command: str, password: str) -> None:
    text = command.format(shlex.quote(password))
    script = shlex.join(["sh", "-c", text])
    for wrapped in (text, script, shlex.join(["ssh", "bench", text]), shlex.join(["ssh", "bench", script])):
        parsed = LoadCommand(wrapped)
        assert "hunter2" not in parsed.redacted
        assert parsed.redact(f"login with {password} failed") == "login with [redacted] failed"


@pytest.mark.parametrize("password", [r"hunter2\$x", r'"hunter2\$x"', r"hunter2\$x;"])
def test_escaped_password_in_script_is_redacted(password: str) -> None:
    parsed = LoadCommand(f"sh -c 'go-tpc tpcc run -p {password}'")
    assert "hunter2" not in parsed.redacted + parsed.redact("hunter2$x")


@pytest.mark.parametrize("command", ["tiup bench ycsb run -p recordcount=10", "sh -c 'go-tpc -P 4000 run | cat'"])
def test_command_without_password_is_unchanged(command: str) -> None:
    assert LoadCommand(command).redacted == command


@pytest.mark.parametrize(
    "command",
    [
        pytest.param("go-tpc \\\n  tpcc \\\n  run\n", id="continued lines"),
        pytest.param("go-tpc \\\r\n\ttpcc \\  \r\nrun", id="CRLF and trailing spaces"),
        pytest.param("go-tpc tp\\\ncc run \\\n", id="continued inside a word"),
        pytest.param("go-tpc \\ tpcc \\ run", id="continued lines folded by YAML"),
        pytest.param("$ go-tpc tpcc run", id="shell prompt"),
        pytest.param("# Don't forget to prepare\ngo-tpc tpcc run  # it's <1h", id="comments"),
    ],
)
def test_pasted_command_is_normalized(command: str) -> None:
    assert LoadCommand(command).words == ["go-tpc", "tpcc", "run"]


def test_quoted_text_is_passed_unchanged() -> None:
    """Within a line, `#` starts a comment only as a separate word, because a password can begin with it."""
    assert LoadCommand("bench 'a \\\n #b' c#d -p #e").words == ["bench", "a \\\n #b", "c#d", "-p", "#e"]


def test_leading_assignments_set_environment() -> None:
    parsed = LoadCommand("GOMAXPROCS=2 ./bench run")
    assert parsed.name == "bench"
    assert parsed.words == ["env", "GOMAXPROCS=2", "./bench", "run"]


@pytest.mark.parametrize("argument", ["--host={sql_host}", "{pd}", "'{a,b}'", "'{1..3}'", "'{pd} x'", "'{pd};x'", "''"])
def test_only_words_that_a_shell_would_change_are_quoted(argument: str) -> None:
    assert LoadCommand(f"./bench {argument}").redacted == f"./bench {argument}"
