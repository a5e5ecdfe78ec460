"""Read a folder of prose and tokenize it into training rows for the small language models."""

from __future__ import annotations

import gzip
import random
import re
import zlib
from collections.abc import Iterable, Iterator
from importlib import import_module
from itertools import islice
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

from glasslog_host.errors import refuse
from glasslog_host.files.file_io import read_small
from glasslog_host.text_files import in_utf8

tokenizers: Any = import_module("tokenizers")  # optional: only calibration needs it

type Rows = NDArray[np.int64]

KINDS = "*.dict.dz", "*.txt", "*.txt.gz"  # dictd's .dz files are gzip
VOCABULARY = 512
END = 0  # the token that separates texts
ROW = 65  # 64 input tokens and the last target
_FILE_BYTES_MAX = 1 << 28
_CHARACTERS_MIN = 80
_AT_ONCE = 1_000
_NO_PROSE = re.compile(r'\\[^\\]*\\|\[[^\]]*\]|[{}"`“”]')  # pronunciations, sources and markup in dictionaries


def read_texts(folder: Path) -> list[bytes]:
    """Return the distinct texts in a folder, in an order that does not depend on file names.

    Raises:
        OperatingError: BENCH-04 if there are none; FILE-01 or FILE-09 if a file cannot be read.
    """
    texts = {read_small(path, _FILE_BYTES_MAX) for kind in KINDS for path in folder.rglob(kind) if path.is_file()}
    if not texts:
        refuse("BENCH-04", f"{folder} has no file named {' or '.join(KINDS)}")
    return sorted(texts)


def list_paragraphs(texts: Iterable[bytes]) -> list[str]:
    """Return the distinct paragraphs of the texts as plain prose, in a deterministic shuffled order."""
    paragraphs = sorted({paragraph for text in texts for paragraph in _split(text)})
    random.Random(0).shuffle(paragraphs)  # noqa: S311  an order that is the same each time, no secret
    return paragraphs


def _split(data: bytes) -> Iterator[str]:
    try:
        data = gzip.decompress(data) if data[:2] == b"\x1f\x8b" else data
    except (OSError, EOFError, zlib.error) as error:
        refuse("BENCH-04", f"a text that begins with {data[:12].hex()} cannot be unpacked: {error}")
    for paragraph in re.split(r"\n\s*\n", in_utf8(data).decode(errors="replace")):
        prose = " ".join(_NO_PROSE.sub("", paragraph).split())
        if len(prose) >= _CHARACTERS_MIN and "\ufffd" not in prose:
            yield prose


def load_tokenizer(path: Path) -> Any:  # noqa: ANN401  it has no types
    """Load a saved tokenizer."""
    return tokenizers.Tokenizer.from_file(str(path))


def learn_tokenizer(paragraphs: Iterable[str], *, within_words: bool) -> bytes:
    """Train a BPE tokenizer and return its JSON. Unless ``within_words`` is set, it merges across spaces."""
    tokenizer = tokenizers.Tokenizer(tokenizers.models.BPE())
    tokenizer.pre_tokenizer = tokenizers.pre_tokenizers.ByteLevel(
        add_prefix_space=not within_words, use_regex=within_words
    )
    tokenizer.decoder = tokenizers.decoders.ByteLevel()
    alphabet = tokenizers.pre_tokenizers.ByteLevel.alphabet()
    trainer = tokenizers.trainers.BpeTrainer(
        vocab_size=VOCABULARY, special_tokens=["<end>"], initial_alphabet=alphabet, show_progress=False
    )
    tokenizer.train_from_iterator((paragraph[:200] for paragraph in paragraphs), trainer)
    return str(tokenizer.to_str()).encode()


def cut_rows(tokenizer: Any, paragraphs: Iterable[str], count: int | None = None) -> Rows:  # noqa: ANN401  it has no types
    """Pack paragraphs into rows of token IDs, and return all rows or the first ``count``.

    Raises:
        OperatingError: BENCH-04 if there is too little text.
    """
    tokens, parts = list[int](), iter(paragraphs)
    while (count is None or len(tokens) < count * ROW) and (batch := list(islice(parts, _AT_ONCE))):
        for encoding in tokenizer.encode_batch(batch):
            tokens += [END, *encoding.ids]
    full = len(tokens) // ROW
    if count and full < count:
        refuse("BENCH-04", f"the texts fill {full:,} rows of {ROW} tokens, but {count:,} are needed")
    return np.array(tokens[: full * ROW], np.int64).reshape(full, ROW)[:count]
