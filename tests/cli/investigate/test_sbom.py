"""`model lineage --format cyclonedx|spdx` and `attest export` write the lineage that the verdict uses (M15 to M17)."""

import json
import time
from typing import NamedTuple

import pytest

import glasslog
from glasslog.encoding.statement import to_json
from glasslog.predicates.field_types import RECORDS, TENSORS, Resource
from glasslog.predicates.model import CardClaims, pin_base
from glasslog_lab.formats.cyclonedx import import_bom
from glasslog_lab.formats.spdx import import_document
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import root
from support.command_line import run_cli
from support.model_families import Families
from support.monitored_log import THIRD_LAB, model
from support.sbom_validators import VALIDATORS

FORMATS = pytest.mark.parametrize("form", ["cyclonedx", "spdx"])
HOSTILE = '=1+1 "x" </script> ../\u202e\N{PILE OF POO} %zz #a#b'


class Item(NamedTuple):
    licence: str | None
    properties: dict[str, str]
    inputs: set[str]

    @property
    def state(self):
        return self.properties["state"]


def read(document):
    """Return the models and datasets of either format by name."""
    return read_cyclonedx(document) if "bomFormat" in document else read_spdx(document["@graph"])


def read_cyclonedx(document):
    components = [document["metadata"]["component"], *document["components"]]
    names = {each["bom-ref"]: each["name"] for each in components}
    assert len(names) == len(components)
    inputs = {each["ref"]: {names[ref] for ref in each["dependsOn"]} for each in document["dependencies"]}
    found = {}
    for each in components:
        licence = each["licenses"][0]["expression"] if "licenses" in each else None
        properties = {entry["name"].removeprefix("glasslog:"): entry["value"] for entry in each["properties"]}
        found[each["name"]] = Item(licence, properties, inputs.get(each["bom-ref"], set()))
    return found


def read_spdx(graph):
    elements = {each["spdxId"]: each for each in graph[1:]}
    assert len(elements) == len(graph) - 1
    packages = {key: each for key, each in elements.items() if each["type"].endswith("Package")}
    licences, inputs = {}, {key: set() for key in packages}
    for each in graph:
        kind, source, target = each.get("relationshipType"), each.get("from"), each.get("to", [None])[0]
        if kind == "hasDeclaredLicense":
            licences[source] = elements.get(target, {}).get("simplelicensing_licenseExpression")
        elif kind == "generates":
            inputs[target].add(packages[source]["name"])
        elif target in packages:
            inputs[source].add(packages[target]["name"])
    found = {}
    for key, each in packages.items():
        properties = {
            entry["extension_cdxPropName"].removeprefix("glasslog:"): entry["extension_cdxPropValue"]
            for entry in each["extension"][0]["extension_cdxProperty"]
        }
        found[each["name"]] = Item(licences[key], properties, inputs[key])
    return found


@pytest.fixture
def log(tmp_path):
    return Families(tmp_path).grow()


def write(log, name, form, *options, status=0, policy=True):
    outcome = log.run("model", "lineage", root(name).hex(), "--format", form, *options, policy=policy)
    assert outcome.returncode == status, outcome
    return json.loads(outcome.stdout)


@FORMATS
@pytest.mark.parametrize("options", [(), ("--indexed",)])
def test_an_sbom_has_every_ancestor_teacher_and_dataset(log, form, options):
    items = read(write(log, "student", form, *options))
    assert {name: item.inputs for name, item in items.items() if item.inputs} == {
        "student": {"merged", "outputs"},
        "outputs": {"merged"},
        "merged": {"tuned", "uncited", "org/hub", "org/unpinned", "rumour"},
        "tuned": {"base", "chats"},
        "base": {"tokens"},
        "tokens": {"crawl"},
        "org/hub": {"hf://org/older"},
    }
    facts = {name: (item.licence, item.state, item.properties["logIndex"]) for name, item in items.items()}
    assert facts["base"] == ("MIT", "not-flagged", str(log.at["base"]))
    assert facts["crawl"] == ("CC-BY-NC-4.0", "not-flagged", str(log.at["crawl"]))
    assert facts["org/hub"] == ("CC-BY-SA-4.0", "unknown", str(log.at["pin of hub"]))
    assert facts["org/unpinned"] == ("MIT", "unknown", "unknown")
    assert facts["rumour"] == (None, "unknown", "unknown")
    assert (items["rumour"].properties["license"], items["rumour"].properties["inputs"]) == ("unknown", "unknown")
    matches = [items[name].properties["matchedBy"] for name in ("base", "org/hub", "rumour")]
    assert matches == ["citation", "hub-reference", "name"]

    # As in the verdict, only the model's own author can describe a card's base with a pin.
    assert facts["hf://org/older"] == (None, "unknown", "unknown")
    older = read(write(log, "merged", form, *options))["hf://org/older"]
    assert (older.licence, older.inputs) == ("GPL-3.0-only", {"hf://org/oldest"})
    assert older.properties["logIndex"] == str(log.at["pin of older"])


@FORMATS
@pytest.mark.parametrize(
    ("author", "withdrawn", "item"),
    [
        (OTHER_LAB, "base@1", "base"),
        (OTHER_LAB, "crawl", "crawl"),
        (LAB, "uncited@1", "uncited"),
        (THIRD_LAB, "pin of hub", "org/hub"),
        (THIRD_LAB, "pin of older", "hf://org/older"),
    ],
)
def test_a_withdrawal_of_any_source_is_in_the_sbom_and_states_equal_assess(log, form, author, withdrawn, item):
    log.withdraw(author, withdrawn, "rights")
    items = read(write(log, "merged", form))
    assert [name for name, each in items.items() if "withdrawal" in each.properties] == [item]
    assert items[item].properties["withdrawalReason"] == "rights"
    assert f"log index {log.at[f'withdrawal of {withdrawn}']}" in items[item].properties["withdrawal"]
    assert items[item].state == ("unknown" if withdrawn.startswith("pin") else "withdrawn")
    assert items["merged"].state == ("not-flagged" if item == "uncited" else "flagged")
    for name in ("merged", "tuned", "base", "uncited", "org/hub", "org/unpinned"):
        assessed = glasslog.assess(root(name.removeprefix("org/")).hex(), log=log.site, policy=log.policy)
        assert items[name].state == assessed.answer["state"]


@pytest.mark.parametrize("options", [(), ("--indexed",)])
def test_a_later_claim_gives_no_parent_its_licence_and_a_cited_one_no_state(log, options):
    for name in ("base", "unpinned"):
        log.say(LAB, "copy", model("copy", name, license="Unlicense"))
        log.withdraw(LAB, "copy")
    items = read(write(log, "merged", "cyclonedx", *options))
    assert (items["base"].licence, items["base"].state) == ("MIT", "not-flagged")
    # Nobody else claims the Hub base, so `model assess` answers about this claim.
    unpinned = items["org/unpinned"]
    assert (unpinned.licence, unpinned.state, unpinned.properties["withdrawalReason"]) == ("MIT", "withdrawn", "safety")
    assert f"claim by {LAB}, which the lineage does not cite" in unpinned.properties["stateReason"]


def test_a_model_that_declares_no_origin_is_not_said_to_have_none(log):
    document = write(log, "merged", "cyclonedx")
    (uncited,) = (each["bom-ref"] for each in document["components"] if each["name"] == "uncited")
    assert uncited not in {each["ref"] for each in document["dependencies"]}
    assert read(document)["uncited"].properties["inputs"] == "unknown"


def test_a_retracted_model_still_names_its_bases(log):
    log.release(LAB, "mistake", base_model=(log.cite("base"),))
    log.withdraw(LAB, "mistake", "error")
    mistake = read(json.loads(log.run("attest", "export", "spdx", log.at["mistake"]).stdout))["mistake"]
    assert (mistake.state, mistake.properties["withdrawalReason"], mistake.inputs) == ("withdrawn", "error", {"base"})


def test_a_match_by_digest_is_not_called_a_citation(log):
    log.release(LAB, "guess", base_model=(Resource(digest={TENSORS: root("base")}),))
    items = read(write(log, "guess", "cyclonedx"))
    assert [items[name].properties["matchedBy"] for name in ("base", "tokens")] == ["digest", "digest"]


@FORMATS
@pytest.mark.usefixtures("real_age_limits")
def test_an_old_or_unconfirmed_log_never_gives_not_flagged(log, form, monkeypatch):
    log.withdraw(OTHER_LAB, "base@1")
    unconfirmed = read(write(log, "student", form, status=3, policy=False))
    later = time.time() + 10 * 365 * 86_400
    monkeypatch.setattr(time, "time", lambda: later)
    for items in (unconfirmed, read(write(log, "student", form))):
        assert "not-flagged" not in {item.state for item in items.values()}
        assert [items[name].state for name in ("base", "tuned", "chats")] == ["withdrawn", "flagged", "unknown"]


@FORMATS
def test_a_model_that_is_only_pinned_has_its_cards_bases(log, form):
    log.withdraw(THIRD_LAB, "pin of hub")
    items = read(write(log, "hub", form))
    assert list(items) == ["org/hub", "hf://org/older", "hf://org/oldest"]
    assert (items["org/hub"].licence, items["org/hub"].properties["withdrawalReason"]) == ("CC-BY-SA-4.0", "safety")


def test_a_publishers_model_and_its_withdrawal_are_followed(log):
    acme = log.admit("acme")
    log.release(acme, "sponsored", base_model=(log.cite("tuned"),))
    log.withdraw(acme, "sponsored@1")
    for options in ((), ("--indexed",)):
        items = read(write(log, "sponsored", "spdx", *options))
        assert (items["sponsored"].state, items["sponsored"].properties["author"]) == ("withdrawn", acme.name)
        assert items["base"].state == "not-flagged"


def test_no_sbom_is_written_for_an_unknown_model(log, tmp_path):
    outcome = log.run("model", "lineage", root("nothing").hex(), "--format", "spdx", "-o", tmp_path / "bom")
    assert (outcome.returncode, (tmp_path / "bom").exists()) == (4, False)
    assert "no SBOM was written" in outcome.stderr


@FORMATS
def test_export_and_python_give_the_same_lineage(log, form):
    log.withdraw(OTHER_LAB, "base@1")
    expected = read(write(log, "student", form))
    exported = log.run("attest", "export", form, log.at["student"], log.at["crawl"])
    assert (read(json.loads(exported.stdout)), exported.stderr) == (expected, "")
    assert (
        read(glasslog.lineage(root("student").hex(), log=log.site, policy=log.policy, format=form).to_dict())
        == expected
    )


@FORMATS
def test_without_a_log_the_base_of_a_run_is_listed_and_every_state_is_unknown(log, form, tmp_path):
    path = tmp_path / "given.jsonl"
    path.write_text("".join(to_json(log.said[name]) + "\n" for name in ("tuned", "tuned@1", "tuned run", "chats")))
    items = read(json.loads(run_cli("attest", "export", form, path).stdout))
    assert items["tuned"].inputs == {"base", "chats"}
    assert {(item.state, item.properties["logIndex"]) for item in items.values()} == {("unknown", "unknown")}
    assert not any("author" in item.properties for item in items.values())


@pytest.mark.parametrize(("form", "load"), [("cyclonedx", import_bom), ("spdx", import_document)])
def test_an_import_takes_the_model_and_only_cites_its_parents(log, form, load):
    (merged,) = load(json.dumps(write(log, "merged", form)).encode(), "bom").models
    assert [base.name for base in merged.base_models] == ["tuned", "uncited", "org/hub", "org/unpinned", "rumour"]


def add_hostile(log):
    """Log a model whose names, URIs, digests and quoted cards are as odd as attestations allow, in a cycle."""
    odd = Resource(name=HOSTILE + "1", uri='x:%zz"<>[]#a#b', digest={"state": "not-flagged", "md5": "no hash"})
    card = CardClaims("not a licence!", [Resource(name="\x1b[2J\n"), Resource(name="a b://c d")])
    log.dataset(LAB, HOSTILE + "2", identifier="https://[bad/%")
    log.say(LAB, "loop", model("loop", base_model=(Resource(digest={TENSORS: root("loop 2")}),)))
    log.say(LAB, "loop 2", model("loop 2", base_model=(log.cite("loop"),)))
    bases = (odd, pin_base("org/odd", "01" * 20, root("odd"), card), log.cite("loop"), Resource(name="model"))
    log.release(LAB, HOSTILE, base_model=bases, run={"datasets": (log.cite(HOSTILE + "2", RECORDS),)})


@FORMATS
def test_an_author_cannot_write_a_state_or_a_licence_that_is_none(log, form):
    add_hostile(log)
    document = write(log, HOSTILE, form)
    items = read(document)
    assert (items["org/odd"].licence, items["org/odd"].properties["license"]) == (None, "unknown")
    assert json.dumps(document).count('"glasslog:state"') == len(items)


@pytest.mark.extended
@VALIDATORS
@pytest.mark.parametrize("name", ["tuned", "merged", "student", "hub", "withdrawn base", "hostile"])
def test_an_sbom_passes_its_formats_validator(log, form, validate, name):
    if name == "hostile":
        add_hostile(log)
    if name == "withdrawn base":
        log.withdraw(OTHER_LAB, "base@1")
    validate(write(log, {"hostile": HOSTILE, "withdrawn base": "tuned"}.get(name, name), form))
