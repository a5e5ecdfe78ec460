"""The published cases are what the generator makes, and they cover every step of the specification."""

import gzip
import json
import re
import sys
import tomllib
import zlib
from importlib.util import find_spec
from pathlib import Path

import cbor2
import pytest

from conformance_tools.generate import make_suite, write_suite
from conformance_tools.releases import FILES, write_manifest
from conformance_tools.running import ALL_FEATURES, PUBLISHED, SUITE, TOOLS, run_suite
from support.paths import ROOT

PAGE = (ROOT / "specs/protocol/verification.md").read_text()
MUTANTS = tomllib.loads((TOOLS / "mutants.toml").read_text())["mutant"]


def read_file(name):
    return gzip.decompress((SUITE / "files" / f"{name}.gz").read_bytes())


def test_generator_gives_the_published_bytes():
    items, files = make_suite()
    assert items == PUBLISHED, "run `PYTHONPATH=tests .venv/bin/python -m conformance_tools.generate`"
    assert files == {path.stem: read_file(path.stem) for path in SUITE.glob("files/*")}
    assert len({item["name"] for item in items}) == len(items)
    assert sum(path.stat().st_size for path in SUITE.rglob("*")) < 8_000_000  # half is ML-DSA signatures


def test_generator_does_not_change_a_published_case(tmp_path):
    (tmp_path / "cases.json").write_text(json.dumps([PUBLISHED[0] | {"time": 1}]))
    with pytest.raises(SystemExit, match=PUBLISHED[0]["name"]):
        write_suite(tmp_path)
    assert [path.name for path in tmp_path.iterdir()] == ["cases.json"]


def test_every_step_has_cases_and_a_mutant():
    steps = {
        f"{rule}.{number}"
        for rule, text in re.findall(r"^\*\*(VF\d)\.\*\*(.*?)^## ", PAGE, re.MULTILINE | re.DOTALL)
        for number in re.findall(r"^(\d+)\. .*MUST", text, re.MULTILINE)
    }
    assert steps == {case["rule"] for case in PUBLISHED} == {mutant["rule"] for mutant in MUTANTS}
    sources = {mutant["module"]: Path(find_spec(mutant["module"]).origin).read_text() for mutant in MUTANTS}
    assert [mutant for mutant in MUTANTS if sources[mutant["module"]].count(mutant["check"]) != 1] == []


def test_worked_example_has_the_bytes_of_its_case():
    from conformance_tools.cases.example import list_code_blocks

    assert re.findall(r"```text\n(.*?)```", PAGE, re.DOTALL) == list_code_blocks()


def test_verified_proofs_match_the_grammar():
    cddl = pytest.importorskip("cddl_verifier", reason="the CDDL tool `cddl-verifier` is not installed")
    grammar = cddl.Validator((ROOT / "specs/protocol/proofs.cddl").read_text())
    files = {case["name"]: case["files"] for case in PUBLISHED}
    proof = read_file(files["released/0.5.0/model/proof-with-a-transition"]["input/glasslog.proof"])
    supplement = cbor2.loads(proof)[-1][-1]
    packed = read_file(files["model/packed-bundles"]["input/glasslog.proof"])
    assert grammar.validate(packed, root_type="proof-file").valid
    samples = {
        "bundle": read_file(files["bundle/opened-field"]["input"]),
        "proof-file": proof,
        "packed": zlib.decompress(cbor2.loads(packed)[3]),
        "supplement": supplement,
        "transition": cbor2.loads(supplement)[1][0],
        "manifest-line": cbor2.dumps(json.loads(write_manifest(FILES).splitlines()[0])),
    }
    for rule in samples:
        assert [kind for kind, data in samples.items() if grammar.validate(data, root_type=rule).valid] == [rule]


@pytest.mark.extended
@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant["rule"])
def test_suite_fails_without_a_check(mutant):
    change = mutant["module"], mutant["check"], mutant.get("instead", "False")
    verifier = sys.executable, TOOLS / "mutated_adapter.py", *change
    done = run_suite(*ALL_FEATURES, "--only", mutant["rule"], "--", *verifier)
    assert done.returncode == 1
    # A crash would not show that the case depends on the check. Step 6 of VF1 also stops what step 5 does.
    assert ("got undetermined" if mutant["rule"] == "VF1.5" else "got verified") in done.stdout, done.stdout
