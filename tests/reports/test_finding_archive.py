"""Test the contents and redaction of finding archives.

A finding archive bundles an experiment run's report, logs and settings, so that it can be shared in a bug report.
"""

import json
import socket
from pathlib import Path

from console.experiments.parser import parse_document
from console.experiments.validation import check_experiment
from console.reports.finding_archive import ARCHIVE_NAME, Evidence, Pseudonyms, write_archive
from console.util.structs import replace
from tests.experiments.fake_world import FakeWorld, run_experiment

from .archives import read_archive

LOG = f"""[INFO] [server.rs:1] ["listening"] [addr=10.1.2.3:20160] [pd=db-7.example.org:2379] [version=8.5.7]
[INFO] [config.rs:2] [data-dir=/home/ann/tikv] [host={socket.gethostname()}] [password=hunter2hunter2]
\x1b[31m[FATAL] [lib.rs:481] ["send to 10.1.2.3:20160 and [fd00::7]:20160 failed"] [local=127.0.0.1:2379]
"""


async def test_archive_reproduces_a_run_and_has_nothing_private(tmp_path: Path) -> None:
    # A mock run of a kill experiment, in which the cluster loses 90% of its throughput.
    run = replace(await run_experiment(FakeWorld(loss=0.9)), versions={"tikv0": "8.5.7"})
    (tmp_path / "report.md").write_text(f"see {tmp_path}/plot.svg")
    (tmp_path / "history-set.jsonl").write_text("{}\n")
    # The component name attempts a path traversal. In its file name, "../" becomes "___".
    settings = {"../tikv0": {"s3": {"secret-access-key": "hunter2hunter2"}, "lease": "9s"}}
    evidence = Evidence(settings, logs={"tikv0": LOG}, hosts=("db-7.example.org",), gaps=("the log of pd0 (no file)",))

    write_archive(tmp_path, run, run.experiment.raw, "chaos-console experiment run experiment.yaml", evidence)
    files = read_archive(tmp_path / ARCHIVE_NAME)
    assert sorted(files) == [
        *("README.md", "experiment.yaml", "history-set.jsonl", "logs/tikv0.log"),
        *("report.md", "settings/___tikv0.json", "versions.json"),
    ]

    # Private data is removed, and other data is kept.
    everything = "\n".join(files.values())
    for private in (
        "hunter2",
        "/home/ann",
        "10.1.2.3",
        "fd00",
        "db-7",
        f"={socket.gethostname()}]",
        "\x1b",
        str(tmp_path),
    ):
        assert private not in everything
    assert "[local=127.0.0.1:2379]" in files["logs/tikv0.log"]  # a loopback address reveals nothing
    assert json.loads(files["settings/___tikv0.json"])["lease"] == "9s"
    for expected in (
        "| tikv0 | 8.5.7 |",
        "injected: kill on",
        "    chaos-console experiment run",
        "Missing: the log of pd0",
    ):
        assert expected in files["README.md"]

    # The archived experiment is valid and identical to the original.
    repeated = check_experiment(parse_document(files["experiment.yaml"].encode(), "experiment.yaml", "an experiment"))
    assert repeated.raw == run.experiment.raw


def test_address_keeps_one_pseudonym() -> None:
    assert Pseudonyms(hosts=()).hide("10.0.0.1:1 10.0.0.2:1 10.0.0.1:2 v8.5.7") == "host-1:1 host-2:1 host-1:2 v8.5.7"
