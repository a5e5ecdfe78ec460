"""``glasslog verify`` takes record proofs and journals."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path

import pytest

from glasslog.custody import Level
from glasslog_lab.recorder import Recorder
from glasslog_lab.recorder.journal import MAGIC
from support.command_line import run_command

Run = Callable[[str], tuple[int, str]]


@pytest.fixture
def glasslog(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Run:
    monkeypatch.chdir(tmp_path)

    def call(line: str) -> tuple[int, str]:
        status, out, err = run_command(line)
        return status, out + err

    return call


@pytest.fixture
def dataset(glasslog: Run) -> None:
    Path("rows.jsonl").write_text('{"text": "first"}\n{"text": "second"}\n')
    Path("row.json").write_text('{"text": "first"}')
    assert glasslog("attest dataset rows.jsonl --plain --source synthetic --index index -o dataset.json")[0] == 0


@pytest.fixture
def journal(glasslog: Run) -> Path:
    with Recorder(Path("records"), level=Level(0), strict=True).begin({}):
        return Path("records/run.journal")


@pytest.mark.parametrize(
    "record",
    [
        "row.json --as json",
        "row.json --as json --normal",
        """--as json --value '{"text": "first"}'""",
        """--as json --value '{"text": "third"}'""",
        f"--digest {'00' * 32}",
    ],
)
@pytest.mark.usefixtures("dataset")
def test_record_proof_is_verified_by_the_printed_command_and_by_its_attestation(glasslog: Run, record: str) -> None:
    status, printed = glasslog(f"dataset prove index {record}")
    assert status == 0, printed
    assert glasslog(printed.partition("Next: glasslog ")[2])[0] == 0
    arguments = f"record.proof {record} --statement dataset.json --json"
    status, printed = glasslog(f"verify {arguments}")
    assert (status, json.loads(printed)["verified"]) == (0, True)


@pytest.mark.usefixtures("dataset")
def test_only_a_failed_record_proof_has_status_1(glasslog: Run) -> None:
    glasslog("dataset prove index row.json --as json")
    assert glasslog("verify record.proof --as json --value 1 --statement dataset.json")[0] == 1
    assert glasslog("verify record.proof row.json --as json --statement row.json")[0] == 2


def test_journal_is_verified_by_its_file_or_folder(glasslog: Run, journal: Path) -> None:
    for path in (journal, journal.parent):
        status, printed = glasslog(f"verify {path} --json")
        assert (status, json.loads(printed)["verified"]) == (0, True)
    damaged = bytearray(journal.read_bytes())
    damaged[len(MAGIC) + 12] ^= 1
    journal.write_bytes(damaged)
    assert glasslog(f"verify {journal}")[0] == 1


def test_journal_does_not_make_a_model_folder_pass(glasslog: Run, journal: Path) -> None:
    assert glasslog("verify records --publisher lab-1.example")[0] == 2
    (journal.parent / "model.safetensors").write_bytes(b"weights")
    assert glasslog("verify records")[0] == 2


@pytest.mark.parametrize("arguments", ["--value x", "--normal", "other-file", "--root 00", "--content weights"])
def test_option_that_would_be_ignored_is_rejected(glasslog: Run, journal: Path, arguments: str) -> None:
    for target in (journal, "records --publisher lab-1.example"):
        status, printed = glasslog(f"verify {target} {arguments}")
        assert (status, "does not apply" in printed) == (2, True), printed
