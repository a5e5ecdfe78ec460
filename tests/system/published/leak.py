"""Trace a leak from start to finish on a testnet, and print the transcript.

    PYTHONPATH=tests .venv/bin/python -m system.published.leak FOLDER [--tiny]

An owner makes copies of SmolLM2-135M-Instruct for three recipients. The second is permuted, rotated, padded and
quantized to 4 bits. The exit status is 1 unless the finding names that copy with p <= 1e-12 and with its caveats, and
neither the master nor its public base model is linked. FOLDER must be new, and gets about 2 GB and ``report.pdf``.
"""

from __future__ import annotations

import argparse
import os
import sys
from contextlib import chdir
from importlib import import_module
from pathlib import Path
from typing import Any

from glasslog_trials.testnet import Testnet as Network
from support.command_line import run_command
from support.disguises import disguise_folder, make_llama, merge, save_llama, write_llama
from support.graded_findings import CAVEATS
from support.running_testnet import run_testnet, wait_for_replicas

MODELS = {"master": "HuggingFaceTB/SmolLM2-135M-Instruct", "base": "HuggingFaceTB/SmolLM2-135M"}
RECIPIENTS = {"for-acme": "Acme Research", "for-borealis": "Borealis Labs", "for-cirrus": "Cirrus AI"}
OWNER, RECIPIENT, EXAMINER, WITNESS = (
    f"--node net/{name}.example/config.toml" for name in ("lab-1", "lab-2", "institute-fr", "institute-br")
)
LOG = "--log net/institute-fr.example/data --policy net/policy"
ATTEST = f"--attest --examiner 'Audit House' --source 'downloaded from a public mirror' --independent {EXAMINER} --wait"
NOT_LINKED = (1, 4)  # exit statuses: not testable, and nothing found


def tell(text: str) -> None:
    sys.stdout.write(text + "\n")
    sys.stdout.flush()


def run(line: str, *statuses: int) -> str:
    """Print a command and its output, and stop unless its exit status is one of ``statuses``, by default 0."""
    tell(f"\n$ glasslog {line}")
    status, out, err = run_command(line)
    tell((err + out + (f"(exit status {status})" if status else "")).rstrip())
    if status not in (statuses or (0,)):
        sys.exit(f"MISSED: exit status {status}")
    return out


def ask(line: str) -> Any:
    return run_command(f"{line} --json").json


def place_models(*, tiny: bool) -> None:
    if tiny:
        write_llama(Path("master"))
        save_llama(Path("base"), merge(make_llama(), make_llama(1), 0.9))
        return
    for folder, name in MODELS.items():
        patterns = ["*.json", "*.txt", "model.safetensors"]
        snapshot = import_module("huggingface_hub").snapshot_download(
            name, allow_patterns=patterns, ignore_patterns=["*/*"]
        )
        Path(folder).symlink_to(snapshot)


def trace(network: Network) -> dict[str, bool]:
    """Run the owner's and the examiner's commands, and return whether each requirement is met."""
    wanted = " ".join(f"--recipient '{name}' -o {folder}" for folder, name in RECIPIENTS.items())
    run("vault new vault")
    run(f"watermark copy master --vault vault --institute institute-de.example {wanted} {OWNER}")
    run(f"watermark receipt for-borealis -o borealis.receipt {RECIPIENT}")
    tell("\n# Somebody permutes, rotates and pads for-borealis, quantizes it to 4 bits, and publishes it as suspect")
    disguise_folder(Path("for-borealis"), Path("suspect"), "permute", "rotate", "pad", "int4")
    run(f"attest model suspect {WITNESS} --wait")
    tell("\n# The owner screens it privately")
    run("watermark measure suspect --master master -o own.residuals")
    screened = run("watermark precheck own.residuals --vault vault")
    run("watermark excerpt master -o excerpt")
    tell("\n# The examiner measures it, and as controls the master and its public base model")
    for model in ("suspect", *MODELS):
        run(f"watermark measure {model} --master excerpt -o {model}.residuals {ATTEST}")
    wait_for_replicas(network)
    [chosen] = [line.split("watermark reveal ")[1][:64] for line in screened.splitlines() if "watermark reveal" in line]
    run(f"watermark reveal {chosen} --vault vault --receipt borealis.receipt -o suspect.case {LOG}")
    told = run(f"watermark test suspect.residuals --case suspect.case {LOG} {EXAMINER} --wait")
    for model in MODELS:
        run(f"watermark test {model}.residuals --case suspect.case {LOG} {EXAMINER} --wait", *NOT_LINKED)
        run(f"watermark precheck {model}.residuals --vault vault", *NOT_LINKED)
    found = ask(f"watermark test suspect.residuals --case suspect.case {LOG}")
    root = found["finding"]["subject"][0]["digest"].popitem()[1]
    question = "--policy-source 'the testnet' --question 'Does this model depend on a watermarked copy?'"
    run(f"log report {LOG} --model {root} {question} -o report.pdf", 0, 1, 3)
    page = import_module("pypdfium2").PdfDocument("report.pdf")[0].get_textpage().get_text_bounded()
    return {
        "the finding is evidence": found["grade"] == "evidence",
        "it names copy 2, for Borealis Labs": found["copy"].items() >= {("number", 2), ("recipient", "Borealis Labs")},
        f"p <= 1e-12 (z = {found['z']:.1f}, log10 p <= {found['log10_bound']:.0f})": found["log10_bound"] <= -12,
        "the test gives the caveats": has_caveats(told),
        "page 1 of report.pdf gives the caveats": has_caveats(page),
    }


def has_caveats(text: str) -> bool:
    letters = "".join(filter(str.isalpha, text))
    return all("".join(filter(str.isalpha, caveat)) in letters for caveat in CAVEATS)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--tiny", action="store_true", help="use a small random model")
    given = parser.parse_args()
    folder = given.folder.absolute()
    folder.mkdir(parents=True)
    os.environ["XDG_CONFIG_HOME"] = str(folder / "config")
    with chdir(folder):
        place_models(tiny=given.tiny)
        with run_testnet(folder / "net", labs=2) as network:
            met = trace(network)
    tell("")
    for requirement, is_met in met.items():
        tell(f"{'met' if is_met else 'MISSED':<8}{requirement}")
    tell("met     neither the master nor the base model is linked with any copy")
    sys.exit(0 if all(met.values()) else 1)


if __name__ == "__main__":
    main()
