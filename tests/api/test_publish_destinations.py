"""`publish --to`: a verified copy of the release in a folder, a bucket or a Hub repository."""

from __future__ import annotations

import json
import shlex
from pathlib import Path
from typing import Any

import pytest

import glasslog
from glasslog_api.publish.destinations.folder import PARTIAL_NAME
from glasslog_host.errors import OperatingError
from support.command_line import run_cli
from support.hub_server import serve_hub
from support.published_models import LAB, SHARDS, count_entries, make_tensors, node_of, refusal, save_model, write_files
from support.s3_server import BUCKET, LIMITED_KEY, serve_s3
from support.web_server import Reply
from support.weights_files import make_gguf

# huggingface_hub's own LFS upload uses an argument that its HTTP client has deprecated.
pytestmark = pytest.mark.filterwarnings("ignore:Use 'content=<...>' to upload:DeprecationWarning")

COPIED = {*SHARDS, "model.safetensors.index.json", "config.json", "chat_template.jinja", "README.md", "glasslog.proof"}


class Lab:
    """A Trainer's output folder with a checkpoint and a secret, and the network to publish it on."""

    def __init__(self, network: Any, label: str) -> None:
        self.network, self.label = network, label
        self.folder = save_model(Path("out"), label)
        save_model(self.folder / "checkpoint-2", f"{label} earlier")
        write_files(self.folder, {".env": "DEBUG=1", "README.md": "# A model\n"})

    def publish(self, model: Path | None = None, **options: Any) -> glasslog.Publication:
        defaults = {"name": f"{self.label}@1", "license": "MIT", "run": False, "fingerprint": False}
        return glasslog.publish(model or self.folder, node=node_of(self.network), **(defaults | options))

    def refuse(self, **options: Any) -> OperatingError:
        """Return the error of a publication that must log nothing."""
        before = count_entries(self.network)
        with pytest.raises(OperatingError) as caught:
            self.publish(**options)
        assert count_entries(self.network) == before
        return caught.value

    def verify(self, where: str | Path | None) -> None:
        assert where is not None
        glasslog.verify(where, publisher=LAB, policy=self.network.policy_path, offline=True)


@pytest.fixture
def lab(shared_network, test_label, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    return Lab(shared_network, test_label)


@pytest.fixture
def hub(tmp_path):
    yield from serve_hub(tmp_path / "hub-cache")


@pytest.fixture
def s3(tmp_path_factory):
    yield from serve_s3(tmp_path_factory.mktemp("s3"))


def test_without_a_destination_the_folder_verifies_with_all_its_files(lab):
    publication = lab.publish(exclude="!.env")
    assert {".env", f"checkpoint-2/{SHARDS[0]}"} < set(publication.files)
    lab.verify(lab.folder)


def test_a_secret_stops_the_release_until_it_is_left_out(lab):
    assert lab.refuse().code == "GATE-05"
    assert {*lab.publish(exclude=[".env", "checkpoint-2/"]).files, "glasslog.proof"} == COPIED
    again = lab.publish(to="copy")
    assert not any(attestation.is_new for attestation in again.attestations)
    lab.verify("copy")


def test_the_command_copies_exactly_the_release_and_suggests_how_to_verify_it(lab):
    done = publish_by_command(lab, "out", "--to", "a/b")
    assert "and the proof to a/b, and verified the copy." in done.stdout, done.stderr
    assert {path.name for path in Path("a/b").iterdir()} == COPIED
    assert run_cli(*shlex.split(done.stdout.rpartition("Next: ")[2])[1:]).returncode == 0
    assert (lab.folder / ".env").exists()


def publish_by_command(lab, model, *words):
    options = ["--name", f"{lab.label}@1", "--license", "MIT", "--policy", lab.network.policy_path]
    return run_cli("publish", model, *options, "--node", node_of(lab.network), "--no-fingerprint", *words)


def test_the_suggested_command_verifies_a_read_only_snapshot(lab):
    snapshot = save_model(Path("hub/models--org--model/snapshots", "c" * 40), lab.label)
    done = publish_by_command(lab, snapshot, "--yes")  # the cache cannot show that it is complete
    assert run_cli(*shlex.split(done.stdout.rpartition("Next: ")[2])[1:]).returncode == 0


def test_the_suggested_copy_keeps_the_unintended_files_that_the_version_has(lab):
    write_files(lab.folder, {"a [1]*.bak": "x"})
    (lab.folder / ".env").unlink()
    done = publish_by_command(lab, "out", "--exclude", "checkpoint-2/")
    options = done.stdout.rpartition("same command with ")[2].partition(", for a copy")[0]
    copied = publish_by_command(lab, "out", "--exclude", "checkpoint-2/", *shlex.split(options))
    assert copied.returncode == 0, copied.stderr
    lab.verify("DESTINATION")


def test_the_suggested_withdrawal_reaches_the_node_that_was_named(lab):
    lab.publish(exclude="!.env")
    step = publish_by_command(lab, "out", "--exclude", ".env", "--json").json["next"]
    withdrawn = run_cli(*shlex.split(step.split("`")[1])[1:], "--yes")
    assert withdrawn.returncode == 0, withdrawn.stderr


def test_a_folder_with_one_released_file_and_its_proof_verifies(lab):
    write_files(Path("one"), {"model.json": json.dumps([lab.label])})  # its proof is the largest file
    lab.publish(Path("one/model.json"))
    options = {"policy": lab.network.policy_path}
    for where in ({"offline": True}, {"log": node_of(lab.network)}):
        assert glasslog.verify("one", publisher=LAB, **options, **where).files == 1
    write_files(Path("one"), {"other.py": ""})
    assert refusal("one", **options) == [("file-added", "other.py")]
    Path("one/other.py").unlink()
    Path("one/model.json.proof").rename("kept.proof")
    write_files(Path("one"), {"model.json.proof": "import os"})
    assert refusal("one", proof="kept.proof", **options) == [("file-added", "model.json.proof")]


def test_a_rerun_finishes_an_interrupted_copy_and_logs_nothing_twice(lab):
    def interrupt(stage: str, done: int, _total: int) -> None:
        if stage == "copying" and done > 40_000:
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        lab.publish(to="copy", on_progress=interrupt)
    assert {path.name for path in Path("copy").iterdir()} < COPIED - {"glasslog.proof", SHARDS[1]}
    Path("copy", PARTIAL_NAME).write_bytes(b"what a killed process leaves")
    assert not any(attestation.is_new for attestation in lab.publish(to="copy").attestations)
    assert {path.name for path in Path("copy").iterdir()} == COPIED
    lab.verify("copy")


def test_a_copy_that_differs_is_reported(lab):
    def meddle(stage: str, _done: int, _total: int) -> None:
        if stage == "copying":
            Path("copy/added.py").write_text("")

    with pytest.raises(OperatingError, match=r"does not verify: 'added\.py'") as caught:
        lab.publish(to="copy", on_progress=meddle)
    assert caught.value.code == "PUBLISH-11"


def test_a_bad_folder_is_refused_before_anything_is_logged(lab):
    files = {"other/notes.txt": "mine", "changed/README.md": "# B model\n", "proof/glasslog.proof": "mine", "file": ""}
    write_files(Path(), files)
    Path("link").symlink_to("out")
    causes = {
        "out": "overlaps",
        "link/release": "overlaps",
        ".": "overlaps",
        "file/below": "is not a folder",
        "other": "would not verify: 'notes.txt'",
        "changed": "would overwrite: 'README.md'",
        "proof": "would overwrite: 'glasslog.proof'",
        "memory://bucket": "cannot be copied to",
        "": "cannot be copied to",
    }
    for where, cause in causes.items():
        error = lab.refuse(to=where)
        assert (error.code, cause in error.fact) == ("PUBLISH-10", True), error
    assert {name: Path(name).read_text() for name in files} == files


def test_a_single_file_is_copied_with_its_proof(lab):
    write_files(Path(), {"m.gguf": make_gguf(make_tensors(f"{lab.label} single")), "copy/other.gguf": "another"})
    assert lab.publish(Path("m.gguf"), to="copy").destination == "copy/m.gguf"
    lab.verify("copy/m.gguf")


def test_a_new_hub_repository_is_private_and_gets_one_commit(lab, hub):
    assert lab.publish(to="hf://acme/new", dry_run=True).destination == "hf://acme/new"
    assert not hub.commits
    hub.is_failing = True
    with pytest.raises(OperatingError, match="is in the log, but its copy is incomplete"):
        lab.publish(to="hf://acme/new")
    hub.is_failing = False
    publication = lab.publish(to="hf://acme/new")
    assert not any(attestation.is_new for attestation in publication.attestations)
    assert (len(hub.commits), hub.private, len(hub.large)) == (2, {"acme/new"}, 2)
    assert hub.read("acme/new").keys() == {*COPIED, ".gitattributes"}
    assert publication.destination == f"hf://acme/new@{hub.revisions['acme/new']['main']}"
    lab.verify("hf://acme/new")


def test_a_commit_is_repeated_only_if_the_hub_cannot_have_made_it(lab, hub):
    hub.troubles = {part: [Reply(429)] for part in ("/api/repos/create", "/preupload/")}
    hub.troubles |= {"/validate-yaml": [Reply(503)], "/commit/": [Reply(429), Reply(503)]}
    with pytest.raises(OperatingError, match="HTTP 503"):
        lab.publish(to="hf://acme/new")
    assert (len(hub.pauses), len(hub.commits)) == (4, 1)


def test_the_hubs_generated_card_and_an_earlier_release_are_replaced(lab, hub):
    hub.commit("acme/model", {".gitattributes": b"", "README.md": b"---\nlicense: mit\n---\n"})
    lab.publish(to="hf://acme/model")
    write_files(lab.folder, {"README.md": "# B model\n"})
    second = lab.publish(to="hf://acme/model", name=f"{lab.label}@2")
    assert "The commit replaces 'README.md' in hf://acme/model. Its history keeps them." in second.notes
    lab.verify("hf://acme/model")


def test_a_bad_hub_repository_is_refused_before_anything_is_logged(lab, hub):
    hub.commit("acme/other", {"notes.txt": b"mine"})
    hub.commit("acme/card", {"README.md": b"# Written on the Hub\n"})
    hub.commit("acme/ignoring", {".gitignore": b"*.proof\n"})
    hub.commit("acme/theirs", {})
    hub.read_only.add("acme/theirs")
    causes = {
        "acme/other": "would not verify: 'notes.txt'",
        "acme/card": "would overwrite: 'README.md'",
        "acme/ignoring": "would keep 'glasslog.proof' out",
        "acme/theirs": "HTTP 403",
        "acme/theirs@absent": "branch",
        "datasets/acme/data": "does not name a model repository",
    }
    for repository, cause in causes.items():
        assert cause in lab.refuse(to=f"hf://{repository}").fact
    write_files(lab.folder, {"README.md": "---\nlicense: not-a-licence\n---\n"})
    assert "rejects the metadata" in lab.refuse(to="hf://acme/new").fact
    assert len(hub.commits) == 4


@pytest.mark.extended
def test_a_bucket_is_checked_first_and_gets_exactly_the_release(lab, s3, monkeypatch):
    url = f"s3://{BUCKET}/release"
    s3.write(f"s3://{BUCKET}/other/notes.txt", b"mine")
    assert "would not verify" in lab.refuse(to=f"s3://{BUCKET}/other").fact
    assert "is an object" in lab.refuse(to=f"s3://{BUCKET}/other/notes.txt").fact
    s3.write(f"s3://{BUCKET}/limited/a/README.md", b"# A model\n")
    with monkeypatch.context() as patch:
        patch.setenv("AWS_ACCESS_KEY_ID", LIMITED_KEY)
        error = lab.refuse(to=f"s3://{BUCKET}/limited/a")
        assert (error.code, error.fact.startswith("cannot write to")) == ("LOCATION-03", True)
    write_files(lab.folder, {"docs/a[1].md": "A name that looks like a pattern."})
    assert lab.publish(to=url).destination == url
    s3.delete(f"{url}/{SHARDS[0]}")
    assert not any(attestation.is_new for attestation in lab.publish(to=f"{url}/").attestations)
    assert {key.removeprefix(f"{BUCKET}/release/") for key in s3.client.find(url)} == {*COPIED, "docs/a[1].md"}
    lab.verify(url)
