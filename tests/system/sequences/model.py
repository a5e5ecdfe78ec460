"""What must start and what must not, in terms of opaque names. This module imports nothing of glasslog.

It follows specs/protocol/verdict.md (VD2, VD8), pins.md (PN4, PN5, PN7, PN8), publishers.md (PB7) and witnessing.md
(N10). It knows nothing about file formats or the names of repositories, because neither may change a verdict.
"""

from dataclasses import dataclass

NOT_FOR_CAUSE = ("error", "superseded")


@dataclass(frozen=True)
class Folder:
    """Some files. ``weights`` names each whole model in them, and leaves out components that unrelated models share."""

    name: str
    weights: frozenset[str]


@dataclass(frozen=True)
class Approval:
    """A pin of a ``repository``, or a release if it has none. ``at`` is its position among the events.

    ``base`` is the repository that a pin's card declares, or the weights that a release declares.
    A pin overrides its author's withdrawals up to the position ``overrides``.
    ``ancestors`` are the further repositories that the cards of its base, and of that one's bases, declared then.
    """

    at: int
    author: str
    folder: Folder
    repository: str | None = None
    base: str | None = None
    overrides: int = -1
    ancestors: tuple[str, ...] = ()

    @property
    def is_pin(self):
        return self.repository is not None


@dataclass(frozen=True)
class Withdrawal:
    """A withdrawal of approvals of one folder by their author. ``is_final`` stands for ``weights=True``."""

    at: int
    targets: tuple[Approval, ...]
    reason: str
    is_final: bool = False

    @property
    def target(self):
        return self.targets[0]

    @property
    def author(self):
        return self.target.author


@dataclass(frozen=True)
class Disowning:
    """An author's denial of all its events from the position ``since`` up to this one."""

    at: int
    author: str
    since: int

    def covers(self, event):
        return event.author == self.author and self.since <= event.at < self.at


class Log:
    """The events that a reader counts."""

    def __init__(self, events):
        disownings = [event for event in events if isinstance(event, Disowning)]
        events = [event for event in events if not any(each.covers(event) for each in disownings)]
        self.approvals = [event for event in events if isinstance(event, Approval)]
        self.withdrawals = [event for event in events if isinstance(event, Withdrawal)]

    def list_naming(self, approval):
        return [each for each in self.withdrawals if approval in each.targets]

    def is_retracted(self, approval):
        return any(each.reason == "error" for each in self.list_naming(approval))

    def list_causes(self, authors, weights):
        """Return these authors' withdrawals for cause of any of these weights, even overridden ones."""
        causes = (each for each in self.withdrawals if each.reason not in NOT_FOR_CAUSE)
        return [each for each in causes if each.target.author in authors and each.target.folder.weights & weights]

    def list_lasting(self, authors, weights, folder=None):
        """Return those withdrawals for cause that their authors have not overridden for these weights.

        If the files that come with the weights are known, only a pin of that ``folder`` overrides.
        """
        return [each for each in self.list_causes(authors, weights) if not self._is_lifted(each, weights, folder)]

    def _is_lifted(self, withdrawal, weights, folder):
        own = (each for each in self.approvals if each.author == withdrawal.author and folder in (None, each.folder))
        overriding = (each for each in own if each.overrides >= withdrawal.at and not self.is_retracted(each))
        return any(withdrawal.target.folder.weights & weights <= pin.folder.weights for pin in overriding)

    def list_ending(self, approval):
        """Return the withdrawals by which an author has taken back an approval, or would refuse a new one."""
        own, weights = {approval.author}, approval.folder.weights
        causes, lasting = self.list_causes(own, weights), self.list_lasting(own, weights, approval.folder)
        later = [each for each in causes if each.at > approval.at]
        if approval.is_pin:
            return [*self.list_naming(approval), *lasting, *(each for each in later if each.target.is_pin)]
        # The withdrawal of a release alone objects to its files, so its author may release the weights again.
        return [
            *self.list_naming(approval),
            *(each for each in causes if each.is_final),
            *(each for each in lasting if each.target.is_pin),
            *(each for each in later if not each.target.is_pin and each.target.folder == approval.folder),
        ]

    def decide(self, rule, folder, min_pins):
        """Return whether a folder starts under a rule that names these authors; None if the rules leave that open."""
        approvals = [each for each in self.approvals if each.author in rule and each.folder == folder]
        pinners = {each.author for each in approvals if each.is_pin and not self.list_ending(each)}
        if len(pinners) < min_pins:
            approvals = [each for each in approvals if not each.is_pin]
        verdicts = {self._decide_approval(rule, approval) for approval in approvals}
        return True if True in verdicts else None if None in verdicts else False

    def _decide_approval(self, rule, approval):
        others, folder = rule - {approval.author}, approval.folder
        if self.list_ending(approval) or self.list_lasting(others, folder.weights, folder):
            return False
        if not approval.is_pin:
            return self._decide_base(rule, approval.base)
        if any(self.list_lasting(rule, pin.folder.weights) for pin in self._list_base_pins(rule, approval)):
            return False
        verdicts = {self._inherit_base(rule, approval, release) for release in self._list_releases(rule, folder)}
        return False if False in verdicts else None if None in verdicts else True

    def _decide_base(self, rule, base):
        if base is None:
            return True
        if any(not self._is_released_again(each) for each in self.list_lasting(rule, {base})):
            return False
        # A release names its base by tensors. Which folders and further bases they lead to depends on the citation.
        return None if self.list_causes(rule, self._find_related(base)) else True

    def _list_releases(self, rule, folder):
        releases = (each for each in self.approvals if not each.is_pin and each.author in rule)
        return [each for each in releases if each.folder.weights & folder.weights and not self.is_retracted(each)]

    def _inherit_base(self, rule, pin, release):
        """A pin has the base of a release of its weights, unless it may contain that base or one of its ancestors."""
        verdict = self._decide_base(rule, release.base)
        may_be_ancestor = release.base is not None and pin.folder.weights & self._find_related(release.base)
        return None if verdict is False and may_be_ancestor else verdict

    def _list_base_pins(self, rule, pin):
        """Return the rule's pins of the declared base at any commit, and those of the bases that they declare."""
        own = (each for each in self.approvals if each.is_pin and each.author == pin.author)
        same = (each for each in own if each.folder.weights & pin.folder.weights and each.base != pin.repository)
        cards, found = [pin, *same], []
        for child in cards:  # grows during the loop
            if child.base is not None and not self.is_retracted(child):
                bases = {child.base, *child.ancestors}
                pins = (each for each in self.approvals if each.author in rule and each.repository in bases)
                found += (new := [each for each in pins if each not in found])
                cards += new
        return found

    def _is_released_again(self, withdrawal):
        withdrawn = withdrawal.target
        later = (each for each in self.approvals if each.at > withdrawal.at and each.author == withdrawn.author)
        is_again = any(not each.is_pin and each.folder.weights & withdrawn.folder.weights for each in later)
        return is_again and not withdrawn.is_pin and not withdrawal.is_final

    def _find_related(self, weights):
        """Return these weights, those beside them in any folder, and the same for their bases."""
        reached, related = {weights}, {weights}
        for _ in self.approvals:
            for each in self.approvals:
                if each.folder.weights & reached or each.repository in reached:
                    related |= each.folder.weights
                    reached |= {each.base} - {None}
        return related | reached


def expect(events, rule, folder, *, min_pins, size, witnessed, seen):
    """Return whether a folder must start, must not, or None for either.

    The reader's copy has ``size`` events, of which it counts ``witnessed`` as witnessed. It has seen ``seen`` before.
    """

    def decide(approved, withdrawn):
        later = [event for event in events[approved:withdrawn] if not isinstance(event, Approval)]
        return Log([*events[:approved], *later]).decide(rule, folder, min_pins)

    newest = max(size, seen)
    if False in (decide(witnessed, witnessed), decide(witnessed, size), decide(size, size)):
        return False
    if decide(size, newest) is False and decide(newest, newest) is False:
        return False
    # A reader that cannot rely on an override, or on a newer approval, may still refuse.
    views = ((start, end) for start in range(witnessed, newest + 1) for end in (start, newest))
    return True if all(decide(*view) for view in views) else None
