"""Offline proofs and trust policies of different epochs (specs/protocol/epochs.md, Y18)."""

from dataclasses import replace
from hashlib import sha256

import pytest

from glasslog.bundle.builder import make_dated_bundle
from glasslog.bundle.verifier import read_policy, verify_bundle
from glasslog.crypto.signed_note import Note
from glasslog.encoding import codec
from glasslog.errors import ProtocolError, UndecidedError
from glasslog.light.epoch_transitions import Epoch
from glasslog.light.errors import LightError
from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import Commitment
from glasslog.predicates.network_members import CompromiseNotice
from glasslog.reconfiguration import validation
from glasslog.trust.policy import EARLIER_KEYWORD, Policy
from support.audit_ledger import LAB, World, flip, make_single_operator, make_validator
from support.command_line import run_cli
from support.independent_policy import judge
from support.released_log import ReleasedLog, change_proof, read_proof, verify

NAMES = [f"institute-{number}.example" for number in range(4)]
BY_EARLIER_KEYS = "verified with the keys of epoch 1"


@pytest.fixture
def log(tmp_path):
    return ReleasedLog(World(speak=True, governs=True), tmp_path)


def update(log, policy, *options):
    """Return a new file with the updated policy, and what the command printed."""
    output = policy.with_name(f"{policy.name}-updated")
    outcome = run_cli(
        "log", "policy", "update", "--policy", policy, "--log", log.mirror(), "-o", output, "--json", *options
    )
    assert outcome.returncode == 0, outcome.stderr
    return output, outcome.json


def list_earlier(policy):
    return [epoch.number for epoch in read_policy(policy.read_bytes()).earlier]


def make_notice(owner, key):
    digest = {"sha256": sha256(key).digest()}
    notice = CompromiseNotice(key=Commitment(digest=digest), use="blocks", since="2030-01-01T00:00:00Z", cause="theft")
    return notice.statement(Subject(owner, digest))


def test_proofs_verify_in_both_directions_and_the_verdict_says_how(log):
    old, first = log.release(1), log.policy()
    log.world.change(renew=NAMES)
    middle = log.release(2)
    log.world.change([make_validator(4, governs=True)], NAMES[:1], renew=NAMES[1:])
    new, (updated, _) = log.release(3), update(log, first)
    assert verify(old, first) == verify(new, updated) == (0, [], "")
    for model, policy, note in (
        (old, updated, BY_EARLIER_KEYS),
        (middle, updated, "verified with the keys of epoch 2"),
        (middle, first, "leads from it to the validators of epoch 2"),
        (new, first, "leads from it to the validators of epoch 3"),
    ):
        status, _, notes = verify(model, policy)
        assert (status, note in notes) == (0, True), notes


def test_growth_keeps_the_single_operators_label_and_names_whom_the_transition_rests_on(tmp_path):
    log = ReleasedLog(make_single_operator(), tmp_path)
    old, first = log.release(1), log.policy()
    log.world.change([make_validator(number, governs=True) for number in (1, 2, 3)])
    new, (updated, _) = log.release(2), update(log, first)
    assert f"a transition that {NAMES[0]} alone signed" in verify(new, first)[2]
    for model, kind in ((old, "single-operator"), (new, "consortium")):
        for policy in (first, updated):
            outcome = run_cli("verify", model, "--publisher", LAB, "--policy", policy, "--offline", "--json")
            assert (outcome.returncode, outcome.json["independence"]["kind"]) == (0, kind)
    assert verify(old, log.policy())[:2] == (2, ["unknown-validators"])


def test_a_policy_without_the_epoch_gives_no_verdict_until_it_gets_all_epochs(log):
    old, first = log.release(1), log.policy()
    log.world.change(renew=NAMES)
    log.release(2)
    for policy in (log.policy(), update(log, first, "--earlier-epochs", "none")[0]):
        assert policy.read_bytes() == log.world.policy.format()
        assert verify(old, policy)[:2] == (2, ["unknown-validators"])
        assert verify(old, policy, "--log", log.mirror())[0] == 0
        assert list_earlier(update(log, policy)[0]) == []
        assert verify(old, update(log, policy, "--earlier-epochs", "all")[0])[0] == 0


@pytest.mark.parametrize("damage", ["missing", "altered", "malformed"])
def test_a_proof_without_a_valid_transition_is_undetermined_for_the_old_policy_only(log, damage):
    first = log.policy()
    log.world.change(renew=NAMES)
    new, genuine = log.release(1), log.world.hand_overs[1]
    altered = replace(genuine, members=genuine.members[:-1]).encode()
    change_proof(new, transitions={"missing": (), "altered": (altered,), "malformed": (b"x",)}[damage])
    assert verify(new, first)[:2] == (2, ["unknown-validators"])
    assert verify(new, log.policy())[0] == 0


def test_an_invalid_signature_by_an_earlier_key_is_refused(log):
    old, first = log.release(1), log.policy()
    log.world.change(renew=NAMES)
    bundles = read_proof(old).bundles
    note = Note.parse(bundles[0].checkpoint)
    forged = Note(note.text, (*note.lines[:-1], replace(note.lines[-1], signature=flip(note.lines[-1].signature, 20))))
    change_proof(old, bundles=tuple(replace(bundle, checkpoint=forged.format()) for bundle in bundles))
    assert verify(old, update(log, first)[0])[:2] == (1, ["untrusted-checkpoint"])


def test_retired_keys_neither_extend_the_log_nor_appoint_successors(log, tmp_path):
    first = log.policy()
    log.world.change(renew=NAMES)
    updated, _ = update(log, first)
    thief = ReleasedLog(World(speak=True, governs=True), tmp_path / "thief")
    while thief.world.state.size <= log.world.state.size:
        longer = thief.release(1)
    thief.world.change([make_validator(number, governs=True) for number in (4, 5, 6, 7)], NAMES)
    for forged in (longer, thief.release(2)):
        assert verify(forged, first)[0] == 0
        assert verify(forged, updated)[:2] == (2, ["unknown-validators"])


@pytest.mark.parametrize(("reporters", "earlier"), [(NAMES[:1], [2]), (NAMES[1:2], [1, 2]), (NAMES[1:3], [2])])
def test_an_epoch_is_left_out_once_its_validator_or_enough_others_report_a_key(log, reporters, earlier):
    old, first, stolen = log.release(1), log.policy(), log.world.membership.member(NAMES[0]).author_key
    log.world.change(renew=NAMES)
    log.world.change(renew=NAMES)
    updated, _ = update(log, first)
    assert list_earlier(updated) == [1, 2]
    for reporter in reporters:
        log.attest(reporter, make_notice(NAMES[0], stolen))
    for policy in (updated, first):
        again, printed = update(log, policy)
        assert list_earlier(again) == earlier
        assert [each["epoch"] for each in printed["left_out"]] == sorted({1, 2} - set(earlier))
        assert verify(old, again)[0] == (0 if 1 in earlier else 2)


def test_a_bundle_verifies_under_an_updated_policy_and_is_otherwise_undetermined(log, tmp_path):
    log.release(1)
    first, index = log.policy(), log.world.state.size - 3
    (old := tmp_path / "old.bundle").write_bytes(make_dated_bundle(log.world.reader(), index))
    log.world.change(renew=NAMES)
    log.release(2)
    (new := tmp_path / "new.bundle").write_bytes(make_dated_bundle(log.world.reader(), index))
    verified = run_cli("verify", old, "--policy", update(log, first)[0], "--json")
    assert (verified.returncode, BY_EARLIER_KEYS in verified.json["sentence"]) == (0, True)
    for bundle, policy in ((old, log.policy()), (new, first)):
        outcome = run_cli("verify", bundle, "--policy", policy, "--json")
        assert (outcome.returncode, outcome.json["code"]) == (2, "NOTE-04")


def test_a_date_is_judged_by_its_own_epoch_although_the_next_accepts_the_checkpoint(log):
    world, first = log.world, log.policy()
    world.add_height(world.say_rules((0, 1, 2)))
    world.add_height(world.make_blocks(LAB, (1,)))
    world.publish(signers=(1, 2, 3))
    bundle = make_dated_bundle(world.reader(), world.state.size - 3)
    world.change([make_validator(4, governs=True)], NAMES[:1])
    with pytest.raises(UndecidedError, match="BUNDLE-10"):
        verify_bundle(bundle, world.policy)
    assert verify_bundle(bundle, read_policy(update(log, first)[0].read_bytes())).date.is_bounded


@pytest.mark.parametrize("loss", ["one validator", "one jurisdiction"])
def test_a_transition_that_loses_independence_is_not_followed(monkeypatch, loss):
    world = World(governs=True, waives=True)
    before = Epoch(1, world.policy)
    newcomer = replace(make_validator(4, governs=True), jurisdiction=make_validator(1).jurisdiction, waives=True)
    change = ([], NAMES[1:]) if loss == "one validator" else ([newcomer], [])
    with pytest.raises(ProtocolError, match="CHANGE-16"):
        world.change(*change)
    monkeypatch.setattr(validation, "check_independence_kept", lambda *_: None)
    world.change(*change)
    with pytest.raises(LightError, match=r"LIGHT-09 .* it would (leave 1 of 4|let \w+ halt or fork)"):
        world.hand_overs[1].follow(before, b"")


def test_other_readers_see_the_additions_as_comments_and_as_an_uncited_attachment(log):
    first = log.policy()
    log.world.change(renew=NAMES)
    new, text = log.release(1), update(log, first)[0].read_bytes()
    plain = b"".join(line for line in text.splitlines(keepends=True) if not line.startswith(b"#"))
    assert (plain, Policy.parse(text).format()) == (log.world.policy.format(), text)
    assert judge(text, log.world.note)[0]
    fields = codec.decode((new / "glasslog.proof").read_bytes(), size_max=1 << 20)
    assert (fields[0], len(fields), len(fields[5])) == ("glasslog/model-proof/v1", 6, 1)


@pytest.mark.parametrize(
    ("old", "new", "code"),
    [
        (f"{EARLIER_KEYWORD} 1 ", f"{EARLIER_KEYWORD} 0 ", "POLICY-01"),
        (f"{EARLIER_KEYWORD} 1 ", f"{EARLIER_KEYWORD} 2 ", "POLICY-01"),
        (f" {NAMES[0]}@DE ", f" {NAMES[0]} ", "POLICY-01"),
        (f" {NAMES[0]}@DE ", f" {NAMES[0]}@DE AAAA ", "POLICY-01"),
        (f" {NAMES[0]}@DE ", f" {NAMES[0]}@DE AAAA", "POLICY-10"),
    ],
)
def test_a_damaged_line_of_an_earlier_epoch_is_an_error_and_no_comment(log, old, new, code):
    first = log.policy()
    log.world.change(renew=NAMES)
    current, keyword, earlier = update(log, first)[0].read_text().partition(EARLIER_KEYWORD)
    with pytest.raises(ProtocolError, match=code):
        read_policy((current + (keyword + earlier).replace(old, new, 1)).encode())
