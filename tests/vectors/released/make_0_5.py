"""Make the stored formats that 0.5.0 added, with a release's own code, and record that release's verdicts on them.

``tests/surface/README.md`` says how to run this.

``team.tar.xz`` has a stopped log with two approvers and CI, two mirrors of it, an allowlist, the models, and the
states of ``verify`` and of the monitor. The keys protect nothing.
``team_verdicts.json`` has the results of ``surface.outputs_0_5.describe_team``.
"""

from __future__ import annotations

import json
import os
import shutil
import sys
import tempfile
from contextlib import chdir, contextmanager
from pathlib import Path

import glasslog
from glasslog_node.config import load_config
from support.hub_server import Hub, serve_hub
from support.weights_files import Given, make_gguf
from surface.outputs_0_4 import ALLOWLIST, NODE, OPERATOR, POLICY, run_as_operator, run_services
from surface.outputs_0_5 import ADDED_IN_0_5, ALICE, BOB, CI, MONITOR, describe_team, unpack_team
from vectors.released.make import pack
from vectors.released.make_0_4 import make_weights, publish, run, save_model

APPROVERS = ("alice", "bob")
RULES = f"""\
policy = "log/policy"
log = "mirror"
max_age = "36500d"

[[allow]]
pinned_by = ["{ALICE}", "{BOB}"]
min_pins = 2
licenses = ["MIT"]

[[allow]]
publishers = ["{CI}"]
ancestors_pinned_by = ["{ALICE}", "{BOB}"]
licenses = ["MIT"]
"""


def main(target: Path) -> None:
    sys.stderr.write(f"made by {glasslog.__file__}\n")
    os.environ["PYTHONPATH"] = os.pathsep.join(str(Path(each).absolute()) for each in sys.path if each)
    with tempfile.TemporaryDirectory(prefix="glasslog-release-") as root, chdir(root):
        Path(ADDED_IN_0_5).mkdir()
        with chdir(ADDED_IN_0_5):
            fill()
            shutil.rmtree("home")  # only readers use this data, and they need no context
        for home in ("cache", "data"):  # valid only on this machine
            shutil.rmtree(home, ignore_errors=True)
        pack(target / "team.tar.xz")
    with tempfile.TemporaryDirectory() as root:
        verdicts = describe_team(unpack_team(target.name, Path(root)))
    (target / "team_verdicts.json").write_text(json.dumps(verdicts, indent=1) + "\n")


def fill() -> None:
    """Fill the current folder. The monitor has not seen the last veto, and `verify` has."""
    run(f"init {OPERATOR} --folder log", context="none")
    Path("allowlist.toml").write_text(RULES)
    with (
        run_services(Path.cwd(), "run", "serve-public"),
        tempfile.TemporaryDirectory() as cache,
        contextmanager(serve_hub)(Path(cache)) as hub,
    ):
        admit(*APPROVERS, "ci")
        approve_and_veto(hub)
        veto_a_chat_template(hub)
        veto_a_renamed_base(hub)
        veto_a_variant(hub)
        run("log mirror export mirror")
        shutil.copytree("mirror", "old-mirror")
        run_as_operator(Path.cwd(), MONITOR, context="none", status=5)

        veto("vetoed-late")
        run("log mirror export mirror")
    # A verdict on another model collects the veto too.
    run(f"verify models/approved {ALLOWLIST}", context="none")


def admit(*names: str) -> None:
    relay = f"http://{load_config(Path('log/config.toml')).http.public_bind}"
    for name in names:
        run(f"publisher new {name} --sponsor {relay} {POLICY} --root {name}.root -o {name}.request")
        run(f"publisher admit {name}.request {NODE}")


def host(hub: Hub, name: str, card: str = "license: mit") -> None:
    """Put a model on the Hub. It gets weights of its own, unless its folder exists already."""
    folder = Path("models", name)
    if not folder.exists():
        save_model(name)
    (folder / "README.md").write_text(f"---\n{card}\n---\n")
    hub.push(f"org/{name}", folder)


def pin(source: str, options: str = "", approvers: tuple[str, ...] = APPROVERS) -> None:
    for approver in approvers:
        run(f"pin hf://org/{source} --no-fingerprint {options}", context=approver)


def veto(source: str) -> None:
    run(f"withdraw hf://org/{source} --reason safety --yes", context="bob")


def approve_and_veto(hub: Hub) -> None:
    """Bob vetoes a model that only Alice pinned, which logs a copy of her pin, and lifts the veto of another."""
    for name in ("approved", "half-approved", "vetoed", "vetoed-late", "lifted"):
        host(hub, name)
    host(hub, "vetoed-tuned", "license: mit\nbase_model: org/vetoed")
    host(hub, "noncommercial", "license: cc-by-nc-4.0")  # never pinned, so its licence is only quoted
    host(hub, "noncommercial-tuned", "license: mit\nbase_model: org/noncommercial")
    for name in ("approved", "vetoed-late", "vetoed-tuned", "noncommercial-tuned"):
        pin(name, "--description SEC-412")
    for name in ("half-approved", "vetoed", "lifted"):
        pin(name, approvers=("alice",))
    publish("released", "released@1", "--no-fingerprint --base hf://org/approved", context="ci")
    publish("released-on-vetoed", "released-on-vetoed@1", "--no-fingerprint --base hf://org/vetoed", context="ci")
    veto("vetoed")
    veto("lifted")
    pin("lifted", "--again", ("bob",))


def veto_a_chat_template(hub: Hub) -> None:
    """Two commits have the same weights. Bob vetoes the second, and pins the first again."""
    commits = {}
    for quality in ("good", "bad"):
        folder = save_model(f"{quality}-template", make_weights("template"))
        (folder / "README.md").write_text("---\nlicense: mit\n---\n")
        (folder / "chat_template.jinja").write_text(quality)
        commits[quality] = hub.push("org/template", folder)
        pin("template", "--update")
    veto(f"template@{commits['bad']}")
    pin(f"template@{commits['good']}", "--again", ("bob",))


def veto_a_renamed_base(hub: Hub) -> None:
    """Only a former name connects the fine-tune with its base's pin."""
    host(hub, "renamed")
    pin("renamed")
    hub.revisions["new/renamed"] = hub.revisions.pop("org/renamed")
    hub.renamed["org/renamed"] = "new/renamed"
    host(hub, "renamed-tuned", "license: mit\nbase_model: new/renamed")
    pin("renamed-tuned")
    veto("renamed")


def veto_a_variant(hub: Hub) -> None:
    """Only the root of a variant connects a GGUF file with the same tensors in a vetoed safetensors file."""
    host(hub, "variant")
    tensors = {name: Given("F32", values.shape, values.tobytes()) for name, values in make_weights("variant").items()}
    (save_model("two-variants") / "other.gguf").write_bytes(make_gguf(tensors))
    host(hub, "two-variants")
    pin("variant")
    pin("two-variants", "--main model.safetensors")
    veto("variant")


if __name__ == "__main__":
    main(Path(sys.argv[1]).absolute())
