"""Generate logs like those of `verdict.generator`, in which the authors also pin models and build on pinned ones."""

import random
from dataclasses import replace

from support.monitored_log import THIRD_LAB
from verdict.downloads import VARIANTS, get_download
from verdict.generator import INDEXED_EVERY, NAMES, REASONS_FOR_CAUSE, GeneratedLog, Script
from verdict.log_writer import LogWriter
from verdict.record import MODEL, Finding, Model, Pin, Reference, Withdrawal

_REPOSITORIES = 3
_FIRST_WEIGHTS = 100  # the number of the first public weights, above those that the authors publish


def make_pinned_log(seed):
    """Return the log of a seed."""
    writer, is_indexed = LogWriter(), seed % INDEXED_EVERY == INDEXED_EVERY - 1
    script = _PinScript(writer, random.Random(f"pins {seed}"), None)
    stages = script.play(is_indexed=is_indexed)
    return GeneratedLog(seed, writer.world, tuple(writer.entries), tuple(script.entries), tuple(stages), is_indexed)


class _PinScript(Script):
    def _weigh_steps(self):
        more = {self.pin_often: 55, self.withdraw_pin: 45, self.build_on_pin: 25, self.examine_pin: 12}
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
        family = "joblib" if number == _REPOSITORIES - 1 else "tensors"
        weights = f"{family}-{_FIRST_WEIGHTS + 2 * number + version * self.chance(0.5)}"
        if self.chance(0.25):
            weights = self.pick(Model).body.contents.download.rpartition("-")[0]
        download = get_download(f"{weights}-{self.numbers.choice(VARIANTS) if self.chance(0.25) else 'plain'}")
        contents, include = download.with_manifest if self.chance(0.08) else download.listed, ()
        if contents.files and self.chance(0.25):
            kept = self.numbers.sample(contents.files, self.numbers.randint(1, len(contents.files)))
            has_weights = any(name.endswith(".safetensors") for name, _ in kept)
            contents = replace(contents, files=tuple(sorted(kept)), root=contents.root if has_weights else None)
            include = tuple(name for name, _ in contents.files)
        source = self._choose_source(self.numbers.randrange(_REPOSITORIES) if self.chance(0.1) else number)
        commit = f"{2 * number + version + 1:02x}" * 20 if source.startswith("hf://") else None
        return Pin(source, commit, contents, include, self._choose_card_bases(), self.numbers.choice(("main", "v1")))

    def withdraw_pin(self):
        """Withdraw a pin by its id or its content root, and perhaps pin the same again."""
        entry = self.pick(Pin) or self.attest(self._choose_pinner(), self._observe())
        reason = self.numbers.choice(REASONS_FOR_CAUSE if self.chance(0.7) else ("error", "superseded"))
        root, successor = entry.body.contents.root, self.pick(Pin, entry.signer)
        identifier = entry.envelope.id if entry.envelope is not None and self.chance(0.15) else entry.id
        target = Reference(MODEL, root) if root is not None and self.chance(0.2) else Reference(MODEL, id=identifier)
        self.attest(entry.signer, Withdrawal(target, reason, successor.id if self.chance(0.2) else None))
        if self.chance(0.25):
            self.attest(entry.signer, replace(entry.body, revision=f"again-{len(self.entries)}"))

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
            self.attest(self._choose_pinner(), Finding(*references, "linked", grade, grade))
