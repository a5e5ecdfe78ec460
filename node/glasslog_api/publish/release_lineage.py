"""Combine a release's runs with all its parents, for ``publish``."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.predicates.field_types import TENSORS, Resource
from glasslog.predicates.model import EXPORT_FORMATS, Model
from glasslog_api.attest.attestation_lookup import is_id
from glasslog_api.parts import runs
from glasslog_api.publish.base_citation import check_base, describe_citation, find_attested_base, require_log
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_api.publish.parent_resolution import Parent, ParentResolver, Role
from glasslog_api.publish.parents import collect_parents
from glasslog_api.publish.pipeline_components import list_components
from glasslog_api.publish.plan import ReleasePlan
from glasslog_api.publish.provenance import Provenance
from glasslog_api.publish.request import PublishRequest
from glasslog_api.verify.result import Reason
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.shell_commands import format_command
from glasslog_host.text_files import quote
from glasslog_reader.searching.indexed_claims import open_author_claims


@dataclass(frozen=True, slots=True)
class ReleaseLineage:
    """A release's runs and parents.

    Attributes:
        provenance: The runs and the derivations, without the citations that come from proof files.
        base: The parent that the runs and the derivations start from.
        others: The other parents.
        omitted: A warning for each parent that the release's files name, and that is not cited.
        resolver: What resolved the parents.
    """

    provenance: Provenance
    base: Parent | None
    others: Sequence[Parent]
    omitted: Sequence[Reason]
    resolver: ParentResolver

    @property
    def unasked(self) -> list[Parent]:
        """The parents with a citation that the user did not ask for: by a proof file, or as a component."""
        parents = [*filter(None, [self.base]), *self.others]
        return [parent for parent in parents if parent.proved is not None or parent.role is Role.COMPONENT]

    def citing(self, cited: Sequence[Parent]) -> Provenance:
        """Return the provenance with all parents, and with these of the unasked citations."""

        def refer(parent: Parent) -> Resource:
            if parent.proved is None or parent not in cited:
                return parent.reference
            return self.resolver.cite(parent.reference, parent.proved)

        others = [parent for parent in self.others if parent.role is not Role.COMPONENT or parent in cited]
        base = None if self.base is None else refer(self.base)
        return replace(self.provenance, base_reference=base, other_parents=tuple(map(refer, others)))


def find_lineage(request: PublishRequest, plan: ReleasePlan, resolver: ParentResolver) -> ReleaseLineage:
    """Return a release's runs and all its parents. Raises as ``publish``."""
    # 1. Find the runs, and the base that they or a derivation start from. A pipeline's component is not that base.
    components = list_components(plan.measured).values()
    words = [word for word in request.bases if not components or resolver.find_root(word) not in components]
    if len(words) > 1 and request.base_publisher is not None:
        step = "leave it out, and give --base the log index of each attestation to cite"
        refuse("PUBLISH-01", "--base-publisher does not say which of the bases it is about", step)
    word, provenance, base = _find_start(request, plan, resolver, words)
    hide = resolver.privacy.hide
    provenance = replace(
        provenance,
        stages=tuple(replace(stage, base=stage.base and hide(stage.base)) for stage in provenance.stages),
        base_reference=None if base is None else base.reference,
        run_base=provenance.run_base and hide(provenance.run_base),
    )

    # 2. Resolve the other parents in the options.
    given = list[Parent]()
    for other in request.bases:
        if other == word:
            continue
        parent = resolver.open(other)
        if parent.root in plan.measured.roots:
            refuse("PUBLISH-01", f"{request.location} has exactly the tensors of a base", "leave out that --base")
        given.append(parent)

    # 3. Add those that the release's files name.
    collected = collect_parents(
        request.location,
        plan.measured,
        resolver,
        given=[*filter(None, [base]), *given],
        recorded=_list_recorded(provenance),
        option="--base",
    )
    if collected.is_merge and provenance.fields.get("base_model_relation") != "adapter":
        provenance = replace(provenance, fields=provenance.fields | {"base_model_relation": "merge"})
    others = [*given, *collected.found]

    if base is not None and base.proved is None:
        plan.note_uncited(base.reference, "add --base-publisher NAME")
    for parent in others:
        if parent.proved is None and parent.role is not Role.COMPONENT:
            plan.note_uncited(parent.reference, "give --base the log index of that attestation")
    return ReleaseLineage(provenance, base, others, collected.omitted, resolver)


def _list_recorded(provenance: Provenance) -> list[Parent]:
    """Return the parents that the runs and the derivations cite."""
    parents = [Parent(reference) for reference in provenance.fields.get("base_model", ())]
    for stage in provenance.stages:
        if stage.base is not None and not stage.is_checkpoint(stage.base):
            parents.append(Parent(stage.base, stage.base_location))
    # The caller has the model's own base with its proof file.
    base_root = digest_of(provenance.base_reference, TENSORS)
    return [parent for parent in parents if parent.root != base_root]


def _find_start(
    request: PublishRequest, plan: ReleasePlan, resolver: ParentResolver, words: Sequence[str]
) -> tuple[str | None, Provenance, Parent | None]:
    """Return the word of ``--base`` that the runs or a derivation start from, if one does, and what it leads to."""
    if len(words) == 1:
        return words[0], *_trace(request, plan, resolver, words[0])
    try:
        return None, *_trace(request, plan, resolver, None)
    except OperatingError:
        # A run or an adapter needs its base, which may have moved. It can be any parent of a merge.
        for word in words:
            try:
                return word, *_trace(request, plan, resolver, word)
            except OperatingError:
                continue
        raise


def _trace(
    request: PublishRequest, plan: ReleasePlan, resolver: ParentResolver, word: str | None
) -> tuple[Provenance, Parent | None]:
    """Return the runs and derivations that lead to the model, and their base, which ``word`` may name."""
    attested = find_attested_base(word, plan.own)
    provenance = _find_provenance(request, plan, resolver, word if attested is None else None)
    if request.base_publisher is not None:
        if attested is not None:
            refuse("PUBLISH-01", "--base already names an attestation", "leave out --base-publisher")
        attested = _find_base_by_author(provenance, request.base_publisher, plan.own)
    if attested is not None:
        provenance = _choose_stage(provenance, attested, plan.measured.format)

    reference, location = provenance.base_reference, provenance.base_location
    if reference is not None:
        reference = resolver.refer(reference, location, is_recomputed=provenance.is_base_recomputed)
    if attested is None:
        return provenance, None if reference is None else resolver.add_proof(Parent(reference, location))

    reference = check_base(reference, attested, plan.measured.content_root)
    # An id does not say whose entry the user means.
    reference = resolver.cite(reference, attested, names_author=not is_id(word or ""))
    request.on_note(describe_citation(provenance, attested))
    return provenance, Parent(reference, location, name=attested.predicate.name)


def _find_base_by_author(provenance: Provenance, author: str, own: OwnEntries) -> Claim[Model]:
    """Return an author's first attestation of the base that still counts, so that a rerun cites the same one.

    Raises:
        OperatingError: PUBLISH-01, the model has no base, or the author has not attested it.
    """
    root = digest_of(provenance.base_reference, TENSORS)
    if root is None:
        refuse("PUBLISH-01", "--base-publisher is given, but the model has no known base", "add --base")
    claims = open_author_claims(require_log(own), author).effective()
    for model in claims.of(Model, TENSORS, root):
        if root in model.identities(TENSORS):
            return model
    search = format_command("log", "search", root.hex(), log=require_log(own).source.label)
    step = f"see who has with `{search}`, or leave out --base-publisher"
    raise OperatingError("PUBLISH-01", f"{quote(author)} has not attested the base model", step)


def _choose_stage(provenance: Provenance, base: Claim[Model], model_format: str) -> Provenance:
    """Return the provenance whose base is the attested one: that of an earlier stage, or the exported model."""
    roots = base.digests(TENSORS)
    provenance = provenance.with_base_of(roots)
    parent_root = digest_of(provenance.base_reference, TENSORS)
    is_parent = parent_root in roots if roots else parent_root is None
    if provenance.stages and model_format in EXPORT_FORMATS and not is_parent:
        return provenance.with_output_as_base(None, None)
    return provenance


def _find_provenance(
    request: PublishRequest, plan: ReleasePlan, resolver: ParentResolver, base: str | None
) -> Provenance:
    """Find the model's training run and base model. If the release is already logged, their files may be missing."""
    try:
        return runs.find_provenance(
            request.location,
            plan.measured,
            resolver.read,
            request.on_note,
            run=request.run,
            base=base,
            adapters=request.adapters,
            operation=request.operation,
            dry_run=request.dry_run,
        )
    except OperatingError:
        is_named = base is not None or replace(request, bases=()).names_lineage
        if is_named or plan.earlier is None:
            raise
        return Provenance()
