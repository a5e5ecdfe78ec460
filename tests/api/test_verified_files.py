"""Which downloads `verify` accepts, and what it says about the others (specs/reference/verifying.md).

tests/frameworks compares the verdicts on mutated folders with what the real loaders do.
"""

import json
import shutil
from pathlib import Path
from unicodedata import normalize

import pytest

import glasslog
from api.test_verdict import scene
from glasslog_api.verify.files.absent_files import Download, choose_download
from glasslog_artifacts.weights.reading_versions import VERSION_2
from glasslog_host.errors import OperatingError
from support.audit_ledger import LAB
from support.published_models import SHARDS, make_tensors, save_model, write_files
from support.weights_files import make_gguf, make_onnx, make_safetensors, onnx_external, onnx_of, torch_zip_of

__all__ = ["scene"]

TENSORS, OTHER_TENSORS = make_tensors("released"), make_tensors("other")
WEIGHTS, OTHER_WEIGHTS = make_safetensors(TENSORS), make_safetensors(OTHER_TENSORS)
PLAIN = {
    "model.safetensors": WEIGHTS,
    "config.json": '{\n"model_type": "llama"\n}\n',
    "generation_config.json": "{}",
    "tokenizer.json": '{"model": {"vocab": {".git": 0}}}',
    "README.md": "A model.",
}
QUANTIZATIONS = {f"model-Q{bits}.gguf": make_gguf(make_tensors(f"Q{bits}")) for bits in (4, 5, 8)}


def release(scene, files=PLAIN, **options):
    """Release a folder, and return its path for the test to change."""
    write_files(Path("model"), files)
    scene.release(LAB, "model", "model@1", fingerprint=False, **options)
    return Path("model")


def refusal(scene, folder="model", **options):
    error = scene.refuse(folder, **options)
    return error.status, [(reason.code, reason.file) for reason in error.reasons]


def configure(folder, name="config.json", **fields):
    (folder / name).write_text(json.dumps(fields))


# --- links ---


@pytest.mark.parametrize("follow_links", [False, True])
@pytest.mark.parametrize("target", ["config.json/../.git/l0", ".git/l49", ".git/l0", ".hg/../.git/l0", "per-process"])
def test_a_link_that_a_loader_cannot_open_or_that_passes_an_ignored_path_never_verifies(scene, target, follow_links):
    folder = release(scene)
    write_files(folder, {".git/l0": "{}", ".hg/x": ""})
    for number in range(1, 50):
        (folder / f".git/l{number}").symlink_to(f"l{number - 1}")
    Path("copy").write_text("{}")
    (folder / "generation_config.json").unlink()
    (folder / "generation_config.json").symlink_to("/proc/self/cwd/copy" if target == "per-process" else target)
    assert refusal(scene, follow_links=follow_links)[1][0][1] == "generation_config.json"


def test_links_into_a_store_give_no_verdict_until_they_are_followed(scene):
    release(scene).rename("store")
    Path("model").mkdir()
    for name in PLAIN:
        Path("model", name).symlink_to(Path("store", name).absolute())
    error = scene.refuse("model")
    assert (error.status, error.reasons[0].code) == (2, "FILE-02")
    assert error.next_step.endswith("add `follow_links=True`")
    assert scene.verify("model", follow_links=True).files == len(PLAIN)
    assert scene.verify("model", follow_links=True, weights_only=True).files is None
    Path("store/config.json").write_text('{\n"model_type": "gemma"\n}\n')
    assert refusal(scene, follow_links=True) == (1, [("file-changed", "config.json")])


def test_a_link_that_leaves_the_folder_and_returns_is_not_followed(scene):
    folder = release(scene, {**PLAIN, "copy.json": "{}"})
    Path("outside").symlink_to("model/copy.json")
    (folder / "generation_config.json").unlink()
    (folder / "generation_config.json").symlink_to("../outside")
    assert refusal(scene) == (2, [("FILE-02", "generation_config.json")])


def test_the_links_of_git_annex_verify(scene):
    folder, stored = release(scene), ".git/annex/objects/Xx/Yy/KEY/KEY"
    write_files(folder, {stored: WEIGHTS})
    (folder / "model.safetensors").unlink()
    (folder / "model.safetensors").symlink_to(stored)
    assert scene.verify(folder).files == len(PLAIN)


# --- pointers ---


@pytest.mark.parametrize(
    ("name", "fields"),
    [
        ("config.json", {"transformers_weights": ".hg/w.safetensors"}),
        ("config.json", {"transformers_weights": "../model/.hg/w.safetensors"}),
        ("config.json", {"configuration_files": [".git/config.1.json"]}),
        ("config.json", {"a_field_of_the_future": {"nested": [".svn/x/../../tokenizer.json"]}}),
        ("tokenizer_config.json", {"fast_tokenizer_files": [".HG/tokenizer.1.json"]}),
        ("tokenizer_config.json", {"vocab_file": ".gitattributes"}),
    ],
)
def test_a_pointer_to_an_ignored_file_is_refused(scene, name, fields):
    folder = release(scene)
    configure(folder, name, **fields)
    assert refusal(scene, weights_only=True) == (1, [("unverified-pointer", name)])


def test_a_released_pointer_to_other_weights_is_refused(scene, monkeypatch):
    pointing = json.dumps({"transformers_weights": "alt/w.safetensors"})
    with monkeypatch.context() as earlier:  # publish it as 0.3.0 did, without this check
        earlier.setattr("glasslog_artifacts.weights.loader_pointers._is_model", lambda *_: True)
        release(scene, {**PLAIN, "config.json": pointing, "alt/w.safetensors": OTHER_WEIGHTS}, main="model.safetensors")
    assert refusal(scene) == (1, [("unverified-pointer", "config.json")])


def test_a_pointer_that_leaves_the_release_is_named_and_labels_are_not_pointers(scene):
    fields = {"auto_map": {"AutoModel": "org/code--modeling.Model"}, "id2label": {"0": ".gitignore"}}
    adapter = json.dumps({"base_model_name_or_path": "org/base"})
    release(scene, {**PLAIN, "config.json": json.dumps(fields), "lora/adapter_config.json": adapter})
    notes = " ".join(reason.fact for reason in scene.verify("model", accept="outside-reference").warnings)
    assert ("org/code" in notes, "org/base" in notes, ".gitignore" in notes) == (True, True, False)


# --- the weights alone ---


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("pytorch_model.bin", torch_zip_of(OTHER_TENSORS)),
        ("pytorch_model.bin", torch_zip_of(dict(list(TENSORS.items())[:2]))),
        ("adapter_model.safetensors", make_safetensors({"a.lora_A.weight": TENSORS["layers.0.weight"]})),
        ("model.joblib", b"not read"),
        ("adapter_config.json", b"{}"),
    ],
    ids=["other", "subset", "adapter", "unread", "configuration"],
)
def test_weights_only_refuses_an_added_file_that_a_loader_may_take_tensors_from(scene, name, content):
    write_files(release(scene), {name: content})
    assert refusal(scene, weights_only=True, name="model")[0] == 1


def test_weights_only_accepts_copies_but_not_the_loss_of_a_default_or_of_a_head(scene):
    files = {**PLAIN, "pytorch_model.bin": torch_zip_of(OTHER_TENSORS), "head.safetensors": OTHER_WEIGHTS}
    folder = release(scene, files, main="model.safetensors")
    write_files(folder, {"copy.safetensors": WEIGHTS, "config.json": "{}", "notes.txt": "mine"})
    assert scene.verify(folder, weights_only=True).has_main_weights
    (folder / "head.safetensors").unlink()
    assert refusal(scene, weights_only=True) == (1, [("file-missing", "head.safetensors")])
    (folder / "model.safetensors").unlink()
    assert refusal(scene, weights_only=True, allow_missing="head*", name="model")[0] == 1


@pytest.mark.parametrize("name", ["onnx/MatMul_1", "model.pte", "voices/af.bin", "m-Q4.gguf"])
def test_weights_only_refuses_a_changed_file_that_may_have_held_tensors(scene, name):
    graph = make_onnx([onnx_external("w", TENSORS["layers.0.weight"], "MatMul_1", 0)])
    others = {"onnx/model.onnx": graph, "onnx/MatMul_1": b"1" * 16_384, "model.pte": b"1", "voices/af.bin": b"1" * 99}
    folder = release(scene, {**PLAIN, **others, "m-Q4.gguf": make_gguf(OTHER_TENSORS)}, main="model.safetensors")
    write_files(folder, {name: make_gguf(TENSORS) if name.endswith("gguf") else b"2" * 16_384})
    assert refusal(scene, weights_only=True, name="model") == (1, [("file-added", name)])


def test_a_projector_is_not_the_main_file_and_is_needed_beside_it(scene):
    folder = release(scene, {"Q4/m-Q4.gguf": make_gguf(TENSORS), "mmproj-F16.gguf": make_gguf(OTHER_TENSORS)})
    assert scene.verify("model/Q4/m-Q4.gguf").has_main_weights
    assert "only the subfolder" in scene.refuse("model/Q4", partial=True).fact
    (folder / "mmproj-F16.gguf").unlink()
    assert refusal(scene, weights_only=True) == (1, [("file-missing", "mmproj-F16.gguf")])


def test_weights_only_needs_the_configuration_that_keeps_an_adapter_on_the_released_base(scene):
    adapter = {"adapter_config.json": "{}", "adapter_model.safetensors": OTHER_WEIGHTS}
    folder = release(scene, {**PLAIN, **adapter}, main="model.safetensors")
    scene.verify(folder, weights_only=True)
    (folder / "config.json").unlink()
    assert refusal(scene, weights_only=True) == (1, [("file-changed", "config.json")])


# --- partial downloads ---

REPOSITORY = [
    *("README.md", "LICENSE", "assets/logo.png", "training_args.bin", "runs/a/events.out.tfevents.1"),
    *("config.json", "tokenizer.json", "merges.txt", "chat_template.jinja", "modeling.py", "1_Pooling/config.json"),
    *("model.safetensors.index.json", *SHARDS, "pytorch_model.bin", "model.fp16.safetensors", "tf_model.h5"),
    *("onnx/model.onnx", "onnx/model.onnx_data", "onnx/model_q4.onnx", "onnx/config.json", "q4.gguf", "q8.gguf"),
    *("checkpoint-5/model.safetensors", "checkpoint-5/optimizer.pt", "checkpoint-5/config.json"),
]
LOADED = {"config.json", "tokenizer.json", "merges.txt", "chat_template.jinja", "modeling.py", "1_Pooling/config.json"}
DEFAULT = {"model.safetensors.index.json", *SHARDS}


@pytest.mark.parametrize(
    ("present", "extra", "needed"),
    [
        (DEFAULT, [], set()),
        ({"model.fp16.safetensors"}, [], set()),
        ({"q8.gguf"}, [], set()),
        ({"onnx/model_q4.onnx", "onnx/config.json"}, [], set()),
        ({"onnx/model.onnx", "onnx/model_q4.onnx"}, [], {"onnx/model.onnx_data", "onnx/config.json"}),
        (DEFAULT - {SHARDS[0]} | {"q8.gguf"}, [], {SHARDS[0]}),
        (set(SHARDS) | {"q8.gguf"}, [], {"model.safetensors.index.json"}),
        ({"pytorch_model.bin"}, [], set(SHARDS)),  # unless its tensors are the same
        (DEFAULT, ["adapter_model.safetensors", "sparse_linear.pt"], {"adapter_model.safetensors", "sparse_linear.pt"}),
        (DEFAULT, ["2_Dense/model.safetensors", "spiece.model"], {"2_Dense/model.safetensors", "spiece.model"}),
        ({"q8.gguf"}, ["mmproj-f16.gguf", "ae.gguf", "imatrix.gguf"], {"mmproj-f16.gguf", "ae.gguf"}),
        (DEFAULT, ["scaler.pt", "license_plates.txt", "LICENSE-MIT"], {"scaler.pt", "license_plates.txt"}),
    ],
)
def test_only_what_cannot_change_the_loaded_model_may_be_absent(present, extra, needed):
    assert Download(VERSION_2, [*REPOSITORY, *extra], LOADED | present).list_needed().keys() == needed


@pytest.mark.parametrize("name", sorted(LOADED))
def test_configuration_tokenizer_and_code_are_always_needed(name):
    assert list(Download(VERSION_2, REPOSITORY, (LOADED | DEFAULT) - {name}).list_needed()) == [name]


def test_a_pipelines_variant_must_be_complete_across_its_components():
    names = [f"{part}/diffusion_pytorch_model{kind}.safetensors" for part in ("unet", "vae") for kind in ("", ".fp16")]
    assert Download(VERSION_2, names, names[1::2], {"unet", "vae"}).list_needed() == {}
    assert Download(VERSION_2, names, names[1:3], {"unet", "vae"}).list_needed().keys() == {names[0], names[3]}


def test_a_partial_download_from_the_hub_has_one_variant():
    assert set(choose_download(REPOSITORY, set(), ["tokenizer*"])) == (LOADED | DEFAULT) - {"tokenizer.json"}
    assert choose_download(["README.md", *QUANTIZATIONS], {"model-Q5.gguf"}, []) == ["model-Q5.gguf"]
    with pytest.raises(OperatingError, match="3 variants"):
        choose_download(list(QUANTIZATIONS), set(), [])


def test_a_partial_download_lists_what_is_absent_and_is_refused_without_the_option(scene):
    folder = release(scene)
    (folder / "README.md").unlink()
    assert scene.refuse(folder).next_step.startswith("the 4 files that are present match; add `partial=True`")
    assert scene.verify(folder, partial=True).absent == ("README.md",)
    assert "absent       'README.md'" in scene.run("verify", folder, "--publisher", LAB, "--partial").stdout

    (folder / "tokenizer.json").unlink()
    assert refusal(scene, partial=True) == (1, [("file-missing", "tokenizer.json")])
    assert scene.verify(folder, allow_missing="token*").absent == ("README.md", "tokenizer.json")
    write_files(folder, {"NOTES.md": "added"})
    assert refusal(scene, allow_missing="token*") == (1, [("file-added", "NOTES.md")])
    (folder / "NOTES.md").unlink()
    (folder / "model.safetensors").unlink()
    assert ("file-missing", "model.safetensors") in refusal(scene, allow_missing="*", name="model")[1]


def test_a_partial_download_is_reported_as_the_release_that_lacks_the_least(scene):
    folder = release(scene)
    write_files(Path(shutil.copytree(folder, "larger")), {"LICENSE": "MIT"})
    scene.release(LAB, "larger", "larger@1", fingerprint=False)
    (folder / "README.md").unlink()
    assert scene.verify(folder, partial=True).release.name == "model"


def test_a_document_that_the_configuration_names_is_needed(scene):
    folder = release(scene, {**PLAIN, "config.json": '{"system_prompt": "prompt.md"}', "prompt.md": "Be kind."})
    (folder / "prompt.md").unlink()
    assert refusal(scene, partial=True) == (1, [("file-missing", "prompt.md")])


@pytest.mark.parametrize(("tensors", "is_same"), [(TENSORS, True), (OTHER_TENSORS, False)], ids=["same", "other"])
def test_a_loader_may_fall_back_only_to_the_same_tensors(scene, tensors, is_same):
    folder = release(scene, {**PLAIN, "pytorch_model.bin": torch_zip_of(tensors)}, main="model.safetensors")
    (folder / "model.safetensors").unlink()
    if is_same:
        assert scene.verify(folder, partial=True).has_main_weights
    else:
        assert refusal(scene, partial=True) == (1, [("file-missing", "model.safetensors")])


def test_the_index_of_an_absent_variant_may_be_present(scene):
    index = json.dumps({"weight_map": dict.fromkeys(TENSORS, "pytorch_model-1-of-1.bin")})
    shards = {"pytorch_model.bin.index.json": index, "pytorch_model-1-of-1.bin": torch_zip_of(TENSORS)}
    folder = release(scene, {**PLAIN, **shards})
    (folder / "pytorch_model-1-of-1.bin").unlink()
    assert scene.verify(folder, partial=True).has_main_weights
    (folder / "pytorch_model.bin.index.json").write_text(index.replace("layers.0", "layers.9"))
    assert refusal(scene, partial=True) == (1, [("file-changed", "pytorch_model.bin.index.json")])


# --- one file of several ---


@pytest.mark.parametrize("name", QUANTIZATIONS)
def test_each_quantization_verifies_alone(scene, name):
    release(scene, {"README.md": "Three.", **QUANTIZATIONS}, main="model-Q8.gguf")
    write_files(Path("one"), {name: QUANTIZATIONS[name]})
    for where, options in ((f"one/{name}", {}), (f"one/{name}", {"weights_only": True}), ("one", {"partial": True})):
        verified = scene.verify(where, **options)
        assert (verified.has_main_weights, len(verified.absent)) == (name == "model-Q8.gguf", 3)
    assert scene.verify("one", weights_only=True).has_main_weights == (name == "model-Q8.gguf")
    assert refusal(scene, "one")[0] == 1


def test_one_file_of_a_release_with_more_files_than_subjects_is_found_in_the_log(scene):
    release(scene, {**QUANTIZATIONS, **{f"{number}.md": str(number) for number in range(70)}})
    assert scene.verify("model/model-Q5.gguf").release.name == "model"


def test_a_single_file_is_refused_under_anothers_name_and_if_it_is_not_a_model(scene):
    save_model(Path("model"), "sharded")
    release(scene, {**QUANTIZATIONS, "onnx/model.onnx": onnx_of(TENSORS)}, main="model-Q8.gguf")
    assert scene.verify("model/onnx/model.onnx").files == 1
    assert scene.verify(f"model/{SHARDS[0]}", name="model").files == 2
    write_files(
        Path("one"), {"model-Q8.gguf": QUANTIZATIONS["model-Q4.gguf"], "mine.gguf": QUANTIZATIONS["model-Q4.gguf"]}
    )
    assert refusal(scene, "one/model-Q8.gguf") == (1, [("file-changed", "model-Q8.gguf")])
    assert scene.verify("one/mine.gguf").files == 1
    for name in SHARDS:
        shutil.copy(f"model/{name}", f"one/my-{name}")
    assert scene.verify(f"one/my-{SHARDS[0]}", name="model").files == 2
    assert refusal(scene, "one/mine.gguf", require="evaluation")[1][0] == ("no-evaluation", None)
    for name in (SHARDS[0], "config.json"):
        shutil.copy(f"model/{name}", "one")
        assert {code for code, _ in refusal(scene, f"one/{name}", name="model")[1]} == {"file-missing"}


def test_a_policy_beside_a_single_file_gives_no_verdict(scene):
    Path("w.safetensors").write_bytes(WEIGHTS)
    scene.release(LAB, "w.safetensors", "w@1", fingerprint=False)
    assert refusal(scene, "w.safetensors") == (2, [("policy-beside-model", None)])


# --- true causes ---


@pytest.mark.parametrize(
    ("name", "content", "cause"),
    [
        ("config.json", PLAIN["config.json"].replace("\n", "\r\n"), "core.autocrlf=false"),
        ("chat.jinja", "a\nb\n", "ask the publisher"),
        ("model.safetensors", "version https://git-lfs.github.com/spec/v1\noid sha256:0\nsize 1\n", "git lfs pull"),
        (".DS_Store", "\0", "remove the file"),
    ],
)
def test_a_refusal_names_the_tool_that_caused_it(scene, name, content, cause):
    write_files(release(scene, {**PLAIN, "chat.jinja": "a\r\nb\r\n"}), {name: content})
    (reason,) = scene.refuse("model", name="model").reasons
    assert (reason.file, cause in reason.next_step) == (name, True)


def test_a_decomposed_name_verifies_only_for_a_document(scene):
    names = ("r\u00e9sum\u00e9.md", "caf\u00e9.json")
    folder = release(scene, {**PLAIN, **dict.fromkeys(names, "{}")})
    (folder / names[0]).rename(folder / normalize("NFD", names[0]))
    assert scene.verify(folder).files == len(PLAIN) + 2
    (folder / names[1]).rename(folder / normalize("NFD", names[1]))
    (reason,) = scene.refuse(folder).reasons
    assert "convmv" in reason.next_step


def test_only_a_signature_may_be_added_and_no_empty_folder_that_looks_like_a_file(scene):
    folder = release(scene)
    (folder / "runs/empty").mkdir(parents=True)
    write_files(folder, {"model.sig": '{"mediaType": "application/vnd.dev.sigstore.bundle.v0.3+json"}'})
    assert scene.verify(folder).files == len(PLAIN)
    (folder / "tekken.json").mkdir()
    (folder / "model.sig").write_bytes(OTHER_WEIGHTS)
    assert refusal(scene) == (1, [("file-added", "model.sig"), ("file-added", "tekken.json")])
    with pytest.raises(glasslog.VerificationError, match="empty"):
        scene.verify(folder, allow_missing="")
