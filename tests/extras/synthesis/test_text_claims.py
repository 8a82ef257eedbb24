"""Test the heuristics that detect contradictory statements."""

import pytest

from console.extras.synthesis.claim import split_statements
from console.extras.synthesis.text_claims import find_contradictions, settle_contradiction

RECOVERY_CLAIM = "The store recovers within {} after a kill."


@pytest.mark.parametrize(
    ("first", "second", "rule"),
    [
        (RECOVERY_CLAIM.format("30 s"), RECOVERY_CLAIM.format("90 s"), "different figures"),
        ("Retries are safe for clients in failover.", "Retries are not safe for clients in failover.", "a not"),
        ("A longer heartbeat makes detection faster.", "A longer heartbeat makes detection slower.", "opposite words"),
    ],
)
def test_each_rule_detects_its_contradiction_type(first: str, second: str, rule: str) -> None:
    (contradiction,) = find_contradictions(split_statements({"a.txt": f"Ann: {first}\nBo: {second}"}))
    assert rule in contradiction.found_by
    assert [(claim.source, claim.says, claim.evidence) for claim in (contradiction.first, contradiction.second)] == [
        ("Ann", first, "a.txt:1"), ("Bo", second, "a.txt:2"),
    ]  # fmt: skip
    assert contradiction.test  # a suggestion for finding out who is right


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (RECOVERY_CLAIM.format("30 s"), RECOVERY_CLAIM.format("30 s")),
        (RECOVERY_CLAIM.format("30 s"), RECOVERY_CLAIM.format("31 s")),  # Numbers within 10% count as equal.
        (RECOVERY_CLAIM.format("30 s"), "The client retries 90 s after a timeout of its own resolver."),
        (RECOVERY_CLAIM.format("30 s"), "The store recovers within 4 regions after a kill."),  # another unit
        ("Not now.", "Now."),  # A negation needs two shared words.
    ],
)
def test_compatible_statements_do_not_contradict(first: str, second: str) -> None:
    assert find_contradictions(split_statements({"a": first, "b": second})) == []


PLAIN_CONTRADICTIONS = [
    ("We should keep three replicas for every region.", "Three replicas are not enough, we need five."),
    ("Let's stay with two clients.", "Two clients aren't sufficient."),
    ("The nightly backup finished without errors.", "Last night's backup failed halfway through."),
    ("Write latency has gone up since the migration.", "Write latency improved after the migration."),
    ("We lost no data.", "About 200 orders were lost."),
    ("The import job takes about 20 minutes.", "The import took three hours when I ran it."),
    ("Marco is on call this weekend.", "Sofia is on call this weekend."),
    ("The root cause was a bad disk.", "The root cause was the batch job."),
    ("The alert fired at 09:12.", "The alert fired at 09:40."),
    ("The audit is in March.", "The audit is in June."),
    ("Compaction is the bottleneck.", "No, it's the network."),
    ("Hosting is cheaper than our racks.", "Our racks are cheaper than hosting."),
    ("Rolling back takes a couple of minutes.", "A rollback takes at least an hour."),
    ("The failover takes 5 seconds.", "Failover took 40 s last week."),
    ("We deploy on Fridays.", "Nobody deploys on Friday."),
    ("Three replicas are enough.", "Three replicas are not enough for two zones."),
    ("The cache stays on during the upgrade.", "The cache is off during the upgrade."),
    ("Backups run daily.", "Backups run weekly."),
    ("Logs are kept for 30 days.", "We keep logs for 7 days."),
    ("The PD leader moves automatically.", "Somebody moves the PD leader manually."),
    ("TLS is required between stores.", "TLS between stores is optional."),
    ("The budget allows two new servers.", "The budget allows no new servers."),
    ("Backups run every night.", "We have no backups at all."),
    ("Three stores are enough.", "We need at least five stores."),
]
NO_CONTRADICTIONS = [
    ("We should keep three replicas for staging.", "Three replicas are not enough for production."),
    ("Is the backup broken?", "No, the backup works."),
    ("The backup did not fail.", "The backup succeeded."),
    ("The failover is manual.", "The failover should be automatic."),
    ("More replicas are slower.", "Fewer replicas are faster."),
    ("The old cluster has six nodes.", "The new cluster has nine nodes."),
    ("See https://example.org/issues/12 on disks.", "See https://example.org/issues/99 on disks."),
    ("We have no backups.", "Backups should run every night."),
    ("We have no backups.", "We need backups."),
    ("Three stores are not enough.", "We need five stores."),
    ("Three stores are enough for staging.", "Production needs five stores."),
    ("tikv0 has 5 GB free.", "tikv1 has 80 GB free."),
    ("Store 1 leads 4 regions.", "Store 2 leads 8 regions."),
    ("Throughput was 3000 ops/s before the fault.", "Throughput was 1200 ops/s during the fault."),
    ("Before the upgrade we take a backup.", "After the upgrade we run the tests."),
    ("Writes are slow in the morning.", "Reads are not slow."),
]


@pytest.mark.parametrize(("first", "second"), PLAIN_CONTRADICTIONS)
def test_a_plain_contradiction_in_notes_is_found(first: str, second: str) -> None:
    assert find_contradictions(split_statements({"notes": f"Ann: {first}\nBo: {second}"}))


@pytest.mark.parametrize(("first", "second"), NO_CONTRADICTIONS)
def test_different_subjects_or_times_do_not_contradict(first: str, second: str) -> None:
    assert find_contradictions(split_statements({"notes": f"Ann: {first}\nBo: {second}"})) == []


def test_open_question_has_no_speaker() -> None:
    """The prefix "Open:" marks a question and is not a speaker, so the source falls back to the file name."""
    statements = split_statements({"notes": "Decision: we keep it.\nOpen: who pays?\nAnn: what does it cost?"})
    assert [(statement.source, statement.text, statement.is_open) for statement in statements] == [
        ("Decision", "we keep it.", False),
        ("notes", "who pays?", True),
        ("Ann", "what does it cost?", True),
    ]


@pytest.mark.thorough
def test_hostile_texts_are_bounded() -> None:
    """At most 2,000 statements are read, and at most 50 contradictions are reported."""
    statements = split_statements(
        {"a": "x: " * 50_000 + "\n" + "The store has 1 leader. " * 5000, "b": "\x1b]0;t\x07 \ud800 9" * 999}
    )
    assert len(statements) == 2000
    assert len(find_contradictions(statements)) <= 50


def test_only_a_decision_on_the_same_subject_settles_a_contradiction() -> None:
    notes = "Ann: The election timeout is 10 s.\nBo: The election timeout is 20 s."
    (contradiction,) = find_contradictions(split_statements({"notes": notes}))
    assert settle_contradiction(contradiction, ["we buy disks", "the client timeout stays"]).result == ""
    assert (
        settle_contradiction(contradiction, ["keep the election timeout"]).result
        == "decided: keep the election timeout"
    )


@pytest.mark.parametrize("line", ["[10:02] Pia: It is full.", "2. **Pia**: It is full.", "- Pia says that it is full."])
def test_speaker_is_parsed_from_common_note_formats(line: str) -> None:
    assert [(s.source, s.assertion.lower()) for s in split_statements({"notes": line})] == [("Pia", "it is full.")]
