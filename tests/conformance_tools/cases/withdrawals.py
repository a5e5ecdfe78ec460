"""VF5: what a mirror has against a release."""

from operator import attrgetter

from conformance_tools.log_builder import (
    LAB,
    OTHER_LAB,
    SIGNED_AT,
    WRONG_HASH,
    Log,
    Member,
    cbor,
    digest,
    make_members,
    make_statement,
)
from conformance_tools.registry import REFUSED, UNDETERMINED, VERIFIED, case
from conformance_tools.releases import (
    FILES,
    OTHER_CONFIGURATION,
    OTHER_TENSORS,
    OTHER_WEIGHTS,
    TENSORS,
    Published,
    id_digest,
    make_withdrawal,
    publish,
    root_digest,
)
from support.publishers import FakePublisher

HONEST = publish()
RELEASE_ID, MODEL_ID = id_digest(HONEST.release), id_digest(HONEST.model)
CHECKPOINT_TIME = SIGNED_AT + 200  # the third of four


def followed_by(statement, *authors):
    published = publish()
    for author in authors or [LAB]:
        published.log.attest(statement, author=author)
    return published


def after_withdrawal(earlier, target, reason="safety", **release):
    earlier.log.attest(make_withdrawal(id_digest(target(earlier)), reason))
    return publish(log=earlier.log, **release).with_log()


def make_notice(**fields):
    key = {"sha256": digest(Member(LAB).key("author").public)}
    predicate = {"key": {"digest": key}, "use": "blocks", "since": "2020-01-01T00:00:00Z", "cause": "theft"}
    return make_statement("compromise-notice", predicate | fields, [{"name": LAB, "digest": key}])


def relayed(*, withdraws=None, key=0):
    """Return a publisher's release. `withdraws` selects the withdrawal's target from the release and its envelope."""
    log = Log()
    publisher = FakePublisher(f"team@{LAB}", log.genesis_hash)
    envelopes = [publisher.envelope(each, key=key) for each in (HONEST.model, HONEST.release)]
    first = log.attest(publisher.key_set(), publisher.admission(), *envelopes)
    if withdraws:
        log.attest(publisher.envelope(make_withdrawal(id_digest(withdraws(HONEST.release, envelopes[1])))))
    return Published(log, FILES, HONEST.model, HONEST.release, list(range(first, first + 4)))


def with_second_bundle(edit):
    """Return a mirror of three entry bundles, of which the second has a withdrawal and is changed."""
    published, filler = publish(), [make_statement()] * 256
    published.log.attest(*filler, make_withdrawal(RELEASE_ID), *filler)
    mirror, path = published.log.mirror(), "tile/entries/001"
    return published.with_log(mirror=mirror | {path: edit(mirror[path])})


WITHDRAWN = followed_by(make_withdrawal(RELEASE_ID))


@case("VF3.4", REFUSED, "publishers")
def envelope_with_unlisted_key():
    """The publisher's key set does not list the key that signed the release."""
    return relayed(key=1).offline(publisher=f"team@{LAB}")


@case("VF3.4", REFUSED)
def sponsor_is_not_the_author():
    """The expected author only relayed the release."""
    return relayed().offline()


@case("VF5.1", VERIFIED)
def honest():
    """The log has the release and nothing against it, and the folder has no proof file."""
    return HONEST.with_log()


@case("VF5.1", UNDETERMINED)
def untrusted_mirror():
    """Two of four validators signed the mirror's checkpoint."""
    return HONEST.with_log(mirror=HONEST.log.mirror() | {"checkpoint": HONEST.log.checkpoint(make_members(2))})


@case("VF5.1", UNDETERMINED)
def withdrawal_altered():
    """The mirror has changed the withdrawal's type to hide it."""
    return with_second_bundle(lambda data: data.replace(b":withdrawal:", b":withdrawax:"))


@case("VF5.1", UNDETERMINED)
def withdrawal_withheld():
    """The mirror lacks the entry bundle that has the withdrawal."""
    return with_second_bundle(lambda _: None)


@case("VF5.2", UNDETERMINED)
def mirror_older_than_proof():
    """The mirror is shorter than the proof file's checkpoint."""
    return HONEST.with_log({"glasslog.proof": WITHDRAWN.proof()})


@case("VF5.2", UNDETERMINED)
def mirror_contradicts_proof():
    """The validators signed different roots for the mirror and the proof file."""
    return followed_by(make_statement()).with_log({"glasslog.proof": WITHDRAWN.proof()})


@case("VF5.2", VERIFIED)
def damaged_proof():
    """The proof file is truncated, so the log alone decides."""
    return HONEST.with_log({"glasslog.proof": HONEST.proof()[:-9]})


@case("VF5.3", REFUSED)
def other_author():
    """Only another author released the model."""
    return publish(author=OTHER_LAB).with_log()


@case("VF5.3", REFUSED)
def file_changed():
    """The weights were released, but with another configuration."""
    return HONEST.with_log(OTHER_CONFIGURATION)


@case("VF5.3", REFUSED)
def not_released():
    """The author attested the model, but did not release it."""
    log = Log()
    log.attest(HONEST.model)
    return HONEST.with_log(mirror=log.mirror())


@case("VF5.3", UNDETERMINED)
def release_not_signed_by_author():
    """The validators logged a release in a block that its author did not sign."""
    log = Log()
    log.attest(HONEST.model, HONEST.release, key=Member(OTHER_LAB).key("author"))
    return HONEST.with_log(mirror=log.mirror())


@case("VF5.3", UNDETERMINED)
def release_outside_the_signed_root():
    """The validators put a release before a header that its author signed for other entries."""
    log = Log()
    log.attest(HONEST.model, HONEST.release, entries_root=WRONG_HASH)
    return HONEST.with_log(mirror=log.mirror())


@case("VF5.3", UNDETERMINED)
def release_in_block_of_other_member():
    """Another member signed a block with a release in the author's name."""
    log = Log()
    log.attest(HONEST.model)
    log.attest(lambda number: cbor([0, LAB, number, HONEST.release]), author=OTHER_LAB)
    return HONEST.with_log(mirror=log.mirror())


@case("VF5.4", REFUSED)
def release_withdrawn():
    """The release was withdrawn after its proof file was made."""
    return WITHDRAWN.with_log({"glasslog.proof": HONEST.proof()})


@case("VF5.4", REFUSED)
def model_attestation_superseded():
    """The release's model attestation was withdrawn as superseded."""
    return followed_by(make_withdrawal(MODEL_ID, "superseded")).with_log()


@case("VF5.4", REFUSED)
def withdrawn_by_content_root():
    """The withdrawal names only the content root."""
    return followed_by(make_withdrawal(root_digest(TENSORS))).with_log()


@case("VF5.4", REFUSED)
def withdrawn_by_files_digest():
    """A model without a content root is withdrawn by the SHA-256 of its only weights file."""
    published = publish({"model.joblib": b"coefficients", "README.md": b"A classifier."}, None)
    published.log.attest(make_withdrawal({"sha256": digest(b"coefficients")}))
    return published.with_log()


@case("VF5.4", REFUSED)
def withdrawn_with_future_date():
    """The withdrawal is dated 2099."""
    return followed_by(make_withdrawal(RELEASE_ID, since="2099-01-01")).with_log()


@case("VF5.4", VERIFIED)
def withdrawn_by_another_member():
    """Another member logged a withdrawal of the release."""
    return followed_by(make_withdrawal(RELEASE_ID), OTHER_LAB).with_log()


@case("VF5.4", VERIFIED)
def logged_again_after_error():
    """The release was withdrawn as an error, and then logged again."""
    return after_withdrawal(publish(), attrgetter("release"), "error")


@case("VF5.4", VERIFIED)
def released_again():
    """A release was withdrawn for cause, and its files were then released under a new version."""
    return after_withdrawal(publish(), attrgetter("release"), version="2")


@case("VF5.4", REFUSED)
def same_files_withdrawn_later():
    """Another version with the same files was withdrawn for cause after both were released."""
    published = publish(log=publish().log, version="2")
    published.log.attest(make_withdrawal(RELEASE_ID))
    return published.with_log()


@case("VF5.4", REFUSED)
def weights_withdrawn_under_another_name():
    """A model attestation of the same weights with other files was withdrawn for cause before this release."""
    return after_withdrawal(publish(OTHER_CONFIGURATION, name="old"), attrgetter("model"))


@case("VF5.9", REFUSED)
def base_model_withdrawn():
    """The cited base model was withdrawn for cause."""
    base = publish(OTHER_WEIGHTS, OTHER_TENSORS, name="base")
    reference = {"digest": root_digest(OTHER_TENSORS) | id_digest(base.model)}
    return after_withdrawal(base, attrgetter("model"), baseModel=[reference])


@case("VF5.4", REFUSED, "publishers")
def withdrawn_by_inner_id():
    """A publisher withdrew its release by the attestation's ID."""
    return relayed(withdraws=lambda release, _: release).with_log(publisher=f"team@{LAB}")


@case("VF5.4", REFUSED, "publishers")
def withdrawn_by_envelope_id():
    """A publisher withdrew its release by the envelope's ID."""
    return relayed(withdraws=lambda _, envelope: envelope).with_log(publisher=f"team@{LAB}")


@case("VF5.5", REFUSED)
def key_reported_by_author():
    """The author reported that its key was stolen before the release."""
    return followed_by(make_notice()).with_log()


@case("VF5.5", VERIFIED)
def key_trusted_up_to_the_release():
    """The author reported its key, but names the release as its last trusted entry."""
    return followed_by(make_notice(lastTrustedEntry=1)).with_log()


@case("VF5.5", REFUSED)
def key_reported_by_two_validators():
    """Two of four validators reported the author's key."""
    return followed_by(make_notice(), "br.example", "de.example").with_log()


@case("VF5.5", VERIFIED)
def key_reported_by_too_few():
    """One validator reported the author's key twice, and another lab did so once."""
    return followed_by(make_notice(), "br.example", "br.example", OTHER_LAB).with_log()


@case("VF5.6", REFUSED)
def version_conflict():
    """The author had released this name and version with other weights."""
    return publish(log=publish(OTHER_WEIGHTS, OTHER_TENSORS).log).with_log()


@case("VF5.6", VERIFIED)
def version_conflict_retracted():
    """The earlier release of this name and version was withdrawn as an error."""
    return after_withdrawal(publish(OTHER_WEIGHTS, OTHER_TENSORS), attrgetter("release"), "error")


@case("VF5.7", UNDETERMINED)
def unknown_reason():
    """The author's withdrawal has an unknown reason."""
    return followed_by(make_withdrawal(RELEASE_ID, "not-a-known-reason")).with_log()


@case("VF5.7", UNDETERMINED)
def newer_withdrawal():
    """The author's withdrawal has version 99."""
    return followed_by(
        make_withdrawal(RELEASE_ID) | {"predicateType": "urn:glasslog:predicate:withdrawal:v99"}
    ).with_log()


@case("VF5.8", VERIFIED)
def age_at_the_maximum():
    """The second latest of four cosignatures has exactly the maximum age."""
    return HONEST.with_log(max_age=3_600, time=CHECKPOINT_TIME + 3_600)


@case("VF5.8", UNDETERMINED)
def age_above_the_maximum():
    """The second latest of four cosignatures is one second too old."""
    return HONEST.with_log(max_age=3_600, time=CHECKPOINT_TIME + 3_601)


@case("VF5.8", VERIFIED)
def younger_than_a_day():
    """No maximum age is given, and the mirror is 23 hours old."""
    return HONEST.with_log(time=CHECKPOINT_TIME + 23 * 3_600)


@case("VF5.8", UNDETERMINED)
def older_than_a_day():
    """No maximum age is given, and the mirror is 25 hours old."""
    return HONEST.with_log(time=CHECKPOINT_TIME + 25 * 3_600)


@case("VF5.8", REFUSED)
def old_mirror_with_withdrawal():
    """The mirror is too old, but already has the withdrawal."""
    return WITHDRAWN.with_log(max_age=3_600, time=CHECKPOINT_TIME + 9_000)
