"""Check a release against the caller's requirements: publisher, name, licence, and parts of the lineage."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from glasslog.predicates.examiner_results import Replay
from glasslog.predicates.field_types import HEAD, TENSORS
from glasslog_api.logged_releases import LoggedRelease, find_withdrawals, list_subject_digests, read_digest, select
from glasslog_api.verify.publishers import is_publisher_id, list_sponsors
from glasslog_api.verify.result import Reason
from glasslog_host.errors import refuse
from glasslog_host.text_files import quote
from glasslog_reader._searching.query import Entry

REQUIREMENTS = ("run", "evaluation", "replay")


def split_name(text: str) -> tuple[str, str | None]:
    """Return the two parts of ``NAME[@VERSION]``."""
    name, _, version = text.rpartition("@")
    return (name, version) if name else (text, None)


@dataclass(frozen=True, slots=True)
class Requirements:
    """The options of ``verify`` that a release must satisfy."""

    publisher: str
    name: str | None
    version: str | None
    licenses: tuple[str, ...]
    required: frozenset[str]

    @classmethod
    def parse(cls, publisher: str, name: str | None, licenses: Sequence[str], require: Sequence[str]) -> Requirements:
        """Validate the options. An empty value is an error, so that an unset shell variable cannot weaken the check.

        Raises:
            OperatingError: VERIFY-06.
        """
        if not publisher:
            step = "add --publisher with a member's name, such as lab-1.example, or a publisher's name or ID"
            refuse("VERIFY-06", "no publisher was given, and the model's own files cannot be trusted to name it", step)
        required = frozenset(word.strip() for words in require for word in words.split(","))
        if unknown := sorted(required.difference(REQUIREMENTS)):
            refuse("VERIFY-06", f"{quote(unknown[0])} cannot be required", f"use any of {','.join(REQUIREMENTS)}")
        short, version = (None, None) if name is None else split_name(name)
        if "" in (short, version):
            refuse("VERIFY-06", f"{quote(name)} is not NAME or NAME@VERSION", "correct --name")
        publisher = publisher.lower() if is_publisher_id(publisher) else publisher
        return cls(publisher, short, version, tuple(map(_check_license, licenses)), required)

    @property
    def needs_run(self) -> bool:
        """Whether the requirements need the training run's segments (attested ranges of steps) to be checked."""
        return not self.required.isdisjoint({"run", "replay"})

    def check(self, released: LoggedRelease, entries: Sequence[Entry], is_offline: bool) -> Iterator[Reason]:
        """Yield a reason for each requirement that a release does not meet."""
        release, step = released.release, "do not load it; it is not the release that you asked for"
        if self.name not in (None, released.model.name) or self.version not in (None, release.version):
            required_name = "@".join(filter(None, (self.name, self.version)))
            yield Reason("wrong-name", f"it was released as {quote(released.title)}, not {quote(required_name)}", step)
        if self.licenses and not _list_offers(release.license).intersection(self.licenses):
            yield Reason("wrong-license", f"its licence is {release.license}, not {' or '.join(self.licenses)}", step)
        or_search = ", or search the log for newer attestations with --log ADDRESS" if is_offline else ""
        step = f"do not load it; ask the publisher for it{or_search}"
        if self.needs_run and (fact := _check_run(released, entries)) is not None:
            yield Reason("no-run", fact, step)
        if "evaluation" in self.required and not released.list_evaluations(entries):
            yield Reason(
                "no-evaluation", "the release cites no evaluation of these weights that has not been withdrawn", step
            )
        if "replay" in self.required and (reason := _check_replay(released, entries, or_search)) is not None:
            yield reason


def _check_license(text: str) -> str:
    from glasslog.predicates.licences import check_licence

    if (objection := check_licence(text)) is not None:
        refuse("VERIFY-06", f"{quote(text)} is not an SPDX licence expression: {objection}", "correct --license")
    return text


def _list_offers(expression: str) -> set[str]:
    """Return a licence expression and, if it is a plain OR, each of its alternatives."""
    return {expression} if "(" in expression else {expression, *expression.split(" OR ")}


def _check_run(released: LoggedRelease, entries: Sequence[Entry]) -> str | None:
    """Return why the weights are not shown to come from a recorded run of the publisher; None if they are."""
    runs = released.list_runs(entries)
    if not runs or released.root is None:
        return "the release comes from no recorded training run of its publisher"
    from glasslog.claims.rules.training import find_break
    from glasslog.claims.weight_derivations import derive_start, derives, find_runs, list_outputs, list_segments
    from glasslog_reader._lineage_rules_precheck import make_claims

    author = released.entry.author
    claims = make_claims(entries, {}).effective().by(author)
    own = [run for entry, _ in runs for head in list_subject_digests(entry, HEAD) for run in find_runs(claims, head)]
    outputs = {root for run in own for root in list_outputs(claims, run)}
    path = derives(claims, outputs, released.root, authors={author})
    if path is None or path.doubts or path.new_parameters:
        return "the release cites a run, but no checked derivation leads from that run to these weights"
    for run in own:
        is_comparable = all(
            read_digest(state, TENSORS) for state in (run.predicate.parent, run.predicate.initial_weights)
        )
        if is_comparable and derive_start(claims, run) is None:
            return "its run fails the custody rule parent-mismatch: it does not begin with its parent's weights"
        if (found := find_break(run, list_segments(claims, run))) is not None:
            return f"its run does not pass the custody rule step-gap: {found.fact}"
    return None


def _check_replay(released: LoggedRelease, entries: Sequence[Entry], or_search: str) -> Reason | None:
    """Return why the replay requirement is unmet; None if another member successfully replayed each training run.

    Anybody can become a publisher, so other publishers' replays count neither way. A sponsor is not independent (PB11).
    """
    runs, author = released.list_runs(entries), released.entry.author
    sponsors = list_sponsors(released.entry, entries)
    for run_entry, run in runs:
        heads = list_subject_digests(run_entry, HEAD)
        replays = [
            (entry.author, {replay.outcome, *(segment.outcome for segment in replay.sampled)})
            for entry, replay in select(entries, Replay)
            if entry.credit is None or entry.author == author
            if read_digest(replay.run, HEAD) in heads and replay.sampled and not find_withdrawals(entry, entries)
        ]
        if diverged := [name for name, outcomes in replays if "diverged" in outcomes]:
            fact = f"{diverged[0]} replayed run {quote(run.name)} and got a different result"
            step = f"do not load it; ask the publisher and {diverged[0]} to explain the difference"
            return Reason("no-replay", fact, step)
        matching = {name for name, outcomes in replays if outcomes <= {"exact", "within-tolerance"}}
        if not matching - {author, *sponsors}:
            excluded = "the publisher's sponsors" if sponsors else "the publisher"
            fact = f"no member other than {excluded} attests a matching replay of run {quote(run.name)}"
            step = f"do not load it yet; ask the publisher to have an independent member replay the run{or_search}"
            return Reason("no-replay", fact, step)
    step = f"do not load it; ask the publisher for a release from a recorded run{or_search}"
    return None if runs else Reason("no-replay", "there is no run that could have been replayed", step)
