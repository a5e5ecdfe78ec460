"""The verdict's rules search the log themselves, so no entry is missed and no limit is silent (search.md, J23)."""

from dataclasses import replace
from pathlib import Path

import pytest

from api.test_log_copies import CopiedLog
from glasslog.claims.verdict.objections import Code, Objection
from glasslog.claims.verdict.release_status import release_status
from glasslog.crypto.tiles import TILE_WIDTH
from glasslog.predicates.base import list_subjects, statement_id
from glasslog.predicates.examiner_results import GradedFinding
from glasslog.predicates.field_types import HEAD, STATEMENT, TENSORS, Commitment, Resource
from glasslog.predicates.model import CardClaims, Model, pin_base
from glasslog.predicates.release import Release
from glasslog.predicates.usage_terms_and_reports import ApiUsage
from glasslog_api.verify.rules import selection
from glasslog_host.errors import OperatingError
from glasslog_reader.log_view import open_lookup
from glasslog_reader.searching import indexed_claims, raw_search
from glasslog_reader.verdict_claims import VerdictStore
from support.approved_models import THIRD_LAB, cite
from support.audit_ledger import LAB, OTHER_LAB
from support.floods import KINDS, OWN
from support.long_log import serve_folder
from support.monitored_log import withdraw

RELEASED = {"pinned_by": None, "publisher": LAB}


@pytest.fixture
def log(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return CopiedLog()


@pytest.fixture
def searches(monkeypatch):
    """The queries for which the search index is consulted."""
    queries = []
    plan = raw_search.RawSearch.plan

    def record(search, query, authors=None):
        queries.append(query)
        return plan(search, query, authors)

    monkeypatch.setattr(raw_search.RawSearch, "plan", record)
    return queries


def test_a_new_rule_sees_a_kind_of_entry_that_no_search_knows(log, monkeypatch):
    def with_new_rule(claims, work, *arguments, **options):
        status = release_status(claims, work, *arguments, **options)
        reports = claims.of(ApiUsage, TENSORS, work.weights)
        added = [Objection(Code.WITHDRAWN, "it has a usage report", "ask", work, (each.index,)) for each in reports]
        return replace(status, objections=(*status.objections, *added))

    model, _ = log.release(LAB, "model")
    monkeypatch.setattr(selection, "release_status", with_new_rule)
    assert log.check("model", **RELEASED) == (0, [])
    weights = list_subjects(model)[0].digest[TENSORS]
    (index,) = log.add(THIRD_LAB, KINDS["usage reports"](replace(OWN, weights=weights), 1))
    assert log.check("model", **RELEASED) == (1, ["withdrawn"])
    assert [objection["indices"] for objection in log.verdict["objections"]] == [[index]]


def test_a_search_that_failed_is_repeated_and_not_taken_for_an_empty_one(log, monkeypatch):
    pin = log.pin(LAB, "model")
    log.add(LAB, withdraw(pin))
    log.publish()
    with open_lookup("site", Path("policy")) as lookup:
        store = VerdictStore(lookup, lookup.find([statement_id(pin)], subjects_only=True)[:1], LAB)
        (work,) = store.claims.entries_of(statement_id(pin))
        with monkeypatch.context() as patch:
            patch.setattr(indexed_claims, "ENTRIES_MAX", len(store.loaded))
            with pytest.raises(OperatingError, match="LOOKUP-03"):
                release_status(store.claims, work)
        assert [objection.code for objection in release_status(store.claims, work).objections] == [Code.WITHDRAWN]


def test_a_limit_that_hides_a_withdrawal_leaves_the_verdict_undetermined(log, monkeypatch):
    log.add(LAB, withdraw(log.pin(LAB, "model")))
    monkeypatch.setattr(indexed_claims, "ENTRIES_MAX", 1)
    assert log.check("model") == (2, ["LOOKUP-03"])


def start_long_history(log):
    """Return a publisher, and its model attestation with the envelope. Its next entries are in another entry bundle."""
    acme = log.admit("acme", THIRD_LAB)
    base = KINDS["models"](OWN, 0)
    envelope = acme.envelope(base)
    log.add(THIRD_LAB, envelope)
    log.add(THIRD_LAB, *(KINDS["datasets"](OWN, number) for number in range(TILE_WIDTH)))
    return acme, base, envelope


def verify_remotely(log, monkeypatch, publishers):
    """Return the status with the codes of its reasons and warnings, if a history may fill only one entry bundle."""
    log.publish()
    monkeypatch.setattr(raw_search, "HISTORY_BUNDLES_MAX", 1)
    rule = {"publishers": publishers, "accept_warnings": ["incomplete-search"]}
    with serve_folder(Path("site")) as served:
        verdict = log.ask("model", allowlist=log.save(rule, log=served.url))
    return verdict["status"], [each["code"] for each in (*verdict["reasons"], *verdict.get("warnings", ()))]


def cite_runs(release, ids, version="1"):
    runs = tuple(Resource(digest={HEAD: OWN.run, STATEMENT: each}) for each in ids)
    return replace(Release.read(release), version=version, runs=runs).statement(*list_subjects(release))


def test_a_cited_publishers_long_history_gives_a_warning(log, monkeypatch):
    acme, base, envelope = start_long_history(log)
    log.relay(acme, withdraw(base))
    log.release(LAB, "model", Resource(digest={TENSORS: OWN.weights, STATEMENT: statement_id(envelope)}))
    assert verify_remotely(log, monkeypatch, [LAB]) == (0, ["incomplete-search"])


def test_an_accepted_publishers_long_history_leaves_the_verdict_undetermined(log, monkeypatch):
    acme, _, _ = start_long_history(log)
    log.release(LAB, "model")
    log.relay(acme, withdraw(log.pin(acme, "model")))
    assert verify_remotely(log, monkeypatch, [LAB, acme.name]) == (2, ["LOOKUP-03"])


def test_a_rival_cannot_prevent_a_verdict_by_citing_a_long_history(log, monkeypatch):
    acme, base, envelope = start_long_history(log)
    log.relay(acme, withdraw(base))
    model, release = log.release(LAB, "model")
    log.add(OTHER_LAB, model, cite_runs(release, [statement_id(envelope)]))
    assert verify_remotely(log, monkeypatch, [LAB]) == (0, [])


def test_a_rivals_references_cost_far_fewer_searches_than_their_number(log, searches):
    model, release = log.release(LAB, "model")
    assert log.check("model", **RELEASED) == (0, [])
    alone = len(searches)
    for version in range(8):
        ids = [bytes([version, number]) * 16 for number in range(60)]
        log.add(OTHER_LAB, model, cite_runs(release, ids, str(version)))
    searches.clear()
    assert log.check("model", **RELEASED) == (0, [])
    assert alone < len(searches) < alone + 120


def test_an_unwitnessed_retraction_does_not_hide_an_unwitnessed_withdrawal_of_a_source(log):
    base, _ = log.release(OTHER_LAB, "base")
    model, _ = log.release(LAB, "tuned")
    naming_base = replace(Model.read(model), base_model=(cite(base),)).statement(*list_subjects(model))
    log.add(LAB, naming_base)
    log.witness()
    log.add(OTHER_LAB, withdraw(base))
    log.add(LAB, withdraw(naming_base, "error"))
    assert log.check("tuned", strict=True, **RELEASED) == (0, [])
    assert log.check("tuned", policy="witnessed", strict=True, **RELEASED) == (1, ["source-withdrawn", "not-witnessed"])


def test_an_unwitnessed_pin_does_not_hide_an_unwitnessed_withdrawal_of_a_source(log):
    """The model card of the cited commit replaces that of the other commit, which names the withdrawn base."""
    first = log.pin(LAB, "first")
    base = log.pin(LAB, "base", bases=["org/first"])
    log.release(LAB, "tuned", pin_base("org/base", "d" * 40, cite(base).digest[TENSORS], CardClaims(None)))
    log.witness()
    log.add(LAB, withdraw(first))
    log.pin(LAB, "base", commit="d" * 40)
    assert log.check("tuned", strict=True, **RELEASED) == (0, [])
    assert log.check("tuned", policy="witnessed", strict=True, **RELEASED) == (1, ["source-withdrawn", "not-witnessed"])


def test_an_unwitnessed_key_set_does_not_end_an_unwitnessed_suspension(log):
    acme = log.admit("acme", THIRD_LAB)
    moved = f"acme@{OTHER_LAB}"
    log.release(acme, "model")
    log.add(OTHER_LAB, acme.admission(name=moved))
    log.witness()
    log.add(THIRD_LAB, acme.admission(status="suspended"))
    log.add(OTHER_LAB, acme.key_set(names=(acme.name, moved)))
    options = {"pinned_by": None, "publisher": acme.name, "strict": True}
    assert log.check("model", **options) == (0, [])
    assert log.check("model", policy="witnessed", **options) == (1, ["suspended", "not-witnessed"])


def test_searches_grow_slowly_with_the_versions_of_a_name(log, searches):
    log.release(LAB, "nightly")
    counts = []
    for first, end in ((0, 20), (20, 320)):
        earlier = (KINDS["fine-tunes"](OWN, number) for number in range(first, end))
        renamed = (replace(Model.read(each), name="nightly").statement(*list_subjects(each)) for each in earlier)
        log.add(LAB, *renamed)
        searches.clear()
        assert log.check("nightly", **RELEASED) == (0, [])
        counts.append(len(searches))
    assert counts[0] < counts[1] <= counts[0] + 16  # sixteen times the versions


VALIDATOR = "institute-0.example"


def report_evidence(model, reference, number=1):
    """Return a finding that links a model attestation's weights to the work with this content root."""
    works = replace(OWN, weights=list_subjects(model)[0].digest[TENSORS])
    statement = KINDS["graded findings"](works, number)
    finding = replace(GradedFinding.read(statement), reference=Resource(digest={TENSORS: reference}))
    return finding.statement(*list_subjects(statement))


def attest_fine_tune(log, envelope):
    """Let the validator attest a model whose base is a publisher's, and return its content root."""
    root = bytes(range(32))
    base = Resource(digest={TENSORS: OWN.weights, STATEMENT: statement_id(envelope)})
    statement = KINDS["models"](replace(OWN, weights=root), 0)
    model = replace(Model.read(statement), content_root=Commitment(digest={TENSORS: root}), base_model=(base,))
    log.add(VALIDATOR, model.statement(*list_subjects(statement)))
    return root


def test_a_validator_cannot_prevent_a_verdict_by_linking_a_model_to_a_long_history(log, monkeypatch):
    acme, base, _ = start_long_history(log)
    log.relay(acme, withdraw(base))
    model, _ = log.release(LAB, "model")
    log.add(VALIDATOR, report_evidence(model, OWN.weights))
    log.publish()
    monkeypatch.setattr(raw_search, "HISTORY_BUNDLES_MAX", 1)
    with serve_folder(Path("site")) as served:
        assert log.check("model", served.url, **RELEASED) == (0, [])


def test_a_validator_cannot_prevent_a_verdict_by_attesting_an_uncited_base_first(log, monkeypatch):
    acme, base, envelope = start_long_history(log)
    log.relay(acme, withdraw(base))
    public = attest_fine_tune(log, envelope)
    log.release(LAB, "model", Resource(digest={TENSORS: public}))
    assert verify_remotely(log, monkeypatch, [LAB]) == (0, [])


def test_a_validator_cannot_prevent_a_verdict_by_more_results_than_a_reader_holds(log, monkeypatch):
    model, _ = log.release(LAB, "model")
    log.add(VALIDATOR, *(report_evidence(model, OWN.weights, number) for number in range(40)))
    monkeypatch.setattr(indexed_claims, "ENTRIES_MAX", 30)
    assert log.check("model", **RELEASED) == (0, [])
    assert any(VALIDATOR in note for note in log.verdict["notes"])
