"""Find the digest under which a log has a model. ``lineage``, ``assess`` and a report start here."""

from __future__ import annotations

from collections.abc import Collection
from functools import partial
from typing import NamedTuple

from glasslog.audit import Report, Verdict
from glasslog.claims.assessment.lineage_pins import list_pins_of_files
from glasslog.claims.assessment.mistaken_digests import identify
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.weights_attribution import list_claimants
from glasslog.claims.lineage.contested_weights import choose_publisher
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog.predicates.withdrawal import Withdrawal
from glasslog_api.listed_weights import ListedWeights, find_listed
from glasslog_api.model_argument_resolution import WeightsIdentity
from glasslog_host.errors import refuse
from glasslog_host.shell_commands import format_command
from glasslog_reader.log_view import AskedModel, LogView


class LoggedModel(NamedTuple):
    """A log's attestations, and where it has a model.

    ``publisher`` is the author whose claim on ``root`` must be traced; None for the default. ``listed`` is set if
    ``root`` is that of a release which only lists the model's files.
    """

    claims: Claims
    report: Report
    root: bytes
    publisher: str | None
    listed: ListedWeights | None


def read_logged_model(
    view: LogView, weights: WeightsIdentity, at: int | None, publisher: str | None, trust: Collection[str] = ()
) -> LoggedModel:
    """Read a log's attestations as of size ``at``, and find the weights there.

    Raises:
        OperatingError: ASSESS-02 if no height ends at that size; as ``LogView.read_claims`` and ``find_model``.
    """
    read = partial(view.read_claims, at, weights.files, trust=trust)
    claims, report = read(about=AskedModel(weights.digests, publisher))
    check_size(claims, at)
    found = find_model(claims, report, weights, publisher, view.target)
    if not view.indexed:
        return found

    # Only now is it certain whose claim is meant. That need not be the first author, who may have retracted its own.
    author = found.publisher or choose_publisher(claims, found.root, list_claimants(claims, found.root), None)
    ids = [claim.id for claim in claims.with_publishers.logged.of(Model, TENSORS, found.root) if claim.author == author]
    claims, _ = read(about=AskedModel([found.root, *ids[:1]], author))
    return find_model(claims, report, weights, publisher, view.target)


def check_size(claims: Claims, at: int | None) -> None:
    """Raise OperatingError ASSESS-02 if a log size was chosen, and no height ends there."""
    if at is not None and claims.size != at:
        near = f"the previous consensus height ends at size {claims.size}" if claims.size else "none ends before it"
        refuse("ASSESS-02", f"no height ends at size {at}: {near}")


def find_model(
    claims: Claims, report: Report, weights: WeightsIdentity, publisher: str | None, log: str
) -> LoggedModel:
    """Return the digest under which the log at ``log`` has some weights.

    A model has a second root if an earlier release read its files differently. Files of a release with several models
    are found under its main file's root (``find_listed``).

    Raises:
        OperatingError: FIND-08 if the root is logged as something other than a model; FIND-03 if the weights have no
            root and their files are not logged; as ``find_listed``.
    """
    is_whole = report.verdict is not Verdict.BROKEN and not report.is_partial  # else the publisher may be unread
    listed = find_listed(claims, weights.digests, weights.files, publisher) if is_whole or publisher is None else None
    if listed is not None:
        # Anybody can list a file beside another author's main weights, and must not borrow that author's lineage.
        first = choose_publisher(claims, listed.root, list_claimants(claims, listed.root), None)
        chosen = publisher or (None if first == listed.author else listed.author)
        return LoggedModel(claims, report, listed.root, chosen, listed)
    views = (claims, claims.with_publishers)  # a publisher must not divert the question from a member's root
    about = [(digest, claim) for view in views for digest in weights.digests for claim in view.about(TENSORS, digest)]
    if weights.no_root is None:
        # A later reading version may give a root to weights that were logged without one. Only their files digest
        # leads to the attestations of both kinds, so a repeated publication cannot hide the first author (K23).
        about.sort(key=lambda pair: bool(pair[1].digests(TENSORS)))
    about.sort(key=lambda pair: isinstance(pair[1].predicate, Pin | Withdrawal))  # nor must a pinner
    logged = [digest for digest, _ in about]
    if not logged and list_pins_of_files(claims.with_publishers, weights.files):
        return LoggedModel(claims, report, weights.digests[0], publisher, None)
    if not logged and weights.no_root is not None:  # damaged weights have no root either, and that is worth knowing
        error = weights.no_root
        refuse(error.code, f"{error.fact}; and the log has no model with these files", error.next_step)
    root = (logged or weights.digests)[0]
    if (found := identify(claims, root)) is not None:
        step = f"see its attestations: {format_command('log', 'search', root.hex(), log=log)}"
        if found.model is not None:
            step += f"; the model in question has the content root {found.model.hex()}"
        refuse("FIND-08", f"in this log, {root.hex()} is not a model but {found.what}", step)
    return LoggedModel(claims, report, root, publisher, None)
