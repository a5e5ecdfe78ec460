"""An accusation or a refusal is attested without statistics."""

import pytest

from glasslog.encoding.statement import from_json
from glasslog.predicates.field_types import TENSORS
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import root
from support.command_line import run_cli
from support.monitored_log import MonitoredLog, model


def attest(path, *options):
    suspect, reference = (f"{TENSORS}:{root(name).hex()}" for name in ("beta", "alpha"))
    pair = "--subject", f"beta={suspect}", "--suspect", suspect, "--reference", reference
    return run_cli("attest", "finding", *pair, "--examiner", "Lab", "--limitations", "A copy?", "-o", path, *options)


def test_an_inquiry_needs_no_facts_and_readers_show_no_statistics(tmp_path):
    assert attest(tmp_path / "inquiry.json", "--outcome", "inconclusive").returncode == 0
    log = MonitoredLog(tmp_path)
    log.add(LAB, model("alpha"))
    log.add(OTHER_LAB, model("beta"))
    log.add(LAB, from_json((tmp_path / "inquiry.json").read_text()))
    log.publish()
    source, suspect, page = ("--log", log.site, "--policy", log.policy), root("beta").hex(), tmp_path / "report.json"
    run_cli("log", "report", *source, "--model", suspect, "--question", "Why?", "--policy-source", "mail", "-o", page)
    for text in (run_cli("model", "assess", suspect, *source, "--verbose").stdout, page.read_text()):
        assert "A copy?" in text
        assert not any(words in text for words in ("statistic", "false positive", "unrelated pairs"))


@pytest.mark.parametrize("options", [("linked",), ("not-linked",), ("inconclusive", "--statistic", "3")])
def test_a_result_gets_no_placeholders(tmp_path, options):
    outcome = attest(tmp_path / "finding.json", "--outcome", *options)
    assert (outcome.returncode, "PRED-" in outcome.stderr) == (2, True)
