"""Fuzz targets for every parser of external input, and for the fold and its consumers.

Each target takes one JSON-serializable input. Any exception that it raises indicates a defect.
"""

import asyncio
import contextlib
import io
import json
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from hypothesis import strategies as st

from console.experiments import campaign_file, library, parser, validation
from console.experiments.parser import describe_content
from console.extras.advisor.checks.log_text import summarize_log
from console.extras.converters.importer import convert_documents
from console.extras.watch.chat.context import LateAnswers
from console.extras.watch.chat.discord import Discord
from console.extras.watch.github import webhook as github
from console.model.consistency import Model
from console.model.scratch import ScratchSpecError, convert_config
from console.monitor.diagnose.llm.answer import parse_answer
from console.monitor.diagnose.llm.message import DiagnosisError, Message
from console.monitor.observe.pd import LOCAL_POLLS, SLOW_POLLS, SQL_POLL, STORE_POLLS, VIEW_POLLS, reduce_response
from console.monitor.observe.record import RecordError, read_record
from console.monitor.observe.tidb_metrics import reduce_sql_metrics
from console.monitor.observe.tikv_metrics import reduce_metrics
from console.monitor.observe.ycsb import LogThinner
from console.platforms.docker.engine import EngineEndpoint, parse_container
from console.platforms.docker.engine.project import name_components
from console.platforms.docker.source import _trim_event, build_row, reduce_stats
from console.session.instance_details import build_rows as container_rows
from console.session.instance_details import format_inspection as container_text
from console.session.replay.json_report import build_report
from console.settings import SettingsError, load_settings
from console.sim.physics.kernel.kernel import ClusterSpec
from console.sim.physics.world import World
from console.sim.wire.docker.stats import build_stats
from console.sim.wire.docker.views import build_inspection
from console.sim.wire.tikv.metrics import render_tikv_metrics
from console.tikv import region_responses
from console.tikv.crash_log import find_final_crash, find_logged_end
from console.tikv.pd_client import decode_answer
from console.tikv.pd_responses import ResponseError
from console.util.http.http_parser import MAX_HEADERS, DisconnectedError, MalformedResponseError, ResponseParser
from console.util.http.signed_request import ForbiddenError
from console.util.input import caps, json_text
from console.util.input.log_stream import LogStream
from console.util.input.toml_text import decode_toml
from console.util.markdown import render
from console.util.safe_output import clean_line, strip_unprintable
from console.workloads.app.output import ProgramOutput
from console.workloads.consistency.history import History
from console.workloads.consistency.history_text import HistoryError
from tests.conftest import RECORDS
from tests.extras.converters.source_files import FILES_OF_OTHER_TOOLS
from tests.extras.watch.chat.fake_chat import DISCORD_SETTINGS, FakeChat, sign_discord_request
from tests.extras.watch.chat.fake_chat import build_interaction as slash_command
from tests.extras.watch.github.payloads import PULL_REQUEST, PUSH_EVENT, RELEASE_EVENT, WORKFLOW_EVENT
from tests.monitor.diagnose.llm.model_answers import KILL_BUNDLE, build_answer
from tests.workloads.consistency.histories import format_lines, generate_case

from .flights import generate_flights, run_flight, shrink_flight
from .hostile import change_structure, change_text, values


@dataclass(frozen=True, slots=True)
class Target:
    """A function under test and its input strategy. Strategies are built lazily, because some need a simulation."""

    inputs: Callable[[], st.SearchStrategy[Any]]
    run: Callable[[Any], object]
    smaller: Callable[[Any], Iterator[Any]] | None = None  # shrinker for inputs that Hypothesis cannot minimize


PD_QUESTIONS = {
    ask.path.removeprefix("/pd/api/v1"): ask for ask in (*LOCAL_POLLS, *STORE_POLLS, *VIEW_POLLS, *SLOW_POLLS)
} | {SQL_POLL.kind: SQL_POLL}


@cache
def read_pd_answers() -> list[list[Any]]:
    """Return `[path, response]` samples from a real PD for the endpoints that the console polls."""
    text = (RECORDS / "pd-api-samples-v8.5.5.txt").read_text()
    found = dict(re.findall(r"^=== GET /pd/api/v1(\S+)\n(.*?)(?=^===|\Z)", text, re.MULTILINE | re.DOTALL))
    given = []
    for path in PD_QUESTIONS:
        with contextlib.suppress(KeyError, ValueError):
            given.append([path, json.loads(found[path])])
    entry = {"key": "L3RvcG9sb2d5L3RpZGIvYTo0MDAwL2luZm8=", "value": "eyJzdGF0dXNfcG9ydCI6MTAwODB9"}
    given.append([SQL_POLL.kind, {"kvs": [entry]}])
    given.append(["/v3/maintenance/status", {"leader": "11", "raftTerm": "7"}])
    given.append(["/config/schedule", {"leader-schedule-limit": 4, "store-limit": {"1": {"add-peer": 15.0}}}])
    return given


def reduce_pd_answer(given: list[Any]) -> None:
    """Convert a raw PD response to observation data, and check that the result is valid."""
    path, said = given
    body = json.dumps(said).encode(errors="surrogatepass")
    kept = reduce_response(PD_QUESTIONS[path], decode_answer("pd0", 200, body))
    assert {"body", "error"} & set(kept)
    json_text.check_value(kept)


def read_region_answers() -> list[Any]:
    """Return sample responses from a real PD's region endpoints."""
    text = (RECORDS / "pd-api-samples-v8.5.5.txt").read_text()
    found = dict(re.findall(r"^=== GET /pd/api/v1(\S+)\n(.*?)(?=^===|\Z)", text, re.MULTILINE | re.DOTALL))
    paths = ("/regions/key?limit=1", "/hotspot/regions/write", "/operators")
    return [json.JSONDecoder().raw_decode(found[path])[0] for path in paths]


def reduce_region_answer(said: Any) -> None:
    """Pass one response to each of the region response parsers."""
    body = decode_answer("pd0", 200, json.dumps(said).encode(errors="surrogatepass")).body
    region_responses.list_hot_regions(body, 12)
    with contextlib.suppress(ResponseError):
        region_responses.map_operators(body)
    with contextlib.suppress(ResponseError):
        for row in region_responses.reduce_region_rows(body):
            region_responses.format_key(row.get("start", ""))


@cache
def build_world() -> World:
    """Return a simulated cluster after 20s of warmup."""
    made = World(ClusterSpec())
    made.advance(20)
    made.update_counters()
    return made


def _decode_answer(said: Any) -> Any:
    """Decode a response as the engine client does, or return None if it would be rejected."""
    with contextlib.suppress(ValueError):
        return json_text.decode_json(json.dumps(said), caps.ENGINE_RESPONSE)


def reduce_inspection(inspected: Any) -> None:
    """Convert a container inspect response to observation data and display text."""
    if isinstance(said := _decode_answer(inspected), dict):
        for box in name_components(
            [
                parse_container(said, EngineEndpoint("unix:///x", "")),
                parse_container(said, EngineEndpoint("tcp://far:2376", "", remote=True)),
            ]
        ):
            build_row(box)
            box.build_url("20180/tcp")
        container_rows(parse_container(said, EngineEndpoint("", "")))
        container_text(said)


def reduce_sample(sample: Any) -> None:
    """Parse a value as both an engine stats sample and an engine event."""
    if isinstance(said := _decode_answer(sample), dict):
        reduce_stats(said)
        _trim_event(said, "")


def reduce_metrics_page(page: str) -> None:
    """Parse a metrics page with both the TiKV and TiDB parsers."""
    json_text.check_value(reduce_metrics(page))
    json_text.check_value(reduce_sql_metrics(page))


PROGRAM_OUTPUT = "order 1\nthread 'main' panicked at src/a.rs:1:2:\nno leader, token=abc123\npanic: nil map\n"


def read_client_lines(text: str) -> None:
    """Pass load generator output through the log filter."""
    thinner = LogThinner()
    for line in text.split("\n"):
        thinner.filter_line(1.0, line)


def read_program_output(text: str) -> None:
    """Feed application output in two chunks, and check that the resulting lines are printable."""
    output = ProgramOutput()
    raw = text.encode(errors="surrogatepass")
    output.add_bytes(raw[: len(raw) // 2])
    output.add_bytes(raw[len(raw) // 2 :])
    assert all(line == strip_unprintable(line, "") for line in (*output.take_panics(), *output.list_last_lines()))


def read_crash_logs() -> list[str]:
    """Return the tails of real server crash logs, plus a Go panic."""
    logs = [path.read_text()[-3000:] for path in sorted((RECORDS / "crashes").glob("*.log"))]
    return [*logs, PROGRAM_OUTPUT + "goroutine 1 [running]:\nmain.main()\n\t/src/main.go:7 +0x1d\n"]


def read_server_log(text: str) -> None:
    """Run crash detection and the advisor's log summarizer on a server log."""
    blocks = []
    with contextlib.suppress(ValueError):  # not a text file
        blocks = list(LogStream(io.BytesIO(text.encode(errors="surrogatepass"))).read_blocks())
    text = b"".join(blocks).decode(errors="replace")
    find_logged_end(text.split("\n"))
    find_final_crash(text.split("\n"))
    render(summarize_log(text))


SERVER_CONFIG = """log.level = "warn"
[raftstore]
raft-base-tick-interval = "1s"
capacity = 10
[storage]
data-dir = "/data"
[server]
labels = { zone = "a" }
[rocksdb.defaultcf]
compression-per-level = ["no", "lz4"]
"""


def convert_server_config(text: str) -> None:
    """Parse and convert a tikv.toml for a scratch lab."""
    try:
        tables = decode_toml(text.encode(errors="surrogatepass"), caps.SETTINGS_FILE)
    except ValueError:
        return
    with contextlib.suppress(ScratchSpecError):
        convert_config(tables, "tikv")


def evaluate_record_text(text: str) -> None:
    """Load `text` as a recording and build a report that compares it with its ground truth."""
    with TemporaryDirectory() as folder:
        path = Path(folder, "a.jsonl")
        path.write_bytes(text.encode(errors="surrogatepass"))
        with contextlib.suppress(RecordError):
            reported = build_report(read_record(path), reveal=True)
            assert "left_out" not in reported, reported["left_out"]
            json.dumps(reported)


def check_experiment_text(text: str) -> None:
    """Parse and validate an experiment file."""
    with contextlib.suppress(parser.ReadingError):
        validation.check_experiment(parser.parse_document(text.encode(errors="surrogatepass"), "x.yaml"))


def convert_other_tools_file(data: Any) -> None:
    """Convert another tool's file, and check that the result is a valid experiment."""
    document = parser.FileDocument("x.yaml", data)
    if describe_content(data):
        text, _ = convert_documents([document])
        checked = validation.check_experiment(parser.parse_document(text.encode(), "x.yaml")) if text else None
        assert not isinstance(checked, list), checked


def check_campaign_text(text: str) -> None:
    """Parse and validate a campaign file."""
    with contextlib.suppress(parser.ReadingError):
        campaign_file.check_campaign(parser.parse_document(text.encode(errors="surrogatepass"), "x.yaml", "a campaign"))


def load_settings_text(text: str) -> None:
    with TemporaryDirectory() as folder:
        path = Path(folder, "config.toml")
        path.write_bytes(text.encode(errors="surrogatepass"))
        with contextlib.suppress(SettingsError):
            load_settings(path)


def evaluate_history_text(text: str) -> None:
    """Check a history against each consistency model."""
    with TemporaryDirectory() as folder:
        path = Path(folder, "history.json")
        path.write_bytes(text.encode(errors="surrogatepass"))
        for model in Model:
            with contextlib.suppress(HistoryError):
                reason = History(path, model).evaluate().reason
                assert reason == clean_line(reason, len(reason))


def _history_text() -> st.SearchStrategy[str]:
    histories = [generate_case(seed, 6) for seed in range(6)]
    histories.append(
        [{"process": 0, "type": t, "f": f, "value": [1, [2]]} for f in ("add", "read") for t in ("invoke", "ok")]
    )
    edn = '#a.Op{:process 0, :type :invoke, :f :add, :value #{1 "a"}}\n{:process :nemesis, :value (1/2 #_ \\a)}\n'
    return change_text([*map(format_lines, histories), edn]) | change_structure(histories).map(json.dumps)


def read_model_answer(given: list[Any]) -> None:
    """Parse a model response and a stream event."""
    said, event = given
    with contextlib.suppress(DiagnosisError):
        parse_answer(json.dumps(said), KILL_BUNDLE)
    message = Message()
    with contextlib.suppress(DiagnosisError):
        message.add_event(json.dumps({"type": "content_block_start", "index": 0, "content_block": {"type": "text"}}))
        message.add_event(json.dumps(event))


def read_webhook(given: Any) -> None:
    """Parse a GitHub webhook payload."""
    if isinstance(said := _decode_answer(given), dict):
        event = github.parse_event(said, 1.8e9)
        assert event is None or (event.text == clean_line(event.text) and event.at_wall <= 1.8e9)


def answer_interaction(given: Any) -> None:
    """Handle a Discord interaction that has a valid signature."""
    with contextlib.suppress(ValueError, ForbiddenError):
        asyncio.run(
            Discord(DISCORD_SETTINGS, FakeChat().commands, LateAnswers()).handle_request(*sign_discord_request(given))
        )


MODEL_EVENT = {
    "type": "content_block_delta", "index": 0, "delta": {"type": "text_delta", "text": '{"narrative": "x'},
    "message": {"usage": {"input_tokens": 5, "output_tokens": 1}}, "usage": {"output_tokens": 3},
}  # fmt: skip
SETTINGS_TEXT = (
    '[observe]\npoll = 1.0\n[safety]\nlimit = 2\nabort_if = ["stale > 20 s"]\n[screen.keys]\nkill = "f12"\n'
    '[map.roles]\na = "pd"\n[tls]\nca = "/x"\n[diagnose]\nauto = "rules"\nlooks = 2\n[record]\nkeep = 3\n'
)
CLIENT_LINES = (
    "TOTAL  - Takes(s): 10.0, Count: 14445, OPS: 1444.6, Avg(us): 690, Min(us): 1, Max(us): 2, 99th(us): 4\n"
    "READ   - Takes(s): 11.0, Count: 15445, OPS: 1444.6, Avg(us): 690, 99th(us): 4\n",
    '[{"Operation":"TOTAL","Takes(s)":"10.0","Count":"5","Avg(us)":"7","99th(us)":"8"}]',
    "| TOTAL | 10.0 | 14445 | 1444.6 | 690 | 1 | 2 | 3 | 4 | 5 | 6 | 7 |",
)


HTTP_RESPONSES = (
    "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: 2\r\n\r\n{}",
    "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2;a=b\r\n{}\r\n0\r\nTrailer: x\r\n\r\n",
    "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.0 503 Unavailable\r\nFolded: a\r\n b\r\n\r\nno leader",
    "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\nraw",
)


def _http_exchanges() -> st.SearchStrategy[list[Any]]:
    methods = st.sampled_from(("GET", "HEAD", "CONNECT"))
    return st.tuples(methods, change_text(HTTP_RESPONSES), st.integers(1, 200)).map(list)


def parse_http_response(exchange: list[Any]) -> None:
    """Parse a response in fixed-size chunks. It must either complete or fail with a printable, single-line error."""
    method, text, packet_size = exchange
    data = text.encode(errors="surrogatepass")
    response = ResponseParser(method)
    try:
        for start in range(0, len(data), packet_size):
            response.feed(data[start : start + packet_size])
        response.feed_eof()
    except (MalformedResponseError, DisconnectedError) as error:
        if not str(error).isprintable():
            raise
        return
    assert response.is_complete
    assert response.status_code >= 200
    assert len(response.headers) <= MAX_HEADERS
    assert response.unread_bytes == len(response.take_body()) <= len(data)


def _record_text() -> st.SearchStrategy[str]:
    import gzip

    whole = gzip.decompress((RECORDS / "steady.jsonl.gz").read_bytes()).decode().splitlines()
    lab = '{"t":1,"src":"lab","kind":"inject","data":{"kind":"kill","target":"tikv0","id":"1"}}'
    return change_text(["\n".join([whole[0], *whole[n : n + 12], lab]) for n in range(1, 400, 37)])


def _change_files(paths: list[Path]) -> st.SearchStrategy[str]:
    return change_text([p.read_text() for p in paths])


def _is_pd_answer(given: Any) -> bool:
    return isinstance(given, list) and len(given) == 2 and isinstance(given[0], str) and given[0] in PD_QUESTIONS


TARGETS: dict[str, Target] = {
    "http": Target(_http_exchanges, parse_http_response),
    "pd": Target(lambda: change_structure(read_pd_answers()).filter(_is_pd_answer), reduce_pd_answer),
    "regions": Target(lambda: change_structure(read_region_answers()), reduce_region_answer),
    "engine": Target(
        lambda: change_structure(
            [build_inspection(build_world(), c) for c in build_world().engine.containers.values()]
        ),
        reduce_inspection,
    ),
    "stats": Target(
        lambda: change_structure(
            [build_stats(build_world(), c, None) for c in build_world().engine.containers.values()]
        ),
        reduce_sample,
    ),
    "metrics": Target(
        lambda: change_text([render_tikv_metrics(build_world(), s)[-3000:] for s in build_world().stores.values()]),
        reduce_metrics_page,
    ),
    "client": Target(lambda: change_text(CLIENT_LINES), read_client_lines),
    "application": Target(lambda: change_text([PROGRAM_OUTPUT]), read_program_output),
    "server log": Target(lambda: change_text(read_crash_logs()), read_server_log),
    "server config": Target(lambda: change_text([SERVER_CONFIG]), convert_server_config),
    "record": Target(_record_text, evaluate_record_text),
    "experiment": Target(lambda: _change_files(library.list_files()), check_experiment_text),
    "other tools": Target(lambda: change_structure(FILES_OF_OTHER_TOOLS), convert_other_tools_file),
    "campaign": Target(lambda: _change_files(library.list_campaign_files()), check_campaign_text),
    "settings": Target(lambda: change_text([SETTINGS_TEXT]), load_settings_text),
    "history": Target(_history_text, evaluate_history_text),
    "model": Target(
        lambda: st.tuples(change_structure([build_answer()]), change_structure([MODEL_EVENT]) | values).map(list),
        read_model_answer,
    ),
    "webhook": Target(
        lambda: change_structure([PULL_REQUEST, PUSH_EVENT, RELEASE_EVENT, WORKFLOW_EVENT]), read_webhook
    ),
    "interaction": Target(
        lambda: change_structure([slash_command(), slash_command("ask", "why?")]), answer_interaction
    ),
    "flight": Target(generate_flights, run_flight, shrink_flight),
}

CORPUS_FOLDER = Path(__file__).parent / "corpus"
