"""A proof that is dropped alone verifies, or the page says why not. The verdicts are those of ``glasslog verify``."""

from dataclasses import dataclass, replace
from pathlib import Path

import pytest
from playwright.sync_api import expect

from explorer.browser import host, read
from explorer.held_jobs import cancel_held, hold
from explorer.pinned_logs import make_pin, make_withdrawal
from explorer.published_folders import folder_of, read_word, run_verify, write_files
from explorer.test_file_verdicts import Site
from explorer.test_pages import SIDEWAYS, find_barriers
from glasslog.bundle.builder import make_dated_bundle
from glasslog.bundle.model_proof import PACKED_DOMAIN, ModelProof, merge_bundles
from glasslog.crypto import merkle
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.predicates.base import statement_id
from glasslog.scitt.receipt import INCLUSION, sign_root, with_proof
from glasslog.scitt.receipt_keys import EdDsaSigner, Es256Signer, format_keyring
from glasslog.scitt.transparent_statement import TransparentStatement
from glasslog.trust.tlog_proof import TlogProof
from glasslog.weights.tensor_proofs import encode_list
from glasslog_artifacts.weights.model_digests import measure
from glasslog_reader.log_view import open_lookup
from support.audit_ledger import LAB, OTHER_LAB, flip
from support.publisher_log import PublisherLog
from system.fuzz.specimens import signed_statements

pytestmark = pytest.mark.xdist_group("browser")
SIGNED = signed_statements()[0]


@dataclass
class Proofs:
    """The proofs of the release m@1, made before anything else was logged."""

    site: Site
    model: Path
    release: dict
    index: int
    bundle: bytes
    model_proof: ModelProof
    tlog_proof: bytes
    leaf: bytes
    checkpoint: bytes

    def write(self, name, data):
        return write_files(self.site.place / "dropped", {name: data}) / name

    def verify_bundle(self, path):
        return run_verify(path, "--log", self.site.folder, policy=self.site.policy).word


def make_proofs(place, **options):
    site = Site(place, PublisherLog(**options))
    model, world = write_files(place / "m", folder_of(1)), site.log.world
    index = len(world.leaves) + 1
    _, release = site.release(model, "m", "1")
    site.export()
    bundles = [make_dated_bundle(world.reader(), each) for each in (index - 1, index)]
    model_proof = ModelProof(statement_id(release), merge_bundles(bundles), encode_list(measure(model).tensors))
    path = tuple(merkle.prove_leaf(index, merkle.hash_leaves(world.leaves)))
    tlog_proof = TlogProof(index, path, world.note).format()
    return Proofs(site, model, release, index, bundles[1], model_proof, tlog_proof, world.leaves[index], world.note)


@pytest.fixture
def proofs(tmp_path):
    return make_proofs(tmp_path, governs=True)


@pytest.fixture
def address(reader, proofs):
    with host(proofs.site.folder) as served:
        reader.open(served.address, "file")
        yield served.address


def drop(reader, *paths):
    assert reader.drop(*paths) == "checked"
    return read_word(reader)


def list_kinds(proofs):
    return {
        "glasslog.proof": proofs.model_proof.encode(),
        "model.safetensors.proof": proofs.model_proof.encode(),
        "entry.bundle": proofs.bundle,
        "entry.tlog-proof": proofs.tlog_proof,
    }


@pytest.mark.journey
def test_a_bundle_that_the_explorer_offers_verifies_until_its_entry_is_withdrawn(reader, proofs, address, tmp_path):
    reader.go(f"entry/{proofs.index}")
    saved = reader.save("Download the proof", tmp_path)
    assert reader.drag(saved) == "checked"
    assert read_word(reader) == proofs.verify_bundle(saved) == "VERIFIED"
    assert f"the entry at log index {proofs.index}" in reader.told
    expect(reader.page.locator("[data-word] .work")).to_contain_text("m@1")

    proofs.site.log.add(LAB, make_withdrawal(proofs.release, "safety"))
    proofs.site.export()
    assert drop(reader, saved) == proofs.verify_bundle(saved) == "REFUSED"
    assert ("The proof is genuine" in reader.told, "safety" in reader.told) == (True, True)


@pytest.mark.usefixtures("address")
def test_each_kind_verifies_also_after_a_key_rotation_and_is_refused_once_withdrawn(reader, proofs):
    paths = [proofs.write(name, data) for name, data in list_kinds(proofs).items()]
    world = proofs.site.log.world
    assert [drop(reader, path) for path in paths] == ["VERIFIED"] * len(paths)
    world.change(renew=[validator.name for validator in world.membership.validators[:2]])
    proofs.site.log.add(LAB, make_pin("org/later").to_statement())
    world.publish()
    proofs.site.export()
    assert [drop(reader, path) for path in paths] == ["VERIFIED"] * len(paths)
    proofs.site.log.add(LAB, make_withdrawal(proofs.release, "safety"))
    proofs.site.export()
    assert [drop(reader, path) for path in paths] == ["REFUSED"] * len(paths)


@pytest.mark.usefixtures("address")
def test_a_models_proof_names_its_release_and_says_that_no_file_was_checked(reader, proofs):
    drop(reader, proofs.write("glasslog.proof", proofs.model_proof.encode()))
    heading = f"VERIFIED: This proves that {LAB} released “m@1”. No model file was checked"
    expect(reader.page.locator("[data-word] > h2")).to_have_text(heading)
    assert reader.page.locator(".notice.checked").count() == 0


@pytest.mark.usefixtures("address")
def test_an_altered_bundle_gets_the_commands_verdict(reader, proofs):
    for at in range(0, len(proofs.bundle), len(proofs.bundle) // 16):
        path = proofs.write("entry.bundle", flip(proofs.bundle, at, 1))
        word = drop(reader, path)
        assert word == proofs.verify_bundle(path) != "VERIFIED", f"byte {at}: {reader.told}"


@pytest.mark.usefixtures("address")
def test_no_altered_proof_verifies(reader, proofs):
    model_proof = proofs.model_proof.encode()
    in_release, in_tensors = model_proof.index(proofs.model_proof.release), len(model_proof) - 5
    spread = range(0, len(model_proof), len(model_proof) // 8)
    altered = [("glasslog.proof", flip(model_proof, at, 1)) for at in (in_release, in_tensors, *spread)]
    altered.append(("glasslog.proof", replace(proofs.model_proof, attachments=(b"added",)).encode()))
    altered += [("entry.tlog-proof", flip(proofs.tlog_proof, at, 1)) for at in (3, 29, 50, 400, 4_000)]
    for number, (name, data) in enumerate(altered):
        assert drop(reader, proofs.write(name, data)) != "VERIFIED", number
        assert "No attestation" not in reader.told
    drop(reader, proofs.write("glasslog.proof", flip(model_proof, model_proof.index(proofs.leaf) + 40, 1)))
    assert "REFUSED: This proof does not verify" in reader.told


@pytest.mark.usefixtures("address")
def test_a_proof_from_another_log_does_not_verify(reader, proofs, tmp_path):
    foreign = make_proofs(tmp_path / "foreign", validators=7)
    # Test logs share their first keys and their origin, and only the origin tells a tlog-proof's log.
    world = foreign.site.log.world
    note = world.sign_note(Checkpoint("other.example/log", world.state.size, world.state.root))
    foreign.tlog_proof = replace(TlogProof.parse(foreign.tlog_proof), checkpoint=note).format()
    for name, data in list_kinds(foreign).items():
        assert drop(reader, proofs.write(name, data)) != "VERIFIED", name
        assert "from this log" in reader.told or "from another log" in reader.told
    assert proofs.verify_bundle(proofs.write("entry.bundle", foreign.bundle)) != "VERIFIED"


def test_a_proof_that_is_newer_than_the_copy_gets_no_verdict(reader, proofs, address):
    world = proofs.site.log.world
    proofs.site.log.add(LAB, make_withdrawal(proofs.release, "safety"))
    world.publish()
    path = proofs.write("entry.bundle", make_dated_bundle(world.reader(), proofs.index))
    assert drop(reader, path) == proofs.verify_bundle(path) == "UNDETERMINED"
    assert "older than the proof" in reader.told


@pytest.mark.usefixtures("address")
def test_a_packed_proof_of_a_long_lineage_verifies(reader, proofs):
    site, world = proofs.site, proofs.site.log.world
    indices = site.log.add(OTHER_LAB, *(make_pin(f"org/{number}").to_statement() for number in range(120)))
    site.export()
    bundles = merge_bundles(make_dated_bundle(world.reader(), at) for at in (proofs.index - 1, proofs.index, *indices))
    packed = replace(proofs.model_proof, bundles=bundles).encode()
    assert PACKED_DOMAIN.encode() in packed
    assert drop(reader, proofs.write("glasslog.proof", packed)) == "VERIFIED"
    assert drop(reader, proofs.write("glasslog.proof", flip(packed, len(packed) - 1_000, 1))) == "REFUSED"


@pytest.mark.usefixtures("address")
def test_a_publishers_proofs_verify(reader, proofs):
    site = proofs.site
    publisher = site.log.admit("acme")
    attested, release = Site(site.place, PublisherLog()).release(proofs.model, "relayed", "3")
    indices = site.log.relay(publisher, attested, release)
    with open_lookup(str(site.export()), site.policy) as lookup:
        bundles = [lookup.bundle(index) for index in indices]
    path = proofs.write("entry.bundle", bundles[1])
    assert drop(reader, path) == proofs.verify_bundle(path) == "VERIFIED"
    relayed = replace(proofs.model_proof, release=statement_id(release), bundles=merge_bundles(bundles))
    assert drop(reader, proofs.write("glasslog.proof", relayed.encode())) == "VERIFIED"
    assert f"{publisher.name} released “relayed@3”" in reader.told


@pytest.mark.usefixtures("address")
def test_a_tlog_proof_is_about_the_leaf_that_is_dropped_with_it(reader, proofs):
    path = proofs.write("entry.tlog-proof", proofs.tlog_proof)
    for leaf, word in ((proofs.leaf, "VERIFIED"), (proofs.leaf + b"?", "REFUSED")):
        content = proofs.write("leaf", leaf)
        command = run_verify(path, "--content", content, policy=proofs.site.policy)
        assert drop(reader, path, content) == command.word == word


@pytest.mark.usefixtures("address")
def test_a_signed_checkpoint_verifies(reader, proofs):
    in_size = proofs.checkpoint.index(b"\n") + 2
    for data, word in ((proofs.checkpoint, "VERIFIED"), (flip(proofs.checkpoint, in_size, 1), "REFUSED")):
        path = proofs.write("checkpoint", data)
        assert drop(reader, path) == run_verify(path, policy=proofs.site.policy).word == word


@pytest.mark.usefixtures("address")
def test_receipts_verify_with_their_keys_and_only_for_an_entry_of_this_log(reader, proofs):
    site, world = proofs.site, proofs.site.log.world
    world.add_height([world.make_block([SIGNED])])
    site.export()
    names = [validator.name for validator in world.membership.validators]
    signers = {name: (Es256Signer, EdDsaSigner)[at % 2](bytes([at + 1]) * 32) for at, name in enumerate(names)}
    keys = proofs.write("receipt-keys", format_keyring({name: [signer.public] for name, signer in signers.items()}))

    def write_receipts(leaves, index):
        hashes = merkle.hash_leaves(leaves)
        head = Checkpoint(world.founded.origin, len(leaves), merkle.root(hashes))
        path = merkle.prove_leaf(index, hashes)
        signed = [sign_root(head, name, signer) for name, signer in signers.items()]
        receipts = tuple(with_proof(each, INCLUSION, (head.size, index), path).encode() for each in signed)
        return proofs.write("statement.cose", TransparentStatement(SIGNED, receipts).encode())

    path = write_receipts(world.leaves, world.leaves.index(SIGNED))
    assert drop(reader, path) == run_verify(path, policy=site.policy).word == "UNDETERMINED"
    assert "receipt keys" in reader.told
    assert drop(reader, path, keys) == run_verify(path, "--keys", keys, policy=site.policy).word == "VERIFIED"
    path.write_bytes(flip(path.read_bytes(), path.stat().st_size - 1, 1))
    assert drop(reader, path, keys) == run_verify(path, "--keys", keys, policy=site.policy).word == "REFUSED"

    # Whoever sends the receipts can send keys of their own, so the log has to confirm the entry.
    assert drop(reader, write_receipts([*world.leaves[:3], SIGNED], 3), keys) == "REFUSED"


@pytest.mark.usefixtures("address")
def test_several_proofs_get_a_verdict_each_and_other_kinds_are_left_to_the_command(reader, proofs):
    files = {"a.bundle": proofs.bundle, "b.bundle": proofs.bundle[:-1], "c": b"glasslog journal v1\n"}
    reader.drop(*(proofs.write(name, data) for name, data in files.items()), proofs.write("policy.txt", b"log"))
    words = reader.page.locator("[data-word]").evaluate_all("all => all.map((each) => each.dataset.word)")
    assert words == ["verified", "refused", "undetermined"]


def test_on_a_phone_a_verdict_is_accessible(browser, proofs):
    with host(proofs.site.folder) as served, read(browser, viewport={"width": 320, "height": 640}) as reader:
        reader.open(served.address, "file")
        for data in (proofs.bundle, proofs.bundle[:-1]):
            drop(reader, proofs.write("entry.bundle", data))
            assert (find_barriers(reader), reader.page.evaluate(SIDEWAYS)) == ([], 0)


def test_verifying_a_proof_can_be_cancelled(reader, proofs):
    hold(reader, "verifyProof")
    with host(proofs.site.folder) as served:
        reader.open(served.address, "file")
        reader.page.locator(".drop input").set_input_files(proofs.write("entry.bundle", proofs.bundle))
        cancel_held(reader, "Verifying the proofs")
        assert reader.page.locator("[data-word]").count() == 0
