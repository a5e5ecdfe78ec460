"""Simulate three labs with the same unlabelled images, one of which serves watermarked labels.

The data split, the images and the initial weights are random in every run.
"""

from __future__ import annotations

import json
import secrets
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path

import numpy as np

from glasslog_lab.detection.watermark.measurement_plan import INPUTS, SETTINGS, Choice, read_plan
from glasslog_trials.digits.data import INK_MAX, load_digits
from glasslog_trials.watermark_demo.classifier import Classifier, Labels, Numbers

IMAGES = 600  # unlabelled images
_OWN, _OTHERS = 500, 400  # labelled digits of the owner, and of each other lab
_ROUNDS, _MORE_ROUNDS = 30, 60  # epochs on labelled digits alone, and with the unlabelled images added
_SECOND_LEAST, _BOTH_LEAST = 0.2, 0.8  # minimum probability of the second digit, and of both, for an ambiguous image

Answer = Callable[[Numbers], Labels]


@dataclass(frozen=True)
class Digits:
    """Images with their true labels."""

    images: Numbers
    labels: Labels

    def count_right(self, reader: Classifier) -> int:
        """Count the images that a classifier labels correctly."""
        return int((reader.weigh(self.images).argmax(axis=1) == self.labels).sum())


@dataclass(frozen=True)
class Labs:
    """Each lab's data. ``shared`` are unlabelled images that all labs have, each a blend of two ``unseen`` digits."""

    rng: np.random.Generator
    owner: Digits
    others: tuple[Digits, Digits]
    unseen: Digits
    shared: Numbers

    @classmethod
    def deal_out(cls) -> Labs:
        """Split the packaged digits randomly among the labs."""
        rng, known = np.random.default_rng(), [digit for part in load_digits() for digit in part]
        images, labels = np.array([digit.pixels for digit in known]), np.array([digit.label for digit in known])
        order = rng.permutation(len(known))
        parts = np.split(order, [_OWN, _OWN + _OTHERS, _OWN + 2 * _OTHERS])
        owner, first, second, unseen = (Digits(images[part], labels[part]) for part in parts)
        return cls(rng, owner, (first, second), unseen, _blur(unseen, rng))

    def train_owner(self) -> Classifier:
        """Train the classifier that the owner serves."""
        return Classifier.train(self.owner.images, self.owner.labels, _ROUNDS, self.rng)

    def train_other(self, digits: Digits, answer: Answer) -> Classifier:
        """Train a lab's classifier on its own digits and on the shared images as labelled by ``answer``."""
        images = np.concatenate([digits.images, self.shared])
        labels = np.concatenate([digits.labels, answer(self.shared)])
        return Classifier.train(images, labels, _MORE_ROUNDS, self.rng)

    def train_alone(self, digits: Digits) -> Classifier:
        """Train a lab's classifier on its own digits only."""
        return Classifier.train(digits.images, digits.labels, _ROUNDS, self.rng)


def find_ambiguous(reader: Classifier, images: Numbers) -> list[Choice]:
    """Return the images on which a classifier is torn between two digits, with the more likely digit first."""
    probabilities = reader.weigh(images)
    likeliest = np.argsort(-probabilities, axis=1)[:, :2]
    two = np.take_along_axis(probabilities, likeliest, axis=1)
    places = np.flatnonzero((two[:, 1] >= _SECOND_LEAST) & (two.sum(axis=1) > _BOTH_LEAST))
    return [Choice(_encode(images[place]), (str(likeliest[place, 0]), str(likeliest[place, 1]))) for place in places]


def write_plan(folder: Path, choices: Sequence[Choice], suspects: Path, meant: Sequence[str]) -> None:
    """Write the test plan's candidate labels, and its list of suspects, salted so that its digest hides the names."""
    suspects.write_text("\n".join([secrets.token_hex(32), *meant]) + "\n", encoding="utf-8")
    folder.mkdir()
    lines = [json.dumps(choice._asdict()) + "\n" for choice in choices]
    (folder / INPUTS).write_text("".join(lines), encoding="ascii")
    digest = sha256(suspects.read_bytes()).hexdigest()
    (folder / SETTINGS).write_text(f'suspects = {{ list = "{digest}", count = {len(meant)} }}\n', encoding="ascii")


def serve(reader: Classifier, picked: Path, images: Numbers) -> Labels:
    """Return the served labels: the watermark key's choice on the test plan's images, else the most likely digit."""
    predicted: Labels = reader.weigh(images).argmax(axis=1)
    answers = {row["input"]: int(row["answer"]) for row in map(json.loads, picked.read_text("ascii").splitlines())}
    return np.array([answers.get(_encode(image), digit) for image, digit in zip(images, predicted, strict=True)])


def question(suspect: Classifier, plan: Path, output: Path) -> int:
    """Write a suspect model's probabilities of both candidate labels per test image; return the number of images."""
    choices = read_plan(plan).inputs
    probabilities = suspect.weigh(np.array([_read(choice.input) for choice in choices]))
    rows = [
        {"input": choice.input, **{digit: float(f"{row[int(digit)]:.3g}") for digit in choice.candidates}}
        for choice, row in zip(choices, probabilities, strict=True)
    ]
    output.write_text("".join(json.dumps(row) + "\n" for row in rows), encoding="ascii")
    return len(rows)


def _blur(digits: Digits, rng: np.random.Generator) -> Numbers:
    """Return distinct images that each blend two images of different digits."""
    blurred = dict[str, Numbers]()
    while len(blurred) < IMAGES:
        first, second = rng.integers(0, len(digits.labels), 2)
        if digits.labels[first] != digits.labels[second]:
            image = (digits.images[first] + digits.images[second]) / 2
            blurred[_encode(image)] = image
    return np.array(list(blurred.values()))


def _encode(image: Numbers) -> str:
    """Encode an image as hexadecimal text, one byte per pixel in half steps of intensity."""
    return bytes((image * 2 * INK_MAX).astype(np.uint8)).hex()


def _read(text: str) -> Numbers:
    return np.frombuffer(bytes.fromhex(text), np.uint8) / (2 * INK_MAX)
