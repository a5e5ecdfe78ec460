"""Check a journal against the log, and derive the beacon that draws its replayed segments (C10)."""

from __future__ import annotations

from collections.abc import Generator, Sequence
from contextlib import contextmanager
from pathlib import Path

from glasslog.bundle.encoding import entry_bundle
from glasslog.claims.index.typed_attestation import digest_of
from glasslog.crypto import merkle
from glasslog.predicates.field_types import HEAD, TENSORS
from glasslog.predicates.training import TrainingRun, TrainingSegment
from glasslog_api.attest.publisher_references import list_places
from glasslog_host.contexts import resolve_log, resolve_node, resolve_policy
from glasslog_host.errors import refuse
from glasslog_lab.recorder.attestations import segment_statement
from glasslog_lab.recorder.journal import Journal
from glasslog_reader.log_view import open_lookup
from glasslog_reader.lookup import Entry, Lookup
from glasslog_reader.searching.log_entry import select


def find_beacon(
    journal: Journal, *, log: str | None, policy: Path | None, node: str | None, publisher: str | None
) -> bytes | None:
    """Return the log's root at the end of the height with the run's last segment; None if no log is known.

    Every examiner gets the same root, whenever they ask, so none can try roots until a sample suits them.

    Raises:
        OperatingError: REPLAY-10 the journal is not the logged run; ATTEST-06 several publishers logged it and none is
            chosen; as ``open_lookup``.
    """
    with _open_log(log, policy, node) as lookup:
        if lookup is None:
            return None
        bundle = entry_bundle(lookup.bundle(_find_last_segment(lookup, journal, publisher), as_logged=True))
    assert bundle.date is not None, "a lookup's bundles are dated"
    ending, size = bundle.date.ending, int(bundle.checkpoint.split(b"\n")[1])
    return merkle.root_up_to(ending.index, size, merkle.hash_leaf(ending.leaf), merkle.split_path(ending.path))


def list_named_models(
    journal: Journal, *, log: str | None, policy: Path | None, node: str | None, publisher: str | None
) -> set[bytes]:
    """Return the content roots of the logged run's base and other models; none without a log. Raises as above."""
    with _open_log(log, policy, node) as lookup:
        if lookup is None:
            return set()
        runs = _find_runs(lookup, journal, publisher)
    named = list[set[bytes]]()
    for entry in runs:
        if entry.author == runs[0].author:
            run = TrainingRun.read(entry.statement)
            roots = (digest_of(model, TENSORS) for model in (run.parent, *run.other_models))
            named.append({root for root in roots if root is not None})
    # A reader may rely on any of the author's versions of the run.
    return named[0].intersection(*named[1:])


@contextmanager
def _open_log(log: str | None, policy: Path | None, node: str | None) -> Generator[Lookup | None]:
    own = resolve_node(node)
    if (source := resolve_log(log, own) or own) is None:
        yield None
        return
    trusted = resolve_policy(policy) if policy or log or node is None else None  # one's own node needs none
    with open_lookup(source.value, None if trusted is None else trusted.path) as lookup:
        yield lookup


def _find_runs(lookup: Lookup, journal: Journal, publisher: str | None) -> list[Entry]:
    """Return the attestations of the journal's run. The first is by the author whose run is replayed."""
    run = journal.chain.start.run
    found = select(lookup.find([run], types=[TrainingRun], author=publisher, subjects_only=True), TrainingRun)
    runs = [entry for entry, _ in found if run in entry.digests(HEAD)]
    if not runs:
        fact = f"{publisher or 'nobody'} has {'not ' * bool(publisher)}attested this run in {lookup.origin}"
        refuse("REPLAY-10", fact, "ask the lab to publish the run, or name its log with --log")
    if runs[0].envelope is not None and len({entry.author for entry in runs}) > 1:
        fact = f"several publishers have logged this run: {list_places(runs)}"
        refuse("ATTEST-06", fact, "name the one whose run you replay with --publisher")
    return runs


def _find_last_segment(lookup: Lookup, journal: Journal, publisher: str | None) -> int:
    """Return the log index of the journal's last segment, if the journal is one complete branch of the logged run."""
    run = journal.chain.start.run
    runs = _find_runs(lookup, journal, publisher)
    author, first, logged = runs[0].author, dict[bytes, Entry](), set[bytes | None]()
    mentioning = select(lookup.find([run], types=[TrainingSegment], author=author), TrainingSegment)
    segments = [(entry, segment) for entry, segment in mentioning if digest_of(segment.run, HEAD) == run]
    elsewhere = _list_other_branches(journal, [segment for _, segment in segments])
    attested = list[tuple[int, TrainingSegment]]()
    for entry, segment in segments:
        if digest_of(segment.head, HEAD) not in elsewhere:
            first.setdefault(entry.id, entry)
            logged.add(digest_of(segment.head, HEAD))
            attested.append((entry.index, segment))
    heads = {segment.head for segment, _ in journal.segments}
    if others := logged - heads:
        refuse("REPLAY-10", f"the journal lacks {len(others):,} of the {len(logged):,} segments that {author} logged")
    if len(logged) < len(heads):
        fact = f"{author} has logged only {len(logged):,} of the journal's {len(heads):,} segments"
        refuse("REPLAY-10", fact, "ask the lab to attest the others with `glasslog attest run`")
    _check_attested(journal, [entry for entry in runs if entry.author == author], attested)
    return max((entry.index for entry in first.values()), default=runs[0].index)


def _list_other_branches(journal: Journal, logged: Sequence[TrainingSegment]) -> set[bytes | None]:
    """Return the heads of the logged segments that leave the journal's path before its end (claims.md, Q19)."""
    heads = {segment.head for segment, _ in journal.segments}
    forks = {segment.previous for segment, _ in journal.segments}
    found = set[bytes | None]()
    for segment in sorted(logged, key=lambda each: each.number):
        head, previous = digest_of(segment.head, HEAD), digest_of(segment.previous_head, HEAD)
        if head not in heads and (previous in forks or previous in found):
            found.add(head)
    return found


def _check_attested(journal: Journal, runs: Sequence[Entry], segments: Sequence[tuple[int, TrainingSegment]]) -> None:
    """Refuse attestations that have the journal's heads but other weights or gaps, which a replay would vouch for."""
    start = journal.chain.start
    recorded = {
        _list_replayed_facts(TrainingSegment.read(segment_statement(start, segment, records)))
        for segment, records in journal.segments
    }
    false = [index for index, segment in segments if _list_replayed_facts(segment) not in recorded]
    initial = {entry.index: digest_of(TrainingRun.read(entry.statement).initial_weights, TENSORS) for entry in runs}
    false += [index for index, root in initial.items() if root not in (None, start.initial_params)]
    if false:
        fact = f"log entry {min(false)} attests other weights or gaps than the run's journal has"
        refuse("REPLAY-10", fact, "ask the lab to explain the difference")


def _list_replayed_facts(segment: TrainingSegment) -> tuple[object, ...]:
    gaps = tuple(seam.step for seam in segment.seams if seam.kind == "gap")
    return digest_of(segment.head, HEAD), digest_of(segment.params_root, TENSORS), gaps
