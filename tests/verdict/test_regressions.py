"""The smallest log for each fault that the comparison with the oracle found."""

import pytest

from explorer.mirrors import write_mirror
from support.audit_ledger import LAB, OTHER_LAB
from support.monitored_log import THIRD_LAB
from verdict import readers
from verdict.downloads import get_download
from verdict.log_writer import LogWriter
from verdict.oracle_log import identify_weights
from verdict.record import MODEL, RUN, Contents, Finding, Model, Reference, Release, Run, Withdrawal

pytestmark = pytest.mark.main


class Scene:
    """A log whose models have the weights of `get_download`, which go by number."""

    def __init__(self, folder):
        self.folder, self.writer = folder, LogWriter()
        self.attest = self.writer.attest

    def model(self, author, number, *bases):
        return self.attest(author, Model(f"model-{number}", get_download(f"tensors-{number}-plain").listed, bases))

    def release(self, model, *runs, author=None):
        return self.attest(author or model.signer, Release(model.id, "1", model.body.contents, runs))

    def withdraw(self, entry, reason):
        return self.attest(entry.signer, Withdrawal(Reference(MODEL, id=entry.id), reason))

    def write(self):
        world, site, policy = self.writer.world, self.folder / "site", self.folder / "policy"
        world.publish()
        write_mirror(world, site)
        policy.write_bytes(world.policy.format())
        return site, policy

    def verify(self, release):
        download = get_download(release.body.contents.download).write(self.folder)
        return readers.run_verify(download, release.signer, *self.write())

    def monitor(self, release):
        weights = release.body.contents.root
        alerts = readers.run_monitor(*self.write(), self.folder / "state", [(release.signer, weights)])
        return readers.read_alerts(alerts, weights)


@pytest.fixture
def scene(tmp_path):
    return Scene(tmp_path)


def cite(model):
    return Reference(MODEL, model.body.contents.root, model.id)


def test_a_copy_that_cites_the_same_weights_inherits_their_lineage(scene):
    base = scene.model(LAB, 0)
    tuned = scene.model(OTHER_LAB, 1, cite(base))
    copy = scene.release(scene.model(THIRD_LAB, 1, cite(tuned)))
    withdrawal = scene.withdraw(base, "safety")
    assert ("source-withdrawn", (withdrawal.index,)) in scene.verify(copy).objections


def test_a_second_citation_of_the_same_weights_is_followed_too(scene):
    base, first = scene.model(LAB, 0), scene.model(OTHER_LAB, 1)
    scene.model(THIRD_LAB, 2, cite(first))
    second = scene.model(OTHER_LAB, 1, cite(base))
    release = scene.release(scene.model(THIRD_LAB, 2, cite(second)))
    withdrawal = scene.withdraw(base, "safety")
    assert scene.verify(release).objections == {("source-withdrawn", (withdrawal.index,))}


def test_a_third_partys_claim_does_not_hide_the_withdrawal_of_a_retracted_source(scene):
    base = scene.model(LAB, 0)
    withdrawal = scene.withdraw(base, "safety")
    scene.withdraw(base, "error")
    scene.attest(THIRD_LAB, Model("squatter", base.body.contents))
    release = scene.release(scene.model(OTHER_LAB, 1, cite(base)))
    assert ("source-withdrawn", (withdrawal.index,)) in scene.verify(release).objections


def test_retracting_a_run_does_not_hide_its_withdrawal(scene):
    run = scene.attest(LAB, Run("training", bytes(range(32))))
    release = scene.release(scene.model(LAB, 0), Reference(RUN, run.body.head, run.id))
    withdrawal = scene.withdraw(run, "contamination")
    scene.withdraw(run, "error")
    assert ("source-withdrawn", (withdrawal.index,)) in scene.verify(release).objections


def test_verify_finds_an_uncited_withdrawal_of_a_base_that_is_cited_by_id_alone(scene):
    base = scene.model(LAB, 0)
    release = scene.release(scene.model(LAB, 1, Reference(MODEL, id=base.id)))
    withdrawal = scene.withdraw(scene.model(OTHER_LAB, 0), "safety")
    assert scene.verify(release).objections == {("uncited-withdrawal", (withdrawal.index,))}


def test_verify_finds_a_competing_claim_that_is_only_a_release(scene):
    model = scene.model(LAB, 0)
    release, competing = scene.release(model), scene.release(model, author=OTHER_LAB)
    assert scene.verify(release).objections == {("competing-claim", (competing.index,))}


def test_the_monitor_keeps_watching_what_a_retracted_model_declared(scene):
    original, root = scene.model(THIRD_LAB, 3), scene.model(LAB, 0)
    base = scene.model(LAB, 1, cite(root))
    model = scene.model(OTHER_LAB, 2, cite(base))
    release = scene.release(model)
    withdrawal = scene.withdraw(model, "error")
    assert scene.monitor(release) == {("withdrawn", (withdrawal.index,))}
    references = Reference(MODEL, root.body.contents.root), Reference(MODEL, original.body.contents.root)
    finding = scene.attest(scene.writer.validators[0], Finding(*references, "linked", "evidence", "evidence"))
    assert scene.monitor(release) == {("evidence", (finding.index,))}


def test_a_release_without_a_list_of_files_does_not_hide_one_that_has_the_files(scene):
    release = scene.release(scene.model(LAB, 0))
    contents = release.body.contents
    scene.release(scene.attest(LAB, Model("only-root", Contents(contents.download, contents.root))))
    assert scene.verify(release).status == 0


def test_a_model_of_several_files_without_a_content_root_is_cited_only_by_its_id(scene):
    base = scene.attest(LAB, Model("base", get_download("joblib-0-repacked").listed))
    by_digest = scene.release(scene.model(LAB, 1, Reference(MODEL, identify_weights(base.body.contents))))
    by_id = scene.release(scene.model(LAB, 2, Reference(MODEL, id=base.id)))
    withdrawal = scene.withdraw(base, "safety")
    assert scene.verify(by_digest).objections == scene.monitor(by_digest) == set()
    assert scene.verify(by_id).objections == {("source-withdrawn", (withdrawal.index,))}


def test_the_monitor_alerts_again_when_a_note_becomes_a_warning(scene):
    base = scene.model(LAB, 0)
    release = scene.release(scene.model(OTHER_LAB, 1, Reference(MODEL, base.body.contents.root)))
    withdrawal = scene.withdraw(base, "safety")
    assert scene.monitor(release) == {("uncited-withdrawal", (withdrawal.index,))}
    scene.model(OTHER_LAB, 1, cite(base))
    assert scene.monitor(release) == {("source-withdrawn", (withdrawal.index,))}
