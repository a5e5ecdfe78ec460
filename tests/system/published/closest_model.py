"""Check that `glasslog model match` names the closest logged model of published models, in either log order (F13).

Run ``PYTHONPATH=tests .venv/frameworks/bin/python -m system.published.closest_model``. Each row writes a signed log in
which two labs take turns, and runs the command in a new process. It exits with 1 if another model is named.
"""

import argparse
import sys
import tempfile
from functools import cache
from pathlib import Path

from huggingface_hub import hf_hub_download

from glasslog.encoding.statement import from_json
from support.audit_ledger import LAB, OTHER_LAB
from support.command_line import run_process
from support.publisher_log import PublisherLog

BERT, DISTILBERT = "google-bert/bert-base-uncased", "distilbert/distilbert-base-uncased"
SST2, ROBERTA = f"{DISTILBERT}-finetuned-sst-2-english", "FacebookAI/roberta-base"
ROWS = {  # the suspect, the logged models in order, and the closest
    "bert-first": (SST2, [BERT, DISTILBERT], DISTILBERT),
    "distilbert-first": (SST2, [DISTILBERT, BERT], DISTILBERT),
    "identical": (SST2, [ROBERTA, BERT, DISTILBERT, SST2], DISTILBERT),
}


def shorten(name):
    return name.partition("/")[2]


def run(*words, model):
    done = run_process(*words, hf_hub_download(model, "model.safetensors"), "--follow-links", timeout=600)
    if done.returncode:
        sys.exit(f"{' '.join(map(str, words))} exited with {done.returncode}:\n{done.stderr}")
    return done


@cache
def attest(model):
    return from_json(run("attest", "fingerprint", "--name", shorten(model), model=model).stdout)


def check_closest_model(row, folder, *, show):
    """Print a row of the table, and return whether the closest and the identical model are the right ones."""
    (suspect, logged, closest), log = ROWS[row], PublisherLog()
    for at, model in enumerate(logged):
        log.add((LAB, OTHER_LAB)[at % 2], attest(model))
    site, policy = log.write(folder)
    words = "model", "match", "--log", site, "--policy", policy
    families = run(*words, "--json", model=suspect).json["families"]
    found = [[[model["name"] for model in family[part]] for part in ("identical", "closest")] for family in families]
    is_right = found == [[[shorten(suspect)] * (suspect in logged), [shorten(closest)]]]
    shares = (
        "; ".join(f"{model['name']} {model['share']} % in {model['tensors']} tensors" for model in family[part])
        for family in families[:1]
        for part in ("closest", "less_close")
    )
    sys.stdout.write(f"| {row} | {' | '.join(shares)} | {'passed' if is_right else 'FAILED'} |\n")
    if show:
        sys.stdout.write(run(*words, model=suspect).stderr)
    return is_right


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--row", action="append", choices=ROWS, help="Run only this row; repeatable.")
    parser.add_argument("--show", action="store_true", help="Also print the command's text.")
    options, results = parser.parse_args(), []
    sys.stdout.write("| row | closest | less close | result |\n|---|---|---|---|\n")
    for row in options.row or ROWS:
        with tempfile.TemporaryDirectory() as folder:
            results.append(check_closest_model(row, Path(folder), show=options.show))
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
