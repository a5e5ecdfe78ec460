"""Send the attestations of run journals for ``glasslog attest run``: all at once, or while the journals grow."""

from __future__ import annotations

import time
from collections.abc import Callable, Generator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from glasslog.claims.index.typed_attestation import digest_of
from glasslog.custody import RunStart
from glasslog.encoding.statement import Statement
from glasslog.errors import ProtocolError
from glasslog.predicates.field_types import RECORDS, STATEMENT, TENSORS, Resource
from glasslog.predicates.model import read_pin
from glasslog.predicates.training import TrainingRun, TrainingSegment
from glasslog_api.attest.attestation_lookup import LookupSources
from glasslog_api.attest.base_check import open_citing_log
from glasslog_api.attest.logged_runs import describe_branches, find_logged_run
from glasslog_api.attest.publisher_references import open_own_log
from glasslog_api.attest.submission import list_warnings
from glasslog_api.publish.other_models import OtherModelsFinder
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_api.publish.provenance import OtherModels, RunModels
from glasslog_api.publish.recorded_inputs import cite_datasets, read_run_models
from glasslog_cli.attest.destination import Destination, emit
from glasslog_cli.output import print_error
from glasslog_host.errors import OperatingError
from glasslog_host.text_files import quote
from glasslog_lab.recorder.artifact_locations import read_inputs
from glasslog_lab.recorder.attestations import RunDetails, run_statement, segment_statement
from glasslog_lab.recorder.environment import SAME_RUN, describe_claim, describe_runs
from glasslog_lab.recorder.journal import Journal, JournalTail, list_journals, read_journal, read_start
from glasslog_lab.recorder.tensor_lists import read_states

if TYPE_CHECKING:
    from glasslog_lab.derivation.tensor_reader import Weights
    from glasslog_reader.lookup import Lookup

FOLLOW_SECONDS = 2.0


@dataclass(slots=True)
class _Followed:
    """A journal that is being followed.

    Attributes:
        run: The run's attestation, once it is sent.
        is_finished: Whether its last segment ended the run, and not merely a job that crashed.
        refusal: Why no more of it is sent.
    """

    tail: JournalTail
    run: Statement | None = None
    is_finished: bool = False
    refusal: OperatingError | None = None

    @property
    def is_done(self) -> bool:
        """Whether nothing more is expected from this journal."""
        journal = self.tail.journal
        return self.refusal is not None or (self.is_finished and journal is not None and not journal.open_records)


@dataclass(frozen=True, slots=True)
class RunSubmitter:
    """The checked arguments of ``attest run``. ``base`` is the weights of ``--parent``, or else its content root."""

    path: Path
    facts: RunDetails
    base: Weights | bytes | None
    to: Destination
    places: LookupSources
    finder: OtherModelsFinder

    def send_all(self) -> None:
        """Attest the runs and their ended segments, in the order of the journals' names."""
        journals = {file: read_journal(file) for file in list_journals(self.path)}
        chosen = {file: journal for file, journal in journals.items() if self._should_attest(journal)}
        if not self.to.as_json:
            self._print_coverage(journals)
        if not chosen:
            raise OperatingError("RECORD-12", f"no run in {self.path} has a step")
        statements, starts = list[Statement](), list[Statement]()
        with self._open_log() as (lookup, author):
            for file, journal in chosen.items():
                start = journal.chain.start
                run, derived = self._attest_run(file, start, journal, lookup, author)
                statements += [run, *(segment_statement(start, *ended) for ended in journal.segments)]
                starts += derived
        self.finder.check_named()
        # The initial weights come last, because programs address the others by position.
        emit([*statements, *starts], self.to, apart=True, check_rules=self._check_rules)

    def follow(self) -> None:
        """Attest segments as the journals grow, until every run has finished. A restart logs nothing twice.

        Raises:
            OperatingError: PUBLISH-04, once the other runs have finished, if one would fail a custody rule; as
                ``OtherModelsFinder.check_named``.
        """
        followed = dict[Path, _Followed]()
        while True:
            files, has_sent = self._list_followed(), False
            for file, start in files.items():
                known = followed[file].tail.journal if file in followed else None
                if known is None or known.chain.start.run != start.run:  # a requeued job may have replaced the file
                    followed[file] = _Followed(JournalTail(file))
                has_sent |= self._poll(file, followed[file])
            if files and all(followed[file].is_done for file in files):
                break
            if not has_sent:
                time.sleep(FOLLOW_SECONDS)
        for refusal in filter(None, (each.refusal for each in followed.values())):
            raise refusal
        self.finder.check_named()

    def _list_followed(self) -> dict[Path, RunStart]:
        """Return the journals that have begun, oldest first. The folder may still be missing or empty."""
        is_folder, starts = self.path.is_dir(), dict[Path, RunStart]()
        for file in sorted(self.path.glob("*.journal")) if is_folder else [self.path]:
            try:
                starts[file] = read_start(file)
            except OperatingError:
                JournalTail(file).poll()  # raises unless the start record is still being written
        primary = (file for file, start in starts.items() if not is_folder or SAME_RUN not in start.environment)
        return {file: starts[file] for file in sorted(primary, key=lambda file: starts[file].started)}

    def _poll(self, file: Path, followed: _Followed) -> bool:
        """Send what a journal has gained; return whether there was anything."""
        ended = [] if followed.refusal else followed.tail.poll()
        journal = followed.tail.journal
        if journal is None or followed.refusal or not (ended or followed.run is None):
            return False
        start = journal.chain.start
        statements = [segment_statement(start, segment, records) for segment, records in ended]
        segments = [TrainingSegment.read(statement) for statement in statements]
        check: Callable[[Sequence[Statement], str | None], Sequence[str]]
        if followed.run is None:
            if not ended and not journal.end.last_step:
                return False  # the run's models and datasets are noted between its start and its first step
            if self.base is not None and not ended and not read_states(file):
                return False  # the first tensor list is written just after the start
            with self._open_log() as (lookup, author):
                followed.run, derived = self._attest_run(file, start, None, lookup, author)
            statements, check = [*derived, followed.run, *statements], self._check_rules
        else:
            # A check reads all of the run's logged segments, so it is made only where a job begins or ends.
            is_due = any(segment.seams or segment.closed in ("finished", "aborted") for segment in segments)
            check = partial(self._check_later, followed.run) if is_due else _check_nothing
        try:
            emit(statements, self.to, apart=True, check_rules=check)
        except OperatingError as error:
            if error.code != "PUBLISH-04":
                raise
            followed.refusal = error
            print_error(f"Warning: {file} is no longer followed: {error.fact}")
        followed.is_finished = bool(segments) and segments[-1].closed == "finished"
        if segments and segments[-1].closed == "aborted":
            print_error(
                f"{file.name}: the job was aborted after step {segments[-1].last_step}; waiting for it to resume"
            )
        return True

    def _attest_run(
        self, file: Path, start: RunStart, journal: Journal | None, lookup: Lookup | None, author: str
    ) -> tuple[Statement, list[Statement]]:
        """Return a run's attestation, and the one that derives its initial weights from its parent if needed."""
        facts, derived = self._fit_options(file, start, journal)
        logged = None
        with suppress(OperatingError, ProtocolError):  # the check of the rules reports an unreadable log
            logged = find_logged_run(start.run, lookup, author)
        others = self._find_other_models(file, OwnEntries(author, lookup), logged)
        datasets = cite_datasets(start, read_inputs(file), facts.datasets)
        details = replace(facts, datasets=datasets, other_models=others.references, unnamed_models=others.unnamed)
        statement = run_statement(start, details)
        if logged is not None and _has_facts(TrainingRun.read(logged), TrainingRun.read(statement), facts):
            statement = logged
        return statement, derived

    def _find_other_models(self, file: Path, own: OwnEntries, logged: Statement | None) -> OtherModels:
        """Return a run's other models. They are looked up in a log also if the attestations are not sent."""
        earlier = self._list_earlier_stages() if self.finder.named else []
        runs = {path: self._read_models(path, is_last=path not in earlier) for path in dict.fromkeys([file, *earlier])}
        with ExitStack() as stack:
            if own.lookup is None and (runs[file].recorded or self.finder.named):
                try:
                    own = stack.enter_context(open_citing_log(self.places))
                except (OperatingError, ProtocolError) as error:
                    print_error(f"Warning: the run's other models are not looked up in the log: {error.fact}")
            return self.finder.find(runs[file], list(runs.values()), own, logged)

    def _read_models(self, file: Path, *, is_last: bool) -> RunModels:
        base = None if self.base is None or isinstance(self.base, bytes) else self.base.location.path
        return replace(read_run_models(file, read_start(file), read_inputs(file), base), is_last=is_last)

    def _list_earlier_stages(self) -> list[Path]:
        """Return the journals of the runs whose weights a later run started from."""
        from glasslog_lab.derivation.run_catalog import RunCatalog

        files = list(self._list_followed())
        catalog = RunCatalog(files)
        earlier = list[Path]()
        for file in files:
            run = catalog.open(file)
            base = read_inputs(file).base
            roots = (run.start.initial_params, None if base is None else base.root)
            trainers = (catalog.find_trainer(root, catalog.list_before(run)) for root in roots)
            earlier += [trained.run.path for trained in trainers if trained is not None]
        return earlier

    def _fit_options(self, file: Path, start: RunStart, journal: Journal | None) -> tuple[RunDetails, list[Statement]]:
        """Return the options that apply to one run of a folder, and the derivation of its initial weights.

        A later stage keeps the datasets that it committed to, and has no parent that it did not start from.
        """
        facts, derived = self.facts, list[Statement]()
        recorded = TrainingRun.read(run_statement(start)).datasets
        lacks_data = bool(facts.datasets) and not _list_roots(recorded) <= _list_roots(facts.datasets)
        if self.base is None and not lacks_data:
            return facts, derived
        from glasslog_lab.derivation.model_linking import link_start
        from glasslog_lab.derivation.run_catalog import RunCatalog
        from glasslog_lab.derivation.run_states import Run

        run, catalog = Run(file, journal), RunCatalog(list_journals(self.path))
        is_later_stage = catalog.find_trainer(start.initial_params, catalog.list_before(run)) is not None
        if lacks_data and is_later_stage:
            facts = replace(facts, datasets=())
            print_error(f"{run.label} is a later stage, and is attested with the datasets that it committed to")
        elif lacks_data:
            print_error(f"Warning: --dataset leaves out a dataset that run {quote(start.name)} committed to")
        if self.base is None:
            return facts, derived
        try:
            linked = link_start(run, self.base)
        except OperatingError as error:
            if error.code not in ("MODEL-11", "MODEL-12"):
                raise
            if is_later_stage:
                print_error(f"{run.label} continues an earlier run, so --parent does not apply to it")
                return replace(facts, parent=None), derived
            print_error(f"Warning: the initial weights are not linked to --parent: {error}")
            return facts, derived
        for line in linked.lines:
            print_error(line)
        return facts, [] if linked.statement is None else [linked.statement]

    def _check_rules(self, statements: Sequence[Statement], node: str | None) -> list[str]:
        """Return the warnings and notes about attestations; raises PUBLISH-04 if they are sent and would contradict."""
        lines = list_warnings(statements, node, refuses=self._is_sending)
        with self._open_log() as (lookup, author), suppress(OperatingError, ProtocolError):
            lines += describe_branches(statements, lookup, author)
        return lines

    def _check_later(self, run: Statement, segments: Sequence[Statement], node: str | None) -> list[str]:
        """Check later segments of a run. Those before them may still be on their way, so gaps cause no warning."""
        list_warnings([run, *segments], node, refuses=True)
        with self._open_log() as (lookup, author), suppress(OperatingError, ProtocolError):
            return list(describe_branches([run, *segments], lookup, author))
        return []

    @property
    def _is_sending(self) -> bool:
        return self.to.node is not None or self.to.spool is not None

    @contextmanager
    def _open_log(self) -> Generator[tuple[Lookup | None, str]]:
        """Yield the log that the attestations go to, and the author; None if there is no such log to read."""
        with ExitStack() as stack:
            opened: tuple[Lookup | None, str] = None, ""
            if self._is_sending:
                with suppress(OperatingError, ProtocolError):
                    opened = stack.enter_context(open_own_log(self.to.node))
            yield opened

    def _should_attest(self, journal: Journal) -> bool:
        is_primary = SAME_RUN not in journal.chain.start.environment
        return not self.path.is_dir() or (is_primary and journal.end.last_step > 0)

    def _print_coverage(self, journals: dict[Path, Journal]) -> None:
        """Print which weights each journal covers, and which were not recorded."""
        if self.path.is_dir():
            print_error(describe_runs([journal.chain.start for journal in journals.values()]))
        for file, journal in journals.items():
            left_out = "" if self._should_attest(journal) else " (not attested)"
            print_error(f"{file.name}: {describe_claim(journal.chain.start, journal.end)}{left_out}")


def _check_nothing(_statements: Sequence[Statement], _node: str | None) -> list[str]:
    return []


def _list_roots(datasets: Sequence[Resource]) -> set[bytes | None]:
    return {digest_of(dataset, RECORDS) for dataset in datasets}


def _has_facts(logged: TrainingRun, planned: TrainingRun, facts: RunDetails) -> bool:
    """Return whether a logged run states all that the options ask for, so that another version would add nothing."""
    if not _list_roots(facts.datasets) <= _list_roots(logged.datasets):
        return False
    published = [(run.build_definition.external_parameters, run.environment_facts) for run in (logged, planned)]
    if facts.publish and published[0] != published[1]:
        return False
    given, cited = facts.parent, logged.parent
    if given is None or cited is None:
        return given is None
    ids = {digest_of(given, STATEMENT), digest_of(cited, STATEMENT)} - {None}
    is_same = digest_of(given, TENSORS) == digest_of(cited, TENSORS)
    return is_same and len(ids) < 2 and read_pin(given) in (None, read_pin(cited))
