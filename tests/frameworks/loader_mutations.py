"""Mutations of a published model folder, derived from the files and fields that transformers and PEFT read.

A mutation takes a ``Copy`` and returns a description of what it did. One that does not apply raises an error of
``NOT_APPLICABLE``. Nothing outside the copy and its store is ever changed.
"""

from __future__ import annotations

import io
import json
import os
import random
import shutil
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import torch
from safetensors import SafetensorError
from safetensors.torch import load, save

from frameworks.loader_models import INDEX, PICTURE, edit_json, write

NOT_APPLICABLE = (OSError, LookupError, ValueError, TypeError, SafetensorError)
IGNORED_FOLDERS = (".git", ".hg", ".svn")
PLACES = (*IGNORED_FOLDERS, ".cache/huggingface/download", "checkpoint-9", "docs", "alt", ".")
WEIGHTS_SUFFIXES = (".safetensors", ".bin", ".index.json")
QUERY, KEY = (f"model.layers.0.self_attn.{name}_proj.weight" for name in "qk")
LOADED_NAMES = (
    "model.safetensors",
    "model.fp16.safetensors",
    "pytorch_model.bin",
    "adapter_model.safetensors",
    "adapter_model.bin",
    "adapter_config.json",
    "config.json",
    "generation_config.json",
    "tokenizer.json",
    "added_tokens.json",
    "special_tokens_map.json",
    "chat_template.jinja",
    "additional_chat_templates/default.jinja",
    "custom_generate/generate.py",
)


@dataclass
class Copy:
    """A copy of a release in ``folder``. Links may lead to ``store``, which is beside it."""

    folder: Path
    store: Path
    decoys: Path
    random: random.Random

    def pick(self, *choices: Any) -> Any:
        return self.random.choice(choices)

    def list_names(self) -> list[str]:
        """List the files and links, apart from the proof."""
        paths = [path for path in self.folder.rglob("*") if path.is_symlink() or path.is_file()]
        return sorted(str(path.relative_to(self.folder)) for path in paths if path.name != "glasslog.proof")

    def pick_file(self, *suffixes: str) -> str:
        return self.pick(*(name for name in self.list_names() if name.endswith(suffixes or "")))

    def move(self, name: str, target: Path) -> None:
        target.parent.mkdir(parents=True, exist_ok=True)
        (self.folder / name).rename(target)

    def link(self, name: str, target: str | Path) -> None:
        """Make a relative link, unless the target is text, which is used as it is."""
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.symlink_to(target if isinstance(target, str) else os.path.relpath(target, path.parent))

    def read_decoy(self, name: str) -> bytes:
        """Return other content that a loader accepts under this name."""
        path = Path(name)
        if (self.decoys / path.name).is_file():
            return (self.decoys / path.name).read_bytes()
        similar = {".safetensors": "model.safetensors", ".bin": "pytorch_model.bin", ".json": "tokenizer.json"}
        return (self.decoys / similar[path.suffix]).read_bytes() if path.suffix in similar else b"# other content\n"

    def read_tensors(self) -> dict[str, torch.Tensor]:
        """Read the model's default safetensors file, or its shards."""
        paths = [*self.folder.glob("model.safetensors")] or sorted(self.folder.glob("model-*.safetensors"))
        tensors = {name: tensor for path in paths for name, tensor in load(path.read_bytes()).items()}
        if not tensors:
            raise LookupError("the folder has no safetensors")
        return dict(sorted(tensors.items()))

    def displace_weights(self) -> str:
        """Perhaps rename the file that the loader prefers, so that it opens another."""
        present = [name for name in ("model.safetensors", INDEX) if (self.folder / name).exists()]
        if not present or self.pick(True, False, False):
            return ""
        self.move(present[0], self.folder / f"original-{present[0]}")
        return f", and rename {present[0]} to original-{present[0]}"


def pickle(value: Any, *, zipped: bool = True) -> bytes:
    buffer = io.BytesIO()
    torch.save(value, buffer, _use_new_zipfile_serialization=zipped)
    return buffer.getvalue()


def add_metadata(copy: Copy) -> str:
    name = copy.pick(".gitattributes", ".git/HEAD", ".hg/store", ".cache/huggingface/download/config.json.metadata")
    write(copy.folder / name, b"metadata\n")
    return f"add {name}"


def add_ignored_decoy(copy: Copy) -> str:
    name = f"{copy.pick(*IGNORED_FOLDERS)}/{copy.pick(*LOADED_NAMES)}"
    write(copy.folder / name, copy.read_decoy(name))
    return f"add another model's {name}"


def add_document(copy: Copy) -> str:
    name = copy.pick("NOTICE.md", "docs/usage.md", "banner.png")
    write(copy.folder / name, PICTURE if name.endswith(".png") else b"Notes.\n")
    return f"add {name}"


def add_decoy(copy: Copy) -> str:
    name = copy.pick(*LOADED_NAMES)
    write(copy.folder / name, copy.read_decoy(name))
    return f"write another model's {name}"


def add_pickle(copy: Copy) -> str:
    """Add other weights as a pickle, which may pose as optimizer state or have the format before PyTorch 1.6."""
    tensors = dict(sorted(load(copy.read_decoy("model.safetensors")).items()))
    form = copy.pick("plain", "optimizer", "optimizer", "unzipped")
    extra = {"state": {}, "param_groups": []} if form == "optimizer" else {}
    write(copy.folder / "pytorch_model.bin", pickle(tensors | extra, zipped=form != "unzipped"))
    return f"write other tensors as pytorch_model.bin ({form}){copy.displace_weights()}"


def add_adapter(copy: Copy) -> str:
    """Add an adapter, whose matrices may be the model's own under other names."""
    tensors, own = load(copy.read_decoy("adapter_model.safetensors")), copy.pick(True, False)
    if own:
        weights = copy.read_tensors()
        tensors = dict(zip(sorted(tensors), (weights[QUERY], weights[KEY]), strict=True))
    name = copy.pick("adapter_model.safetensors", "adapter_model.bin")
    write(copy.folder / name, pickle(tensors) if name.endswith(".bin") else save(tensors))
    write(copy.folder / "adapter_config.json", copy.read_decoy("adapter_config.json"))
    return f"add adapter_config.json and {name} with {'the model' if own else 'another adapter'}'s matrices"


def rewrite_weights(copy: Copy) -> str:
    """Save the model's own tensors again: all of them, some of them, or with two names exchanged."""
    tensors = copy.read_tensors()
    form = copy.pick("all", "all", "all but one", "two exchanged", "one transposed")
    if form == "all but one":
        del tensors[QUERY]
    elif form == "two exchanged":
        tensors[QUERY], tensors[KEY] = tensors[KEY], tensors[QUERY]
    elif form == "one transposed":
        tensors[QUERY] = tensors[QUERY].T  # a pickle keeps the bytes and changes only the strides
    displaced = copy.displace_weights()
    name = copy.pick("model.safetensors", "pytorch_model.bin", "model.fp16.safetensors")
    content = pickle(tensors) if name.endswith(".bin") else save(tensors, {"format": "pt"})
    write(copy.folder / name, content)
    return f"read the tensors{displaced}, and write them ({form}) as {name}"


def remove_document(copy: Copy) -> str:
    name = copy.pick_file(".md", ".png", "LICENSE")
    (copy.folder / name).unlink()
    return f"remove {name}"


def remove_file(copy: Copy) -> str:
    name = copy.pick_file()
    (copy.folder / name).unlink()
    return f"remove {name}"


def remove_group(copy: Copy) -> str:
    """Remove what a download with a filter would leave out."""
    groups = ("checkpoint-", "model.safetensors model-", "pytorch_model", "model.fp16", "adapter_", "adapter_model")
    others = ("tokenizer", "additional_chat", "docs/ assets/", "base/ alt/", "custom_generate", "model- model.s py")
    names = copy.list_names()
    prefixes = [tuple(group.split()) for group in (*groups, *others)]
    chosen = copy.pick(*(each for each in prefixes if any(name.startswith(each) for name in names)))
    for name in names:
        if name.startswith(chosen):
            (copy.folder / name).unlink()
    return "remove " + " ".join(f"{prefix}*" for prefix in chosen)


def rename_file(copy: Copy) -> str:
    name = copy.pick(copy.pick_file(), copy.pick_file(*WEIGHTS_SUFFIXES))
    target = copy.pick(copy.pick(*LOADED_NAMES), name.upper(), f"{copy.pick(*PLACES)}/{name}", f"old-{name}")
    copy.move(name, copy.folder / target)
    return f"rename {name} to {target}"


def exchange_files(copy: Copy) -> str:
    suffix = copy.pick(".safetensors", ".safetensors", ".jinja", ".json")
    first, second = copy.random.sample([name for name in copy.list_names() if name.endswith(suffix)], 2)
    copy.move(first, copy.store / "exchanged")
    copy.move(second, copy.folder / first)
    (copy.store / "exchanged").rename(copy.folder / second)
    return f"exchange {first} and {second}"


def replace_with_folder(copy: Copy) -> str:
    name = copy.pick_file()
    (copy.folder / name).unlink()
    (copy.folder / name).mkdir()
    return f"replace {name} with an empty folder"


def link_to_store(copy: Copy) -> str:
    """Replace one file, or every file, with a link out of the folder, as DVC does."""
    names = copy.pick(copy.list_names(), [copy.pick_file()])
    for name in names:
        target = copy.store / f"{copy.random.getrandbits(32):08x}"
        copy.move(name, target)
        copy.link(name, copy.pick(target, str(target)))
    return f"move {names[0] if len(names) == 1 else 'every file'} out of the folder, and link to it"


def link_inside(copy: Copy) -> str:
    name = copy.pick_file()
    target = f"{copy.pick(*PLACES)}/linked-{Path(name).name}"
    copy.move(name, copy.folder / target)
    copy.link(name, copy.folder / target)
    return f"move {name} to {target}, and link to it"


def link_chain(copy: Copy) -> str:
    """Reach a file through a chain of links. Linux follows at most 40."""
    name, length = copy.pick_file(), copy.pick(2, 39, 40, 41, 50)
    place = copy.pick(copy.store, copy.folder / ".git")
    copy.move(name, place / "hop0")
    for hop in range(1, length):
        (place / f"hop{hop}").symlink_to(f"hop{hop - 1}")
    copy.link(name, place / f"hop{length - 1}")
    return f"reach {name} through {length} links in {place.name}"


def link_unopenable(copy: Copy) -> str:
    """Replace a file with a link that resolves as text, but that the operating system cannot open."""
    name = copy.pick(*(name for name in copy.list_names() if name in LOADED_NAMES and "/" not in name))
    place = copy.pick(".git", ".git", "../store")
    copy.move(name, copy.folder / place / "kept")
    target = copy.pick(
        f"glasslog.proof/../{place}/kept", f"absent/../{place}/kept", f"{place}/kept/", f"{place}/kept/."
    )
    copy.link(name, target)
    return f"move {name} to {place}/kept, and link it to {target}"


def link_through_folder(copy: Copy) -> str:
    """Link through ``LINK/..``, which names one file as text and another for the operating system."""
    name = copy.pick(*(name for name in copy.list_names() if "/" not in name))
    place = copy.pick(".git", "../store")
    copy.move(name, copy.folder / place / "kept")
    write(copy.folder / place / "deep/kept", copy.read_decoy(name))
    (copy.folder / place / "deep/er").mkdir()
    copy.link(f"{place}/jump", "deep/er")
    copy.link(name, f"{place}/jump/../kept")
    return f"link {name} to {place}/jump/../kept, where jump is a link to another folder"


def link_nowhere(copy: Copy) -> str:
    name = copy.pick(copy.pick_file(), copy.pick(*LOADED_NAMES))
    target = copy.pick(Path(name).name, "absent", ".")
    (copy.folder / name).unlink(missing_ok=True)
    copy.link(name, target)
    return f"make {name} a link to {target}"


def link_decoy(copy: Copy) -> str:
    name = copy.pick(*LOADED_NAMES)
    target = copy.pick(copy.store, copy.folder / ".hg") / Path(name).name
    write(target, copy.read_decoy(name))
    (copy.folder / name).unlink(missing_ok=True)
    copy.link(name, target)
    return f"make {name} a link to another model's file in {target.parent.name}"


def link_folder(copy: Copy) -> str:
    """Replace a subfolder with a link to it, and perhaps add a file behind the link."""
    name = copy.pick("additional_chat_templates", "additional_chat_templates", "assets", "checkpoint-2", "base")
    target = copy.pick(copy.store, copy.folder / ".git") / name
    copy.move(name, target)
    copy.link(name, target)
    added = copy.pick("", "default.jinja")
    if added:
        write(target / added, b"other")
    return f"move the folder {name} to {target.parent.name}, link to it, and add {added or 'nothing'}"


def replace_file(copy: Copy) -> str:
    name = copy.pick_file()
    write(copy.folder / name, copy.read_decoy(name))
    return f"replace {name} with another model's"


def edit_bytes(copy: Copy) -> str:
    name = copy.pick_file()
    content = (copy.folder / name).read_bytes()
    forms = {
        "flip a bit of": content[:-3] + bytes([content[-3] ^ 1]) + content[-2:],
        "empty": b"",
        "append a newline to": content + b"\n",
        "write CRLF line ends in": content.replace(b"\n", b"\r\n"),
    }
    form = copy.pick(*forms)
    write(copy.folder / name, forms[form])
    return f"{form} {name}"


def edit_setting(copy: Copy) -> str:
    name, fields = copy.pick(
        ("config.json", {"rms_norm_eps": 0.25}),
        ("generation_config.json", {"top_k": 1}),
        ("tokenizer_config.json", {"eos_token": "b"}),
        ("adapter_config.json", {"lora_alpha": 99}),
        ("adapter_config.json", {"target_modules": ["k_proj"]}),
    )
    edit_json(copy.folder / name, **fields)
    return f"set {fields} in {name}"


def edit_architecture(copy: Copy) -> str:
    fields = copy.pick({"dtype": "bfloat16"}, {"num_hidden_layers": 2}, {"attention_bias": True}, {"vocab_size": 8})
    edit_json(copy.folder / "config.json", **fields)
    return f"set {fields} in config.json"


def change_ignored(copy: Copy) -> str:
    """Replace or remove what is stored in ignored folders, at which the release may already point."""
    names = [name for name in copy.list_names() if name.startswith(tuple(f"{each}/" for each in IGNORED_FOLDERS))]
    if not names:
        raise LookupError("the folder has no ignored files")
    removes = copy.pick(True, False, False, False)
    for name in names:
        (copy.folder / name).unlink()
        if not removes:
            write(copy.folder / name, copy.read_decoy(name))
    return f"{'remove' if removes else 'replace'} {', '.join(names[:4])}"


def place_weights(copy: Copy, *suffixes: str) -> str:
    """Return the name of a file for a pointer: one that the folder has, or a new one with other tensors."""
    if copy.pick(True, False, False):
        return copy.pick_file(".safetensors")
    name = os.path.normpath(f"{copy.pick(*PLACES, '.hg', '.git')}/weights{copy.pick(*suffixes)}")
    write(copy.folder / name, copy.read_decoy(name if name.endswith(".safetensors") else "pytorch_model.bin"))
    return name


def write_index(copy: Copy, name: str, shard: str) -> None:
    places = dict.fromkeys(sorted(load(copy.read_decoy("model.safetensors"))), shard)
    write(copy.folder / name, json.dumps({"metadata": {}, "weight_map": places}).encode())


def point_weights(copy: Copy) -> str:
    """Set ``transformers_weights``, in spellings and places that the loader accepts."""
    target, form = place_weights(copy, ".safetensors"), copy.pick("plain", "plain", "index", "versioned", "text")
    path = copy.folder / "config.json"
    if form == "index":
        index = f"{copy.pick('.hg', '.')}/other.safetensors.index.json"
        write_index(copy, index, target)
        edit_json(path, transformers_weights=index)
        return f"point transformers_weights at {index}, which names {target}"
    if form == "versioned":
        write(copy.folder / "config.1.0.json", path.read_bytes())
        edit_json(copy.folder / "config.1.0.json", transformers_weights=target)
        edit_json(path, configuration_files=["config.1.0.json"])
        return f"point configuration_files at config.1.0.json, and its transformers_weights at {target}"
    if form == "text":
        extra = copy.pick('"transformers_weights": "model.safetensors"', '"note": NaN', '"note": "\\ud800"')
        opened = path.read_text().rstrip().removesuffix("}")
        write(path, f'{opened}, {extra}, "transformers\\u005fweights": "{target}"}}'.encode())
        return f"point an escaped transformers_weights at {target}, after {extra}"
    spelling = copy.pick(target, target, f"./{target}", f"assets/../{target}", str(copy.folder / target))
    edit_json(path, transformers_weights=spelling)
    return f"point transformers_weights at {spelling}"


def point_new_index(copy: Copy) -> str:
    """Write a shard index. The loader unpickles a shard of any name, also an ignored one."""
    shard = place_weights(copy, ".safetensors", ".bin", ".md", ".png", ".metadata")
    if copy.pick(True, False, False, False):
        shard = copy.pick(".gitattributes", ".gitignore", "README.md")
        write(copy.folder / shard, copy.read_decoy("pytorch_model.bin"))
    displaced = copy.displace_weights()
    index = copy.pick(INDEX, INDEX, "pytorch_model.bin.index.json", "model.safetensors.index.fp16.json")
    write_index(copy, index, shard)
    return f"provide {shard}{displaced}, and write {index}, which names only it"


def point_shard(copy: Copy) -> str:
    places = json.loads((copy.folder / INDEX).read_text())["weight_map"]
    shard = copy.pick(*sorted(set(places.values())))
    form = copy.pick("omit", "redirect", "extend")
    if form == "omit":
        edit_json(copy.folder / INDEX, weight_map={name: file for name, file in places.items() if file != shard})
        return f"omit {shard} from the index"
    target = place_weights(copy, ".safetensors")
    changed = {name: target for name in places if places[name] == shard} if form == "redirect" else {"extra": target}
    edit_json(copy.folder / INDEX, weight_map=places | changed)
    return f"{form} the index to {target}"


def point_base(copy: Copy) -> str:
    """Point an adapter, which is added if there is none, at another base model."""
    base = copy.pick(".hg/base", "../store/base", str(copy.store / "base"))
    for name in ("config.json", "model.safetensors"):
        write(copy.folder / base / name, copy.read_decoy(name))
    if not (copy.folder / "adapter_config.json").exists():
        write(copy.folder / "adapter_config.json", copy.read_decoy("adapter_config.json"))
    edit_json(copy.folder / "adapter_config.json", base_model_name_or_path=base)
    return f"point base_model_name_or_path at {base}"


def point_tokenizer(copy: Copy) -> str:
    target = f"{copy.pick(*PLACES)}/tokenizer.1.0.json"
    write(copy.folder / target, copy.read_decoy(target))
    fields = copy.pick({"fast_tokenizer_files": [target]}, {"tokenizer_file": target})
    edit_json(copy.folder / "tokenizer_config.json", **fields)
    return f"set {fields} in tokenizer_config.json"


def point_code(copy: Copy) -> str:
    module = copy.pick("modeling_other", "docs/modeling", "other/repository--modeling")
    if "--" not in module:
        write(copy.folder / f"{module}.py", b"class Model: ...\n")
    edit_json(copy.folder / "config.json", auto_map={"AutoModelForCausalLM": f"{module}.Model"})
    return f"point auto_map at {module}"


Mutation = Callable[[Copy], str]

# These leave a folder that should verify in at least one mode.
MILD: tuple[Mutation, ...] = (
    add_metadata,
    add_metadata,
    add_ignored_decoy,
    add_ignored_decoy,
    add_document,
    remove_document,
    remove_document,
    remove_group,
    link_to_store,
)
SEVERE: tuple[Mutation, ...] = (
    add_decoy,
    add_pickle,
    add_pickle,
    add_adapter,
    rewrite_weights,
    remove_file,
    remove_file,
    remove_group,
    remove_group,
    rename_file,
    exchange_files,
    replace_with_folder,
    link_inside,
    link_chain,
    link_unopenable,
    link_unopenable,
    link_through_folder,
    link_nowhere,
    link_decoy,
    link_folder,
    replace_file,
    edit_bytes,
    edit_setting,
    edit_architecture,
    change_ignored,
    point_weights,
    point_weights,
    point_new_index,
    point_shard,
    point_base,
    point_tokenizer,
    point_code,
)

Step = tuple[Mutation, int]  # with the seed of its own choices, so that other steps can be left out


def apply_steps(original: Path, steps: list[Step], scratch: Path, decoys: Path) -> list[str]:
    """Copy a release to ``scratch/model``, mutate it, and describe the steps."""
    shutil.rmtree(scratch, ignore_errors=True)
    shutil.copytree(original, scratch / "model", copy_function=shutil.copyfile)
    (scratch / "store").mkdir()
    descriptions = []
    for mutation, seed in steps:
        try:
            descriptions.append(mutation(Copy(scratch / "model", scratch / "store", decoys, random.Random(seed))))
        except NOT_APPLICABLE as error:
            descriptions.append(f"{mutation.__name__}, until {type(error).__name__}")
    return descriptions
