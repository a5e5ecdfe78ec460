"""Find the sources that a dataset declares outside the log, and those that an overlap test excluded (disputes.md, DS1).

The explorer's ``claims/public-sources.ts`` decides the same.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from hashlib import sha256

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.examiner_checks import AnyFinding
from glasslog.claims.index.typed_attestation import digest_of
from glasslog.claims.lineage.declared_bases import LoggedWork
from glasslog.claims.lineage.lineage_parts import Link, list_links, passes_on_contents
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import RECORDS, Resource
from glasslog.text.quoting import truncate

_WEB = re.compile(r"https?://(?:www\.)?([^/?]*)(.*)", re.IGNORECASE)
_HUB_DATASET = re.compile(r"(?:hf://|https://(?:huggingface|hf)\.co/)datasets/([^/@?]+(?:/[^/@?]+)?)", re.IGNORECASE)
_DOI = re.compile(r"(?:doi:|https://(?:dx\.)?doi\.org/)(.+)", re.IGNORECASE)
_EXCLUDED_TEXT = re.compile(r"; without what is in (.+?) \(([0-9a-f]{64})\)")  # in a finding's parameters (H7)


def normalize_url(url: str) -> str:
    """Return one spelling for the URLs of one source. A Hub dataset is the same source at every revision."""
    url = url.partition("#")[0].rstrip("/")
    if web := _WEB.fullmatch(url):
        url = f"https://{web[1].lower()}{web[2]}"
    if dataset := _HUB_DATASET.match(url):
        return f"hf://datasets/{dataset[1].lower()}"
    if doi := _DOI.fullmatch(url):
        return f"doi:{doi[1].lower()}"
    return url


def list_public_sources(
    claims: Claims, work: LoggedWork, before: int | None, stop_at: Collection[bytes]
) -> dict[bytes, LoggedWork]:
    """Return the URLs and files that a dataset or its sources had declared before a log index, by digest.

    The datasets in ``stop_at`` are left out, with everything behind them.
    """
    if work.author is None:
        return {}

    def follows(link: Link) -> bool:
        return passes_on_contents(link) and link.source.digest not in stop_at

    own = claims.effective().everyone.by(work.author, before)
    datasets = [each.predicate for each in own.of(Dataset, RECORDS, work.digest)]
    for link in filter(follows, list_links(own, Dataset, work.digest, follows)):
        datasets += [each.predicate for each in link.source.attestations if isinstance(each.predicate, Dataset)]

    sources: dict[bytes, LoggedWork] = {}
    for dataset in datasets:
        for reference in (*dataset.derived_from, *dataset.sources):
            if digest_of(reference, RECORDS) in stop_at:
                continue
            for source in _identify(reference):
                sources.setdefault(source.digest, source)
    return sources


def _identify(reference: Resource) -> Iterator[LoggedWork]:
    """Yield the source that a reference names by a URL, or else by a file's SHA-256. A name alone identifies none."""
    if reference.uri is not None:
        url = normalize_url(reference.uri)
        yield LoggedWork(sha256(url.encode()).digest(), truncate(url), is_dataset=True, url=url)
    elif digest_of(reference, RECORDS) is None and (file := digest_of(reference, "sha256")):
        yield LoggedWork(file, truncate(reference.name or file.hex()), is_dataset=True)


def name_copy(source: LoggedWork) -> str:
    """Return the name under which an examiner gives its copy of a source to ``--public``."""
    return _find_last_part(source.url or source.name)


def _find_last_part(path: str) -> str:
    return path.partition("?")[0].rstrip("/").rpartition("/")[2]


def excludes_source(finding: AnyFinding, source: LoggedWork) -> bool:
    """Return whether an overlap test excluded a source.

    A URL has no root, and a blinded root differs from that of the examiner's copy, so the copy's name counts too.
    """
    wanted = name_copy(source).lower()
    for name, root in _EXCLUDED_TEXT.findall(finding.predicate.method.parameters or ""):
        given = _find_last_part(name).lower()
        if root == source.digest.hex() or given == wanted or given.startswith(f"{wanted}."):
            return True
    return False
