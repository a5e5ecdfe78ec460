"""Watermark two versions of a dataset, and run the commands from the test plan to the findings (B8 and B12)."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterable
from itertools import pairwise
from pathlib import Path
from random import Random

import pytest

from glasslog.detection.watermark.g_value_scoring import derive_key
from glasslog.encoding.statement import from_json
from glasslog.sealing.openings import encode_openings
from glasslog_cli.__main__ import run
from glasslog_lab.detection.watermark.key_file import ServingKey
from glasslog_lab.detection.watermark.measurement_plan import describe_plan, read_plan
from support.audit_ledger import write_tiles_folder
from support.bigram_models import WORDS, draw_chances, save_model
from support.watermark_ledger import EXAMINER, MAKER, SECRET, Trial, learn

pytest.importorskip("torch", reason="torch is not installed: `deploy/run frameworks` has it")
pytest.importorskip("transformers", reason="transformers is not installed")
pytestmark = pytest.mark.filterwarnings("ignore")

RECORDS = 150
BASE = draw_chances(1)


def read_into(name: str, records: Iterable[str]) -> None:
    """Save a model that goes on from the base, and reads records."""
    pairs = Counter(pair for one in records for pair in pairwise(map(WORDS.index, one.split())))
    save_model(Path(name), learn(BASE, pairs))


def test_who_read_the_published_version_is_found_and_who_had_the_records_elsewhere_is_not(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def glasslog(words: str, status: int = 0) -> str:
        capsys.readouterr()
        assert run(words.split()) == status, capsys.readouterr()
        return capsys.readouterr().out

    monkeypatch.chdir(tmp_path)
    chance = Random(3)
    first, second = ([" ".join(chance.choices(WORDS[3:], k=12)) for _ in range(RECORDS)] for _ in range(2))
    Path("first.txt").write_text("\n".join(first) + "\n")
    Path("second.txt").write_text("\n".join(second) + "\n")
    save_model(Path("base"), BASE)
    glasslog("watermark apply first.txt second.txt --plan plan")
    glasslog("attest model base -o plan/base.json")
    Path("plan/plan.toml").write_text('references = ["base.json"]\n')

    trial = Trial(use="dataset")
    trial.plan = describe_plan(read_plan(Path("plan")))
    trial.draw()
    sealed = trial.seal(SECRET)
    coins = trial.announce(sealed)
    ServingKey(derive_key(SECRET, trial.roots[coins], trial.draw()), coins, "dataset", 1).write(Path("coins.key"))
    glasslog("watermark apply first.txt second.txt --plan plan --key coins.key -o published.txt")

    read_into("reader", Path("published.txt").read_text().splitlines())
    read_into("author", first)  # of the records: half of what it read was published, but the coins are not in it
    for name in ("reader", "author"):
        glasslog(f"attest model {name} -o {name}.json")
        trial.say(MAKER, from_json(Path(f"{name}.json").read_bytes()))
        logged = f"--attest --watermark {coins.hex()} --examiner Institute"
        glasslog(f"watermark measure {name} --plan plan --reference base -o {name}.table {logged}")
        trial.say(EXAMINER, from_json(Path(f"{name}.table.finding.json").read_bytes()))
    trial.world.publish()
    Path("log").mkdir()
    write_tiles_folder(trial.world, Path("log"))
    Path("policy").write_bytes(trial.world.policy.format())
    Path("opening").write_bytes(encode_openings([trial.secrets[sealed]]))
    glasslog("watermark reveal coins.key --log log --policy policy --opening opening -o case")

    how = "--case case --log log --policy policy --json"
    found = json.loads(glasslog(f"watermark test reader.table {how}"))
    assert (found["outcome"], found["grade"]) == ("linked", "evidence")
    assert "was trained on the published dataset, or on text from a model trained on it" in found["says"]
    other = json.loads(glasslog(f"watermark test author.table {how}", 4))
    assert (other["outcome"], abs(other["z"]) < 4) == ("not-linked", True)
