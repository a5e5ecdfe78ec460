"""Tiny, randomly initialised model folders for the loader comparison, saved by transformers and PEFT themselves."""

from __future__ import annotations

import json
import shutil
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import peft
import torch
import transformers
from safetensors.torch import load_file, save_file

WIDTH = 16
INDEX = "model.safetensors.index.json"
PICTURE = b"\x89PNG\r\n\x1a\n" + bytes(32)
DECOY_SEED = 1000


def edit_json(path: Path, **fields: Any) -> None:
    """Set fields of a JSON file. A link is replaced, so that its target does not change."""
    write(path, json.dumps(json.loads(path.read_text()) | fields).encode())


def write(path: Path, content: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.unlink(missing_ok=True)
    path.write_bytes(content)


def make_model(seed: int) -> Any:
    torch.manual_seed(seed)
    config = transformers.LlamaConfig(
        vocab_size=32,
        hidden_size=WIDTH,
        intermediate_size=WIDTH,
        num_hidden_layers=1,
        num_attention_heads=2,
        max_position_embeddings=64,
    )
    model = transformers.LlamaForCausalLM(config)
    model.generation_config.update(do_sample=True, top_k=seed + 2)
    return model


def save_tokenizer(folder: Path, seed: int) -> None:
    """Save a BPE tokenizer with three chat templates, one of which has a name like a document's."""
    letters = "abcdefghijklmnopqrstuvwxyz"
    letters = letters[seed % 26 :] + letters[: seed % 26]
    vocabulary = {token: number for number, token in enumerate(["<|endoftext|>", "Ġ", "th", "the", *letters])}
    tokenizer = transformers.GPT2Tokenizer(vocab=vocabulary, merges=[("t", "h"), ("th", "e")])
    tokenizer.chat_template = {name: f"{name} {seed} {{{{ messages }}}}" for name in ("default", "tool_use", "readme")}
    tokenizer.save_pretrained(folder)
    (folder / "vocab.json").write_text(json.dumps(vocabulary))
    (folder / "merges.txt").write_text("#version: 0.2\nt h\nth e\n")


def save_documents(folder: Path) -> None:
    write(folder / "README.md", b"# A tiny model\n")
    write(folder / "LICENSE", b"MIT License\n")
    write(folder / "assets/loss.png", PICTURE)


def save_plain(folder: Path, seed: int, **options: Any) -> None:
    make_model(seed).save_pretrained(folder, **options)
    save_tokenizer(folder, seed)
    save_documents(folder)


def save_legacy(folder: Path, seed: int) -> None:
    """Save a model as older libraries did: a pickle, and a tokenizer without ``tokenizer.json``."""
    save_plain(folder, seed)
    torch.save(load_file(folder / "model.safetensors"), folder / "pytorch_model.bin")
    (folder / "model.safetensors").unlink()
    (folder / "tokenizer.json").unlink()
    (folder / "added_tokens.json").write_text('{"<tool>": 30}')
    (folder / "special_tokens_map.json").write_text('{"pad_token": "<tool>"}')


def save_checkpoint(folder: Path, seed: int) -> None:
    make_model(seed + 500).save_pretrained(folder / "checkpoint-2")
    torch.save({"state": {0: {"exp_avg": torch.ones(4)}}, "param_groups": []}, folder / "checkpoint-2/optimizer.pt")
    (folder / "checkpoint-2/trainer_state.json").write_text('{"global_step": 2}')


def save_variants(folder: Path, seed: int, *, same: bool, **options: Any) -> None:
    """Save safetensors, an fp16 variant, a training checkpoint, and a pickle with the same or with other tensors."""
    make_model(seed).half().save_pretrained(folder, variant="fp16")
    save_plain(folder, seed, **options)
    torch.save(make_model(seed if same else seed + 600).state_dict(), folder / "pytorch_model.bin")
    save_checkpoint(folder, seed)


def save_adapter(folder: Path, seed: int, base: str) -> None:
    """Save a LoRA adapter whose matrices have the shape of the base's, so that one can pose as the other."""
    config = peft.LoraConfig(r=WIDTH, target_modules=["q_proj"], init_lora_weights=False, task_type="CAUSAL_LM")
    peft.get_peft_model(make_model(seed), config).save_pretrained(folder)
    edit_json(folder / "adapter_config.json", base_model_name_or_path=base)
    save_documents(folder)


def save_adapter_alone(folder: Path, seed: int, base: str | None = None) -> None:
    """Save an adapter with its base at a path relative to the folder. By default the base is outside the release."""
    base = base or str(folder.parent / "bases" / folder.name)
    save_adapter(folder, seed, base)
    save_tokenizer(folder, seed)
    make_model(seed).save_pretrained(folder / base)


def save_base_and_adapter(folder: Path, seed: int) -> None:
    """Save both in one folder. transformers loads that base, and PEFT loads the one that the adapter names."""
    save_adapter_alone(folder, seed + 800)
    save_plain(folder, seed)


def save_code(folder: Path, seed: int) -> None:
    """Save a model with ``auto_map``. Its code is never run, and some of it has names like documents."""
    save_plain(folder, seed)
    write(folder / "modeling_tiny.py", b"from .readme import Model\n")
    write(folder / "readme.py", b"class Model: ...\n")
    write(folder / "docs/tokenization.py", b"class Tokenizer: ...\n")
    write(folder / "custom_generate/generate.py", b"def generate(): ...\n")
    write(folder / "custom_generate/requirements.txt", b"torch\n")
    edit_json(folder / "config.json", auto_map={"AutoModelForCausalLM": "modeling_tiny.Model"})
    edit_json(folder / "tokenizer_config.json", auto_map={"AutoTokenizer": ["docs/tokenization.Tokenizer", None]})


def save_weights_pointer(folder: Path, seed: int, target: str, configuration: str = "config.json") -> None:
    save_plain(folder, seed)
    (folder / target).parent.mkdir(exist_ok=True)
    save_file(make_model(seed + 700).state_dict(), folder / target)
    if configuration != "config.json":
        shutil.copy(folder / "config.json", folder / configuration)
        edit_json(folder / "config.json", configuration_files=[configuration])
    edit_json(folder / configuration, transformers_weights=target)


def save_shard_pointer(folder: Path, seed: int, place: str) -> None:
    """Save a sharded model whose index names a last shard in another folder."""
    save_plain(folder, seed, max_shard_size="5KB")
    places = json.loads((folder / INDEX).read_text())["weight_map"]
    last = max(places.values())
    (folder / place).mkdir(exist_ok=True)
    (folder / last).rename(folder / place / last)
    moved = {name: f"{place}/{shard}" if shard == last else shard for name, shard in places.items()}
    edit_json(folder / INDEX, weight_map=moved)


def save_tokenizer_pointer(folder: Path, seed: int, place: str) -> None:
    save_plain(folder, seed)
    target = f"{place}/tokenizer.1.0.json"
    write(folder / target, (folder / "tokenizer.json").read_bytes())
    write(folder / "vocab.json", json.dumps({"<|endoftext|>": 0, "t": 1, "h": 2, "e": 3, "th": 4, "the": 5}).encode())
    edit_json(folder / "tokenizer_config.json", fast_tokenizer_files=[target])


def save_vocabulary_pointer(folder: Path, seed: int, place: str) -> None:
    """Save a tokenizer whose arguments are paths, which the loader opens relative to the current folder."""
    save_plain(folder, seed)
    (folder / "tokenizer.json").unlink()
    for name in ("vocab.json", "merges.txt"):
        write(folder / place / name, (folder / name).read_bytes())
    edit_json(folder / "tokenizer_config.json", vocab=f"{place}/vocab.json", merges=f"{place}/merges.txt")


def save_decoys(folder: Path) -> None:
    """Save another model's files. They load without an error in place of any original's, but give other results."""
    make_model(DECOY_SEED).save_pretrained(folder / "sharded", max_shard_size="5KB")
    save_adapter(folder, DECOY_SEED, ".")
    save_plain(folder, DECOY_SEED)
    edit_json(folder / "config.json", rms_norm_eps=0.5)
    for path in (folder / "sharded").glob("model*"):
        path.rename(folder / path.name)
    torch.save(load_file(folder / "model.safetensors"), folder / "pytorch_model.bin")
    torch.save(load_file(folder / "adapter_model.safetensors"), folder / "adapter_model.bin")
    (folder / "added_tokens.json").write_text('{"quick": 30}')
    (folder / "special_tokens_map.json").write_text('{"eos_token": "a"}')


Save = Callable[[Path, int], None]

# Each original has the function that saves it, and the file that `publish` is told is the model.
ORDINARY: dict[str, tuple[Save, str]] = {
    "plain": (save_plain, "model.safetensors"),
    "sharded": (partial(save_plain, max_shard_size="5KB"), INDEX),
    "legacy": (save_legacy, "pytorch_model.bin"),
    "equal-variants": (partial(save_variants, same=True), "model.safetensors"),
    "unequal-variants": (partial(save_variants, same=False), "model.safetensors"),
    "sharded-variants": (partial(save_variants, same=False, max_shard_size="5KB"), INDEX),
    "adapter": (save_adapter_alone, "adapter_model.safetensors"),
    "base-and-adapter": (save_base_and_adapter, "model.safetensors"),
    "adapter-and-base": (save_base_and_adapter, "adapter_model.safetensors"),
    "code": (save_code, "model.safetensors"),
}
# These already point somewhere when they are published, so `publish` may refuse them.
POINTING: dict[str, tuple[Save, str]] = {
    "ignored-weights": (partial(save_weights_pointer, target=".hg/model.safetensors"), "model.safetensors"),
    "other-weights": (partial(save_weights_pointer, target="alt/model.safetensors"), "model.safetensors"),
    "chosen-weights": (partial(save_weights_pointer, target="tuned.safetensors"), "tuned.safetensors"),
    "versioned-configuration": (
        partial(save_weights_pointer, target=".hg/model.safetensors", configuration="config.1.0.json"),
        "model.safetensors",
    ),
    "ignored-shard": (partial(save_shard_pointer, place=".git"), INDEX),
    "checkpoint-shard": (partial(save_shard_pointer, place="checkpoint-2"), INDEX),
    "ignored-tokenizer": (partial(save_tokenizer_pointer, place=".svn"), "model.safetensors"),
    "documents-tokenizer": (partial(save_tokenizer_pointer, place="docs"), "model.safetensors"),
    "checkpoint-tokenizer": (partial(save_tokenizer_pointer, place="checkpoint-2"), "model.safetensors"),
    "ignored-vocabulary": (partial(save_vocabulary_pointer, place=".hg"), "model.safetensors"),
    "ignored-base": (partial(save_adapter_alone, base=".hg/base"), "adapter_model.safetensors"),
    "inner-base": (partial(save_adapter_alone, base="base"), "adapter_model.safetensors"),
    "checkpoint-base": (partial(save_adapter_alone, base="checkpoint-2"), "adapter_model.safetensors"),
}
ORIGINALS = ORDINARY | POINTING
