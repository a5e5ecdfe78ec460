"""Check the weight watermark on published models: its power, its false alarms and its costs (WW6).

Run ``PYTHONPATH=tests .venv/frameworks/bin/python -m system.published.weight_watermark [ROW ...]`` on Linux.
"""

from __future__ import annotations

import argparse
import json
import math
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from functools import cache, partial
from pathlib import Path

import numpy as np
from huggingface_hub import snapshot_download

from glasslog_lab.derivation.rounding_bounds import to_bits
from glasslog_lab.detection.weight_watermark.embedding import STRENGTH, inspect_master, write_copy
from glasslog_lab.detection.weight_watermark.master import Master, open_model
from glasslog_lab.detection.weight_watermark.measurement import measure_suspect
from glasslog_lab.detection.weight_watermark.residual_file import Residuals
from support import disguises as d
from support.paths import ROOT

MASTER, BASE = "HuggingFaceTB/SmolLM2-135M-Instruct", "HuggingFaceTB/SmolLM2-135M"
DISTILGPT2, RESNET = "distilbert/distilgpt2", "microsoft/resnet-50"
KEYS = {name: name.encode() * 32 for name in "ABCU"}  # U marks no copy
Outcome = tuple[bool, str]

# The least z of A's key, and the suspect, which is made from copies and published models by name.
# The least z is half of what a prototype of the method measured, or 0 if the copy may be missed.
DISGUISED = {
    "unchanged": (1260, lambda get: get("A")),
    "permuted": (1260, lambda get: d.permute(get("A"))),
    "rotated": (765.5, lambda get: d.rotate(get("A"))),
    "scaled": (461.5, lambda get: d.scale(get("A"))),
    "int8": (1107.5, lambda get: d.quantize(get("A"), 8)),
    "int4": (126.5, lambda get: d.quantize(get("A"), 4)),
    "pruned": (83.5, lambda get: d.prune(get("A"))),
    "combined": (81, lambda get: d.disguise(get("A"), "permute", "rotate", "int4", "scale", "pad")),
    "base-table": (1260, lambda get: get("A") | {d.TABLE: get(BASE)[d.TABLE]}),
    "random-table": (1260, lambda get: d.randomize_table(get("A"))),
    "base-table-combined": (
        123.5,
        lambda get: d.disguise(get("A") | {d.TABLE: get(BASE)[d.TABLE]}, "permute", "rotate", "int4"),
    ),
    "low-rank": (15.5, lambda get: d.keep_low_rank(get("A"), get(BASE), 32)),
    "averaged": (858, lambda get: d.merge(get("A"), get("B"))),
    "interleaved": (630, lambda get: d.interleave(get("A"), get("B"))),
    "minority": (339, lambda get: d.minority_vote(get("A"), get("B"), get("C"))),
    "rotated-random-table": (0, lambda get: d.randomize_table(d.rotate(get("A")))),
    "rotated-random-both": (0, lambda get: (one := d.randomize_table(d.rotate(get("A")))) | {d.HEAD: one[d.TABLE]}),
}
FAMILIES = {
    "distilgpt2": DISTILGPT2,
    "minilm": "sentence-transformers/all-MiniLM-L6-v2",
    "bert": "google-bert/bert-base-uncased",
    "pythia": "EleutherAI/pythia-70m",
    "t5": "google-t5/t5-small",
    "resnet": RESNET,
}


@cache
def download(name: str) -> Path:
    return Path(snapshot_download(name, allow_patterns=["model.safetensors", "*.json", "*.txt"], ignore_patterns="*/*"))


@cache
def inspect(name: str) -> Master:
    return inspect_master(download(name))


def mark(name: str, recipient: str, work: Path) -> Path:
    """Return a recipient's copy, which is written only if the work folder lacks it."""
    if not (copy := work / f"{Path(name).name}-{recipient}").exists():
        write_copy(inspect(name), KEYS[recipient], STRENGTH, copy)
    return copy


def measure(name: str, suspect: Path | d.Weights, work: Path) -> Residuals:
    """Measure a model's folder, or weights that are given the master's vocabulary."""
    with tempfile.TemporaryDirectory(dir=work) as folder:
        if isinstance(suspect, dict):
            suspect = d.save_weights(Path(folder, "model.safetensors"), suspect).parent
            for tokenizer in download(name).glob("tokenizer.json"):
                shutil.copyfile(tokenizer, suspect / tokenizer.name)
        return measure_suspect(inspect(name), open_model(suspect), Path(folder, "residuals")).residuals


def score(residuals: Residuals, least: float) -> Outcome:
    z, unused = residuals.score_keys([KEYS["A"], KEYS["U"]])
    return unused < 5 and (z >= least or not least), f"z {z:.1f} (at least {least}), unused key {unused:.1f}"


def check_disguised(least: float, make: Callable, work: Path) -> Outcome:
    weights = make(lambda name: d.load_weights(mark(MASTER, name, work) if name in KEYS else download(name)))
    return score(measure(MASTER, weights, work), least)


def check_unmarked(name: str, work: Path) -> Outcome:
    scores = measure(MASTER, download(name), work).score_keys(list(KEYS.values()))
    return max(scores) < 5, f"z {', '.join(f'{z:.1f}' for z in scores)} (below 5)"


def check_keys(work: Path) -> Outcome:
    """Score a corner of each of a marked copy's residual matrices with 10,000 unused keys."""
    found = measure(MASTER, mark(MASTER, "A", work), work)
    corners = Residuals(found.header, [part._replace(values=part.values[:16, :256]) for part in found.parts], b"")
    scores = np.array(corners.score_keys([at.to_bytes(32) for at in range(10_000)]))
    mean, deviation = scores.mean(), scores.std()
    figures = f"mean {mean:.3f}, standard deviation {deviation:.3f}, maximum {scores.max():.2f}"
    return abs(mean) < 0.05 and 0.95 < deviation < 1.05, figures


def check_family(name: str, work: Path) -> Outcome:
    """Find another family's copy in 4 bits, with both sides permuted if a token table can align them."""
    weights, table = d.load_weights(mark(name, "A", work)), inspect(name).view_table()
    if table is not None:
        weights = d.permute_sides(weights, table.count)
    return score(measure(name, d.quantize(weights, 4), work), 50)


def check_perplexity(name: str, work: Path) -> Outcome:
    import torch
    from transformers import AutoModelForCausalLM, AutoTokenizer

    text, losses = (ROOT / "specs/protocol/consensus.md").read_text(), []
    batches = torch.tensor(AutoTokenizer.from_pretrained(download(name))(text).input_ids[:3072]).view(-1, 1, 256)
    for folder in (download(name), mark(name, "A", work)):
        model = AutoModelForCausalLM.from_pretrained(folder, dtype=torch.float32).eval()
        with torch.no_grad():
            losses.append(np.array([model(batch, labels=batch).loss.item() for batch in batches]))
    changes = losses[1] - losses[0]
    change, error = 100 * math.expm1(changes.mean()), 100 * changes.std(ddof=1) / math.sqrt(len(changes))
    is_tied = model.lm_head.weight is model.get_input_embeddings().weight
    return abs(change) < 0.6 and is_tied, f"{change:+.2f} % (standard error {error:.2f}), tied: {is_tied}"


def check_memory(work: Path) -> Outcome:
    """Mark one matrix of 128,256 x 8,192 in a new process, and read that process's peak memory."""
    rows, columns, random = 128_256, 8_192, np.random.default_rng(0)
    header = json.dumps({"up": {"dtype": "BF16", "shape": [rows, columns], "data_offsets": [0, 2 * rows * columns]}})
    block = to_bits(random.standard_normal((256, columns), "f4"), "BF16")
    program = (
        f"from pathlib import Path; from {write_copy.__module__} import inspect_master, write_copy;"
        "assert write_copy(inspect_master('large.safetensors'), bytes(32), '0.01', Path('copy')).marked == 1;"
        "print(Path('/proc/self/status').read_text().split('VmHWM:')[1].split()[0])"
    )
    with tempfile.TemporaryDirectory(dir=work) as folder:
        with Path(folder, "large.safetensors").open("wb") as file:
            file.write(len(header).to_bytes(8, "little") + header.encode())
            file.writelines(np.roll(block, at).tobytes() for at in range(rows // 256))
        peak = 1024 * int(subprocess.check_output([sys.executable, "-c", program], cwd=folder))
    return peak < 1e9, f"{peak / 1e6:.0f} MB (below 1,000)"


CHECKS: dict[str, Callable[[Path], Outcome]] = {
    **{row: partial(check_disguised, *case) for row, case in DISGUISED.items()},
    "master": partial(check_unmarked, MASTER),
    "base": partial(check_unmarked, BASE),
    "keys": check_keys,
    **{row: partial(check_family, name) for row, name in FAMILIES.items()},
    "perplexity-smollm2": partial(check_perplexity, MASTER),
    "perplexity-distilgpt2": partial(check_perplexity, DISTILGPT2),
    "memory": check_memory,
}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rows", nargs="*", help=f"by default all: {', '.join(CHECKS)}")
    parser.add_argument("--work", type=Path, help="a folder that keeps the marked copies for later runs")
    given, missed = parser.parse_args(), 0
    if unknown := set(given.rows) - set(CHECKS):
        parser.error(f"unknown rows: {', '.join(sorted(unknown))}")
    with tempfile.TemporaryDirectory() as temporary:
        (work := given.work or Path(temporary)).mkdir(parents=True, exist_ok=True)
        for row in given.rows or CHECKS:
            before = sum(os.times()[:4])
            is_met, figures = CHECKS[row](work)
            seconds = sum(os.times()[:4]) - before
            sys.stdout.write(f"{row:24}{'ok' if is_met else 'MISSED':8}{seconds:4.0f} CPU s  {figures}\n")
            sys.stdout.flush()
            missed += not is_met
    return int(missed > 0)


if __name__ == "__main__":
    sys.exit(main())
