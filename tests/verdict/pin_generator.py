"""Generate logs like those of `verdict.generator`, in which the authors also pin models and build on pinned ones."""

import random
from dataclasses import replace

from support.monitored_log import THIRD_LAB
from verdict.downloads import VARIANTS, get_download
from verdict.generator import INDEXED_EVERY, NAMES, REASONS_FOR_CAUSE, GeneratedLog, Script
from verdict.log_writer import LogWriter
from verdict.oracle_log import identify
from verdict.record import (
    MODEL,
    Contents,
    Dataset,
    Finding,
    Model,
    Pin,
    Reference,
    Release,
    Run,
    UnreadableWithdrawal,
    Withdrawal,
)

_FAMILIES = ("tensors", "joblib", "gguf", "gguf", "pipeline")
_LICENSES = (None, None, "MIT", "MIT", "Apache-2.0", "CC-BY-NC-4.0")
_REPOSITORIES = 3
_FIRST_WEIGHTS = 100  # the number of the first public weights, above those that the authors publish


def make_pinned_log(seed, *, is_dishonest=False):
    """Return the log of a seed. With `is_dishonest`, it also has false digests and unreadable withdrawals."""
    writer, is_indexed = LogWriter(), seed % INDEXED_EVERY == INDEXED_EVERY - 1
    script = (_DishonestScript if is_dishonest else _PinScript)(writer, random.Random(f"pins {seed}"), None)
    stages = script.play(is_indexed=is_indexed)
    return GeneratedLog(seed, writer.world, tuple(writer.entries), tuple(script.scripted), tuple(stages), is_indexed)


class _PinScript(Script):
    def __init__(self, writer, numbers, intruder):
        super().__init__(writer, numbers, intruder)
        self._families = [numbers.choice(_FAMILIES) for _ in range(_REPOSITORIES)]

    def _weigh_steps(self):
        more = {self.pin_often: 55, self.withdraw_pin: 45, self.build_on_pin: 25, self.examine_pin: 12}
        more |= {self.pin_again: 30, self.publish_pinned: 30, self.pin_published: 20}
        return super()._weigh_steps() | more

    def _choose_pinner(self):
        return self.numbers.choice([*self.authors, *self.authors, THIRD_LAB, self.hostile.id])

    def _choose_source(self, number=None):
        number = self.numbers.randrange(_REPOSITORIES) if number is None else number
        return self.choose_weighted({"hf://org/model-{}": 8, "hf://Org/Model-{}": 1, "s3://bucket/{}": 1}).format(
            number
        )

    def _choose_card_bases(self):
        return tuple(self._choose_source() for _ in range(self.numbers.choice((0, 0, 1, 1, 2))))

    def pin_often(self):
        for _ in range(self.numbers.randint(1, 3)):
            self.attest(self._choose_pinner(), self._observe())

    def _observe(self):
        """Return a pin of a public repository or of an author's weights. Some pinners are served other files."""
        number, version = self.numbers.randrange(_REPOSITORIES), self.numbers.choice((0, 0, 0, 1))
        weights = f"{self._families[number]}-{_FIRST_WEIGHTS + 2 * number + version * self.chance(0.5)}"
        if self.chance(0.25):
            weights = self.pick(Model).body.contents.download.rpartition("-")[0]
        contents, include = self._choose_files(weights)
        source = self._choose_source(self.numbers.randrange(_REPOSITORIES) if self.chance(0.1) else number)
        commit = f"{2 * number + version + 1:02x}" * 20 if source.startswith("hf://") else None
        revision, card_license = self.numbers.choice(("main", "v1")), self.numbers.choice(_LICENSES)
        bases = self._choose_card_bases()
        return Pin(source, commit, contents, include, bases, revision, card_license, quoted=self._choose_quoted(bases))

    def _choose_quoted(self, bases):
        """Return a chain of further ancestors. It has its own random numbers, so that the other steps keep theirs."""
        numbers = random.Random(f"{len(self.entries)} {bases}")
        sources = [*(f"hf://org/model-{number}" for number in range(_REPOSITORIES)), "hf://org/unpinned"]
        return tuple(numbers.sample(sources, numbers.choice((0, 0, 1, 2, 3)))) if bases else ()

    def _choose_files(self, weights):
        """Return the contents of a pin of some weights, and the patterns that select its files."""
        download = get_download(f"{weights}-{self.numbers.choice(VARIANTS) if self.chance(0.45) else 'plain'}")
        if self.chance(0.08):
            return download.with_manifest, ()
        contents, include = download.listed, ()
        if self.chance(0.25):
            files = tuple(sorted(self.numbers.sample(contents.files, self.numbers.randint(1, len(contents.files)))))
            include = tuple(name for name, _ in files)
            has_tensors = any(name.endswith((".safetensors", ".gguf")) for name in include)
            contents = (
                download.select(include).listed
                if has_tensors
                else Contents(download.name, None, files, blake3=contents.blake3)
            )
        # Entries of 0.4.0 and earlier record no variants.
        return replace(contents, variants=()) if self.chance(0.15) else contents, include

    def _repin(self, entry):
        """Return a pin of an entry's files, or of other files of the same family and number."""
        pin = entry.body if isinstance(entry.body, Pin) else self._observe()
        pin = replace(pin, revision=f"again-{len(self.entries)}", overrides=None)
        if self.chance(0.4):
            contents, include = self._choose_files(entry.body.contents.download.rpartition("-")[0])
            return replace(pin, contents=contents, include=include)
        has_files = entry.body.contents.files or entry.body.contents.manifest
        return replace(pin, contents=entry.body.contents) if has_files else pin

    def _override(self, entry, withdrawal):
        """Pin withdrawn weights again. `overrides` names the withdrawal, another one, something else, or nothing."""
        author = entry.signer
        named = self.choose_weighted({"it": 8, "later": 2, "any": 2, "foreign": 1, "unrelated": 1, "nothing": 3})
        if named == "later":
            withdrawal = self.attest(author, self.make_withdrawal(self.pick((Pin, Model), author) or entry))
        elif named in ("any", "foreign"):
            withdrawal = self.pick(Withdrawal, author if named == "any" else None)
        elif named == "unrelated":
            withdrawal = entry
        by_envelope = withdrawal.envelope is not None and self.chance(0.3)
        identifier = withdrawal.envelope.id if by_envelope else withdrawal.id
        self.attest(author, replace(self._repin(entry), overrides=None if named == "nothing" else identifier))

    def pin_again(self):
        """Withdraw a pin, model attestation or release for cause, and pin its weights again."""
        entry = self.pick(self.choose_weighted({Pin: 3, Model: 1, Release: 1})) or self.pick(Model)
        reason = self.numbers.choice(REASONS_FOR_CAUSE)
        self._override(entry, self.attest(entry.signer, Withdrawal(Reference(MODEL, id=entry.id), reason)))

    def publish_pinned(self):
        """Release pinned weights, usually as their pinner, who may have withdrawn the pin."""
        entry = self.pick(Pin) or self.attest(self._choose_pinner(), self._observe())
        if self.chance(0.5):
            self.attest(entry.signer, Withdrawal(Reference(MODEL, id=entry.id), "safety"))
        contents = get_download(entry.body.contents.download).listed
        if self.chance(0.4):
            contents = self._describe(contents.download.rpartition("-")[0])
        author = entry.signer if self.chance(0.75) else self.numbers.choice(self.authors)
        declared = self.numbers.choice(_LICENSES) or "MIT"
        self._release(self.attest(author, Model(self.numbers.choice(NAMES), contents, license=declared)))

    def pin_published(self):
        """Pin released weights, usually as their author, who may have withdrawn them."""
        entry = self.pick((Model, Release))
        if self.chance(0.5):
            self.attest(entry.signer, self.make_withdrawal(entry))
        self.attest(entry.signer if self.chance(0.75) else self._choose_pinner(), self._repin(entry))

    def withdraw_pin(self):
        """Withdraw a pin by its id or its content root, and perhaps pin the same again."""
        entry = self.pick(Pin) or self.attest(self._choose_pinner(), self._observe())
        reason = self.numbers.choice(REASONS_FOR_CAUSE if self.chance(0.7) else ("error", "superseded"))
        root, successor = entry.body.contents.root, self.pick(Pin, entry.signer)
        identifier = entry.envelope.id if entry.envelope is not None and self.chance(0.15) else entry.id
        target = Reference(MODEL, root) if root is not None and self.chance(0.2) else Reference(MODEL, id=identifier)
        successor_id = successor.id if self.chance(0.2) else None
        withdrawal = self.attest(entry.signer, Withdrawal(target, reason, successor_id))
        if self.chance(0.25):
            self._override(entry, withdrawal)

    def build_on_pin(self):
        """Release a model whose base is named by a Hub reference, or by its content root alone."""
        pinned = self.pick(Pin) if self.chance(0.8) else None
        observed = self._observe() if pinned is None else pinned.body
        author = pinned.signer if pinned and pinned.signer in self.authors and self.chance(0.6) else None
        author = author or self.numbers.choice(self.authors)
        base = Reference(MODEL, observed.contents.root or self._make_digest())
        if observed.commit is not None and self.chance(0.8):
            repository = observed.source.removeprefix("hf://")
            base = replace(base, repository=repository, commit=observed.commit, card_bases=self._choose_card_bases())
        contents = self._describe(f"tensors-{sum(isinstance(entry.body, Model) for entry in self.entries)}")
        runs = (self.cite(self._train(author, base), author),) if self.chance(0.3) else ()
        self._release(self.attest(author, Model(self.numbers.choice(NAMES), contents, () if runs else (base,))), runs)

    def examine_pin(self):
        """Link pinned or published weights to pinned ones."""
        entries = self.pick((Pin, Model)), self.pick(Pin)
        if all(entry is not None and entry.body.contents.root for entry in entries):
            grade = self.numbers.choice(("evidence", "evidence", "lead"))
            references = (Reference(MODEL, entry.body.contents.root) for entry in entries)
            self.log_result(self._choose_pinner(), Finding(*references, "linked", grade, grade))


class _DishonestScript(_PinScript):
    def _weigh_steps(self):
        more = {self.release_falsely: 70, self.pin_falsely: 70, self.withdraw_unreadably: 120}
        return super()._weigh_steps() | more

    def _falsify(self, model):
        """Return the contents of some real files, with digests that may imitate those of a logged attestation."""
        family, number, variant = model.download.partition("+")[0].split("-")
        number = int(number) + 50 * self.chance(0.4)
        true = get_download(f"{family}-{number}-{variant}").listed
        copied = dict(model.files)
        match self.choose_weighted({"copied": 4, "invented": 3, "no blake3": 3, "some blake3": 1}):
            case "copied":
                return replace(true, files=tuple((name, copied.get(name, digest)) for name, digest in true.files))
            case "invented":
                return replace(true, files=tuple((name, self._make_digest()) for name, _ in true.files))
            case "no blake3":
                return replace(true, blake3=())
        return replace(true, blake3=true.blake3[1:])

    def release_falsely(self):
        """Release a version again, perhaps after withdrawing it."""
        model = self.pick(Model)
        version = self._release(model).body.version
        if self.chance(0.4):
            self.attest(model.signer, self.make_withdrawal(model, "cause"))
        contents = self._falsify(model.body.contents)
        again = self.attest(model.signer, replace(model.body, contents=contents))
        self.attest(model.signer, Release(again.id, version, contents, license=model.body.license))

    def pin_falsely(self):
        entry = self.pick(Pin) or self.attest(self._choose_pinner(), self._observe())
        self.attest(self._choose_pinner(), replace(entry.body, contents=self._falsify(entry.body.contents)))

    def withdraw_unreadably(self):
        """Name an attestation, usually an own one, and perhaps approve it again."""
        entry = self.pick(self.choose_weighted({Pin: 4, Release: 3, Model: 2, (Dataset, Run): 1})) or self.pick(Model)
        author = entry.signer if self.chance(0.7) else self._choose_pinner()
        kind, digest = identify(entry.body) or (MODEL, entry.body.contents.root)
        target = Reference(kind, digest) if digest and self.chance(0.3) else Reference(kind, id=entry.id)
        defect, successor = self.numbers.choice(("reason", "since", "v2", "v7")), self.pick((Pin, Release), author)
        self.attest(author, UnreadableWithdrawal(target, defect, successor and successor.id))
        if isinstance(entry.body, Pin | Release) and self.chance(0.4):
            self.attest(author, entry.body if self.chance(0.5) else self._repin(entry))
