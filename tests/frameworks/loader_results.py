"""Load a folder with transformers and PEFT, and reduce the results to values that can be compared."""

from __future__ import annotations

import json
import logging
import os
import warnings
from collections.abc import Callable, Generator
from contextlib import chdir, contextmanager
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Any
from unittest.mock import patch

import peft
import torch
import transformers
from huggingface_hub import constants
from transformers.dynamic_module_utils import get_relative_import_files

TEXT = "the quick brown fox <tool> jumps over a lazy dog<|endoftext|>"
ERROR = "error"
DEFAULT = "transformers"
VARIANTS = (DEFAULT, "transformers without safetensors", "transformers with fp16")

Result = dict[str, Any]  # by aspect, such as "tensors"; or only ERROR


@contextmanager
def quiet_and_offline() -> Generator[None]:
    """Run the loaders on one thread, without the network, and without their reports about damaged folders."""
    threads, had_bars = torch.get_num_threads(), transformers.logging.is_progress_bar_enabled()
    with (
        patch.dict(os.environ, HF_HUB_OFFLINE="1"),
        patch.object(constants, "HF_HUB_OFFLINE", new=True),
        warnings.catch_warnings(action="ignore"),
    ):
        torch.set_num_threads(1)
        transformers.logging.disable_progress_bar()
        logging.disable(logging.ERROR)
        try:
            yield
        finally:
            logging.disable(logging.NOTSET)
            torch.set_num_threads(threads)
            if had_bars:
                transformers.logging.enable_progress_bar()


def load_model(loader: Any, folder: Path, **options: Any) -> Result:
    torch.manual_seed(0)  # the loader initialises missing tensors randomly
    model = loader.from_pretrained(str(folder), trust_remote_code=False, **options)
    tensors = {
        name: (str(tensor.dtype), *tensor.shape, sha256(tensor.double().numpy().tobytes()).digest())
        for name, tensor in model.state_dict().items()
    }
    adapters = {name: config.to_dict() for name, config in getattr(model, "peft_config", {}).items()}
    return {
        "tensors": tensors,
        "configuration": model.config.to_dict() | {"_name_or_path": None},
        "adapter configuration": {
            name: fields | {"base_model_name_or_path": None} for name, fields in adapters.items()
        },
        "generation settings": model.generation_config.to_dict(),
    }


def load_tokenizer(folder: Path) -> Result:
    tokenizer = transformers.AutoTokenizer.from_pretrained(str(folder), trust_remote_code=False)
    return {
        "token ids": (tokenizer(TEXT)["input_ids"], tokenizer.get_vocab(), tokenizer.special_tokens_map),
        "chat template": tokenizer.chat_template,
    }


def read_code(folder: Path) -> Result:
    """Read, without running it, the code that ``trust_remote_code=True`` would import."""
    paths = [*folder.glob("custom_generate/*")]
    for name in ("config.json", "tokenizer_config.json"):
        if (folder / name).is_file():
            for value in json.loads((folder / name).read_text()).get("auto_map", {}).values():
                reference = value if isinstance(value, str) else value[0]
                module = folder / f"{reference.rpartition('.')[0]}.py"
                paths += [module, *map(Path, get_relative_import_files(module))]
    return {"code": {path.name: path.read_bytes() for path in paths}}


def load_folder(folder: Path) -> dict[str, Result]:
    """Return each loader's result. A loader for a variant or an adapter is left out if the folder has no such file.

    The folder is the current one meanwhile, because the loaders resolve some pointers relative to that.
    """
    automatic = partial(load_model, transformers.AutoModelForCausalLM)
    loaders: dict[str, Callable[[Path], Result]] = {DEFAULT: automatic, "tokenizer": load_tokenizer, "code": read_code}
    names = " ".join(path.name for path in folder.iterdir())
    if "pytorch_model" in names:
        loaders[VARIANTS[1]] = partial(automatic, use_safetensors=False)
    if "fp16" in names:
        loaders[VARIANTS[2]] = partial(automatic, variant="fp16")
    if "adapter_config.json" in names:
        loaders["PEFT"] = partial(load_model, peft.AutoPeftModelForCausalLM)
    results = {}
    with chdir(folder):
        for name, loader in loaders.items():
            try:
                results[name] = loader(folder)
            except Exception as error:  # noqa: BLE001  the loaders raise errors of many types
                results[name] = {ERROR: f"{type(error).__name__}: {str(error)[:80]}"}
    return results
