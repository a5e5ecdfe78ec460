"""Attest each dataset of a publication once, asking its owner for what is not declared."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import get_args

from glasslog.encoding.statement import Statement
from glasslog.predicates.base import list_subjects
from glasslog.predicates.dataset import Dataset, SourceCategory
from glasslog.predicates.field_types import RECORDS, Resource
from glasslog.predicates.licences import check_licence, correct_case
from glasslog_api.arguments import Ask, OnNote, OnProgress, ignore_note, ignore_progress
from glasslog_api.attest.dataset import attest_dataset, index_dataset
from glasslog_api.attest.run_input_hashing import index_input
from glasslog_api.publish.answerable import DISCLOSURE, add_answerable_index, may_have_text
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_api.publish.project_file import PROJECT_NAME, Project
from glasslog_artifacts.datasets.dataset_digests import load_measurement
from glasslog_artifacts.datasets.facts import read_contact, read_facts
from glasslog_artifacts.datasets.passage_lookup import find_answerable
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.temporary_files import temporary_folder
from glasslog_host.text_files import quote
from glasslog_lab.dataset_input import DatasetInput

SOURCES: tuple[str, ...] = get_args(SourceCategory)
UNKNOWN_LICENSE = "unknown"


def check_source(text: str) -> str | None:
    """Return why a dataset's source category is invalid, or None."""
    return None if text in SOURCES else f"{quote(text)} is not one of {', '.join(SOURCES)}"


def check_license(text: str) -> str | None:
    """Return why a dataset's licence is invalid, or None."""
    objection = None if text == UNKNOWN_LICENSE else check_licence(correct_case(text))
    return objection and f"{quote(text)} is neither an SPDX expression nor {UNKNOWN_LICENSE!r}: {objection}"


def _check_yes_or_no(text: str) -> str | None:
    return None if text.lower() in {"", "y", "yes", "n", "no"} else "answer yes or no"


def _check_contact(text: str) -> str | None:
    try:
        _ = text and read_contact(text)
    except OperatingError as error:
        return error.fact
    return None


_QUESTIONS = {
    "source": (f"Where does {{}} come from ({', '.join(SOURCES)})", check_source),
    "license": (f"Under which licence is {{}} (an SPDX expression, or {UNKNOWN_LICENSE})", check_license),
}


def list_given(
    source: str | None, licence: str | None, contact: str | None, *, answerable: bool | None
) -> dict[str, str]:
    """Return the options about datasets, as the project file has them; raises OperatingError DATA-28."""
    given = {"source": source, "license": licence, "contact": contact and read_contact(contact)}
    given["answerable"] = None if answerable is None else str(answerable).lower()
    return {key: text for key, text in given.items() if text is not None}


@dataclass(slots=True)
class ReleaseDatasets:
    """The dataset attestations that a publication needs.

    Attributes:
        project: The project file, which also keeps the answers.
        given: ``source``, ``license``, ``answerable`` and ``contact`` from the options; they override the project file.
        own: The author's logged attestations.
        statements: The attestations to send.
    """

    project: Project
    given: dict[str, str]
    own: OwnEntries
    ask: Ask | None
    on_note: OnNote
    on_progress: OnProgress = ignore_progress
    dry_run: bool = False
    statements: list[Statement] = field(default_factory=list[Statement])
    _cited: dict[bytes, Resource] = field(default_factory=dict[bytes, Resource])

    def index(self, where: str, records: Path) -> DatasetInput:
        """Hash a dataset, and keep its index and secret in the folder ``records``. Raises as ``index_input``."""
        return index_input(where, records, self.on_progress, ignore_note)

    @staticmethod
    def find_same_records(where: str, datasets: Sequence[DatasetInput]) -> DatasetInput | None:
        """Return the known dataset with the same records as a location.

        Each dataset's secret is tried, as roots are keyed.
        """
        for dataset in datasets:
            with temporary_folder() as folder:
                indexed = index_dataset(where, index=Path(folder, "index"), secret=dataset.secret, cache=False)
                if indexed.records_root == dataset.root:
                    return dataset
        return None

    def cite(self, dataset: DatasetInput, *, is_trained_on: bool = False) -> Resource:
        """Return the reference to a dataset, and add its attestation unless the author has logged one.

        Only training data is made answerable: answers about a test set would leak it.

        Raises:
            OperatingError: PUBLISH-03 its source or licence is unknown; PUBLISH-07 its index is of other data; DATA-nn.
        """
        if dataset.root not in self._cited:
            logged = self._find_logged(dataset)
            statement = logged or self._attest(dataset)
            if is_trained_on:
                statement = self._offer_answers(dataset, statement, is_new=logged is None)
            if statement is not logged:
                self.statements.append(statement)
            self._cited[dataset.root] = Resource(name=Dataset.read(statement).name, digest={RECORDS: dataset.root})
        return self._cited[dataset.root]

    def keep_logged(self, datasets: Sequence[DatasetInput]) -> None:
        """Cite those datasets of earlier stages that are logged as they are: the options describe the new data."""
        roots = [dataset.root for dataset in datasets]
        own = self.own.claims.effective()
        for root in roots:
            for logged in own.of(Dataset, RECORDS, root):
                self._cited[root] = Resource(name=logged.predicate.name, digest={RECORDS: root})

    def name(self, dataset: DatasetInput) -> str:
        """Return the name under which a dataset would be attested."""
        assert dataset.index is not None, "it was just indexed"
        assert dataset.secret is not None, "it was just indexed"
        return self._list_declared(dataset).get("name") or load_measurement(dataset.index, dataset.secret)[0].name

    def _find_logged(self, dataset: DatasetInput) -> Statement | None:
        own = self.own.claims.effective()
        found = own.of(Dataset, RECORDS, dataset.root)
        if not found:
            return None
        latest = found[-1]  # an answerable attestation repeats an earlier one, and so does one with another contact
        logged, facts = latest.predicate, self._list_declared(dataset)
        attested = {"source": logged.source_category, "license": (logged.license or UNKNOWN_LICENSE,)}
        for key, values in attested.items():
            if facts.get(key, values[0]) not in values:
                fact = f"{logged.name} is in the log with the {key} {', '.join(values)}, not {facts[key]}"
                step = f"keep that {key}, or first withdraw attestation {latest.id.hex()} as an error"
                refuse("PUBLISH-04", fact, step)
        return own.statement(latest)

    def _list_declared(self, dataset: DatasetInput) -> dict[str, str]:
        declared = self.project.describe_dataset(dataset.location) | self.given
        return {key: correct_case(text) if key == "license" else text for key, text in declared.items()}

    def _attest(self, dataset: DatasetInput) -> Statement:
        facts = self._complete(dataset, self._list_declared(dataset))
        license_ = facts.get("license")
        attestation = attest_dataset(
            from_index=dataset.index,
            secret=dataset.secret,
            source=facts.get("source"),
            license=None if license_ == UNKNOWN_LICENSE else license_,
            name=facts.get("name"),
            version=facts.get("version"),
            facts=facts.get("facts"),
        )
        if attestation.records_root != dataset.root.hex():
            refuse(
                "PUBLISH-07",
                f"the index {dataset.index} does not match the data that {dataset.location} had during the run",
            )
        return attestation.raw_statement

    def _offer_answers(self, dataset: DatasetInput, statement: Statement, *, is_new: bool) -> Statement:
        """Return the attestation with the answerable index and the contact that its owner agrees to (D31)."""
        facts, attested = self._list_declared(dataset), Dataset.read(statement)
        is_open = is_new and "answerable" not in facts
        if (
            find_answerable(attested) is None
            and (is_open or facts.get("answerable") == "true")
            and may_have_text(dataset)
        ):
            facts |= self._ask_consent(dataset, attested, facts) if is_open else {}
            if facts.get("answerable") == "true":
                added = add_answerable_index(dataset, statement, self.on_progress, self.on_note, dry_run=self.dry_run)
                statement = added or statement
        contact = read_contact(facts["contact"]) if facts.get("contact") else attested.contact
        if contact == attested.contact:
            return statement
        return replace(Dataset.read(statement), contact=contact).statement(*list_subjects(statement))

    def _ask_consent(self, dataset: DatasetInput, attested: Dataset, facts: dict[str, str]) -> dict[str, str]:
        """Ask whether to make a dataset answerable. Where nobody can be asked, nothing more is revealed."""
        if self.ask is None:
            self.on_note(f"To let people ask whether their text is in {attested.name}, add --answerable.")
            return {}
        question = f"{DISCLOSURE.format(attested.name)} Make it answerable (Y/n)"
        is_agreed = not self.ask(question, _check_yes_or_no).lower().startswith("n")
        answers = {"answerable": "true" if is_agreed else "false"}
        if is_agreed and "contact" not in facts and attested.contact is None:
            question = "Where should people send questions (a public email or web address; empty for none)"
            answers |= {"contact": contact} if (contact := self.ask(question, _check_contact)) else {}
        self._remember(dataset, answers)
        return answers

    def _remember(self, dataset: DatasetInput, answers: dict[str, str]) -> None:
        if self.project.remember_dataset(dataset.location, answers):
            self.on_note(f"The answers are saved in {self.project.path}.")

    def _complete(self, dataset: DatasetInput, facts: dict[str, str]) -> dict[str, str]:
        """Return the facts with a valid source and licence, asking for what is missing."""
        in_file = read_facts(Path(facts["facts"])) if "facts" in facts else {}
        known = {*facts, *("source" if key == "sourceCategory" else key for key in in_file)}
        missing = [key for key in _QUESTIONS if key not in known]
        label = dataset.location if "://" in dataset.location else Path(dataset.location).name
        for key, (_, check) in _QUESTIONS.items():
            if key in facts and (objection := check(facts[key])) is not None:
                refuse("PUBLISH-01", f"the {key} of {label}: {objection}", f"correct --data-{key} or {PROJECT_NAME}")
        if not missing:
            return facts
        if self.ask is None:
            options = {"source": f"--data-source (one of {', '.join(SOURCES)})", "license": "--data-license (SPDX)"}
            step = f"add {' and '.join(options[key] for key in missing)}, or set them in {PROJECT_NAME}"
            refuse("PUBLISH-03", f"the {' and the '.join(missing)} of the dataset {label} must be declared", step)
        facts = facts | {key: self.ask(_QUESTIONS[key][0].format(label), _QUESTIONS[key][1]) for key in missing}
        self._remember(dataset, facts)
        return facts
