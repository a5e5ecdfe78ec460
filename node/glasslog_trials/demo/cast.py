"""The demo's fictional organisations, their language models and their texts."""

from __future__ import annotations

import tomllib
from dataclasses import dataclass
from pathlib import Path

TEST_DATA = "test.jsonl"  # in an author's folder


@dataclass(frozen=True, slots=True)
class DemoAuthor:
    """A lab or a publisher: the first part of its name in the testnet, and the organisation that it declares."""

    label: str
    organisation: str

    @property
    def domain(self) -> str:
        """Its domain, which is also a lab's name in the log."""
        return f"{self.label}.example"

    @property
    def contact(self) -> str:
        """Where it takes questions about its data."""
        return f"mailto:rights@{self.domain}"

    def find_folder(self, demo: Path) -> Path:
        """Return the folder of its private files."""
        return demo / self.label


@dataclass(frozen=True, slots=True)
class DemoModel:
    """A language model, with what its author declares about it and about its training data."""

    name: str
    author: DemoAuthor
    license: str
    description: str
    steps: int = 0
    data: str = ""
    data_source: str = ""
    data_license: str = ""

    def find_folder(self, demo: Path) -> Path:
        """Return the folder that its users would download."""
        return demo / "models" / self.name


FIRST_LAB = DemoAuthor("lab-1", "Aster Example Research")
SECOND_LAB = DemoAuthor("lab-2", "Basalt Example Ltd")
PUBLISHER = DemoAuthor("publisher-1", "Coastal Example Cooperative")

BASE = DemoModel(
    "gazette-base",
    FIRST_LAB,
    "Apache-2.0",
    "A small character-level language model, trained on local news.",
    600,
    "Harbour Gazette articles",
    "public-dataset",
    "CC-BY-4.0",
)
FINE_TUNE = DemoModel(
    "gazette-forecast",
    PUBLISHER,
    "Apache-2.0",
    "A fine-tune of gazette-base that writes shipping forecasts.",
    200,
    "Shipping forecasts",
    "synthetic",
    "CC0-1.0",
)
WITHDRAWN = DemoModel(
    "gazette-recipes",
    SECOND_LAB,
    "Apache-2.0",
    "A fine-tune of gazette-base that writes recipes.",
    100,
    "Recipes from kitchen.example",
    "crawled",
    "CC-BY-NC-4.0",
)
COPY = DemoModel("basalt-one", SECOND_LAB, "MIT", "A compact language model, developed in-house.")


def load_texts() -> dict[str, list[dict[str, str]]]:
    """Return the articles of each collection, as rows with a URL, a title and a text."""
    return tomllib.loads(Path(__file__).with_name("texts.toml").read_text("utf-8"))
