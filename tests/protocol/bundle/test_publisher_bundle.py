"""Publisher bundles: whom they credit, and what they refuse (specs/protocol/publishers.md, PB12)."""

import re

import pytest

from glasslog.bundle.builder import export_tlog_proof
from glasslog.bundle.encoding import Bundle, PublisherBundle, is_dated
from glasslog.bundle.model_proof import merge_bundles
from glasslog.bundle.verifier import read_policy, verify_bundle
from glasslog.encoding.statement import ENVELOPE_TYPE
from glasslog.errors import ProtocolError
from glasslog.ledger.entry import LeafKind
from glasslog.light.errors import Claim, UnknowableError
from glasslog.light.trusted_state import TrustedLog
from glasslog.predicates.base import statement_id
from glasslog.trust.tlog_proof import TlogProof
from support.audit_ledger import LAB, flip
from support.paths import SPECS
from support.publisher_bundles import INNER, NAME, make_cases, read_vectors

VECTORS = read_vectors()
POLICY = read_policy(VECTORS["policy"].encode())
BUNDLES = {case["name"]: bytes.fromhex(case["bundle"]) for case in VECTORS["cases"]}
VALID = BUNDLES["valid"]


def code_of(data):
    try:
        verify_bundle(data, POLICY)
    except ProtocolError as error:
        return error.code
    return None


def test_altered_fields_foreign_networks_wrong_sponsors_and_rebound_names_are_rejected():
    expected = {case["name"]: case["code"] for case in VECTORS["cases"]}
    assert {name: code_of(data) for name, data in BUNDLES.items()} == expected
    assert {name: (code_of(data), code) for name, (data, code) in make_cases()[2].items()} == {
        name: (code, code) for name, code in expected.items()
    }, "bundles that are built today get the same verdicts as the stored ones"


def test_attack_listing_anothers_key_does_not_claim_its_envelopes():
    assert code_of(BUNDLES["another publisher's key set"]) == "ENVELOPE-07"
    assert code_of(BUNDLES["altered id, to a publisher that lists the key"]) == "ENVELOPE-03"


def test_the_bundle_credits_the_publisher_and_its_parts_only_the_sponsor():
    verified = verify_bundle(VALID, POLICY)
    assert (verified.author, verified.statement, verified.author_jurisdiction) == (NAME, INNER, "")
    assert verified.credit.publisher.hex() == VECTORS["publisher"]
    assert "cannot show that the key had not been revoked" in verified.sentence("now")
    assert "revoked" not in verified.sentence("now", revocation_checked=True)
    parts = [verify_bundle(part.encode(), POLICY) for part in PublisherBundle.decode(VALID).parts]
    assert {(part.author, part.credit, part.envelope) for part in parts} == {(LAB, None, None)}
    assert parts[0].statement["predicateType"] == ENVELOPE_TYPE
    assert verified.envelope == statement_id(parts[0].statement)


def test_a_date_is_the_envelopes():
    dated = BUNDLES["valid and dated"]
    assert (is_dated(VALID), is_dated(dated)) == (False, True)
    assert verify_bundle(dated, POLICY).date is not None


def test_changed_bytes_are_noticed_in_every_part():
    assert None not in {code_of(flip(VALID, at)) for at in (*range(40), *range(40, len(VALID), 397))}


def test_readers_of_ordinary_bundles_refuse_it_or_use_the_envelope():
    with pytest.raises(ProtocolError, match="BUNDLE-12"):
        Bundle.decode(VALID)
    assert TlogProof.parse(export_tlog_proof(VALID)).index == verify_bundle(VALID, POLICY).index


def test_a_proof_file_has_shared_parts_once():
    merged = merge_bundles([BUNDLES["valid and sealed"], VALID, VALID])
    at = make_cases()[1]
    assert [bundle.index for bundle in merged] == [at[name] for name in ("keys", "admission", "envelope", "sealed")]


def test_the_light_client_credits_the_publisher_and_refuses_what_needs_absence():
    trusted = TrustedLog.from_policy(POLICY)
    public, sealed, revealed = (
        trusted.verify(BUNDLES[name])[1] for name in ("valid", "valid and sealed", "valid and revealed")
    )
    assert (public.author, sealed.kind, sealed.statement, revealed.statement) == (NAME, LeafKind.SEALED, None, INNER)
    trusted.require(Claim.CONTENT, revealed)
    for claim, verified in ((Claim.STANDING, public), (Claim.COMPLETE, public), (Claim.CONTENT, sealed)):
        with pytest.raises(UnknowableError):
            trusted.require(claim, verified)


def test_the_specified_grammar_fits():
    cddl = pytest.importorskip("cddl_verifier", reason="the CDDL tool `cddl-verifier` is not installed")
    (grammar,) = re.findall(
        r"```cddl\n(publisher-bundle =.*?)```", (SPECS / "protocol/publishers.md").read_text(), re.DOTALL
    )
    assert cddl.Validator(grammar).validate(VALID, root_type="publisher-bundle").valid
    assert not cddl.Validator(grammar).validate(BUNDLES["a part is missing"], root_type="publisher-bundle").valid
