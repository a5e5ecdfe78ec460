"""Whatever verifies loads as the original does: a seeded sample of the mutations of ``loader_comparison``."""

from __future__ import annotations

import pytest

pytest.importorskip("torch", reason="torch is not installed: `deploy/run frameworks` has it")
pytest.importorskip("transformers", reason="transformers is not installed")
pytest.importorskip("peft", reason="peft is not installed")

from frameworks import loader_comparison, loader_mutations, loader_results

pytestmark = pytest.mark.filterwarnings("ignore")

SEEDS = (*range(60), 1134)  # the last one removes a checkpoint that is an adapter's base
SAMPLED = ("plain", "sharded", "unequal-variants", "adapter", "base-and-adapter", "ignored-weights")


@pytest.fixture(scope="module")
def releases(shared_network, tmp_path_factory):
    folder = tmp_path_factory.mktemp("releases")
    with loader_results.quiet_and_offline():
        refusals = loader_comparison.publish_originals(folder, shared_network, SAMPLED)
        assert refusals.keys() <= {"ignored-weights"}, refusals
        yield folder


@pytest.fixture
def comparison(releases, tmp_path):
    return loader_comparison.Comparison(releases, tmp_path / "copy")


def test_a_mutated_folder_that_verifies_loads_as_the_original(comparison):
    assert list(comparison.run(SEEDS)) == []
    for mode in loader_comparison.MODES:
        assert 0 < comparison.counts[mode, loader_comparison.VERIFIED] < len(SEEDS), mode


def test_the_comparison_notices_a_hidden_file_a_second_weights_file_and_a_pointer(comparison, monkeypatch):
    monkeypatch.setattr(comparison, "verify", lambda content, mode: True)
    for mutation, mode in (
        (loader_mutations.link_unopenable, ()),
        (loader_mutations.add_pickle, ("weights_only",)),
        (loader_mutations.point_weights, ("weights_only",)),
    ):
        outcomes = (comparison.judge("plain", [(mutation, seed)], [mode])[mode][0] for seed in range(20))
        assert loader_comparison.VIOLATION in outcomes, mutation.__name__
