"""The history of `support.claims_ledger`, in which an author may be a publisher (`label@sponsor`)."""

from functools import cache, partial

from glasslog.predicates.base import statement_id
from glasslog.predicates.field_types import STATEMENT, Resource
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import Step, Story
from support.publishers import FakePublisher

ACME = f"acme@{LAB}"
RIVAL = f"rival@{OTHER_LAB}"


class RelayedStory(Story):
    """Each publisher is admitted before the first step. `envelopes` has the envelope IDs, by step."""

    def __init__(self):
        super().__init__()
        self.drop("seal", "announcement", "opening", "secret-result")  # they bind a member's entry numbers
        self.envelopes = {}
        self.publisher = cache(partial(FakePublisher, genesis_hash=self.world.membership.genesis_hash))

    def hand_over(self, author, *names):
        """Give these steps to another author; by default, all of lab 1's."""
        for name in names or [name for name, step in self.steps.items() if step.author == LAB]:
            self.by(name, author)
        return self

    def cite(self, name, **digests):
        """Return another author's reference to a publisher's step."""
        return Resource(name=name, digest={**digests, STATEMENT: self.envelopes[name]})

    def disown(self, author, step, *, after=None):
        """Add a key set that disowns a publisher's entries from one step on."""

        def make(story):
            return story.publisher(author).key_set(keys=(1,), disowned=[(0, story.indices[step])])

        return self.add("disowning", Step(OTHER_LAB, make), after=after)

    def grow(self):
        told, self.steps = self.steps, {}
        for author in dict.fromkeys(step.author for step in told.values() if "@" in step.author):
            publisher, sponsor = self.publisher(author), author.partition("@")[2]
            self.steps[f"keys of {author}"] = Step(sponsor, lambda _, p=publisher: p.key_set())
            self.steps[f"admission of {author}"] = Step(sponsor, lambda _, p=publisher: p.admission())
        for name, step in told.items():
            sponsor = step.author.partition("@")[2]
            self.steps[name] = Step(sponsor, partial(self._relay, name, step), step.hours) if sponsor else step
        self._inner = {}
        return super().grow()

    def id(self, name):
        return self._inner.get(name) or super().id(name)

    def _relay(self, name, step, _):
        inner = self._say(step)
        envelope = self.publisher(step.author).envelope(inner)
        self._inner[name], self.envelopes[name] = statement_id(inner), statement_id(envelope)
        return envelope
