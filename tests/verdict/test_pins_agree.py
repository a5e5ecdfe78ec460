"""The verdict on pins, and on releases with pinned bases, is the oracle's. `verdict.compare_pins` says how."""

from dataclasses import replace

import pytest

from support.audit_ledger import LAB, OTHER_LAB
from support.seeds import divide_seeds
from verdict.compare_pins import compare_pinned, expect, list_oracles
from verdict.downloads import VARIANTS, get_download
from verdict.expected import Expected
from verdict.generator import GeneratedLog
from verdict.log_writer import LogWriter
from verdict.oracle_pins import PIN_CODES, PinOracle
from verdict.pin_generator import make_pinned_log
from verdict.record import MODEL, Admission, Finding, KeySet, Model, Pin, Reference, Release, Withdrawal

SEEDS = (*range(6), 7, 19)  # 7 has evidence against a pin, and the last log has a search index
LANDING_SEEDS = (5, 7, 19)  # the fewest of them that reach everything below


@pytest.mark.parametrize("seed", divide_seeds(SEEDS, at_landing=LANDING_SEEDS))
def test_every_reader_agrees_with_the_oracle(seed, tmp_path):
    assert compare_pinned(make_pinned_log(seed), tmp_path) == []


def test_the_seeds_reach_the_objections_to_a_pin():
    oracles = [oracle for seed in LANDING_SEEDS for oracle in list_oracles(make_pinned_log(seed))]
    reached = {code for oracle in oracles for pin in oracle.pins for code, _ in expect(oracle, pin)}
    assert reached >= PIN_CODES | {"withdrawn", "source-withdrawn", "uncited-withdrawal", "evidence", "other-license"}
    assert any(oracle.confirming(pin) for oracle in oracles for pin in oracle.pins)


def test_the_seeds_have_withdrawals_that_cross_between_pins_and_releases_and_lifted_ones():
    logs = [PinOracle(make_pinned_log(seed).record).log for seed in LANDING_SEEDS]
    crossings, has_lifted = set(), False
    for log in logs:
        for work in log.every((Pin, Model)):
            causes = log.list_for_cause(work.author, (Pin, Model, Release))
            reaching = [(withdrawal, named) for withdrawal, named in causes if log.reaches(named, log.weigh(work))]
            applying = log.list_withdrawals(work)
            crossings |= {(type(named.body), type(work.body)) for each, named in reaching if each in applying}
            has_lifted |= isinstance(work.body, Pin) and any(each not in applying for each, _ in reaching)
    assert crossings >= {(Pin, Model), (Model, Pin), (Release, Pin)}
    assert has_lifted


class Scene:
    """A log that a test writes by hand, with one admitted publisher."""

    def __init__(self, folder):
        self._writer, self._folder, self._stages = LogWriter(), folder, []
        self.attest, publisher = self._writer.attest, self._writer.create_publisher(f"acme@{LAB}")
        self.attest(LAB, KeySet(publisher.id, 0, (publisher.name,), (0,)))
        self.attest(LAB, Admission(publisher.name, publisher.id, "active"))
        self.publisher = publisher.id

    def release(self, author, contents, *bases):
        model = self.attest(author, Model("tuned", contents, bases))
        return self.attest(author, Release(model.id, "1", contents))

    def pin(self, author, contents, overrides=None):
        source = f"s3://bucket/{len(self._writer.entries)}"
        return self.attest(author, Pin(source, None, contents, overrides=overrides and overrides.id))

    def withdraw(self, entry, reason="safety"):
        return self.attest(entry.signer, Withdrawal(Reference(MODEL, id=entry.id), reason))

    def poll(self):
        """Let the monitor see the log at this size too."""
        self._stages.append(self._writer.snapshot())

    def list_codes(self, entry, accepted=()):
        """Return the codes of an entry's objections, on which all readers must agree."""
        record = tuple(self._writer.entries)
        generated = GeneratedLog(0, self._writer.world, record, record, tuple(self._stages), False)
        plain = Expected.of(generated)
        oracle = Expected(record, plain.audited, accepted)
        assert compare_pinned(generated, self._folder, [plain, oracle]) == []
        work = next(work for work in oracle.log.attestations if work.index == entry.index)
        return {code for code, _ in expect(oracle, work)}


BASE, TUNED, OLDER = (get_download(f"tensors-{number}-plain").listed for number in range(3))
Q8_AND_Q4, Q4, Q4_AND_Q2, REPACKED = (get_download(f"gguf-0-{variant}").listed for variant in VARIANTS)
Q8 = get_download("gguf-0-plain").select(["tiny.Q8_0.gguf"]).listed


@pytest.fixture
def scene(tmp_path):
    return Scene(tmp_path)


def test_the_pins_of_a_base_that_is_cited_only_by_id_are_searched(scene):
    base = scene.attest(OTHER_LAB, Model("base", BASE))
    scene.attest(LAB, Pin("hf://org/base", "ab" * 20, BASE, card_bases=("hf://org/older",)))
    scene.withdraw(scene.attest(LAB, Pin("hf://org/older", "cd" * 20, OLDER)))
    assert scene.list_codes(scene.release(LAB, TUNED, Reference(MODEL, id=base.id))) == {"source-withdrawn"}


def test_a_withdrawal_passes_through_unpinned_ancestors_whose_cards_a_pin_quotes(scene):
    quoted = ("hf://org/second", "hf://org/third", "hf://org/older")
    pin = scene.attest(LAB, Pin("hf://org/tuned", "ab" * 20, TUNED, card_bases=("hf://org/first",), quoted=quoted))
    scene.poll()
    older = scene.attest(LAB, Pin("hf://org/older", "cd" * 20, OLDER))
    scene.poll()
    scene.withdraw(older)
    assert scene.list_codes(pin) == {"source-withdrawn"}


def test_a_cited_publishers_pin_of_its_own_model_is_searched(scene):
    base = scene.attest(scene.publisher, Model("base", BASE))
    scene.withdraw(scene.attest(scene.publisher, Pin("hf://org/base", "ab" * 20, BASE)))
    release = scene.release(OTHER_LAB, TUNED, Reference(MODEL, BASE.root, base.envelope.id))
    assert scene.list_codes(release) == {"source-withdrawn"}


def test_an_accepted_publishers_tests_and_claims_do_not_count(scene):
    scene.attest(scene.publisher, Model("copy", TUNED))
    linked = Reference(MODEL, TUNED.root), Reference(MODEL, OLDER.root)
    scene.attest(scene.publisher, Finding(*linked, "linked", "evidence", "evidence"))
    assert scene.list_codes(scene.release(OTHER_LAB, TUNED), [scene.publisher]) == set()


def test_a_validators_evidence_reaches_the_later_of_two_pins(scene):
    scene.pin(OTHER_LAB, OLDER)
    pin = scene.pin(LAB, TUNED)
    scene.poll()
    linked = Reference(MODEL, OLDER.root), Reference(MODEL, TUNED.root)
    scene.attest("institute-0.example", Finding(*linked, "linked", "evidence", "evidence"))
    assert scene.list_codes(pin) == {"evidence"}


def test_pins_that_only_share_a_configuration_are_not_of_the_same_weights(scene):
    def pin(author, contents):
        include = tuple(name for name, _ in contents.files)
        return scene.attest(author, Pin("hf://org/several", "ab" * 20, replace(contents, root=None), include))

    scene.withdraw(pin(OTHER_LAB, get_download("tensors-1-renamed").listed))
    assert scene.list_codes(pin(LAB, BASE), [OTHER_LAB]) == set()


def test_the_withdrawal_of_a_pin_reaches_a_release_of_one_variant_in_other_files(scene):
    release = scene.release(LAB, Q4)
    scene.poll()
    pin = scene.pin(LAB, REPACKED)
    scene.poll()
    scene.withdraw(pin)
    assert scene.list_codes(release) == {"withdrawn"}


def test_the_withdrawal_of_a_variant_reaches_a_base_that_is_known_only_by_its_root(scene):
    release = scene.release(LAB, TUNED, Reference(MODEL, Q4.root))
    scene.poll()
    pin = scene.pin(LAB, Q8_AND_Q4)
    scene.poll()
    scene.withdraw(pin)
    assert scene.list_codes(release) == {"source-withdrawn"}


def test_the_withdrawal_of_a_release_reaches_a_base_that_is_known_only_by_its_root(scene):
    release, other = scene.release(LAB, TUNED, Reference(MODEL, Q4.root)), scene.release(LAB, Q8_AND_Q4)
    scene.poll()
    scene.withdraw(other)
    assert "source-withdrawn" in scene.list_codes(release)


def test_a_withdrawal_returns_when_the_pin_that_lifted_it_is_retracted(scene):
    # Without recorded roots, the released files reach the last pin, but that does not reach them.
    files = get_download("pipeline-0-described")
    half = files.select(["unet/diffusion_pytorch_model.fp16.safetensors"])
    withdrawal = scene.withdraw(scene.pin(LAB, replace(files.listed, variants=())))
    override = scene.pin(LAB, replace(half.listed, variants=()), overrides=withdrawal)
    release = scene.release(LAB, replace(files.listed, variants=()))
    scene.poll()
    scene.withdraw(override, "error")
    assert scene.list_codes(release) == {"withdrawn"}


def test_overriding_one_variant_leaves_the_other_withdrawn(scene):
    withdrawal = scene.withdraw(scene.pin(LAB, Q8_AND_Q4))
    scene.pin(LAB, Q4, overrides=withdrawal)
    assert scene.list_codes(scene.pin(LAB, Q8)) == {"withdrawn"}


def test_overriding_one_variant_does_not_admit_the_other_beside_it(scene):
    withdrawal = scene.withdraw(scene.pin(LAB, Q8_AND_Q4))
    scene.pin(LAB, Q4, overrides=withdrawal)
    assert "withdrawn" in scene.list_codes(scene.release(LAB, Q8_AND_Q4))


@pytest.mark.parametrize(("released", "codes"), [(Q4, set()), (Q4_AND_Q2, {"withdrawn"})])
def test_overriding_one_variant_admits_it_only_with_the_pinned_files(scene, released, codes):
    withdrawal = scene.withdraw(scene.pin(LAB, Q8_AND_Q4))
    scene.pin(LAB, Q4, overrides=withdrawal)
    assert scene.list_codes(scene.release(LAB, released)) == codes


def test_an_override_covers_the_same_files_under_another_root(scene):
    withdrawal = scene.withdraw(scene.pin(LAB, BASE))
    scene.pin(LAB, replace(BASE, root=OLDER.root), overrides=withdrawal)
    assert scene.list_codes(scene.release(LAB, BASE)) == set()


OTHER_CONFIGURATION = get_download("tensors-0-described").listed
NO_CONFIGURATION = get_download("tensors-0-plain").select(["model.safetensors"]).listed
GOOD_COMMIT, BAD_COMMIT = "aa" * 20, "bb" * 20


def veto_and_approve(scene, vetoed):
    """One author pins two commits of the same weights. Another vetoes the second, and pins the first again."""
    good, bad = Pin("hf://org/base", GOOD_COMMIT, BASE), Pin("hf://org/base", BAD_COMMIT, vetoed)
    pins = scene.attest(OTHER_LAB, good), scene.attest(OTHER_LAB, bad)
    withdrawal = scene.withdraw(scene.attest(LAB, bad))
    scene.poll()
    scene.attest(LAB, replace(good, overrides=withdrawal.id))
    return pins


@pytest.mark.parametrize("vetoed", [OTHER_CONFIGURATION, NO_CONFIGURATION], ids=["changed", "deleted"])
@pytest.mark.parametrize(("position", "codes"), [(0, set()), (1, {"other-publisher-withdrew"})], ids=["good", "bad"])
def test_an_override_lifts_a_veto_only_for_the_files_that_it_pins(scene, vetoed, position, codes):
    assert scene.list_codes(veto_and_approve(scene, vetoed)[position], [LAB]) == codes


def test_an_override_does_not_admit_a_release_of_the_vetoed_files(scene):
    veto_and_approve(scene, OTHER_CONFIGURATION)
    assert "other-publisher-withdrew" in scene.list_codes(scene.release(OTHER_LAB, OTHER_CONFIGURATION), [LAB])


def test_an_override_admits_a_selection_from_its_commit(scene):
    veto_and_approve(scene, NO_CONFIGURATION)
    selection = scene.attest(OTHER_LAB, Pin("hf://org/base", GOOD_COMMIT, NO_CONFIGURATION, ("*.safetensors",)))
    assert scene.list_codes(selection, [LAB]) == set()


@pytest.mark.parametrize(("commit", "codes"), [(GOOD_COMMIT, set()), (None, set()), (BAD_COMMIT, {"source-withdrawn"})])
def test_an_override_admits_fine_tunes_unless_they_cite_other_files(scene, commit, codes):
    veto_and_approve(scene, OTHER_CONFIGURATION)
    base = Reference(MODEL, BASE.root, repository="org/base", commit=commit)
    assert scene.list_codes(scene.release(OTHER_LAB, TUNED, base), [LAB]) == codes


@pytest.mark.parametrize("kind", ["commit", "folder", "release"])
def test_an_override_does_not_admit_files_that_lack_one_of_its_own(scene, kind):
    """The withdrawn commit has a file of that name too, so only the approval can show that it matters."""
    veto_and_approve(scene, OTHER_CONFIGURATION)
    if kind == "release":
        lacking = scene.release(OTHER_LAB, NO_CONFIGURATION)
    else:
        lacking = scene.attest(
            OTHER_LAB, Pin("hf://org/base", "cc" * 20 if kind == "commit" else None, NO_CONFIGURATION)
        )
    assert "other-publisher-withdrew" in scene.list_codes(lacking, [LAB])


@pytest.mark.parametrize(
    ("author", "is_accepted", "codes"),
    [(LAB, False, {"source-withdrawn"}), (OTHER_LAB, True, {"source-withdrawn"}), (OTHER_LAB, False, set())],
    ids=["own", "accepted", "not accepted"],
)
def test_a_pin_has_the_sources_of_a_release_of_its_weights(scene, author, is_accepted, codes):
    pin, base = scene.pin(LAB, TUNED), scene.attest(LAB, Pin("hf://org/base", GOOD_COMMIT, BASE))
    scene.poll()
    scene.release(author, TUNED, Reference(MODEL, BASE.root, repository="org/base", commit=GOOD_COMMIT))
    scene.poll()
    scene.withdraw(base)
    assert scene.list_codes(pin, [author] * is_accepted) - {"other-license"} == codes


def test_a_pin_has_the_sources_of_a_publishers_release_through_its_other_models(scene):
    base = scene.pin(LAB, OLDER)
    between = scene.attest(scene.publisher, Model("between", BASE, (Reference(MODEL, OLDER.root),)))
    scene.release(scene.publisher, TUNED, Reference(MODEL, BASE.root, between.envelope.id))
    pin = scene.pin(LAB, TUNED)
    scene.withdraw(base)
    assert "source-withdrawn" in scene.list_codes(pin, [scene.publisher])


def test_a_retracted_release_gives_a_pin_no_sources(scene):
    scene.withdraw(scene.pin(LAB, BASE))
    scene.withdraw(scene.release(OTHER_LAB, TUNED, Reference(MODEL, BASE.root)), "error")
    assert scene.list_codes(scene.pin(LAB, TUNED), [OTHER_LAB]) == set()


def test_a_base_does_not_get_the_sources_of_a_release_that_contains_it(scene):
    scene.withdraw(scene.pin(LAB, OLDER))
    scene.release(LAB, Q8_AND_Q4, Reference(MODEL, Q4.root), Reference(MODEL, OLDER.root))
    assert "source-withdrawn" not in scene.list_codes(scene.pin(LAB, Q4))
