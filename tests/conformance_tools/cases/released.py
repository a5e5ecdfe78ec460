"""Files that the released versions of glasslog wrote, from the archives of the compatibility tests."""

import tarfile
from functools import partial

from conformance_tools.registry import BOUNDED, CASES, NOW, REFUSED, UNDATED, UNDETERMINED, VERIFIED, Case, Inputs
from support.paths import ROOT

COMMITS = {"0.1.0": "0c148d4", "0.2.0": "ee276615", "0.3.0": "c7b202f3", "0.4.0": "669f0611", "0.5.0": "1ad9c754"}
SOON_AFTER_0_5 = 1_798_750_000  # minutes after that release signed its single-operator mirror
RULES = {"checkpoint": "VF1.3", "bundle": "VF2.1", "model": "VF3.1", "mirror": "VF4.2", "withdrawal": "VF5.4"}


class Archive:
    """One release's archive. Its methods take a description of the input, which also gives the case its name."""

    def __init__(self, version, name, policy, top=""):
        self._version, self._policy = version, policy
        with tarfile.open(ROOT / "tests/vectors/released" / COMMITS[version] / f"{name}.tar.xz") as archive:
            self._files = {
                each.name.removeprefix("./").removeprefix(top): archive.extractfile(each).read()
                for each in archive
                if each.isfile() and not each.name.endswith((".mdb", ".html"))
            }

    def add(self, what, procedure, path, outcome, *needs, policy=None, time=NOW, **options):
        files = self._select(path, "input") | self._select(policy or self._policy, "policy")
        if procedure == "withdrawal":
            files |= self._select("mirror", "log")
        name = f"released/{self._version}/{procedure}/{what.partition(' ')[2].replace(' ', '-')}"
        description = f"This is {what}, as glasslog {self._version} wrote it."
        inputs = Inputs(procedure, files, options, time)
        CASES.append(Case(name, RULES[procedure], description, outcome, inputs, needs))

    def _select(self, path, target):
        return {
            target + name.removeprefix(path): data
            for name, data in self._files.items()
            if f"{name}/".startswith(f"{path}/") and not name.startswith(f"{path}/index/")
        }


def add_consortium(version):
    add = Archive(version, "stored", "network/policy").add
    dated = UNDATED if version == "0.1.0" else BOUNDED
    add("a checkpoint", "checkpoint", "mirror/checkpoint", VERIFIED)
    add("a public entry", "bundle", "public.bundle", UNDATED)
    add("an opened entry", "bundle", "opened.bundle", dated)
    add("a mirror", "mirror", "mirror", VERIFIED)
    if version >= "0.2.0":
        add("an entry of epoch 2", "bundle", "added/unnamed.bundle", BOUNDED, policy="added/policy")
    if version == "0.2.0":
        add("a reconfigured log", "mirror", "added/site", VERIFIED, policy="added/policy")
    if version >= "0.3.0":
        add("a fine-tune", "model", "added_0_3/tuned", VERIFIED, publisher="lab-1.example")
        add("a relayed entry", "bundle", "added_0_3/publisher.bundle", BOUNDED, "publishers")
    if version == "0.3.0":
        publisher = "acme@institute-de.example"
        add("a relayed release", "model", "added_0_3/sponsored", VERIFIED, "publishers", publisher=publisher)
        add("a withdrawn release", "withdrawal", "added_0_3/retired", REFUSED, publisher="lab-2.example")


def add_single_operator(version):
    archive = Archive(version, "single_operator", "log/policy", "added_0_4/")
    add = partial(archive.add, publisher="acme.example")
    add("a proof with a transition", "model", "models/current", VERIFIED, policy="first.policy")
    add("a proof of an earlier epoch", "model", "models/first-epoch", VERIFIED)
    if version == "0.5.0":
        archive.add("a single-operator log", "mirror", "mirror", VERIFIED)
        add("a GGUF model", "model", "models/exported", VERIFIED, "layouts")
        add("a witnessed proof", "model", "models/witnessed", VERIFIED, "witnesses", policy="witnessed.policy")
        add("an unwitnessed proof", "model", "models/current", UNDETERMINED, "witnesses", policy="witnessed.policy")
        add("a current release", "withdrawal", "models/current", VERIFIED, time=SOON_AFTER_0_5)
        add("a recalled release", "withdrawal", "models/recalled", REFUSED)


for version in COMMITS:
    add_consortium(version)
    if version >= "0.4.0":
        add_single_operator(version)
