"""The explorer follows a lineage through either identity of a model that a later reading version logged (K23)."""

import json
from pathlib import Path

import pytest

import glasslog
from explorer.page_content import tell
from glasslog.encoding.statement import from_json
from glasslog_api.model_argument_resolution import identify_weights
from support.audit_ledger import LAB, OTHER_LAB
from support.later_reading_version import save, upgraded
from support.publisher_log import PublisherLog


def release(log, author):
    planned = glasslog.publish("model", name="model@1", license="MIT", run=False, fingerprint=False, dry_run=True)
    log.add(author, *(from_json(json.dumps(each.statement)) for each in planned.attestations))


@pytest.mark.parametrize("case", ["counter", "joblib"])
def test_the_identity_of_version_2_shows_the_claims_of_both_versions(tmp_path, monkeypatch, case):
    monkeypatch.chdir(tmp_path)
    log = PublisherLog()
    save(case)
    release(log, LAB)
    with upgraded():
        release(log, OTHER_LAB)
    log.world.publish()
    question = ("attribution", identify_weights("model").digests[0].hex())
    told = tell({case: (log.world, [question])}, Path.cwd())[case][question]["told"]
    assert [claim["thing"]["author"] for claim in told["page"]["competing"]["claims"]] == [LAB, OTHER_LAB]
