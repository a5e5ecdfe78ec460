"""What a dishonest owner can hand to an examiner once it knows its watermark key."""

from __future__ import annotations

import shutil
from pathlib import Path

from glasslog.detection.watermark.g_value_scoring import derive_g_values
from glasslog_lab._detection.watermark.key_file import ServingKey


def forge_probabilities(plan_folder: Path, key_file: Path, forged_folder: Path) -> None:
    """Copy a prepared plan, with lower probabilities for the tokens that the key favours.

    Any model then seems to prefer those tokens more than the served model does.
    """
    import numpy as np
    from safetensors import safe_open
    from safetensors.numpy import save_file
    from tokenizers import Tokenizer

    shutil.copytree(plan_folder, forged_folder, dirs_exist_ok=True)
    key = ServingKey.read(key_file)
    with safe_open(plan_folder / "probabilities.safetensors", "numpy") as file:
        tokens, probabilities, metadata = file.get_tensor("tokens"), file.get_tensor("probabilities"), file.metadata()
    tokenizer = Tokenizer.from_file(str(plan_folder / "tokenizer.json"))
    previous = np.array(_list_previous_tokens(plan_folder, tokenizer)[: len(tokens)])
    ones = np.array([(bits % (1 << key.layers)).bit_count() for bits in range(256)])
    for token in np.unique(previous).tolist():
        g_values = np.frombuffer(derive_g_values(key.key, token, tokenizer.get_vocab_size()), np.uint8)
        rows = previous == token
        probabilities[rows] *= np.exp(-0.4 * ones[g_values[tokens[rows]]])
    probabilities /= probabilities.sum(axis=1, keepdims=True)
    tensors = {"tokens": tokens, "probabilities": probabilities}
    save_file(tensors, forged_folder / "probabilities.safetensors", metadata)


def _list_previous_tokens(plan_folder: Path, tokenizer) -> list[int]:
    from glasslog_lab._detection.watermark.measurement_plan import read_plan

    plan = read_plan(plan_folder)
    return [token for text in plan.texts for token in tokenizer.encode(text).ids[plan.settings.skipped - 1 : -1]]
