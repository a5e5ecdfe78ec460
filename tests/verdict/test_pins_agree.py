"""The verdict on pins, and on releases with pinned bases, is the oracle's. `verdict.compare_pins` says how."""

from dataclasses import replace

import pytest

from support.audit_ledger import LAB, OTHER_LAB
from verdict.compare_pins import compare_pinned, expect, list_oracles
from verdict.downloads import get_download
from verdict.generator import GeneratedLog
from verdict.log_writer import LogWriter
from verdict.oracle_pins import PIN_CODES, PinOracle
from verdict.pin_generator import make_pinned_log
from verdict.record import MODEL, Admission, Finding, KeySet, Model, Pin, Reference, Release, Withdrawal

SEEDS = (*range(6), 19)  # the last log has a search index


@pytest.mark.parametrize("seed", SEEDS)
def test_every_reader_agrees_with_the_oracle(seed, tmp_path):
    assert compare_pinned(make_pinned_log(seed), tmp_path) == []


def test_the_seeds_reach_the_objections_to_a_pin():
    oracles = [oracle for seed in SEEDS for oracle in list_oracles(make_pinned_log(seed))]
    reached = {code for oracle in oracles for pin in oracle.pins for code, _ in expect(oracle, pin)}
    assert reached >= PIN_CODES | {"withdrawn", "source-withdrawn", "uncited-withdrawal", "evidence"}
    assert any(oracle.confirming(pin) for oracle in oracles for pin in oracle.pins)


class Scene:
    """A log that a test writes by hand, with one admitted publisher."""

    def __init__(self, folder):
        self._writer, self._folder = LogWriter(), folder
        self.attest, publisher = self._writer.attest, self._writer.create_publisher(f"acme@{LAB}")
        self.attest(LAB, KeySet(publisher.id, 0, (publisher.name,), (0,)))
        self.attest(LAB, Admission(publisher.name, publisher.id, "active"))
        self.publisher = publisher.id

    def release(self, author, contents, *bases):
        model = self.attest(author, Model("tuned", contents, bases))
        return self.attest(author, Release(model.id, "1", contents))

    def withdraw(self, entry):
        self.attest(entry.signer, Withdrawal(Reference(MODEL, id=entry.id), "safety"))

    def list_codes(self, entry, accepted=()):
        """Return the codes of an entry's objections, on which all readers must agree."""
        record = tuple(self._writer.entries)
        generated, oracle = GeneratedLog(0, self._writer.world, record, record, (), False), PinOracle(record, accepted)
        assert compare_pinned(generated, self._folder, [PinOracle(record), oracle]) == []
        work = next(work for work in oracle.log.attestations if work.index == entry.index)
        return {code for code, _ in expect(oracle, work)}


BASE, TUNED, OLDER = (get_download(f"tensors-{number}-plain").listed for number in range(3))


@pytest.fixture
def scene(tmp_path):
    return Scene(tmp_path)


def test_the_pins_of_a_base_that_is_cited_only_by_id_are_searched(scene):
    base = scene.attest(OTHER_LAB, Model("base", BASE))
    scene.attest(LAB, Pin("hf://org/base", "ab" * 20, BASE, card_bases=("hf://org/older",)))
    scene.withdraw(scene.attest(LAB, Pin("hf://org/older", "cd" * 20, OLDER)))
    assert scene.list_codes(scene.release(LAB, TUNED, Reference(MODEL, id=base.id))) == {"source-withdrawn"}


def test_a_cited_publishers_pin_of_its_own_model_is_searched(scene):
    base = scene.attest(scene.publisher, Model("base", BASE))
    scene.withdraw(scene.attest(scene.publisher, Pin("hf://org/base", "ab" * 20, BASE)))
    release = scene.release(OTHER_LAB, TUNED, Reference(MODEL, BASE.root, base.envelope.id))
    assert scene.list_codes(release) == {"uncited-withdrawal"}


def test_an_accepted_publishers_tests_and_claims_do_not_count(scene):
    scene.attest(scene.publisher, Model("copy", TUNED))
    linked = Reference(MODEL, TUNED.root), Reference(MODEL, OLDER.root)
    scene.attest(scene.publisher, Finding(*linked, "linked", "evidence", "evidence"))
    assert scene.list_codes(scene.release(OTHER_LAB, TUNED), [scene.publisher]) == set()


def test_pins_that_only_share_a_configuration_are_not_of_the_same_weights(scene):
    def pin(author, contents):
        include = tuple(name for name, _ in contents.files)
        return scene.attest(author, Pin("hf://org/several", "ab" * 20, replace(contents, root=None), include))

    scene.withdraw(pin(OTHER_LAB, get_download("tensors-1-renamed").listed))
    assert scene.list_codes(pin(LAB, BASE), [OTHER_LAB]) == set()
