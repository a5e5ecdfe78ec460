"""Check that `glasslog model diff` pairs the matrices of related published models, and none of unrelated ones (K12).

Run ``PYTHONPATH=tests .venv/frameworks/bin/python -m system.published.model_diff``. Each row runs the command in a new
process. It exits with 1 if a matrix pairs wrongly or too few pair.
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from statistics import median

from huggingface_hub import snapshot_download

from support.command_line import COMMAND, run_process
from support.disguises import disguise, load_weights, save_weights

BERT, DISTILBERT = "google-bert/bert-base-uncased", "distilbert/distilbert-base-uncased"
GPT2, ROBERTA, SMOL = "openai-community/gpt2", "FacebookAI/roberta-base", "HuggingFaceTB/SmolLM2-135M"
COLUMNS = "row", "paired", "cosine (min)", "chance", "least lead", "non-pair: cosine, chance, lead", "cost", "result"
HALF = [(0, 0), (2, 1), (4, 2), (7, 3), (9, 4), (11, 5)]
ROWS = {  # the first model, the second or its disguises, the least number of pairs, and the layers
    "distilbert": (BERT, DISTILBERT, 38, HALF),
    "distilgpt2": (GPT2, "distilbert/distilgpt2", 26, HALF),
    "fine-tune": (DISTILBERT, f"{DISTILBERT}-finetuned-sst-2-english", 38, [(at, at) for at in range(6)]),
    "rotated": (SMOL, ("permute", "rotate"), 200, []),
    "rotated-int4": (SMOL, ("permute", "rotate", "pad", "int4"), 200, []),
    "t5-flan": ("google-t5/t5-small", "google/flan-t5-small", 0, []),
    "roberta-bert": (ROBERTA, BERT, 0, []),
    "gpt2-roberta": (GPT2, ROBERTA, 0, []),
    "bert-minilm": (BERT, "sentence-transformers/all-MiniLM-L6-v2", 0, []),
    "pythia": ("EleutherAI/pythia-70m", "EleutherAI/pythia-14m", 0, []),
    "gpt2-smollm2": (GPT2, SMOL, 0, []),
}


def download(name):
    return Path(snapshot_download(name, allow_patterns=["model.safetensors", "tokenizer.json", "vocab.*"]))


def hide(name):
    return name.encode().hex()


def write_copy(model, folder, disguises):
    """Write a disguised copy whose names say nothing."""
    weights = disguise(load_weights(Path(shutil.copy(model / "model.safetensors", folder))), *disguises)
    save_weights(folder / "model.safetensors", {hide(name): one for name, one in weights.items()}, "BF16")
    shutil.copy(model / "tokenizer.json", folder)


def measure(words):
    """Return the command's pairing, processor seconds and peak memory in MB."""
    with subprocess.Popen([*COMMAND, *map(str, words), "--json"], stdout=subprocess.PIPE) as process:
        text, usage = process.stdout.read(), os.wait4(process.pid, 0)[2]
    return json.loads(text)["pairing"], usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024


def check(row, folder, *, show):
    """Print a row of the table, and return whether it passed."""
    first, second, least, layers = ROWS[row]
    if is_copy := isinstance(second, tuple):
        # Linux counts a parent's peak memory in its child's, so this process stays small.
        subprocess.run([sys.executable, "-m", __spec__.name, "--write", download(first), folder, *second], check=True)
    words = "model", "diff", download(first), folder if is_copy else download(second), "--follow-links", "--no-cache"
    found, seconds, memory = measure(words)
    pairs, rejected = found["pairs"], found["rejected"]
    is_right = (
        (len(pairs) >= least if least else not pairs)
        and sorted(tuple(int(name.rpartition(".")[2]) for name in both) for both in found["layers"]) == layers
        and not (is_copy and any(pair["second"] != hide(pair["first"]) for pair in pairs))
    )
    cosines, searched = [pair["cosine"] for pair in pairs], [pair for pair in pairs if pair["lead"]]
    cells = [
        row,
        ", ".join(f"{found[side]['paired']} of {found[side]['matrices']}" for side in ("first", "second")),
        pairs and f"{median(cosines):.2f} ({min(cosines):.2f})",
        searched and f"{median(pair['chance'] for pair in searched):.2f}",
        searched and f"{min(pair['lead'] for pair in searched):.2f}",
        rejected and "{cosine:.2f}, {chance:.2f}, {lead:.2f}".format(**rejected),
        f"{seconds:.0f} s, {memory:.0f} MB",
        "passed" if is_right else "FAILED",
    ]
    sys.stdout.write(f"| {' | '.join(cell or '' for cell in cells)} |\n")
    sys.stdout.flush()
    if show:
        sys.stdout.write(run_process(*words, timeout=600).stdout)
    return is_right


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--row", action="append", choices=ROWS, help="Run only this row; repeatable.")
    parser.add_argument("--show", action="store_true", help="Also print the command's text.")
    parser.add_argument("--write", nargs="+", metavar="WORD", help="Only write a copy: MODEL FOLDER DISGUISE...")
    options, results = parser.parse_args(), []
    if options.write:
        return write_copy(*map(Path, options.write[:2]), options.write[2:])
    sys.stdout.write(f"| {' | '.join(COLUMNS)} |\n{'|---' * len(COLUMNS)}|\n")
    for row in options.row or ROWS:
        with tempfile.TemporaryDirectory() as folder:
            results.append(check(row, Path(folder), show=options.show))
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
