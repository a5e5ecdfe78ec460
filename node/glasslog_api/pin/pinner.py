"""Compare one source with the pinner's earlier pins, and log a new pin if that is what the caller asked for."""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from contextlib import closing
from dataclasses import dataclass, field, replace
from functools import partial
from hashlib import sha256
from typing import TYPE_CHECKING, cast

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.logged_pins import LoggedPin
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.index.withdrawals import identify_weights, list_lasting_causes
from glasslog.claims.verdict.ancestor_licences import list_ancestors
from glasslog.claims.verdict.objections import Level
from glasslog.claims.verdict.pin_checks import list_confirming
from glasslog.claims.verdict.release_status import release_status
from glasslog.encoding.statement import encode_statement, to_json
from glasslog.gate.rejections_and_waivers import make_waiver
from glasslog.gate.submission_check import GATE
from glasslog.predicates.base import statement_id
from glasslog.predicates.field_types import STATEMENT, TENSORS, Commitment, Resource
from glasslog.predicates.pin import Pin, SimilarModel
from glasslog.predicates.withdrawal import UnreadableWithdrawal, Withdrawal
from glasslog.text.plurals import count_of
from glasslog.text.quoting import quote_source
from glasslog_api.arguments import OnNote, OnProgress
from glasslog_api.parts.declared_parents import CARD_BYTES_MAX, CARD_NAME
from glasslog_api.pin.allowlist_needs import AllowlistNeeds
from glasslog_api.pin.ancestor_cards import add_ancestor_cards
from glasslog_api.pin.dialogue import Dialogue, find_dialogue
from glasslog_api.pin.history import (
    PinHistory,
    find_latest,
    find_unreadable_withdrawal,
    find_weights_withdrawal,
    require_lookup,
)
from glasslog_api.pin.hub_commit import HubCommit, read_commit
from glasslog_api.pin.omissions import describe_omissions, lacks_weights
from glasslog_api.pin.private_names import Disclosure, list_hub_disclosures, list_local_disclosures, list_names
from glasslog_api.pin.reading import SelectedFiles, add_card, add_files, fit_files, has_files, list_digests
from glasslog_api.pin.renames import Renames, add_hub_name
from glasslog_api.pin.result import FileChange, Outcome, PinnedModel, Relative, list_changes
from glasslog_api.pin.source_files import SourceFiles
from glasslog_api.pin.targets import Target, is_selected
from glasslog_api.pin.unrecorded_names import describe_unrecorded
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_api.publish.submission import LogSession, PlannedAttestation
from glasslog_api.publish.unintended_files import refuse_secrets
from glasslog_api.verify.files.model_files import digest_manifest
from glasslog_api.verify.result import Reason
from glasslog_artifacts.byte_sizes import format_size
from glasslog_artifacts.files.locations import Location, resolve
from glasslog_artifacts.hub.hub_errors import is_gone
from glasslog_artifacts.weights.loader_references import format_address
from glasslog_artifacts.weights.model_digests import ModelMeasurement
from glasslog_artifacts.weights.model_files import list_entries
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote
from glasslog_reader.lineage_rules_precheck import make_pending_entries
from glasslog_reader.searching.log_entry import Entry
from glasslog_reader.verdict_claims import VerdictStore

if TYPE_CHECKING:
    from glasslog_api.parts.fingerprints import RelativeFinder

SIMILAR_MAX = 8
_NAME_CHARACTERS_MAX = 255


@dataclass(frozen=True, slots=True, kw_only=True)
class PinOptions:
    """The arguments of ``pin`` that apply to every model, and the dialogue with its user."""

    description: str | None
    update: bool
    again: bool
    main: str | None
    fingerprint: bool
    dry_run: bool
    waivers: frozenset[str]
    on_progress: OnProgress
    on_note: OnNote
    dialogue: Dialogue = field(default_factory=find_dialogue)


class NotPinnedError(Exception):
    """A source was examined and is not pinned as it is now. ``result`` says why."""

    def __init__(self, outcome: Outcome, pin: Pin, error: OperatingError, earlier: Claim[Pin] | None = None) -> None:
        super().__init__(str(error))
        self.result = PinnedModel(
            source=pin.source,
            outcome=outcome,
            problem=Reason(error.code, error.fact, error.next_step),
            commit=pin.commit,
            previous_commit=None if earlier is None else earlier.predicate.commit,
            log_index=None if earlier is None else earlier.index,
        )

    def listing(self, changes: Iterable[FileChange]) -> NotPinnedError:
        """Add the files that differ from the earlier pin's."""
        self.result = replace(self.result, changes=tuple(changes))
        return self


@dataclass(frozen=True, slots=True)
class _Read:
    """A model whose files were read. ``pin`` has their digests, and no fingerprint or card yet."""

    pin: Pin
    files: SelectedFiles
    measured: ModelMeasurement
    main: str | None


class Pinner:
    """Pins one model after another in one session. ``notes`` are those of the present model."""

    def __init__(self, session: LogSession, options: PinOptions, needs: AllowlistNeeds) -> None:
        self._session, self._options, self._needs = session, options, needs
        self._source: SourceFiles | None = None  # of the present model
        self._relatives: RelativeFinder | None = None
        self._renames = Renames()
        self.notes = list[str]()

    def pin(self, target: Target) -> PinnedModel:
        """Return the result for a source that is pinned now, or was already.

        Raises:
            NotPinnedError: The source differs from an earlier pin, is withdrawn, or is gone.
            OperatingError: It cannot be read, or the pin cannot be logged.
        """
        self.notes, self._source = [], None
        return self._pin_hub(target) if target.location is None else self._pin_files(target, resolve(target.location))

    # --- the Hub ---

    def _pin_hub(self, target: Target) -> PinnedModel:
        revision = target.revision or "main"
        try:
            head = read_commit(target.source, revision)
        except OperatingError as error:
            standing = PinHistory.read(self._session.own, target.source).standing if is_gone(error) else []
            pinned = [each for each in standing if revision in (each.predicate.revision, each.predicate.commit)]
            if not pinned:
                raise
            step = "keep your copy of the files, which still verifies; the pin stays until you withdraw it"
            gone = OperatingError(error.code, error.fact, step)
            raise NotPinnedError("unavailable", pinned[-1].predicate, gone, pinned[-1]) from error
        self._source = SourceFiles.on_hub(head)
        result = self._pin_commit(target, revision, head)
        head.complete_cache(target.source, target.include)
        return result

    def _pin_commit(self, target: Target, revision: str, head: HubCommit) -> PinnedModel:
        if head.source.lower() != target.source.lower():
            self.notes.append(f"The Hub's name for {target.source} is {head.source}.")
        history = PinHistory.read(self._session.own, target.source, head.source)
        is_commit = len(revision) >= 7 and head.commit.startswith(revision.lower())
        wanted = Pin(
            name=head.repository,
            source=head.source,
            commit=head.commit,
            revision=None if is_commit else revision,
            include=target.include,
            format="files",
            description=self._options.description,
        )
        same_commit = [each for each in history.standing if each.predicate.commit == head.commit]
        for each in same_commit:
            self._check_served(head, each)
        current = [each for each in same_commit if _covers(each.predicate, wanted)]
        if current and self._options.main is None and self._is_described(current[-1], target):
            return self._report_same_commit(current[-1], target, head)

        previous = None if is_commit else history.find_previous(wanted)
        changes = () if previous is None else self._compare_commits(head, previous, history)
        withdrawal = None if current else _find_commit_withdrawal(history, wanted)
        if withdrawal is not None and target.is_watched and previous is not None:
            self.notes.append(f"{revision} is at commit {head.commit[:12]}, whose pin you withdrew.")
            return self._report_unchanged(previous)
        self._check_withdrawal(wanted, withdrawal)
        if previous is not None and previous.predicate.commit != head.commit:
            moved = f"{revision} moved from commit {(previous.predicate.commit or '')[:12]} to {head.commit[:12]}"
            self._check_update(wanted, previous, history, moved, changes)
        if head.is_private:  # the files of a public repository are no secret
            self._check_secrets(head.select(wanted.include), history)
        read = self._read_hub(head, wanted, history)
        same = [each for each in current if each.predicate.content_root == read.pin.content_root]
        if same and self._is_described(same[-1], target):
            return self._report_same_commit(same[-1], target, head)
        pin = add_card(read.pin, partial(self._read_hub_card, head), self._renames.find_present_name, self.notes.append)
        pointers = SourceFiles.on_hub(head).read_pointers(read.files.sizes)
        pin = self._renames.add_references(pin, pointers.references, self._session.own, self.notes.append)
        pin = self._renames.add_to(pin, target.source, self._session.own, self.notes.append)
        pin = add_ancestor_cards(pin, self._renames, self._session.own, self.notes.append)
        disclosures = list(list_hub_disclosures(head, pin))
        result = self._log(replace(read, pin=pin), history, withdrawal, disclosures)
        return replace(
            result, changes=changes, previous_commit=previous.predicate.commit if changes and previous else None
        )

    def _report_same_commit(self, logged: Claim[Pin], target: Target, head: HubCommit) -> PinnedModel:
        assert self._source is not None, "the commit was read"
        self.notes += describe_unrecorded(
            logged.predicate, target, head.source, self._source, self._renames.find_present_name
        )
        return self._report_unchanged(logged)

    def _check_served(self, served: HubCommit, logged: Claim[Pin]) -> None:
        """Raise NotPinnedError unless the Hub still serves a pin's files under its commit."""
        pin, changes = logged.predicate, tuple[FileChange, ...]()
        names = served.select(pin.include)
        if pin.manifest is None:
            changes = list_changes(list_digests(pin), {name: served.find_sha256(name) for name in names})
            is_same = not changes
        else:
            is_same = bool(names) and self._has_manifest(served, pin)
        if not is_same:
            fact = f"the Hub serves other files under commit {served.commit[:12]} than it did for your pin"
            raise NotPinnedError("changed", pin, OperatingError("PIN-05", fact), logged).listing(changes)

    def _has_manifest(self, served: HubCommit, pin: Pin) -> bool:
        """Read all files again, because a manifest has digests that the Hub does not list."""
        files = self._select_served(served, pin.include, fingerprint=False)
        served.download(list(files.sizes), self._options.on_note, self._options.on_progress)
        measured = files.measure_files()
        try:
            served.check(measured.files)
        except OperatingError:
            if has_files(pin, measured):
                return False  # the cache has the pinned files, so it is the Hub that differs
            raise
        return has_files(pin, measured)

    def _compare_commits(self, head: HubCommit, previous: Claim[Pin], history: PinHistory) -> tuple[FileChange, ...]:
        """Return the files that differ between a branch's pinned and present commits, after checking the pinned one."""
        pin = previous.predicate
        if pin.commit is None or pin.commit == head.commit:
            return ()
        selected = head.select(pin.include)
        try:
            pinned = read_commit(head.source, pin.commit)
        except OperatingError as error:
            if not is_gone(error):
                raise
            self.notes.append(f"The Hub no longer serves the pinned commit {pin.commit[:12]}.")
            return (
                list_changes(list_digests(pin), {name: head.find_sha256(name) for name in selected})
                if pin.files
                else ()
            )
        if previous in history.standing:
            self._check_served(pinned, previous)
        with_card = (*pin.include, CARD_NAME) if pin.include else ()  # the card is quoted even if it is not pinned
        return list_changes(pinned.select(with_card), head.select(with_card))

    def _select_served(self, served: HubCommit, include: Sequence[str], *, fingerprint: bool) -> SelectedFiles:
        sizes = {name: file.size for name, file in served.select(include).items()}
        if not sizes:
            _refuse_empty(served.source, include)
        return SelectedFiles(
            served.snapshot, sizes, self._options.on_progress, self.notes.append, fingerprint=fingerprint
        )

    def _read_hub(self, head: HubCommit, wanted: Pin, history: PinHistory) -> _Read:
        options = self._options
        with closing(self._select_served(head, wanted.include, fingerprint=options.fingerprint)) as files:
            head.download(list(files.sizes), options.on_note, options.on_progress, files.read_early)
            read = self._read(wanted, files, history)
        head.check(read.measured.files)
        return read

    def _read_hub_card(self, head: HubCommit, name: str) -> bytes | None:
        listed = head.files.get(name)
        if listed is not None and listed.size > CARD_BYTES_MAX:
            self.notes.append(f"The model card is not quoted: it has more than {format_size(CARD_BYTES_MAX)}.")
            return None
        return None if listed is None else head.read(name)

    # --- folders and object stores ---

    def _pin_files(self, target: Target, location: Location) -> PinnedModel:
        names = set[str]()

        def skip(name: str) -> bool:
            names.add(name)  # a file that is left out is not examined, so the listing does not return it
            return not is_selected(name, target.include)

        entries = list_entries(location, skip=skip)
        for problem in filter(None, (entry.problem for entry in entries)):
            raise problem
        sizes = {entry.name: entry.size or 0 for entry in entries if is_selected(entry.name, target.include)}
        if not sizes:
            _refuse_empty(target.source, target.include)
        self._source = SourceFiles.at(location, {name for name in (*names, *sizes) if is_selected(name, ())})
        self._options.on_note(f"{target.source}: {count_of(len(sizes), 'file')}, {format_size(sum(sizes.values()))}.")
        name = target.source.partition(":")[2].lstrip("/")[-_NAME_CHARACTERS_MAX:]
        wanted = Pin(name=name, source=target.source, include=target.include, format="files")
        wanted = replace(wanted, description=self._options.description)
        history = PinHistory.read(self._session.own, target.source)
        options = self._options
        files = SelectedFiles(location, sizes, options.on_progress, self.notes.append, fingerprint=options.fingerprint)
        with closing(files):
            read = self._read(wanted, files, history)
        same_files = [each for each in history.pins if has_files(each.predicate, read.measured)]
        current = [each for each in same_files if each in history.standing]
        root = read.pin.content_root
        same = [each for each in current if self._options.main is None or each.predicate.content_root == root]
        if same and self._is_described(same[-1], target):
            return self._report_unchanged(same[-1])
        withdrawal = None if current else history.find_withdrawal(same_files)
        self._check_withdrawal(wanted, withdrawal)
        previous, changes = history.find_previous(wanted), tuple[FileChange, ...]()
        if previous is not None and previous not in same_files:
            if previous.predicate.manifest is None:
                changes = list_changes(list_digests(previous.predicate), list_digests(read.pin))
            self._check_update(wanted, previous, history, "the files differ from those of your pin", changes)
        if location.is_folder:
            self._check_secrets(sizes, history)
        # The Hub is not asked about the bases, because it would learn what a private model is made from.
        pin = add_card(read.pin, partial(self._read_local_card, location), lambda _name: None, self.notes.append)
        pin = add_hub_name(pin)
        disclosures = list(list_local_disclosures(pin))
        return replace(self._log(replace(read, pin=pin), history, withdrawal, disclosures), changes=changes)

    def _read_local_card(self, location: Location, name: str) -> bytes | None:
        try:
            return location.read_file(name, CARD_BYTES_MAX) if location.is_folder else None
        except OperatingError as error:
            self.notes.append(f"The model card is not quoted: {error.fact}.")
            return None

    # --- any source ---

    def _is_described(self, logged: Claim[Pin], target: Target) -> bool:
        """Return False if an unchanged pin must be logged again for its new description. ``--all`` never does that."""
        return target.is_watched or self._options.description in (None, logged.predicate.description)

    def _read(self, wanted: Pin, files: SelectedFiles, history: PinHistory) -> _Read:
        unmatched = (each for each in wanted.include if not any(is_selected(name, [each]) for name in files.sizes))
        self.notes += (f"No file matches --include {quote(pattern)}." for pattern in unmatched)
        measured, main = files.measure(self._options.main, [each.predicate for each in reversed(history.standing)])
        return _Read(add_files(wanted, measured, main), files, measured, main)

    def _check_update(
        self, wanted: Pin, previous: Claim[Pin], history: PinHistory, fact: str, changes: Sequence[FileChange]
    ) -> None:
        if not self._options.update and not (self._options.again and previous not in history.standing):
            raise NotPinnedError("moved", wanted, OperatingError("PIN-06", fact), previous).listing(changes)

    def _check_withdrawal(self, pin: Pin, withdrawal: Claim[Withdrawal] | None, *, is_final: bool = False) -> None:
        if withdrawal is not None and (is_final or not self._options.again):
            fact = (
                f"you withdrew these files or weights at log index {withdrawal.index} ({withdrawal.predicate.reason})"
            )
            step = "pin other weights: a withdrawal that names a content root is final" if is_final else None
            raise NotPinnedError("withdrawn", pin, OperatingError("PIN-07", fact, step))

    def _check_unreadable(self, pin: Pin, version_2_root: bytes | None) -> Claim[UnreadableWithdrawal] | None:
        """Return the unreadable withdrawal that a pin would end (VD10). A mere retry must not do that."""
        withdrawal = find_unreadable_withdrawal(self._session.own, pin.to_statement(version_2_root))
        if withdrawal is not None and not self._options.again:
            fact = f"you logged a withdrawal of these weights (log index {withdrawal.index}) that cannot be read"
            raise NotPinnedError("withdrawn", pin, OperatingError("PIN-07", fact))
        return withdrawal

    def _log(
        self, read: _Read, history: PinHistory, withdrawal: Claim[Withdrawal] | None, disclosures: Sequence[Disclosure]
    ) -> PinnedModel:
        """Complete a pin, and send it unless this is a dry run."""
        options, pin = self._options, read.pin
        if options.fingerprint:
            pin = replace(pin, fingerprint=read.files.take_fingerprint(read.measured, read.main))
        pin = fit_files(pin, self.notes.append, read.measured.version_2_root)
        of_weights, is_final = find_weights_withdrawal(self._session.own, pin, read.measured.version_2_root)
        self._check_withdrawal(pin, of_weights, is_final=is_final)
        unreadable = self._check_unreadable(pin, read.measured.version_2_root)
        if (overridden := find_latest([withdrawal, of_weights]) or unreadable) is not None:
            pin = replace(pin, overrides=Resource(digest={STATEMENT: overridden.id}))
        relatives = self._find_relatives(pin)
        pin = replace(pin, similar=tuple(map(_as_similar, relatives[:SIMILAR_MAX])))
        statement, own = pin.to_statement(read.measured.version_2_root), self._session.own
        GATE.check([encode_statement(statement)], options.waivers)
        self._disclose(history, disclosures)
        if options.dry_run:
            (entry,) = make_pending_entries([statement], own.author, own.lookup)
        else:
            entry = self._send(pin, read.measured, history)
        index = None if options.dry_run else entry.index
        if self._relatives is not None:
            self._relatives.add(pin, index)
        return replace(
            self._describe(entry, "pinned"),
            log_index=index,
            files=len(read.measured.files),
            size=sum(file.size for file in read.measured.files),
            relatives=tuple(relatives),
            statement=json.loads(to_json(entry.statement)),
        )

    def _check_secrets(self, names: Iterable[str], history: PinHistory) -> None:
        """Refuse files that may hold secrets, except those that the user has accepted for this source before."""
        accepted = {file.name for each in history.standing for file in each.predicate.files}
        how_to_drop = "remove them from the model, or select its other files with --include"
        refuse_secrets(set(names) - accepted, self._options.waivers, how_to_drop)

    def _disclose(self, history: PinHistory, disclosures: Sequence[Disclosure]) -> None:
        """Stop before a name that may be private is logged, unless the user agrees or has logged it before."""
        self.notes += (each.sentence for each in disclosures)
        logged = {name for each in history.pins for name in list_names(each.predicate)}
        new = [each for each in disclosures if each.name.lower() not in logged and not self._is_pinned(each.name)]
        waiver = make_waiver("private names", sorted(each.name.lower() for each in new))
        if not new or self._options.dry_run or waiver in self._options.waivers:
            return
        confirm = self._options.dialogue.confirm
        if confirm is not None:
            for each in new:
                self._options.on_note(f"warning: {each.sentence}")
            if confirm("Log this pin"):
                return
        names = ", ".join(quote_source(each.name) for each in new)
        fact = f"nothing was sent, because the log would keep these names for good, and they may be private: {names}"
        refuse("PIN-09", fact, f"if everybody may know them, add --waive {waiver}")

    def _is_pinned(self, source: str) -> bool:
        return bool(PinHistory.read(self._session.own, source).pins)

    def _find_relatives(self, pin: Pin) -> list[Relative]:
        if pin.fingerprint is None:
            return []
        from glasslog_api.parts.fingerprints import FINGERPRINTS_MAX, RelativeFinder  # imports NumPy

        try:
            lookup = require_lookup(self._session.own)
            self._relatives = self._relatives or RelativeFinder()
            relatives = self._relatives.find(pin, self._session.own, lookup)
        except OperatingError as error:
            if error.code not in ("LOOKUP-01", "LOOKUP-03"):
                raise
            self.notes.append(f"The fingerprint was not compared with the log: {error.fact}.")
            return []
        if not self._relatives.is_complete:
            self.notes.append(
                f"The fingerprint was compared only with the newest ones in the log, at most {FINGERPRINTS_MAX:,}. "
                "`glasslog model match` searches all."
            )
        return relatives

    def _send(self, pin: Pin, measured: ModelMeasurement, history: PinHistory) -> Entry:
        """Submit a pin, and return its entry.

        The idempotency key leaves out ``similar`` and the card's bases, which may differ when a killed run is repeated.
        """
        statement, files = pin.to_statement(measured.version_2_root), digest_manifest(measured)
        session, known = self._session, [each.index for each in history.pins]
        root = digest_of(pin.content_root, TENSORS) or b""
        identity = ["pin", pin.address, pin.revision, pin.include, files.hex(), root.hex(), known]
        key = sha256(json.dumps([*identity, *filter(None, [pin.description])]).encode()).hexdigest()
        key = session.skip_rejected(key)
        if not session.await_submission(key):
            planned = PlannedAttestation(statement, statement_id(statement), None, (), key)
            try:
                session.send([planned], as_is=False, waivers=self._options.waivers)
            except OperatingError as error:
                if error.code != "PUBLISH-05" or not session.await_submission(key):  # another process came first
                    raise
        after = PinHistory.read(session.own, pin.source)
        for each in reversed(after.pins):
            is_same = (each.predicate.commit, each.predicate.description) == (pin.commit, pin.description)
            if each.index not in known and _covers(each.predicate, pin) and is_same:
                return _read_entry(session.own, each)
        step = f"see why with `{session.status_command}`, then run the same command again"
        return refuse("PIN-08", "the node reports the pin as published, but the log does not show it", step)

    def _report_unchanged(self, logged: Claim[Pin]) -> PinnedModel:
        if self._options.description not in (None, logged.predicate.description):
            self.notes.append("The description was not logged: with --all, only a model that has changed gets it.")
        if not self._options.dry_run:
            self._session.await_witnesses()  # an earlier run may have failed only at this step
        return self._describe(_read_entry(self._session.own, logged), "unchanged")

    def _describe(self, entry: Entry, outcome: Outcome) -> PinnedModel:
        """Return a pin's fields, and what the rest of the log says about it."""
        own = self._session.own
        claims = VerdictStore(require_lookup(own), [entry], own.key).claims
        claim = cast("Claim[Pin]", claims.read(entry.index))
        found = release_status(claims, claim).objections
        objections = [each for each in found if each.level is not Level.NOTE or each.is_claim]
        pin, root = claim.predicate, digest_of(claim.predicate.content_root, TENSORS)
        self._review(claims, LoggedPin(claim), is_new=outcome == "pinned")
        step = "users who verify the model with this pin are told the same"
        return PinnedModel(
            source=pin.source,
            outcome=outcome,
            commit=pin.commit,
            log_index=entry.index,
            content_root=None if root is None else root.hex(),
            files=len(pin.files) or None,
            size=sum(file.bytes for file in pin.files) if pin.files else None,
            card_license=pin.card_license,
            card_base_models=tuple(base.uri or base.name or "" for base in pin.card_base_models),
            confirmed_by=tuple(each.author for each in list_confirming(claims, claim)),
            warnings=tuple(Reason(each.code.value, each.fact, step) for each in objections),
        )

    def _review(self, claims: Claims, logged: LoggedPin, *, is_new: bool) -> None:
        """Note what the model needs beside this pin. The pin may be in the log, so nothing here fails it."""
        pin, source, dialogue = logged.contents, self._source, self._options.dialogue
        if source is None or source.commit != pin.commit:  # the branch is at a withdrawn commit
            return
        pinned = {name for name in source.names if is_selected(name, pin.include)}
        try:
            pointers = source.read_pointers(pinned)
            self.notes += (f"`glasslog verify` refuses this model: {problem.fact}." for problem in pointers.problems)
            self.notes += describe_omissions(source.names, pinned, pointers.targets)
            has_other_files = source.location is not None and len(pinned) < len(source.names)
            if has_other_files:
                self.notes.append("The folder has files that are not pinned, so only a copy without them verifies.")
            elif is_new and not pointers.problems and not lacks_weights(source.names, pinned):
                address = format_address(pin.name, pin.revision or pin.commit)
                dialogue.verifiable = dialogue.verifiable or source.location or address
            self.notes += self._needs.describe(pin, pointers.references, list_ancestors(claims, logged, ()))
        except OperatingError as error:
            self.notes.append(f"The search for what else the model needs is incomplete: {error.fact}.")


def _covers(logged: Pin, wanted: Pin) -> bool:
    """Return whether a pin has the wanted patterns and branch. A request for a commit accepts any branch."""
    return logged.include == wanted.include and wanted.revision in (None, logged.revision)


def _find_commit_withdrawal(history: PinHistory, wanted: Pin) -> Claim[Withdrawal] | None:
    """Return the withdrawal of this commit's pin. One for cause also stands against other files of the commit."""
    pins = [each for each in history.pins if each.predicate.commit == wanted.commit]
    same = [each for each in pins if each.predicate.include == wanted.include]
    direct = None if any(each in history.standing for each in same) else history.find_withdrawal(same)
    causes = (each for pin in pins for each in list_lasting_causes(history.claims, identify_weights(pin), [pin.author]))
    return find_latest([direct, *(cause.withdrawal for cause in causes if cause.work in pins)])


def _read_entry(own: OwnEntries, pin: Claim[Pin]) -> Entry:
    entry = require_lookup(own).entry(pin.index)
    assert entry is not None, "the pin was found in this log"
    return entry


def _as_similar(relative: Relative) -> SimilarModel:
    return SimilarModel(
        name=relative.name[:_NAME_CHARACTERS_MAX] or "unnamed",
        content_root=Commitment(digest={TENSORS: bytes.fromhex(relative.content_root)}),
        matching=relative.matching,
        compared=relative.compared,
    )


def _refuse_empty(source: str, include: Sequence[str]) -> None:
    if include:
        refuse("PIN-02", f"no file of {source} matches --include")
    refuse("PIN-02", f"{source} has no files", "check the source and the revision")
