"""Write the log of a dispute, and ask the report, `model assess` and the explorer for a model's answer."""

import json
from dataclasses import replace
from hashlib import sha256

from explorer.javascript import ask
from explorer.mirrors import write_mirror
from support.command_line import run_cli
from verdict.downloads import get_download
from verdict.log_writer import LogWriter
from verdict.record import DATASET, MODEL, Admission, Dataset, KeySet, Model, Reference, Replay, Run, Segment

SWAPPED = "changed by something other than a recorded step: w0 and 3 more"


def digest(*words):
    return sha256(repr(words).encode()).digest()


def cite_on_hub(name, root):
    return Reference(MODEL, root, repository=f"acme/{name}", commit=root.hex()[:40])


class DisputeLog(LogWriter):
    """A log of four validators, in which three labs train, publish and accuse each other."""

    def admit(self, label, sponsor):
        publisher = self.create_publisher(f"{label}@{sponsor}")
        self.attest(sponsor, KeySet(publisher.id, 1, (publisher.name,), (0,)))
        self.attest(sponsor, Admission(publisher.name, publisher.id, "active"))
        return publisher.id

    def log_model(self, author, name, root, *bases):
        return self.attest(author, Model(name, replace(get_download("tensors-1-plain").listed, root=root), bases))

    def log_run(self, author, name, root, base, *, initial=None, gap="", logged=(1, 2)):
        """Log a dataset, a run from `base` to `root`, and these of its two segments. Return a complete replay."""
        data, head = digest("data", name), digest("run", name)
        self.attest(author, Dataset("train.jsonl", data))
        initial = initial or (base.digest if base else digest("initial", name))
        self.attest(author, Run(f"{name}-run", head, base, (Reference(DATASET, data),), initial))
        first = Segment(head, digest("middle", name), gap=gap, is_last=False)
        segments = [first, replace(Segment(head, root), number=2, previous=first.head)]
        for number in logged:
            self.attest(author, segments[number - 1])
        return Replay(head, "exact", ("exact", "exact"), tuple(each.head for each in segments), 2, (data,))

    def write(self, folder):
        """Write a mirror and its trust policy, and return the options that read them."""
        self.world.publish()
        write_mirror(self.world, folder / "site")
        (folder / "policy").write_bytes(self.world.policy.format())
        return "--log", folder / "site", "--policy", folder / "policy"


def write_report(read, root, output, *options):
    question = "Does this model derive from the weights of another lab's model?"
    request = "--policy-source", "Letters from two institutes", "--question", question, "--examiner", "Audit office"
    return run_cli("log", "report", *read, *request, "--model", root.hex(), "-o", output, *options)


def read_report(read, root, folder, *options):
    outcome = write_report(read, root, folder / "report.json", *options)
    assert outcome.returncode == 0, outcome
    return json.loads((folder / "report.json").read_text())


def ask_explorer(questions):
    """Return the model's page for each log, the folder that it was written to, and a content root."""
    requests = [
        {
            "folder": str(folder / "site"),
            "policy": (folder / "policy").read_text(),
            "genesis": log.log.genesis_hash.hex(),
            "questions": [("model", root.hex())],
        }
        for log, folder, root in questions
    ]
    return [answers[0]["told"] for answers in ask("claims", {"logs": requests})["logs"]]
