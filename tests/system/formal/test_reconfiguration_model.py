"""The model of online reconfiguration keeps its invariants, and loses them with each planted mistake."""

import re

import pytest

from support.paths import SPECS
from system.formal.tool import SAMPLES, SIMULATOR, explore, write_module

pytestmark = pytest.mark.xdist_group("quint")
INSTANCES = "reconfiguration_instances.qnt"
STEPS = 120

# Each mistake has the model's text, its replacement, and the attacks that then succeed.
MISTAKES = {
    "a height follows the reconfiguration": ("not(ends(parentOf(log))),", "", {"heightAfterReconfiguration"}),
    "a first proposal skips views": (
        "view: m.view - 1, log: parentOf(log)",
        "view: tipView(log), log: parentOf(log)",
        {"competingReconfiguration", "staleRepetition"},
    ),
    "a repetition skips views": (
        "isRepeated = follows(m, log)",
        "isRepeated = m.certificates.exists(c => c.log == log)",
        {"staleRepetition"},
    ),
    "notarization decides": (
        "filter(c => c.kind == Finalize and ends(c.log))",
        "filter(c => ends(c.log))",
        {"crossingOnNotarization", "staleRepetition"},
    ),
    "a closing ignores the proposal": (
        "if (ends(c.log)) c.log else",
        "if (ends(c.log)) parentOf(c.log).append(BY_CLOSING) else",
        {"racingClosing"},
    ),
    "a recovery counts in the next epoch": (
        "m.recovered > tipView(log)",
        "false",
        {"restoredValidator", "restoredNewcomer"},
    ),
}
RARE = "notarization decides", "a recovery counts in the next epoch"  # random behaviours need minutes to find these


def write_mistaken(folder, instance, mistake):
    right, wrong, _ = MISTAKES[mistake]
    model = (SPECS / "protocol/reconfiguration.qnt").read_text()
    assert model.count(right) == 1
    (folder / "reconfiguration.qnt").write_text(model.replace(right, wrong))
    module = write_module(folder, INSTANCES, instance)
    module.write_text(re.sub(r'from "[^"]*"', 'from "./reconfiguration"', module.read_text()))
    return module


def list_successful_attacks(quint, module):
    _, said = quint("test", str(module), "--max-samples=1", *SIMULATOR)
    withstood = set(re.findall(r"ok (\w+)Test passed", said))
    successful = set(re.findall(r"^  run (\w+)Test\b", module.read_text(), re.MULTILINE)) - withstood
    assert said.count("Expect condition does not hold") == len(successful), said
    return successful


def test_model_withstands_every_attack(quint, tmp_path):
    assert list_successful_attacks(quint, write_module(tmp_path, INSTANCES, "attacks")) == set()


@pytest.mark.parametrize("mistake", MISTAKES)
def test_planted_mistake_lets_an_attack_succeed(quint, tmp_path, mistake):
    assert list_successful_attacks(quint, write_mistaken(tmp_path, "attacks", mistake)) == MISTAKES[mistake][2]


@pytest.mark.parametrize("instance", ["four", "fourWithLoss", "seven"])
def test_invariants_hold_in_random_behaviours(quint, tmp_path, instance):
    reached = "repetitionIsFinal", "closingAdoptsProposal", "crossesAgainAsLost"
    module = write_module(tmp_path, INSTANCES, instance)
    status, said = explore(quint, module, "safe", round(100 * SAMPLES), STEPS, reached)
    assert status == 0, said
    assert set(re.findall(r"^(\w+) was observed in [1-9]", said, re.MULTILINE)) == set(reached), said


@pytest.mark.parametrize(
    "mistake", [pytest.param(name, marks=[pytest.mark.soak] if name in RARE else []) for name in MISTAKES]
)
def test_random_behaviours_reveal_a_planted_mistake(quint, tmp_path, mistake):
    _, said = explore(quint, write_mistaken(tmp_path, "four", mistake), "safe", 1_000, STEPS)
    assert "[violation] Found an issue" in said
