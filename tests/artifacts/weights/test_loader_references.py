"""Which fields of a model's files make a loader fetch something, and which only look as if they did."""

import json
import sys
from pathlib import Path

import pytest

from glasslog_artifacts.files.locations import resolve
from glasslog_artifacts.weights.loader_pointers import check_pointers
from support.published_models import write_files

ADAPTER, BASE = "adapter_config.json", "base_model_name_or_path"
CONFIG, PROCESSOR, PIPELINE = "config.json", "preprocessor_config.json", "modular_model_index.json"
TIMM, RAG = {"model_type": "timm_backbone"}, {"model_type": "rag"}
AUDIO = {"audio_tokenizer_name_or_path": "o/n"}


def check(folder, files):
    write_files(folder, {name: text if isinstance(text, str) else json.dumps(text) for name, text in files.items()})
    return check_pointers(resolve(folder), list(files), ())


def code(value="o/n"):
    return [(value, f"hf://{value}", False)]


def weights(value="o/n", revision=""):
    return [(value, f"hf://{value}{revision}", True)]


def path(value, *, is_model=False):
    return [(value, None, is_model)]


@pytest.mark.parametrize(
    ("name", "document", "expected"),
    [
        (ADAPTER, {BASE: "o/n", "revision": None}, weights()),
        (ADAPTER, {BASE: "gpt2", "revision": "main"}, weights("gpt2")),
        (f"lora/{ADAPTER}", {BASE: "o/n", "revision": "refs/pr/1"}, weights() + weights(revision="@refs%2Fpr%2F1")),
        (ADAPTER, {BASE: "/data/base"}, path("/data/base", is_model=True)),
        (ADAPTER, {BASE: "models/base"}, path("models/base", is_model=True)),  # hf://models/base would name "base"
        (ADAPTER, {BASE: "o/n@v1"}, path("o/n@v1", is_model=True)),
        (ADAPTER, {BASE: "o/n", "auto_mapping": {"parent_library": "planted"}}, path("planted") + weights()),
        (ADAPTER, {BASE: "o/n", "auto_mapping": {"parent_library": "transformers.models.bert"}}, weights()),
        (ADAPTER, {"shadow_model": "o/n"}, weights()),
        (ADAPTER, {"peft_type": "XLORA", "adapters": {"a": "o/n"}}, weights()),
        (
            ADAPTER,
            {"prompt_tuning_init": "EXACT_SOURCE_TASK", "prompt_tuning_init_state_dict_path": "a.bin"},
            path("a.bin", is_model=True),
        ),
        (CONFIG, {"auto_map": {"AutoModel": "o/n--m.Model", "AutoConfig": "o/n--c.Config"}}, code()),
        ("Config.json", {"auto_map": {"AutoModel": "/opt/m.Model"}}, path("/opt/m.py")),
        ("config.4.0.json", {"custom_pipelines": {"task": {"impl": "o/n--m.Pipeline", "pt": ["AutoModel"]}}}, code()),
        (CONFIG, {"attn_implementation": "paged|o/n@v2:flash"}, [("o/n", "hf://kernels/o/n@v2", False)]),
        (CONFIG, {"text_config": {"attn_implementation": {"": "o/n"}}}, [("o/n", "hf://kernels/o/n", False)]),
        (CONFIG, {"model_type": "detr", "use_timm_backbone": False, "backbone": "o/n"}, code()),
        (CONFIG, {"model_type": "dpt", "backbone": "o/n", "use_pretrained_backbone": True}, weights()),
        (CONFIG, {"model_type": "detr", "backbone_config": TIMM | {"backbone": "hf_hub:o/n"}}, code()),
        (CONFIG, {"model_type": "timm_wrapper", "architecture": "local-dir:/opt/a"}, path("/opt/a")),
        (CONFIG, {"pretrained_cfg": {}, "model_args": {"checkpoint_path": "a.pt"}}, path("a.pt", is_model=True)),
        (CONFIG, RAG | {"dataset": "o/n", "dataset_revision": "v1"}, [("o/n", "hf://datasets/o/n@v1", False)]),
        (CONFIG, RAG | {"index_name": "custom", "index_path": "i", "passages_path": "p"}, path("i") + path("p")),
        (CONFIG, RAG | {"index_name": "legacy", "index_path": "o/n", "dataset": "wiki_dpr"}, code()),
        ("tokenizer_config.json", {"auto_map": ["o/n--t.Tokenizer", None]}, code()),
        ("tokenizer_config.json", {"fast_tokenizer_files": ["/a/tokenizer.4.json"]}, path("/a/tokenizer.4.json")),
        ("audio_tokenizer_config.json", AUDIO, weights()),
        ("processor_config.json", {"audio_tokenizer": AUDIO}, weights()),
        ("processor_config.json", {"image_processor": {"auto_map": {"AutoImageProcessor": "o/n--p.P"}}}, code()),
        (PROCESSOR, {"class_info_file": "a.json", "repo_path": "o/n"}, [("o/n", "hf://datasets/o/n", False)]),
        (PROCESSOR, {"class_info_file": "/a.json", "repo_path": "o/n"}, path("/a.json")),
        ("model.safetensors.index.json", {"weight_map": {"a": "/a", "b": "b"}}, path("/a", is_model=True)),
        ("modules.json", [{"path": "", "type": "o/n--m.Module"}], code()),
        ("modules.json", [{"path": "/opt/dense", "type": "m.Module"}], path("/opt/dense", is_model=True)),
        ("router_config.json", {"types": {"query": "o/n--m.Module"}}, code()),
        ("sentence_xlnet_config.json", {"tokenizer_name_or_path": "o/n"}, code()),
        (PIPELINE, {"vae": [None, None, {"repo": "o/n", "revision": "v1"}]}, weights(revision="@v1")),
        (PIPELINE, {"a": ["diffusers", "DDIMScheduler", {"pretrained_model_name_or_path": "o/n"}]}, code()),
        ("model_index.json", {"unet": ["/opt/unet", "UNet"]}, path("/opt/unet.py")),
    ],
)
def test_a_field_that_a_loader_follows_is_a_reference_with_one_note(tmp_path, name, document, expected):
    found = check(tmp_path, {name: document})
    assert [(each.value, each.address, each.is_model) for each in found.references] == expected
    assert {each.file for each in found.references} == {name}
    assert found.outward == sorted(each.sentence for each in found.references)


@pytest.mark.parametrize(
    ("name", "document"),
    [
        (CONFIG, {"_name_or_path": "o/n", BASE: "o/n", "dataset": "o/n", "auto_map": {"AutoModel": "m.Model"}}),
        (CONFIG, {"attn_implementation": "paged|sdpa", "_attn_implementation": "flash_attention_2"}),
        (CONFIG, {"model_type": "detr", "backbone": "resnet50", "use_pretrained_backbone": True}),
        (CONFIG, {"model_type": "dpt", "backbone": "o/n", "backbone_config": {"model_type": "resnet"}}),
        (CONFIG, {"architecture": "resnet18", "pretrained_cfg": {"hf_hub_id": "o/n", "url": "https://a.example/b"}}),
        (CONFIG, {"model_type": "llava", "vision_config": {"auto_map": {"AutoModel": "o/n--m.Model"}}}),
        ("training_config.json", {"model_type": "dpt", "backbone": "o/n", BASE: "o/n"}),
        ("tokenizer_config.json", {"tokenizer_file": "/data/a.json", "special_tokens_map_file": "/data/b.json"}),
        ("tokenizer_config.json", {"fast_tokenizer_files": ["tokenizer.4.json"]}),
        (ADAPTER, {BASE: None, "shadow_model": "mirror", "auto_mapping": {"parent_library": "own_code"}}),
        (ADAPTER, {BASE: "", "prompt_tuning_init": "TEXT", "tokenizer_name_or_path": "o/n"}),
        (PROCESSOR, {"repo_path": "o/n", "class_info_file": None}),
        ("a/modules.json", [{"path": "../1_Pooling", "type": "sentence_transformers.models.Pooling"}]),
        (PIPELINE, {"_name_or_path": "o/n", "vae": [None, None, {"pretrained_model_name_or_path": None}]}),
        ("README.md", "---\nprior:\n- o/n\n---\n"),
    ],
)
def test_a_field_that_no_loader_follows_is_no_reference(tmp_path, name, document):
    assert check(tmp_path, {name: document}).references == []


def test_a_path_that_a_loader_joins_to_the_folder_does_not_depend_on_the_working_directory(tmp_path):
    (reference,) = check(tmp_path / "model", {"modules.json": [{"path": "../other"}]}).references
    assert Path(reference.value).resolve() == (tmp_path / "other").resolve()


@pytest.mark.parametrize("value", [None, 1, "\ud800", [], [[{}]], {"a": [None]}])
def test_values_of_any_type_are_read(tmp_path, value):
    keys = (BASE, "revision", "auto_map", "backbone", "attn_implementation", "types", "weight_map", "class_info_file")
    names = (ADAPTER, CONFIG, PROCESSOR, PIPELINE, "modules.json", "router_config.json", "a.index.json")
    for document in ([value], dict.fromkeys(keys, value) | {"model_type": "detr"}):
        assert check(tmp_path, dict.fromkeys(names, document)).problems == []


@pytest.mark.parametrize(
    "front",
    ["prior:\n- o/n", "{prior: [o/n]}", '"pri\\x6fr": [o/n]', "a: &a [o/n]\nprior: *a", "a: &a {prior: [o/n]}\n<<: *a"],
)
def test_a_pipelines_card_names_its_prior_in_any_form_of_yaml(tmp_path, front):
    found = check(tmp_path, {"model_index.json": {}, "README.md": f"---\n{front}\n---\nprior:\n- o/text\n"})
    assert [(each.file, each.address, each.is_model) for each in found.references] == [("README.md", "hf://o/n", True)]


def test_the_usual_form_of_a_prior_is_found_without_a_yaml_parser(tmp_path, monkeypatch):
    monkeypatch.setitem(sys.modules, "yaml", None)
    found = check(tmp_path, {"model_index.json": {}, "README.md": "---\nprior:\n- o/n\ntags:\n- a\n---\n"})
    assert [each.address for each in found.references] == ["hf://o/n"]
