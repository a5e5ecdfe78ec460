"""Read a model's vocabulary, find its token table, and pair two tables' rows by token text (WW3)."""

from __future__ import annotations

import json
import posixpath
import re
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from hashlib import sha256, shake_256
from typing import Any

import numpy as np

from glasslog_artifacts.files.locations import Location
from glasslog_artifacts.weights.dequantize import Array
from glasslog_artifacts.weights.model_files import open_file
from glasslog_artifacts.weights.readers.gguf import read_tokens
from glasslog_artifacts.weights.tensor_access import StoredTensor
from glasslog_host.errors import OperatingError

DOMAIN = b"glasslog/watermark/v1\0"
FILE_BYTES_MAX = 64 << 20
TOKENS_MAX = 1 << 21
SAME_SHAPE_MAX = 4  # if more tensors have a shape, hidden layers have it
_PAIRED_MIN = 8_192
_FILES = ("tokenizer.json", "vocab.json", "vocab.txt")
_TABLE = re.compile(
    r"(?:^|[./])(?:word_embeddings?|wte|embed_tokens|shared|embed_in|tok_embeddings|tokens?_embe?d(?:dings?)?"
    r"|embeddings?)(?:[./](?:weight|embeddings?))?(?::0|_quantized)?$"
)
HEAD = re.compile(r"(?:^|\.)(?:lm_head|embed_out)\.weight$|^output\.weight$")


@dataclass(frozen=True, slots=True)
class Vocabulary:
    """The row of each token. A token that begins a word begins with a space."""

    rows: Mapping[str, int]

    @property
    def size(self) -> int:
        """The number of rows that a table needs."""
        return max(self.rows.values()) + 1

    @property
    def digest(self) -> bytes:
        """The SHA-256 of the tokens and their rows, whichever file format they came from."""
        entries = sorted((row, _encode(token)) for token, row in self.rows.items())
        listed = b"".join(row.to_bytes(4) + len(text).to_bytes(4) + text for row, text in entries)
        return sha256(DOMAIN + b"vocabulary\0" + listed).digest()


def _encode(text: str) -> bytes:
    return text.encode("utf-8", "surrogatepass")


def hash_order(text: str) -> bytes:
    """Return a sort key that puts tokens or names in a fixed pseudorandom order."""
    return shake_256(DOMAIN + b"order\0" + _encode(text)).digest(8)


def read_vocabulary(location: Location, stored: Mapping[str, StoredTensor]) -> Vocabulary | None:
    """Read the vocabulary in a GGUF file, beside the weights, or at the top of the model's folder.

    Files that are malformed or too large are skipped, so that a suspect's tokenizer cannot prevent its measurement.
    Return None if none is left.

    Raises:
        OperatingError: FILE-nn, LOCATION-nn.
    """
    tensor = min(stored.values(), key=lambda tensor: tensor.placed.source.file, default=None)
    weights = "" if tensor is None else tensor.placed.source.file
    if tensor is not None:
        first = re.sub(r"-\d{5}(-of-\d{5}\.gguf)$", r"-00001\1", weights)  # may have metadata and no tensor
        with open_file(first, tensor.find_place(first)) as file:
            tokens = read_tokens(file, TOKENS_MAX, FILE_BYTES_MAX)
        if found := _collect(((token, row) for row, token in enumerate(tokens))):
            return found
    for name in dict.fromkeys(posixpath.join(at, name) for at in (posixpath.dirname(weights), "") for name in _FILES):
        try:
            data = location.read_file(name, FILE_BYTES_MAX)
            if data and (found := _parse(name, data.decode("utf-8-sig"))):
                return found
        except ValueError, TypeError, LookupError, AttributeError, RecursionError:  # any JSON may be there
            continue
        except OperatingError as error:
            if error.code != "FILE-09":
                raise
    return None


def _parse(name: str, text: str) -> Vocabulary | None:
    if name.endswith(".txt"):
        lines = text.removesuffix("\n").split("\n", TOKENS_MAX)
        return _collect(((line.removesuffix("\r"), row) for row, line in enumerate(lines)), "##")
    if text.count("[") + text.count("{") > TOKENS_MAX:
        return None
    model: Any = json.loads(text)["model"] if name.endswith("tokenizer.json") else {"vocab": json.loads(text)}
    listed = model["vocab"]
    pairs = listed.items() if hasattr(listed, "items") else ((token, row) for row, (token, _) in enumerate(listed))
    return _collect(pairs, model.get("continuing_subword_prefix") or "")


def _collect(pairs: Iterable[tuple[object, object]], continuation: str = "") -> Vocabulary | None:
    """Spell tokens alike for all tokenizers. WordPiece marks a word's ``continuation``, and the others its start."""
    rows = dict[str, int]()
    for token, row in pairs:
        if not isinstance(token, str) or type(row) is not int or not 0 <= row < TOKENS_MAX:
            return None
        text = token.replace("\u0120", " ").replace("\u2581", " ")
        if continuation:
            text = text.removeprefix(continuation) if text.startswith(continuation) else f" {text}"
        rows[text] = min(row, rows.get(text, row))
    return Vocabulary(rows) if rows else None


def find_token_tables(shapes: Mapping[str, tuple[int, ...]], tokens: int | None) -> list[tuple[str, bool]]:
    """List the tensors that may have a vector for each token, the likeliest first, and whether each is transposed.

    ``shapes`` should name tied tensors once. A tensor qualifies by a usual name, or by a side that is close to the
    number of ``tokens``; output heads come last.
    """
    matrices = {name: shape for name, shape in shapes.items() if len(shape) == 2 and min(shape) >= 16}
    counts = Counter(tuple(sorted(shape)) for shape in matrices.values())
    ranked = list[tuple[bool, bool, bool, int, str, bool]]()
    for name, shape in matrices.items():
        gap = abs(max(shape) - (tokens or 1 << 62))
        fits, is_named = tokens is not None and gap <= 64 + tokens // 8, _TABLE.search(name) is not None
        if is_named or (fits and counts[tuple(sorted(shape))] <= SAME_SHAPE_MAX):
            ranked.append((not fits, not is_named, bool(HEAD.search(name)), gap, name, fits and shape[0] < shape[1]))
    return [entry[-2:] for entry in sorted(ranked)]


def pair_tokens(
    own: Vocabulary | None, other: Vocabulary | None, counts: tuple[int, int], width: int
) -> tuple[Array, Array]:
    """Return the rows of the shared tokens with the smallest hashes, in two tables with these ``counts`` of rows.

    If a vocabulary is missing, a row's number stands for its token.
    """
    if own is None or other is None:
        shared = {str(row): (row, row) for row in range(min(counts))}
    else:
        shared = {token: (row, other.rows[token]) for token, row in own.rows.items() if token in other.rows}
    present = [token for token, rows in shared.items() if rows[0] < counts[0] and rows[1] < counts[1]]
    chosen = sorted(sorted(present), key=hash_order)[: max(_PAIRED_MIN, 4 * width)]
    pairs = np.array([shared[token] for token in chosen], np.int64).reshape(-1, 2)
    return pairs[:, 0], pairs[:, 1]
