"""Programs can still import the module paths of 0.6.0, and our own code uses the current ones."""

import ast
import json
import os
import pickle
import subprocess
import sys
from importlib import import_module
from unittest.mock import patch

import pytest
from citations import list_statements

from glasslog._moved_modules import CURRENT_PATHS
from support.paths import ROOT
from support.released_sources import unpack_sources
from support.waiting import PATIENCE

# Internal names that were deleted or moved since 0.6.0. No release has promised them.
REMOVED = {
    "glasslog.block_body": {"verify_body"},
    "glasslog.claims.attestation_index": {"extend_view"},
    "glasslog.claims.examiner_checks": {"list_linking_findings"},
    "glasslog.claims.headline_points": {"name_bases"},
    "glasslog.claims.objections": {"finding", "replay_diverged"},
    "glasslog.claims.replay_coverage": {"count_reproduced"},
    "glasslog.claims.result_weighing": {"WeighedFinding"},
    "glasslog.claims.rules.training": {"find_break"},
    "glasslog.claims.run_segments": {"RunCoverage", "find_coverage", "is_closed", "lacks_segments", "list_outputs"},
    "glasslog.claims.declared_bases": {"is_declared_relation", "list_bases", "list_common_bases"},
    "glasslog.consensus.block_download": {
        "FORGIVEN_MS",
        "INITIAL_RATE",
        "IN_FLIGHT_MS",
        "PATIENCE_MS_MAX",
        "PEERS_MAX",
        "RATE_MIN",
        "REQUESTS_MAX",
        "SLACK",
    },
    "glasslog.consensus.block_fetcher": {"HINTS_PER_AUTHOR_MAX", "RequestQueue", "SentBlocks"},
    "glasslog.consensus.cosigning": {"Cosigners", "cosigner_of"},
    "glasslog.consensus.proposal_builder": {"Penalties"},
    "glasslog.consensus.replica": {"HAVES_KEPT"},
    "glasslog.gate.credential_patterns": {"LIKELY"},
    "glasslog.policy": {"keep_log_line"},
    "glasslog.predicates.registry": {"list_misspelt"},
    "glasslog.predicates.schema": {"list_unknown"},
}
# Prints each module's public names. It leaves out what a module merely imports, unless `__all__` exports it.
LIST_NAMES = """
import ast, importlib, json, pathlib
names = {}
for path in sorted(pathlib.Path.cwd().glob("*/glasslog*/**/*.py")):
    parts = path.relative_to(pathlib.Path.cwd()).with_suffix("").parts[1:]
    name = ".".join(parts).removesuffix(".__init__")
    if parts[0] not in ("glasslog", "glasslog_host") or "._" in name:
        continue
    module = importlib.import_module(name)
    assert path.samefile(module.__file__), "this is not the release's module"
    nodes = ast.walk(ast.parse(path.read_text()))
    imported = {node.asname or node.name.partition(".")[0] for node in nodes if isinstance(node, ast.alias)}
    own = [each for each, value in vars(module).items() if each not in imported and not isinstance(value, type(ast))]
    names[name] = [each for each in own if not each.startswith("_")] + list(getattr(module, "__all__", []))
print(json.dumps(names))
"""
IMPORT_IN_THREADS = """
import concurrent.futures, threading, glasslog
barrier = threading.Barrier(8)
def load(_):
    barrier.wait()
    from glasslog.policy import Policy
    return Policy
with concurrent.futures.ThreadPoolExecutor(8) as pool:
    print(len(set(pool.map(load, range(8)))))
"""


def run_python(program, **options):
    command = [sys.executable, "-W", "error", "-c", program]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=False, **options)
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_every_module_of_0_6_0_imports_with_the_same_names(tmp_path):
    release = unpack_sources("b969210c", tmp_path)
    environment = os.environ | {"PYTHONPATH": f"{release}/protocol{os.pathsep}{release}/node"}
    released = json.loads(run_python(LIST_NAMES, cwd=release, env=environment))
    assert released.keys() > CURRENT_PATHS.keys()
    assert "hash_leaf" in released["glasslog.merkle"]
    del released["glasslog.claims.repeated_attestations"]  # internal, and replaced by the allowance
    del released["glasslog.gate.template_cache"]  # internal, and replaced by the cache of structures
    del released["glasslog.validation_cache"]  # internal, and deleted
    modules = {path: import_module(path) for path in released}
    removed = {path: {name for name in names if not hasattr(modules[path], name)} for path, names in released.items()}
    assert {path: names for path, names in removed.items() if names} == REMOVED


@pytest.mark.parametrize(
    ("statement", "expression", "defined_in"),
    [
        ("import glasslog.merkle", "glasslog.merkle.hash_leaf", "glasslog.crypto.merkle"),
        ("import glasslog.tiles", "glasslog.merkle.hash_leaf", "glasslog.crypto.merkle"),
        ("from glasslog import codec", "codec.encode", "glasslog.encoding.codec"),
        ("from glasslog.ledger import *", "extend", "glasslog.ledger.ledger"),
        ("from glasslog.claims.lineage import trace", "trace", "glasslog.claims.lineage.lineage"),
        ("from glasslog.claims.rule_engine import Case", "Case", "glasslog.claims.rules.rule_engine"),
        ("import glasslog_host.key_files", "glasslog_host.file_io.write_atomically", "glasslog_host.files.file_io"),
        ("from glasslog_host import file_io", "file_io.write_atomically", "glasslog_host.files.file_io"),
    ],
)
def test_an_old_path_works_as_the_first_import_of_a_program(statement, expression, defined_in):
    assert run_python(f"{statement}\nprint({expression}.__module__)").strip() == defined_in


def test_both_paths_give_one_module():
    current = import_module("glasslog.trust.policy")
    assert import_module("glasslog.policy") is current
    assert current.__spec__.name == "glasslog.trust.policy"
    assert pickle.loads(b"cglasslog.policy\nPolicy\n.") is current.Policy


def test_threads_can_import_an_old_path_at_the_same_time():
    assert run_python(IMPORT_IN_THREADS).strip() == "1"


def test_a_patch_reaches_a_module_whose_path_is_now_a_package():
    current = import_module("glasslog.ledger.ledger")
    original = current.extend
    with patch("glasslog.ledger.extend") as replacement:
        assert current.extend is replacement
    assert current.extend is original


def list_old_imports(source):
    """Yield the imports that work only through the table, and that the import contracts therefore cannot see."""
    for node in list_statements(ast.parse(source)):
        if not isinstance(node, ast.Import | ast.ImportFrom):
            continue
        prefix = f"{node.module}." if isinstance(node, ast.ImportFrom) else ""
        for name in (prefix + alias.name for alias in node.names):
            has_old_path = name in CURRENT_PATHS or prefix.removesuffix(".") in CURRENT_PATHS
            is_current_module = (ROOT / "protocol" / f"{name.replace('.', '/')}.py").exists()
            if has_old_path and not is_current_module:
                yield name


def test_our_own_code_imports_no_old_path():
    planted = "import glasslog.merkle\nfrom glasslog import codec\nfrom glasslog.ledger import Tip, block"
    assert set(list_old_imports(planted)) == {"glasslog.merkle", "glasslog.codec", "glasslog.ledger.Tip"}
    paths = [path for folder in ("protocol", "node", "deploy") for path in (ROOT / folder).rglob("*.py")]
    assert [(path, name) for path in paths for name in list_old_imports(path.read_text())] == []
