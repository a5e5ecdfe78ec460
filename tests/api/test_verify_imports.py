"""The code that a verdict rests on: the modules that `glasslog.verify` may import, which verify_imports.toml lists."""

import ast
import json
import subprocess
import sys
import tomllib
from importlib.util import find_spec
from pathlib import Path

import pytest

import glasslog
from glasslog.bundle.builder import make_dated_bundle
from glasslog.bundle.model_proof import ModelProof, merge_bundles
from glasslog.encoding.statement import from_json
from glasslog.predicates.base import statement_id
from support.approved_models import ApprovedModels
from support.audit_ledger import LAB
from support.published_models import save_model
from support.waiting import PATIENCE

ALLOWED = tomllib.loads(Path(__file__).with_name("verify_imports.toml").read_text())
PROGRAM = """
import json, sys
before = set(sys.modules)
import glasslog
glasslog.verify("model", publisher=sys.argv[1], policy="policy", log=sys.argv[2] or None, offline=not sys.argv[2])
print(json.dumps([name for name in sys.modules if name not in before]))
"""
COMMAND = """
import json, sys
from glasslog_cli.__main__ import run
log = ["--log", sys.argv[2]] if sys.argv[2] else ["--offline"]
status = run(["verify", "model", "--publisher", sys.argv[1], "--policy", "policy", *log])
print(json.dumps(list(sys.modules)))
sys.exit(status)
"""


@pytest.fixture
def published(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    log, model = ApprovedModels(), save_model(Path("model"), "model")
    planned = glasslog.publish(model, name="model@1", license="MIT", run=False, fingerprint=False, dry_run=True)
    statements = [from_json(json.dumps(attestation.statement)) for attestation in planned.attestations]
    indices = log.add(LAB, *statements)
    log.write(Path())
    log.set_process_clock(monkeypatch)
    bundles = merge_bundles(make_dated_bundle(log.world.reader(), index) for index in indices)
    (model / "glasslog.proof").write_bytes(ModelProof(statement_id(statements[-1]), bundles).encode())


def test_total_of_the_offline_modules_is_within_its_limit():
    """The list of names alone would let the trusted base grow without bound, as long as no module is added."""
    trees = [ast.parse(Path(find_spec(name).origin).read_bytes()) for name in ALLOWED["offline"]]
    syntax_nodes = sum(1 for tree in trees for _ in ast.walk(tree))
    assert syntax_nodes <= ALLOWED["offline_syntax_nodes_max"]


@pytest.mark.usefixtures("published")
@pytest.mark.parametrize("log", ["", "site"])
def test_verifying_a_safetensors_model_imports_only_the_listed_modules(log):
    command = [sys.executable, "-c", PROGRAM, LAB, log]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=True)
    imported = set(json.loads(done.stdout))
    ours = {name for name in imported if name.startswith("glasslog")}
    packages = {name.partition(".")[0] for name in imported - ours} - sys.stdlib_module_names
    assert ours == {*ALLOWED["offline"], *(ALLOWED["with_log"] if log else ())}
    assert {name for name in packages if not name.startswith("_")} <= set(ALLOWED["packages"])


@pytest.mark.usefixtures("published")
@pytest.mark.parametrize("log", ["", "site"], ids=["offline", "with a log"])
@pytest.mark.parametrize("program", [PROGRAM, COMMAND], ids=["function", "command"])
def test_verifying_a_model_imports_nothing_from_the_lab(program, log):
    """The import contract cannot see imports by name, such as those of the table of commands."""
    command = [sys.executable, "-c", program, LAB, log]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=False)
    assert done.returncode == 0, done.stderr
    imported = json.loads(done.stdout.splitlines()[-1])
    assert "glasslog_artifacts.weights.model_digests" in imported
    assert [name for name in imported if name.startswith("glasslog_lab")] == []
