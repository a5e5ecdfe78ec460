"""Ask the real readers about a model in a story. Answers cite moves, because log indices differ between stories."""

import os
import re
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import cached_property
from typing import NamedTuple
from unittest.mock import patch

import glasslog
from explorer.javascript import ask
from support.answer_rows import list_items, read_rows
from support.command_line import run_cli
from verdict.answer_checks import list_faults, list_reason_indices, requiring_distinct_names
from verdict.rivals import moves as m
from verdict.rivals.story import Story
from verdict.rivals.writer import StoryLog, download_of, root_of

EXPLORER, AUDIT, STRICT, REQUIRE_REPLAY = "explorer", "audit", "verify --strict", "verify --require replay"
ASSESS = {"assess": {}, "assess --indexed": {"indexed": True}}
VERIFY = {"verify": {}, STRICT: {"strict": True}, REQUIRE_REPLAY: {"require": "replay"}}
PAGES = (*ASSESS, EXPLORER)
READERS = (*PAGES, *VERIFY, AUDIT)
ADVERSE = frozenset({"evidence", "diverged", "lead"})
_BATCH_SECONDS = 600
_COUNT_OF_OTHERS = re.compile(r"And [\d,]+ more\.")
_HARMLESS = re.compile(r"found no link|the relation is declared|replay of the run \S+ matched")


class Question(NamedTuple):
    story: Story
    model: str

    @property
    def publisher(self):
        """The author whose claim is meant. In half of the stories, a member that was first is left as the default."""
        story, model = self
        owner, claims = story.truth(model).owner, m.select(story.moves, m.Attest, work=model)
        if not story.list_own(m.Attest, model):
            return None
        is_default = claims[0].by == owner and "@" not in owner and story.is_owner_first(model)
        is_retracted = m.select(story.moves, (m.Withdraw, m.Disown), by=owner)
        return None if is_default and not is_retracted and story.seed % 2 else owner


@dataclass(frozen=True)
class Answer:
    """`verdict` has everything that a program may act on. `flags` and `points` pair a kind or sentence with a move.

    `plain` is the JSON of the answer that leads the output, `reasons` are the moves that its row `why` cites, and
    `faults` say what is wrong with it. The `points` are its items, in the verbose form if the reader has one.
    `may_omit` says that they leave out some items.
    """

    verdict: dict
    flags: frozenset = frozenset()
    points: frozenset = frozenset()
    plain: dict | None = None
    reasons: frozenset = frozenset()
    faults: tuple = ()
    may_omit: bool = False

    def read(self, *keys):
        return read_rows(self.plain, *keys) if self.plain else ""

    @property
    def is_accounted(self):
        """Whether it says that a replay accounts for the weights."""
        return "replayed every step exactly" in self.read("training")

    @property
    def is_disputed(self):
        """Whether it shows a flag, an accusation, or a result that leaves the model's origin open."""
        others = self.read("tests", "statements").splitlines()
        return bool(self.adverse_flags) or not all(map(_HARMLESS.search, others))

    @cached_property
    def adverse_flags(self):
        return {kind for kind, _ in self.flags} & ADVERSE

    def list_sentences(self, move):
        return {sentence for sentence, cited in self.points if cited == move}


class Mirror:
    """A story's log on disk, and its readers."""

    def __init__(self, story, folder, *, has_index):
        log = StoryLog(story)
        self._folder, self._moves_at = folder, log.moves_at
        self.opened = log.export(folder, has_index=has_index)
        self._now = log.world.state.time / 1_000 + 60  # the log's clock is fixed, so the readers' clock is too
        self._options = {"log": folder / "site", "policy": folder / "policy"}
        if story.trust:
            self._options["trust"] = list(story.trust)

    def find_last_entry(self, move):
        """Return the log index of the last entry that a move made."""
        return max(index for index, each in self._moves_at.items() if each == move)

    @contextmanager
    def _reading(self):
        # Generated logs share an origin and keys, so a reader would take one for a fork of the last that it saw.
        state = patch.dict(os.environ, XDG_STATE_HOME=str(self._folder / "state"))
        with state, patch("time.time", lambda: self._now):
            yield

    def run_verify(self, model, owner, *options):
        """Run the command `verify` with exactly these options."""
        files = download_of(model).write(self._folder.parent / "downloads")
        place = "--log", self._options["log"], "--policy", self._options["policy"]
        with self._reading():
            return run_cli("verify", files, "--publisher", owner, *place, *options)

    def read(self, reader, question):
        with self._reading():
            if reader in ASSESS:
                return self._assess(question, ASSESS[reader])
            owner = question.story.truth(question.model).owner
            return self._audit(owner) if reader == AUDIT else self._verify(question.model, owner, VERIFY[reader])

    def _assess(self, question, options):
        root = root_of(question.model).hex()
        with requiring_distinct_names():
            result = glasslog.assess(root, publisher=question.publisher, **self._options, **options)
        assert result.verdicts["ledger"] != "broken"
        flags = [(notice.kind, notice.indices) for notice in result.details.assessment.notices]
        objections = [each for release in result.release_status for each in release["objections"]]
        verdict = {"status": result.status, "result": result.result, "objections": _list_codes(objections)}
        return self.make_answer(verdict, flags, result.answer, result.details.assessment.verbose_answer)

    def _verify(self, model, owner, options):
        files = download_of(model).write(self._folder.parent / "downloads")
        try:
            verified = glasslog.verify(files, publisher=owner, **self._options, **options)
        except glasslog.VerificationError as error:
            reasons = {reason.code for reason in error.reasons}
            return Answer({"status": error.status, "objections": reasons | _list_codes(error.objections)})
        return Answer({"status": 0, "objections": {warning.code for warning in verified.warnings}})

    @cached_property
    def _judgement(self):
        result = glasslog.audit(processes=1, **self._options)
        assert result.verdict == "intact", result.summary
        return result.details.judgement

    def _audit(self, author):
        charged = [(each.rule.name, one) for each in self._judgement.weighing for one in each.kept]
        return Answer({"rules": {f"{rule} {one.outcome.value}" for rule, one in charged if one.author == author}})

    def make_answer(self, verdict, flags, plain, verbose=None):
        answer = Answer(verdict | {"flags": {kind for kind, _ in flags}}, self._cite(flags))
        if plain is None:  # the explorer has no page for weights that the log does not know
            return answer
        reasons = frozenset(self._moves_at.get(index) for index in list_reason_indices(plain))
        answer.verdict["state"] = plain["state"]
        items = list_items(verbose or plain)
        return replace(
            answer,
            points=self._cite((item["text"], item["indices"]) for item in items),
            plain=plain,
            reasons=reasons,
            faults=tuple(list_faults(plain, flags)),
            may_omit=verbose is None and any(_COUNT_OF_OTHERS.fullmatch(item["text"]) for item in items),
        )

    def _cite(self, pairs):
        return frozenset((text, self._moves_at.get(index)) for text, indices in pairs for index in indices or [None])


def _list_codes(objections):
    return {each["code"] for each in objections if each["level"] != "note"}


def ask_explorer(asked):
    """Return the answer for each pair of a mirror and a question, from one Node.js process."""
    logs = []
    for mirror, question in asked:
        address = "/".join(filter(None, [root_of(question.model).hex(), question.publisher]))
        logs.append(mirror.opened | {"questions": [("model", address)]})
    answers = []
    for (mirror, _), [reply] in zip(asked, ask("claims", {"logs": logs}, _BATCH_SECONDS)["logs"], strict=True):
        page = reply["told"] or {}
        flags = [(each["kind"], each["indices"]) for each in page.get("warnings", ())]
        if page and page["competing"]["isContested"]:
            flags.append(("contested", [claim["thing"]["index"] for claim in page["competing"]["claims"]]))
        answers.append(mirror.make_answer({}, flags, page.get("answer")))
    return answers
