"""A digit classifier with one hidden layer, which NumPy trains within a second."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Self

import numpy as np
from numpy.typing import NDArray

from glasslog_trials.digits.data import CLASSES, PIXELS
from glasslog_trials.digits.weights_file import write_encoded

type Numbers = NDArray[np.float64]
type Labels = NDArray[np.int64]

_HIDDEN = 64
_BATCH = 32
_RATE = 0.1  # decays to a twentieth
_MOMENTUM = 0.9
_KEPT = "<f4"  # the dtype in the weights file


@dataclass(frozen=True, slots=True)
class Classifier:
    """A two-layer classifier: the hidden weights and bias, then the output weights and bias."""

    parameters: tuple[Numbers, Numbers, Numbers, Numbers]

    @classmethod
    def train(cls, images: Numbers, labels: Labels, rounds: int, rng: np.random.Generator) -> Self:
        """Train a new classifier for ``rounds`` epochs, and round its weights to the precision of its file."""
        reader = cls(
            (
                rng.normal(0, PIXELS**-0.5, (PIXELS, _HIDDEN)),
                np.zeros(_HIDDEN),
                rng.normal(0, _HIDDEN**-0.5, (_HIDDEN, CLASSES)),
                np.zeros(CLASSES),
            )
        )
        targets, velocities = np.eye(CLASSES)[labels], [np.zeros_like(weights) for weights in reader.parameters]
        for number in range(rounds):
            rate = _RATE * (1 - number / rounds + 0.05)
            order = rng.permutation(len(images))
            for start in range(0, len(images), _BATCH):
                batch = order[start : start + _BATCH]
                gradients = reader._compute_gradients(images[batch], targets[batch])
                for parameter, velocity, gradient in zip(reader.parameters, velocities, gradients, strict=True):
                    velocity[:] = _MOMENTUM * velocity - rate * gradient
                    parameter[:] = parameter + velocity
        for parameter in reader.parameters:
            parameter[:] = parameter.astype(_KEPT)
        return reader

    def weigh(self, images: Numbers) -> Numbers:
        """Return the probability of each digit, one row per image."""
        return self._read(images)[1]

    def write(self, path: Path) -> None:
        """Write the weights as safetensors, one row per neuron."""
        names = ("hidden.weight", "hidden.bias", "output.weight", "output.bias")
        found = {name: tensor.T.astype(_KEPT) for name, tensor in zip(names, self.parameters, strict=True)}
        write_encoded(path, {name: (tensor.shape, tensor.tobytes()) for name, tensor in found.items()})

    def _read(self, images: Numbers) -> tuple[Numbers, Numbers]:
        """Return the hidden activations and the class probabilities."""
        into, bias, out, last = self.parameters
        hidden = np.maximum(images @ into + bias, 0)
        scores = hidden @ out + last
        probabilities = np.exp(scores - scores.max(axis=1, keepdims=True))
        return hidden, probabilities / probabilities.sum(axis=1, keepdims=True)

    def _compute_gradients(self, images: Numbers, targets: Numbers) -> tuple[Numbers, Numbers, Numbers, Numbers]:
        """Return the gradient of the mean cross-entropy."""
        hidden, probabilities = self._read(images)
        error = (probabilities - targets) / len(images)
        back = (error @ self.parameters[2].T) * (hidden > 0)
        return images.T @ back, back.sum(axis=0), hidden.T @ error, error.sum(axis=0)
