"""A character-level language model that NumPy trains in seconds, with its recorded training loop and its replay.

It is a perceptron over the embeddings of the preceding characters. Its four matrices are large enough for a weight
fingerprint, which those of the digit classifier are not.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from pathlib import Path

import numpy as np
from numpy.typing import NDArray

from glasslog_api.arguments import ignore_note, ignore_progress
from glasslog_api.attest.run_input_hashing import measure_inputs
from glasslog_lab.recorder import Memory, Recorder
from glasslog_lab.recorder.digests import batch_digest, content_root
from glasslog_lab.recorder.exit_report import DEFAULT_FOLDER
from glasslog_lab.recorder.replay.segments import Replayed

type Floats = NDArray[np.float32]
type Tokens = NDArray[np.int64]
Weights = dict[str, Floats]

CONTEXT, VOCABULARY, WIDTH, HIDDEN = 8, 96, 24, 128  # the vocabulary is printable ASCII and the line break
SHAPES = {
    "embedding.weight": (VOCABULARY, WIDTH),
    "first.weight": (HIDDEN, CONTEXT * WIDTH),
    "second.weight": (HIDDEN, HIDDEN),
    "output.weight": (VOCABULARY, HIDDEN),
}
PARAMETERS = sum(rows * columns for rows, columns in SHAPES.values())
SEED, BATCH, LEARNING_RATE, STEPS_A_SEGMENT = 1, 64, 0.2, 50
TRAINING_DATA, CHECKPOINTS = "train.jsonl", "checkpoints"  # in a lab's folder
_ALPHABET = "".join(map(chr, range(32, 127))) + "\n"


def initialise() -> Weights:
    """Return untrained weights."""
    rng = np.random.default_rng(SEED)
    return {name: rng.normal(0, shape[1] ** -0.5, shape).astype(np.float32) for name, shape in SHAPES.items()}


def read_examples(path: Path) -> Tokens:
    """Return one row for each character of a JSONL file's texts: the characters before it, then the character."""
    texts = [json.loads(line)["text"] for line in path.read_text("utf-8").splitlines()]
    windows = [np.lib.stride_tricks.sliding_window_view(_encode(text), CONTEXT + 1) for text in texts]
    return np.concatenate(windows)


def train(weights: Weights, folder: Path, name: str, steps: int, base: Path | None = None) -> list[float]:
    """Train ``weights`` in place on a lab's data, record every step in its folder, and return the losses."""
    data, records = folder / TRAINING_DATA, folder / DEFAULT_FOLDER
    inputs = measure_inputs(None if base is None else str(base), [str(data)], records, ignore_progress, ignore_note)
    settings = {"batch": str(BATCH), "learning-rate": str(LEARNING_RATE), "steps": str(steps)}
    recorder = Recorder(
        records,
        name,
        every=STEPS_A_SEGMENT,
        strict=True,
        seed=SEED,
        dataset=inputs.datasets[0].root,
        hyperparameters=settings,
        publish_loss=True,
    )
    examples, losses = read_examples(data), list[float]()
    (folder / CHECKPOINTS).mkdir()
    with recorder.begin(_list_tensors(weights)):
        recorder.add_inputs(inputs)
        for step in range(1, steps + 1):
            if step % STEPS_A_SEGMENT == 1:
                np.savez(folder / CHECKPOINTS / f"{step - 1}.npz", allow_pickle=False, **weights)
            batch = _draw_batch(examples, step)
            losses.append(_update(weights, batch))
            recorder.step(
                _list_tensors(weights),
                batch=_list_batch(batch),
                values={"loss": losses[-1]},
                tokens=BATCH,
                flop=6 * PARAMETERS * BATCH,
            )
    return losses


def replay(first: int, last: int) -> Iterator[Replayed]:
    """Repeat a segment's steps from its checkpoint, for ``glasslog replay`` in the lab's folder."""
    examples = read_examples(Path(TRAINING_DATA))
    with np.load(Path(CHECKPOINTS, f"{first - 1}.npz")) as saved:
        weights: Weights = dict(saved)
    yield Replayed(first - 1, content_root(_list_tensors(weights)))
    for step in range(first, last + 1):
        batch = _draw_batch(examples, step)
        _update(weights, batch)
        yield Replayed(step, content_root(_list_tensors(weights)), batch=batch_digest(_list_batch(batch)))


def measure_accuracy(weights: Weights, examples: Tokens) -> float:
    """Return the share of characters that the model predicts from those before them."""
    predicted = _forward(weights, examples[:, :-1])[-1].argmax(axis=1)
    return int(np.count_nonzero(np.equal(predicted, examples[:, -1]))) / len(examples)


def _encode(text: str) -> Tokens:
    return np.array([_ALPHABET.index(character) for character in "\n" * CONTEXT + text], np.int64)


def _draw_batch(examples: Tokens, step: int) -> Tokens:
    return examples[np.random.default_rng([SEED, step]).integers(len(examples), size=BATCH)]


def _forward(weights: Weights, contexts: Tokens) -> Sequence[Floats]:
    """Return the input of each layer, then the logits."""
    embedded = weights["embedding.weight"][contexts].reshape(len(contexts), -1)
    first = np.maximum(embedded @ weights["first.weight"].T, 0)
    second = np.maximum(first @ weights["second.weight"].T, 0)
    return embedded, first, second, second @ weights["output.weight"].T


def _update(weights: Weights, batch: Tokens) -> float:
    """Take one step of gradient descent, and return the batch's mean cross-entropy before it."""
    contexts, targets = batch[:, :-1], (np.arange(len(batch)), batch[:, -1])
    *inputs, logits = _forward(weights, contexts)
    error = np.exp(logits - logits.max(axis=1, keepdims=True))
    error /= error.sum(axis=1, keepdims=True)
    loss = float(-np.log(error[targets]).mean())
    error[targets] -= 1
    error *= LEARNING_RATE / len(batch)
    for name, given in zip(("output.weight", "second.weight", "first.weight"), reversed(inputs), strict=True):
        back = error @ weights[name]
        weights[name] -= error.T @ given
        error = back if name == "first.weight" else back * (given > 0)
    np.subtract.at(weights["embedding.weight"], contexts.ravel(), error.reshape(-1, WIDTH))
    return loss


def _list_tensors(weights: Weights) -> list[Memory]:
    return [Memory(name, "F32", matrix.shape, matrix.astype("<f4").tobytes()) for name, matrix in weights.items()]


def _list_batch(batch: Tokens) -> list[Memory]:
    return [Memory("characters", "I64", batch.shape, batch.astype("<i8").tobytes())]
