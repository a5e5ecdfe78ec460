"""`publish`, `pin` and `withdraw` against a node, before and after glasslog gets a new reading version (K23)."""

import pytest

import glasslog
from support.later_reading_version import save, upgraded
from support.single_operator import OPERATOR, init_log

pytestmark = pytest.mark.fork_server

RELEASE = {"license": "MIT", "run": False, "fingerprint": False}


@pytest.fixture
def log(tmp_path, monkeypatch):
    log = init_log(tmp_path)
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("GLASSLOG_CONTEXT", raising=False)
    for name, value in log.variables.items():
        monkeypatch.setenv(name, value)
    return log


@pytest.mark.parametrize("case", ["two-formats", "counter", "joblib"])
def test_an_upgrade_neither_repeats_a_release_nor_revives_withdrawn_weights(log, case):
    save(case)
    first = glasslog.publish("model", name="model@1", **RELEASE)
    with upgraded():
        again = glasslog.publish("model", name="model@1", **RELEASE)
        assert again.content_root == first.content_root
        assert [each.statement for each in again.attestations] == [each.statement for each in first.attestations]
        assert glasslog.verify("model", publisher=OPERATOR, offline=True).release.content_root == first.content_root

        save(case, "later", "A new card.")
        later = glasslog.publish("later", name="model@2", **RELEASE)
        assert later.content_root != first.content_root
        assert glasslog.verify("later", publisher=OPERATOR, offline=True).release.content_root == later.content_root
    with pytest.raises(glasslog.VerificationError) as unknown:
        glasslog.verify("later", publisher=OPERATOR, offline=True)
    assert unknown.value.status == 2

    log.run("withdraw", "model@1", "--weights", "--reason", "safety", "--yes")
    save(case, "revived", "Another card.")
    with upgraded(), pytest.raises(glasslog.OperatingError) as refused:
        glasslog.publish("revived", name="other@1", **RELEASE)
    assert refused.value.code == "PUBLISH-05"


@pytest.mark.usefixtures("log")
@pytest.mark.parametrize("case", ["two-formats", "counter", "joblib"])
def test_an_upgrade_does_not_repeat_a_pin_and_a_new_pin_verifies(case):
    save(case)
    save(case, "later", "A new card.")
    (first,) = glasslog.pin("model", source="https://models.example/first").models
    with upgraded():
        (again,) = glasslog.pin("model", source="https://models.example/first").models
        (later,) = glasslog.pin("later", source="https://models.example/later").models
        assert (again.log_index, later.statement["predicate"]["reading"]) == (first.log_index, 4)
        roots = [glasslog.verify(name, pinned_by=OPERATOR).pin.content_root for name in ("model", "later")]
    assert roots == [first.content_root, later.content_root]
