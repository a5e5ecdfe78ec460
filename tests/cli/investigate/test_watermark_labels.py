"""A whole case by its commands: a plan, a measured suspect in the log, an opened secret, and what the test says."""

from __future__ import annotations

import json
import random
from hashlib import sha256
from pathlib import Path

import pytest

from glasslog.bundle.builder import make_dated_bundle
from glasslog.bundle.disclosure import open_bundle
from glasslog.detection.watermark.g_value_scoring import derive_g_value, derive_key
from glasslog.encoding.statement import from_json
from glasslog.predicates.examiner_results import GradedFinding
from glasslog.sealing.openings import encode_openings
from glasslog_cli.__main__ import run
from glasslog_lab.detection.watermark.key_file import ServingKey
from glasslog_lab.detection.watermark.measurement_plan import describe_plan, read_plan
from support.audit_ledger import seed, write_tiles_folder
from support.watermark_ledger import EXAMINER, Trial
from support.witnessed_log import cosign, require_witnesses

INPUTS = 300
SECRET = seed("a secret")


@pytest.mark.parametrize("is_sealed", [False, True])
def test_labels_from_plan_to_finding(tmp_path: Path, capsys: pytest.CaptureFixture[str], *, is_sealed: bool) -> None:
    plan, listed = tmp_path / "plan", b"salt\nlab-2, its next model\nlab-3, likewise\nlab-4, too\n"
    plan.mkdir()
    inputs = [{"input": f"image {number}", "candidates": ["3", "8"]} for number in range(INPUTS)]
    (plan / "inputs.jsonl").write_text("".join(json.dumps(one) + "\n" for one in inputs))
    (plan / "plan.toml").write_text(f'suspects = {{ list = "{sha256(listed).hexdigest()}", count = 2 }}\n')
    (tmp_path / "list").write_bytes(listed)

    trial = Trial(use="labels")
    trial.plan = describe_plan(read_plan(plan))
    trial.draw()
    sealed = trial.seal(SECRET)
    coins = trial.announce(sealed)
    key = derive_key(SECRET, trial.roots[coins], trial.draw())
    ServingKey(key, coins, "labels", 1).write(tmp_path / "coins.key")

    chance = random.Random(1)
    odds = [chance.gauss(0, 1) + (1 if derive_g_value(key, number) else -1) for number in range(INPUTS)]
    (tmp_path / "said.jsonl").write_text("".join(json.dumps({"log_odds": one}) + "\n" for one in odds))
    table = tmp_path / "table"
    logged = ["--attest", "--watermark", coins.hex(), "--examiner", "An Institute"]
    assert (
        run(["watermark", "measure", str(tmp_path / "said.jsonl"), "--plan", str(plan), "-o", str(table), *logged]) == 0
    )
    pending = from_json((tmp_path / "table.finding.json").read_bytes())

    opening, index = None, 0
    if is_sealed:
        _, opening, index = trial.seal_statement(pending, EXAMINER)
    else:
        trial.say(EXAMINER, pending)
    trial.world.publish()
    (tmp_path / "log").mkdir()
    write_tiles_folder(trial.world, tmp_path / "log")
    (tmp_path / "policy").write_bytes(trial.world.policy.format())
    (tmp_path / "opening").write_bytes(encode_openings([trial.secrets[sealed]]))
    copy = ["--log", str(tmp_path / "log"), "--policy", str(tmp_path / "policy")]
    opened = ["--opening", str(tmp_path / "opening"), "-o", str(tmp_path / "case")]
    asked = ["watermark", "reveal", str(tmp_path / "coins.key"), *copy, *opened]
    beside = ["--suspect-since", "2027-02-01", "--suspects", str(tmp_path / "list")]
    if opening is not None:
        assert run(asked) == 2
        asked.append("--unlogged")
        bundle = open_bundle(make_dated_bundle(trial.world.reader(), index), opening)
        (tmp_path / "pending").write_bytes(bundle)
        beside += ["--pending", str(tmp_path / "pending")]
    assert run(asked) == 0

    capsys.readouterr()
    finding = tmp_path / "finding.json"
    assert (
        run(["watermark", "test", str(table), "--case", str(tmp_path / "case"), *copy, *beside, "-o", str(finding)])
        == 0
    )
    said = GradedFinding.read(from_json(finding.read_bytes()))
    assert (said.grade, said.examiner.name) == ("evidence", "An Institute")
    assert [one.count for one in said.tries] == ["1", "1", "3"]  # it has more lines than the plan says
    assert "correlates with the watermark in lab-1.example's labels" in capsys.readouterr().out

    # With a trust policy that requires witnesses, the case counts only once the log shows their cosignatures.
    (tmp_path / "policy").write_bytes(require_witnesses(trial.world.policy).format())
    tested = ["watermark", "test", str(table), "--case", str(tmp_path / "case"), *beside, *copy]
    assert run(tested) == 2
    (tmp_path / "log/witnessed").mkdir()
    (tmp_path / "log/witnessed/checkpoint").write_bytes(cosign(trial.world.note).format())
    (tmp_path / "case").unlink()
    assert run(asked) == run(tested) == 0
    assert run([*tested[: -len(copy)], *copy[2:]]) == 2
