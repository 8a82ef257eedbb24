"""Test that every fault type, detector, symptom, clue and signature is fully registered.

A *kind* implements a fault type on one platform, and a *word* is a fault type's name in a diagnosis. Detectors raise
*symptoms*. A *signature* weighs symptoms and other *clues* to diagnose one fault type. SAME_AS lists the fault types
that look like another one, and are therefore correctly diagnosed as that one.

A failure names the file to edit. See docs/internals/extending.md.
"""

import ast
import importlib
import inspect
import pkgutil
import re
import tomllib
from pathlib import Path
from types import ModuleType
from typing import cast

import pytest

from console.faults.kind import FaultKind
from console.faults.platform import NOT_OFFERED
from console.faults.user_commands.command_kind import CommandKind
from console.model.fault_types import DIAGNOSIS_WORDS, SAME_AS
from console.model.incidents.correct_diagnosis import find_answer_word, format_answer_word, is_correct_diagnosis
from console.model.observation import LAB, Observation
from console.model.vocabulary import SYMPTOM_BY_COMPLAINT, ClientErrorKind, FaultType, Symptom, Trait, list_symptoms
from console.monitor.detect import detectors
from console.monitor.detect.detectors import DETECTORS
from console.monitor.detect.ledger import Detector
from console.monitor.detect.symptoms import SYMPTOMS, EvidenceStrength
from console.monitor.diagnose.signatures import Clue, load_signatures
from console.monitor.observe.record import FlightRecord
from console.monitor.state.client_metrics import workload as client_log
from console.session.replay.json_report import build_report
from console.sim.evaluate.eval_case import EvalCase
from console.sim.evaluate.flight import FlightResult, ModeResult
from console.sim.evaluate.matching import ScoredIncident
from console.sim.evaluate.score import FlightScore, score_flight
from console.sim.evaluate.staged_faults import STAGED_FAULTS
from tests.faults.fixtures import ALL_KINDS, PLATFORMS

ROOT = Path(__file__).parent.parent
RECORDING_FORMAT_PAGE = ROOT / "docs/internals/recording-format.md"
VOCABULARY = "console/model/vocabulary.py"
SYMPTOM_TABLE = "console/monitor/detect/symptoms.py"
# Diagnoses of what cannot be injected.
DIAGNOSIS_ONLY_TYPES = {
    FaultType.PLANNED,
    FaultType.UNKNOWN,
    FaultType.BUSY_HOST,
    FaultType.UNSTABLE_LEADER,
    FaultType.INCONSISTENCY,
    FaultType.CRASH,
}
UNWEIGHED_CLUES = {
    *list_symptoms(Trait.SQL),  # read by `monitor/diagnose/sql`
    Clue.SILENT_END,  # makes `crash` a lookalike of `kill`
    Symptom.ALL_LATE,  # tells noise.py that the host is busy
    Symptom.CARRIES_ALL,  # names the component to look at, not what is wrong with it
    Symptom.CLIENT_BUSY,  # every fault that slows a store may cause it
    Symptom.CLIENT_SLOW,  # every fault may slow the clients
    Symptom.CLIENT_PD_ERROR,  # every fault of a PD member may cause it
}


def import_modules(package: ModuleType) -> list[ModuleType]:
    return [importlib.import_module(f"{package.__name__}.{m.name}") for m in pkgutil.iter_modules(package.__path__)]


# -- fault kinds -----------------------------------------------------------------------------------------------------


def list_concrete(kind: type[FaultKind]) -> set[type[FaultKind]]:
    """Return the classes in this hierarchy that define their own `spec`. The others are abstract bases."""
    descendants = {c for child in kind.__subclasses__() for c in list_concrete(child)}
    return descendants | ({kind} if "spec" in vars(kind) else set())


def test_every_kind_is_in_the_registry() -> None:
    kinds = [kind for platform in PLATFORMS.values() for kind in platform.kinds.values()]
    registered = {type(variant) for kind in kinds for variant in (kind, kind.get_domain_variant())}
    abstract: type[FaultKind] = FaultKind  # type: ignore[type-abstract] # only its subclasses are used
    implemented = {kind for kind in list_concrete(abstract) if kind.__module__.startswith("console.")}

    missing = implemented - registered - {CommandKind}  # Only a demo script selects it, on any platform.
    assert not missing, f"{missing}: add a line to KINDS in platform.py of its platform"


def test_every_kind_has_its_word() -> None:
    assert set(ALL_KINDS) <= set(FaultType), f"add {set(ALL_KINDS) - set(FaultType)} to FaultType in {VOCABULARY}"

    injectable = {kind for platform in PLATFORMS.values() for kind in platform.kinds}
    orphans = set(FaultType) - injectable - DIAGNOSIS_ONLY_TYPES
    assert not orphans, f"{orphans}: no platform of console/platforms injects it; take it out of {VOCABULARY}"


def test_every_kind_can_be_simulated() -> None:
    """A platform-independent fault runs its production code in the simulator."""
    missing = {name for name, kind in ALL_KINDS.items() if not kind.is_platform_independent} - STAGED_FAULTS.keys()
    missing.discard(FaultType.SCALE_OUT)  # It needs an engine to create a store.
    assert not missing, f"{missing}: add a row to STAGED_FAULTS in console/sim/evaluate/staged_faults.py"


@pytest.mark.parametrize("name", PLATFORMS)
def test_a_platform_says_why_it_lacks_a_fault(name: str) -> None:
    """NOT_OFFERED is the generic fallback reason."""
    unexplained = [word for word, reason in PLATFORMS[name].missing.items() if reason in ("", NOT_OFFERED)]
    assert not unexplained, (
        f"{unexplained}: offer it in KINDS of the platform {name}, or give a reason in MISSING_KINDS"
    )


@pytest.mark.parametrize("kind", ALL_KINDS)
def test_every_kind_can_be_named_by_a_diagnosis(kind: str) -> None:
    word = find_answer_word(kind)

    assert word in load_signatures(), (
        f"no diagnosis can name {kind}: give it a signature in console/monitor/diagnose/signatures, or say in "
        "`same_as` of its row in console/model/fault_types which word answers for it, and why"
    )
    assert word in DIAGNOSIS_WORDS
    assert is_correct_diagnosis(word, kind)
    assert not (kind in SAME_AS and kind in load_signatures()), (
        f"{kind} has a signature; take `same_as` out of its row in console/model/fault_types"
    )


@pytest.mark.parametrize("kind", ALL_KINDS)
def test_every_kind_is_in_the_manual(kind: str) -> None:
    manual = (ROOT / "docs/reference/faults.md").read_text(encoding="utf-8")
    assert f"### `{kind}`" in manual, f"{kind}: regenerate docs/reference/faults.md with `python -m tests.tools.pages`"


def test_every_diagnosis_value_is_documented() -> None:
    text = " ".join(RECORDING_FORMAT_PAGE.read_text(encoding="utf-8").split())
    listed = text.split("Values of `fault`: ", 1)[1].split(".", 1)[0]
    assert listed.split(", ") == list(DIAGNOSIS_WORDS), (
        "the words of docs/internals/recording-format.md are those of DIAGNOSIS_WORDS, in their order"
    )


# -- kinds that are diagnosed as another -----------------------------------------------------------------------------


@pytest.mark.parametrize("kind", SAME_AS)
def test_kind_that_shares_a_diagnosis_says_what_would_distinguish_it(kind: str) -> None:
    same = SAME_AS[kind]

    assert same.fault_type in DIAGNOSIS_WORDS
    assert kind not in DIAGNOSIS_WORDS
    assert same.because
    assert same.distinction
    assert format_answer_word(kind) == f" (shows as {same.fault_type})"


def score_answers(fault: str, *diagnoses: str) -> FlightScore:
    """Score a simulated run in which tikv1 had this fault, with one incident for each diagnosis.

    Only the fault and the diagnoses matter. Every incident names the correct store.
    """
    case = EvalCase(fault, fault, "store", "full", "target", seed=1, lasts_s=30.0, component="target", faults=(fault,))
    incidents = tuple(
        ScoredIncident(
            opened=2.0,
            began=0.0,
            ended=None,
            detected={"probe": 2.0},
            severity="warning",
            ranked=((word, "tikv1", 0.9),),
        )
        for word in diagnoses
    )
    mode_result = ModeResult(incidents, live_ranked=incidents[0].ranked if incidents else ())
    result = FlightResult(case, "tikv1", {"data-plane": mode_result}, baselines={}, simulated_s=90.0)
    return score_flight(result, "data-plane")


@pytest.mark.parametrize("kind", ALL_KINDS)
def test_every_kind_can_be_scored(kind: str) -> None:
    score = score_answers(kind, find_answer_word(kind))
    assert score.fault_top1 is True
    assert score.fault_top3 is True
    assert score.live_right is True  # correct while the fault was active
    assert score.right is True

    wrong = "pause" if is_correct_diagnosis("kill", kind) else "kill"
    assert not score_answers(kind, wrong).right


@pytest.mark.parametrize("kind", ALL_KINDS)
def test_no_diagnosis_is_correct_only_for_invisible_faults(kind: str) -> None:
    """A fault that usually has no symptoms is not counted as missed, by the evaluation or by a replay report."""
    is_invisible = kind in SAME_AS and SAME_AS[kind].unseen
    undiagnosed = score_answers(kind)
    assert undiagnosed.has_fault is not is_invisible

    injection = Observation(5.0, LAB, "inject", {"kind": kind, "target": "tikv1"})
    report = build_report(FlightRecord(Path("made-up"), observations=[injection]), reveal=True)
    assert report["score"] == {"detected": False, "right": is_invisible, "false_incidents": 0}


# -- detectors and symptoms ------------------------------------------------------------------------------------------


def list_detectors() -> list[type[Detector]]:
    classes = [
        cls
        for module in import_modules(detectors)
        for _, cls in inspect.getmembers(module, inspect.isclass)
        if cls.__module__ == module.__name__
    ]
    return [
        cast("type[Detector]", cls)
        for cls in classes
        if cls.__name__.endswith("Detector") and cls is not Detector and cls.__name__[0] != "_"
    ]


@pytest.mark.parametrize("detector", list_detectors(), ids=lambda c: c.__name__)
def test_every_detector_is_registered(detector: type[Detector]) -> None:
    assert detector in DETECTORS, (
        f"{detector.__name__}: add a line to DETECTORS in console/monitor/detect/detectors/__init__.py"
    )


@pytest.mark.parametrize("symptom", Symptom)
def test_every_symptom_has_detector_and_table_row(symptom: Symptom) -> None:
    assert any(symptom in d.raises for d in DETECTORS), f"{symptom}: no detector of console/monitor/detect raises it"
    assert symptom in SYMPTOMS, f"{symptom}: add its row to SYMPTOMS in {SYMPTOM_TABLE}"


@pytest.mark.parametrize("complaint", ClientErrorKind)
def test_every_client_error_kind_has_pattern_and_template(complaint: ClientErrorKind) -> None:
    # PD errors have their own regular expression instead of a table entry.
    read = {kind for _, kind in client_log._ERROR_KIND_BY_TEXT} | {ClientErrorKind.PD_ERROR}
    assert complaint in read, (
        f"{complaint}: add its text to _ERROR_KIND_BY_TEXT in console/monitor/state/client_metrics/workload.py"
    )
    assert SYMPTOMS[SYMPTOM_BY_COMPLAINT[complaint]].template, f"{complaint}: add its words to {SYMPTOM_TABLE}"


# -- clues and signatures --------------------------------------------------------------------------------------------


@pytest.mark.parametrize("clue", [*Clue, *Symptom])
def test_every_clue_is_weighted_or_exempt(clue: Clue | Symptom) -> None:
    """A FACT symptom needs no weight, because the platform or PD reports its cause directly."""
    is_weighed = any(clue in (*s.scored_clues, *s.proven_by, *s.when) for s in load_signatures().values())
    is_fact = isinstance(clue, Symptom) and SYMPTOMS[clue].strength is EvidenceStrength.FACT
    assert is_fact or is_weighed != (clue in UNWEIGHED_CLUES), (
        f"{clue}: weigh it in console/monitor/diagnose/signatures, or say in UNWEIGHED_CLUES of this file what it is "
        "there for; not both"
    )


def test_every_signature_is_unique_and_loaded() -> None:
    files = (ROOT / "console/monitor/diagnose/signatures").glob("*.toml")
    written = [name for file in files for name in tomllib.loads(file.read_text(encoding="utf-8"))]
    assert len(set(written)) == len(written), "each fault type must have only one signature"
    assert set(written) - {"groups", "outranks"} == set(load_signatures())  # Those two tables are not signatures.


# -- the guide -------------------------------------------------------------------------------------------------------

GUIDE_PATH = ROOT / "docs/internals/extending.md"


def test_paths_in_guide_exist() -> None:
    text = GUIDE_PATH.read_text(encoding="utf-8")
    paths = set(re.findall(r"`((?:console|tests|docs)/[\w./-]+|README\.md)`", text))
    assert not [p for p in sorted(paths) if not (ROOT / p).exists()]
    assert {VOCABULARY, SYMPTOM_TABLE} <= paths


@pytest.mark.thorough
def test_names_in_guide_and_assertion_messages_exist() -> None:
    """The guide and this file's failure messages name constants and files to edit, so a rename must update them."""
    files = [path for top in ("console", "tests") for path in (ROOT / top).rglob("*.py")]
    code = "\n".join(path.read_text(encoding="utf-8") for path in files)
    defined = set(re.findall(r"^\s*(\w+)(?::.*)? = ", code, re.MULTILINE))
    tree = ast.parse(Path(__file__).read_text(encoding="utf-8"))
    messages = " ".join(ast.unparse(node.msg) for node in ast.walk(tree) if isinstance(node, ast.Assert) and node.msg)
    quoted = " ".join(re.findall(r"`(\w+)`", GUIDE_PATH.read_text(encoding="utf-8")))
    cited_constants = set(re.findall(r"\b_?[A-Z][A-Z_]{2,}\b", f"{messages} {quoted}"))
    cited_paths = re.findall(r"\b(?:console|docs)/[\w./-]*\w", messages)

    assert cited_constants <= defined
    assert [path for path in cited_paths if not (ROOT / path).exists()] == []
