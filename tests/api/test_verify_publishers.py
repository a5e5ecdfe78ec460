"""`verify`, proofs and exports for sponsored publishers, on in-memory logs (specs/protocol/publishers.md, PB12)."""

import json
from hashlib import sha256
from pathlib import Path

import pytest

import glasslog
from glasslog.bundle.builder import make_dated_bundle, make_publisher_bundle
from glasslog.bundle.model_proof import ModelProof, merge_bundles
from glasslog.bundle.verifier import verify_bundle
from glasslog.encoding.statement import from_json, to_json
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.examiner_results import Replay, ReplayedSegment
from glasslog.predicates.field_types import STATEMENT, Commitment, Resource
from glasslog.predicates.network_members import CompromiseNotice
from glasslog.predicates.withdrawal import Withdrawal
from glasslog_api.proof_bundles import make_from_log, write_proofs
from glasslog_reader.light import LightClient
from glasslog_reader.log_view import LogView
from glasslog_reader.trust_files import load_policy
from support.audit_ledger import LAB, OTHER_LAB, make_keys
from support.command_line import run_cli
from support.published_models import refusal, save_model, train
from support.publisher_log import PublisherLog
from support.publishers import FakePublisher
from support.stored_ledger import write_store

ACME = f"acme@{LAB}"


def plan(folder, name="tiny@1", **options):
    """Return the attestations that `publish` would send; the release is the last."""
    planned = glasslog.publish(folder, name=name, dry_run=True, **{"license": "MIT", "run": False, **options})
    return [from_json(json.dumps(attestation.statement)) for attestation in planned.attestations]


class Scene:
    """A log with the publisher acme, whose key set and admission are at `self.proved`, and a model to release."""

    def __init__(self):
        self.log, self.model = PublisherLog(), save_model(Path("model"), "model")
        self.acme = FakePublisher(ACME, self.log.genesis_hash)
        self.proved = self.log.add(LAB, self.acme.key_set(), self.acme.admission())
        self.statements = plan(self.model)

    def release(self, **options):
        return self.log.relay(self.acme, *self.statements, **options)

    def write(self, indices):
        """Write the log, and a proof file with exactly these entries, whether or not the log credits them."""
        self.site, self.policy = self.log.write(Path(f"size-{len(self.log.world.leaves)}"))
        reader = self.log.world.reader()
        bundles = tuple(merge_bundles([make_dated_bundle(reader, index)])[0] for index in indices)
        (self.model / "glasslog.proof").write_bytes(ModelProof(statement_id(self.statements[-1]), bundles).encode())

    def verify(self, publisher=ACME, *, online=False, **options):
        log = self.site if online else None
        return glasslog.verify(
            self.model, publisher=publisher, policy=self.policy, log=log, offline=not online, **options
        )

    def refusal(self, publisher=ACME, *, online=False, **options):
        log = self.site if online else None
        return [code for code, _ in refusal(self.model, 1, publisher, policy=self.policy, log=log, **options)]

    def run(self, path, *options):
        return run_cli("verify", path, "--policy", self.policy, *options)

    def write_bundle(self, index):
        reader = self.log.world.reader()
        Path("bundle").write_bytes(make_publisher_bundle(reader, make_dated_bundle(reader, index), *self.proved))


@pytest.fixture
def scene(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return Scene()


def words(outcome):
    return " ".join((outcome.stdout + outcome.stderr).split())


@pytest.mark.parametrize("online", [False, True])
def test_a_release_verifies_by_name_or_id_and_never_as_its_sponsors(scene, online):
    scene.write([*scene.proved, *scene.release()])
    for wanted in (ACME, scene.acme.id.hex(), scene.acme.id.hex().upper()):
        model = scene.verify(wanted, online=online)
        facts = (model.release.publisher, model.release.publisher_id, model.release.sponsor, model.revocation_checked)
        assert facts == (ACME, scene.acme.id.hex(), LAB, online)
        assert [item["author"] for item in model.statements] == [ACME] * len(scene.statements)
    for other in (LAB, "acme", f"acme@{OTHER_LAB}", "0" * 64):
        assert scene.refusal(other, online=online) == ["wrong-publisher"]
    text = words(scene.run(scene.model, "--publisher", ACME, *(["--log", scene.site] if online else ["--offline"])))
    assert f"not a member of the network; sponsored by {LAB} ID {scene.acme.id.hex()}" in text
    assert ("revocation not checked" in text) is not online
    assert scene.run(scene.model).returncode == 2, "nobody is trusted by default"


def test_an_envelope_after_a_revocation_passes_offline_with_the_caveat_and_fails_with_the_log(scene):
    (before,) = scene.log.relay(scene.acme, plan(save_model(Path("other"), "other"))[0])
    scene.log.add(OTHER_LAB, scene.acme.key_set(keys=[1]))
    released = scene.release()
    scene.write([*scene.proved, *released])
    offline = scene.run(scene.model, "--publisher", ACME, "--offline")
    assert (offline.returncode, "revocation not checked" in words(offline)) == (0, True)
    online = scene.run(scene.model, "--publisher", ACME, "--log", scene.site)
    assert (online.returncode, "does not list the key" in words(online)) == (1, True)
    scene.write_bundle(before)
    assert scene.run("bundle", "--log", scene.site, "--json").json["revocation_checked"] is True


def test_attack_relaying_with_a_revoked_key_is_undetectable_offline_and_rejected_by_log_readers(scene):
    scene.log.add(OTHER_LAB, scene.acme.key_set(keys=[1]))
    released = scene.release()
    scene.write(released)
    scene.write_bundle(released[0])
    offline = scene.run("bundle", "--json").json
    assert (offline["author"], offline["sponsor"], offline["revocation_checked"]) == (ACME, LAB, False)
    assert "revocation not checked" in words(scene.run("bundle"))
    online = scene.run("bundle", "--log", scene.site, "--json")
    assert (online.returncode, online.json["code"], "ENVELOPE-07" in online.json["fact"]) == (1, "BUNDLE-13", True)


def test_attack_a_rebound_name_fails_with_a_pinned_id_and_with_the_log(scene):
    impostor = FakePublisher(ACME, scene.log.genesis_hash, seed="the sponsor's own root")
    rebound = scene.log.add(LAB, impostor.key_set(), impostor.admission())
    released = scene.log.relay(impostor, *scene.statements)
    scene.write([*rebound, *released])
    assert scene.verify().release.publisher_id == impostor.id.hex(), "a name alone is the sponsor's claim"
    assert scene.refusal(scene.acme.id.hex()) == ["wrong-publisher"]
    assert set(scene.refusal(online=True)) == {"not-credited"}
    scene.write([*rebound, *released, *scene.proved])
    assert set(scene.refusal()) == {"not-credited"}


@pytest.mark.parametrize("change", ["revocation", "suspension"])
def test_an_earlier_entry_in_a_proof_file_does_not_hide_a_later_one(scene, change):
    later = scene.acme.key_set(keys=[1]) if change == "revocation" else scene.acme.admission(status="suspended")
    changed, released = scene.log.add(LAB, later), scene.release()
    for indices in (
        [*scene.proved, *changed, *released],
        [*changed, *scene.proved, *released],
        [*scene.proved, *released, *changed],
    ):
        scene.write(indices)
        assert set(scene.refusal()) == set(scene.refusal(online=True)) == {"not-credited"}


def test_a_release_survives_a_later_revocation_and_an_accepted_suspension(scene):
    released = scene.release()
    later = scene.log.add(LAB, scene.acme.key_set(keys=[1]), scene.acme.admission(status="suspended"))
    scene.write([*scene.proved, *released, *later])
    assert scene.refusal() == scene.refusal(online=True) == ["suspended"]
    assert scene.verify(accept=later[-1]).release == scene.verify(online=True, accept=later[-1]).release


def test_a_gap_in_the_sequence_is_seen_only_with_the_log(scene):
    scene.acme.envelope(scene.statements[0])  # which the sponsor omits
    scene.write([*scene.proved, *scene.release()])
    assert scene.verify().revocation_checked is False
    assert set(scene.refusal(online=True)) == {"not-credited"}


def test_a_disowned_release_is_refused_until_it_is_released_again(scene):
    released = scene.release()
    disowning = scene.log.add(OTHER_LAB, scene.acme.key_set(keys=[1], disowned=[(0, released[0])]))
    scene.write([*scene.proved, *released, *disowning])
    assert scene.refusal() == scene.refusal(online=True) == ["disowned"]
    scene.write_bundle(released[0])
    assert scene.run("bundle", "--log", scene.site, "--json").json["code"] == "BUNDLE-13"
    again = scene.release(key=1)
    scene.write([*scene.proved, *released])
    assert scene.verify(online=True).release.log_index == again[-1]


def test_a_withdrawal_counts_through_a_new_sponsor_unless_it_is_disowned(scene):
    released, moved = scene.release(), f"acme@{OTHER_LAB}"
    scene.log.add(OTHER_LAB, scene.acme.key_set(keys=[1], names=[ACME, moved]), scene.acme.admission(moved))
    named = {STATEMENT: statement_id(scene.statements[-1])}
    withdrawal = Withdrawal(target=Resource(digest=named), reason="safety", since="2026-01-01")
    (index,) = scene.log.relay(scene.acme, withdrawal.statement(Subject("tiny", named)), name=moved, key=1)
    scene.write([*scene.proved, *released])
    assert scene.refusal(online=True) == scene.refusal(moved, online=True) == ["withdrawn"]
    scene.log.add(LAB, scene.acme.key_set(keys=[2], names=[ACME, moved], disowned=[(1, index)]))
    scene.write([*scene.proved, *released])
    assert f"disowns 1 of the related entries, from log index {index}" in scene.verify(online=True).notes[-1]


def test_a_name_admitted_with_a_compromised_key_needs_the_id(scene):
    released, key = scene.release(), {"sha256": sha256(make_keys(LAB).author.public).digest()}
    notice = CompromiseNotice(key=Commitment(digest=key), use="blocks", since="2020-01-01T00:00:00Z", cause="theft")
    scene.log.add(LAB, notice.statement(Subject(LAB, key)))
    scene.write([*scene.proved, *released])
    assert scene.refusal(online=True) == ["key-compromised"]
    assert scene.verify(scene.acme.id.hex(), online=True).revocation_checked


def test_publishers_neither_displace_nor_contest_a_members_release(scene):
    earlier = scene.log.relay(scene.acme, *plan(scene.model, "mine@1", license="GPL-3.0-only"))
    own, copied = scene.log.add(LAB, *scene.statements), scene.release()
    rejected = scene.release(key=7)
    scene.write([*scene.proved, *earlier, *own, *copied, *rejected])
    for online in (False, True):
        model = scene.verify(LAB, online=online)
        assert (model.release.log_index, model.release.publisher_id, model.revocation_checked) == (own[-1], None, None)
        assert (model.claims, model.contested) == ((), False)
        assert {claim.author for claim in scene.verify(online=online).claims} == {ACME, LAB}, "a member's claim shows"


def make_replay(run, outcome="exact"):
    """Return a replay of the only segment of the run that `train("trained")` has recorded."""
    (segment,) = (each for each in plan("trained", run=None) if "training-segment" in each["predicateType"])
    head, sampled = run["subject"][0]["digest"], segment["predicate"]["head"]["digest"]
    return Replay(
        run=Commitment(digest=head),
        beacon=Resource(digest={"sha256": bytes(32)}),
        segments=1,
        outcome=outcome,
        sampled=(ReplayedSegment(segment=Commitment(digest=sampled), outcome=outcome),),
        detection_probability="1",
        same_environment="same",
    ).statement(Subject("run", head))


@pytest.mark.parametrize("online", [False, True])
def test_a_required_replay_is_by_a_member_that_is_no_sponsor(scene, online):
    scene.model = train("trained")
    scene.statements = plan(scene.model, run=None)
    (run,) = (statement for statement in scene.statements if "training-run" in statement["predicateType"])
    log, friend = scene.log, FakePublisher(f"friend@{OTHER_LAB}", scene.log.genesis_hash)
    indices = [*scene.proved, *scene.release(), *log.add(OTHER_LAB, friend.key_set(), friend.admission())]
    indices += log.add(LAB, make_replay(run)) + log.relay(friend, make_replay(run), make_replay(run, "diverged"))
    scene.write(indices)
    assert scene.refusal(online=online, require="replay") == ["no-replay"]
    indices += log.add(OTHER_LAB, make_replay(run))
    scene.write(indices)
    assert scene.verify(online=online, require="replay").release.runs
    indices += log.add(LAB, scene.acme.key_set(names=[ACME, f"acme@{OTHER_LAB}"]))
    indices += log.add(OTHER_LAB, scene.acme.admission(f"acme@{OTHER_LAB}"))
    scene.write(indices)
    assert scene.refusal(online=online, require="replay") == ["no-replay"], "the examiner is now a sponsor"


def test_proofs_exports_and_the_light_client_credit_the_publisher(scene):
    released, (rejected,) = scene.release(), scene.log.relay(scene.acme, scene.statements[0], key=7)
    scene.write(released)
    inner = statement_id(scene.statements[0]).hex()
    assert run_cli("log", "prove", inner, "--log", scene.site, "-o", "bundle").returncode == 0
    shown = scene.run("bundle", "--json").json
    assert (shown["author"], shown["statement"]) == (ACME, json.loads(to_json(scene.statements[0])))
    assert scene.run("bundle", "--publisher", ACME).returncode != 0, "a bundle never passes as a model"
    exported = run_cli("attest", "export", "cyclonedx", "bundle", "--policy", scene.policy)
    assert (exported.returncode, "tiny" in exported.stdout) == (0, True), exported.stderr
    with LogView(str(scene.site), scene.policy) as view:
        written = write_proofs(view, [released[0], rejected], Path("proofs"))
    assert written[released[0]].path.name == f"{released[0]:09}-{ACME}.bundle"
    assert "not that a publisher signed it" in words(scene.run(written[rejected].path))
    client = LightClient.open("state", policy=scene.policy)
    assert [client.fetch(scene.site, index).author for index in (released[0], rejected)] == [ACME, LAB]
    assert client.verify("bundle", scene.site).credit.publisher == scene.acme.id


def test_a_name_that_was_suspended_or_never_used_lends_nothing_to_releases_under_another(scene):
    other, log = f"other@{OTHER_LAB}", scene.log
    log.add(LAB, scene.acme.admission(status="suspended"))
    log.add(OTHER_LAB, scene.acme.key_set(names=[ACME, other]), scene.acme.admission(other))
    scene.write(scene.release(name=other))
    assert scene.refusal(online=True) == ["not-credited"]
    assert scene.verify(other, online=True).release.publisher == other
    assert scene.verify(scene.acme.id.hex(), online=True).release.publisher == other
    scene.write(log.add(LAB, scene.acme.admission()))
    assert scene.verify(online=True).release.publisher == other, "a resumed name covers the publisher's history"
    key = {"sha256": sha256(make_keys(LAB).author.public).digest()}
    notice = CompromiseNotice(key=Commitment(digest=key), use="blocks", since="2020-01-01T00:00:00Z", cause="theft")
    scene.write(log.add(LAB, notice.statement(Subject(LAB, key))))
    assert scene.refusal(online=True) == ["key-compromised"]
    assert scene.verify(other, online=True).release.publisher == other


@pytest.mark.parametrize("online", [False, True])
def test_a_withdrawal_can_name_the_envelope_of_a_release(scene, online):
    envelopes = [scene.acme.envelope(statement) for statement in scene.statements]
    target = {STATEMENT: statement_id(envelopes[-1])}
    withdrawal = Withdrawal(target=Commitment(digest=target), reason="error", since="2026-01-01")
    released = scene.log.add(LAB, *envelopes)
    scene.write([*scene.proved, *released, *scene.log.relay(scene.acme, withdrawal.statement(Subject("it", target)))])
    assert scene.refusal(online=online) == ["withdrawn"]


def test_a_publisher_bundle_is_made_from_a_replicas_folder(scene):
    index = scene.release()[-1]
    scene.write([index])
    folder = str(write_store(Path("replica"), scene.log.world))
    for reference in (str(index), statement_id(scene.statements[-1]).hex()):
        assert verify_bundle(make_from_log(folder, reference), load_policy(scene.policy)).author == ACME
    with LogView(folder, scene.policy) as view:
        assert write_proofs(view, [index], Path("proofs"))[index].path is not None
