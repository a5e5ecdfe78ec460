"""Lost state that the mark cannot show: a vote with this validator's key that it does not recall (A20, A21).

A machine that was restored from an image has an old store and the mark that fits it. Only the others know better. So
each keeps the highest vote of every validator, and shows it to its signer first when they connect. Who has just
started listens for that before it signs anything.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from glasslog.agreement.effects import Forgot, StateLost
from glasslog.agreement.messages import Certificate, Vote
from glasslog.agreement.tally import votes_of

if TYPE_CHECKING:
    from glasslog.agreement.replica import Replica


class Recall:
    """What the others have signed last, and whether all that is shown of this validator's is in its store."""

    def __init__(self, replica: Replica, voted_until: int) -> None:
        """``voted_until`` is the highest view in which the store allows for an own vote."""
        self._r = replica
        self._voted_until = voted_until
        self._highest: dict[int, Vote] = {}  # by voter
        self._forgotten: Vote | None = None
        self._heard: set[int] = set()
        self._listens_until = 0
        self.is_listening = False
        self.is_over = False  # the replica is finished

    def begin(self) -> None:
        """Start to listen, unless this member does not vote now anyway."""
        r = self._r
        self.is_listening = r.config.is_wary and r.may_sign
        self._listens_until = r.now.mono + r.config.timing.inactive

    # --- votes ------------------------------------------------------------------------------------

    def signed(self, vote: Vote) -> None:
        """Note an own vote."""
        self._voted_until = max(self._voted_until, vote.view)

    def note(self, vote: Vote) -> None:
        """Note a verified vote of anybody."""
        if vote.voter == self._r.index:
            if self.is_unknown(vote):
                self._forgotten = vote
            return
        known = self._highest.get(vote.voter)
        if known is None or vote.view > known.view or (vote.view == known.view and vote.kind > known.kind):
            self._highest[vote.voter] = vote

    def note_all(self, certificate: Certificate) -> None:
        """Note the votes of a verified certificate."""
        for vote in votes_of(certificate):
            self.note(vote)

    def is_unknown(self, vote: Vote) -> bool:
        """Whether the store rules out that this validator signed the vote, which is of this epoch and in its name."""
        r = self._r
        if not r.config.is_wary or r.recovery is not None or vote.view <= r.closed:
            return False
        if vote.view <= r.tally.floor_view:
            return vote.view > self._voted_until  # the floor has passed it since, and own votes go with that
        round_ = r.tally.rounds.get(vote.view)
        own = None if round_ is None else round_.own.get(vote.kind)
        return own is None or own.digest != vote.digest

    def highest_of(self, voter: int) -> Vote | None:
        """Return what to show a validator that connects."""
        return self._highest.get(voter) if self._r.config.is_wary else None

    # --- rules ------------------------------------------------------------------------------------

    def heard(self, voter: int) -> bool:
        """Note that a validator of this epoch has told its status, and so what it had to show. False: no news."""
        is_news = self.is_listening and voter not in self._heard
        self._heard.add(voter)
        return is_news

    def stop_listening(self) -> bool:
        """A21: vote once those are heard without whom nothing is certified anyway, or after a while."""
        r = self._r
        if not self.is_listening:
            return False
        if len(self._heard) + 1 < r.membership.quorum and r.now.mono < self._listens_until:
            r.wake_at(self._listens_until)
            return False
        self.is_listening = False
        return True

    def take_state_for_lost(self) -> bool:
        """A20: say so in the store, and leave the rest to a replica that starts from it (A10)."""
        vote = self._forgotten
        if vote is None:
            return False
        self._r.persist(StateLost(vote.epoch, vote.view))
        self._r.emit(Forgot(vote.epoch, vote.view))
        self.is_over = True
        return True
