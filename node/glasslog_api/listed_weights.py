"""Find the release that some weights files belong to, when only its main file's content root is attested.

A release can have several models, such as three GGUF quantizations. Its model attestation has one content root, and
lists every file's SHA-256 among its subjects. It may also record the roots of its other variants (VD7), which find
them in other files too. Anybody can list a public file, or attest its own content root, so the authors of both kinds of
claim are ranked together, as ``choose_publisher`` ranks the claims on one root (Q6, PB11).
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.logged_releases import list_releases_of
from glasslog.claims.index.logged_variants import list_with_variant, name_variants
from glasslog.claims.index.publisher_names import find_author
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.verdict.objections import name_work
from glasslog.predicates.base import Predicate
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingSegment
from glasslog.publishers.statements import sponsor_of
from glasslog.text.quoting import quote_name
from glasslog_host.errors import refuse

_NAMES_MAX = 5  # files or authors that a sentence names


@dataclass(frozen=True, slots=True)
class ListedWeights:
    """Weights files that ``author``'s model attestation lists, and whose own content root it does not attest.

    Attributes:
        root: The digest that identifies the attested model: the main file's content root, or the files digest.
        author: The member or publisher who listed the files.
        title: ``NAME@VERSION`` of the release, or the model's name if it has none.
        index: The log index of the model attestation.
        files: The names that the attestation gives the files.
        others: The other authors who list the files or attest their content root, in rank order.
        is_same_bytes: False if the attestation has the same tensors in other files. ``files`` is then the first one.
    """

    root: bytes
    author: str
    title: str
    index: int
    files: tuple[str, ...]
    others: tuple[str, ...]
    is_same_bytes: bool

    def describe(self) -> list[str]:
        """Return the sentences that say what the rest of an answer is about."""
        names = _join([quote_name(name) for name in self.files])
        part = f"{names} is one file" if len(self.files) == 1 else f"{names} are {len(self.files)} files"
        part = part if self.is_same_bytes else f"These weights have the same tensors as the variant {names}"
        sentences = [
            f"{part} of {self.title} by {self.author} (log index {self.index}).",
            "The lineage and objections are that release's. Runs and evaluations are about its main weights only.",
        ]
        if self.others:
            sentences.append(f"The same weights were also logged by {_join(self.others)}; choose with --publisher.")
        return sentences

    def to_value(self) -> dict[str, object]:
        """Return the JSON object ``part_of``."""
        return {
            "title": self.title,
            "publisher": self.author,
            "index": self.index,
            "files": list(self.files),
            "other_publishers": list(self.others),
        }


def find_listed(
    claims: Claims, roots: Sequence[bytes], files: Sequence[bytes], publisher: str | None = None
) -> ListedWeights | None:
    """Return the model attestation that lists weights files; None if their own roots should be traced instead.

    ``roots`` are the digests of the weights themselves, and ``files`` the SHA-256 digests of their files. The
    first-ranked author decides, unless ``publisher`` names another.

    Raises:
        OperatingError: ASSESS-03, other authors list the files, and ``publisher`` has no claim on them.
    """
    listings = list_listings(claims, roots, files)
    if not listings:
        return None
    attested = list(_list_attested(claims, roots))
    ranked = sorted([*listings, *attested], key=lambda claim: _rank(claims, claim))
    authors = list(dict.fromkeys(claim.author for claim in ranked))
    author = authors[0] if publisher is None else find_author(claims, publisher)
    if author not in authors:
        refuse("ASSESS-03", f"{publisher} has not attested these weights; attested by: {_join(authors)}")
    own = [claim for claim in listings if claim.author == author]
    own_attested = [claim for claim in attested if claim.author == author]
    standing = [claim for claim in own if not claims.is_retracted(claim)]
    if not own or any(not (standing and claims.is_retracted(claim)) for claim in own_attested):
        return None
    model = (standing or own)[-1]  # the latest, as for `glasslog verify`
    return _describe(claims, model, roots, files, tuple(other for other in authors if other != author))


def list_listings(claims: Claims, roots: Sequence[bytes], files: Sequence[bytes]) -> list[Claim[Model]]:
    """Return every author's attestations of other weights that list these files or this variant, in log order."""
    everyone = claims.logged.everyone.with_publishers
    sharing = everyone.of(Model, "sha256", files[0]) if files else []
    found = [model for model in sharing if {*files} <= {*model.digests("sha256")}]
    by_index = {model.index: model for model in (*found, *list_with_variant(everyone, Model, roots))}
    return [model for _, model in sorted(by_index.items()) if model.weights is not None and model.weights not in roots]


def list_followed(claims: Claims, roots: Sequence[bytes], files: Sequence[bytes], author: str) -> list[Claim[Model]]:
    """Return the listings that a monitor follows: ``author``'s, or else the first author's and the first member's."""
    listings = list_listings(claims, roots, files)
    if author:
        followed = {find_author(claims, author)}
    else:
        found = sorted([*listings, *_list_attested(claims, roots)], key=lambda claim: claim.index)
        ranked = sorted(found, key=lambda claim: _rank(claims, claim))
        followed = {claim.author for claim in (*found[:1], *ranked[:1])}
    return [model for model in listings if model.author in followed]


def _list_attested(claims: Claims, roots: Sequence[bytes]) -> Iterator[Claim[Predicate]]:
    everyone = claims.logged.everyone.with_publishers
    for root in roots:
        for claim in everyone.about(TENSORS, root):
            if isinstance(claim.predicate, Model | Release | TrainingSegment):
                yield claim


def _rank(claims: Claims, claim: Claim[Predicate]) -> tuple[bool, bool, int]:
    """Rank members before publishers, and within each, retracted attestations last."""
    return sponsor_of(claim.author) is not None, claims.is_retracted(claim), claim.index


def _describe(
    claims: Claims, model: Claim[Model], roots: Sequence[bytes], files: Sequence[bytes], others: tuple[str, ...]
) -> ListedWeights:
    assert model.weights is not None, "list_listings selects models that have an identity"
    releases = list_releases_of(claims, model)
    names = {subject.digest.get("sha256"): subject.called for subject in model.subjects}
    is_same_bytes = bool(files) and all(digest in names for digest in files)
    called = [names[digest] for digest in files] if is_same_bytes else name_variants(model.predicate, roots)[:1]
    return ListedWeights(
        root=model.weights,
        author=model.author,
        title=releases[-1].title if releases else name_work(claims, model),
        index=model.index,
        files=tuple(sorted(called)),
        others=others,
        is_same_bytes=is_same_bytes,
    )


def _join(names: Sequence[str]) -> str:
    return ", ".join(names[:_NAMES_MAX]) + (" and others" if len(names) > _NAMES_MAX else "")
