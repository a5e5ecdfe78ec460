"""Decide which files of a model's folder are released, and tell the user before anything is read or sent."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from glasslog.text.plurals import count_of
from glasslog_api.arguments import OnNote
from glasslog_api.publish.ignore_patterns import IgnoreFiles, Patterns, format_drop_pattern, format_keep_pattern
from glasslog_api.publish.unintended_files import (
    CHECKPOINT,
    IGNORED,
    SECRET,
    UnintendedFile,
    describe_secrets,
    describe_unintended,
    find_unintended,
    is_model_file,
    is_private_record,
    list_names,
    list_secrets,
)
from glasslog_api.publish.weights_choice import find_step
from glasslog_api.verify.result import Reason
from glasslog_artifacts.byte_sizes import format_size
from glasslog_artifacts.files.file_listing import Place, find_size
from glasslog_artifacts.files.locations import Location
from glasslog_artifacts.model_layout import is_metadata
from glasslog_artifacts.weights.model_files import list_entries, list_files
from glasslog_artifacts.weights.weight_variants import is_weights_file
from glasslog_host.errors import refuse
from glasslog_host.shell_commands import join_words, quote_word
from glasslog_host.text_files import quote

UNINTENDED_FILES = "unintended-files"


@dataclass(frozen=True, slots=True)
class SelectionOptions:
    """How the files of a release are selected.

    Attributes:
        exclude: The user's patterns.
        follow_links: Whether a link out of the folder is read as the file that it leads to.
        is_copied: Whether the release is copied to a destination, which leaves out unintended files.
    """

    exclude: Patterns
    follow_links: bool
    is_copied: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class FileSelection:
    """The files of a release.

    Attributes:
        places: Where each released file is stored, by its name.
        size: Their total size in bytes.
        left_out: The folder's other files, apart from version-control and download metadata.
        unintended: The released files that look unintended.
        follow_links: Whether links out of the folder are followed.
    """

    places: Mapping[str, Place]
    size: int
    left_out: tuple[str, ...]
    unintended: tuple[UnintendedFile, ...]
    follow_links: bool

    def skips(self, name: str) -> bool:
        """Return whether a file is not part of the release."""
        return name not in self.places

    def list_warnings(self) -> list[Reason]:
        """Return the warning about released files that look unintended, if there are any."""
        if not self.unintended:
            return []
        fact = f"the release includes files that look unintended: {describe_unintended(self.unintended)}"
        fact += ". A download without them will not pass a full verification"
        step = "to leave them out, add --exclude PATTERN, or copy only the model with --to DESTINATION"
        step += "; once this version is published, that needs a new one"
        if all(map(_is_needed, self.unintended)):
            step = "make sure that your upload has them, or leave them out with --exclude PATTERN"
        return [Reason(UNINTENDED_FILES, fact, step)]


def select_files(location: Location, options: SelectionOptions, on_note: OnNote) -> FileSelection:
    """Return the files to release, and report their number, their size and what is left out.

    Raises:
        OperatingError: PUBLISH-01 no model would be left, or a private file would be released; GATE-05 a file may hold
            a secret, and no pattern decides on it; FILE-nn.
    """
    entries = list_entries(location, skip=is_metadata)
    names = [entry.name for entry in entries]
    in_folder = names if location.is_folder else []
    for pattern in options.exclude.list_unused(in_folder):
        on_note(f"The exclude pattern {quote(pattern)} matches no file in {location}.")
    excluded = [name for name in in_folder if options.exclude.decide(name)]
    if excluded:
        on_note(f"Excluded {count_of(len(excluded), 'file')}: {list_names(excluded)}.")

    undecided = [name for name in in_folder if options.exclude.decide(name) is None]
    unintended = find_unintended(undecided, IgnoreFiles.read(location, undecided).ignores) if undecided else []
    optional = [file for file in unintended if not _is_needed(file)]
    if not options.is_copied:
        _refuse_private(location, set(names).difference(excluded))
        _refuse_secrets(undecided)
    dropped = list[str]()
    if optional and options.is_copied:
        dropped = [file.name for file in optional]
        _check_weights_remain(location, set(names).difference(excluded), optional)
        on_note(f"Left out {count_of(len(dropped), 'file')}: {describe_unintended(optional)}.")

    released = set(names).difference(excluded, dropped)
    _refuse_private(location, released)
    if names and not released:
        refuse("PUBLISH-01", f"every file of {location} is left out", "exclude fewer files")
    places = list_files(location, follow=options.follow_links, skip=lambda name: name not in released)
    sizes = {entry.name: entry.size for entry in entries}
    selection = FileSelection(
        places=places,
        size=sum(sizes.get(name) or find_size(place) for name, place in places.items()),
        left_out=tuple(name for name in names if name not in released),
        unintended=tuple(file for file in unintended if file.name in released),
        follow_links=options.follow_links,
    )
    on_note(f"The release has {count_of(len(places), 'file')}, {format_size(selection.size)}.")
    if selection.left_out:
        cure = "Distribute the copy" if options.is_copied else "Add --to DESTINATION for a copy that verifies"
        if location.path is None:  # --to copies only local files
            cure = "Remove those files from it"
        on_note(f"{location} itself will not verify, because it has files that are not released. {cure}.")
    return selection


def _is_needed(file: UnintendedFile) -> bool:
    """Return whether a file stays although Git ignores it: weights are often kept out of Git on purpose."""
    return file.kind == IGNORED and is_model_file(file.name)


def _refuse_secrets(undecided: Collection[str]) -> None:
    """Refuse the files that may hold secrets. A pattern that drops or keeps such a file is the user's decision."""
    secrets = list_secrets(undecided)
    if not secrets:
        return
    groups = dict.fromkeys(UnintendedFile(name, SECRET).group for name in secrets)
    drop = join_words(word for group in groups for word in ("--exclude", format_drop_pattern(group)))
    keep = join_words(word for group in groups for word in ("--exclude", format_keep_pattern(group)))
    step = f"move them out of the folder, or leave them out with {drop}; if they are not secret, keep them with {keep}"
    refuse("GATE-05", describe_secrets(secrets), step)


def _check_weights_remain(location: Location, names: Collection[str], dropped: Sequence[UnintendedFile]) -> None:
    """Refuse to leave out the only weights, as in a Trainer's output folder to which no final model was saved."""
    weights = [file for file in dropped if is_weights_file(file.name)]
    if not weights or len(weights) < sum(map(is_weights_file, names)):
        return
    checkpoints = [file.group for file in weights if file.kind == CHECKPOINT]
    step = f"keep them with --exclude {quote_word('!' + weights[0].group)}"
    if checkpoints:
        last = f"{location.text.rstrip('/')}/{max(checkpoints, key=find_step).rstrip('/')}"
        step = f"publish one checkpoint: give {quote_word(last)} as the model"
    refuse("PUBLISH-01", f"the only weights in {location} would be left out: {describe_unintended(weights)}", step)


def _refuse_private(location: Location, names: Collection[str]) -> None:
    """Refuse the recorder's files, because uploading them would leak their secrets."""
    if (name := min(filter(is_private_record, names), default=None)) is not None:
        fact = f"{location} contains {quote(name)}, a private file of the recorder or of a dataset"
        refuse("PUBLISH-01", fact, "save the model into a folder of its own, and publish that")
