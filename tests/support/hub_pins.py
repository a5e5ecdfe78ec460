"""Repositories on the stand-in Hub, with their pins in an ``ApprovedModels`` log, and commands started under it."""

import json
import shutil
import sys
import tempfile
from dataclasses import replace
from pathlib import Path

from glasslog.predicates._source_names import FORMER_NAME
from glasslog.predicates.pin import Pin, refer_to_source
from glasslog_api.verify.search.pinned_references import cite_reference
from glasslog_artifacts.files.locations import resolve
from glasslog_artifacts.weights.loader_pointers import check_pointers
from support.approved_models import make_pin, weights
from support.audit_ledger import LAB
from support.command_line import run_process

PINNED = {"pinned_by": [LAB]}
YEARS = 10**9  # the log's date is fixed, so no `max_age` may be shorter

# Prints what the Hub's own client gives a program for each NAME[@REVISION]: the commit and the files, or null.
LOAD_BY_NAME = """
import json, pathlib, sys
import huggingface_hub as hub

def load(name, _, revision):
    try:
        snapshot = pathlib.Path(hub.snapshot_download(name, revision=revision or None))
    except OSError:
        return None
    return [snapshot.name, sorted(str(path.relative_to(snapshot)) for path in snapshot.rglob("*") if path.is_file())]

print(json.dumps({word: load(*word.partition("@")) for word in sys.argv[1:]}))
"""


class HubPins:
    """Each repository `org/NAME` has the weights that `weights` derives from a seed, by default its name."""

    def __init__(self, log, hub):
        self.log, self.hub = log, hub
        self.pins = {}

    def push(self, name, files=None, seed=None, branch="main"):
        """Commit a model with further files, whose values are bytes or JSON. Return the commit."""
        folder = Path(shutil.copytree(weights(seed or name), Path(tempfile.mkdtemp(dir="."), "files")))
        for file, content in (files or {}).items():
            (folder / file).write_bytes(content if isinstance(content, bytes) else json.dumps(content).encode())
        return self.hub.push(f"org/{name}", folder, branch)

    def pin(self, name, commit, only=None, author=LAB, *, former=(), records_references=False, **fields):
        """Pin a commit, or `only` some of its files. Return the pin. Releases before 0.6.0 recorded no references."""
        folder = Path(tempfile.mkdtemp(dir="."))
        for file, content in self.hub.commits[commit].items():
            if only is None or file in only:
                (folder / file).parent.mkdir(exist_ok=True)
                (folder / file).write_bytes(content)
        pin = make_pin(folder, f"org/{name}", commit=commit, include=tuple(only or ()), **fields)
        names = [path.name for path in folder.iterdir()]
        references = check_pointers(resolve(folder), names, ()).references if records_references else ()
        evidence = [refer_to_source(f"hf://{each}", FORMER_NAME) for each in former]
        if evidence := (*evidence, *(cite_reference(each, ()) for each in references)):
            pin = replace(Pin.read(pin), evidence=evidence).to_statement()
        self.log.log(author, pin)
        self.pins[name] = pin
        return pin

    def approve(self, name, files=None, seed=None, **fields):
        commit = self.push(name, files, seed)
        self.pin(name, commit, **fields)
        return commit

    def rename(self, name, present):
        hub = self.hub
        hub.revisions[present] = hub.revisions.pop(name)
        hub.renamed |= {former: present for former, later in (*hub.renamed.items(), (name, name)) if later == name}

    def judge(self, model, *rules, **options):
        return self.log.ask(model, allowlist=self.save(*rules), **options)

    def save(self, *rules, **top):
        return self.log.save(*(rules or [PINNED]), max_age=YEARS, **top)

    def start(self, model, *command, rules=(), isolate=True, options=(), env=None):
        allowlist = self.save(*rules, isolate=isolate)
        return run_process("verify", model, "--allowlist", allowlist, *options, "--", *command, env=env)

    def load_by_name(self, model, *names, **options):
        """Return what an isolated program gets for each name."""
        done = self.start(model, sys.executable, "-c", LOAD_BY_NAME, *names, **options)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)


def name_base(name, **fields):
    """Return the files that make a model an adapter."""
    return {"adapter_config.json": {"peft_type": "LORA", "base_model_name_or_path": name, **fields}}


def name_code(name):
    return {"config.json": {"auto_map": {"AutoModel": f"{name}--toy.Toy"}}}
