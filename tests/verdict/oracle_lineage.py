"""The oracle's lineage of a claim (Q5, Q6 and PB10), written from the specification."""

from dataclasses import dataclass, replace
from math import inf

from verdict.record import MODEL, RUN, Dataset, Model, Reference, Release, Run, Segment

_WORKS = (Model, Dataset, Run)


@dataclass(frozen=True)
class Part:
    """A model, dataset or run in a lineage, as one reference leads to it.

    Attributes:
        about: Its kind and digest.
        author: The author through whom the lineage continues; None if it ends here.
        before: Only what that author had logged before this index is followed.
        attestations: Those that the reference resolves to.
        is_cited: Whether every reference on the way from the model is binding.
        publishers: The publishers on that way, each with the index up to which it counts like a member (PB11).
    """

    about: tuple[str, bytes]
    author: str | None = None
    before: float = inf
    attestations: tuple = ()
    is_cited: bool = False
    publishers: frozenset = frozenset()


class Lineage:
    """The parts that an author's claim on weights leads to. `sources` are all but the model itself.

    `bases` has each reference to a model: its author, itself, its `Part`, and whether binding references lead to it.
    """

    def __init__(self, log, author, weights):
        self._log = log
        self.model = Part((MODEL, weights), author, is_cited=True)
        self.sources, self.bases, self.has_own_run = set(), set(), False
        waiting = [self.model]
        while waiting:
            part = waiting.pop()
            for citing, reference in self._list_references(part):
                for source in self._resolve(reference, citing, part):
                    is_itself = (source.about, *(each.author for each in source.attestations[:1])) == (
                        self.model.about,
                        author,
                    )
                    if source.about[0] == MODEL and _may_name(citing, source, part) and not is_itself:
                        self.bases.add((citing.author, reference, source, part.is_cited))
                    if source.about[0] == RUN and part is self.model:
                        self.has_own_run |= source.author == author
                    if _may_name(citing, source, part) and source not in self.sources:
                        self.sources.add(source)
                        waiting.append(source)

    def _counts(self, attestation, before):
        return attestation.index < before and not self._log.is_retracted(attestation, before)

    def _list_references(self, part):
        """Yield the references in the part's attestations, each with the attestation that makes it (Q5)."""
        for attestation in self._log.by(part.author):
            body = attestation.body
            if not self._counts(attestation, part.before):
                continue
            if (
                isinstance(body, Segment)
                and (MODEL, body.output) == part.about
                and not self._is_late(attestation, part)
            ):
                yield attestation, Reference(RUN, body.run)
            if attestation.about == part.about:
                yield from ((attestation, reference) for reference in self._read_references(attestation, part))

    def _is_late(self, segment, part):
        """Q5: once a release has named its runs, a segment of another run adds nothing."""
        releases = [each for each in self._log.by(part.author, Release) if each.about == part.about and each.body.runs]
        releases = [each for each in releases if self._counts(each, part.before)]
        named = {run.digest for each in releases for run in each.body.runs}
        return any(each.index < segment.index for each in releases) and segment.body.run not in named

    def _read_references(self, attestation, part):
        match body := attestation.body:
            case Model():
                # Q15: a segment must commit to the recorded state, in a run that the same author attests.
                standing = [each for each in self._log.by(part.author) if self._counts(each, part.before)]
                runs = {each.body.head for each in standing if isinstance(each.body, Run)}
                segments = [each.body for each in standing if isinstance(each.body, Segment)]
                with_segment = runs & {segment.run for segment in segments if segment.output == body.contents.root}
                return [*body.bases, *(run for run in body.recorded if run.digest in with_segment)]
            case Release():
                models = [model for model in self._log.by(part.author, Model) if model.about == part.about]
                has_model = any(self._counts(model, part.before) for model in models)
                return body.runs if has_model else [*body.runs, Reference(MODEL, id=body.model)]
            case Run():
                used = [model for role, model in body.other_models if role != "evaluator"]
                return [*filter(None, [body.parent]), *used, *body.datasets]
            case Dataset():
                return [*body.derived_from, *body.generated_by]

    def _resolve(self, reference, citing, part):
        """Yield the source that a reference leads to (Q6), and the retracted one that it would bind to (VD5)."""
        found, is_binding = self._match(reference, citing, part, self._counts)
        if found is not None:
            yield found
        if not is_binding:
            found, is_binding = self._match(reference, citing, part, lambda each, before: each.index < before)
            if is_binding:
                yield replace(found, author=None)

    def _match(self, reference, citing, part, counts):
        """Return a source, or None if not even its digest is known, and whether the reference is binding."""
        about = (reference.kind, reference.digest)

        def list_works(author):
            before = part.before if author == citing.author else citing.index
            return [each for each in self._log.by(author, _WORKS) if each.about == about and counts(each, before)]

        if with_id := self._find_id(reference, citing, part):
            about, resolved = with_id[0].about, []
            for author in {each.author for each in with_id}:
                works = list_works(author)
                resolved += [each for each in with_id if each in works] or works  # or else its correction
            if resolved:
                is_binding = len({each.author for each in resolved}) == 1
                return self._make_source(resolved, citing, part, is_binding=is_binding), is_binding
        if about[1] is None or (isinstance(citing.body, Release) and about[0] == MODEL):
            return None, False
        if own := [each for each in list_works(citing.author) if each is not citing and is_searchable(each)]:
            return self._make_source(own, citing, part, is_binding=True), True
        citers = [each for each in self._log.by(citing.author, (Model, Run)) if counts(each, part.before)]
        if reference.commit or any(_has_hub_reference(each.body, about) for each in citers):  # Q13
            return Part(about), False
        authors = {each.author for each in self._log.attestations} - {citing.author}
        others = [each for author in authors for each in list_works(author) if self._is_like_member(each, part)]
        others = list(filter(is_searchable, others))
        if len({each.author for each in others}) == 1:
            return self._make_source(others, citing, part, is_binding=False), False
        return Part(about), False

    def _make_source(self, resolved, citing, part, *, is_binding):
        """Return the source as the first of the resolved attestations' authors has it."""
        first = min(resolved, key=lambda each: each.index)
        attestations = tuple(each for each in self._log.by(first.author) if each in resolved)
        is_cited = part.is_cited and is_binding
        if first.author == self.model.author and self._counts(first, inf):
            return Part(first.about, first.author, inf, attestations, is_cited)
        if first.author == citing.author:
            return Part(first.about, first.author, part.before, attestations, is_cited, part.publishers)
        publishers = part.publishers if citing.is_by_member else part.publishers | {(citing.author, part.before)}
        return Part(first.about, first.author, citing.index, attestations, is_cited, publishers)

    def _is_like_member(self, attestation, part):
        """PB11: the claim's author and the publishers that the lineage has passed through count like members."""
        publishers = {(self.model.author, inf), *part.publishers}
        is_weighed = any(attestation.author == author and attestation.index < before for author, before in publishers)
        return attestation.is_by_member or is_weighed

    def _find_id(self, reference, citing, part):
        """Return the entries with the reference's id: the citing author's own, unless only others' are earlier."""
        with_id = [each for each in self._log.attestations if reference.id in each.ids]
        own = [each for each in with_id if each.author == citing.author and each.index < part.before]
        if any(each.index < citing.index for each in own):
            return own
        # PB10: for another author, a publisher's attestation has only its envelope's id.
        citable = [each for each in with_id if self._is_like_member(each, part) or reference.id == each.envelope.id]
        return [each for each in citable if each.index < citing.index] or own


def _has_hub_reference(body, about):
    bases = body.bases if isinstance(body, Model) else filter(None, [body.parent])
    return any(base.commit and (base.kind, base.digest) == about for base in bases)


def _may_name(citing, source, part):
    """Q5: a release can cite a model of its own weights, and only a release can name another author's run."""
    is_release = isinstance(citing.body, Release)
    if source.about[0] == RUN:
        return bool(source.attestations) and (is_release or source.attestations[0].author == citing.author)
    return not is_release or source.about == part.about


def is_searchable(work):
    """Return False for a model whose weights are identified by the files digest of several files (VD1)."""
    if not isinstance(work.body, Model | Release):
        return True
    contents = work.body.contents
    return work.about[1] in (contents.root, contents.manifest, *(digest for _, digest in contents.files))
