"""Make the stored formats that 0.4.0 added, with a release's own code, and record that release's verdicts on them.

``tests/surface/README.md`` says how to run this.

``single_operator.tar.xz`` has one operator's working folder: a stopped log that has rotated its keys, its mirror, an
allowlist, and a small model for each thing that can happen to a pin or a release. The keys protect nothing.
``verdicts.json`` has the results of the commands in ``surface.outputs_0_4.VERDICTS``.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Generator
from contextlib import chdir, contextmanager
from pathlib import Path
from typing import Any

import numpy as np

import glasslog
from glasslog.trust.policy import Policy
from glasslog.weights.tensors import Tensor, content_root
from glasslog_artifacts.weights.model_digests import measure
from glasslog_lab.recorder import Memory, Recorder
from glasslog_lab.recorder._form_lists import AVERAGE, FormLists, write_forms
from glasslog_node.config import load_config
from glasslog_reader.light import LightClient
from support.command_line import Outcome
from support.disguises import save_weights
from support.hub_server import serve_hub
from support.waiting import wait_until
from support.weights_files import Given, make_gguf
from surface.outputs import split_lines
from surface.outputs_0_4 import (
    NODE,
    OPERATOR,
    POLICY,
    PUBLISH,
    RECIPE,
    VERDICTS,
    describe_verdict,
    run_as_operator,
    run_services,
)
from surface.stored import ADDED_IN_0_4, unpack_single_operator
from vectors.released.make import pack

Weights = dict[str, Any]
QUERY, VALUE = "model.layers.0.self_attn.q_proj.weight", "model.layers.0.self_attn.v_proj.weight"
WIDTH, HEADS, STEPS = 64, 4, 3
SMALLEST_RANGE, ENTRY_BUNDLE = 4096, 256  # in leaves
ALLOWLIST = f"""\
policy = "log/policy"
log = "mirror"
max_age = "36500d"

[[allow]]
description = "Ours"
publishers = ["{OPERATOR}"]
licenses = ["MIT"]

[[allow]]
source = "hf://org/*"
pinned_by = ["{OPERATOR}"]
licenses = ["Apache-2.0", "MIT"]
"""


def main(target: Path) -> None:
    sys.stderr.write(f"made by {glasslog.__file__}\n")
    target.mkdir(exist_ok=True)
    os.environ["PYTHONPATH"] = os.pathsep.join(str(Path(each).absolute()) for each in sys.path if each)
    with tempfile.TemporaryDirectory(prefix="glasslog-release-") as root, chdir(root):
        Path(ADDED_IN_0_4).mkdir()
        with chdir(ADDED_IN_0_4):
            fill()
        for home in ("cache", "data", "state"):  # valid only on this machine
            shutil.rmtree(home, ignore_errors=True)
        pack(target / "single_operator.tar.xz")
    with tempfile.TemporaryDirectory() as root:
        folder = unpack_single_operator(target.name, Path(root))
        verdicts = {command: describe_verdict(folder, command) for command in split_lines(VERDICTS)}
    (target / "verdicts.json").write_text(json.dumps(verdicts, indent=1) + "\n")


def fill() -> None:
    """Fill the current folder."""
    run(f"init {OPERATOR} --jurisdiction DE --folder log", context="none")
    publish("first-epoch", "first-epoch@1")
    rotate_keys()
    with run_services(Path.cwd(), "run", "serve-public"):
        publish("superseded", "current@1")
        publish("current", "current@2")
        publish("recalled", "recalled@1")
        run("withdraw current@1 --reason superseded --superseded-by current@2 --yes")
        pin_from_hub()
        pin_without_content_root()
        publish_other_forms_of_a_run()
        mark_publisher_as_compromised()
        withdraw_in_tail_range()
    # A validator attests its search index when it starts, and then at most once a minute.
    with run_services(Path.cwd(), "run"):
        wait_until(lambda: run("log mirror export mirror --site") and any(Path("mirror").glob("index/tail/*")))
    publish_with_witness()
    Path("allowlist.toml").write_text(ALLOWLIST)
    save_model("unlisted")
    save_model("next")


def run(command: str, *, context: str = OPERATOR) -> Outcome:
    return run_as_operator(Path.cwd(), command, context=context)


def make_weights(name: str) -> Weights:
    """Return weights that depend only on the name. They have few distinct values, so that they compress well."""
    random = np.random.default_rng(list(name.encode()))
    return {tensor: (random.integers(-4, 5, (WIDTH, WIDTH)) / 16).astype("f4") for tensor in (QUERY, VALUE)}


def save_model(name: str, weights: Weights | None = None, dtype: str = "F32") -> Path:
    folder = Path("models", name)
    folder.mkdir(parents=True)
    save_weights(folder / "model.safetensors", weights or make_weights(name), dtype)
    (folder / "config.json").write_text('{"model_type": "example"}\n')
    return folder


def publish(model: str, release: str, options: str = "", *, context: str = OPERATOR) -> Any:
    command = f"publish {save_model(model)} --name {release} --no-run {PUBLISH} {options} --json"
    return run(command, context=context).json


def rotate_keys() -> None:
    """Start a second epoch. The updated policy lists the first one, and later proofs carry the transition."""
    shutil.copyfile("log/policy", "first.policy")
    run(f"network change propose --self --close -o rotation.change {NODE}")
    fingerprint = run("network change show rotation.change --json").json["fingerprint"]
    approver = "--governance log.governance --validator closed --nothing-above"
    run(f"network change approve rotation.change --fingerprint {fingerprint} {approver} -o rotation.approval")
    run(f"network change apply rotation.change rotation.approval {NODE}")
    update = "log policy update --policy first.policy --log log/data"
    run(f"{update} -o without-earlier-epochs.policy --earlier-epochs none")
    run(f"{update} -o updated.policy")
    Path("updated.policy").replace("log/policy")


def pin_from_hub() -> None:
    """Pin three bases with a fine-tune each. Two bases are then withdrawn, and one of those is pinned again."""
    cards = {"noncommercial": "license: cc-by-nc-4.0"}
    for base, tuned in (("base", "tuned"), ("unsafe", "unsafe-tuned"), ("pinned-again", "pinned-again-tuned")):
        cards |= {base: "license: apache-2.0", tuned: f"license: mit\nbase_model: org/{base}"}
    with tempfile.TemporaryDirectory() as cache, contextmanager(serve_hub)(Path(cache)) as hub:
        for name, card in cards.items():
            folder = save_model(name)
            (folder / "README.md").write_text(f"---\n{card}\n---\n")
            hub.push(f"org/{name}", folder)
            run(f"pin hf://org/{name}")
        for name in ("unsafe", "pinned-again"):
            run(f"withdraw hf://org/{name} --reason safety --yes")
        run("pin hf://org/pinned-again --again")


def pin_without_content_root() -> None:
    """Pin two models in a format that no reader opens, and withdraw one."""
    for name in ("without-root", "without-root-unsafe"):
        folder = Path("models", name)
        folder.mkdir()
        (folder / "model.joblib").write_text(f"Stands for the weights of {name}.\n")
        run(f"pin {folder} --source oci://registry.example/{name}")
    run("withdraw oci://registry.example/without-root-unsafe --reason safety --yes")


def list_tensors(weights: Weights, dtype: str) -> tuple[Tensor, ...]:
    with tempfile.TemporaryDirectory() as folder:
        return measure(save_weights(Path(folder, "model.safetensors"), weights, dtype)).tensors


def publish_other_forms_of_a_run() -> None:
    """Record a run, and publish a float16 cast, a moving average and a GGUF export of its weights.

    ``record`` needs PyTorch, so this calls the functions with which it writes the lists of casts and averages.
    """
    weights, average = make_weights("trained"), make_weights("trained")
    tensors = [Memory(name, "F32", values.shape, values) for name, values in weights.items()]
    recorder = Recorder("glasslog-records", "tune").begin(tensors)
    for step in range(1, STEPS + 1):
        for name, values in weights.items():
            values[step] += np.float32(0.001)  # 16-bit types have to round this
            average[name] += (values - average[name]) / 2
        recorder.step(tensors, batch=bytes([step]) * 32)
    root = content_root(list_tensors(weights, "F32"))
    write_forms(recorder.path, FormLists(STEPS, root, "F16", (list_tensors(weights, "F16"),)))
    averages = FormLists(STEPS, root, AVERAGE, tuple(list_tensors(average, dtype) for dtype in ("F32", "BF16", "F16")))
    write_forms(recorder.path, averages)
    recorder.checkpoint(tensors, averages=averages.digest)
    recorder.close()

    save_model("trained", weights)
    save_model("cast", weights, "F16")
    save_model("averaged", average)
    # llama.cpp's converter interleaves the halves of each attention head, which only recipes of version 2 express.
    interleaved = weights[QUERY].reshape(HEADS, 2, -1, WIDTH).swapaxes(1, 2).reshape(WIDTH, WIDTH)
    exported = {"blk.0.attn_q.weight": interleaved, "blk.0.attn_v.weight": weights[VALUE]}
    given = {name: Given("F16", values.shape, values.astype("f2").tobytes()) for name, values in exported.items()}
    Path("models/exported").mkdir()
    Path("models/exported/model.gguf").write_bytes(make_gguf(given))
    run(f"{RECIPE} --recipe exported.recipe -o exported.json")
    for name, options in (("cast", ""), ("averaged", ""), ("exported", "--base models/trained")):
        run(f"publish models/{name} --name {name}@1 --run glasslog-records {options} {PUBLISH}")


def mark_publisher_as_compromised() -> None:
    """Sponsor a publisher, and mark its name as compromised from between its two releases."""
    relay = f"http://{load_config(Path('log/config.toml')).http.public_bind}"
    run(f"publisher new ci --sponsor {relay} {POLICY} --root ci-root.key -o ci.request")
    run(f"publisher admit ci.request {NODE}")
    publish("before-theft", "before-theft@1", context="ci")
    stolen = publish("after-theft", "after-theft@1", context="ci")
    first_index = min(attestation["log_index"] for attestation in stolen["attestations"])
    run(f"publisher suspend ci --compromised-from {first_index} {NODE}")


def withdraw_in_tail_range() -> None:
    """Grow the log until it has a search index, and log a withdrawal that only the index's tail range lists."""
    size = add_fillers(1)
    add_fillers(SMALLEST_RANGE - size)
    run("withdraw recalled@1 --reason safety --yes")
    add_fillers(ENTRY_BUNDLE)


def add_fillers(count: int) -> int:
    """Log equal attestations, which keep the archive small, and return the log index of the first."""
    statement = {
        "_type": "https://in-toto.io/Statement/v1",
        "subject": [{"name": "filler", "digest": {"sha256": "f1" * 32}}],
        "predicateType": "https://lab.example/result/v1",
        "predicate": {},
    }
    Path("fillers.jsonl").write_text(f"{json.dumps(statement)}\n" * count)
    submitted = run(f"log submit fillers.jsonl --key fillers-{count} --wait --json").json
    Path("fillers.jsonl").unlink()
    return int(submitted["runs"][0]["index"])


def publish_with_witness() -> None:
    """Publish with a witness's cosignature, complete the mirror, and let a light client require the witness."""
    with run_witness():
        Path("witnessed.policy").write_text(run("log witness policy --config log/config.toml").stdout)
        publish("witnessed", "witnessed@1", "--policy witnessed.policy")
        run("log mirror export mirror")
        run("log witness feed --config log/config.toml --once")
        run(f"log mirror sync mirror --log log/data {POLICY}")
    LightClient.open("light-client.state", policy="witnessed.policy").update("mirror")


@contextmanager
def run_witness() -> Generator[None]:
    """Run a witness, and name it in the log's configuration for that long: its port is another's afterwards."""
    config = Path("log/config.toml")
    original = config.read_text()
    keys = [key for key, _ in Policy.parse(Path("log/policy").read_bytes()).logs]
    with tempfile.TemporaryDirectory() as state:
        arguments = [state, "witness.example/w1", keys[0].name, *(key.format() for key in keys)]
        command = [sys.executable, "-m", "support.independent_witness", *arguments]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as witness:
            try:
                started = json.loads(witness.stdout.readline())
                settings = f"url = {json.dumps(started['url'])}\nkeys = {json.dumps(started['keys'])}\n"
                config.write_text(f"{original}\n[witnessing.witnesses.partner]\n{settings}")
                yield
            finally:
                witness.terminate()
                config.write_text(original)


if __name__ == "__main__":
    main(Path(sys.argv[1]).absolute())
