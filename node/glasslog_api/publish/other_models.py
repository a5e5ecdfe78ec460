"""Decide which other models a run's attestation names, for both ``publish`` and ``attest run`` (publishing.md).

A model is named if the lab names it or if it is already public. The others are only counted.
"""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import NamedTuple

from glasslog.claims.index.typed_attestation import digest_of
from glasslog.encoding.statement import Statement
from glasslog.predicates.base import statement_id
from glasslog.predicates.field_types import STATEMENT, TENSORS, Resource
from glasslog.predicates.model import read_pin
from glasslog.predicates.reference_fields import add_role
from glasslog.predicates.training import ModelRole, TrainingRun, read_role
from glasslog.text.plurals import count_of
from glasslog_api.arguments import OnNote, OnProgress
from glasslog_api.attest.publisher_references import add_id
from glasslog_api.publish.model_citation import Citation, ModelCiter, identify_model
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_api.publish.project_file import PROJECT_NAME, Project
from glasslog_api.publish.provenance import OtherModels, RecordedModel, RunModels
from glasslog_artifacts.files.locations import is_url, mask_credentials
from glasslog_artifacts.hub.hub_addresses import DEFAULT_BRANCH, find_hub_repository, parse_hub_url
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote

_NAMED_ROLES = (ModelRole.TEACHER, ModelRole.EVALUATOR)
_ROLE_PHRASES = {
    ModelRole.PART: "has the part",
    ModelRole.TEACHER: "has the teacher",
    ModelRole.EVALUATOR: "has the evaluator",
    ModelRole.UNSTATED: "loaded the model",
}
_FILES_SHOWN = 5


@dataclass(frozen=True, slots=True)
class NamedModel:
    """A teacher or an evaluator, as the lab names it in an option or in the project file."""

    word: str
    role: ModelRole
    is_option: bool

    @property
    def title(self) -> str:
        """The role and the lab's word, for messages."""
        return f"the {self.role.value} {quote(mask_credentials(self.word))}"

    @property
    def removal(self) -> str:
        """The step after which the model is no longer named."""
        if self.is_option:
            return f"leave out --{self.role.value}"
        return f"remove it from model.{self.role.value} in {PROJECT_NAME}"


class _Use(NamedTuple):
    """A model in one role."""

    citation: Citation
    role: ModelRole


def list_named_models(project: Project, teachers: Sequence[str], evaluators: Sequence[str]) -> tuple[NamedModel, ...]:
    """Return the models that the project file and then the options name. An option replaces the file's key.

    Raises:
        OperatingError: PUBLISH-01, a value is empty, or is given in both roles.
    """
    in_file = list[NamedModel]()
    in_options = list[NamedModel]()
    for role, words in ((ModelRole.TEACHER, teachers), (ModelRole.EVALUATOR, evaluators)):
        in_options += [NamedModel(word, role, is_option=True) for word in words]
        if not words:
            declared = (word for word in project.list_models(role.value) if word not in (*teachers, *evaluators))
            in_file += [NamedModel(word, role, is_option=False) for word in declared]
    roles = dict[str, ModelRole]()
    for named in (*in_file, *in_options):
        if not named.word.strip():
            refuse("PUBLISH-01", f"the {named.role.value} is empty", f"name a model, or {named.removal}")
        if roles.setdefault(named.word, named.role) is not named.role:
            fact = f"{quote(mask_credentials(named.word))} is named both as a teacher and as an evaluator"
            refuse("PUBLISH-01", fact, f"if it affected the updates, {named.removal}")
    return (*in_file, *in_options)


@dataclass(slots=True)
class OtherModelsFinder:
    """The other models of the runs that one command attests. Call ``check_named`` after the last run."""

    named: Sequence[NamedModel]
    on_note: OnNote
    on_progress: OnProgress
    _loaded: dict[RecordedModel, Citation] = field(default_factory=dict[RecordedModel, Citation])
    _words: dict[str, Citation] = field(default_factory=dict[str, Citation])
    _taken: set[NamedModel] = field(default_factory=set[NamedModel])
    _late: dict[NamedModel, OperatingError] = field(default_factory=dict[NamedModel, OperatingError])

    def find(self, run: RunModels, runs: Sequence[RunModels], own: OwnEntries, logged: Statement | None) -> OtherModels:
        """Return the other models of one of the ``runs``, and describe them to the lab.

        If the run is ``logged``, they are the logged ones, because readers use a run's first attestation.

        Raises:
            OperatingError: as ``ModelCiter.cite_word``, only for a model that the lab names.
        """
        citer = ModelCiter(own, self.on_note, self.on_progress)
        uses = [_Use(self._cite_recorded(model, citer), model.role) for model in run.recorded]
        uses = [use for use in uses if use.role is not ModelRole.UNSTATED or use.citation.key not in run.start_roots]
        named = self._select_named(run, runs, citer)
        uses += named.values()
        references, unnamed = _choose_references(uses)
        self._note_unlisted(run, is_logged=logged is not None)
        if logged is not None:
            return self._compare_with_logged(logged, named, references, len(unnamed))
        self._taken.update(named)
        for reference in references:
            same = [use.citation for use in uses if use.citation.key == identify_model(reference)]
            attested = [citation for citation in same if digest_of(citation.named, STATEMENT)]
            remark = next((citation.remark for citation in reversed(attested or same) if citation.remark), "")
            self.on_note(f"{_describe(run.name, reference)} {remark}".rstrip())
        for citation in unnamed:
            self.on_note(_describe_unnamed(run.name, citation))
        return OtherModels(tuple(references), len(unnamed))

    def check_named(self) -> None:
        """Refuse a teacher or evaluator that no run names.

        Raises:
            OperatingError: PUBLISH-04 its run is already logged without it; PUBLISH-01 there is no run.
        """
        for named in self.named:
            if named in self._taken:
                continue
            if named in self._late:
                raise self._late[named]
            fact = f"{named.title} is attested with a run, and there is none"
            if named.is_option:
                refuse("PUBLISH-01", fact, f"{named.removal}, or name the run with --run")
            self.on_note(f"Warning: {fact}, so it is not published.")

    def _cite_recorded(self, model: RecordedModel, citer: ModelCiter) -> Citation:
        if model not in self._loaded:
            self._loaded[model] = _cite_recorded(model, citer)
        return self._loaded[model]

    def _select_named(self, run: RunModels, runs: Sequence[RunModels], citer: ModelCiter) -> dict[NamedModel, _Use]:
        """Return the named models of a run: those that it loaded, and for a last stage those of no earlier stage."""
        earlier = [model for each in runs if not each.is_last for model in each.recorded]
        selected = dict[NamedModel, _Use]()
        for named in self.named:
            citation = self._cite_named(named.word, [*run.recorded, *earlier], citer)
            is_loaded = any(self._cite_recorded(model, citer).key == citation.key for model in run.recorded)
            is_earlier = any(self._cite_recorded(model, citer).key == citation.key for model in earlier)
            if is_loaded or (run.is_last and not is_earlier):
                selected[named] = _Use(citation, named.role)
        _check_roles(selected)
        return selected

    def _cite_named(self, word: str, recorded: Sequence[RecordedModel], citer: ModelCiter) -> Citation:
        """Cite a named model. If a run loaded it, what the recorder noted counts, and not what is there now."""
        for model in recorded:
            if _names_location(word, model.location):
                return self._cite_recorded(model, citer)
        if word not in self._words:
            self._words[word] = citer.cite_word(word)
        return self._words[word]

    def _compare_with_logged(
        self, statement: Statement, named: dict[NamedModel, _Use], references: Sequence[Resource], unnamed: int
    ) -> OtherModels:
        """Return the other models of a logged run, and warn of those that it lacks."""
        run = TrainingRun.read(statement)
        withdraw = f"withdraw attestation {statement_id(statement).hex()} as an error"
        logged_roles = {(identify_model(each), read_role(each)) for each in run.other_models}
        late = set[bytes | str]()
        for model, use in named.items():
            is_gone = use.citation.named is None  # nothing is left to compare
            if is_gone or (use.citation.key, use.role) in logged_roles:
                self._taken.add(model)
                continue
            fact = f"run {quote(run.name)} is already in the log without {model.title}"
            self._late[model] = OperatingError("PUBLISH-04", fact, f"{model.removal}, or first {withdraw}")
            late.add(use.citation.key)
            self.on_note(f"Warning: {fact}.")
        for reference in run.other_models:
            self.on_note(_describe(run.name, reference))
        if run.unnamed_models:
            self.on_note(f"Run {quote(run.name)} is in the log with {count_of(run.unnamed_models, 'unnamed model')}.")

        # A resumed job may have loaded further models, and a model may have been released since.
        logged = {identify_model(each): each for each in run.other_models}
        found = {identify_model(each): each for each in references if identify_model(each) not in late}
        lacking = [_name_model(each) for key, each in found.items() if key not in logged]
        lacking += [
            f"the attestation of {_name_model(each)}"
            for key, each in found.items()
            if key in logged and digest_of(each, STATEMENT) and not digest_of(logged[key], STATEMENT)
        ]
        uncounted = len(found) + unnamed - len(logged) - (run.unnamed_models or 0)
        if uncounted > 0 and not lacking:
            lacking.append(f"{count_of(uncounted, 'model')} that it loaded")
        if lacking:
            self.on_note(
                f"Warning: run {quote(run.name)} is in the log without {', '.join(lacking)}. "
                f"Next: to complete its lineage, {withdraw}, and run the same command again."
            )
        return OtherModels(run.other_models, run.unnamed_models or 0)

    def _note_unlisted(self, run: RunModels, *, is_logged: bool) -> None:
        places = [os.path.realpath(named.word) for named in self.named]
        files = [name for name in run.unlisted if not any(map(Path(os.path.realpath(name)).is_relative_to, places))]
        if not files:
            return
        shown = ", ".join(files[:_FILES_SHOWN])
        if more := len(files[_FILES_SHOWN:]):
            shown += f" and {more:,} more"
        advice = "" if is_logged else " To name a model among them, add --teacher or --evaluator."
        self.on_note(
            f"Run {quote(run.name)} was recorded without a list of its other models, so its attestation leaves out "
            f"these files that it read, which may hold weights: {shown}.{advice}"
        )


def _check_roles(uses: dict[NamedModel, _Use]) -> None:
    """Refuse two names of one model in both roles. Only an option may override the project file."""
    first_names = dict[tuple[bytes | str, bool], NamedModel]()
    for named, use in uses.items():
        first = first_names.setdefault((use.citation.key, named.is_option), named)
        if first.role is not named.role:
            fact = f"one model is named both as a teacher and as an evaluator: {first.title} is {named.title}"
            refuse("PUBLISH-01", fact, f"if it affected the updates, {named.removal}")


def _cite_recorded(model: RecordedModel, citer: ModelCiter) -> Citation:
    if model.cited is not None:
        return Citation(model.location, model.cited, model.cited)
    if model.is_changed:
        return Citation(model.location, None, None, "Its files were rewritten after the run read them.")
    if model.root is not None or Path(model.location).is_dir():
        return citer.cite_loaded(model.location, model.root)
    if model.role in _NAMED_ROLES:  # it may be an attestation file or a name
        try:
            return citer.cite_word(model.location)
        except OperatingError as error:
            return Citation(mask_credentials(model.location), None, None, f"It cannot be read: {error.fact}.")
    return citer.cite_loaded(model.location, None)


def _names_location(word: str, location: str) -> bool:
    """Return whether the lab's word names a recorded location, which need not exist any more."""
    if word == location:
        return True
    repository = find_hub_repository(location)
    if repository is not None and not os.path.lexists(word):
        address = word if is_url(word) else f"hf://{word}"  # a script names it without the scheme
        if (find_hub_repository(address) or "").lower() != repository.lower():
            return False
        named = parse_hub_url(address)
        loaded = parse_hub_url(location)
        return named.below == loaded.below and named.revision in (None, DEFAULT_BRANCH, loaded.revision)
    if is_url(word) or not Path(location).is_absolute():
        return word.rstrip("/") == location.rstrip("/")
    return os.path.realpath(word) == os.path.realpath(location)


def _choose_references(uses: Sequence[_Use]) -> tuple[list[Resource], list[Citation]]:
    """Return a reference for each model that may be named, and the models that may not."""
    by_model = defaultdict[bytes | str, list[_Use]](list)
    for use in uses:
        by_model[use.citation.key].append(use)
    references = list[Resource]()
    unnamed = list[Citation]()
    for same in by_model.values():
        allowed = [use.citation.named if use.role in _NAMED_ROLES else use.citation.public for use in same]
        known = [reference for reference in allowed if reference is not None]
        if not known:
            unnamed.append(same[0].citation)
            continue
        # The lab's latest word decides between teacher and evaluator. A part stays one, because the tensors show it.
        roles: list[ModelRole] = []
        if any(use.role is ModelRole.PART for use in same):
            roles.append(ModelRole.PART)
        roles += [use.role for use in same if use.role in _NAMED_ROLES][-1:]
        references += [add_role(_combine(known), role) for role in roles or [ModelRole.UNSTATED]]
    return references, unnamed


def _combine(references: Sequence[Resource]) -> Resource:
    """Return one reference with the Hub commit and the attestation that any of them has. The last attestation wins."""
    combined = next((each for each in references if read_pin(each) is not None), references[-1])
    attested = next((each for each in reversed(references) if digest_of(each, STATEMENT)), None)
    if attested is None:
        return combined
    annotations = {key: value for key, value in (combined.annotations or {}).items() if key != "author"}
    if (author := (attested.annotations or {}).get("author")) is not None:
        annotations["author"] = author
    combined = replace(combined, name=combined.name or attested.name, annotations=annotations or None)
    return add_id(combined, digest_of(attested, STATEMENT) or b"")


def _name_model(reference: Resource) -> str:
    pin = read_pin(reference)
    root = digest_of(reference, TENSORS)
    if pin is not None:
        return f"hf://{pin.repository}@{pin.commit}"
    name = reference.name or reference.uri
    if root is None:
        return "with no name" if name is None else quote(name)
    return root.hex()[:16] if name is None else f"{quote(name)} ({root.hex()[:16]})"


def _describe(run: str, reference: Resource) -> str:
    return f"Run {quote(run)} {_ROLE_PHRASES[read_role(reference)]} {_name_model(reference)}."


def _describe_unnamed(run: str, citation: Citation) -> str:
    counted = f"Run {quote(run)} used the model {citation.label}, which its attestation only counts"
    if citation.named is None:
        advice = "To name it, give its attestation or its name to --teacher or --evaluator."
        return f"Warning: {counted}. {citation.remark} {advice}"
    return (
        f"{counted}, because it is not known to be public. A replay then cannot confirm the run's data. "
        "To name it, give its location to --teacher or --evaluator, or first log it with `glasslog attest model`."
    )
