"""Logs with pins: generated ones for the verdict, and one with real files for the pages (specs/protocol/pins.md)."""

from dataclasses import dataclass, replace
from hashlib import sha256
from pathlib import Path
from random import Random

from explorer.published_folders import write_files
from explorer.sites import lengthen, write_site
from glasslog.claims.index.weights_identity import cite_variant
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.field_types import STATEMENT, TENSORS, Commitment, File, Resource
from glasslog.predicates.fingerprint import WeightFingerprint
from glasslog.predicates.model import CardClaims, Model, pin_base
from glasslog.predicates.pin import Pin, SimilarModel, refer_to_source
from glasslog.predicates.release import Release
from glasslog.predicates.withdrawal import Withdrawal
from glasslog_artifacts.weights.attestation import make_model
from glasslog_artifacts.weights.model_digests import measure
from glasslog_lab.detection.fingerprint.attestations import make_fingerprint_attestation
from glasslog_lab.detection.fingerprint.extraction import compute_fingerprint
from support import fingerprint_models
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import Story, evidence, root
from support.publisher_log import PublisherLog

GERMANY, FRANCE, JAPAN, BRAZIL = (f"institute-{number}.example" for number in range(4))
REASONS = ("safety", "safety", "rights", "error", "superseded")
HOSTILE = "<img src=x onerror=hacked=1>"
_NAMES = ("a", "b", "c", "d")
_VARIANTS = (
    ("q4.gguf",),
    ("Q8-00001-of-00002.GGUF", "Q8-00002-of-00002.GGUF"),
    ("model.onnx", "model.onnx_data"),
    ("text_encoder/model.safetensors",),
    ("head.pt",),
    ("optimizer.pt",),
    ("booster.json",),
    ("README.md",),
)
_STEPS = 30


def commit_of(name):
    return sha256(name.encode()).hexdigest()[:40]


def fix(name):
    return Commitment(digest={TENSORS: root(name)})


def list_files(contents):
    return tuple(
        File(name=name, bytes=len(data), digest={"sha256": sha256(data.encode()).digest()})
        for name, data in sorted(contents.items())
    )


def make_pin(name, **fields):
    """Return a pin of `hf://NAME` whose content root is `root(name)`."""
    files = list_files({"config.json": "{}", "model.safetensors": f"the weights of {name}"})
    stated = {"source": f"hf://{name}", "commit": commit_of(name), "content_root": fix(name), "files": files}
    return Pin(name=name, format="safetensors", **(stated | fields))


def make_withdrawal(statement, reason):
    digest = {STATEMENT: statement_id(statement)}
    withdrawal = Withdrawal(target=Resource(digest=digest), reason=reason, since="2027-03-01")
    return withdrawal.statement(Subject("withdrawn", digest))


def make_release(name, weights, *bases, **fields):
    """Return a model attestation and its release."""
    subject = Subject(name, {TENSORS: weights})
    content_root = Commitment(digest={TENSORS: weights})
    model = Model(name=name, format="safetensors", content_root=content_root, base_model=bases, **fields).statement(
        subject
    )
    cited = Resource(digest={STATEMENT: statement_id(model)})
    release = Release(
        purl=f"pkg:generic/{name}@1", version="1", model=cited, license="MIT", placed="2027-02-01", access="weights"
    )
    return model, release.statement(subject)


class GeneratedLog:
    """Pins, releases, findings and withdrawals by three members and a publisher, about a few repositories."""

    def __init__(self, seed):
        self.log, self._chance = PublisherLog(), Random(seed)
        self._publisher = self.log.admit("acme")
        self._logged = []
        self.judged = []
        for step in range(_STEPS):
            author = self._chance.choice((LAB, LAB, LAB, OTHER_LAB, GERMANY, self._publisher.name))
            self._chance.choices((self._pin, self._release, self._withdraw, self._find), (10, 4, 6, 1))[0](author, step)

    def _add(self, author, *statements):
        is_member = author != self._publisher.name
        indices = self.log.add(author, *statements) if is_member else self.log.relay(self._publisher, *statements)
        self._logged += [(author, statement) for statement in statements]
        return indices[-1]

    def _choose_name(self):
        return f"org/{self._chance.choice(_NAMES)}"

    def _choose_bases(self):
        sources = [f"hf://{self._choose_name()}" for _ in range(self._chance.randrange(3))]
        spelt = [self._chance.choice((source, source.upper(), f"{source}/")) for source in sources]
        # Some bases were renamed, so that only the card's own spelling leads to their pins.
        return tuple(
            refer_to_source("hf://moved/base", each) if each.endswith("/") else refer_to_source(each) for each in spelt
        )

    def _choose_variants(self):
        """Return the fields of a model with several variants, which other models may have in other roles."""
        variants = self._chance.sample(_VARIANTS, self._chance.randrange(1, 4))
        contents = {file: f"the weights of {self._choose_name()}" for variant in variants for file in variant}
        roots = [cite_variant(variant[0], root(self._choose_name())) for variant in variants[2:]]
        return {"files": list_files(contents), "evidence": tuple(roots)}

    def _pin(self, author, step):
        name, weights = self._choose_name(), self._choose_name()
        changes = self._chance.choice(
            [
                {},
                {},
                {},
                {"commit": None},
                {"commit": commit_of("moved")},
                {"content_root": None},
                {"content_root": fix(weights), "files": make_pin(weights).files},
                {"files": list_files({"config.json": "{ }", "model.safetensors": f"the weights of {name}"})},
                {"files": make_pin(name).files[1:]},
                {"files": make_pin(name).files[1:], "include": ("*.safetensors",)},
                {"files": (), "manifest": Resource(name="files", digest={"sha256": root(weights)})},
                self._choose_variants(),
                self._choose_variants(),
                self._choose_variants() | {"content_root": None},
            ]
        )
        withdrawals = [each for by, each in self._logged if by == author and ":withdrawal:" in each["predicateType"]]
        if withdrawals and self._chance.random() < 0.4:
            changes |= {"overrides": Resource(digest={STATEMENT: statement_id(self._chance.choice(withdrawals))})}
        changes |= {"card_license": self._chance.choice((None, "MIT", "MIT", "Apache-2.0"))}
        pin = make_pin(name, revision=f"v{step}", card_base_models=self._choose_bases(), **changes)
        self.judged.append(self._add(author, pin.to_statement()))

    def _release(self, author, step):
        base, name = self._choose_name(), f"tuned-{step}"
        earlier = [each for by, each in self._logged if each["predicateType"].endswith(":model:v1") and by == author]
        bases = self._chance.choice(
            [
                [],
                [Resource(digest={TENSORS: root(base)})],
                [pin_base(base, commit_of(base), root(base))],
                [pin_base(base, commit_of(base), root("converted"), CardClaims("MIT", self._choose_bases()))],
                [Resource(digest={STATEMENT: statement_id(each)}) for each in earlier[-1:]],
            ]
        )
        fields = self._chance.choice([{}, self._choose_variants()])
        self.judged.append(self._add(author, *make_release(name, root(name if bases else base), *bases, **fields)))

    def _withdraw(self, author, _):
        own = [each for by, each in self._logged if by == author and ":withdrawal:" not in each["predicateType"]]
        reason, content = self._chance.choice(REASONS), {TENSORS: root(self._choose_name())}
        if own and self._chance.random() < 0.8:
            self._add(author, make_withdrawal(self._chance.choice(own), reason))
        else:
            withdrawal = Withdrawal(target=Resource(digest=content), reason=reason, since="2027-03-01")
            self._add(author, withdrawal.statement(Subject("withdrawn", content)))

    def _find(self, *_):
        finding, *subjects = evidence(self._choose_name(), self._choose_name())(Story())
        self._add(GERMANY, finding.statement(*subjects))


@dataclass
class PinnedSite:
    """A site whose log has pins by name in `indices`, and the folders of the pinned and of the unpinned model."""

    site: Path
    indices: dict
    pins: dict
    folders: Path


def pin_folder(name, folder):
    """Return a pin of real files, with their fingerprint."""
    model = make_model(measure(folder, digests=("sha256", "blake3", "tensors"), threads=1))
    stated = make_fingerprint_attestation(compute_fingerprint(folder), name)
    fingerprint = WeightFingerprint.read(stated)
    return make_pin(
        name, content_root=model.content_root, files=model.files, fingerprint=fingerprint, card_license="MIT"
    )


def make_pinned_site(place, *, with_releases):
    """Write a site with a family of pins, in an attested index."""
    weights = fingerprint_models.make_model(1)
    for name, each in (("gpt2", weights), ("unpinned", fingerprint_models.tune(weights, 2, 0.1))):
        fingerprint_models.save(write_files(place / name, {"config.json": b"{}"}) / "model.safetensors", each)
    base = pin_folder("openai-community/gpt2", place / "gpt2")
    similar = SimilarModel(name=base.name, content_root=base.content_root, matching=20, compared=24)
    of_base = (refer_to_source("hf://OpenAI-Community/gpt2"), Resource(name="a rumour"))
    pins = {
        "base": base,
        "child": make_pin(
            "org/child", card_base_models=of_base, card_base_model_relation="finetune", similar=(similar,)
        ),
        "lookalike": make_pin("org/lookalike", similar=(similar,)),
        "recalled": make_pin("org/recalled"),
        "disputed": make_pin("org/disputed"),
        "hostile": replace(make_pin("org/hostile", source="hf://org/../evil"), name=HOSTILE, description=HOSTILE),
    }
    log = PublisherLog()
    indices = dict(zip(pins, log.add(GERMANY, *(pin.to_statement() for pin in pins.values())), strict=True))
    for institute in (JAPAN, BRAZIL):
        log.add(institute, base.to_statement())
    log.add(GERMANY, make_withdrawal(pins["recalled"].to_statement(), "safety"))
    log.add(
        FRANCE,
        make_pin("org/disputed", files=list_files({"config.json": "{}", "model.safetensors": "?"})).to_statement(),
    )
    if with_releases:
        cited = pin_base(base.name, base.commit, base.content_root.digest[TENSORS])
        quoting = pin_base("org/other", commit_of("other"), root("other"), CardClaims("CC-BY-NC-4.0"))
        log.add(LAB, *make_release("translator", root("translator"), cited, quoting))
        log.add(LAB, *make_release("original", root("org/lookalike")))
    lengthen(log.world, place / "site")
    return PinnedSite(write_site(log.world, place / "site"), indices, pins, place)
