"""Audits: an honest ledger is intact; every changed byte and every lie of a corrupt quorum is found and named."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import cache

import pytest
from hypothesis import given
from hypothesis import strategies as st

from glasslog.audit import RULES, Finding, LeafRun, Report, Verdict, audit
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.signed_note import Note
from glasslog.crypto.tiles import join_entries
from glasslog.encoding.statement import encode_statement
from glasslog.errors import ProofError
from glasslog.ledger.entry import number_entry
from glasslog.ledger.membership import read_genesis
from glasslog.predicates.misbehaviour import evidence_statement
from glasslog.trust.policy import make_policy
from support.audit_ledger import LAB, OTHER_LAB, MemorySource, World, flip, make_genesis, make_validator, make_world
from support.audit_workers import verify_once
from support.log_forging import rebuild_tiles
from system.tamperings.replicas import double_vote

pytestmark = pytest.mark.extended

MEMBERS = 7  # leaves before the first height


@pytest.fixture(autouse=True, scope="module")
def quick() -> Iterator[None]:
    """Verify equal signatures once: verification is a pure function, and a changed byte leaves most of them alone."""
    with verify_once():
        yield


@cache
def small_world() -> World:
    return make_world(heights=2, counts=(2, 1))


def judge(source: MemorySource, world: World | None = None) -> Report:
    return audit(source, (world or small_world()).policy)


def assert_found(report: Report, rule: str | None, leaf: int | None) -> list[Finding]:
    found = report.findings.kept
    assert [one for one in found if rule in (None, one.rule) and leaf in (None, one.leaf)], [one.line for one in found]
    return found


def assert_broken(source: MemorySource, rule: str | None = None, leaf: int | None = None) -> list[Finding]:
    """The audit says broken, and some finding names the rule and the leaf."""
    report = judge(source)
    assert (report.verdict, report.status) == (Verdict.BROKEN, 1)
    return assert_found(report, rule, leaf)


def assert_partial(source: MemorySource, rule: str | None = None, leaf: int | None = None) -> list[Finding]:
    """The audit says that it cannot read all, and some finding names the rule and the leaf."""
    report = judge(source)
    assert (report.verdict, report.status) == (Verdict.UNABLE, 2), [one.line for one in report.findings.kept]
    return assert_found(report, rule, leaf)


# --- honest ledgers -------------------------------------------------------------------------------


@pytest.mark.parametrize("runs", ["spans", "bundles of 256"])
@pytest.mark.parametrize("validators", [4, 5, 7])
def test_honest_ledger_is_intact(runs: str, validators: int) -> None:
    world = World(validators)
    for height in range(4):
        both = [*world.make_blocks(LAB, (150, 3)), *world.make_blocks(OTHER_LAB, (2,))]
        world.add_height(both[: height * 2] if height < 2 else both, skip_views=height % 3)
    world.publish(signers=range(world.membership.quorum))
    report = judge(world.source(runs=runs), world)
    assert [one.line for one in report.findings.kept] == []
    assert (report.verdict, report.status) == (Verdict.INTACT, 0)
    assert (report.size, report.root) == (world.state.size, world.state.root)
    assert (report.published, report.certified) == (world.state.size, world.state.size)
    assert report.entries == sum(tip.next_entry for tip in world.tips.values())
    assert len(report.finalized_by) == world.membership.quorum
    assert report.sentence.endswith("No audit shows that an attestation is true.")


def test_audit_without_policy_does_not_confirm_the_origin() -> None:
    report = audit(small_world().source())
    assert (report.verdict, report.status) == (Verdict.UNABLE, 3)
    assert any("no policy" in what for what in report.unchecked)


def test_audit_with_a_policy_of_another_network_leaves_open_whose_log_it_is() -> None:
    others = [make_validator(number) for number in range(10, 14)]
    policy = make_policy(
        small_world().founded.origin, small_world().founded.network, read_genesis(make_genesis(others))[1]
    )
    report = audit(small_world().source(), policy)
    assert (report.verdict, report.status) == (Verdict.UNABLE, 3)
    assert {one.rule for one in report.findings.kept} == {"AUDIT-13"}


def test_policy_of_more_validators_than_founded_the_log_is_noted() -> None:
    report = audit(small_world().source(), World(5).policy)
    assert report.status == 0, "four of its five cosigned, which is its quorum"
    assert any("not those that the log was founded with" in notice for notice in report.notices)


def test_policy_of_another_shape_is_refused_before_anything_is_read() -> None:
    *singles, bft = small_world().policy.groups
    lax = replace(small_world().policy, groups=(*singles, replace(bft, threshold=2)))
    with pytest.raises(ProofError, match="POLICY-11"):
        audit(small_world().source(), lax)


@pytest.mark.parametrize("founding", [True, False])
def test_unpublished_ledger_is_consistent_and_unconfirmed(founding: bool) -> None:
    world = World() if founding else make_world(heights=2, published=False)
    report = judge(world.source(), world)
    assert (report.status, report.published) == (3, 0)
    assert report.certified == (0 if founding else world.state.size)


def test_leaves_beyond_the_checkpoint_are_reported_as_unpublished() -> None:
    world = make_world(heights=2)
    published = world.state.size
    world.add_height(world.make_blocks(LAB, (2,)))
    report = judge(world.source(), world)
    assert (report.status, report.published, report.certified) == (0, published, world.state.size)
    assert any("4 leaves" in notice and "not yet published" in notice for notice in report.notices)
    source = world.source()
    assert source.kept is not None
    source.kept.by_view[world.view] = []
    report = judge(source, world)
    assert report.status == 0
    assert any("neither certificate nor checkpoint" in notice for notice in report.notices)


def test_log_alone_is_audited_without_archive() -> None:
    source = small_world().source()
    source.kept = None
    report = judge(source)
    assert report.status == 0
    assert any("certificates" in what for what in report.unchecked)


def test_checkpoint_of_the_founded_log_is_confirmed() -> None:
    world = World()
    world.publish()
    report = judge(world.source(), world)
    assert (report.status, report.published, report.published_height) == (0, MEMBERS, 0)


def test_progress_ends_at_the_last_leaf() -> None:
    done: list[int] = []
    audit(small_world().source(), progress=done.append)
    assert done == sorted(done)
    assert done[-1] == small_world().state.size


def test_report_is_a_json_object() -> None:
    import json

    source = small_world().source()
    source.leaves[MEMBERS] = flip(source.leaves[MEMBERS], 40)
    value = json.loads(json.dumps(judge(source).to_value()))
    assert value["verdict"] == "broken"
    assert value["findings"][0]["leaf"] == MEMBERS
    assert value["findings"][0]["must_hold"] == RULES[value["findings"][0]["rule"]].holds


# --- one changed byte -----------------------------------------------------------------------------


def test_flipping_any_byte_of_an_entry_header_or_seal_names_its_leaf() -> None:
    leaves = small_world().leaves
    for index in range(MEMBERS, len(leaves)):
        for at in range(0, len(leaves[index]), 1 if index < MEMBERS + 3 or len(leaves[index]) < 60 else 7):
            source = small_world().source()
            source.leaves[index] = flip(leaves[index], at, 1 << at % 8)
            assert_broken(source, leaf=index)


def test_flipping_a_byte_of_a_genesis_or_membership_leaf_names_it() -> None:
    leaves = small_world().leaves
    for index in range(MEMBERS):
        for at in [*range(0, len(leaves[index]), 11), 0, 1, 2, 3, len(leaves[index]) - 1]:
            source = small_world().source()
            source.leaves[index] = flip(leaves[index], at, 1 << at % 8)
            assert_broken(source, leaf=index)


@given(st.data())
def test_changed_leaf_is_found_though_the_tiles_were_made_anew(data: st.DataObject) -> None:
    source = small_world().source(runs=data.draw(st.sampled_from(("spans", "bundles"))))
    index = data.draw(st.integers(0, len(source.leaves) - 1))
    leaf = source.leaves[index]
    source.leaves[index] = flip(leaf, data.draw(st.integers(0, len(leaf) - 1)), data.draw(st.integers(1, 255)))
    rebuild_tiles(source)
    report = judge(source)
    assert report.status == 1 or (report.status, index) == (2, 0), "a genesis leaf may become one of a newer format"
    found = report.findings.kept
    assert any(one.leaf is not None and (one.leaf >= index or index < MEMBERS) for one in found)


def test_flipping_any_byte_of_a_tile_names_tile_and_leaf() -> None:
    tiles = small_world().source().tiles
    assert set(tiles) == {(0, 0)}
    for at in range(len(tiles[0, 0])):
        source = small_world().source()
        source.tiles[0, 0] = flip(tiles[0, 0], at, 1 << at % 8)
        assert_broken(source, "AUDIT-12", at // 32)


def test_flipping_a_byte_of_a_higher_tile_names_it() -> None:
    world = World()
    for _ in range(3):
        world.add_height(world.make_blocks(LAB, (200,)))
    world.publish()
    source = world.source()
    assert set(source.tiles) >= {(0, 0), (0, 1), (0, 2), (1, 0)}
    source.tiles[1, 0] = flip(source.tiles[1, 0], 40)
    report = judge(source, world)
    assert [one.where for one in report.findings.kept] == ["tile/1/000.p/2"]
    for key in list(world.source().tiles):
        source = world.source()
        del source.tiles[key]
        assert {one.rule for one in judge(source, world).findings.kept} == {"AUDIT-12"}


def test_flipping_any_byte_of_the_checkpoint_is_found() -> None:
    note = small_world().note
    assert note is not None
    for at in [*range(0, 700, 2), *range(700, len(note), 29)]:
        source = small_world().source()
        source.note = flip(note, at, 1 << at % 8)
        report = judge(source)
        assert report.status, at
        assert report.status == 1 or {one.rule for one in report.findings.kept} & {"AUDIT-13", "AUDIT-15"}, at
        assert {one.rule for one in report.findings.kept} <= {"AUDIT-13", "AUDIT-14", "AUDIT-15", "AUDIT-16"}


def test_flipping_any_byte_of_the_archive_is_found() -> None:
    world = small_world()
    for view, certificates in world.certificates.items():
        for place, encoded in enumerate(certificates):
            for at in range(0, len(encoded), 1 if view == 1 and place else 9):
                source = world.source()
                assert source.kept is not None
                source.kept.by_view[view][place] = flip(encoded, at, 1 << at % 8)
                assert {one.rule for one in assert_broken(source)} <= {"AUDIT-18", "AUDIT-19"}
    for height, (digest, encoded) in world.proposals.items():
        for at in range(0, 32 + len(encoded), 1 if height == 1 else 9):
            source = world.source()
            assert source.kept is not None
            whole = flip(digest + encoded, at, 1 << at % 8)
            source.kept.proposals[height] = whole[:32], whole[32:]
            assert {one.rule for one in assert_broken(source, "AUDIT-17")} <= {"AUDIT-17", "AUDIT-19"}


# --- leaves missing, moved, added -----------------------------------------------------------------


def test_missing_leaf_is_found_wherever_it_is() -> None:
    for index in range(len(small_world().leaves)):
        source = small_world().source(runs="bundles")
        del source.leaves[index]
        source.stated_size = len(small_world().leaves)
        assert_partial(source)


def test_swapped_leaves_are_found_wherever_they_are() -> None:
    for index in range(len(small_world().leaves) - 1):
        source = small_world().source(runs="bundles")
        source.leaves[index : index + 2] = source.leaves[index + 1], source.leaves[index]
        found = assert_broken(source)
        assert {index, index + 1} & {one.leaf for one in found} or index < MEMBERS


def test_repeated_leaf_is_found_wherever_it_is() -> None:
    for index in range(len(small_world().leaves)):
        source = small_world().source(runs="bundles")
        source.leaves.insert(index, source.leaves[index])
        rebuild_tiles(source)
        assert_broken(source)


def test_gap_between_runs_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    source = small_world().source()
    runs = list(source.runs())
    monkeypatch.setattr(source, "runs", lambda _start=0: iter([*runs[:2], *runs[3:]]))
    assert_partial(source, "AUDIT-01", runs[2].first_index)


@pytest.mark.parametrize(
    ("bundle", "judged"),
    [(b"\0", assert_partial), (b"\0\5abc", assert_partial), (join_entries([b"x"]) + b"\0\2a", assert_broken)],
)
def test_run_that_is_not_framed_is_found(
    monkeypatch: pytest.MonkeyPatch, bundle: bytes, judged: Callable[[MemorySource, str, int], object]
) -> None:
    source = small_world().source()
    runs = list(source.runs())
    monkeypatch.setattr(source, "runs", lambda _start=0: iter([*runs[:1], LeafRun(MEMBERS, bundle)]))
    judged(source, "AUDIT-01", MEMBERS)  # also where a whole leaf stands before the break: it is another


def test_broken_frame_at_the_end_of_a_large_bundle_is_found_in_one_pass(monkeypatch: pytest.MonkeyPatch) -> None:
    """Whoever serves such a bundle could else keep an auditor busy for minutes, a second for each of its bytes."""
    source = small_world().source()
    large = join_entries([bytes(65_535)] * 255) + b"\xff\xff" + bytes(65_000)
    runs = list(source.runs())
    monkeypatch.setattr(source, "runs", lambda _=0: iter([*runs[:1], LeafRun(MEMBERS, large)]))
    assert_partial(source, "AUDIT-01", MEMBERS + 255)


def test_log_without_leaves_cannot_be_read() -> None:
    source = small_world().source()
    source.leaves = []
    assert_partial(source, "AUDIT-01", 0)


def test_leaf_of_a_kind_to_come_asks_for_newer_software() -> None:
    world = World()
    world.add_height([world.make_block([b"\x82\x07\x01"])])
    world.publish()
    report = judge(world.source(), world)
    assert (report.status, [one.rule for one in report.findings.kept]) == (2, ["AUDIT-04"])
    assert "newer" in report.sentence


def test_altered_leaf_is_not_excused_by_a_missing_one() -> None:
    source = small_world().source(runs="bundles")
    source.stated_size = len(source.leaves)
    source.leaves[MEMBERS] = flip(source.leaves[MEMBERS], 40)
    source.leaves.pop()
    assert_broken(source, leaf=MEMBERS)


# --- checkpoints, certificates, evidence ------------------------------------------------------------


def test_archived_evidence_must_convict() -> None:
    world = small_world()
    source = world.source()
    assert source.kept is not None
    source.kept.found = [double_vote(world)]
    assert judge(source).status == 0
    source.kept.found = [flip(double_vote(world), 200)]
    assert_broken(source, "AUDIT-20")


@pytest.mark.parametrize("convicts", [True, False])
def test_entered_evidence_is_judged_and_breaks_nothing(convicts: bool) -> None:
    world = World()
    accused = world.membership.validators[0].name
    data = double_vote(world) if convicts else flip(double_vote(world), 200)
    entered = encode_statement(evidence_statement(data, fault="double-finalize", accused=accused))
    world.add_height([world.make_block([number_entry(LAB, 0, entered)])])
    world.publish()
    report = judge(world.source(), world)
    assert report.status == 0
    said = f"proves double-finalize by {accused}" if convicts else "proves no misbehaviour"
    assert [notice for notice in report.notices if f"leaf {MEMBERS}" in notice and said in notice]


@pytest.mark.parametrize("earlier", [0, 100])
def test_signature_dated_before_what_it_signs_is_told(earlier: int) -> None:
    world = make_world(heights=2)
    assert world.note is not None
    world.note = world.sign_note(Checkpoint.parse(Note.parse(world.note).text), earlier=earlier)
    told = [one for one in judge(world.source(), world).notices if "before the last height that it signs" in one]
    assert len(told) == (earlier > 0)
