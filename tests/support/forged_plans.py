"""What a dishonest owner can hand to an examiner once it knows its watermark key."""

from __future__ import annotations

import shutil
from pathlib import Path

from glasslog.detection.watermark.g_value_scoring import derive_g_values
from glasslog_lab.detection.watermark.key_file import ServingKey
from glasslog_lab.detection.watermark.measurement_plan import read_plan
from glasslog_lab.detection.watermark.probabilities_file import (
    OwnerProbabilities,
    check_prepared,
    encode_probabilities,
)


def forge_probabilities(plan_folder: Path, key_file: Path, forged_folder: Path) -> None:
    """Copy a prepared plan, with lower probabilities for the tokens that the key favours.

    Any model then seems to prefer those tokens more than the served model does.
    """
    import numpy as np
    from safetensors.numpy import load_file
    from tokenizers import Tokenizer

    shutil.copytree(plan_folder, forged_folder, dirs_exist_ok=True)
    key = ServingKey.read(key_file)
    plan = read_plan(plan_folder)
    tokens, probabilities = OwnerProbabilities(**load_file(plan_folder / "probabilities.safetensors"))
    tokenizer = Tokenizer.from_file(str(plan_folder / "tokenizer.json"))
    before = [tokenizer.encode(text).ids[plan.settings.skipped - 1 : -1] for text in plan.texts]
    previous = np.array([token for text in before for token in text][: len(tokens)])
    ones = np.array([(bits % (1 << key.layers)).bit_count() for bits in range(256)])
    for token in np.unique(previous).tolist():
        g_values = np.frombuffer(derive_g_values(key.key, token, tokenizer.get_vocab_size()), np.uint8)
        rows = previous == token
        probabilities[rows] *= np.exp(-0.4 * ones[g_values[tokens[rows]]])
    probabilities /= probabilities.sum(axis=1, keepdims=True)
    forged = encode_probabilities(OwnerProbabilities(tokens, probabilities), plan, check_prepared(plan))
    (forged_folder / "probabilities.safetensors").write_bytes(forged)
