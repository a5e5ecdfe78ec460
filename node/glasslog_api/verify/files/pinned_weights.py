"""Refuse a pin whose ``--include`` patterns left out all weights (specs/reference/verifying.md).

A pin does not list what it left out, so only the names of its files can tell. A file of an unknown kind may hold
weights: word2vec.model, vectors.txt and XGBoost's model.json do.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection, Iterator

from glasslog.claims.index.logged_pins import LoggedPin
from glasslog.predicates.pin import is_on_hub
from glasslog_api.verify.result import Reason
from glasslog_artifacts.files.file_roles import is_document, is_training_state
from glasslog_host.shell_commands import format_command

_SHARD_INDEX = r".+\.index(?:\.[\w-]+)?\.json"
_WITHOUT_WEIGHTS = re.compile(
    rf"{_SHARD_INDEX}|(?:.*[-_.])?config(?:uration)?(?:[-_.].*)?\.(?:json|ya?ml|toml)|(?:modules|model_index)\.json"
    r"|(?:tokenizer|vocab|merges|special_tokens_map|added_tokens|normalizer|chat_template|tekken)\.(?:json|txt)"
    r"|(?:tokenizer|spiece|spm|sentencepiece(?:\.bpe)?|tiktoken)\.model(?:\.v\d+)?|requirements\.txt"
    r"|.+\.(?:spm|tiktoken|jinja|py|sh)",
    re.DOTALL,
)
# The files of transformers, PEFT, diffusers and sentence-transformers, none of which keeps weights in a text file.
_OF_TENSOR_LIBRARY = re.compile(
    rf"{_SHARD_INDEX}|(?:modules|model_index|(?:adapter|generation|tokenizer|preprocessor)_config)\.json", re.DOTALL
)
_TEXT = re.compile(r".+\.(?:jsonl?|txt|ya?ml|toml|[ct]sv|log)", re.DOTALL)
_LIKE_WEIGHTS = re.compile(r"\Amodel\.|weight|vec|embedding|glove|boost|xgb|l(?:ight)?gbm|classifier", re.IGNORECASE)


def check_has_weights(pinned: LoggedPin) -> Iterator[Reason]:
    """Yield a reason if a pin is limited to some files of its source, and none of them can hold weights."""
    pin = pinned.contents
    names = {posixpath.basename(file.name) for file in pin.files}
    if not pin.include or "*" in pin.include or not names or _may_hold_weights(names):
        return
    fact = f"the pin of {pinned.title} has no weights: --include limits it to configuration, tokenizer, code or text"
    how = f"with `{format_command('pin', pin.address)}`" if is_on_hub(pin.source) else "without --include"
    yield Reason("file-missing", fact, f"do not load it; ask {pinned.author} to pin all files {how}, and download them")


def _may_hold_weights(names: Collection[str]) -> bool:
    others = [name for name in names if not (_WITHOUT_WEIGHTS.fullmatch(name) or is_document(name))]
    others = [name for name in others if not is_training_state(name)]
    if any(map(_OF_TENSOR_LIBRARY.fullmatch, names)):
        return any(_LIKE_WEIGHTS.search(name) or not _TEXT.fullmatch(name) for name in others)
    return bool(others)
