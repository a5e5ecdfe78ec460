"""What a model's files make a loader fetch must be allowed too."""

from functools import partial
from pathlib import Path

import pytest

from glasslog_api.verify.rules.references import DEPTH_MAX
from support.approved_models import ApprovedModels, codes, weights
from support.audit_ledger import LAB
from support.hub_pins import PINNED, HubPins, name_base, name_code
from support.hub_server import serve_hub
from support.monitored_log import withdraw

EXCUSING = PINNED | {"accept_warnings": ["outside-reference"]}


@pytest.fixture
def scene(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for hub in serve_hub(tmp_path / "hub-cache"):
        yield HubPins(ApprovedModels(), hub)


def list_references(verdict):
    return [(each["reference"], each["named_by"], each["verified"]) for each in verdict["references"]]


@pytest.mark.parametrize("refer", [name_base, name_code])
def test_a_reference_refuses_the_model_until_it_is_pinned_or_excused(scene, refer):
    other = scene.push("other")
    scene.approve("model", refer("org/other"))
    refused = scene.judge("hf://org/model")
    assert (refused["status"], codes(refused)) == (1, ["outside-reference"])
    assert "glasslog pin hf://org/other" in refused["next"]
    assert not (scene.hub.cache / "models--org--other").exists()

    excused = scene.judge("hf://org/model", EXCUSING)
    assert [warning["code"] for warning in excused["warnings"]] == ["outside-reference"]
    assert list_references(excused) == [("hf://org/other", None, False)]
    assert codes(scene.judge("hf://org/model", EXCUSING, strict=True)) == ["outside-reference"]

    scene.pin("other", other)
    allowed = scene.judge("hf://org/model", name="org/model")
    assert (list_references(allowed), allowed["warnings"]) == ([("hf://org/other", None, True)], [])
    assert Path(allowed["references"][0]["path"]).name == other


@pytest.mark.parametrize("refer", [name_base, name_code])
def test_options_refuse_a_reference_as_an_allowlist_does(scene, refer):
    other = scene.push("other")
    scene.approve("model", refer("org/other"))
    ask = partial(scene.log.ask, "hf://org/model", pinned_by=LAB, policy="policy", log="site")
    refused = ask()
    assert (refused["status"], codes(refused)) == (1, ["outside-reference"])
    assert refused["next"].endswith("add `accept='outside-reference'`")
    assert list_references(ask(accept="outside-reference")) == [("hf://org/other", None, False)]
    scene.pin("other", other)
    assert list_references(ask()) == [("hf://org/other", None, True)]


def test_a_reference_is_verified_as_the_loader_would_get_it(scene):
    scene.approve("base")
    scene.approve("model", name_base("org/base"))
    assert scene.judge("hf://org/model")["status"] == 0

    weights("unapproved").rename(Path(Path("org").mkdir() or "org", "base"))
    assert codes(scene.judge("hf://org/model")) == ["outside-reference"], "a folder of that name comes first"
    Path("org").rename("elsewhere")

    scene.push("base", seed="changed")
    assert codes(scene.judge("hf://org/model")) == ["outside-reference"], "the branch has moved"


def test_a_reference_to_a_revision_or_a_path_is_verified_there(scene):
    tagged = scene.push("base", seed="tagged", branch="v1")
    scene.approve("base")
    scene.approve("model", name_base("org/base", revision="v1"))
    assert codes(scene.judge("hf://org/model")) == ["outside-reference"]
    scene.pin("base", tagged, revision="v1")
    assert scene.judge("hf://org/model")["status"] == 0

    for name, path, status in (("near", weights("base").absolute(), 0), ("far", Path("absent").absolute(), 1)):
        scene.approve(name, name_base(str(path)))
        assert scene.judge(f"hf://org/{name}")["status"] == status


def test_references_are_followed_to_the_stated_depth_and_may_form_a_circle(scene):
    scene.approve("m0", name_code("org/m0"))
    assert list_references(scene.judge("hf://org/m0")) == [("hf://org/m0", None, True)]

    scene.approve("n0")
    for number in range(1, DEPTH_MAX + 2):
        scene.approve(f"n{number}", name_code(f"org/n{number - 1}"))
    deepest = scene.judge(f"hf://org/n{DEPTH_MAX}")
    assert list_references(deepest)[-1] == ("hf://org/n0", "hf://org/n1", True)
    assert codes(scene.judge(f"hf://org/n{DEPTH_MAX + 1}")) == ["outside-reference"]

    scene.log.add(LAB, withdraw(scene.pins["n0"]))
    refused = scene.judge("hf://org/n2")
    assert (codes(refused), refused["next"].count("accept_warnings")) == (["outside-reference"], 1)


def test_a_reference_without_a_verdict_leaves_the_model_without_one(scene):
    scene.approve("base")
    commit = scene.approve("model", name_base("org/base"))
    scene.hub.statuses["org/base"] = 403
    verdict = scene.judge(f"hf://org/model@{commit}")
    assert (verdict["status"], codes(verdict)) == (2, ["outside-reference"])


def test_a_refused_model_makes_nothing_download_its_references(scene):
    scene.approve("base")
    scene.approve("model", name_base("org/base"), licence="CC-BY-NC-4.0")
    assert codes(scene.judge("hf://org/model", PINNED | {"licenses": "MIT", "partial": True})) == ["wrong-license"]
    assert not (scene.hub.cache / "models--org--base").exists()


def test_a_circle_does_not_admit_a_model_whose_own_reference_is_refused(scene):
    scene.push("unpinned")
    scene.approve("first", name_code("org/second") | name_base("org/unpinned"))
    scene.approve("second", name_base("org/first"))
    scene.approve("model", name_base("org/first") | name_code("org/second"))
    verdict = scene.judge("hf://org/model", PINNED, EXCUSING | {"source": ["hf://org/model"]})
    assert list_references(verdict) == [("hf://org/first", None, False), ("hf://org/second", None, False)]
