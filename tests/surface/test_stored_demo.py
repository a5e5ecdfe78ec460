"""The demo's log, training run, vault and spool, as each release stored them, open whole and continue today."""

from __future__ import annotations

import json
from contextlib import chdir
from pathlib import Path
from typing import Any

import pytest

from glasslog.encoding.statement import encode_statement, from_json
from glasslog.predicates.training import TrainingRun
from glasslog_lab.recorder import Recorder
from glasslog_lab.recorder.attestations import PUBLISHABLE, RunDetails, journal_statements
from glasslog_lab.recorder.journal import read_journal
from glasslog_lab.spool import Spool
from glasslog_reader.light import Claim, LightClient
from support.command_line import run_command
from surface.stored import COMMITS, find_releases, make_cases, unpack_stored
from surface.stored_commands import TRUST, run_on_demo
from surface.stored_operator import LAB_NODE

# The content root of the demo's model, which is the same on any machine.
MODEL_OF_0_1 = "a704d5d09c99bbc32ad3e637453ddd2f003ecb35b4ffc16648f269c3827b34ba"
MODEL = "e82da634643c1b329b1eccf8a14e203dfcdb1abcde25c898bbd11eec32d2ba8e"
ACCURACY = "/predicate/accuracy"


class Stored:
    """The folder of one release's data, and what is to be found in it."""

    def __init__(self, release: str, folder: Path) -> None:
        self.release, self.folder = release, folder
        self.expected = unpack_stored(release, folder)
        self.model = MODEL_OF_0_1 if release == COMMITS["0.1.0"] else MODEL
        self.places = self.expected["places"]

    def ask(self, command: str) -> dict[str, Any]:
        """Return what a command prints with ``--json``; it has to succeed."""
        with chdir(self.folder):
            status, printed, said = run_command(f"{command} --json")
        assert status == 0, said
        value: dict[str, Any] = json.loads(printed)
        return value

    def tell(self, command: str) -> str:
        """Return what a command prints for people; it has to succeed."""
        with chdir(self.folder):
            status, printed, said = run_command(command)
        assert status == 0, said
        return printed


@pytest.fixture(scope="module", params=make_cases(find_releases("stored")))
def stored(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Stored:
    return Stored(request.param, tmp_path_factory.mktemp("stored"))


@pytest.mark.parametrize("log", ["replica", "mirror", "full", "network/institute-de.example/data"])
def test_log_is_intact_and_the_same(stored: Stored, log: str) -> None:
    audited = stored.ask(f"audit --log {log} {TRUST}")
    assert {name: audited[name] for name in stored.expected["audit"]} == stored.expected["audit"]


def test_audit_goes_on_from_a_saved_state(stored: Stored) -> None:
    audited = stored.ask(f"audit --log replica {TRUST} --state audit.state")
    assert {name: audited[name] for name in stored.expected["audit"]} == stored.expected["audit"]
    again = stored.ask(f"audit --log replica {TRUST} --state audit.state")
    assert any("not read again" in notice for notice in again["notices"])


def test_bundles_show_what_they_showed(stored: Stored) -> None:
    public = stored.ask(f"verify public.bundle {TRUST}")
    assert (public["index"], public["author"]) == (stored.places["release"], "lab-1.example")
    assert public["statement"]["predicateType"] == "urn:glasslog:predicate:release:v1"
    sealed = stored.ask(f"verify sealed.bundle {TRUST}")
    assert (sealed["index"], sealed["field"]) == (stored.places["sealed"], None)
    opened = stored.ask(f"verify opened.bundle {TRUST}")
    assert opened["field"] == {"name": ACCURACY, "value": 0.97}
    receipts = stored.ask(f"verify transparent.cose {TRUST} --keys network/receipt-keys")
    assert (receipts["index"], len(receipts["receipts_of"])) == (stored.places["signed"], 4)


def test_vault_opens_what_it_sealed_and_seals_more(stored: Stored) -> None:
    entry = stored.expected["sealed"]
    assert stored.tell("vault list vault") == f"{entry} fields\n"
    assert ACCURACY in stored.tell(f"vault reveal {entry} --vault vault").split()
    more = stored.ask("vault seal secret.json --vault vault -o more.sealed")["id"]
    assert sorted(stored.tell("vault list vault").split()) == sorted([entry, more, "fields", "fields"])


def test_auditor_decrypts_what_was_disclosed(stored: Stored) -> None:
    opened = stored.ask(f"vault decrypt disclosure --key auditor.key {TRUST}")
    assert opened["statement"] == json.loads((stored.folder / "secret.json").read_text())


def test_journal_is_whole_and_its_run_goes_on(stored: Stored) -> None:
    journal = stored.ask("verify training/digits.journal")
    assert (journal["counts"]["steps"], journal["counts"]["gaps"], journal["params"]) == (320, 0, stored.model)
    recorder = Recorder(stored.folder / "training", "digits", strict=True).begin(bytes.fromhex(stored.model))
    recorder.step(b"\x01" * 32, batch=b"\x02" * 32, gradients=b"\x03" * 32, optimizer=b"\x04" * 32)
    assert recorder.close().startswith("321 steps, 0 skipped, 0 gaps, 1 resumed")
    assert recorder.path == stored.folder / "training" / "digits.journal"


def test_released_journal_gives_its_released_attestations(stored: Stored, tmp_path: Path) -> None:
    unpack_stored(stored.release, tmp_path)  # another test continues the run in the shared copy
    training = tmp_path / "training"
    files = sorted((training / "statements").glob("*-training-*.json"))
    released = [from_json(file.read_text()) for file in files]
    run = TrainingRun.read(released[0])
    facts = RunDetails(
        publish=PUBLISHABLE, datasets=run.datasets, dependencies=run.build_definition.resolved_dependencies
    )
    derived = journal_statements(read_journal(training / "digits.journal"), facts)
    assert len(derived) == 9
    assert list(map(encode_statement, derived)) == list(map(encode_statement, released))


def test_indexes_prove_records_and_tensors(stored: Stored) -> None:
    any_form = "--any-form" if "added" in stored.expected else ""  # since 0.2.0 an index knows its records' shapes
    stored.ask(f"dataset prove training/test.index --value none {any_form} -o record.proof")
    checked = stored.ask("verify record.proof --value none --statement training/statements/02-dataset.json")
    assert (checked["verdict"], checked["total"]) == ("not-in", 500)
    found = stored.ask(f"log search {stored.model} --log replica {TRUST}")
    assert stored.places["release"] in [each["index"] for each in found["found"]]


def test_spool_keeps_what_waits(stored: Stored) -> None:
    spool = Spool(stored.folder / "spool")
    assert spool.take_in() == []
    waiting = [spool.read(name) for name in spool.names()]
    assert sorted(item.key for item in waiting if item is not None) == stored.expected["waiting"]


def test_light_client_goes_on(stored: Stored) -> None:
    seen = stored.folder / "seen"
    before = seen.read_bytes()
    log = LightClient.open(seen, policy=stored.folder / "network" / "policy")
    head = log.update(stored.folder / "mirror").checkpoint
    audited = stored.expected["audit"]
    assert (head.size, head.root.hex()) == (audited["size"], audited["root"])
    assert seen.read_bytes() == before
    said = log.verify(stored.folder / "public.bundle", stored.folder / "replica")
    log.require(Claim.CONTENT, said)
    assert said.index == stored.places["release"]


def test_originals_and_reports_are_as_they_were(stored: Stored) -> None:
    assert stored.ask("vault originals verify --store originals") == {"whole": 1, "damaged": [], "foreign": []}
    with chdir(stored.folder):
        status, _, _ = run_command("log report --replay report.zip -o again.json")
        before, again = (json.loads(Path(name).read_text()) for name in ("report.json", "again.json"))
    assert status == 3  # it names the software that made it, which is another
    assert again["verdicts"] == before["verdicts"]


def test_configuration_backs_up_its_replica(stored: Stored) -> None:
    assert stored.ask(f"node backup copy {LAB_NODE}")["size"] == stored.expected["audit"]["size"]


@pytest.mark.extended
def test_commands_work_on_the_stored_files(stored: Stored, tmp_path: Path) -> None:
    folder = tmp_path / "sample"
    unpack_stored(stored.release, folder)  # other tests change the shared copy
    run_on_demo(folder, stored.places["release"])
