"""The page gives no verdict wherever ``glasslog verify`` refuses or follows what a configuration names."""

import json
from itertools import product

import pytest

from explorer.javascript import ask
from glasslog_artifacts.weights.loader_pointers import read_pointers

pytestmark = pytest.mark.unit

NAMES = (
    "config.json",
    "sub/Config.v2.json",
    "tokenizer_config.json",
    "preprocessor_config.json",
    "adapter_config.json",
    "modules.json",
    "router_config.json",
    "sentence_bert_config.json",
    "model_index.json",
    "model.safetensors.index.json",
)
KEYS = [
    "other",
    "auto_map",
    "vocab_file",
    "subfolder",
    "transformers_weights",
    "base_model_name_or_path",
    "attn_implementation",
    "backbone",
    "architecture",
    "tokenizer_name_or_path",
    "tokenizer_class",
    "audio_tokenizer_name_or_path",
    "class_info_file",
    "shadow_model",
    "fast_tokenizer_files",
    "weight_map",
    "type",
    "path",
    "types",
    "pretrained_model_name_or_path",
    "repo",
    "checkpoint_path",
    "impl",
]
VALUES = ("org/name", "org/name--code.Class", "../../x.y", "/abs/x.y", ".git/x", "a/../.cache/huggingface/x", "GIT~1/x")
USUAL = {
    "config.json": {
        "_name_or_path": "/home/me/.cache/huggingface/hub/model",
        "architectures": ["LlamaForCausalLM"],
        "auto_map": {"AutoModel": "modeling.Model"},
        "attn_implementation": "flash_attention_2",
        "id2label": {"0": "and/or", "1": ".git"},
        "rope_scaling": {"type": "linear"},
        "time_step_limit": [0, float("inf")],
    },
    "tokenizer_config.json": {
        "chat_template": "{% if x %}../ {{ y }}{% endif %}",
        "eos_token": "</s>",
        "name_or_path": "org/name",
        "tokenizer_class": "LlamaTokenizer",
        "tokenizer_file": "/home/user/.cache/huggingface/hub/tokenizer.json",
    },
    "modules.json": [{"path": "1_Pooling", "type": "sentence_transformers.models.Pooling"}],
    "model.safetensors.index.json": {"weight_map": {"layer.weight": "model-00001-of-00002.safetensors"}},
}


def list_documents(key, value):
    """Return the shapes in which loaders find a field."""
    field = {key: value}
    return [
        {"model_type": "any", "limit": float("inf"), **field},
        {key: [value, "Class"]},
        {key: {"inner": value}},
        {key: {value: "inner"}, "structure": 1},
        {"model_type": "any", "model_args": field, "custom_pipelines": {"task": field}},
        {"part": ["library", "Class", field]},
        [field],
    ]


def find_doubts(folders):
    questions = [{"do": "references", "files": [(name, data.hex()) for name, data in each.items()]} for each in folders]
    return ask("files", questions)


def is_followed(files):
    found = read_pointers(files.get, list(files), ["model.safetensors"], "/models/m")
    return bool(found.problems or found.references)


def test_the_page_doubts_all_that_the_command_refuses_or_follows():
    folders = [
        {name: json.dumps(document).encode()}
        for name, key, value in product(NAMES, KEYS, VALUES)
        for document in list_documents(key, value)
    ]
    folders += [
        {"config.json": b'{"model_type": "rag"}'},
        {"adapter_config.json": '{"base_model_name_or_path": "org/name"}'.encode("utf-16")},
        {"model_index.json": b"{}", "README.md": b"---\nprior: org/name\n---\n"},
    ]
    followed = list(filter(is_followed, folders))
    assert len(followed) > len(folders) // 10
    assert [files for files, doubts in zip(followed, find_doubts(followed), strict=True) if not doubts] == []


def test_a_usual_configuration_raises_no_doubt():
    files = {name: json.dumps(document).encode() for name, document in USUAL.items()}
    assert (is_followed(files), find_doubts([files])) == (False, [[]])
