"""What each reader does with one stub, in situations that the generated lives do not reach (WH1 to WH8)."""

import shutil
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from explorer.indexed_logs import bundles_of
from glasslog.claims.index.stub_description import is_restatement, make_stub
from glasslog.crypto.tiles import TILE_WIDTH
from glasslog.encoding.statement import encode_statement
from glasslog.ledger.entry import number_entry
from glasslog.ledger.stub import read_stub
from glasslog.trust.policy import write_addresses
from glasslog.withholding.notices import make_notice
from glasslog_host.files.static_log_files import LogFolder
from glasslog_store.bundle_files import replace_bundle
from support.audit_ledger import LAB, OTHER_LAB, flip, make_author, make_validator
from support.command_line import run_cli
from support.publishers import FakePublisher
from support.web_server import serve_folder
from system.withholding.rig import attest_dataset
from verdict import record
from verdict.downloads import get_download
from verdict.generator import GeneratedLog
from verdict.log_writer import LogWriter
from verdict.readers import NEVER_STALE, run_verify

NAME = "Jane-Roe"
COPY = "--log", "copy", "--policy", "policy"


class Scene:
    """A base model, and another lab's fine-tune of it. `site` is the complete log, and `copy` has the stubs."""

    def __init__(self):
        self.writer = LogWriter()
        self.world = self.writer.world
        self.stubs = {}
        self.base, self.base_release = self._release(LAB, NAME, 1)
        cited = record.Reference(record.MODEL, self.base.body.contents.root, self.base.id)
        self.tuned, self.release = self._release(OTHER_LAB, "tuned", 2, cited)

    def _release(self, author, name, number, *bases):
        contents = get_download(f"tensors-{number}-plain").listed
        model = self.writer.attest(author, record.Model(name, contents, bases))
        return model, self.writer.attest(author, record.Release(model.id, "1", contents))

    def withdraw(self):
        return self.writer.attest(
            OTHER_LAB, record.Withdrawal(record.Reference(record.MODEL, id=self.release.id), "safety")
        )

    def withhold(self, entry, *members, **false):
        """Replace an entry by its stub, or by a false one, with notices of these members or of two validators."""
        stub = replace(make_stub(self.world.leaves[entry.index], self.writer.log.genesis_hash), **false)
        self.stubs[entry.index] = stub
        for number, member in enumerate(members or self.writer.validators[:2]):
            self.notify(member, entry, "confirm" if number else "withhold")

    def notify(self, member, entry, action):
        notice = make_notice(action, entry.index, self.stubs[entry.index], "order 12/27")
        self.world.add_height([self.world.say(member, notice)])

    def write(self):
        for name in ("site", "copy"):
            shutil.rmtree(name, ignore_errors=True)
        GeneratedLog(0, self.world, (), (), (), is_indexed=False).write(Path())
        shutil.copytree("site", "copy")
        leaves = [self.stubs[at].encode() if at in self.stubs else leaf for at, leaf in enumerate(self.world.leaves)]
        for number in {index // TILE_WIDTH for index in self.stubs}:
            replace_bundle(LogFolder(Path("copy")), number, bundles_of(leaves)(number))

    def download(self):
        return get_download(self.tuned.body.contents.download).write(Path("downloads"))

    def verify(self):
        """Return the status and the reasons of the verdict on the fine-tune."""
        verdict = run_verify(self.download(), OTHER_LAB, "copy", "policy")
        return verdict.status, verdict.reasons

    def audit(self, *options):
        self.write()
        return run_cli("audit", *COPY, "--json", *options)

    def monitor(self, *options):
        done = run_cli("monitor", "--once", *COPY, "--state", "state", "--max-age", NEVER_STALE, *options)
        return done.stdout


@pytest.fixture
def scene(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return Scene()


def list_rules(audit):
    return [finding["rule"] for finding in audit.json["findings"]]


def test_a_stub_has_no_text_of_the_author_and_any_damage_to_it_shows():
    scene = Scene()
    leaf = scene.world.leaves[scene.base.index]
    stub = make_stub(leaf, scene.writer.log.genesis_hash)
    encoded = stub.encode()
    assert NAME.encode() in leaf
    assert [word for word in (b"jane", b"roe", b"safetensors") if word in encoded.lower()] == []
    assert read_stub(encoded) == stub

    @given(st.integers(0, len(encoded) - 1), st.integers(1, 255))
    def check(position, mask):
        assert read_stub(flip(encoded, position, mask)) is None
        assert read_stub(encoded[:position]) is None

    check()


def test_only_the_same_publisher_can_restate_an_envelope():
    genesis_hash = bytes(32)
    own, other = (FakePublisher(f"{label}@{LAB}", genesis_hash) for label in ("own", "other"))
    stub = make_stub(number_entry(LAB, 0, encode_statement(own.envelope(attest_dataset("data", NAME)))), genesis_hash)
    restated = attest_dataset("data", "other words")
    assert is_restatement(stub, own.envelope(restated), genesis_hash)
    assert not is_restatement(stub, other.envelope(restated), genesis_hash)
    assert not is_restatement(stub, other.envelope(restated, name=f"own@{LAB}"), genesis_hash)
    assert not is_restatement(stub, own.envelope(attest_dataset("renamed", NAME)), genesis_hash)


def test_a_withheld_ancestor_leaves_no_verdict_unless_the_model_is_refused_anyway(scene):
    scene.withhold(scene.base)
    scene.write()
    assert scene.verify() == (2, {"LOOKUP-05"})
    scene.withdraw()
    scene.write()
    assert scene.verify() == (1, {"withdrawn"})


def test_a_withheld_description_of_a_new_release_does_not_revive_the_old_withdrawal(scene):
    scene.withdraw()
    model = scene.writer.attest(OTHER_LAB, replace(scene.tuned.body, license="Apache-2.0"))
    scene.writer.attest(OTHER_LAB, record.Release(model.id, "2", model.body.contents))
    scene.write()
    assert scene.verify() == (0, set())
    scene.withhold(model)
    scene.write()
    assert scene.verify() == (2, {"LOOKUP-05"})


def test_verify_gets_its_verdict_from_another_address_of_the_trust_policy(scene, monkeypatch):
    scene.withhold(scene.withdraw())
    scene.write()
    monkeypatch.setenv("XDG_CONFIG_HOME", str(Path("configuration").absolute()))
    assert run_cli("context", "add", "reader", *COPY).returncode == 0
    command = "verify", scene.download(), "--publisher", OTHER_LAB
    assert run_cli(*command).returncode == 2
    with serve_folder(Path("site")) as address:
        policy = write_addresses(scene.world.policy, {scene.writer.validators[3]: address})
        Path("policy").write_bytes(policy.format())
        assert run_cli(*command).returncode == 1


def test_a_former_validator_does_not_help_to_explain_a_stub(scene):
    former, second, third = scene.writer.validators[:3]
    scene.withhold(scene.base, former)
    scene.world.change(come=[make_validator(4, speaks=True, governs=True)], drop=[former])
    scene.notify(second, scene.base, "confirm")
    assert scene.audit().returncode == 3
    scene.notify(third, scene.base, "confirm")
    assert scene.audit().json["verdict"] == "intact-except-withheld"


def test_an_unconfirmed_length_never_accuses_an_author(scene):
    scene.world.change(come=[make_author(LAB, quota_bytes=66_000)])
    first = len(scene.world.leaves)
    scene.world.add_height(scene.world.make_blocks(LAB, [2]))
    for index in (first, first + 1):
        scene.withhold(SimpleNamespace(index=index), scene.writer.validators[0], length=65_535)
    audit = scene.audit()
    assert (audit.returncode, list_rules(audit)) == (3, ["AUDIT-26", "AUDIT-26"])


def test_a_complete_copy_exposes_a_false_stub_that_validators_confirm(scene):
    withdrawal = scene.withdraw()
    scene.withhold(withdrawal, type=None)
    assert scene.audit().returncode == 0
    audit = scene.audit("--against", "site")
    assert (audit.returncode, list_rules(audit)) == (1, ["AUDIT-27"] * 3)  # the stub and both notices


@pytest.mark.parametrize("options", [("--state", "saved"), ("--processes", 2)], ids=["resumed", "parallel"])
def test_an_audit_in_parts_joins_a_stub_with_its_later_notices(scene, options):
    first, second = scene.writer.validators[:2]
    scene.withhold(scene.base, first)
    scene.writer.pad(3 * TILE_WIDTH)
    assert scene.audit(*options).returncode == 3
    scene.notify(second, scene.base, "confirm")
    scene.writer.pad(6 * TILE_WIDTH)
    for _ in range(2):
        audit = scene.audit(*options).json
        assert audit["verdict"] == "intact-except-withheld"
        assert [notice["author"] for notice in audit["withheld"][0]["notices"]] == [first, second]
    scene.notify(first, scene.base, "lift")
    scene.stubs.clear()
    assert scene.audit(*options).json["verdict"] == "intact"


def test_a_search_never_says_that_a_withheld_model_is_not_logged(scene):
    dataset = scene.writer.attest(LAB, record.Dataset("letters", bytes(range(32))))
    scene.withhold(dataset)
    scene.write()
    for status, *sought in ([0, dataset.body.root.hex()], [2, "--name", "letters"]):  # the notices have the digest
        done = run_cli("log", "search", *sought, *COPY)
        assert done.returncode == status
        assert f"incomplete: this copy withholds entry {dataset.index}" in done.stdout
    assert run_cli("log", "search", "ab" * 32, *COPY).returncode == 4


def test_receipt_keys_are_not_collected_beside_a_withheld_report_of_a_stolen_key(scene):
    validator = scene.writer.validators[3]
    notice = record.CompromiseNotice(validator, bytes(32), "blocks", scene.world.state.time, None)
    scene.withhold(scene.writer.attest(validator, notice))
    scene.write()
    assert "LOOKUP-05" in run_cli("log", "policy", "receipt-keys", *COPY).stderr


def test_a_report_says_that_its_copy_withholds_an_entry_and_can_be_replayed(scene):
    scene.withhold(scene.withdraw())
    scene.write()
    asked = "--question", "Is it intact?", "--policy-source", "a letter"
    done = run_cli("log", "report", *COPY, *asked, "-o", "report.html", "--bundle", "report.zip")
    assert done.stdout.startswith("The log is intact except for withheld entries")
    assert f"This copy withholds entry {min(scene.stubs)} (withdrawal)" in Path("report.html").read_text()
    assert run_cli("log", "report", "--replay", "report.zip").returncode == 0


def test_other_entries_of_the_block_and_bundle_are_still_proved(scene):
    scene.withhold(scene.base)
    scene.write()
    run_cli("log", "prove", scene.base_release.index, "--log", "copy", "-o", "proof")
    assert run_cli("verify", "proof", "--policy", "policy", "--offline").returncode == 0
    refused = run_cli("log", "prove", scene.base.index, "--log", "copy", "-o", "other")
    assert "LOOKUP-05" in refused.stderr
    assert not Path("other").exists()


def test_a_monitor_tells_the_author(scene):
    scene.write()
    scene.monitor("--me", LAB)
    scene.withhold(scene.base)
    scene.write()
    told = f"{scene.writer.validators[0]} withholds your entry {scene.base.index}, under “order 12/27”."
    assert told in scene.monitor("--me", LAB)


@pytest.mark.parametrize(("others", "kind"), [((), "WITHHELD"), (("--against", "site"), "WITHDRAWAL")])
def test_a_monitor_reads_a_withheld_withdrawal_from_another_copy_or_reports_the_gap(scene, others, kind):
    scene.withhold(scene.withdraw())
    scene.write()
    alerts = scene.monitor(*others, "--depends-on", f"{OTHER_LAB}={scene.tuned.body.contents.root.hex()}")
    assert {line.partition(":")[0] for line in alerts.splitlines()} & {"WITHHELD", "WITHDRAWAL"} == {kind}
