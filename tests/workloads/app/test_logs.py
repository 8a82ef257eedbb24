"""Test probe IDs, and the logs that are saved with a run."""

from pathlib import Path

from console.model.application import ProbeOutcome, ProbeResult
from console.workloads.app.logs import MAX_LOG_LENGTH, ApplicationLogs, ProbeLog


def test_ids_are_unique_across_sessions_exact_in_json_and_scattered() -> None:
    first_log = ProbeLog()
    second_log = ProbeLog()
    first_ids = [int(first_log.format_id(number)) for number in range(10_000)]
    second_ids = [int(second_log.format_id(number)) for number in range(10_000)]

    assert len({*first_ids, *second_ids}) == 20_000
    assert all(10**15 <= probe_id < 2**53 for probe_id in first_ids)  # 16 digits, and exact as a JSON double

    # IDs range from 1e15 to 9e15, and a few consecutive probes already cover that range.
    leading_digits = {str(probe_id)[0] for probe_id in first_ids[:40]}
    assert leading_digits == set("12345678")


async def test_logs_keep_both_ends_without_secrets_and_only_once(tmp_path: Path) -> None:
    logs = ApplicationLogs()
    noise = ["noise " * 500] * 400  # 1.2 million characters, over twice MAX_LOG_LENGTH
    for line in ("the reason", *noise, "password=hunter2secret \x1b[2J", "the end"):
        logs.output.add_line(line)
    error = "key " * 1000 + "TxnNotFound"
    logs.probes.set_result(logs.probes.add_probe(), ProbeResult(ProbeOutcome.UNKNOWN, error))
    output, errors = (path.read_text() for path in await logs.save(tmp_path))

    assert output.startswith("the reason\n")
    assert output.endswith("password=[redacted] \nthe end\n")
    assert " lines omitted]" in output
    assert len(output) < 1.1 * MAX_LOG_LENGTH
    assert errors.endswith(f" {logs.probes.format_id(0)} unknown {error}\n")
    assert await logs.save(tmp_path) == []  # The first save emptied the logs.
