"""A log in memory in which a lab releases tiny models, with their folders and proof files as `publish` writes them."""

from dataclasses import replace

from explorer.mirrors import write_mirror
from glasslog.bundle.model_proof import ModelProof
from glasslog.predicates.base import list_subjects, statement_id
from glasslog.predicates.field_types import STATEMENT, Resource
from glasslog.predicates.release import Release
from glasslog.trust.policy import replace_validators
from glasslog_api.publish.submission import make_proof
from glasslog_artifacts.weights.attestation import make_model, make_model_attestation
from glasslog_reader.log_view import open_lookup
from support.audit_ledger import LAB
from support.command_line import run_cli
from verdict.downloads import get_download


class ReleasedLog:
    """`world` is the log, and `top` the folder for its mirrors, policies and models."""

    def __init__(self, world, top):
        self.world, self.top = world, top
        self._files = 0
        top.mkdir(parents=True, exist_ok=True)

    def _name(self, kind):
        self._files += 1
        return self.top / f"{kind}-{self._files}"

    def attest(self, author, *statements):
        self.world.add_height([self.world.say(author, *statements)])
        self.world.publish()

    def mirror(self):
        """Return a new mirror of the log as it is now."""
        write_mirror(self.world, folder := self._name("mirror"))
        return folder

    def policy(self, like=None):
        """Return a new file with the current validators' trust policy, and the witnesses of the policy `like`."""
        policy = self.world.policy if like is None else replace_validators(like, self.world.policy)
        (path := self._name("policy")).write_bytes(policy.format())
        return path

    def release(self, number):
        """Release a model, and return its folder with its proof file."""
        download = get_download(f"tensors-{number}-plain")
        model = make_model_attestation(make_model(download.measured, name=f"model-{number}", license="MIT"))[0]
        release = Release(
            purl=f"pkg:generic/model-{number}@1",
            version="1",
            model=Resource(digest={STATEMENT: statement_id(model)}),
            license="MIT",
            placed="2027-01-01",
            access="weights",
        ).statement(*list_subjects(model))
        self.attest(LAB, model, release)
        self.latest = release
        with open_lookup(self.mirror(), self.policy()) as lookup:
            entries = lookup.find([statement_id(model), statement_id(release)], subjects_only=True)
            proof = make_proof(lookup, entries, entries[-1], download.measured, [])
        folder = download.write(self._name("download"))
        (folder / "glasslog.proof").write_bytes(proof.encode())
        return folder


def change_proof(model, **fields):
    """Replace fields of a model's proof file."""
    proof = read_proof(model)
    (model / "glasslog.proof").write_bytes(replace(proof, **fields).encode())


def read_proof(model):
    return ModelProof.decode((model / "glasslog.proof").read_bytes())


def verify(model, policy, *options):
    """Return the exit status of `glasslog verify`, the codes of its reasons, and its notes as one text.

    Unless the options name a log, the verdict is offline.
    """
    if "--log" not in options:
        options = (*options, "--offline")
    outcome = run_cli("verify", model, "--publisher", LAB, "--policy", policy, "--json", *options)
    value = outcome.json
    return outcome.returncode, [reason["code"] for reason in value.get("reasons", [])], " ".join(value.get("notes", []))
