"""Make the stored formats that 0.7.0 added, with a release's own code, and record that release's verdicts on them.

``tests/surface/README.md`` says how to run this. It needs the environment that ``deploy/run frameworks`` sets up.

``pretraining.tar.xz`` has these files. The keys protect nothing.

- ``glasslog-records/``: a run of two jobs from ``glasslog record``, with a kit for each job and a resume cache.
- ``out/`` and ``tokens.bin``: the run's checkpoints and its data.
- ``trained/``: the run's published model, with a packed proof.
- ``network/``: a stopped consortium that was founded with rules version 3. Its lab has rejected an acknowledged entry.
- ``network-mirror/``, and ``allowlist.toml``, which trusts an examiner.
- ``report.json`` and ``report.zip``: a report with ``--trust``, under ``first.policy``, which lacks rotated keys.
- ``spool/``: a spool that has sent a file of JSON lines.
- ``unstarted/network/``: the same consortium before its first start.
- ``founding/``: cards, a genesis and its signatures for rules version 3. Only ``m2.example`` has created its node.
- ``messages/``: the messages that link version 3 added, by their numbers.

``pretraining_verdicts.json`` has the results of the commands in ``surface.outputs_0_7.VERDICTS``.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import tempfile
from contextlib import chdir
from pathlib import Path

import glasslog
from glasslog.consensus.wire import encode_message
from glasslog_trials.testnet import load_testnet
from node.submission.test_rejection_processes import cut_off, reconfigure, submit
from support.consortium import Consortium, make_statement
from support.paths import ROOT
from support.running_testnet import wait_until_idle
from support.waiting import wait_until
from surface.outputs import split_lines
from surface.outputs_0_4 import PUBLISH, describe_verdict, run_as_operator
from surface.outputs_0_6 import LAB, LAB_NODE, NETWORK_POLICY
from surface.outputs_0_7 import (
    ADDED_IN_0_7,
    EXAMINER,
    FIRST_JOB_STEPS,
    LINK_3_MESSAGES,
    REJECTED_KEY,
    REJECTED_SIZES,
    STEPS,
    VERDICTS,
    unpack_pretraining,
)
from surface.stored import STORED_ROOT
from vectors.released.make import pack

PYTHON_WITH_TORCH = ROOT / ".venv/frameworks/bin/python"
RULES = f"""\
policy = "network/policy"
log = "network-mirror"
max_age = "36500d"
trust = ["{EXAMINER}"]

[[allow]]
publishers = ["{LAB}"]
"""
# Every value is a small multiple of 1/4, so nothing is rounded, and a replay is exact on any processor.
TRAINING_SCRIPT = f"""\
import argparse
from pathlib import Path

import torch
from safetensors.torch import load_file, save_file

parser = argparse.ArgumentParser()
parser.add_argument("steps", type=int)
parser.add_argument("--load", type=Path)
arguments = parser.parse_args()

torch.manual_seed(1)
tokens = Path("tokens.bin").read_bytes()
model = torch.nn.Linear(4, 4, bias=False)
torch.nn.init.zeros_(model.weight)
optimizer = torch.optim.SGD(model.parameters(), lr=0.25)
step = 0
if arguments.load:
    model.load_state_dict(load_file(arguments.load / "model.safetensors"))
    step = int(arguments.load.name.removeprefix("step-"))

while step < arguments.steps:
    step += 1
    model(torch.tensor([float(token) for token in tokens[step : step + 4]])).sum().backward()
    optimizer.step()
    optimizer.zero_grad()
    if step >= {FIRST_JOB_STEPS} and step % 2 == 0:
        folder = Path(f"out/step-{{step}}")
        folder.mkdir(parents=True, exist_ok=True)
        save_file(model.state_dict(), folder / "model.safetensors")
"""
# The journal commits to a kit's absolute paths, so they cannot be replaced afterwards. This hook replaces them in the
# training process, just before the release computes the kit's digest.
ANONYMISING_HOOK = f"""\
from dataclasses import replace
from pathlib import Path

from glasslog_lab.recorder._kit_capture import KitCapture

collect = KitCapture._collect


def move(path):
    return path.replace(str(Path.cwd().parent), "{STORED_ROOT}")


def collect_anonymously(capture):
    kit = collect(capture)
    return replace(
        kit,
        cwd=move(kit.cwd),
        python="/usr/bin/python3",
        search=(move(kit.cwd),),
        files={{move(name): data for name, data in kit.files.items() if name.startswith(kit.cwd)}},
        inputs={{move(name): digest for name, digest in kit.inputs.items()}},
    )


KitCapture._collect = collect_anonymously
KitCapture.note_late_inputs = lambda capture: None  # it would miss the moved files in the kit
"""


def main(target: Path) -> None:
    sys.stderr.write(f"made by {glasslog.__file__}\n")
    os.environ["PYTHONPATH"] = os.pathsep.join(str(Path(each).absolute()) for each in sys.path if each)
    with tempfile.TemporaryDirectory(prefix="glasslog-release-") as root, chdir(root):
        Path(ADDED_IN_0_7).mkdir()
        with chdir(ADDED_IN_0_7):
            record_two_jobs()
            fill_network()
            report_with_trust()
            sign_genesis()
            write_messages()
        for home in ("cache", "data", "state"):  # valid only on this machine
            shutil.rmtree(home, ignore_errors=True)
        pack(target / "pretraining.tar.xz")
    with tempfile.TemporaryDirectory() as root:
        folder = unpack_pretraining(target.name, Path(root))
        verdicts = {command: describe_verdict(folder, command) for command in split_lines(VERDICTS)}
    (target / "pretraining_verdicts.json").write_text(json.dumps(verdicts, indent=1) + "\n")


def run(command: str) -> None:
    run_as_operator(Path.cwd(), command, context="none")


def record_two_jobs() -> None:
    """Record a run whose second job resumes from the first job's checkpoint. Each step is a segment."""
    Path("train.py").write_text(TRAINING_SCRIPT)
    Path("tokens.bin").write_bytes(bytes(range(1, 256)))
    run("attest dataset tokens.bin --index tokens.records --source synthetic -o tokens.json")
    record_job(str(FIRST_JOB_STEPS))
    record_job(str(STEPS), "--load", f"out/step-{FIRST_JOB_STEPS}")
    Path("train.py").unlink()  # a replay must take it from the kits
    shutil.copytree(f"out/step-{STEPS}", "trained")


def record_job(*arguments: str) -> None:
    record = [PYTHON_WITH_TORCH, "-m", "glasslog_cli", "record"]
    options = ["--every", "1", "--dataset", "tokens.json", "--resume-with", "--load {}"]
    with tempfile.TemporaryDirectory() as hooks:
        Path(hooks, "sitecustomize.py").write_text(ANONYMISING_HOOK)
        environment = {
            "PATH": str(PYTHON_WITH_TORCH.parent),
            "PYTHONPATH": hooks,
            "HOME": hooks,
            "OMP_NUM_THREADS": "1",
        }
        subprocess.run([*record, *options, "--", "python", "train.py", *arguments], env=environment, check=True)


def fill_network() -> None:
    run("network testnet new network --labs 1 --rules 3")
    shutil.copytree("network", "unstarted/network")
    with Consortium(Path("network").absolute()) as network:
        for name in (*network.validators, network.lab):
            network.start(name)
        network.wait_for_epoch(2)
        run(f"log submit tokens.json --wait {LAB_NODE}")
        run(f"publish trained --name trained@1 --no-fingerprint {PUBLISH} {LAB_NODE} {NETWORK_POLICY}")
        send_spool()
        with chdir(network.folder):
            reject_an_entry(network)
            reconfigure(network, "--self")  # rotates the first validator's keys
        wait_until_idle(load_testnet(network.folder))
        for name in list(network.processes):
            network.stop(name)
    for output in network.folder.glob("*.log"):
        output.unlink()
    store = f"--log network/{LAB}/data"
    Path("network/policy").rename("first.policy")
    run(f"log policy update {store} --policy first.policy -o network/policy")
    run(f"log mirror export network-mirror {store} {NETWORK_POLICY}")


def send_spool() -> None:
    Path("spool").mkdir()
    Path("spool/lines.jsonl").write_text(json.dumps(make_statement("spooled", 0)) + "\n")
    run(f"log submit spool --wait {LAB_NODE}")


def reject_an_entry(network: Consortium) -> None:
    """Lower the lab's quota while a large entry waits at its node (S12)."""
    with cut_off(network):
        assert submit(network, REJECTED_KEY, REJECTED_SIZES).returncode == 0
    reconfigure(network, "--quota", f"{LAB}=10,4096")
    network.start(LAB)
    wait_until(lambda: network.status(LAB).get("rejected"))
    wait_until(lambda: f"{REJECTED_KEY} 2" in network.count_logged(LAB))


def report_with_trust() -> None:
    Path("allowlist.toml").write_text(RULES)
    root = glasslog.attest_model("trained", cache=False).content_root
    source = f"--log network-mirror --policy first.policy --policy-source 'the founders' --trust {EXAMINER}"
    run(f"log report {source} --model {root} --question 'How was it trained?' --bundle report.zip -o report.json")


def sign_genesis() -> None:
    Path("founding").mkdir()
    with chdir("founding"):
        names = [f"m{number}.example" for number in range(1, 5)]
        for port, name, country in zip(range(7001, 7005), names, ("DE", "FR", "JP", "BR"), strict=True):
            run(f"network member new {name} --jurisdiction {country} --address 127.0.0.1:{port}")
        cards = " ".join(f"{name}.card" for name in names)
        run(f"network found log.example {cards} -o genesis")
        for name in names:
            run(f"network genesis sign genesis {cards} --governance {name}.governance --rules 3 -o {name}.signature")
        signatures = " ".join(f"{name}.signature" for name in names)
        run(f"node init m2.example genesis {cards} {signatures}")


def write_messages() -> None:
    Path("messages").mkdir()
    for number, message in LINK_3_MESSAGES.items():
        Path("messages", str(number)).write_bytes(encode_message(message))


if __name__ == "__main__":
    main(Path(sys.argv[1]).absolute())
