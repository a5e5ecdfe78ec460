"""Check the one-sided search on published models (fingerprint.md, F4 and F7).

Run ``PYTHONPATH=tests .venv/frameworks/bin/python -m system.published.fingerprints``. It exits with 1 if a row fails.
"""

import argparse
import shutil
import sys
import tempfile
from contextlib import nullcontext
from functools import cache
from pathlib import Path

from huggingface_hub import hf_hub_download

from glasslog_lab.detection.fingerprint.attestations import (
    LoggedFingerprints,
    make_fingerprint_attestation,
    read_logged,
)
from glasslog_lab.detection.fingerprint.extraction import compute_fingerprint
from glasslog_lab.detection.fingerprint.model_matching import match_weights
from support.disguises import disguise, load_weights, save_weights

BASE, TUNED = "HuggingFaceTB/SmolLM2-135M", "HuggingFaceTB/SmolLM2-135M-Instruct"
DISTILBERT = "distilbert/distilbert-base-uncased"
FAMILIES = [
    ["google-bert/bert-base-uncased", DISTILBERT, f"{DISTILBERT}-finetuned-sst-2-english"],
    ["openai-community/gpt2", "distilbert/distilgpt2"],
    [BASE, TUNED],
    ["FacebookAI/roberta-base"],
    ["google-t5/t5-small"],
    ["google/flan-t5-small"],
]


@cache
def download(name):
    return Path(hf_hub_download(name, "model.safetensors"))


@cache
def attest(path):
    return make_fingerprint_attestation(compute_fingerprint(path, follow=True), "model")


def write_disguised(name, folder, *disguises):
    weights = disguise(load_weights(shutil.copyfile(download(name), folder / "model.safetensors")), *disguises)
    return save_weights(folder / f"{name.partition('/')[2]}-{'-'.join(disguises)}.safetensors", weights)


def match(suspect, logged):
    """Match against fingerprints that have an author each."""
    entries = [read_logged(attest(path), at, f"lab-{at}.example") for at, path in enumerate(logged)]
    fingerprints = LoggedFingerprints(entries, [], 0)
    return match_weights(suspect, fingerprints, follow=True, show=lambda _: nullcontext(lambda _: None))[1]


def check_resized_copies(folder):
    for change in ("pad", "prune"):
        (found,) = match(write_disguised(TUNED, folder, change), [download(TUNED)])
        yield f"SmolLM2, {change}", f"{found.hits} of 24, {found.outcome}", found.hits >= 20


def check_families(_folder):
    names = [name for family in FAMILIES for name in family]
    for family in FAMILIES:
        for suspect in family:
            found = dict(zip(names, match(download(suspect), map(download, names)), strict=True))
            within = [found[name].matching for name in family if name != suspect]
            across = [one for name in names if name not in family for one in found[name].matches if one.tries]
            others = f"others' highest z {max(one.z for one in across):.1f}" if across else "no other is comparable"
            result = f"relatives match {within} of 24; {others}"
            is_linked = found[family[0]].outcome == "linked" and all(count >= 3 for count in within)
            yield suspect, result, is_linked and not any(one.holds for one in across)


def check_later_resized_copy(folder):
    original, copy = match(download(TUNED), [download(BASE), write_disguised(BASE, folder, "pad")])
    result = f"original {original.outcome}; copy {copy.outcome}, {len(copy.excluded)} of {copy.matching} excluded"
    yield "padded base, logged later", result, original.outcome == "linked" and copy.matching > 0 and copy.hits == 0


def main():
    tests = {"1": check_resized_copies, "2": check_families, "3": check_later_resized_copy}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--row", action="append", choices=tests, help="Run only this test; repeatable.")
    rows, passed = parser.parse_args().row or tests, []
    sys.stdout.write("| test | case | result | |\n|---|---|---|---|\n")
    for row in rows:
        with tempfile.TemporaryDirectory() as folder:
            for case, result, is_met in tests[row](Path(folder)):
                sys.stdout.write(f"| {row} | {case} | {result} | {'passed' if is_met else 'FAILED'} |\n")
                sys.stdout.flush()
                passed.append(is_met)
    return 0 if all(passed) else 1


if __name__ == "__main__":
    sys.exit(main())
