"""A sample of the generated lives of labs that learn from each other."""

import pytest

from system.lineage_lives.life import run_life
from system.lineage_lives.parties import make_parties, run_network

pytestmark = pytest.mark.fork_server

SEEDS = {
    "teacher-prohibits": 6,
    "third-party-copy": 10,
    "own-model-distilled": 19,
    "base-prohibits": 22,
    "generator-prohibits": 27,
    "raw-data-prohibits": 44,
    "base-withdrawn-before-the-run": 52,
    "evaluator-withdrawn": 55,
    "generator-named-by-its-download": 65,
}


@pytest.fixture(scope="module")
def network(tmp_path_factory):
    # Not the shared network: the lives break prohibitions, which every later audit would find.
    with run_network(tmp_path_factory.mktemp("lineage") / "net") as made:
        yield made


@pytest.fixture(scope="module")
def parties(network, tmp_path_factory):
    return make_parties(tmp_path_factory.mktemp("parties"), network, "lab")


@pytest.mark.journey(cases=["own-model-distilled"])
@pytest.mark.parametrize("seed", SEEDS.values(), ids=SEEDS)
def test_withdrawals_and_terms_reach_exactly_what_learned_from_a_source(seed, network, parties, tmp_path):
    life = run_life(tmp_path, seed, network, parties)
    assert life.violations == [], "\n".join(life.story)
