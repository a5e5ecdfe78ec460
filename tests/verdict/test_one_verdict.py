"""Only `glasslog.claims` decides what the log has against a model, so no reader has a rule of its own."""

import ast
from pathlib import Path

import pytest

import glasslog
from explorer.mirrors import write_mirror
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_reader.log_view import open_lookup
from support.audit_ledger import LAB
from support.command_line import run_cli
from verdict import readers
from verdict.downloads import get_download
from verdict.log_writer import LogWriter
from verdict.record import MODEL, Model, Pin, Reference, Release, Withdrawal

pytestmark = pytest.mark.main

ROOT = Path(__file__).parents[2]
OBJECTIONS = ("glasslog.claims.verdict.objections", "glasslog.claims.objections")  # the old path still imports
ABOUT_THE_SEARCH = {"incomplete_search"}
ABOUT_ANOTHER_VERDICT = {"outside_reference"}  # it passes on what the same function said about a reference


def write_log(writer, folder):
    folder.mkdir()
    writer.world.publish()
    write_mirror(writer.world, folder / "site")
    (folder / "policy").write_bytes(writer.world.policy.format())
    return folder / "site", folder / "policy"


@pytest.mark.parametrize(
    ("pinned", "published"),
    [("tensors-0-plain", "tensors-0-plain"), ("gguf-0-repacked", "gguf-0-described")],
    ids=["the same files", "one variant in another file"],
)
def test_all_readers_refuse_a_release_of_weights_whose_pin_was_withdrawn_for_safety(pinned, published, tmp_path):
    writer, download = LogWriter(), get_download(published)
    pin = writer.attest(LAB, Pin("hf://org/model", "ab" * 20, get_download(pinned).listed))
    withdrawal = writer.attest(LAB, Withdrawal(Reference(MODEL, id=pin.id), "safety"))
    with open_lookup(*write_log(writer, tmp_path / "before")) as lookup:
        assert readers.is_refused_by_publish(OwnEntries(LAB, lookup, None), download)

    # The `publish` of 0.4.0 logs the release all the same.
    model = writer.attest(LAB, Model("model", download.listed))
    release = writer.attest(LAB, Release(model.id, "1", download.listed))
    site, policy = write_log(writer, tmp_path / "after")
    root, expected = download.listed.root, {("withdrawn", (withdrawal.index,))}

    verdict = readers.run_verify(download.write(tmp_path), LAB, site, policy)
    assert (verdict.status, verdict.objections) == (1, expected)
    for command in ("lineage", "assess"):
        outcome = run_cli("model", command, root.hex(), "--log", site, "--policy", policy, "--publisher", LAB, "--json")
        assert readers.read_statuses(outcome.json["release_status"])[release.index] == expected
    assessed = glasslog.assess(root.hex(), log=site, policy=policy, publisher=LAB)
    assert readers.read_statuses(assessed.release_status)[release.index] == expected
    alerts = readers.run_monitor(site, policy, tmp_path / "state", [(LAB, root)])
    assert readers.read_alerts(alerts, root) == expected


def list_objection_makers():
    """Return the names that create an objection: the class, and the functions of its module that return one."""
    module = ast.parse((ROOT / "protocol/glasslog/claims/verdict/objections.py").read_text())
    functions = [node for node in module.body if isinstance(node, ast.FunctionDef) and node.returns is not None]
    return {"Objection", *(node.name for node in functions if "Objection" in ast.unparse(node.returns))}


def list_called(source):
    """Return the names in the module of objections that some source code calls, however it imports them."""
    nodes, imported = list(ast.walk(ast.parse(source))), {}
    for node in nodes:
        if isinstance(node, ast.Import | ast.ImportFrom):
            prefix = f"{node.module}." if isinstance(node, ast.ImportFrom) else ""
            imported |= {alias.asname or alias.name: prefix + alias.name for alias in node.names}
    called = set()
    for call in (node for node in nodes if isinstance(node, ast.Call)):
        first, dot, rest = ast.unparse(call.func).partition(".")
        module, _, name = (imported.get(first, first) + dot + rest).rpartition(".")
        if module in OBJECTIONS or name == "Objection":
            called.add(name)
    return called


def test_outside_claims_only_objections_about_the_search_or_a_reference_are_created():
    makers, created = list_objection_makers(), {}
    for path in (*ROOT.glob("node/**/*.py"), *ROOT.glob("protocol/**/*.py")):
        source = path.read_text()
        if not path.is_relative_to(ROOT / "protocol/glasslog/claims") and "bjection" in source:
            created |= dict.fromkeys(list_called(source) & makers, path)
    assert created.keys() == ABOUT_THE_SEARCH | ABOUT_ANOTHER_VERDICT, created


@pytest.mark.parametrize(
    "planted",
    [
        "from glasslog.claims.verdict import objections\nobjections.withdrawn()",
        "from glasslog.claims import objections\nobjections.withdrawn()",
        "from glasslog.claims.objections import withdrawn as refuse\nrefuse()",
        "from glasslog.claims.objections import Objection\nObjection()",
        "import glasslog.claims.objections\nglasslog.claims.objections.withdrawn()",
    ],
)
def test_a_planted_objection_is_found(planted):
    assert list_called(planted) & list_objection_makers() - ABOUT_THE_SEARCH
