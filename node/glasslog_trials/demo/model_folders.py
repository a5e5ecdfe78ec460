"""Make the demo's four language models: ``python -m glasslog_trials.demo.model_folders FOLDER``.

Each author's data, journal and ``glasslog.toml`` go into a folder of its own, and the models into ``models/``. The
program prints each model's training results as JSON. It needs no log.
"""

from __future__ import annotations

import json
import random
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import numpy as np

from glasslog_trials.demo import language_model
from glasslog_trials.demo.cast import BASE, COPY, FINE_TUNE, TEST_DATA, WITHDRAWN, DemoModel, load_texts
from glasslog_trials.demo.language_model import TRAINING_DATA, Weights
from glasslog_trials.digits.weights_file import write_encoded

_LEVELS = 7  # on each side of zero: the copy has 4 bits per weight
_FORECAST = (
    ("North quay:", "Outer bay:", "Island channel:", "Sea wall:"),
    ("wind",),
    ("north", "east", "south", "west"),
    ("3 to 4,", "4 to 5,", "5 to 7,"),
    ("rain later,", "showers,", "fog at first,", "fair,"),
    ("sea",),
    ("calm.", "slight.", "rough."),
)

Rows = Sequence[Mapping[str, str]]


def make_models(folder: Path) -> dict[str, dict[str, Any]]:
    """Train the base model and two fine-tunes, copy the base, and return the training results by model name."""
    texts, forecasts, base = load_texts(), _generate_forecasts(), language_model.initialise()
    results = {BASE.name: _train(folder, BASE, base, texts["gazette"], texts["gazette-test"])}
    for model, data in ((FINE_TUNE, (forecasts[:100], forecasts[100:])), (WITHDRAWN, (texts["recipes"], ()))):
        results[model.name] = _train(folder, model, {name: matrix.copy() for name, matrix in base.items()}, *data)
    _save(folder, COPY, _disguise(base))
    return results


def _generate_forecasts() -> Rows:
    """Return 120 different shipping forecasts."""
    rng, texts = random.Random(language_model.SEED), dict[str, None]()  # noqa: S311 - example data
    while len(texts) < 120:
        texts[" ".join(rng.choice(words) for words in _FORECAST)] = None
    return [{"text": text} for text in texts]


def _train(folder: Path, model: DemoModel, weights: Weights, rows: Rows, test_rows: Rows) -> dict[str, Any]:
    own = model.author.find_folder(folder)
    own.mkdir(exist_ok=True)
    project = list[str]()
    for file, name, written in ((TRAINING_DATA, model.data, rows), (TEST_DATA, f"{model.data}, test", test_rows)):
        if written:
            (own / file).write_text("".join(f"{json.dumps(row)}\n" for row in written), "utf-8")
            project.append(f'[datasets."{file}"]\nname = "{name}"\n')
    (own / "glasslog.toml").write_text("\n".join(project), "utf-8")
    base = None if model is BASE else BASE.find_folder(folder)
    losses = language_model.train(weights, own, model.name, model.steps, base)
    _save(folder, model, weights)
    examples = language_model.read_examples(own / TEST_DATA) if test_rows else None
    return {
        "records": len(rows),
        "parameters": language_model.PARAMETERS,
        "first_loss": losses[0],
        "last_loss": losses[-1],
        "accuracy": None if examples is None else language_model.measure_accuracy(weights, examples),
        "segments": model.steps // language_model.STEPS_A_SEGMENT,
    }


def _disguise(weights: Weights) -> Weights:
    """Quantize each row and rename the tensors, so that no digest of the copy equals one of the original."""
    copy = Weights()
    for number, matrix in enumerate(weights.values()):
        scale = np.abs(matrix).max(axis=1, keepdims=True) / _LEVELS
        copy[f"blocks.{number}.kernel"] = np.round(matrix / scale) * scale
    return copy


def _save(folder: Path, model: DemoModel, weights: Weights) -> None:
    target = model.find_folder(folder)
    target.mkdir(parents=True)
    tensors = {name: (matrix.shape, matrix.astype("<f4").tobytes()) for name, matrix in weights.items()}
    write_encoded(target / "model.safetensors", tensors)
    config = {
        "model_type": "character-perceptron",
        "context_length": language_model.CONTEXT,
        "vocab_size": language_model.VOCABULARY,
        "hidden_size": language_model.HIDDEN,
    }
    (target / "config.json").write_text(json.dumps(config, indent=2) + "\n", "utf-8")
    (target / "README.md").write_text(f"# {model.name}\n\n{model.description}\n", "utf-8")


if __name__ == "__main__":
    json.dump(make_models(Path(sys.argv[1])), sys.stdout)
