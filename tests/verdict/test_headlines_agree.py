"""On generated disputes, the report, `model assess` and the explorer give the oracle's headline (DS1 to DS8)."""

import pytest

from support.command_line import run_cli
from verdict.dispute_generator import SUSPECT, Dispute
from verdict.disputes import ask_explorer, read_page_headline, read_report
from verdict.oracle_headline import HeadlineOracle

KINDS = {"evidence", "diverged", "lead", "accounted", "gap", "common-base", "open", "declared", "none"}
WEIGHTS = {"itself", "declared", "replaced", "party", "common-base", "counts"}


@pytest.mark.extended
@pytest.mark.parametrize("seeds", [range(40), range(40, 140)], ids=["sample", "rest"])
def test_all_readers_give_the_oracles_headline(seeds, tmp_path):
    headlines, questions, weights = [], [], set()
    for seed in seeds:
        dispute, folder = Dispute(seed), tmp_path / str(seed)
        oracle, read = HeadlineOracle(dispute.log.entries, dispute.accused, SUSPECT), dispute.log.write(folder)
        headline = run_cli("model", "assess", SUSPECT.hex(), *read, "--json").json["headline"]
        assert (seed, headline["kind"], set(headline["discounted"])) == (seed, oracle.decide(), oracle.discounted)
        assert read_report(read, SUSPECT, folder)["summary"]["headline"] == headline, seed
        headlines.append(headline)
        questions.append((dispute.log, folder, SUSPECT))
        weights.update(oracle.weights.values())
    for seed, headline, page in zip(seeds, headlines, ask_explorer(questions), strict=True):
        assert read_page_headline(page) == headline, seed
    assert ({headline["kind"] for headline in headlines}, weights) == (KINDS, WEIGHTS)
