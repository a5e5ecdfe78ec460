"""Submit a publication so that no attestation is logged twice, and assemble its proof file."""

from __future__ import annotations

import json
import os
import re
import time
from collections import defaultdict
from collections.abc import Generator, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass, field, replace
from hashlib import sha256
from pathlib import Path

from glasslog.bundle.model_proof import ATTACHMENTS_MAX, BUNDLES_MAX, ModelProof
from glasslog.claims.index.typed_attestation import digest_of
from glasslog.codes import find_next_step
from glasslog.encoding.statement import Statement, encode_statement
from glasslog.gate.rejections_and_waivers import Fault
from glasslog.predicates.field_types import HEAD
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingSegment
from glasslog.trust.policy import Policy
from glasslog.weights.tensor_proofs import encode_list
from glasslog_api.arguments import StrPath, translate_errors
from glasslog_api.attest.cited_sources import examine_sources, refuse_unwaived
from glasslog_api.attest.publisher_references import name_author
from glasslog_api.publish.own_entries import LoggedVersion, OwnEntries
from glasslog_artifacts.files.locations import mask_credentials
from glasslog_artifacts.weights.model_digests import ModelMeasurement
from glasslog_host.contexts import ADDRESS_PREFIXES, OPTION, Setting, resolve_policy, resolve_token_file
from glasslog_host.errors import OperatingError, as_operating, refuse
from glasslog_host.http.submission_client import explain_budget_wait, read_budget_wait
from glasslog_host.shell_commands import format_command
from glasslog_lab.client import Client, ClientError
from glasslog_lab.spool import Waiting, pack
from glasslog_lab.submission.budget_wait import fetch_budget_wait
from glasslog_lab.submission.rejected_keys import skip_rejected
from glasslog_reader.entry_claims import make_claims
from glasslog_reader.log_view import open_lookup
from glasslog_reader.lookup import Lookup
from glasslog_reader.searching.log_entry import Entry, read_id, select
from glasslog_reader.trust_files import load_policy

TIMEOUT_SECONDS = 600.0
_POLL_SECONDS = 10
_WITNESS_POLL_SECONDS = 0.5
IN_THE_LOG = "the attestations are in the log"
_LOGGED = f"{IN_THE_LOG}, but a later step failed"
_ACCEPTED = "the node accepted the attestations, but has not confirmed that they are logged"
_PARTLY_ACCEPTED = "the node accepted only some of the attestations"
_TELLS_PROGRESS = re.compile(r"(?:is|are) in the log|as published|node accepted|node has lost|had to reject")
_NEXT_STEPS = {
    "CLIENT-01": "start the node or name another with --node, then run the same command again",
    "HTTP-02": "give --node the node's config.toml, or name its token with --token-file",
}


@dataclass(frozen=True, slots=True)
class PlannedAttestation:
    """An attestation of a publication.

    Attributes:
        logged: Its entry, if the log already has one that counts.
        retracted: The log indices of its earlier entries that were disowned or withdrawn as errors.
        key: Its idempotency key, if that must not depend on its content.
        encoded: Its canonical CBOR, which a long run would otherwise compute several times for each segment.
    """

    statement: Statement
    id: bytes
    logged: Entry | None
    retracted: tuple[int, ...]
    key: str | None = None
    encoded: bytes = field(default=b"", repr=False)

    @property
    def is_segment(self) -> bool:
        """Whether it is a segment of a training run."""
        return self.statement["predicateType"] == TrainingSegment.type_uri()


class _CheckedSubmission(Waiting):
    """A submission that has already passed the pre-submission check in this process. The node checks it again."""

    def judge(self, first: int = 0) -> list[Fault]:
        """Return no findings."""
        del first
        return []


def compare_with_log(statements: Sequence[Statement], own: OwnEntries) -> list[PlannedAttestation]:
    """Return each distinct attestation with its log entry, if it is already logged."""
    encoded = {encode_statement(statement): statement for statement in statements}
    return find_in_log(
        [PlannedAttestation(each, sha256(data).digest(), None, (), encoded=data) for data, each in encoded.items()], own
    )


def find_in_log(planned: Sequence[PlannedAttestation], own: OwnEntries) -> list[PlannedAttestation]:
    """Return distinct attestations with the log entries that they have now."""
    by_id = {item.id: item for item in planned}
    runs = {read_id(item.statement, "predicate", "run", "digest", HEAD) or b"" for item in planned if item.is_segment}
    others = [item.id for item in planned if not item.is_segment]
    found = [*own.find(others), *own.find([*runs], [TrainingSegment])]  # one search for a run
    entries = [entry for entry in found if entry.id in by_id]
    withdrawals = [] if own.lookup is None else own.lookup.find_withdrawals(entries)
    claims = make_claims([*entries, *withdrawals] if withdrawals else []).with_publishers
    copies: dict[bytes, list[tuple[Entry, bool]]] = defaultdict(list)
    for entry in entries:
        claim = claims.at(entry.index)
        copies[entry.id].append((entry, entry.disowned_at is not None or bool(claim and claims.is_retracted(claim))))
    return [
        replace(
            item,
            logged=next((entry for entry, retracted in copies[key] if not retracted), None),
            retracted=tuple(entry.index for entry, retracted in copies[key] if retracted),
        )
        for key, item in by_id.items()
    ]


class LogSession:
    """A connection to a lab's node and its log. ``own`` searches the newest checkpoint that the session waited for.

    ``node_options`` are the options that named the node, which a suggested command needs to reach the same one.
    """

    def __init__(
        self,
        client: Client,
        log: str,
        policy: Path | None,
        timeout: float,
        stack: ExitStack,
        config: Path | None,
        node_options: Mapping[str, object],
    ) -> None:
        self._config, self.node_options = config, node_options
        self._client, self._log, self._policy, self._timeout = client, log, policy, timeout
        self._opened = stack.enter_context(ExitStack())
        self._size = 1  # of the checkpoint that covers all that this session has submitted
        self._progress: str | None = None  # how far the present submission got, once the node has accepted it
        self._release_key = ""
        # A publisher reads the log from its sponsor, so that log is verified even without a policy.
        self.name, self.publisher, self._genesis_hash = client.identity()
        self._own: OwnEntries | None = OwnEntries(self.name, None)
        self._last_lookup: Lookup | None = None
        self.skipped: set[int] | None = None  # if it is set, damaged entries are added to it, and stop no search
        self.skipped_stubs: set[int] | None = None  # the same for withheld entries

    @property
    def own(self) -> OwnEntries:
        """The author's entries. An earlier value cannot be searched any more once the session has waited."""
        if self._own is None:  # the last attempt to open the log failed
            self.open(self._size)
        assert self._own is not None
        return self._own

    @contextmanager
    def reporting_progress(self) -> Generator[None]:
        """Make an error that follows a submission say that the attestations were accepted or are in the log."""
        try:
            with translate_errors(), as_operating():
                yield
        except OperatingError as error:
            if (progress := self._progress) is not None and not _TELLS_PROGRESS.search(error.fact):
                error.reword(lambda fact: f"{progress}: {fact}", lambda step: step)
            raise
        finally:
            self._progress = None

    @property
    def status_command(self) -> str:
        """The command that tells why attestations are not published."""
        if self.publisher is not None:
            return format_command("publisher", "status")
        return format_command("node", "status", why=True, node=self.node_options["node"])

    def read_history(self, name: str, version: str) -> list[LoggedVersion]:
        """Return the releases of a version, after waiting for one that the node holds and has not yet published.

        The idempotency key of a release depends on its name, its version and the releases before it, not on its
        content. So the node accepts one next release of a version, from any sender and on any day.

        Raises:
            OperatingError: PUBLISH-08 a pending release was not published in time; CLIENT-nn; as ``open_lookup``.
        """
        self.open()
        while True:
            history = self.own.list_releases(name, version)
            key = self._find_release_key(name, version, history)
            if key == self._release_key:
                refuse("PUBLISH-08", f"the node has published a release of {name}@{version} that {self._log} lacks")
            self._release_key = key
            if self._client.state(key) is None:
                return history
            self._wait([key])

    def _find_release_key(self, name: str, version: str, history: Sequence[LoggedVersion]) -> str:
        identity = json.dumps(["release", name, version, [logged.released.release.index for logged in history]])
        return self.skip_rejected(sha256(identity.encode()).hexdigest())

    def read_budget_wait(self) -> int:
        """Return for how many seconds a member's entries still wait for its byte budget; 0 if that is unknown."""
        return 0 if self.publisher is not None else fetch_budget_wait(self._client)

    def find_waiting_release(self, name: str, version: str) -> bytes | None:
        """Return the ID of a version's next release if that waits for the member's byte budget."""
        state = self._client.state(self._find_release_key(name, version, self.own.list_releases(name, version)))
        digest = str((state or {}).get("digest"))
        return bytes.fromhex(digest) if re.fullmatch("[0-9a-f]{64}", digest) else None

    def skip_rejected(self, key: str) -> str:
        """Return a key whose submission is not rejected. A publisher's client sends such a submission again itself."""
        return key if self.publisher is not None else skip_rejected(self._client, key)

    def await_submission(self, key: str) -> bool:
        """Return whether the node has accepted a submission with this key, once it is published. Raises as ``send``."""
        if self._client.state(key) is None:
            return False
        self._progress = _ACCEPTED
        self._wait([key])
        self.await_witnesses()
        return True

    def check_sources(self, pending: Sequence[PlannedAttestation], waivers: frozenset[str]) -> None:
        """Refuse attestations whose sources have no definite author (V17).

        Raises:
            OperatingError: GATE-09; as ``Lookup.find``.
        """
        own = self.own
        assert own.lookup is not None, "a session that plans a publication has opened the log"
        checked = examine_sources([item.encoded for item in pending], own.lookup, own.key, self._is_accepted)
        refuse_unwaived(checked.faults, waivers, len(pending))

    def _is_accepted(self, identifier: bytes) -> bool:
        return self._client.state(identifier.hex()) is not None

    def send(
        self, pending: Sequence[PlannedAttestation], *, as_is: bool, waivers: frozenset[str] = frozenset()
    ) -> None:
        """Submit attestations in order, and wait until a checkpoint covers them all, witnessed if that is required.

        Each is a submission of its own, under the key that every other sender of it uses, so that none is logged twice.
        Segments must come from ``compare_with_log``, and have passed the pre-submission check.

        Raises:
            OperatingError: PUBLISH-05 another release came first; PUBLISH-08 not published in time; CLIENT-nn; as
                ``await_witnesses``.
        """
        others = iter(self._client.encode([planned.statement for planned in pending if not planned.is_segment]))
        items, keys = [planned.encoded if planned.is_segment else next(others) for planned in pending], list[str]()
        for planned, item in zip(pending, items, strict=True):
            # An attestation that corrects its own withdrawn entry needs a new key, or it would be taken for a retry.
            key = sha256(item + b"".join(index.to_bytes(8, "big") for index in planned.retracted)).hexdigest()
            keys.append(
                self._release_key if planned.statement["predicateType"] == Release.type_uri() else planned.key or key
            )
            single, kind = next(pack([item])), _CheckedSubmission if planned.is_segment else Waiting
            try:
                self._client.submit_packed(kind(keys[-1], single.body, single.media_type, single.ids, as_is, waivers))
            except ClientError as error:
                if error.code != "SUBMIT-09":
                    raise
                fact = "another release of this name and version reached the node first"
                raise OperatingError("PUBLISH-05", fact) from error
            self._progress = _ACCEPTED if len(keys) == len(items) else _PARTLY_ACCEPTED
        self._await_sent(pending, keys)
        self.await_witnesses()

    def _await_sent(self, sent: Sequence[PlannedAttestation], keys: Sequence[str]) -> None:
        """Wait for submissions. The log takes them in order, so segments are asked for only if it then lacks them."""
        self._wait([key for planned, key in zip(sent, keys, strict=True) if not planned.is_segment])
        segments = {key: planned for planned, key in zip(sent, keys, strict=True) if planned.is_segment}
        found = find_in_log([*segments.values()], self.own) if segments else []
        if missing := [key for key, planned in zip(segments, found, strict=True) if planned.logged is None]:
            self._progress = _ACCEPTED
            self._wait(missing)

    def await_witnesses(self) -> None:
        """If the trust policy requires witnesses, search a witnessed checkpoint that covers the present one (N9).

        Raises:
            OperatingError: WITNESS-nn, with the reason why there is none.
        """
        policy = None if self._policy is None else load_policy(self._policy, witnesses=True)
        if policy is None or not policy.has_witnesses or self.own.lookup is None:
            return
        size, deadline, config = self.own.lookup.size, time.monotonic() + self._timeout, self._config
        try:
            while (cause := self._open_witnessed(size)) is not None:
                self._close()
                if config is not None and _feed_witnesses(config, policy):
                    config = None
                elif time.monotonic() < deadline:
                    time.sleep(_WITNESS_POLL_SECONDS)
                else:
                    step = "ask the node's operator whether `glasslog log witness feed` runs and what it reports"
                    fact = f"no witnessed checkpoint covered them within {self._timeout:g} s: {cause.fact}"
                    refuse("WITNESS-07", fact, f"{step}, then run the same command again; it logs nothing twice")
        except OperatingError as error:
            if not error.code.startswith("WITNESS-"):
                raise
            fact = f"{IN_THE_LOG} but not witnessed: {error.fact}"
            raise OperatingError(error.code, fact, error.next_step) from error

    def _open_witnessed(self, size: int) -> OperatingError | None:
        """Search the witnessed checkpoint from now on if it has this size, and otherwise return why not."""
        try:
            earlier, skipped = self._last_lookup, self.skipped
            self._search(open_lookup(self._log, self._policy, at_least=size, wait=0, earlier=earlier, skipped=skipped))
        except OperatingError as error:
            if error.code not in ("WITNESS-07", "WITNESS-11", "LOOKUP-04"):
                raise
            return error
        return None

    def _wait(self, keys: Sequence[str]) -> None:
        deadline, size = time.monotonic() + self._timeout, 1
        for key in keys:
            while True:
                seconds = max(1, min(_POLL_SECONDS, int(deadline - time.monotonic())))
                state = self._client.state(key, seconds) or refuse("PUBLISH-08", "the node has lost a submission")
                if state.get("state") == "published":
                    size = max(size, int(state["checkpoint"]))
                    break
                if time.monotonic() >= deadline:
                    fact = f"the node accepted the attestations, but they were not published within {self._timeout:g} s"
                    if wait := read_budget_wait(state):
                        step = "the node logs them by itself, so run the same command again after that time"
                        refuse("PUBLISH-08", f"{fact}: {explain_budget_wait(wait)}", step)
                    refuse("PUBLISH-08", fact, f"see why with `{self.status_command}`, then run the same command again")
        self._size, self._progress = max(size, self._size), self._progress and _LOGGED
        self.open(self._size)

    def open(self, at_least: int = 1) -> None:
        """Search the log's newest checkpoint from now on, once it has this size. Raises as ``open_lookup``."""
        opening = open_lookup(
            self._log,
            self._policy,
            at_least=at_least,
            genesis_hash=self._genesis_hash,
            needs_witnesses=False,
            earlier=self._last_lookup,
            skipped=self.skipped,
        )
        self._search(opening)

    def _close(self) -> None:
        """Close the log. It may be the node's own store, which one process cannot open twice."""
        self._own = None
        self._opened.close()

    def _search(self, opening: AbstractContextManager[Lookup]) -> None:
        self._close()
        lookup = self._last_lookup = self._opened.enter_context(opening)
        lookup.withheld.skipped = self.skipped_stubs
        self._own = OwnEntries(name_author(lookup, self.name, self.publisher), lookup, self.publisher)


def _feed_witnesses(config: Path, policy: Policy) -> bool:
    """Do what ``feed_witnesses`` does; return False if this installation lacks the node's packages."""
    try:
        from glasslog_api.publish.witnessing import feed_witnesses
    except ModuleNotFoundError:
        return False
    return feed_witnesses(config, policy)


@contextmanager
def adapting_next_steps() -> Generator[None]:
    """Rewrite an error's suggested next step if it names options that ``publish``, ``pin`` and ``withdraw`` lack."""
    try:
        yield
    except OperatingError as error:
        is_specific = error.code == "CLIENT-01" and error.next_step != find_next_step(error.code)  # such as a proxy's
        step = None if is_specific else _NEXT_STEPS.get(error.code)
        if error.code.startswith("DATA-") and "--" in error.next_step.replace("--no-answerable", ""):
            step = "name other data, or convert it to JSONL: publish reads datasets with the default options"
        if step is None:
            raise
        raise OperatingError(error.code, error.fact, step) from error


def open_session(
    stack: ExitStack,
    node: Setting,
    token_file: StrPath | None,
    log: StrPath | None,
    policy: StrPath | None,
    timeout: float,
) -> LogSession:
    """Connect to a node or relay until the stack is closed. The log defaults to the node's."""
    token = resolve_token_file(token_file, node)
    client = stack.enter_context(Client(node.value, token_file=None if token is None else token.path))
    config = None if node.value.startswith(ADDRESS_PREFIXES) else Path(node.value)
    options = {"node": mask_credentials(node.value) if node.source == OPTION else None, "token_file": token_file}
    chosen = _choose_policy(policy, node)
    session = LogSession(client, os.fspath(log or node.value), chosen, timeout, stack, config, options)
    stack.enter_context(session.reporting_progress())
    return session


def _choose_policy(given: StrPath | None, node: Setting) -> Path | None:
    """Return the trust policy for the node's log. A context's policy does not apply to another context's node."""
    policy = resolve_policy(given)
    if policy is None or (policy.source.startswith("context") and policy.source != node.source):
        return None
    return policy.path


def make_proof(
    lookup: Lookup, entries: Iterable[Entry], release: Entry, measured: ModelMeasurement, attachments: Iterable[bytes]
) -> ModelProof:
    """Return the proof of a release from its lineage's entries, with those attachments that the entries cite.

    Raises:
        OperatingError: PUBLISH-08 the lineage has too many attestations; as ``Lookup.bundle``.
    """
    by_index = {entry.index: entry for entry in entries if entry.rejection is None and entry.disowned_at is None}
    credited = [entry.credit for entry in by_index.values() if entry.credit is not None]
    count = len({*by_index, *(at for credit in credited for at in (credit.admission_index, credit.key_set_index))})
    if count > BUNDLES_MAX:
        fact = f"the lineage has {count:,} attestations, and a proof file holds {BUNDLES_MAX:,}"
        refuse("PUBLISH-08", fact, "tell users to verify the model with --log instead of a proof file")
    models = [model for _, model in select(by_index.values(), Model)]
    cited = {digest_of(model.manifest, "sha256") for model in models}
    cited |= {digest_of(model.derivation.recipe, "sha256") for model in models if model.derivation is not None}
    attached = tuple(sorted({data for data in attachments if sha256(data).digest() in cited}))
    transitions, witnessed = lookup.list_transitions(), lookup.witnessed.witnessed
    if len(attached) + bool(transitions or witnessed) > ATTACHMENTS_MAX:
        fact = f"the lineage has {len(attached)} recipes and manifests, more than a proof file holds"
        refuse("PUBLISH-08", fact, "tell users to verify the model with --log instead of a proof file")
    return ModelProof(
        release=release.id,
        bundles=lookup.list_bundles(by_index[index] for index in sorted(by_index)),
        tensors=encode_list(measured.tensors) if measured.tensors else b"",
        attachments=attached,
        transitions=transitions,
        cosignatures=b"" if witnessed is None else witnessed.cosignatures,
    )
