"""Cite a model that a run used as a base is cited: by content root, Hub commit and attestation (Q6).

No author is ever chosen by digest, because anybody can attest any weights.
"""

from __future__ import annotations

import os
from contextlib import suppress
from dataclasses import dataclass, replace

from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.encoding.statement import Statement, decode_statement
from glasslog.errors import ProtocolError
from glasslog.ledger.entry import StatementEntry, decode_leaf
from glasslog.predicates.base import list_subjects, statement_id
from glasslog.predicates.field_types import STATEMENT, TENSORS, Resource
from glasslog.predicates.model import Model, pin_base
from glasslog.predicates.pin import HUB_PREFIX, Pin, digest_source
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun, TrainingSegment
from glasslog.publishers.statements import unwrap
from glasslog_api.arguments import OnNote, OnProgress, ignore_progress
from glasslog_api.attest.attestation_lookup import LookupSources, is_envelope, is_id, read_file
from glasslog_api.attest.base_check import open_citing_log
from glasslog_api.attest.publisher_references import add_author, add_id
from glasslog_api.attest.references import References, parse_resource
from glasslog_api.model_argument_resolution import report_reading
from glasslog_api.parts.model_cards import cite_hub_base, is_public_repository
from glasslog_api.publish.author_search import AuthorSearch, list_uris, split_author
from glasslog_api.publish.base_citation import choose_id, find_logged_model, is_log_index, read_proved
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_api.verify.rules.requirements import split_name
from glasslog_api.verify.search.proof_file import proof_name, read_proof
from glasslog_artifacts.files.digest_cache import open_user_cache
from glasslog_artifacts.files.locations import (
    Location,
    as_location,
    find_snapshot_pin,
    is_url,
    mask_credentials,
    resolve,
)
from glasslog_artifacts.hub.hub_addresses import HubPin, find_hub_repository, parse_hub_url
from glasslog_artifacts.weights.model_digests import measure
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote
from glasslog_reader.lookup import query_name
from glasslog_reader.searching.log_entry import Entry, select

_WEB_PREFIXES = ("http://", "https://")
_ROLE_OPTIONS = "--teacher or --evaluator"


@dataclass(frozen=True, slots=True)
class Citation:
    """How a run's attestation can refer to a model.

    Attributes:
        label: The model's location, or the lab's word for it. It is shown to the lab, and never published.
        named: The reference if the lab names the model; None if its weights cannot be identified.
        public: The reference that discloses nothing private; None if there is none.
        remark: A sentence for the lab: whose attestation is cited, or why there is no reference.
    """

    label: str
    named: Resource | None
    public: Resource | None
    remark: str = ""

    @property
    def key(self) -> bytes | str:
        """A value that is equal for two citations of one model."""
        return self.label if self.named is None else identify_model(self.named)


def identify_model(reference: Resource) -> bytes | str:
    """Return a value that is equal for two references to one model."""
    digest = digest_of(reference, TENSORS) or digest_of(reference, STATEMENT)
    return digest or reference.uri or reference.name or repr(reference.digest)


@dataclass(frozen=True, slots=True)
class ModelCiter:
    """The log in which models are looked up, and the callbacks of the command that cites them."""

    own: OwnEntries
    on_note: OnNote
    on_progress: OnProgress

    def cite_loaded(self, where: str, root: bytes | None) -> Citation:
        """Cite weights that a run loaded. Their files may be gone, which is no error."""
        label = mask_credentials(where)
        if root is None:
            try:
                location = resolve(where, weights_only=True)
                root = self._hash(location)
            except OperatingError as error:
                return Citation(label, None, None, f"Its weights cannot be read: {error.fact}.")
            return self._cite_weights(label, root, location, find_snapshot_pin(location))
        try:
            # Of a Hub repository, this downloads only the proof file, which `from_pretrained` leaves out.
            location = resolve(where, choose=lambda _names, _cached: [])
        except OperatingError:
            return self._cite_weights(label, root, None, _read_commit(where))
        return self._cite_weights(label, root, location, find_snapshot_pin(location))

    def cite_word(self, word: str) -> Citation:
        """Cite a model that the lab names by its attestation, its weights, its content root, a URL or a name.

        Raises:
            OperatingError: PUBLISH-01 it is no model's attestation; WEIGHTS-07; as ``References.refer``.
        """
        if read_file(word) is not None:
            return self._cite_attestation_file(word)
        if os.path.lexists(word):
            return self._cite_location(word)
        if is_log_index(word) or is_id(word):
            return self._cite_entry(word)
        if is_url(word) and not word.lower().startswith(_WEB_PREFIXES):
            return self._cite_remote(word)
        reference = parse_resource(word)
        return Citation(word, reference, reference, self.describe_uncited(reference, _ROLE_OPTIONS))

    def describe_uncited(self, reference: Resource, options: str) -> str:
        """Return advice if other authors have attested a model that a reference without an attestation may mean."""
        root = digest_of(reference, TENSORS)
        if root is not None:
            return self._advise_citing("It matches weights attested by", self._find_logged(root), options)
        if reference.digest or reference.name is None:
            return ""
        return self._advise_citing("A model of that name is attested by", self._find_named(reference.name), options)

    def cite_release(self, reference: Resource, released: Location, claimed: bytes) -> Resource:
        """Add the attestation that a proof file names to a reference. Without a log, its id is taken at its word."""
        if self.own.lookup is None:
            self.on_note(
                f"The proof file of {released} names the cited attestation, which was not compared with a log."
            )
            return add_id(reference, claimed)
        proved = self._find_proved(released)
        if proved is None:
            return reference
        self.on_note(f"{released} is cited as attested by {proved.author} at log index {proved.index}.")
        return self._add_attestation(reference, proved)

    def _cite_location(self, word: str) -> Citation:
        location = resolve(word, weights_only=True)
        return self._cite_weights(location.text, self._hash(location), location, find_snapshot_pin(location))

    def _cite_remote(self, word: str) -> Citation:
        try:
            return self._cite_location(word)
        except OperatingError as error:
            if mask_credentials(word) != word:
                raise
            self.on_note(f"Warning: {word} is cited by its URL only, which links no lineage: {error.fact}.")
        return Citation(word, Resource(uri=word), None)

    def _cite_attestation_file(self, word: str) -> Citation:
        (reference,) = References(LookupSources(on_note=self.on_note)).refer(TrainingRun, "other_models", word)
        identifier = digest_of(reference, STATEMENT)
        logged = None
        if identifier is not None and self.own.lookup is not None:
            logged = find_logged_model(identifier.hex(), self.own)
        if logged is None:
            return Citation(word, reference, reference)
        reference = add_id(reference, choose_id(logged, self.own.author))  # a publisher's is cited by its envelope
        return Citation(word, reference, reference, _name_attestation(logged))

    def _cite_entry(self, word: str) -> Citation:
        if self.own.lookup is None:
            step = "add --node, or give the model's attestation file or its weights"
            refuse("CLIENT-03", f"{word} cannot be looked up without a log", step)
        logged = find_logged_model(word, self.own)
        if logged is None and is_id(word):
            self.on_note(f"{word} is taken as a content root, because no logged attestation of a model has that id.")
            return self._cite_weights(word, bytes.fromhex(word), None, None)
        if logged is None:
            step = "give the model's weights, or the id or log index of its model attestation"
            refuse("PUBLISH-01", f"{word} is neither a file nor a logged attestation of a model", step)
        root = logged.digest(TENSORS)
        reference = Resource(name=logged.predicate.name, digest=None if root is None else {TENSORS: root})
        reference = self._add_attestation(reference, logged)
        return Citation(word, reference, reference, _name_attestation(logged))

    def _hash(self, location: Location) -> bytes:
        on_read = report_reading(location, self.on_progress)
        measured = measure(location, digests=["tensors"], cache=open_user_cache(), on_read=on_read)
        if measured.content_root is None:
            step = "give the model's attestation or its name instead"
            refuse("WEIGHTS-07", f"{location} has no content root: {measured.no_root}", step)
        return measured.content_root

    def _cite_weights(self, label: str, root: bytes, location: Location | None, commit: HubPin | None) -> Citation:
        """Cite weights by their root. ``commit`` is that of the Hub repository that has them, if one does."""
        by_root = Resource(digest={TENSORS: root})
        by_commit = by_root if commit is None else _cite_commit(root, location, commit)
        logged = self._find_logged(root)
        released, claimed = find_proof(location, root)

        # The name of a private repository stays private, also if the weights in it are public.
        public: Resource | None = None
        if commit is not None and (_is_pinned(commit, logged) or is_public_repository(commit.repository)):
            public = by_commit
        elif logged or claimed is not None:
            public = by_root
        if public is None:
            return Citation(label, by_commit, None)

        if claimed is not None and self.own.lookup is None:
            remark = "Its proof file names the cited attestation, which was not compared with a log."
            return Citation(label, add_id(by_commit, claimed), add_id(public, claimed), remark)
        proved = None if released is None else self._find_proved(released)
        if proved is None:
            return Citation(label, by_commit, public, self.describe_uncited(by_root, _ROLE_OPTIONS))
        named = self._add_attestation(by_commit, proved)
        return Citation(label, named, self._add_attestation(public, proved), _name_attestation(proved))

    def _find_logged(self, root: bytes) -> list[Entry]:
        """Return the models and pins of any author that have this content root."""
        if self.own.lookup is None:
            return []
        try:
            return self.own.lookup.find([root], types=[Model, Pin], subjects_only=True)
        except OperatingError:  # too many attestations of others must not stop a publication
            return self.own.find([root], [Model, Pin])

    def _find_named(self, text: str) -> list[Entry]:
        """Return the model attestations that ``[AUTHOR/]NAME[@VERSION]`` may mean."""
        if self.own.lookup is None:
            return []
        author, title = split_author(text)
        name, version = split_name(title)
        query = query_name(name, list_uris(Model), None)
        if not query.words:
            return []
        return [
            entry
            for entry, model in select(AuthorSearch(self.own).search(query), Model)
            if model.name == name and version in (None, model.version) and author in (None, entry.author)
        ]

    def _find_proved(self, location: Location) -> Claim[Model] | None:
        assert self.own.lookup is not None, "without a log, the proof file is taken at its word"
        try:
            released = read_proved(location, self.own.lookup)
        except (OperatingError, ProtocolError) as error:
            self.on_note(f"The {proof_name(location)} of {location} is not used to cite its release: {error.fact}.")
            return None
        return None if released is None else released.model

    def _add_attestation(self, reference: Resource, model: Claim[Model]) -> Resource:
        assert self.own.lookup is not None, "the attestation was found in the log"
        named = replace(reference, name=reference.name or model.predicate.name)
        return add_author(add_id(named, choose_id(model, self.own.author)), model.author, self.own.lookup)

    def _advise_citing(self, match: str, logged: list[Entry], options: str) -> str:
        models = [entry for entry, _ in select(logged, Model)]
        if not models or any(entry.author == self.own.author for entry in models):
            return ""
        places = ", ".join(f"{entry.author} (log index {entry.index})" for entry in models[:5])
        return (
            f"{match} {places}. None of these is cited, so their withdrawals and terms do not reach your model. "
            f"To cite its author's, give that log index to {options}."
        )


def cite_generator(reference: Resource, word: str, places: LookupSources) -> Resource:
    """Return a reference to the generator ``word``, with the attestation that a proof file beside its weights names.

    Without an attestation, the terms and withdrawals of the model's author do not count (Q6), which the lab is told.
    """
    if digest_of(reference, STATEMENT) is None:
        reference = add_proved_attestation(reference, word, places)
    if digest_of(reference, STATEMENT) is None:
        with suppress(OperatingError, ProtocolError), open_citing_log(places) as own:  # attesting must work offline
            advice = ModelCiter(own, places.on_note, ignore_progress).describe_uncited(reference, "--generated-by")
            if advice:
                places.on_note(f"The generator is {quote(mask_credentials(word))}. {advice}")
    return reference


def add_proved_attestation(reference: Resource, word: str, places: LookupSources) -> Resource:
    """Return a reference to the weights at ``word``, with the attestation that their proof file names, if any."""
    root = digest_of(reference, TENSORS)
    if root is None or not (os.path.lexists(word) or is_url(word)):
        return reference
    location = None
    with suppress(OperatingError):  # of a Hub repository, this downloads only the proof file
        location = resolve(word, choose=lambda _names, _cached: [])
    released, claimed = find_proof(location, root)
    if released is None or claimed is None:
        return reference
    try:
        with open_citing_log(places) as own:
            return ModelCiter(own, places.on_note, ignore_progress).cite_release(reference, released, claimed)
    except OperatingError, ProtocolError:  # attesting must work offline
        offline = ModelCiter(OwnEntries("publisher", None), places.on_note, ignore_progress)
        return offline.cite_release(reference, released, claimed)


def _name_attestation(model: Claim[Model]) -> str:
    return f"It is cited as attested by {model.author} at log index {model.index}."


def _read_commit(where: str) -> HubPin | None:
    """Return the commit in the address of a whole Hub repository."""
    if find_hub_repository(where) is None:
        return None
    url = parse_hub_url(where)
    return None if url.revision is None or url.below else HubPin(url.repository, url.revision)


def _cite_commit(root: bytes, location: Location | None, commit: HubPin) -> Resource:
    """Return the Hub reference to weights. Those in a subfolder are not the repository's, and have only their root."""
    if location is not None and location.pin is None:
        return Resource(digest={TENSORS: root})
    if location is not None:
        with suppress(OperatingError):  # the model card is optional
            return cite_hub_base(location, commit, root)
    return pin_base(commit.repository, commit.commit, root)


def _is_pinned(commit: HubPin, logged: list[Entry]) -> bool:
    source = digest_source(HUB_PREFIX + commit.repository)
    return any(pin.commit == commit.commit and digest_source(pin.source) == source for _, pin in select(logged, Pin))


def find_proof(location: Location | None, root: bytes) -> tuple[Location | None, bytes | None]:
    """Return the location whose proof file is for these weights, and the id that it gives them, if there is one."""
    if location is None:
        return None, None
    places = [location]
    if location.path is not None and not location.is_folder:  # a script may load one file of a released folder
        places.append(as_location(location.path.parent))
    for place in places:
        if (claimed := _read_claimed_id(place, root)) is not None:
            return place, claimed
    return None, None


def _read_claimed_id(location: Location, root: bytes) -> bytes | None:
    """Return the id that cites the model of a proof file, without verifying it; None unless it has these weights."""
    with suppress(OperatingError, ProtocolError):
        proof = read_proof(location, None)
        if proof is None:
            return None
        segment_type = TrainingSegment.type_uri().encode()  # a proof may have thousands of these
        leaves = (decode_leaf(bundle.entry) for bundle in proof.bundles if segment_type not in bundle.entry)
        logged = [decode_statement(leaf.statement) for leaf in leaves if isinstance(leaf, StatementEntry)]
        statements = dict[bytes | None, Statement]()
        outer_ids = dict[bytes | None, bytes]()  # of a publisher's attestation, the id of its envelope
        for each in logged:
            statement = unwrap(each) if is_envelope(each) else each
            statements[statement_id(statement)] = statement
            outer_ids[statement_id(statement)] = statement_id(each)
        release = statements.get(proof.release)
        if release is None or release["predicateType"] != Release.type_uri():
            return None
        model_id = digest_of(Release.read(release).model, STATEMENT)
        subjects = list_subjects(statements[model_id]) if model_id in statements else []
        if any(digest_of(subject, TENSORS) == root for subject in subjects):
            return outer_ids[model_id]
    return None
