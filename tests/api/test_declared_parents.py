"""The parents that a model's files name are read in every form that mergekit accepts."""

import pytest

from glasslog_api.parts.declared_parents import read_declarations
from glasslog_api.parts.model_cards import refer_to_bases
from glasslog_lab.formats.huggingface import UNREADABLE_BASE

CONFIGURATION = "mergekit_config.yml"
FORMS = {
    "models": "models:\n- model: org/a\n- model: org/b\n  parameters: {weight: 1e-1}\nbase_model: org/c\n",
    "slices": """
slices:
  - sources:
      - {model: org/a, layer_range: [0, 8]}
      - {model: org/b, layer_range: [0, 8]}
    base_model: org/c
  - sources: [{model: org/a, layer_range: [8, 16]}]
base_model: null
""",
    "modules": """
modules:
  text_decoder: {models: [{model: org/a}, {model: org/b}]}
  model: {slices: [{sources: [{model: org/c, layer_range: [0, 2]}]}]}
""",
    "adapter and revision": "models:\n- model: org/a@v1+org/b@v2\n- model: org/c\ntokenizer_source: org/d\n",
    "mappings": """
models:
  - model: {model: {path: org/a, revision: v1}, lora: {path: org/b}}
  - model: {model: org/c, lora: null, override_architecture: LlamaForCausalLM}
""",
    "anchors": """
definitions: [&first org/a, &second {model: org/b}]
models:
  - model: *first
  - <<: *second
base_model: org/c
""",
    "stages": """
name: first
models: [{model: org/a}, {model: org/b}]
---
models: [{model: first}, {model: org/c}]
""",
    "experts": "base_model: org/a\nexperts:\n- source_model: org/b\nshared_experts:\n- source_model: org/c\n",
}


@pytest.mark.parametrize("form", FORMS)
def test_every_merged_model_is_found(form):
    file = "mergekit_moe_config.yml" if form == "experts" else CONFIGURATION
    declared = read_declarations({file: FORMS[form].encode()}.get)
    assert sorted(declared.base_models) == ["org/a", "org/b", "org/c"]
    assert (declared.relation, declared.problems) == ("merge", ())


@pytest.mark.parametrize("data", [b"", b"models: [", b"\xff\xfe\x00", b"models: [{model: [a]}]", b"[" * 100_000])
def test_an_unreadable_configuration_does_not_pass_for_one_without_parents(data):
    declared = read_declarations({CONFIGURATION: data}.get)
    assert declared.base_models == (UNREADABLE_BASE,)
    assert declared.problems


def test_aliases_are_not_expanded():
    levels = [f"a{level}: &a{level} [*a{level - 1}, *a{level - 1}]" for level in range(1, 200)]
    text = "\n".join(["a0: &a0 {model: org/a}", *levels, "models: *a199"])
    assert read_declarations({CONFIGURATION: text.encode()}.get).base_models == ("org/a",)


def test_no_folder_of_a_merge_is_quoted():
    data = b"models: [{model: secret}, {model: ./secret}, {model: /home/secret}, {model: org/a}]"
    names = read_declarations({CONFIGURATION: data}.get).base_models
    references = refer_to_bases(names, lambda _name: None, "hf://org/merged")
    assert "secret" not in repr(references)
    assert [each.uri for each in references] == ["hf://org/a", None]
