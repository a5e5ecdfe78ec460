"""A log of models that were published from real folders, and the ways in which a download can differ from them."""

from __future__ import annotations

import json
import shutil
from collections.abc import Mapping
from dataclasses import dataclass, replace
from hashlib import sha256
from itertools import pairwise
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

from explorer.browser import Reader
from explorer.sites import write_site
from glasslog.bundle.model_proof import ModelProof, merge_bundles
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import STATEMENT, TENSORS, Commitment, Resource
from glasslog.predicates.network_members import CompromiseNotice
from glasslog.predicates.release import Release
from glasslog.predicates.withdrawal import Withdrawal
from glasslog_api.verify.files.model_files import cite_main
from glasslog_artifacts.weights.attestation import make_model, make_model_attestation
from glasslog_artifacts.weights.manifest import write_manifest
from glasslog_artifacts.weights.model_digests import measure
from glasslog_reader.log_view import open_lookup
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import Said, Step, Story, key_of
from support.command_line import run_cli
from support.relayed_story import ACME, RelayedStory
from support.weights_files import make_given, make_raw_safetensors, make_safetensors, torch_zip_of
from verdict.log_writer import spoil

CODE = b"import os\n"


def tensors(seed: int, names: str = "ab") -> dict[str, Any]:
    return {name: make_given("F32", (8, 16), seed + 100 * at) for at, name in enumerate("ab") if name in names}


def folder_of(seed: int) -> dict[str, bytes]:
    """Return the files of a model. Only the weights differ from those of other seeds."""
    return {
        "model.safetensors": make_safetensors(tensors(seed)),
        "config.json": b'{"layers": 2}',
        "tokenizer/vocabulary \u00e9\U0001f600.txt": b"a b c",
        "__init__.py": b"",
    }


FOLDERS: dict[str, dict[str, bytes]] = {
    "plain": folder_of(1),
    "plain-2": {**folder_of(1), "config.json": b'{"layers": 2, "fixed": true}'},
    "squatted": {**folder_of(1), "modeling.py": CODE},
    "sha256": folder_of(2),
    "sha256-copied": folder_of(21),
    "unreadable": folder_of(22),
    "manifest": folder_of(3),
    "unlisted": folder_of(4),
    "withdrawn": folder_of(5),
    "unreleased": folder_of(6),
    "false-root": folder_of(7),
    "relayed": folder_of(8),
    "rival": {**folder_of(8), "modeling.py": CODE},
    "recalled": folder_of(19),
    "derived": folder_of(20),
    "superseded": folder_of(9),
    "successor": {**folder_of(9), "config.json": b"{}"},
    "compromised": folder_of(10),
    "unknown": folder_of(11),
    "single": {"single.safetensors": make_safetensors(tensors(12))},
    "pytorch": {"pytorch_model.bin": torch_zip_of(tensors(13)), "config.json": b"{}"},
    "false-pytorch": {"pytorch_model.bin": torch_zip_of(tensors(23)), "config.json": b"{}"},
    "pointing": {**folder_of(24), "config.json": b'{"vocab_file": ".git/vocabulary"}'},
    "variants": {**folder_of(14), "model.fp16.safetensors": make_safetensors(tensors(15))},
    "main": {f"{name}.safetensors": make_safetensors(tensors(seed)) for name, seed in (("a", 16), ("b", 17))},
    "shards": {
        f"model-0000{at}-of-00002.safetensors": make_safetensors(tensors(18, name)) for at, name in enumerate("ab", 1)
    },
}
AUTHORS = {"squatted": OTHER_LAB, "compromised": OTHER_LAB, "relayed": ACME, "rival": f"rival@{LAB}"}
_FALSE_ROOT = Commitment(digest={TENSORS: bytes(range(32))})


def write_files(folder: Path, files: Mapping[str, bytes]) -> Path:
    for name, data in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(data)
    return folder


def write_large(folder: Path, megabytes: int, seed: int = 0) -> Path:
    """Write a model of this size without holding it in memory. No tensor begins at a round offset."""
    piece, offsets = Random(seed).randbytes(5_000_001), [*range(0, megabytes * 10**6, 5_000_001), megabytes * 10**6]
    header = {
        f"layer.{begin}": {"dtype": "U8", "shape": [end - begin], "data_offsets": [begin, end]}
        for begin, end in pairwise(offsets)
    }
    folder.mkdir()
    with (folder / "model.safetensors").open("wb") as file:
        file.write(make_raw_safetensors(json.dumps(header).encode(), b""))
        file.writelines(piece[: end - begin] for begin, end in pairwise(offsets))
    return folder


def publish(story: Story, name: str, folder: Path) -> bytes:
    """Add the model attestation and the release of a folder. Return its manifest."""
    digests: Any = ("sha256", "tensors") if name == "sha256" else ("sha256", "blake3", "tensors")
    measured = measure(folder, digests=digests, main="b.safetensors" if name == "main" else None, threads=1)
    model = make_model(measured, name=name.removesuffix("-2"), license="MIT")
    manifest = write_manifest(model.files)
    if name == "manifest":
        model = replace(model, files=(), manifest=Resource(digest={"sha256": sha256(manifest).digest()}))
    elif name == "sha256-copied":  # the same version as "sha256", with its SHA-256 digests and true BLAKE3 digests
        copied = {file: sha256(data).digest() for file, data in FOLDERS["sha256"].items()}
        files = tuple(replace(file, digest={**file.digest, "sha256": copied[file.name]}) for file in model.files)
        model = replace(model, name="sha256", files=files)
    elif name == "unlisted":
        model = replace(model, files=())
    elif name == "false-root":
        model = replace(model, content_root=_FALSE_ROOT)
    elif name == "false-pytorch":
        model = replace(model, content_root=Commitment(digest={TENSORS: bytes(range(1, 33))}))
    elif name == "derived":
        base = measure(folder.with_name("recalled")).content_root or b""
        model = replace(model, base_model=(Resource(name="recalled", digest={TENSORS: base}),))
    elif name == "main":
        model = replace(model, evidence=(cite_main(measured, "b.safetensors"),))
    assert model.content_root is not None
    about, author = Subject(name, model.content_root.digest), AUTHORS.get(name, LAB)

    def release(story: Story) -> Said:
        said = Release(
            purl=f"pkg:generic/{name}@1",
            version="2" if name.endswith("-2") else "1",
            model=story.ref(name),
            license="MIT",
            placed="2027-02-01",
            access="weights",
        )
        return said, about

    story.add(name, Step(author, lambda _: make_model_attestation(model)[0]))
    if name != "unreleased":
        story.add(f"release of {name}", Step(author, release))
    return manifest


def withdraw(story: Story, step: str, reason: Any) -> None:
    def say(story: Story) -> Said:
        said = Withdrawal(target=story.ref(step), reason=reason, since="2027-03-01")
        return said, Subject(step, {STATEMENT: story.id(step)})

    story.add(f"withdrawal of {step}", Step(LAB, say))


def withdraw_unreadably(story: Story, step: str) -> None:
    def say(story: Story) -> Any:
        said = Withdrawal(target=story.ref(step), reason="safety", since="2027-03-01")
        return spoil(said.statement(Subject(step, {STATEMENT: story.id(step)})), "v2")

    story.add(f"withdrawal of {step}", Step(LAB, say))


def report_key(story: Story) -> None:
    """Lab 2 stands by its first two entries, which are those of "squatted"."""
    key = key_of(OTHER_LAB)
    said = CompromiseNotice(key=key, use="blocks", since="2020-01-01T00:00:00Z", cause="leak", last_trusted_entry=1)
    story.add("notice", Step(OTHER_LAB, lambda _: (said, Subject(OTHER_LAB, dict(key.digest)))))


@dataclass
class Published:
    """The folders, a site of their log, and a copy of the site from before the log's last entry."""

    folders: Path
    site: Path
    older_site: Path
    policy: Path
    proofs: dict[str, bytes]

    def download(self, case: Mapping[str, Any], into: Path) -> Path:
        """Copy a folder, and apply a vector's changes."""
        folder = shutil.copytree(self.folders / case["folder"], into / "download")
        for name in case.get("remove", ()):
            (folder / name).unlink()
        for name, source in case.get("copy", {}).items():
            shutil.copy(self.folders / source, folder / name)
        write_files(folder, {name: text.encode() for name, text in case.get("write", {}).items()})
        if "proof" in case:
            (folder / case.get("proofName", "glasslog.proof")).write_bytes(self.proofs[case["proof"]])
        return folder


def make_published(place: Path) -> Published:
    story, manifests = RelayedStory(), dict[str, bytes]()
    story.steps.clear()
    for name, files in FOLDERS.items():
        folder = write_files(place / "folders" / name, files)
        if name != "unknown":
            manifests[name] = publish(story, name, folder)
    resaved = make_safetensors(tensors(1), {"saved": "again"})
    write_files(place / "folders", {"resaved.safetensors": resaved})
    withdraw(story, "release of withdrawn", "safety")
    withdraw(story, "release of superseded", "superseded")
    withdraw(story, "recalled", "safety")
    withdraw_unreadably(story, "release of unreadable")
    report_key(story)
    world = story.grow()
    older = write_site(world, place / "older")
    world.add_height(world.make_blocks(LAB, [1]))
    world.publish()
    site, policy = write_site(world, place / "site"), place / "policy"
    policy.write_bytes(world.policy.format())
    proofs = dict[str, bytes]()
    with open_lookup(str(site), policy) as lookup:
        for name in manifests.keys() - {"unreleased"}:
            bundles = merge_bundles([lookup.bundle(story.indices[f"release of {name}"])])
            proofs[name] = ModelProof(story.id(f"release of {name}"), bundles, b"", (manifests[name],)).encode()
    genuine = ModelProof.decode(proofs["manifest"])
    altered = write_manifest(
        make_model(measure(place / "folders" / "manifest", skip=lambda n: n == "config.json")).files
    )
    proofs["altered manifest"] = replace(genuine, attachments=(altered,)).encode()
    proofs["invented release"] = replace(genuine, release=bytes(32)).encode()
    plain, forked = ModelProof.decode(proofs["plain"]), Checkpoint(world.founded.origin, world.state.size, bytes(32))
    bundles = tuple(replace(bundle, checkpoint=world.sign_note(forked)) for bundle in plain.bundles)
    proofs["forked"] = replace(plain, bundles=bundles).encode()
    proofs["truncated"] = proofs["plain"][:-9]
    return Published(place / "folders", site, older, policy, proofs)


def choose_folder(reader: Reader, folder: Path) -> str:
    with reader.turning():
        reader.page.get_by_label("Choose a folder").set_input_files(folder)
    return reader.state


def read_verdict(reader: Reader) -> str | None:
    return reader.page.evaluate("document.querySelector('[data-verdict]')?.dataset.verdict")


def read_word(reader: Reader) -> str:
    """Return the first word of the page's verdict, as the reader sees it."""
    return reader.page.locator("[data-word] > h2").inner_text().partition(":")[0]


class CommandVerdict(NamedTuple):
    """What ``glasslog verify`` says. ``name`` is ``NAME@VERSION`` or ``SOURCE@COMMIT``; None if it names none."""

    word: str
    name: str | None
    value: dict[str, Any]


def run_verify(path: Path, *options: object, policy: Path) -> CommandVerdict:
    """Run the command. Test logs share an origin and keys, so each policy file gets its own memory of the log."""
    environment = {"XDG_STATE_HOME": f"{policy}.state"}
    status, printed, errors = run_cli("verify", path, *options, "--policy", policy, "--json", env=environment)
    assert printed, errors
    value = json.loads(printed)
    name = None
    if release := value.get("release"):
        name = f"{release['name']}@{release['version']}"
    if pin := value.get("pin"):
        name = f"{pin['source']}@{pin['commit'][:12]}"
    return CommandVerdict(("VERIFIED", "REFUSED", "UNDETERMINED")[status], name, value)


def assert_agrees(reader: Reader, command: CommandVerdict) -> None:
    """Check that the page has the command's word, and its name for the model."""
    heading = reader.page.locator("[data-word] > h2").inner_text()
    assert read_word(reader) == command.word, f"{heading}, but the command says {command.value}"
    if command.name is not None:
        assert f"“{command.name}”" in heading


def read_table(reader: Reader) -> dict[str, str]:
    """Return the result of each file."""
    script = "rows => rows.map((row) => [row.querySelector('code').textContent, row.cells[1].textContent])"
    return dict(reader.page.locator(".file-table tbody tr").evaluate_all(script))
