"""A one-hidden-layer perceptron with SGD and momentum, bit-for-bit reproducible on any machine.

Values are stored as float32 and computed in float64, using only operations that IEEE 754 fully specifies and
``math.fsum``. A product of two float32 values is exact in float64, so each dot product is rounded once, in any order.
(The built-in ``sum`` changed its rounding in Python 3.12.) ReLU and squared error avoid libm.
"""

from __future__ import annotations

import sys
from array import array
from collections.abc import Sequence
from dataclasses import dataclass
from hashlib import sha256
from math import fsum, prod
from operator import mul
from typing import NamedTuple

from glasslog_lab.recorder import Memory
from glasslog_trials.digits.data import CLASSES, PIXELS, Digit

HIDDEN = 24
LEARNING_RATE = 0.125
MOMENTUM = 0.875
SHAPES: dict[str, tuple[int, ...]] = {
    "hidden.bias": (HIDDEN,),
    "hidden.weight": (HIDDEN, PIXELS),
    "output.bias": (CLASSES,),
    "output.weight": (CLASSES, HIDDEN),
}
PARAMETERS = HIDDEN + HIDDEN * PIXELS + CLASSES + CLASSES * HIDDEN

Tensors = dict[str, "array[float]"]  # float32, row-major, by name


class Update(NamedTuple):
    """One step's gradients, with the batch's mean loss and number of correct predictions before the update."""

    gradients: Tensors
    loss: float
    right: int


@dataclass(slots=True)
class Perceptron:
    """The network's parameters and momentum buffers."""

    parameters: Tensors
    momentum: Tensors

    @classmethod
    def initial(cls, seed: int) -> Perceptron:
        """Return an untrained network: weights uniform within 1/8 (hidden) or 1/4 (output) of zero, and zero biases."""
        parameters, momentum = (
            {name: array("f", bytes(4 * prod(shape))) for name, shape in SHAPES.items()} for _ in range(2)
        )
        for name, bound in (("hidden.weight", 0.125), ("output.weight", 0.25)):
            for place in range(len(parameters[name])):
                drawn = int.from_bytes(sha256(f"{seed} {name} {place}".encode()).digest()[:3], "big")
                parameters[name][place] = bound * (drawn / (1 << 23) - 1)
        return cls(parameters, momentum)

    def answer(self, digit: Digit) -> int:
        """Predict an image's digit: the largest output, or the first of equal ones."""
        outputs = self._outputs(self._hidden(digit.pixels))
        return outputs.index(max(outputs))

    def update(self, batch: Sequence[Digit]) -> Update:
        """Take one gradient step on the batch's mean half squared error."""
        inputs = [digit.pixels for digit in batch]
        hidden = [self._hidden(pixels) for pixels in inputs]
        outputs = [self._outputs(activity) for activity in hidden]
        errors = [
            _round([output - (place == digit.label) for place, output in enumerate(row)])
            for row, digit in zip(outputs, batch, strict=True)
        ]
        gradients = self._gradients(inputs, hidden, errors)
        self._descend(gradients)
        loss = fsum(error * error for row in errors for error in row) / (2 * len(batch))
        right = sum(row.index(max(row)) == digit.label for row, digit in zip(outputs, batch, strict=True))
        return Update(gradients, loss, right)

    def _hidden(self, pixels: Sequence[float]) -> list[float]:
        return _round([max(0.0, total) for total in self._add_up("hidden", pixels)])

    def _outputs(self, hidden: Sequence[float]) -> list[float]:
        return _round(self._add_up("output", hidden))

    def _add_up(self, layer: str, inputs: Sequence[float]) -> list[float]:
        rows, biases = _rows(self.parameters[f"{layer}.weight"], len(inputs)), self.parameters[f"{layer}.bias"]
        return [fsum(map(mul, row, inputs, strict=True)) + bias for row, bias in zip(rows, biases, strict=True)]

    def _gradients(
        self, inputs: Sequence[Sequence[float]], hidden: list[list[float]], errors: list[list[float]]
    ) -> Tensors:
        columns = list(zip(*_rows(self.parameters["output.weight"], HIDDEN), strict=True))
        back = [
            _round(
                [
                    fsum(map(mul, error, column, strict=True)) if active else 0.0
                    for column, active in zip(columns, row, strict=True)
                ]
            )
            for error, row in zip(errors, hidden, strict=True)
        ]
        count = len(inputs)
        of_outputs, of_hidden = list(zip(*errors, strict=True)), list(zip(*back, strict=True))
        into_outputs, into_hidden = list(zip(*hidden, strict=True)), list(zip(*inputs, strict=True))
        return {
            "hidden.bias": array("f", [fsum(row) / count for row in of_hidden]),
            "hidden.weight": array(
                "f", [fsum(map(mul, row, column, strict=True)) / count for row in of_hidden for column in into_hidden]
            ),
            "output.bias": array("f", [fsum(row) / count for row in of_outputs]),
            "output.weight": array(
                "f", [fsum(map(mul, row, column, strict=True)) / count for row in of_outputs for column in into_outputs]
            ),
        }

    def _descend(self, gradients: Tensors) -> None:
        for name, gradient in gradients.items():
            moved = array("f", [MOMENTUM * old + new for old, new in zip(self.momentum[name], gradient, strict=True)])
            kept = self.parameters[name]
            self.momentum[name] = moved
            self.parameters[name] = array("f", [old - LEARNING_RATE * by for old, by in zip(kept, moved, strict=True)])


def memories(tensors: Tensors) -> list[Memory]:
    """Wrap tensors as little-endian buffers for the recorder."""
    return [Memory(name, "F32", SHAPES[name], to_bytes(values)) for name, values in tensors.items()]


def batch_memories(batch: Sequence[Digit]) -> list[Memory]:
    """Wrap a batch's images and labels as buffers for the recorder."""
    ink = b"".join(digit.ink for digit in batch)
    return [
        Memory("ink", "U8", (len(batch), PIXELS), ink),
        Memory("labels", "U8", (len(batch),), bytes(digit.label for digit in batch)),
    ]


def to_bytes(values: array[float]) -> bytes:
    """Encode float32 values as little-endian bytes, as safetensors and content roots require."""
    if sys.byteorder == "big":
        values = array("f", values)
        values.byteswap()
    return values.tobytes()


def from_bytes(data: bytes) -> array[float]:
    """Decode little-endian float32 values."""
    values = array("f", data)
    if sys.byteorder == "big":
        values.byteswap()
    return values


def _rows(values: array[float], width: int) -> list[array[float]]:
    return [values[start : start + width] for start in range(0, len(values), width)]


def _round(values: list[float]) -> list[float]:
    """Round to the nearest float32, ties to even."""
    return array("f", values).tolist()
