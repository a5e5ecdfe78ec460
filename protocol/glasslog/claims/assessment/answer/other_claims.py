"""Word other authors' claims on the same weights. They change no state by being shown (AN7)."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from glasslog.claims.assessment.answer.rows import AnswerItem, choose_limit, count_others, make_item
from glasslog.claims.assessment.answer.work_names import format_title
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.root_commitments import group_commitments, only_dates
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.index.withdrawals import is_for_cause, list_all_withdrawals
from glasslog.claims.lineage.declared_bases import LoggedWork, name_entry
from glasslog.claims.lineage.lineage import Lineage
from glasslog.predicates.base import Predicate
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.text.sentences import say

_CLAIMS_MAX = 2


def list_other_claims(
    claims: Claims, model: LoggedWork, lineage: Lineage, flagging: Collection[int], *, verbose: bool
) -> list[AnswerItem]:
    """Return the first claim on the weights if it is another author's, and then the others that the reader weighs.

    The first claim is shown whoever made it. A reader prefers a member's claim to a publisher's (PB11), so a member
    could otherwise hide a publisher's withdrawal by releasing the same weights. ``flagging`` are the log indices that
    the model's flags cite.
    """
    commitments = group_commitments(claims, model.digest)
    authors = list(commitments)
    if model.author is None or model.author not in commitments:
        return []
    own_place = authors.index(model.author)

    weighed = {claimant.author for claimant in lineage.claimants}
    found: list[tuple[list[Claim[Predicate]], bool]] = []
    for place, author in enumerate(authors):
        is_earlier = place < own_place
        may_be_first = is_earlier and not found
        if author != model.author and (may_be_first or author in weighed):
            works = _list_claiming(claims, model.digest, commitments[author])
            if works:
                found.append((works, is_earlier))

    shown = found[: choose_limit(_CLAIMS_MAX, verbose=verbose)]
    items = [
        _describe_claim(claims, model.digest, works, flagging, is_earlier=is_earlier) for works, is_earlier in shown
    ]
    return [*items, *count_others(len(found) - len(shown))]


def _list_claiming(claims: Claims, root: bytes, entries: Sequence[Claim[Predicate]]) -> list[Claim[Predicate]]:
    """Return the attestations among one author's commitments that claim the weights."""
    works = [entry for entry in entries if isinstance(entry.predicate, Model | Release) and entry.disowned_at is None]
    if works and only_dates(claims, works[0], root):
        return []
    return works


def _describe_claim(
    claims: Claims, root: bytes, works: Sequence[Claim[Predicate]], flagging: Collection[int], *, is_earlier: bool
) -> AnswerItem:
    first = works[0]
    view = claims.trusting([first.author])
    work = name_entry(view, root, first)
    order = "earlier" if is_earlier else "later"
    sentences = [say(f"answer.claim.{order}", author=first.author, name=format_title(work.name, work.version))]
    indices = [first.index]

    withdrawals = list_all_withdrawals(view, works)
    if any(view.effective().counts(each) for each in works):
        # An author who corrected an error has not withdrawn its claim.
        withdrawals = [each for each in withdrawals if each.predicate.reason != "error"]
    withdrawals.sort(key=lambda withdrawal: (withdrawal.index not in flagging, not is_for_cause(withdrawal)))
    if withdrawals:
        notice = withdrawals[0].predicate
        sentences.append(say("answer.claim.withdrawn", since=notice.since, reason=notice.reason))
        if withdrawals[0].index not in flagging:  # it flags a release that cites this claim
            sentences.append(say("answer.claim.no-flag"))
        indices.append(withdrawals[0].index)
    return make_item(sentences, indices)
