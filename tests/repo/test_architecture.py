"""The layers hold: protocol/ is pure, low layers never import high ones, node and lab never meet.

The contracts themselves are in deploy/tools/import-contracts.toml. A contract that names a module
which does not exist fails too.
"""

from __future__ import annotations

import ast
import pkgutil
import re
import subprocess
import sys
from pathlib import Path

import networkx as nx
import pytest

from glasslog import consensus
from glasslog_node.network import libp2p_imports
from support.paths import ROOT

PROTOCOL = ROOT / "protocol" / "glasslog"
LINTER = [
    Path(sys.executable).with_name("lint-imports"),
    "--no-cache",
    ROOT / "deploy/tools/import-contracts.toml",
]

# Everything the pure part may use. Nothing here reads a clock, draws a random number, or touches a file or socket.
PURE = {
    "__future__", "abc", "array", "base64", "binascii", "bisect", "collections", "contextlib", "dataclasses",
    "decimal", "enum", "fractions", "functools", "hashlib", "heapq", "hmac", "itertools", "json", "math",
    "operator", "re", "string", "struct", "textwrap", "tomllib", "types", "typing", "unicodedata", "zlib",
    "_hashlib",  # names the type of what hashlib makes
    "cbor2", "cryptography", "nacl", "phonenumbers",
    "glasslog",
}  # fmt: skip
# The tables of codes and of sentences are files beside their modules, and read as these are.
OWN_FILES = {
    f"protocol/glasslog/{name}/__init__.py": ["import importlib.resources"] for name in ("codes", "text/sentences")
}
OWN_FILES["protocol/glasslog/predicates/registry.py"] = ["import importlib"]  # its own modules, when they are needed
OWN_FILES["protocol/glasslog/lazy_exports.py"] = ["import importlib"]
# The Python API: a lazy table of names from the layers above. One of them is also the name of a subpackage.
OWN_FILES["protocol/glasslog/audit/__init__.py"] = ["import sys"]
API_TABLE = "protocol/glasslog/__init__.py"
IMPURE_NAMES = {"open", "print", "input", "exec", "eval", "__import__", "breakpoint"}


def find_impurities(source: str) -> list[str]:
    """Imports from outside ``PURE``, imports in disguise, and built-ins that reach the world."""
    found = list[str]()
    for node in ast.walk(ast.parse(source)):
        names = list[str]()
        if isinstance(node, ast.Import):
            names = [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            names = [node.module or "."] if not node.level else ["."]
        elif isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id in IMPURE_NAMES:
            found.append(f"{node.func.id}()")
        found += [f"import {name}" for name in names if name.split(".")[0] not in PURE]
    return found


def test_layers_hold() -> None:
    done = subprocess.run(LINTER, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def read_sources() -> dict[str, str]:
    """Return the text of each source module, by its dotted name."""
    paths = [*PROTOCOL.rglob("*.py"), *ROOT.glob("node/glasslog_*/**/*.py")]
    names = {path: ".".join(path.relative_to(ROOT).with_suffix("").parts[1:]) for path in paths}
    return {
        name.removesuffix(".__init__"): path.read_text() for path, name in names.items() if "node_modules" not in name
    }


def find_circles(sources: dict[str, str]) -> list[set[str]]:
    """Return the groups of modules that import each other, also inside functions or only for type checking."""
    edges = list[tuple[str, str]]()
    for module, source in sources.items():
        for node in ast.walk(ast.parse(source)):
            if isinstance(node, ast.Import):
                edges += [(module, alias.name) for alias in node.names]
            elif isinstance(node, ast.ImportFrom):
                names = [f"{node.module}.{alias.name}" for alias in node.names]
                edges += [(module, name if name in sources else str(node.module)) for name in names]
    return [group for group in nx.strongly_connected_components(nx.DiGraph(edges)) if len(group) > 1]


def test_no_modules_import_each_other() -> None:
    sources = read_sources()
    del sources["glasslog"]  # the lazy table of the Python API
    assert find_circles(sources) == []
    assert find_circles({"a": "import p.b", "p.b": "def f():\n    from a import x"}) == [{"a", "p.b"}]


def test_protocol_imports_nothing_impure() -> None:
    found = {
        str(path.relative_to(ROOT)): impurities
        for path in sorted(PROTOCOL.rglob("*.py"))
        if (impurities := find_impurities(path.read_text()))
    }
    table = {name.removeprefix("import ").partition(".")[0] for name in found.pop(API_TABLE)}
    assert table == {"glasslog_api", "glasslog_artifacts", "glasslog_host"}
    assert found == OWN_FILES


@pytest.mark.parametrize(
    "planted",
    [
        "import time",
        "from os import path",
        "def f():\n    import random",
        "from . import codec",
        "import glasslog_node",
        "x = __import__('socket')",
        "open('/etc/passwd')",
    ],
)
def test_impurity_is_found(planted: str) -> None:
    assert find_impurities(planted)


@pytest.mark.extended
@pytest.mark.parametrize(
    ("importer", "imported"),
    [
        pytest.param("glasslog.encoding.codec", "glasslog.ledger", id="glasslog.codec-glasslog.ledger"),
        pytest.param("glasslog.crypto.merkle", "time", id="glasslog.merkle-time"),
        ("glasslog.ledger.entry", "glasslog.ledger.block"),
        ("glasslog.claims.index", "glasslog.claims.verdict"),
        ("glasslog_host.files", "glasslog_host.http"),
        ("glasslog_lab.recorder._recording", "glasslog_lab.recorder._pytorch"),
        ("glasslog.errors", "glasslog_lab"),
        ("glasslog_host", "glasslog_node"),
        ("glasslog_lab", "glasslog_node"),
        ("glasslog_artifacts", "glasslog_lab"),
        ("glasslog_artifacts.hub", "glasslog_artifacts.files"),
        ("glasslog_reader", "glasslog_lab"),
        ("glasslog_reader", "glasslog_api"),
        ("glasslog_store", "glasslog_lab"),
        ("glasslog_store", "glasslog_node.api"),
        ("glasslog_reader", "glasslog_node"),
    ],
)
def test_planted_import_breaks_a_contract(tmp_path: Path, importer: str, imported: str) -> None:
    """The same contracts over a skeleton of the tree with one forbidden import in it."""
    for top in ("protocol", "node"):
        for path in (ROOT / top).rglob("*.py"):
            copy = tmp_path / path.relative_to(ROOT)
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.touch()
    top = "protocol" if importer.partition(".")[0] == "glasslog" else "node"
    place = tmp_path / top / importer.replace(".", "/")
    (place / "__init__.py" if place.is_dir() else place.with_suffix(".py")).write_text(f"import {imported}\n")
    done = subprocess.run(
        LINTER,
        cwd=tmp_path,
        env={"PYTHONPATH": f"{tmp_path}/protocol:{tmp_path}/node"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 1
    assert f"{importer} -> {imported} (l.1)" in done.stdout


def list_importers(name: str) -> set[str]:
    return {
        path.relative_to(ROOT / "node").as_posix()
        for path in (ROOT / "node").glob("glasslog_*/**/*.py")
        if name in path.read_text()
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.ImportFrom) and (node.module or "").startswith("glasslog_reader")
        if name in {alias.name for alias in node.names}
    }


def test_only_the_view_opens_a_log_for_its_entries_and_applies_its_witnesses() -> None:
    view = {"glasslog_reader/log_view.py", "glasslog_reader/searching/newest_checkpoint.py"}
    assert list_importers("limit_to_witnessed") == view
    assert list_importers("open_source") == view | {
        "glasslog_reader/auditing/parallel.py",  # the workers of the view's audit
        "glasslog_trials/bench/audit.py",  # a baseline that only hashes leaves
        # These copy or compare files.
        "glasslog_cli/context.py",
        "glasslog_cli/log/mirror.py",
        "glasslog_cli/node/log_copies.py",
        "glasslog_reader/mirror/explorer_site/check.py",
        "glasslog_api/verify/search/log_copies.py",  # only their sizes, which the verdict then holds them to
        # These read checkpoints and proofs, which they verify.
        "glasslog_api/policy_update.py",
        "glasslog_cli/log/witness.py",
        "glasslog_reader/witnessing/published_log.py",
        "glasslog_reader/light/client.py",
    }


def test_the_tour_of_consensus_names_only_code_that_exists() -> None:
    names = re.findall(r"``([\w.]+)``", consensus.__doc__)
    assert "vote_tally.Tally.add_vote" in names
    libp2p_imports.install()  # the gossip module cannot be imported before this
    for name in names:
        assert pkgutil.resolve_name(name if name.startswith("glasslog") else f"glasslog.consensus.{name}")
