"""Every reader gives the oracle's objections on generated logs. `verdict.compare` says what is compared."""

import ast
from pathlib import Path

import pytest

from glasslog.claims.verdict.objections import Code
from support.seeds import divide_seeds
from verdict.compare import compare_readers
from verdict.expected import RESULT_FLAGS, Expected
from verdict.generator import DEFAULT_SEEDS, make_log
from verdict.oracle import CODES
from verdict.oracle_pins import PIN_CODES
from verdict.pin_generator import make_pinned_log

_LANDING_SEEDS = (0, 3, 4, 6, 9, 13, 19)  # the fewest default seeds that reach every objection
_RARE_SEEDS = (
    463,  # a release that is withdrawn for cause cites a disowned model attestation
    723,  # an author has a model attestation, and a release that cites another author's
    1087,  # a source's files were withdrawn under another content root
    1234,  # a member cites the publisher's own attestation by its id alone
)


@pytest.mark.parametrize("seed", [*divide_seeds(DEFAULT_SEEDS, at_landing=_LANDING_SEEDS), *_RARE_SEEDS])
def test_every_reader_agrees_with_the_oracle(seed, tmp_path):
    assert compare_readers(make_log(seed), tmp_path) == []


@pytest.mark.parametrize("seed", divide_seeds(range(100, 120), at_landing=range(100, 104)))
def test_every_reader_agrees_with_the_oracle_on_releases_beside_pins(seed, tmp_path):
    assert compare_readers(make_pinned_log(seed), tmp_path) == []


def test_the_default_seeds_reach_every_objection():
    logs = [make_log(seed) for seed in _LANDING_SEEDS]
    reached, flags = set(), set()
    for generated in logs:
        oracle = Expected.of(generated)
        flags.update(*(oracle.flags_of_claim(*claim) for claim in oracle.list_claims()))
        for release in oracle.releases:
            # `not-credited` needs a reader who gives another name than the envelope's.
            names = {name for key_set in oracle.log.key_sets[release.author] for name in key_set.body.names}
            reached |= {code for name in (None, *names) for code, _ in oracle.objections(release, name)}
    assert reached == CODES - {"unreadable-withdrawal"}  # `test_dishonest_logs` reaches that one
    assert flags >= RESULT_FLAGS
    assert any(generated.is_indexed for generated in logs)
    assert any(generated.world.membership.epoch > 1 for generated in logs)


def test_the_oracle_knows_every_code_but_those_about_the_copy_of_the_log():
    assert {code.value for code in Code} - CODES - PIN_CODES == {
        "stale-checkpoint",
        "incomplete-search",
        "outside-reference",
    }


def test_a_seed_always_gives_the_same_log():
    assert make_log(3).world.leaves == make_log(3).world.leaves != make_log(4).world.leaves


@pytest.mark.parametrize(
    "module", ["oracle", "oracle_lineage", "oracle_log", "oracle_pins", "oracle_weights", "record"]
)
def test_the_oracle_imports_nothing_of_glasslog(module):
    nodes = list(ast.walk(ast.parse(Path(__file__).with_name(f"{module}.py").read_text())))
    imported = {node.module for node in nodes if isinstance(node, ast.ImportFrom)}
    imported |= {alias.name for node in nodes if isinstance(node, ast.Import) for alias in node.names}
    standard = {"collections", "copy", "dataclasses", "functools", "hashlib", "math", "re"}
    assert all(name.startswith(("verdict.oracle", "verdict.record")) for name in imported - standard)
