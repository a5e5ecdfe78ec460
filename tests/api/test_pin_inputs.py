"""What `pin` makes of its arguments and of model cards, before it needs a node."""

import pytest

from glasslog.predicates._source_names import list_base_sources
from glasslog_api.parts.declared_parents import read_declarations
from glasslog_api.parts.model_cards import refer_to_bases
from glasslog_api.pin.targets import is_selected
from glasslog_lab.formats.huggingface import read_declared
from support.command_line import run_cli


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        ([], "no model is given"),
        (["folder"], "add --source"),
        (["org/name"], "write hf://org/name"),
        (["hf://org/name", "--include", "*.json", "vocab.txt"], "--include '*.json' --include vocab.txt"),
        (["--include", "a.txt", "onnx/", "hf://org/name"], "--include a.txt --include onnx/"),
        (["m.gguf", "--source", "https://models.example/one", "--include", "a", "b"], "--include a --include b"),
        (["s3://key:secret@bucket/model"], "add --source"),
        (["folder", "--source", "HF://org/name"], "not read from there"),
        (["folder", "--source", "file:///home/me/model"], "not a public URI"),
        (["folder", "--source", "C:\\models\\one"], "not a public URI"),
        (["folder", "--source", "https://me:secret@models.example/one"], "would be public"),
        (["folder", "--source", "https://models.example/one?token=secret"], "would be public"),
        (["one", "two", "--source", "https://models.example/one"], "several are given"),
        (["hf://org/name", "--source", "https://models.example/one"], "its own source"),
        (["hf://datasets/org/name"], "only models"),
        (["hf://org/name@v1/onnx"], "hf://org/name@v1 --include 'onnx*'"),
        (["hf://org/name", "--include", "/home/alice/config.json"], "absolute path"),
        (["hf://org/name", "--include", ""], "pattern is empty"),
        (["hf://org/name", "--all"], "--all checks your pins"),
        (["hf://"], "does not name a Hub repository"),
    ],
)
def test_bad_arguments_are_refused_before_anything_is_read(words, expected):
    outcome = run_cli("pin", *words)
    assert outcome.returncode == 2
    assert expected in " ".join(outcome.stderr.split())
    assert "secret" not in outcome.stderr


def test_patterns_select_files_as_the_hubs_client_does():
    client = pytest.importorskip("huggingface_hub.utils")
    names = ["a.json", "A.JSON", "onnx/a.json", "onnx/deep/model.onnx", "onnx.txt", "model.safetensors"]
    for pattern in ("*.json", "onnx/", "onnx", "onnx/*.onnx", "[am]*", "model.safetensors"):
        expected = list(client.filter_repo_objects(names, allow_patterns=pattern))
        assert [name for name in names if is_selected(name, [pattern])] == expected


@pytest.mark.parametrize(
    ("front", "licence", "has_problem"),
    [
        ("license: apache-2.0", "Apache-2.0", False),
        ("license: [mit, cc-by-nc-4.0]", "MIT AND CC-BY-NC-4.0", False),
        ("license: llama3.1", "LicenseRef-llama3.1", False),
        (
            "license: other\nlicense_name: ours\nlicense_link: https://opensource.org/license/mit",
            "LicenseRef-ours",
            False,
        ),
        ("license: other\nlicense_name: mit-license", "LicenseRef-mit-license", False),
        ("license: other\nlicense_name: qwen-research", "LicenseRef-qwen-research", False),
        ("license: other\nlicense_name: MIT OR Apache 2.0", "LicenseRef-MIT-OR-Apache-2.0", False),
        ("license: other\nlicense_name: llama3.1", "LicenseRef-other-llama3.1", False),
        ("license: [mit, other]\nlicense_name: ours", "MIT AND LicenseRef-ours", False),
        ("license: mit\nlicense_name: mit-license", "MIT", False),
        ("license: other\nlicense_link: https://opensource.org/license/mit", None, True),
        ("license: other\nlicense_name: https://opensource.org/license/mit", None, True),
        ("license: other\nlicense_name: custom", None, True),
        ("license: mit\nmodel-index: 5\nbase_model_relation: cousin", "MIT", False),
        ("tags: [mit]", None, False),
        ("license: [mit, other]", None, True),
        ("license: [mit, 5]", None, True),
        ("license: unknown", None, True),
        ("license: {name: mit}", None, True),
        ("license: mit\nlicense: gpl-3.0", None, True),
        ("license: [mit", None, True),
        ("- mit", None, True),
    ],
)
def test_a_licence_is_neither_guessed_nor_understated(front, licence, has_problem):
    declared = read_declared(f"---\n{front}\n---\nMIT License".encode())
    assert (declared.licence, bool(declared.problems)) == (licence, has_problem)


@pytest.mark.parametrize("data", [b"", b"# No front matter", b"---\nlicense: mit\n", b"---\n\xff\xfe\n---\n"])
def test_a_card_without_readable_front_matter_declares_nothing(data):
    assert read_declared(data)[:3] == (None, (), None)


def name_bases(names):
    return [base.name for base in refer_to_bases(names, {}.get, "hf://org/model")]


@pytest.mark.parametrize("front", ["base_model: {name: org/restricted}", "base_model: [org/restricted"])
def test_a_base_that_cannot_be_read_leaves_a_mark(front):
    declared = read_declared(f"---\nlicense: mit\n{front}\n---\n".encode())
    assert name_bases(declared.base_models) == ["(an unreadable base of hf://org/model)"]


def test_a_long_list_of_bases_ends_with_a_mark_and_no_path_is_quoted():
    assert name_bases([f"org/base-{number}" for number in range(100)])[-1] == "(further bases of hf://org/model)"
    private = ["/home/alice/project", "C:\\runs", "https://bob:secret@host/model"]
    assert name_bases(private) == ["(a base at a path or address of hf://org/model)"]


@pytest.mark.parametrize(
    "start", ["\n---\n", "---\ntags: [a]\ntags: [b]\n", "---\ntags: &shared [a]\nother: *shared\n"]
)
def test_a_card_that_the_hub_reads_keeps_its_licence_and_base(start):
    declared = read_declared(f"{start}license: mit\nbase_model:\n- org/base\nlanguage: en\n---\n".encode())
    assert (declared.licence, declared.base_models) == ("MIT", ("org/base",))


def test_a_licence_name_adds_to_a_standard_licence_and_an_adapter_declares_its_base():
    declared = read_declared(b"---\nlicense: mit\nlicense_name: acme-noncommercial\n---\n")
    assert declared.licence == "MIT AND LicenseRef-acme-noncommercial"
    adapter = {"adapter_config.json": b'{"base_model_name_or_path": "org/base"}'}
    assert read_declarations(adapter.get).base_models == ("org/base",)
    assert read_declarations({"adapter_config.json": b"[]"}.get).base_models == ()


@pytest.mark.parametrize(
    "name",
    [
        "hf.co/old/base:Q4_K_M",
        "HTTP://WWW.HuggingFace.co/old/base/",
        "https://huggingface.co/old/base/tree/main",
        "https://huggingface.co/models/old/base/resolve/v1/model.safetensors?download=true",
        "https://bob:secret@huggingface.co/old/base.git",
        "hf://models/old/base@refs/pr/1",
        "old/base@v1",
        "old/base/blob/main/config.json",
    ],
)
def test_any_address_of_a_base_gives_its_written_and_present_name(name):
    (base,) = refer_to_bases([name], {"old/base": "new/base"}.get, "hf://org/model")
    assert (base.name, base.uri) == ("old/base", "hf://new/base")


def test_two_names_of_one_base_are_both_kept():
    (base,) = refer_to_bases(["new/base", "old/base"], {"old/base": "new/base"}.get, "hf://org/model")
    assert list_base_sources(base) == ["hf://new/base", "hf://old/base"]


@pytest.mark.parametrize("name", ["hf://datasets/org/x", "hf.co/spaces/org/x", "hf.co.example/org/x", "runs/7/final"])
def test_other_addresses_name_no_base(name):
    assert [base.uri for base in refer_to_bases([name], {}.get, "hf://org/model")] == [None]


def test_only_repository_names_become_sources():
    names = ["gpt2", "org/base", "https://huggingface.co/org/other", "llama", "a checkpoint", "my\nmodel"]
    bases = refer_to_bases(names, {"gpt2": "openai-community/gpt2"}.get, "hf://org/model")
    assert [base.uri for base in bases] == [
        "hf://openai-community/gpt2",
        "hf://org/base",
        "hf://org/other",
        *[None] * 3,
    ]
    assert [base.name for base in bases] == [*names[:-1], "my?model"]
