"""A merge or a pipeline cites every parent, so that the withdrawal of any one reaches it."""

import json
import re
import shlex
import shutil
from pathlib import Path

import pytest

import glasslog
from glasslog.predicates.field_types import STATEMENT, TENSORS
from support.command_line import run_cli
from support.hub_server import serve_hub
from support.pinning_labs import WEIGHTS, Pins, card, predicate, publish
from support.published_models import LAB, OTHER, node_of, train, write_files
from support.running_testnet import wait_until_idle

pytestmark = [pytest.mark.journey, pytest.mark.fork_server]

CONFIGURATION = "mergekit_config.yml"
COMPONENT = "diffusion_pytorch_model.safetensors"
PIPELINE_INDEX = '{"_class_name": "P", "unet": ["diffusers", "UNet2DModel"], "vae": ["diffusers", "AutoencoderKL"]}'


@pytest.fixture
def hub(tmp_path):
    yield from serve_hub(tmp_path / "hub-cache")


@pytest.fixture
def pins(hub, shared_network, test_label, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    pins = Pins(hub, shared_network, test_label)
    save(pins, "tuned")
    return pins


def save(pins, *folders):
    for folder in folders:
        write_files(Path(folder), {WEIGHTS: pins.weights(folder)})


def release(pins, *folders):
    """Publish new models as the other lab, and return the log indices of their model attestations."""
    save(pins, *folders)
    indices = []
    for folder in folders:
        options = {"license": "MIT", "run": False, "fingerprint": False} | pins.options(1)
        published = glasslog.publish(folder, name=f"{pins.label}-{folder}@1", **options)
        indices += (each.log_index for each in published.attestations if each.kind == "model")
    wait_until_idle(pins.network)
    return indices


def withdraw(pins, folder, reason="safety"):
    result = glasslog.withdraw(f"{pins.label}-{folder}@1", reason=reason, **pins.options(1))
    wait_until_idle(pins.network)
    return result


def configure(*models, folder="tuned", from_hub=()):
    """Write what `mergekit-yaml` leaves beside the weights. Its card lists only the parents from the Hub."""
    listed = "".join(f"  - model: {model}\n    parameters:\n      weight: 0.5\n" for model in models)
    files = {CONFIGURATION: f"models:\n{listed}merge_method: linear\ndtype: float16\n"}
    write_files(Path(folder), files | {"README.md": f"---\nbase_model: {json.dumps(from_hub)}\n---\n# Merged\n"})


def describe(publication):
    (model,) = (each for each in publication.attestations if each.kind == "model")
    return model.statement["predicate"]


def plan(pins, **options):
    """Return the parents and the warnings of a dry run."""
    publication = publish(pins, dry_run=True, **options)
    return describe(publication).get("baseModel", []), publication.warnings


def count_cited(bases):
    return sum(STATEMENT in base["digest"] for base in bases)


def list_refusals(pins, publisher=LAB):
    try:
        glasslog.verify("tuned", publisher=publisher, log=node_of(pins.network), policy=pins.network.policy_path)
    except glasslog.VerificationError as error:
        return [reason.fact for reason in error.reasons]
    return []


@pytest.mark.parametrize("named_by", ["options", "mergekit"])
def test_the_withdrawal_of_each_parent_reaches_a_merge(pins, named_by):
    _, _, third = release(pins, "left", "right", "third")
    options = {"base": ["left", Path("right"), str(third)]}
    if named_by == "mergekit":
        configure("./left", "right", Path("third").resolve())
        options = {}
    published = publish(pins, **options)
    assert describe(published)["baseModelRelation"] == "merge"
    assert str(Path.cwd()) not in json.dumps([each.statement for each in published.attestations])
    assert not any(each.is_new for each in publish(pins, **options).attestations)
    assert list_refusals(pins) == []
    for count, folder in enumerate(["left", "right", "third"], start=1):
        withdraw(pins, folder)
        assert len(list_refusals(pins)) == count


def test_a_parent_is_cited_once_however_it_is_named(pins):
    left, _ = release(pins, "left", "right")
    shutil.copytree("left", "copy", ignore=shutil.ignore_patterns("*.proof"))
    configure("./left", "./right")
    for base in ("left", [str(left), "copy"], ["right", "./right"]):
        bases, warnings = plan(pins, base=base)
        assert (len(bases), count_cited(bases), warnings) == (2, 2, ())


def test_a_parent_that_is_gone_stops_the_publication_until_it_is_given(pins):
    release(pins, "left", "right")
    configure("./left", "/gone/other")
    with pins.logging_nothing(), pytest.raises(glasslog.OperatingError, match=r"PUBLISH-09.*/gone/other.*base"):
        publish(pins)
    assert len(plan(pins, base="left")[1]) == 1
    bases, warnings = plan(pins, base="right")
    assert (count_cited(bases), warnings) == (2, ())
    assert plan(pins, exclude=CONFIGURATION) == ([], ())


def test_a_path_is_not_taken_for_a_repository_or_for_one_of_two_folders(pins):
    pins.push("left")
    configure(f"{pins.label}/left")
    bases, (warning,) = plan(pins)
    assert (bases, warning.next_step) == ([], f"add --base {pins.url('left')}")

    save(pins, "left", "out/left", "out/merged")
    configure("./left", folder="out/merged")
    options = {"name": "a@1", "license": "MIT", "run": False, "dry_run": True}
    (warning,) = glasslog.publish("out/merged", **options, **pins.options()).warnings
    assert "it may be" in warning.fact


def test_parents_from_the_hub_are_cited_by_commit_unless_they_are_private(pins):
    used = pins.push("left")
    pins.push("left", seed="later")
    pins.push("unannounced")
    pins.hub.private.add(f"{pins.label}/unannounced")
    names = [f"{pins.label}/left", f"{pins.label}/unannounced"]
    configure(f"{names[0]}@{used}", names[1], from_hub=names)
    (left, private), warnings = plan(pins)
    assert (left["digest"]["gitCommit"], warnings) == (used, ())
    assert private == {"digest": {TENSORS: private["digest"][TENSORS]}}


def test_one_base_does_not_silence_the_other_parents_of_a_card(pins):
    pins.push("left")
    pins.push("other")
    save(pins, "left", "copy")
    Path("tuned/README.md").write_bytes(card("mit", base=f"[{pins.label}/left, {pins.label}/right]"))
    for base in (pins.url("left"), "left", [pins.url("left"), pins.url("other")]):
        (warning,) = plan(pins, base=base)[1]
        assert (warning.code, warning.next_step) == ("card-base-not-cited", f"add --base {pins.url('right')}")
    assert plan(pins, base=["left", "copy"])[1] == ()


def test_the_parents_of_a_stage_that_was_never_released_are_cited(pins):
    release(pins, "left", "right", "third")
    save(pins, "stages/first")
    configure("./left", "./right", folder="stages/first")
    configure("stages/first", "./third")
    publish(pins)
    withdraw(pins, "right")
    assert len(list_refusals(pins)) == 1


def test_files_that_were_copied_from_the_base_name_no_further_parent(pins):
    save(pins, "left", "right")
    configure("./left", "./right", folder="merged")
    release(pins, "merged")
    configure("./left", "./right")
    model = describe(publish(pins, dry_run=True, base="merged"))
    assert (len(model["baseModel"]), model.get("baseModelRelation")) == (1, None)


def test_a_merge_that_reuses_the_configuration_of_its_parent_cites_all_parents(pins):
    release(pins, "previous", "new")
    configure("./previous", "./new", folder="previous")
    configure("./previous", "./new")
    for base in (None, "previous"):
        bases, warnings = plan(pins, base=base)
        assert (len(bases), count_cited(bases), warnings) == (2, 2, ())


def test_no_base_stands_for_a_list_of_parents_that_cannot_be_read(pins):
    release(pins, "left", "right")
    configure("./left", "./right")
    path = Path("tuned", CONFIGURATION)
    path.write_bytes("# mélange\n".encode("cp1252") + path.read_bytes())
    for base in (None, "left", ["left", "right"]):
        (warning,) = plan(pins, base=base)[1]
        assert (warning.code, "UTF-8" in warning.fact) == ("base-not-cited", True)


def test_the_base_of_a_merged_adapter_that_was_never_released_is_cited(pins):
    release(pins, "left", "right", "trained-on")
    save(pins, "lora")
    configure("./left+./lora", "./right")
    Path("lora/adapter_config.json").write_text('{"base_model_name_or_path": "org/public-name-of-left"}')
    bases, warnings = plan(pins)
    assert (len(bases), warnings) == (3, ())

    Path("lora/adapter_config.json").write_text('{"base_model_name_or_path": "./trained-on"}')
    publish(pins)
    withdraw(pins, "trained-on")
    assert len(list_refusals(pins)) == 1


def test_a_correction_that_drops_a_parent_names_the_attestation_that_still_cites_it(pins):
    release(pins, "left", "mistaken")
    wrong = publish(pins, base=["left", "mistaken"])
    glasslog.withdraw(f"{wrong.name}@{wrong.version}", reason="error", **pins.options())
    assert plan(pins, base=["left", "mistaken"], description="corrected")[1] == ()
    with pins.logging_nothing(), pytest.raises(glasslog.OperatingError, match="PUBLISH-09") as raised:
        publish(pins, base="left")

    (command,) = re.findall("`glasslog (.*?)`", raised.value.next_step)
    assert run_cli(*shlex.split(command)).returncode == 0
    publish(pins, base="left")
    withdraw(pins, "mistaken")
    assert list_refusals(pins) == []
    withdraw(pins, "left")
    assert len(list_refusals(pins)) == 1


def test_a_model_with_a_run_cites_its_further_parents(pins):
    release(pins, "left", "right")
    trained = train(pins.label)
    options = {"name": "a@1", "license": "MIT", "dry_run": True, "fingerprint": False}
    model = describe(glasslog.publish(trained, base=["left", "right"], **options, **pins.options()))
    assert model["recorded"]
    assert count_cited(model["baseModel"]) == 2


def test_attest_model_cites_the_same_parents_as_publish(pins):
    release(pins, "left", "right")
    expected = [base["digest"][STATEMENT] for base in plan(pins, base=["left", "right"])[0]]

    def attest(**options):
        model = glasslog.attest_model("tuned", dry_run=True, **options).statement["predicate"]
        return [base["digest"][STATEMENT] for base in model["baseModel"]]

    assert attest(base_model=["left", "right"], **pins.options()) == expected
    assert attest(base_model=["left", "right"]) == expected  # without a log
    configure("./left", "./right")
    assert attest(**pins.options()) == expected

    configure("./left", "./gone")
    with pytest.raises(glasslog.OperatingError, match=r"MODEL-15.*gone.*base_model") as raised:
        attest(**pins.options())
    waiver = re.search(r"[0-9a-f]{12}", raised.value.next_step)[0]
    assert attest(waive=waiver, **pins.options()) == expected[:1]


def test_the_parent_of_an_attested_run_is_cited_by_its_proof_file(pins):
    release(pins, "left")
    train(pins.label)
    words = ["attest", "run", "glasslog-records", "--parent", "left", "--dry-run", "--json"]
    attested = run_cli(*words, "--node", node_of(pins.network)).json["statements"][0]
    assert STATEMENT in attested["statement"]["predicate"]["parent"]["digest"]


def test_a_pin_quotes_the_parents_of_a_merge(pins):
    pins.push("left")
    pins.push(files={CONFIGURATION: f"models: [{{model: {pins.label}/left}}, {{model: /home/secret}}]".encode()})
    pinned = predicate(pins.pin())
    assert [base.get("uri") for base in pinned["cardBaseModels"]] == [pins.url("left"), None]
    assert pinned["cardBaseModelRelation"] == "merge"
    assert "secret" not in json.dumps(pinned)


def save_pipeline(pins, vae_configuration="{}"):
    shutil.rmtree("tuned")
    files = {f"unet/{COMPONENT}": pins.weights("unet"), f"vae/{COMPONENT}": pins.weights("vae")}
    write_files(Path("tuned"), files | {"model_index.json": PIPELINE_INDEX, "vae/config.json": vae_configuration})


@pytest.mark.parametrize("named_by", ["configuration", "folder", "log index"])
def test_the_withdrawal_of_a_component_reaches_a_pipeline(pins, named_by):
    (index,) = release(pins, "vae")
    save_pipeline(pins, '{"_name_or_path": "vae"}' if named_by == "configuration" else "{}")
    published = publish(pins, base={"folder": "vae", "log index": str(index)}.get(named_by))
    wait_until_idle(pins.network)  # the other lab's node is asked below
    assert "baseModelRelation" not in describe(published)
    assert list_refusals(pins) == []
    predicted = withdraw(pins, "vae")
    assert predicted.releases == (f"{pins.label}-vae@1",)
    assert [dependent.cites for dependent in predicted.dependents] == [True]
    assert len(list_refusals(pins)) == 1


def test_whoever_releases_a_component_cannot_stop_a_pipeline_that_did_not_choose_it(pins):
    (index,) = release(pins, "vae")
    save_pipeline(pins)
    published = publish(pins)
    wait_until_idle(pins.network)  # the other lab's node is asked below
    assert any(f"{OTHER} (log index {index})" in note for note in published.notes)
    assert [list(base["digest"]) for base in describe(published)["baseModel"]] == [[TENSORS]]

    words = ["withdraw", f"{pins.label}-vae@1", "--reason", "safety", "--dry-run", "--node", node_of(pins.network, 1)]
    predicted = " ".join(run_cli(*words).stdout.split())
    assert f"{LAB}/{pins.label}@1, only for readers who also accept {OTHER}" in predicted
    withdraw(pins, "vae")
    assert list_refusals(pins) == []
    assert list_refusals(pins, publisher=[LAB, OTHER])
