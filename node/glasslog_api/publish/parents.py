"""Collect all parents of a model, for ``publish`` and ``attest model`` (specs/reference/publishing.md).

A withdrawal reaches a model only through the parents that its attestation cites. So each parent that the model's files
name is cited, or else reported as omitted, which stops the command.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from glasslog.claims.index.typed_attestation import digest_of
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.model import read_pin
from glasslog_api.parts.declared_parents import (
    ADAPTER_CONFIGURATION,
    CARD_NAME,
    DeclaredParent,
    list_declared_parents,
    read_optional_file,
)
from glasslog_api.publish.base_commit import UnknownCommitError
from glasslog_api.publish.model_citation import identify_model
from glasslog_api.publish.parent_resolution import Parent, ParentResolver, Role
from glasslog_api.publish.pipeline_components import find_released_component, list_components
from glasslog_api.verify.result import Reason
from glasslog_artifacts.files.locations import Location, find_snapshot_pin, mask_credentials
from glasslog_artifacts.hub.repository_names import find_repository
from glasslog_artifacts.weights.model_digests import ModelMeasurement
from glasslog_host.errors import OperatingError
from glasslog_host.shell_commands import quote_word
from glasslog_host.text_files import quote
from glasslog_lab.formats.huggingface import UNREADABLE_BASE

_FOLDERS_ABOVE = 3  # as many as are searched for a run's records


@dataclass(frozen=True, slots=True)
class Parents:
    """The parents that a model's attestation has to add to those that the caller already cites.

    Attributes:
        found: Those parents.
        is_merge: Whether the model is a merge.
        omitted: A warning for each parent that the model's files name, and that is not cited.
    """

    found: tuple[Parent, ...] = ()
    is_merge: bool = False
    omitted: tuple[Reason, ...] = ()


def collect_parents(
    location: Location,
    measured: ModelMeasurement,
    resolver: ParentResolver,
    *,
    given: Sequence[Parent],
    recorded: Sequence[Parent],
    option: str,
) -> Parents:
    """Return the further parents of the model at a location.

    Args:
        location: The model.
        measured: Its files and tensors. A file that is left out of the attestation names no parent.
        resolver: Resolves each parent that the files name.
        given: The parents from the options, or else the base of the model's run.
        recorded: The bases of all runs that led to the model.
        option: The calling command's option for a parent, for advice.

    Raises:
        UnknownCommitError: It is not known which commit of a parent was used.
    """
    components = list_components(measured)
    bases = [parent for parent in given if parent.root not in components.values()]
    collection = _Collection(resolver, measured.roots, [*given, *recorded], option)

    # 1. Which parents do the model's own files name?
    named = list_declared_parents(location, {file.name for file in measured.files})
    sources = [*bases, *recorded]
    # A merge can be made with the same configuration as its parent, which that configuration then names.
    originals = [base for base in sources if not _is_merged_by(base, named)]
    inherited = {file for file in {each.file for each in named} if _is_inherited(file, location, originals)}
    for file in sorted(inherited - {CARD_NAME}):
        resolver.on_note(f"{file} equals the base's own, so it is taken to describe the base, and not this model.")
    declared = [each for each in named if each.file not in inherited]
    collection.add_declared(declared, location, Role.BASE, sources)
    direct = [*bases, *collection.found]

    # 2. Is a parent itself a merge or a merged adapter that was never released, such as a stage of `mergekit-multi`?
    for parent in collection.cited:  # grows during the loop
        if parent.location is not None and not parent.is_attested and read_pin(parent.reference) is None:
            of_parent = list_declared_parents(parent.location)
            merged = [each for each in of_parent if each.is_merged]
            others = [each for each in bases if each is not parent]
            collection.add_declared(merged, parent.location, Role.ANCESTOR, others)

            # An adapter's base is usually another parent of the merge.
            siblings = [each for each in direct if each is not parent]
            if siblings:
                adapted = [each for each in of_parent if each.file == ADAPTER_CONFIGURATION]
                collection.add_declared(adapted, parent.location, Role.ANCESTOR, siblings)

    # 3. Is a component of a pipeline a release of its own?
    for name, root in components.items():
        if collection.find(root) is None and collection.may_add(root):
            component = find_released_component(location, name, root, resolver, option)
            if component is not None:
                collection.add(component)

    distinct = {identify_model(parent.reference) for parent in direct}
    is_configured = bool(distinct) and any(each.is_merged for each in declared)
    return Parents(tuple(collection.found), len(distinct) > 1 or is_configured, tuple(collection.omitted))


class _Collection:
    """The parents so far. ``cited`` has the caller's and the ``found`` ones."""

    def __init__(
        self, resolver: ParentResolver, own_roots: Collection[bytes], cited: Sequence[Parent], option: str
    ) -> None:
        self._resolver = resolver
        self._own_roots = own_roots
        self._option = option
        self.cited = list(cited)
        self.found = list[Parent]()
        self.omitted = list[Reason]()

    def find(self, root: bytes | None) -> Parent | None:
        """Return the cited parent with this content root."""
        return next((parent for parent in self.cited if root is not None and parent.root == root), None)

    def may_add(self, root: bytes | None) -> bool:
        """Return False if the version is already logged without this parent. A repeated release stays as it was."""
        released = self._resolver.released
        return released is None or any(digest_of(each, TENSORS) == root for each in released)

    def add(self, parent: Parent) -> None:
        """Cite a further parent."""
        self.cited.append(parent)
        self.found.append(parent)

    def add_declared(
        self, declared: Sequence[DeclaredParent], folder: Location, role: Role, known: Sequence[Parent]
    ) -> None:
        """Cite the parents that a folder's files name, unless they are among the ``known`` ones."""
        spare = list({identify_model(parent.reference): parent for parent in known}.values())
        waiting = list[DeclaredParent]()
        failures = dict[DeclaredParent, str]()

        # No number of given parents shows that a list which cannot be read is complete.
        self._report([each for each in declared if each.problem is not None], folder, failures)
        declared = [each for each in declared if each.problem is None]

        # 1. A parent that the tool loaded from this machine is identified by its weights.
        configured = [each for each in declared if each.file != CARD_NAME]
        loaded = list[Parent]()
        for each in configured:
            # --base overrides an adapter's configuration, whose base may have moved or changed since.
            is_overridden = each.file == ADAPTER_CONFIGURATION and role is Role.BASE and bool(known)
            paths = [] if is_overridden else _find_paths(each, folder)
            if len(paths) > 1:
                failures[each] = f"it may be {paths[0]} or {paths[1]}"
            parent = self._open(each, str(paths[0]), role, failures) if len(paths) == 1 else None
            if parent is None:
                waiting.append(each)
                continue
            spare = [other for other in spare if other.root != parent.root]
            loaded.append(parent)

        # 2. Any other parent may be a cited one of the same name.
        in_card = [each for each in declared if each.file == CARD_NAME]
        waiting = _drop_namesakes(waiting, spare, self.cited)
        in_card = [each for each in in_card if not any(_is_same_name(each, other) for other in configured)]

        # 3. If the user gave enough others, they are copies under other names, and nothing has to be downloaded.
        has_copies = self._take_copies(waiting, spare)
        missing = list[DeclaredParent]()
        for each in [] if has_copies else waiting:
            parent = None
            if each.address is not None and each not in failures and _is_on_hub(each, declared, known):
                parent = self._open(each, each.address, role, failures)
            if parent is None:
                missing.append(each)
        if missing and not self._take_copies(missing, spare):
            self._report(missing, folder, failures)

        # 4. A card names no commit, so its parents are never fetched. It may use the public name of a local copy.
        unnamed = [*loaded, *spare]
        if has_copies or missing:  # those that took the place of a path may have a public name in the card
            unnamed = [*loaded, *known]
        in_card = _drop_namesakes(in_card, unnamed, self.cited)
        if not self._take_copies(in_card, unnamed):
            self._report(in_card, folder, failures)

    def _open(
        self, declared: DeclaredParent, word: str, role: Role, failures: dict[DeclaredParent, str]
    ) -> Parent | None:
        """Cite the parent at a location, and return it. If it cannot be read, add the cause to ``failures``."""
        try:
            parent = self._resolver.open(word)
        except UnknownCommitError:
            raise
        except OperatingError as error:
            failures[declared] = error.fact
            return None
        is_new = parent.root not in self._own_roots and self.find(parent.root) is None
        if is_new and self.may_add(parent.root):
            self.add(replace(parent, role=role))
            if parent.proved is None:  # the caller reports a release
                self._resolver.on_note(f"The parent {_show(declared)}, which {declared.file} names, is cited.")
        return parent

    def _take_copies(self, declared: Sequence[DeclaredParent], spare: list[Parent]) -> bool:
        """Remove one parent from ``spare`` for each name, and return True. If there are too few, remove none."""
        left = list(spare)
        # A repository is the harder name to match: another repository cannot be a copy of it.
        for each in sorted(declared, key=lambda each: each.repository is None):
            copies = [parent for parent in left if each.repository is None or not _list_repositories(parent)]
            if not copies:
                return False
            left.remove(copies[0])
        spare[:] = left
        return True

    def _report(self, missing: Sequence[DeclaredParent], folder: Location, failures: dict[DeclaredParent, str]) -> None:
        if self._resolver.released is not None:
            return  # the lineage is already logged
        for each in missing:
            if each.file == CARD_NAME:
                code, source = "card-base-not-cited", "the model card"
            else:
                code, source = "base-not-cited", f"{each.file} in {folder}"
            if each.problem is not None:
                fact = f"the parents in {source} cannot be read, so some may not be cited: {each.problem}"
                self.omitted.append(Reason(code, fact, "correct that file", each.file))
                continue
            option = f"{self._option} with its weights"
            if each.address is not None and "/" in (each.repository or ""):
                option = f"{self._option} {quote_word(each.address)}"
            cause = f" ({failures[each]})" if each in failures else ""
            fact = (
                f"{source} names the base {_show(each)}{cause}, which is not cited without {option}, "
                "so its withdrawal would not reach this model"
            )
            self.omitted.append(Reason(code, fact, f"add {option}", each.file))


def _is_merged_by(base: Parent, declared: Sequence[DeclaredParent]) -> bool:
    """Return whether a merge's configuration names a base."""
    merged = [each for each in declared if each.is_merged]
    return len(_drop_namesakes(merged, [base], [base])) < len(merged)


def _is_inherited(file: str, location: Location, bases: Sequence[Parent]) -> bool:
    """Return whether a file was copied from a base, as quantizers do. It then describes the base, and not the model."""
    if file == ADAPTER_CONFIGURATION:
        return False  # a loader follows it, whoever wrote it
    folders = [base.location for base in bases if base.location is not None and base.location.is_folder]
    data = read_optional_file(location, file) if folders else None
    return data is not None and any(read_optional_file(folder, file) == data for folder in folders)


def _find_paths(declared: DeclaredParent, folder: Location) -> list[Path]:
    """Return the existing places that a name may mean. It is relative to where the tool ran, which is not recorded."""
    if folder.path is None or folder.is_read_only or declared.name == UNREADABLE_BASE:
        return []  # the path is on another machine
    own = folder.path.resolve()
    starts = [Path.cwd()]
    if declared.is_merged:
        starts += own.parents[:_FOLDERS_ABOVE]
    places = [start / declared.name for start in starts]
    existing = [place.resolve() for place in places if os.path.exists(place)]  # noqa: PTH110  it raises nothing
    return [place for place in dict.fromkeys(existing) if place != own]


def _is_on_hub(parent: DeclaredParent, declared: Sequence[DeclaredParent], known: Sequence[Parent]) -> bool:
    """Return whether to fetch a parent. A path that looks like a repository must not lead to a third party's model."""
    if not parent.is_merged:
        return not known
    # mergekit lists in its card the parents that it took from the Hub.
    is_in_card = any(each.file == CARD_NAME and _is_same_name(each, parent) for each in declared)
    return is_in_card or parent.revision is not None


def _is_same_name(one: DeclaredParent, other: DeclaredParent) -> bool:
    return (one.repository or one.name).lower() == (other.repository or other.name).lower()


def _drop_namesakes(
    declared: Sequence[DeclaredParent], spare: list[Parent], cited: Sequence[Parent]
) -> list[DeclaredParent]:
    """Return the names that no cited parent has. Each parent that has one is removed from ``spare``."""
    unmatched = list[DeclaredParent]()
    for each in declared:
        repository = (each.repository or "").lower()
        last_part = (each.repository or each.name).rstrip("/").rpartition("/")[2].lower()
        same = [parent for parent in cited if _is_from(parent, repository, each.revision)]
        copies = [parent for parent in spare if last_part in _list_local_names(parent)]
        if not same and not copies:
            unmatched.append(each)
            continue
        matched = identify_model((same or copies)[0].reference)
        spare[:] = [parent for parent in spare if identify_model(parent.reference) != matched]
    return unmatched


def _is_from(parent: Parent, repository: str, revision: str | None) -> bool:
    """Return whether a parent is from a repository. A merge can have several commits of one."""
    names = _list_repositories(parent)
    # An old repository such as gpt2 is also known without its owner.
    if repository not in {*names, *(name.rpartition("/")[2] for name in names)}:
        return False
    if revision is None or parent.location is None:
        return True
    commit = find_snapshot_pin(parent.location)
    return parent.location.text.endswith(f"@{revision}") or (commit is not None and commit.commit.startswith(revision))


def _list_repositories(parent: Parent) -> set[str]:
    """Return the names of the Hub repository that a parent was read from; none for a local copy."""
    names = list[str | None]()
    if parent.location is not None and (commit := find_snapshot_pin(parent.location)) is not None:
        names.append(commit.repository)
    if (pinned := read_pin(parent.reference)) is not None:
        names.append(pinned.repository)
    elif parent.reference.uri is not None:
        names.append(find_repository(parent.reference.uri))
    return {name.lower() for name in names if name}


def _list_local_names(parent: Parent) -> set[str]:
    """Return what a local copy is called, by its folder or its attestation."""
    if _list_repositories(parent):
        return set()
    names = [parent.name, parent.reference.name]
    if parent.location is not None:
        names.append(parent.location.name)
    if parent.proved is not None:
        names.append(parent.proved.predicate.name)
    return {name.rpartition("/")[2].lower() for name in names if name}


def _show(declared: DeclaredParent) -> str:
    """Return a parent's name for the user's terminal. An address may hold a password."""
    if declared.address is not None and "/" in (declared.repository or ""):
        return quote(declared.address)
    return quote(mask_credentials(declared.name))
