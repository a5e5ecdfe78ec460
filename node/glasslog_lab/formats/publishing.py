"""Select the parameters, metrics and environment values of an imported run that may be published (M14).

The log is permanent, and run metadata often contains tokens, host names, people's names or private paths. So only
allowlisted names, and metrics named with common words, are published; the rest are only counted.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Any

from glasslog_lab.formats.facts import DatasetFacts, Imported, RunFacts
from glasslog_lab.formats.reading import flatten, refusal

GROUPS = ("hyperparameters", "environment", "seed", "metrics", "datasets")
_COMMON_WORDS = (
    "acc accuracy ap auc avg bleu ce cer character cross dev edit em entropy epoch error eval evaluation exact f1 "
    "final iou kappa log loss macro mae map match mcc mean micro mrr mse nll perplexity ppl pr precision r2 recall "
    "rmse roc rouge rouge1 rouge2 rougel score spearman step test top1 top5 total train training val valid validation "
    "weighted wer word"
)
_COMMON = frozenset(_COMMON_WORDS.split())
_JOINTS = re.compile(r"[\s/._@:-]+")
_SEED = re.compile(r"(.*[._/-])?(seed|random_state)", re.IGNORECASE)
# Names that may identify a person (V4) or hold a credential: published only if listed individually.
_PRIVATE = re.compile(
    r"(.*[\W_])?(user|username|user_id|e?mail|author|account|auth|login)"
    r"|.*(secret|password|passwd|passphrase|credentials?|(api|access|private)_?key|token)",
    re.IGNORECASE,
)
_SPECIAL_TOKEN = re.compile(r"(.*[\W_])?(bos|cls|eos|image|mask|pad|sep|unk)_token", re.IGNORECASE)  # tokenizer


@dataclass(frozen=True, slots=True)
class Selected:
    """The publishable parts of an import's runs and datasets; ``withheld`` names the rest."""

    runs: tuple[tuple[RunFacts, int], ...]  # each run with its number of withheld values
    datasets: tuple[DatasetFacts, ...]
    withheld: tuple[str, ...]


def select(imported: Imported, publish: Collection[str] = ()) -> Selected:
    """Filter an import by an allowlist of ``GROUPS`` and individual names.

    Raises:
        OperatingError: IMPORT-17 if a listed name does not occur in the import.
    """
    runs, withheld, names = list[tuple[RunFacts, int]](), list[str](), {data.name for data in imported.datasets}
    for run in imported.runs:
        groups: dict[str, Mapping[str, Any]] = {
            "hyperparameters": dict(flatten(run.parameters)), "metrics": run.metrics,
            "environment": dict(flatten(run.internal)),
        }  # fmt: skip
        kept = {
            group: {name: value for name, value in values.items() if _is_published(name, group, publish)}
            for group, values in groups.items()
        }
        left = [name for group, values in groups.items() for name in values if name not in kept[group]]
        shown = replace(run, parameters=kept["hyperparameters"], metrics=kept["metrics"], internal=kept["environment"])
        runs.append((shown, len(left)))
        withheld += left
        names.update(*groups.values())
    datasets = tuple(data for data in imported.datasets if not runs or "datasets" in publish or data.name in publish)
    withheld += [data.name for data in imported.datasets if data not in datasets]
    _check_names(publish, names, imported)
    return Selected(tuple(runs), datasets, tuple(withheld))


def _is_published(name: str, group: str, publish: Collection[str]) -> bool:
    """Return whether a value is listed, is a non-sensitive value of a listed group, or is a common metric."""
    if _is_listed(name, publish) or (group in publish and not _is_private(name)):
        return True
    if group == "hyperparameters":
        return "seed" in publish and _SEED.fullmatch(name) is not None
    return group == "metrics" and all(word in _COMMON for word in _JOINTS.split(name.lower().replace("_", " ")))


def _is_listed(name: str, publish: Collection[str]) -> bool:
    """Return whether a name or one of its dotted parents is listed: ``net`` covers ``net.depth``."""
    return any(name == listed or name.startswith(f"{listed}.") for listed in publish)


def _is_private(name: str) -> bool:
    return _PRIVATE.fullmatch(name) is not None and _SPECIAL_TOKEN.fullmatch(name) is None


def _check_names(publish: Iterable[str], names: Collection[str], imported: Imported) -> None:
    absent = [
        listed for listed in publish if listed not in GROUPS and not any(_is_listed(name, [listed]) for name in names)
    ]
    if absent:
        what = "has nothing" if imported.runs else "has no run, and nothing"
        fact = f"{what} called {absent[0]!r} to publish"
        step = f"choose among its own names, or {', '.join(GROUPS)}"
        raise refusal("IMPORT-17", imported.evidence[0].name, fact, step)
