"""Every weights file of a release with several models has that release's lineage, whoever else lists the file."""

import json
import shutil
from pathlib import Path

import pytest

import glasslog
from api.test_verdict import scene
from support.audit_ledger import LAB, OTHER_LAB
from support.monitored_log import withdraw
from support.published_models import make_tensors
from support.weights_files import make_gguf

__all__ = ["scene"]

FILE = "quantized/q4.gguf"


def release_variants(scene, author, name, variants=("f16", "q4", "q8")):
    """Release GGUF files, the first of which is the main file."""
    Path(name).mkdir()
    for variant in variants:
        Path(name, f"{variant}.gguf").write_bytes(make_gguf(make_tensors(variant)))
    Path(name, "README.md").write_text("Quantizations.")
    return scene.release(author, Path(name), f"{name}@1", fingerprint=False, main=f"{variants[0]}.gguf")


def find_part_of(scene, model=FILE, *options):
    return scene.run("model", "lineage", model, "--json", *options).json["part_of"]


@pytest.mark.parametrize("is_member", [True, False])
def test_every_reader_gives_one_file_the_objections_of_its_release(scene, is_member):
    author = LAB if is_member else scene.admit("acme")
    name = LAB if is_member else author.name
    assert release_variants(scene, OTHER_LAB, "unrelated", ("a", "b"))
    _, released = release_variants(scene, author, "quantized")
    assert scene.monitor("--depends-on", FILE).alerts == []
    (index,) = (scene.add if is_member else scene.relay)(author, withdraw(released))

    sentence = f"q4.gguf is one file of quantized@1 by {name}"
    for command in ("lineage", "assess"):
        value = scene.run("model", command, FILE, "--json").json
        assert [each["code"] for each in value["release_status"][0]["objections"]] == ["withdrawn"]
        assert (value["part_of"]["publisher"], value["part_of"]["files"]) == (name, ["q4.gguf"])
        text = scene.run("model", command, FILE).stdout
        assert sentence in text
        assert "Runs and evaluations are about its main weights only" in text
    assert scene.monitor("--depends-on", FILE).found == [("withdrawal", index)]
    scene.run("log", "report", "--model", FILE, "--question", "Whose?", "--policy-source", "Mine", "-o", "report.json")
    report = json.loads(Path("report.json").read_text())
    assert sentence in report["asked"]["scope"]
    assert report["asked"]["model"] == glasslog.assess(FILE, log=scene.site, policy=scene.policy).content_root


def test_a_partial_folder_is_found_only_if_the_release_lists_all_its_weights(scene):
    release_variants(scene, LAB, "quantized")
    assert find_part_of(scene, "quantized/f16.gguf") is None
    shutil.copytree("quantized", "partial", ignore=shutil.ignore_patterns("f16.*"))
    assert find_part_of(scene, "partial")["files"] == ["q4.gguf", "q8.gguf"]
    Path("partial/q8.gguf").write_bytes(make_gguf(make_tensors("altered")))
    assert "MODEL-01" in scene.run("model", "lineage", "partial").stderr
    Path("partial/q8.gguf").unlink()
    assert find_part_of(scene, "partial")["files"] == ["q4.gguf"]
    assert scene.run("model", "lineage", "quantized/README.md").returncode == 2


def test_a_third_party_cannot_take_over_a_file_by_listing_or_attesting_it(scene):
    early = scene.admit("early")
    release_variants(scene, early, "squatted", ("other", "q4"))
    release_variants(scene, LAB, "quantized")
    _, copied = release_variants(scene, OTHER_LAB, "copied", ("another", "q4"))
    scene.release(OTHER_LAB, Path(FILE), "alone@1", fingerprint=False)
    scene.add(OTHER_LAB, withdraw(copied))

    part_of = find_part_of(scene)
    assert (part_of["title"], part_of["other_publishers"]) == ("quantized@1", [OTHER_LAB, early.name])
    assert find_part_of(scene, FILE, "--publisher", early.name)["title"] == "squatted@1"
    assert find_part_of(scene, FILE, "--publisher", OTHER_LAB) is None, "it attested the file's own content root"
    assert scene.monitor("--depends-on", FILE).alerts == []


def test_a_file_that_a_third_party_lists_beside_your_weights_does_not_get_your_lineage(scene):
    release_variants(scene, LAB, "quantized")
    release_variants(scene, OTHER_LAB, "bundled", ("f16", "backdoor"))
    assert scene.run("model", "assess", "bundled/backdoor.gguf", "--json").json["publisher"] == OTHER_LAB
    refused = scene.run("model", "assess", "bundled/backdoor.gguf", "--publisher", LAB)
    assert (refused.returncode, refused.stderr.split()[0]) == (2, "ASSESS-03")


def test_a_watched_file_is_followed_once_it_is_released(scene):
    Path("q4.gguf").write_bytes(make_gguf(make_tensors("q4")))
    assert scene.monitor("--depends-on", f"{LAB}=q4.gguf").found == [("unmatched", None)]
    _, released = release_variants(scene, LAB, "quantized")
    (index,) = scene.add(LAB, withdraw(released))
    assert scene.monitor("--depends-on", f"{LAB}=q4.gguf").found == [("withdrawal", index)]


def test_a_variant_in_another_file_has_the_objections_of_its_release(scene):
    _, released = release_variants(scene, LAB, "quantized")
    scene.add(LAB, withdraw(released))
    Path("repacked.gguf").write_bytes(make_gguf(dict(reversed(make_tensors("q4").items()))))
    assert Path("repacked.gguf").read_bytes() != Path(FILE).read_bytes()
    for command in ("lineage", "assess"):
        value = scene.run("model", command, "repacked.gguf", "--json").json
        assert [each["code"] for each in value["release_status"][0]["objections"]] == ["withdrawn"]
        assert value["part_of"]["files"] == ["q4.gguf"]
        text = " ".join(scene.run("model", command, "repacked.gguf").stdout.split())
        assert "variant q4.gguf of quantized@1" in text
        assert "withdr" in text
