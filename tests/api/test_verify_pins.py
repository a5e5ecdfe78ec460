"""`verify --pinned-by`: a download is compared with a pin as with a release (specs/protocol/pins.md)."""

import shlex
import shutil
from importlib import import_module
from pathlib import Path

import pytest

from glasslog.predicates.base import statement_id
from glasslog.predicates.field_types import STATEMENT, Resource
from glasslog.predicates.pin import Pin
from glasslog_artifacts.weights.attestation import make_model
from glasslog_artifacts.weights.model_digests import measure
from support.approved_models import COMMIT, THIRD_LAB, ApprovedModels, codes, weights
from support.audit_ledger import LAB, OTHER_LAB
from support.command_line import run_cli
from support.hub_server import serve_hub
from support.monitored_log import withdraw
from support.published_models import write_files

LOG = {"policy": "policy", "log": "site"}


@pytest.fixture
def log(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return ApprovedModels()


@pytest.fixture
def hub(tmp_path):
    yield from serve_hub(tmp_path / "hub-cache")


def verify(log, model, *pinners, **options):
    return log.ask(model, pinned_by=list(pinners or [LAB]), max_age=10**9, **LOG, **options)


def copy(name, to):
    return Path(shutil.copytree(name, to))


def test_a_pinned_model_verifies_and_is_not_credited_to_its_pinner(log):
    log.pin(LAB, "model", licence="Apache-2.0")
    log.pin(OTHER_LAB, "model", licence="Apache-2.0")
    verdict = verify(log, "model")
    assert (verdict["status"], verdict["release"], verdict["claims"], verdict["contested"]) == (0, None, (), False)
    assert (verdict["pin"]["source"], verdict["pin"]["commit"]) == ("hf://org/model", COMMIT)
    (other,) = verdict["pin"]["confirmed_by"]
    assert (other["pinner"], bool(other["jurisdiction"])) == (OTHER_LAB, True)

    text = run_cli("verify", "model", "--pinned-by", LAB, "--policy", "policy", "--log", "site").stdout
    assert text.startswith(f"VERIFIED: hf://org/model@cccccccccccc, pinned by {LAB}")
    assert "according to its model card" in text
    assert "release" not in text
    assert "publisher" not in text


def test_a_pin_is_no_release_and_a_release_is_no_pin(log):
    log.pin(LAB, "pinned")
    log.release(LAB, "released")
    assert codes(log.ask("pinned", publisher=LAB, **LOG)) == ["not-released"]
    assert codes(verify(log, "released")) == ["not-pinned"]
    assert codes(verify(log, "pinned", OTHER_LAB, THIRD_LAB)) == ["wrong-pinner"]
    assert [verify(log, name, publisher=LAB)["status"] for name in ("pinned", "released")] == [0, 0]


@pytest.mark.parametrize(
    ("name", "content", "code"),
    [("config.json", "{}", "file-changed"), ("modeling.py", "", "file-added"), ("config.json", None, "file-missing")],
)
def test_any_difference_from_the_pin_is_refused(log, name, content, code):
    log.pin(LAB, "model")
    Path("model", name).unlink() if content is None else Path("model", name).write_text(content)
    verdict = verify(log, "model")
    assert (verdict["status"], codes(verdict)) == (1, [code])
    assert "release" not in verdict["reasons"][0]["fact"]


@pytest.mark.parametrize(
    ("names", "include", "is_model"),
    [
        ("config.json", "*.json", False),
        ("config.json tokenizer.json model.safetensors.index.json README.md", "*.*", False),
        ("config.json modules.json 1_Pooling/config.json eval/results.json vocab.txt", "*.*", False),
        ("adapter_config.json modeling_toy.py tokenizer.model training_args.bin", "*.*", False),
        ("config.json model.json", "*.json", True),
        ("config.json tokenizer_config.json xgb.json", "*.json", True),
        ("config.json trees.json", "*.json", True),
        ("word2vec.model README.md", "*.*", True),
        ("tokenizer_config.json tagger.crf", "*.*", True),
        ("tokenizer.json modeling_toy.py", None, True),
        ("tokenizer.json modeling_toy.py", "*", True),
    ],
)
def test_a_pin_whose_patterns_left_out_all_weights_is_refused(log, names, include, is_model):
    write_files(Path("model"), dict.fromkeys(names.split(), "{}"))
    files = make_model(measure("model", as_files=True)).files
    pin = Pin(
        name="org/model", source="hf://org/model", format="files", files=files, include=(include,) * bool(include)
    )
    log.add(LAB, pin.to_statement())
    verdict = verify(log, "model")
    assert verdict["verified"] if is_model else (verdict["status"], codes(verdict)) == (1, ["file-missing"])


def test_pins_need_a_log_and_meet_no_requirement_on_a_lineage(log):
    log.pin(LAB, "model", licence=None)
    log.publish()
    assert codes(log.ask("model", pinned_by=LAB, policy="policy")) == ["no-log"]
    assert codes(verify(log, "model", require="run", license="mit")) == ["unknown-license", "no-run"]
    assert codes(verify(log, "model", name="org/other")) == ["wrong-name"]
    assert verify(log, "model", name="Org/Model@ccccccc")["status"] == 0
    assert codes(log.ask("model", pinned_by="", **LOG)) == ["VERIFY-06"]


def test_a_withdrawal_for_cause_reaches_the_same_weights_under_another_commit(log):
    log.pin(LAB, "model", commit="a" * 40)
    (copy("model", "later") / "README.md").write_text("A new card.")
    later = log.pin(LAB, "later", "org/model", commit="b" * 40)
    log.add(LAB, withdraw(later, "superseded"))
    assert (verify(log, "model")["status"], codes(verify(log, "later"))) == (0, ["withdrawn"])

    log.add(LAB, for_cause := withdraw(later, "safety"))
    assert codes(verify(log, "model")) == ["withdrawn"]
    log.pin(LAB, "model", commit="a" * 40, overrides=Resource(digest={STATEMENT: statement_id(for_cause)}))
    assert verify(log, "model", strict=True)["status"] == 0


def test_another_members_withdrawal_is_a_warning_only_for_those_who_accept_that_member(log):
    log.pin(LAB, "model")
    log.add(OTHER_LAB, withdraw(log.pin(OTHER_LAB, "model")))
    assert [each["code"] for each in verify(log, "model", strict=True)["objections"]] == ["uncited-withdrawal"]
    assert codes(verify(log, "model", LAB, OTHER_LAB, strict=True)) == ["other-publisher-withdrew"]


def test_pins_that_disagree_warn_only_if_the_reader_relies_on_the_other_pinner(log):
    log.pin(LAB, "model")
    outsider = log.admit("outsider")
    log.pin(outsider, "served", "org/model")
    assert verify(log, "model", strict=True)["status"] == 0
    assert codes(verify(log, "model", LAB, outsider.id.hex(), strict=True)) == ["pins-disagree"]
    assert verify(log, "served", outsider.name)["pin"]["pinner_id"] == outsider.id.hex()

    other = log.pin(OTHER_LAB, "served", "org/model")
    verdict = verify(log, "model", strict=True)
    assert (verdict["status"], [each["code"] for each in verdict["objections"]]) == (0, ["pins-disagree"])
    assert codes(verify(log, "model", strict=True, trust=[OTHER_LAB])) == ["pins-disagree"]
    log.add(OTHER_LAB, withdraw(other, "error"))
    assert verify(log, "model", strict=True, trust=[OTHER_LAB])["status"] == 0


def test_a_moved_branch_is_refused_with_the_address_that_still_verifies(log, hub):
    commit = hub.push("org/model", weights("model"))
    log.pin(LAB, "model", commit=commit)
    assert Path(verify(log, "hf://org/model")["path"]).name == commit

    hub.commit("org/model", hub.read("org/model") | {"config.json": b"{}"})
    verdict = verify(log, "hf://org/model")
    assert codes(verdict) == ["other-commit", "file-changed"]
    assert f"hf://org/model@{commit}" in verdict["next"]
    assert verify(log, f"hf://org/model@{commit}")["status"] == 0


def test_the_pin_of_the_very_commit_decides_even_if_an_older_one_has_the_same_files(log, hub):
    first = hub.push("org/model", weights("model"))
    second = hub.push("org/model", Path("model"))
    log.pin(LAB, "model", commit=first)
    relicensed = log.pin(LAB, "model", commit=second, licence="CC-BY-NC-4.0")
    assert codes(verify(log, "hf://org/model", license="MIT")) == ["wrong-license"]
    log.add(LAB, withdraw(relicensed, "error"))
    assert codes(verify(log, "hf://org/model")) == ["withdrawn"]
    assert verify(log, f"hf://org/model@{first}", license="MIT")["status"] == 0


def test_one_pinned_model_does_not_pass_for_another_repository(log, hub):
    log.pin(LAB, "model", commit=hub.push("org/model", weights("model")))
    log.pin(LAB, "other", commit=hub.push("org/other", weights("other")))
    hub.push("org/other", Path("model"))
    assert verify(log, "hf://org/other")["status"] == 1

    hub.push("org/copy", Path("model"))
    hub.downloads.clear()
    assert (codes(verify(log, "hf://org/copy")), hub.downloads) == (["not-pinned"], [])
    assert verify(log, "hf://org/copy", publisher=LAB)["status"] == 1


@pytest.mark.parametrize("below", ["", "/onnx"])
def test_the_advice_for_a_damaged_file_in_the_cache_repairs_it(log, hub, below):
    shutil.copytree(weights("model"), f"repository{below}")
    commit = hub.push("org/model", Path("repository"))
    log.pin(LAB, "model", commit=commit)
    address = f"hf://org/model@{commit}{below}"
    assert verify(log, address)["status"] == 0
    (hub.cache / f"models--org--model/snapshots/{commit}{below}/config.json").write_bytes(b"damaged")
    _, *words = shlex.split(verify(log, address)["reasons"][0]["next"].split("`")[1])
    import_module("huggingface_hub.cli.hf").app(words, standalone_mode=False)
    assert verify(log, address)["status"] == 0


def test_only_the_pinned_files_of_a_repository_are_downloaded(log, hub):
    (copy(weights("model"), "repository") / "tf_model.h5").write_bytes(b"large")
    log.pin(LAB, "model", commit=hub.push("org/model", Path("repository")), include=("model*", "c*"))
    assert verify(log, "hf://org/model")["status"] == 0
    assert not [name for name in hub.downloads if "tf_model" in name]


def test_an_override_does_not_admit_a_local_copy_of_the_vetoed_commit(log):
    (copy(weights("model"), "vetoed") / "chat_template.jinja").write_text("bad")
    log.pin(LAB, "model", commit="a" * 40)
    log.pin(LAB, "vetoed", "org/model", commit="b" * 40)
    log.add(OTHER_LAB, veto := withdraw(log.pin(OTHER_LAB, "vetoed", "org/model", commit="b" * 40)))
    overrides = Resource(digest={STATEMENT: statement_id(veto)})
    log.pin(OTHER_LAB, "model", commit="a" * 40, overrides=overrides)
    assert verify(log, "model", LAB, OTHER_LAB, strict=True)["status"] == 0
    assert verify(log, "vetoed", LAB, OTHER_LAB, strict=True)["status"] == 1

    log.pin(OTHER_LAB, "vetoed", "org/model", commit="b" * 40, overrides=overrides)
    assert verify(log, "vetoed", LAB, OTHER_LAB, strict=True)["status"] == 0
