"""Chains from a base model through a run to a release, with tiny transformers and PEFT models (K13, K15)."""

from __future__ import annotations

import shutil
import subprocess
import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.model import Derivation, Model
from glasslog_artifacts.weights.model_digests import measure
from glasslog_host.errors import OperatingError
from glasslog_lab.derivation.model_linking import Link, Weights, link_model, link_start, redo
from glasslog_lab.recorder.journal import list_journals
from support.waiting import PATIENCE

torch: Any = pytest.importorskip("torch", reason="torch is not installed: `deploy/run frameworks` has it")
transformers: Any = pytest.importorskip("transformers", reason="transformers is not installed")
peft: Any = pytest.importorskip("peft", reason="peft is not installed")
safetensors: Any = pytest.importorskip("safetensors.torch", reason="safetensors is not installed")
pytestmark = pytest.mark.filterwarnings("ignore")

from glasslog_lab.recorder.huggingface import callback  # noqa: E402  only where torch is installed
from glasslog_lab.recorder.torch import attach  # noqa: E402  only where torch is installed

STEPS = 2
TOKENS = torch.arange(16).reshape(2, 8)
SIZES = {"vocab_size": 40, "hidden_size": 16, "intermediate_size": 24, "num_hidden_layers": 2, "num_attention_heads": 2}
DECODER = SIZES | {"num_key_value_heads": 1, "max_position_embeddings": 16}
CONFIGS: dict[str, Callable[[], Any]] = {
    "llama": lambda: transformers.LlamaConfig(**DECODER, tie_word_embeddings=True),
    "untied": lambda: transformers.LlamaConfig(**DECODER),
    "mixtral": lambda: transformers.MixtralConfig(**DECODER, num_local_experts=4),
    "qwen3-moe": lambda: transformers.Qwen3MoeConfig(
        **DECODER, num_experts=4, num_experts_per_tok=2, moe_intermediate_size=8, head_dim=8
    ),
    "gpt2": lambda: transformers.GPT2Config(vocab_size=40, n_embd=16, n_layer=2, n_head=2, n_positions=16),
    "bert": lambda: transformers.BertConfig(**SIZES),
    "t5": lambda: transformers.T5Config(
        vocab_size=40, d_model=16, d_kv=8, d_ff=24, num_layers=1, num_heads=2, decoder_start_token_id=0
    ),
}


def read(path: Path) -> Weights:
    return Weights(path, measure(path, digests=("tensors",)))


def edit(source: Path, target: Path, change: Callable[[dict[str, Any]], object]) -> Path:
    """Copy a saved model with its tensors changed."""
    tensors = {
        name: tensor.clone()
        for file in source.glob("*.safetensors")
        for name, tensor in safetensors.load_file(file).items()
    }
    change(tensors)
    target.mkdir(exist_ok=True)
    safetensors.save_file(tensors, target / "model.safetensors", {"format": "pt"})
    return target


def load_base(folder: Path, kind: str, dtype: Any = torch.float32, seed: int = 0) -> Any:
    """Save a bfloat16 base model, and load it as a training script does."""
    torch.manual_seed(seed)
    saved = {"bert": "MaskedLM", "t5": "Seq2SeqLM"}.get(kind, "CausalLM")
    getattr(transformers, f"AutoModelFor{saved}").from_config(CONFIGS[kind]()).bfloat16().save_pretrained(folder)
    if kind == "gpt2":  # as on the Hub: without the prefix, and with attention masks

        def as_published(tensors: dict[str, Any]) -> None:
            for name in list(tensors):
                tensors[name.removeprefix("transformer.")] = tensors.pop(name)
            tensors |= {f"h.{layer}.attn.bias": torch.ones(1, 1, 16, 16).tril() for layer in range(2)}

        edit(folder, folder, as_published)
    loaded = "SequenceClassification" if kind == "bert" else saved
    return getattr(transformers, f"AutoModelFor{loaded}").from_pretrained(folder, dtype=dtype)


def train(folder: Path, model: Any, after_step: Callable[[int], object] = lambda _step: None) -> None:
    kind = model.config.model_type
    batch = {"pixel_values": torch.randn(2, 3, 16, 16)} if kind == "resnet" else {"input_ids": TOKENS}
    batch["labels"] = torch.tensor([0, 1]) if kind in ("bert", "resnet") else TOKENS
    optimizer = torch.optim.AdamW([weight for weight in model.parameters() if weight.requires_grad], lr=1e-3)
    attached = attach(folder / "records", model)
    for step in range(1, STEPS + 1):
        optimizer.zero_grad()
        model(**batch).loss.backward()
        optimizer.step()
        after_step(step)
    attached.close()


def train_lora(folder: Path, model: Any, name: str = "default", **options: Any) -> Any:
    config = peft.LoraConfig(**{"r": 2, "lora_alpha": 6, "target_modules": ["q_proj", "v_proj"]} | options)
    model = peft.get_peft_model(model, config, adapter_name=name)
    train(folder, model)
    model.save_pretrained(folder / "adapter")
    return model


@dataclass
class Chain:
    """A folder with ``base``, ``records`` and whatever the training saved."""

    folder: Path

    def link(self, name: str, candidates: Sequence[str] = ("adapter",), *, with_run: bool = True) -> Link:
        """Link a release, and redo the recipe with only the files that it needs."""
        model, journals = read(self.folder / name), list_journals(self.folder / "records") if with_run else []
        link = link_model(model, journals, read(self.folder / "base"), [self.folder / other for other in candidates])
        assert link is not None
        if link.recipe is not None:
            assert redo(link.recipe, model, link.needs) == link.fields["derivation"]
            assert link.fields["derivation"].new_parameters == 0
        return link

    def refuse(self, name: str, candidates: Sequence[str] = ("adapter",)) -> str:
        with pytest.raises(OperatingError) as caught:
            self.link(name, candidates)
        return str(caught.value)

    def start(self) -> Derivation:
        base = read(self.folder / "base")
        start = link_start(list_journals(self.folder / "records")[0], base)
        assert start.statement is not None
        assert start.recipe is not None
        derivation = redo(start.recipe, None, [base])
        assert Model.read(start.statement).derivation == derivation
        assert [source.digest for source in derivation.sources] == [{TENSORS: base.listed.root}]
        return derivation

    def nudge(self, name: str, pattern: str) -> str:
        """Copy a model with one element moved by two units in the last place."""

        def change(tensors: dict[str, Any]) -> None:
            flat = tensors[min(key for key in tensors if pattern in key)].view(-1)
            flat.view(torch.int32 if flat.dtype == torch.float32 else torch.int16)[flat.abs().argmax()] += 2

        return edit(self.folder / name, self.folder / "nudged", change).name


def checked(link: Link) -> str:
    return str(link.fields["derivation"].checked)


def count_trained(model: Any) -> int:
    return sum(weight.numel() for weight in model.parameters() if weight.requires_grad)


@pytest.fixture(scope="module")
def lora(tmp_path_factory: pytest.TempPathFactory) -> Chain:
    """The usual fine-tune by the Trainer: a tied bfloat16 base, LoRA in float32, merged, cast and sharded."""
    folder = tmp_path_factory.mktemp("lora")
    config = peft.LoraConfig(r=2, lora_alpha=6, target_modules=["q_proj", "v_proj"])
    model = peft.get_peft_model(load_base(folder / "base", "llama"), config)
    run_trainer(folder, model)
    model.save_pretrained(folder / "adapter")
    model.merge_and_unload().bfloat16().save_pretrained(folder / "merged", max_shard_size="4KB")
    return Chain(folder)


def run_trainer(folder: Path, model: Any) -> None:
    arguments = transformers.TrainingArguments(
        folder / "out", max_steps=4, save_steps=2, learning_rate=0.01, report_to=[], use_cpu=True, disable_tqdm=True
    )
    rows = [{"input_ids": row, "labels": row} for row in TOKENS]
    transformers.Trainer(model, arguments, train_dataset=rows, callbacks=[callback(folder / "records")]).train()


def test_merged_and_cast_lora_links_to_the_last_state(lora: Chain) -> None:
    link = lora.link("merged", ["out", "adapter"])
    assert (link.step, checked(link), link.fields["derivation"].dropped_parameters) == (4, "rounding", 0)
    assert [operation.name for operation in link.fields["operations"]] == ["adapter", "tied", "merged-adapter", "cast"]
    assert [source.digest for source in link.fields["derivation"].sources] == [
        link.fields["recorded"][0].params_root.digest
    ]
    assert link == lora.link("merged", ["out"]), "the last checkpoint has the same adapter"
    start = lora.start()
    assert (start.checked, start.new_parameters, start.dropped_parameters) == ("exact", 2 * (64 + 48), 0)


def test_redoing_a_merge_names_the_missing_files(lora: Chain) -> None:
    link, base = lora.link("merged"), read(lora.folder / "base")
    assert link.recipe is not None
    with pytest.raises(OperatingError, match=f"MODEL-14 .*{base.listed.root.hex()}"):
        redo(link.recipe, read(lora.folder / "merged"), [read(lora.folder / "adapter")])
    with pytest.raises(OperatingError, match="MODEL-08 the recipe is for content root"):
        redo(link.recipe, read(lora.folder / lora.nudge("merged", "q_proj")), link.needs)


@pytest.mark.parametrize(("name", "step"), [("adapter", 4), ("out/checkpoint-2", 2)])
def test_adapter_alone_needs_no_other_file(lora: Chain, name: str, step: int) -> None:
    link = lora.link(name, [])
    assert (link.step, checked(link), link.needs) == (step, "exact", ())


def test_merge_of_a_mid_run_adapter_is_matched_by_digest(lora: Chain) -> None:
    shutil.copytree(lora.folder / "out/checkpoint-2", lora.folder / "misnamed/checkpoint-4")
    base = transformers.AutoModelForCausalLM.from_pretrained(lora.folder / "base", dtype=torch.bfloat16)
    merged = peft.PeftModel.from_pretrained(base, lora.folder / "out/checkpoint-2").merge_and_unload()
    merged.save_pretrained(lora.folder / "early")
    assert lora.link("early", ["adapter", "misnamed"]).step == 2
    assert "is not the merge of the adapter" in lora.refuse("early")


def test_false_releases_are_refused_with_their_cause(lora: Chain) -> None:
    assert "1 of 256 elements differ by more than rounding" in lora.refuse(lora.nudge("merged", "q_proj"))
    assert "'model.layers.0.mlp.up_proj.weight' differs from step 4" in lora.refuse(lora.nudge("merged", "up_proj"))
    assert "lora_B.weight' differs from step 4" in lora.refuse(lora.nudge("adapter", "lora_B"))
    assert "unchanged weights of the base model" in lora.refuse("base")
    assert "unchanged weights of the base model" in lora.refuse("base", [])
    unmerged = lora.refuse("merged", ["out/checkpoint-2"])
    assert "no saved adapter of step 4 was found, and no other adapter reproduces it. Next: name the saved" in unmerged

    def swap(tensors: dict[str, Any]) -> None:
        first, second = (f"model.layers.{layer}.mlp.up_proj.weight" for layer in range(2))
        tensors[first], tensors[second] = tensors[second], tensors[first]

    assert "differ from step 4" in lora.refuse(edit(lora.folder / "merged", lora.folder / "swapped", swap).name)
    cut = edit(lora.folder / "adapter", lora.folder / "cut", lambda tensors: tensors.popitem())
    assert "which is a part of the adapter" in lora.refuse(cut.name)


def test_another_base_is_refused(lora: Chain) -> None:
    [journal] = list_journals(lora.folder / "records")
    load_base(lora.folder / "other", "llama", seed=1)
    load_base(lora.folder / "unrelated", "gpt2")
    for name in ("other", "unrelated", "merged", lora.nudge("base", "down_proj")):
        with pytest.raises(OperatingError, match=r"MODEL-11 run .* did not start from"):
            link_start(journal, read(lora.folder / name))
    with pytest.raises(OperatingError, match=r"MODEL-06 the merge .* none of the given weights has"):
        link_model(read(lora.folder / "merged"), [journal], read(lora.folder / "other"), [lora.folder / "adapter"])
    assert link_model(read(lora.folder / "unrelated"), [journal], None, [lora.folder]) is None


def test_first_state_is_traced_back_to_a_content_root(lora: Chain) -> None:
    [journal] = list_journals(lora.folder / "records")
    start = link_start(journal, read(lora.folder / "base").listed.root)
    assert start.recipe is not None
    assert redo(start.recipe, None, []).checked == "recorder"
    with pytest.raises(OperatingError, match="MODEL-12"):
        link_start(journal, read(lora.folder / "merged").listed.root)


VARIANTS: dict[str, tuple[str, dict[str, Any], str]] = {
    "mixtral": ("mixtral", {}, "q_proj"),
    "mixtral experts": ("mixtral", {"target_modules": ["q_proj", "gate", "w1", "w2", "w3"]}, "experts.1.w3"),
    "qwen3-moe experts": ("qwen3-moe", {"target_modules": "all-linear"}, "experts.2.down_proj"),
    "gpt2": ("gpt2", {"target_modules": ["c_attn", "c_proj"]}, "attn.c_proj.weight"),
    "bert": (
        "bert",
        {"target_modules": ["query"], "task_type": "SEQ_CLS", "modules_to_save": ["pooler"]},
        "query.weight",
    ),
    "biases": ("gpt2", {"target_modules": ["c_attn"], "bias": "all"}, "c_attn.bias"),
    "t5": ("t5", {"target_modules": ["q", "v"]}, ".q."),
    "embeddings": ("untied", {"target_modules": ["embed_tokens", "lm_head"]}, "embed_tokens"),
    "tied embeddings": ("llama", {"target_modules": ["embed_tokens"]}, "embed_tokens"),
    "tied output": ("llama", {"target_modules": ["lm_head"]}, "embed_tokens"),
    "both tied": ("llama", {"target_modules": ["embed_tokens", "lm_head"]}, "embed_tokens"),
    "rslora": ("llama", {"use_rslora": True, "r": 3}, "q_proj"),
    "patterns": ("llama", {"rank_pattern": {"v_proj": 4}, "alpha_pattern": {"layers.1.self_attn.q_proj": 1}}, "q_proj"),
    "dora": ("llama", {"use_dora": True}, "q_proj"),
    "dora gpt2": ("gpt2", {"use_dora": True, "target_modules": ["c_attn"]}, "c_attn.weight"),
    "named": ("llama", {"name": "sums"}, "q_proj"),
}


@pytest.mark.parametrize("variant", VARIANTS)
def test_adapters_of_other_architectures_and_kinds(tmp_path: Path, variant: str) -> None:
    kind, options, tensor = VARIANTS[variant]
    model, chain = train_lora(tmp_path, load_base(tmp_path / "base", kind), **options), Chain(tmp_path)
    start = chain.start()
    if kind == "gpt2":
        assert start.dropped_parameters == 2 * 16 * 16
    if kind != "bert" and "bias" not in options:
        assert start.new_parameters == count_trained(model)
    assert checked(chain.link("adapter/sums" if "name" in options else "adapter")) == "exact"
    merged = model.merge_and_unload()
    for dtype in (torch.float32, torch.bfloat16):
        merged.to(dtype).save_pretrained(tmp_path / "merged")
        link = chain.link("merged")
        assert (link.step, checked(link)) == (STEPS, "rounding")
        assert checked(chain.link("merged", with_run=False)) == "rounding"
        assert tensor in chain.refuse(chain.nudge("merged", tensor))


@pytest.mark.parametrize("dtype", ["bfloat16", "float16"])
@pytest.mark.parametrize("method", ["plain", "safe", "cast first"])
def test_merge_in_sixteen_bits(tmp_path: Path, dtype: str, method: str) -> None:
    model, chain = train_lora(tmp_path, load_base(tmp_path / "base", "llama", torch.bfloat16)), Chain(tmp_path)
    if method == "cast first":
        model.to(getattr(torch, dtype))
    model.merge_and_unload(safe_merge=method == "safe").to(getattr(torch, dtype)).save_pretrained(tmp_path / "merged")
    assert checked(chain.link("merged")) == "rounding"
    assert "q_proj" in chain.refuse(chain.nudge("merged", "q_proj"))


def test_resized_embeddings_count_as_new(tmp_path: Path) -> None:
    base = load_base(tmp_path / "base", "llama")
    base.resize_token_embeddings(44)
    model, chain = train_lora(tmp_path, base), Chain(tmp_path)
    assert chain.start().new_parameters == count_trained(model) + 2 * 44 * 16
    model.merge_and_unload().bfloat16().save_pretrained(tmp_path / "merged")
    assert checked(chain.link("merged")) == "rounding"


def test_merge_that_cannot_be_redone_says_so(tmp_path: Path) -> None:
    model = train_lora(tmp_path, load_base(tmp_path / "base", "gpt2"), target_modules=["c_attn"], lora_bias=True)
    model.merge_and_unload().save_pretrained(tmp_path / "merged")
    assert "lora_B.bias, and such a merge cannot be recomputed" in Chain(tmp_path).refuse("merged")
    assert checked(Chain(tmp_path).link("adapter")) == "exact"


def test_adapter_of_another_method_links_alone_but_not_merged(tmp_path: Path) -> None:
    model, chain = peft.get_peft_model(load_base(tmp_path / "base", "llama"), peft.IA3Config()), Chain(tmp_path)
    train(tmp_path, model)
    model.save_pretrained(tmp_path / "adapter")
    model.merge_and_unload().save_pretrained(tmp_path / "merged")
    assert chain.link("adapter").fields["operations"][0].name == "adapter"
    assert "only merges of LoRA adapters can be recomputed" in chain.refuse("merged")
    assert "which was trained up to step 2" in chain.refuse("base")


def test_adapter_on_convolutions_with_batch_statistics(tmp_path: Path) -> None:
    config = transformers.ResNetConfig(embedding_size=4, hidden_sizes=[4], depths=[1], layer_type="basic")
    base, chain = transformers.ResNetForImageClassification(config), Chain(tmp_path)
    base.save_pretrained(tmp_path / "base")
    model = train_lora(tmp_path, base, target_modules=["convolution"])
    model.merge_and_unload().save_pretrained(tmp_path / "merged")
    assert chain.start().checked == "exact"
    assert [checked(chain.link(name)) for name in ("adapter", "merged")] == ["exact", "rounding"]


@pytest.mark.parametrize("kind", ["llama", "mixtral", "qwen3-moe", "gpt2", "t5"])
def test_full_fine_tune_needs_no_intermediate_file(tmp_path: Path, kind: str) -> None:
    model, chain = load_base(tmp_path / "base", kind), Chain(tmp_path)
    train(tmp_path, model)
    assert (chain.start().checked, chain.start().new_parameters) == ("exact", 0)
    model.save_pretrained(tmp_path / "float32", max_shard_size="8KB")
    saved = {name: tensor.clone() for name, tensor in model.state_dict().items()}
    model.bfloat16().save_pretrained(tmp_path / "bfloat16")
    model.float().load_state_dict(saved)
    model.half().save_pretrained(tmp_path / "float16")
    for name, how in (("float32", "exact"), ("bfloat16", "recorder")):
        link = chain.link(name, [])
        assert (link.step, checked(link), link.needs, link.fields["derivation"].dropped_parameters) == (2, how, (), 0)
        chain.refuse(chain.nudge(name, "experts.1" if "experts" in str(saved.keys()) else ".weight"), [])
    assert "is saved as F16 and run 'run' trained in F32" in chain.refuse("float16", [])
    assert checked(chain.link("float16", ["float32"])) == "exact"
    cause = "found in no recorded step" if kind == "gpt2" else "started from, not those that it produced"
    assert cause in chain.refuse("base", [])
    cut = edit(tmp_path / "float32", tmp_path / "cut", lambda tensors: tensors.pop(sorted(tensors)[len(tensors) // 2]))
    chain.refuse(cut.name, [])


def test_experts_keep_their_place_and_their_values(tmp_path: Path) -> None:
    model, chain = load_base(tmp_path / "base", "mixtral"), Chain(tmp_path)
    train(tmp_path, model)
    model.save_pretrained(tmp_path / "tuned")

    def swap(tensors: dict[str, Any]) -> None:
        first, second = (f"model.layers.0.block_sparse_moe.experts.{expert}.w2.weight" for expert in range(2))
        tensors[first], tensors[second] = tensors[second], tensors[first]

    assert "experts.0.w2.weight" in chain.refuse(edit(tmp_path / "tuned", tmp_path / "swapped", swap).name, [])
    for name in ("experts.3.w1", "moe.gate"):
        with pytest.raises(OperatingError, match=r"MODEL-11 .* had other values"):
            link_start(list_journals(tmp_path / "records")[0], read(tmp_path / chain.nudge("base", name)))


def test_full_checkpoint_of_the_trainer(tmp_path: Path) -> None:
    run_trainer(tmp_path, load_base(tmp_path / "base", "mixtral"))
    chain = Chain(tmp_path)
    assert (tmp_path / "out/checkpoint-2/optimizer.pt").exists()
    assert chain.link("out/checkpoint-2", []).step == 2
    early = transformers.AutoModelForCausalLM.from_pretrained(tmp_path / "out/checkpoint-2", dtype=torch.float16)
    early.save_pretrained(tmp_path / "early")
    assert chain.link("early", ["out"]).step == 2


def test_adapter_saved_at_a_step_without_a_tensor_list(tmp_path: Path) -> None:
    model = peft.get_peft_model(load_base(tmp_path / "base", "llama"), peft.LoraConfig(r=2))
    train(tmp_path, model, lambda step: model.save_pretrained(tmp_path / f"step-{step}"))
    assert Chain(tmp_path).link("step-1", []).step == 1


def test_model_without_a_run_is_a_cast_of_its_base_or_nothing(tmp_path: Path) -> None:
    load_base(tmp_path / "base", "gpt2", torch.float16).save_pretrained(tmp_path / "half", max_shard_size="4KB")
    chain, base = Chain(tmp_path), read(tmp_path / "base")
    link = chain.link("half", with_run=False)
    assert (link.journal, link.step, checked(link), link.fields["recorded"]) == (None, None, "exact", ())
    assert link_model(read(tmp_path / chain.nudge("half", "c_fc.weight")), [], base, []) is None
    assert link_model(base, [], base, []) is None


SHARDED = """
import sys, torch, torch.distributed as distributed
from safetensors.torch import save_file
from torch.distributed.checkpoint.state_dict import StateDictOptions, get_model_state_dict
from torch.distributed.device_mesh import init_device_mesh
from torch.distributed.fsdp import fully_shard

distributed.init_process_group("gloo")
torch.manual_seed(0)
model = torch.nn.Sequential(torch.nn.Linear(5, 5), torch.nn.Linear(5, 5)).bfloat16()
if distributed.get_rank() == 0:
    save_file(model.state_dict(), sys.argv[1] + "/base/model.safetensors")
fully_shard(model.float(), mesh=init_device_mesh("cpu", (2,)))
optimizer = torch.optim.SGD(model.parameters(), lr=0.1)
model(torch.ones(3, 5)).square().sum().backward()
optimizer.step()
whole = get_model_state_dict(model, options=StateDictOptions(full_state_dict=True, cpu_offload=True))
if distributed.get_rank() == 0:
    save_file({name: tensor.bfloat16() for name, tensor in whole.items()}, sys.argv[1] + "/release.safetensors")
distributed.destroy_process_group()
"""


def test_bfloat16_release_of_an_fsdp2_run(tmp_path: Path) -> None:
    (tmp_path / "base").mkdir()
    (tmp_path / "train.py").write_text(SHARDED)
    record = [sys.executable, "-m", "glasslog_cli", "record", "--folder", "records", "--gather", "--"]
    ranks = [
        sys.executable,
        "-m",
        "torch.distributed.run",
        "--standalone",
        "--local-addr",
        "127.0.0.1",
        "--nproc-per-node",
        "2",
    ]
    done = subprocess.run(
        [*record, *ranks, "train.py", "."],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        timeout=3 * PATIENCE,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    link = Chain(tmp_path).link("release.safetensors", [])
    assert (link.step, checked(link)) == (1, "recorder")
    assert link.journal is not None
    assert link_start(link.journal, read(tmp_path / "base")).statement is not None
