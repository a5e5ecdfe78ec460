"""Write the input files that a guide assumes into the current folder: ``python -m support.manual_examples NAME``.

The guides call this from their ``setup`` comments, which readers do not see.
"""

from __future__ import annotations

import json
import random
import secrets
import shutil
import subprocess
import sys
from collections.abc import Iterable
from hashlib import sha256
from pathlib import Path

import numpy as np

from glasslog_trials.digits.weights_file import write_encoded

ARTICLE = (
    "The council voted on Tuesday night to keep the town\N{RIGHT SINGLE QUOTATION MARK}s last ferry running for five "
    "more years, after a meeting that\nfilled the school hall and lasted until well past midnight. "
    "The crossing loses money every winter.\n"
)


def write_rows(name: str, rows: Iterable[object]) -> None:
    Path(name).write_text("".join(json.dumps(row) + "\n" for row in rows))


def write_weights() -> None:
    """Write a Llama to watermark, and a model with a fine-tune to fingerprint."""
    from support.disguises import write_llama

    write_llama(Path("master"))
    rng = np.random.default_rng()
    original = rng.normal(size=(6, 256, 256))
    for name, layers in (("original", original), ("copy", original + rng.normal(0, 0.1, original.shape))):
        tensors = {f"layer{n}": (one.shape, one.astype("<f4").tobytes()) for n, one in enumerate(layers)}
        write_encoded(Path(f"{name}.safetensors"), tensors)


def write_texts() -> None:
    """Write an article, a crawl that has it with other punctuation, and two datasets that overlap by 40%."""
    Path("text.txt").write_text(ARTICLE, encoding="utf-8")
    crawled = ARTICLE.replace("\N{RIGHT SINGLE QUOTATION MARK}", "'") + "Opponents wanted a sea wall."
    write_rows("news.jsonl", [{"url": "https://gazette.example/ferry", "text": crawled}])
    rng = random.Random(1)
    rows = [{"text": " ".join(f"w{rng.randrange(9999)}" for _ in range(40))} for _ in range(200)]
    write_rows("articles.jsonl", rows[:100])
    write_rows("crawl.jsonl", rows[60:])


def write_plan_inputs() -> None:
    """Write a base model, a tokenizer and prose for a test plan, and two completions for each of some prompts."""
    shutil.copytree("model", "base")
    Path("model/tokenizer.json").write_text('{"model": {}}\n')
    Path("prose.txt").write_text("The sea was calm that morning.\n\nNobody on board expected a storm.\n")
    for name in ("first", "second"):
        write_rows(f"{name}.jsonl", ({"prompt": f"Task {n}", "completion": f"The {name} way to {n}"} for n in range(8)))


def prepare_plan() -> None:
    """Stand in for the served model, which would need PyTorch: a prepared plan is logged without running it."""
    from glasslog_lab.detection.watermark.measurement_plan import choose_owner_weighting, read_plan
    from glasslog_lab.detection.watermark.plan_settings import find_given_model
    from glasslog_lab.detection.watermark.probabilities_file import describe_inputs
    from support.weights_files import Given, make_safetensors

    choose_owner_weighting(read_plan(Path("plan")))
    shutil.copyfile("plan/prompts.jsonl", "plan/texts.jsonl")
    metadata = {"version": 1, "model": find_given_model("model", "")[0], **describe_inputs(read_plan(Path("plan")))}
    metadata["checksum"] = sha256(b"").hexdigest()
    tensors = {"tokens": Given("I32", (0, 50), b""), "probabilities": Given("F32", (0, 50), b"")}
    Path("plan/probabilities.safetensors").write_bytes(make_safetensors(tensors, {"glasslog": json.dumps(metadata)}))


def run_glasslog(command: str) -> str:
    return subprocess.run(["glasslog", *command.split()], check=True, stdout=subprocess.PIPE, text=True).stdout


def stage_suspect() -> None:
    """Watermark lab-2's labels, log a suspect that repeats them, and write the watermark's ids to ``ids.env``."""
    Path("labels").mkdir()
    write_rows("labels/inputs.jsonl", ({"input": n, "candidates": ["3", "8"]} for n in range(400)))
    options = "--plan labels --vault vault --without-institute -o labels.key --node net/lab-2.example/config.toml"
    ids = json.loads(run_glasslog(f"watermark init --model {secrets.token_hex(32)} {options} --json"))
    Path("ids.env").write_text(f"WATERMARK_ID={ids['coins']}\nSECRET_ID={ids['secret']}\n")
    run_glasslog("watermark apply --plan labels --key labels.key -o labels.jsonl")
    answers = [json.loads(row)["answer"] for row in Path("labels.jsonl").read_text().splitlines()]
    write_rows("outputs.jsonl", ({"log_odds": 1 if answer == "3" else -1} for answer in answers))
    np.savez("suspect.npz", weight=np.random.default_rng().normal(size=(8, 8)))
    run_glasslog("attest model suspect.npz -o suspect.json --node net/institute-br.example/config.toml --wait")


def wait_for_network() -> None:
    """Wait until every node has the whole log, as it has by the time that a reader types the next command."""
    from support.running_testnet import testnets, wait_for_replicas

    wait_for_replicas(testnets.load_testnet(Path("net").resolve()))


STEPS = {
    "plan": write_plan_inputs,
    "prepare": prepare_plan,
    "settle": wait_for_network,
    "suspect": stage_suspect,
    "texts": write_texts,
    "weights": write_weights,
}

if __name__ == "__main__":
    STEPS[sys.argv[1]]()
