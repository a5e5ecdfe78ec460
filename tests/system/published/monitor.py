"""Measure how long `glasslog monitor` takes to report a fine-tune, a squatter and a withdrawal of published models.

Run ``PYTHONPATH=tests .venv/frameworks/bin/python -m system.published.monitor``. It starts a testnet with two labs.
A delay runs from the time of the entry's height, before it is final, to the alert's arrival at a webhook. The monitor
polls at its default interval. It exits with 1 if a delay exceeds the limit, or an alert is lost across a kill.
"""

import argparse
import shutil
import sys
import tempfile
import time
from pathlib import Path

from huggingface_hub import snapshot_download

import glasslog
from glasslog.ledger.entry import ENDING_START, decode_leaf
from glasslog.predicates.field_types import TENSORS
from glasslog_api.model_argument_resolution import read_model
from glasslog_store import Store
from support.published_models import LAB, node_of, withdraw
from support.running_monitor import run_monitor, run_webhook
from support.running_testnet import run_testnet
from support.waiting import wait_until

LIMIT_SECONDS = 10
OWN = "distilbert/distilbert-base-uncased"
FINE_TUNE = "distilbert/distilbert-base-uncased-finetuned-sst-2-english"
DEPENDENCY = "sentence-transformers/all-MiniLM-L6-v2"
FILES = ["model.safetensors", "config.json"]


def copy_model(name, folder):
    snapshot = Path(snapshot_download(name, allow_patterns=FILES))
    folder.mkdir()
    for file in FILES:
        shutil.copyfile(snapshot / file, folder / file)
    return folder


def read_time(network, index):
    """Return the time of the height that has an entry, in seconds since 1970."""
    with Store.open(network.validators[0].config.data, readonly=True) as store:
        return decode_leaf(next(x for x in store.leaves(index, store.size) if x.startswith(ENDING_START))).time / 1000


def measure(folder, network, webhook, names):
    """Play the story, and return a line and a verdict for each of its steps."""
    own, tuned, used = (copy_model(name, folder / str(number)) for number, name in enumerate(names))
    output, rows = folder / "output", []

    def publish(model, name, lab):
        (model / "glasslog.proof").unlink(missing_ok=True)
        glasslog.publish(model, name=name, license="Apache-2.0", node=node_of(network, lab))

    def report(label, kind):
        wait_until(lambda: webhook.find(kind))
        arrived, alert = next(pair for pair in webhook.received if pair[1]["kind"] == kind)
        delay = arrived + time.time() - time.monotonic() - read_time(network, alert["index"])
        rows.append((f"{label:<20}{delay:5.1f} s  {alert['text']}", delay <= LIMIT_SECONDS))

    publish(own, "encoder@1", 0)
    publish(used, "embedder@1", 1)
    command = [
        "monitor",
        "--log",
        f"http://{network.validators[0].config.http.bind}",
        "--policy",
        network.policy_path,
        "--state",
        folder / "state",
        "--me",
        LAB,
        "--depends-on",
        used / "glasslog.proof",
        "--ignore",
        "own-entry",
        "--webhook-file",
        webhook.path,
    ]
    with run_monitor(output, *command):
        wait_until(lambda: "Watching for new entries" in output.read_text())
        rows.append((f"{'unrelated model':<29}{len(webhook.received)} alerts", not webhook.received))
        publish(tuned, "sentiment@1", 1)
        report("fine-tune", "fingerprint")
        publish(own, "Enc0der@1", 1)
        report("squatter: weights", "weights")
        report("squatter: name", "name")
        withdraw(network, TENSORS, read_model(used).hex(), "safety", lab=1)
        report("withdrawal", "withdrawal")
        webhook.is_open.clear()
        withdraw(network, TENSORS, read_model(used).hex(), "rights", lab=1)
        wait_until(lambda: webhook.lost)
    webhook.is_open.set()
    with run_monitor(output, *command):
        wait_until(lambda: webhook.lost[0]["id"] in {alert["id"] for _, alert in webhook.received})
    return [*rows, (f"{'SIGKILL':<29}the alert in flight was delivered after the restart", True)]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--own", default=OWN, help="the watched model, by its name on the Hub")
    parser.add_argument("--fine-tune", default=FINE_TUNE, help="a fine-tune of it")
    parser.add_argument("--dependency", default=DEPENDENCY, help="an unrelated model, which is withdrawn")
    given = parser.parse_args()
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        with run_testnet(folder / "net", labs=2) as network, run_webhook(folder / "webhook") as webhook:
            rows = measure(folder, network, webhook, (given.own, given.fine_tune, given.dependency))
    sys.stdout.writelines(f"{'ok    ' if is_met else 'MISSED'} {line}\n" for line, is_met in rows)
    return 0 if all(is_met for _, is_met in rows) else 1


if __name__ == "__main__":
    sys.exit(main())
