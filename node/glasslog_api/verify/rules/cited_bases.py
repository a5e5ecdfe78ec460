"""Check an adapter's base against what the adapter's own lineage cites (specs/reference/verifying.md).

The adapter's author vouches for that base, and the verdict on the adapter has already looked for its withdrawal. What
remains to be shown is that a loader would get those weights, and no code that nobody vouches for.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.file_listing import find_binding
from glasslog.claims.index.logged_pins import LoggedPin
from glasslog.claims.lineage.lineage_parts import Link, list_links, passes_on_weights
from glasslog.predicates.field_types import File, Resource
from glasslog.predicates.model import Model, read_pin
from glasslog_api.arguments import translate_errors
from glasslog_api.verify.files.comparison import Scope
from glasslog_api.verify.files.model_files import ModelFiles, list_attested
from glasslog_api.verify.request import Request
from glasslog_api.verify.rules.references import CitedFiles
from glasslog_api.verify.search.evidence import Attested
from glasslog_artifacts.files.file_roles import is_document
from glasslog_artifacts.files.locations import Location, find_snapshot_pin, resolve
from glasslog_artifacts.hub.hub_addresses import find_hub_repository
from glasslog_artifacts.weights.loader_pointers import check_pointers
from glasslog_artifacts.weights.loader_references import LoaderReference
from glasslog_host.errors import OperatingError

_BASE_FIELD = "base_model_name_or_path"


@dataclass(frozen=True, slots=True)
class CitedBase:
    """A base model's content root, with its commit on the Hub and its attested files if the lineage cites those."""

    root: bytes
    commit: str | None
    files: Mapping[str, File] | None


def list_cited_bases(claims: Claims, attested: Attested) -> list[CitedBase]:
    """Return the models from which a release's weights descend. A pin has no lineage of its own."""
    if isinstance(attested, LoggedPin) or attested.model.weights is None:
        return []
    own = claims.effective().everyone.trusting([attested.author]).by(attested.author)
    links = list_links(own, Model, attested.model.weights, follows=passes_on_weights)
    return [_describe(link) for link in links if _is_cited_base(link)]


def _is_cited_base(link: Link) -> bool:
    return link.is_cited and link.source.kind is Model and bool(link.source.digest) and passes_on_weights(link)


def _describe(link: Link) -> CitedBase:
    commit = None
    if isinstance(link.reference, Resource) and (pinned := read_pin(link.reference)) is not None:
        commit = pinned.commit

    # Anybody can attest the same weights with other files, so only an attestation that the reference binds counts.
    files = None
    if link.binds and link.source.attestations:
        model = link.source.attestations[0].predicate
        assert isinstance(model, Model), "the source is a model"
        files = list_attested(model, None)
    return CitedBase(link.source.digest, commit, files)


def find_cited_files(
    bases: Sequence[CitedBase], open_base: Callable[[str], ModelFiles], reference: LoaderReference, target: str | None
) -> CitedFiles | None:
    """Return the files that a loader would take as an adapter's base, if they are those of a cited base."""
    if not bases or reference.field != _BASE_FIELD:
        return None
    if target is None:
        return CitedFiles(None)  # such as a path on the author's machine, so the user has to supply the base
    try:
        with translate_errors():
            return _compare(open_base(target), bases)
    except OperatingError:
        return None  # The ordinary verdict on the reference reports the cause.


def fetch_base(target: str, request: Request, *, may_download: bool) -> Location:
    """Return the files that a loader takes from a path, or from the branch of a repository as it is now."""
    if find_hub_repository(target) is None:
        return resolve(target)
    from glasslog_api.verify.search.hub_snapshot import SnapshotFinder  # a path needs no code for the Hub

    alternatives = [replace(demands, scope=Scope(is_partial=True)) for demands in request.alternatives]
    unpinned = replace(request, log=None, alternatives=alternatives)
    return SnapshotFinder(target, unpinned, is_locked=False, may_download=may_download).find().location


def _compare(files: ModelFiles, bases: Sequence[CitedBase]) -> CitedFiles | None:
    """Return the files as one of these bases; None if they are not. Raises OperatingError if they cannot be read."""
    files.check_links()
    keys = files.identify()
    same_weights = [base for base in bases if base.root in keys.roots]
    if not same_weights:
        return None

    cached = find_snapshot_pin(files.location)
    attested = [base.files for base in same_weights if base.files is not None]
    if any(find_binding(listed.values()) == "sha256" for listed in attested):
        files.measure_sha256(keys)

    if cached is not None and any(base.commit == cached.commit for base in same_weights):
        title = f"the base that the release cites, at commit {cached.commit[:12]}"
    elif any(_has_only(files, listed) for listed in attested):
        title = "the base that the release cites, with its attested files"
    elif attested or any(name.endswith(".py") for name in files.entries):
        return None  # A content root covers neither changed files nor code.
    else:
        title = "the base that the release cites; its weights match, and its other files are not attested"

    pointers = check_pointers(files.location, files.entries, files.list_model_files())
    if pointers.problems:
        return None
    return CitedFiles(files.location.path or files.location.text, title, pointers.references)


def _has_only(files: ModelFiles, listed: Mapping[str, File]) -> bool:
    """Return whether every file that a loader may read is one of the listed ones."""
    algorithm = find_binding(listed.values())
    for file in files.describe().measured:
        if is_document(file.name):
            continue
        if file.name not in listed or listed[file.name].digest.get(algorithm) != file.digest[algorithm]:
            return False
    return True
