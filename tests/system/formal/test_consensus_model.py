"""The voting rules as a model (consensus.qnt): its scenarios, its invariants, and what must break them."""

from __future__ import annotations

import re
import shutil
import sys
from dataclasses import dataclass
from pathlib import Path

import pytest

from support.paths import SPECS
from system.formal.tool import SAMPLES, SIMULATOR, Quint, explore, write_module

pytestmark = pytest.mark.xdist_group("quint")  # one process checks them all
INSTANCES, SCENARIOS = "consensus_instances.qnt", "consensus_scenarios.qnt"


@dataclass(frozen=True)
class Network:
    """An instance that keeps every invariant, how much of it is looked at, and what that has to reach."""

    name: str
    samples: int
    steps: int
    reached: tuple[str, ...]
    step: str = "step"  # what may happen: stepToEnd ends the epoch too


NETWORKS = (
    Network("four", 25, 100, ("twoHeightsAreFinal", "viewIsSkipped", "notarizedAndNullified", "leaderEquivocates")),
    Network("seven", 10, 100, ("heightIsFinal", "leaderEquivocates")),
    Network("fourWithLoss", 12, 100, ("heightIsFinal",)),
    Network("sevenWithLoss", 6, 100, ("leaderEquivocates",)),
    Network("four", 12, 120, ("epochEndsOnAHeight",), "stepToEnd"),
)


@pytest.mark.parametrize("scenarios", ["scenarios", "lossScenarios", "forkScenario"])
def test_scenarios_are_behaviours_of_the_model(quint: Quint, tmp_path: Path, scenarios: str) -> None:
    module = write_module(tmp_path, SCENARIOS, scenarios)
    status, said = quint("test", str(module), "--max-samples=1", *SIMULATOR)
    written = re.findall(r"^  run (\w+Test)\b", module.read_text(), re.MULTILINE)
    assert (status, sorted(re.findall(r"ok (\w+) passed", said))) == (0, sorted(written)), said


@pytest.mark.parametrize("network", NETWORKS, ids=lambda network: f"{network.name} {network.step}")
def test_invariants_hold_with_at_most_f_faulty(quint: Quint, tmp_path: Path, network: Network) -> None:
    status, said = explore(
        quint,
        write_module(tmp_path, INSTANCES, network.name),
        "safe",
        round(network.samples * SAMPLES),
        network.steps,
        network.reached,
        network.step,
    )
    sys.stdout.write(f"{network.name}: {said}\n")
    assert status == 0, said
    for witness in network.reached:
        times = re.search(rf"^{witness} was observed in (\d+) trace", said, re.MULTILINE)
        assert times is not None, said
        assert int(times.group(1)) > 0, said


@pytest.mark.parametrize("network", ["tooManyFaulty", "smallQuorum"])
def test_one_fault_too_many_forks_the_ledger(quint: Quint, tmp_path: Path, network: str) -> None:
    status, said = explore(quint, write_module(tmp_path, INSTANCES, network), "finalizedChainsArePrefixes", 300, 50)
    sys.stdout.write(f"{network}: {said}\n")
    assert status != 0, said
    assert "[violation] Found an issue" in said


# A rule of the model, what takes its place, and the instance and invariant that notice.
WEAKENED = {
    "A1": (
        "and no other\n    maySign(m, p.view),\n    not(hasSigned(m, Notarize, p.view)), // A1\n",
        "and no other\n    maySign(m, p.view),\n",
        "oneNotarizePerView",
    ),
    "A2": ("forall(skipped => knows(m, Nullify, skipped))", "forall(skipped => true)", "ancestorsNotarized"),
    "A3": (
        "    not(hasSigned(m, Finalize, view)),\n    not(hasSigned(m, Nullify, view)),\n",
        "",
        "noFinalizeWithNullify",
    ),
    "A8": ("restart(v, disk.get(v)),", "restart(v, { ...disk.get(v), votes: Set() }),", "sentIsDurable"),
    "Y7": ("forall(c => c.kind != Nullify implies c.view <= viewOf(tip))", "forall(c => true)", "nothingFinalIsLost"),
}


@pytest.mark.parametrize("rule", WEAKENED)
def test_rule_taken_from_the_model_is_missed(quint: Quint, tmp_path: Path, rule: str) -> None:
    text, weaker, invariant = WEAKENED[rule]
    model = (SPECS / "protocol/consensus.qnt").read_text()
    assert model.count(text) == 1
    (tmp_path / "consensus.qnt").write_text(model.replace(text, weaker))
    shutil.copy(SPECS / "protocol" / INSTANCES, tmp_path / INSTANCES)
    module = write_module(tmp_path, INSTANCES, "four")
    module.write_text(re.sub(r'from "[^"]*/consensus"', 'from "./consensus"', module.read_text()))
    step = "stepToEnd" if rule.startswith("Y") else "step"
    status, said = explore(quint, module, invariant, 150, 80, step=step)
    assert status != 0, said
    assert "[violation] Found an issue" in said
