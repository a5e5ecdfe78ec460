"""Decide which files of a release may be absent because that cannot change what loads (verifying.md).

Everything is needed unless a rule here says otherwise, so a file of an unknown kind is never excused.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from functools import cached_property

from glasslog_artifacts.files.file_roles import find_checkpoint, is_document, is_training_state
from glasslog_artifacts.weights.reading_versions import ReadingVersion, list_versions
from glasslog_artifacts.weights.weight_variants import MODEL, NATIVE, OTHER, Variant, find_defaults, list_variants
from glasslog_host.errors import refuse
from glasslog_host.text_files import quote

_EXPORT_FOLDERS = ("coreml/", "gguf/", "metal/", "mlx/", "onnx/", "openvino/", "original/", "tflite/")


def is_named(name: str, patterns: Sequence[str]) -> bool:
    """Return whether the user named a file, by a pattern as ``hf download`` has them or by its folder."""
    return any(name == each or fnmatchcase(name, each) or name.startswith(f"{each.rstrip('/')}/") for each in patterns)


@dataclass(frozen=True)
class Download:
    """The names of a release's files, and what is known about those that are here.

    Attributes:
        version: The reading version, which says what the names of weights files are.
        released: All files of the release.
        present: Those that are here unchanged.
        targets: The files and folders that the configuration here points at.
        main: The file that the release names as holding the content root, if it names one.
        verified: The files here, released or not, that hold the tensors of the content root.
        is_converted: Whether those tensors may stand in for the released files that held them.
    """

    version: ReadingVersion
    released: Collection[str]
    present: Collection[str]
    targets: Collection[str] = ()
    main: str | None = None
    verified: Collection[str] = ()
    is_converted: bool = False

    @cached_property
    def _variants(self) -> list[Variant]:
        return list_variants(self.released, self.version)

    @cached_property
    def _complete(self) -> list[Variant]:
        """The variants that can be loaded. A checkpoint is not a variant of the model that it led to."""
        return [
            variant
            for variant in self._variants
            if variant.data_files and all(name in self.present for name in variant.files)
            if self.main in variant.files or find_checkpoint(variant.folder) is None
        ]

    @cached_property
    def _with_weights(self) -> set[str]:
        """The top-level folders in which a weights file is present."""
        names = (name for variant in self._variants for name in variant.data_files if name in self.present)
        return {f"{name.partition('/')[0]}/" for name in names if "/" in name}

    def list_needed(self) -> dict[str, str]:
        """Return the absent files that a loader may read, each with the reason."""
        needed = {name: "a loader may read it" for name in self.released if name not in self.present}
        for variant in self._variants:
            if self._is_replaced(variant) or self._is_converted(variant):
                needed = {name: why for name, why in needed.items() if name not in variant.files}
        needed = {name: why for name, why in needed.items() if not self._is_unused(name)}
        needed |= {name: "the configuration names it" for name in self.targets if self._is_absent(name)}
        return needed | dict(self._list_displaced())

    def list_orphans(self) -> set[str]:
        """Return the files that are here without the rest of their variant, such as an index without its shards."""
        incomplete = (variant for variant in self._variants if any(map(self._is_absent, variant.files)))
        return {name for variant in incomplete for name in variant.files if name in self.present}

    def _is_absent(self, name: str) -> bool:
        return name in self.released and name not in self.present

    def _is_unused(self, name: str) -> bool:
        """Return whether a file is a document, training state, or in a checkpoint or export that was left out."""
        folder = find_checkpoint(name) or next((each for each in _EXPORT_FOLDERS if name.startswith(each)), "")
        if is_document(name) or is_training_state(name) or is_training_state(name.removeprefix(folder)):
            return True
        is_left_out = bool(folder) and folder not in self._with_weights and folder[:-1] not in self.targets
        return is_left_out and (self.is_converted or bool(self._complete))

    def _is_replaced(self, absent: Variant) -> bool:
        """Return whether another complete variant can be loaded instead."""
        if absent.family == OTHER or any(name in self.present for name in absent.data_files):
            return False
        known = [variant for variant in self._complete if variant.family != OTHER]
        if absent.family == NATIVE:
            # An export of the whole model may be in any folder, but a pipeline's component needs weights in its own.
            exports = [each for each in known if each.family != NATIVE and not each.is_auxiliary and not absent.folder]
            beside = [each for each in known if each.folder == absent.folder and self._is_in_every_component(each)]
            return any(variant.part == absent.part for variant in beside) or (absent.part == MODEL and bool(exports))
        alike = [variant for variant in known if variant.family == absent.family]
        if not alike:
            return bool(self._complete) or self.is_converted
        is_component = absent.folder[:-1] in self.targets
        return any(each.part == absent.part and (each.folder == absent.folder or not is_component) for each in alike)

    def _is_in_every_component(self, variant: Variant) -> bool:
        """Return whether a variant such as ``fp16`` is here for all components of a pipeline that have it."""

        def list_folders(variants: Iterable[Variant]) -> set[str]:
            same = (each for each in variants if each.loader and variant.loader and each.loader[2] == variant.loader[2])
            return {each.folder for each in same if each.folder[:-1] in self.targets}

        return list_folders(self._variants) <= list_folders(self._complete)

    def _is_converted(self, absent: Variant) -> bool:
        """Return whether the verified tensors stand in for a variant, which is not so for an adapter or a head."""
        if not self.is_converted or absent.family not in (NATIVE, OTHER):
            return self.is_converted and self.main in absent.files
        if self.main in absent.files or len(self._variants) == 1:
            return True
        if absent.family == NATIVE and absent.part == MODEL:
            here = [name.removeprefix(absent.folder) for name in self.verified if name.startswith(absent.folder)]
            return bool(here) and (self.main is None or not any(name.startswith("adapter_") for name in here))
        beside = [other for other in self._variants if other.folder == absent.folder and other.family == NATIVE]
        if absent.family == NATIVE:
            return all(other.part == absent.part for other in beside)
        return self.main is None and not beside  # without a main file, all such files were copies of one model

    def _list_displaced(self) -> Iterator[tuple[str, str]]:
        """Yield the default files in whose place a loader would now open other tensors."""
        defaults = find_defaults(self._variants)
        for loader, now in find_defaults(list_variants({*self.present, *self.verified}, self.version)).items():
            before = defaults.get(loader)
            if before is None or (now.files == before.files and not any(map(self._is_absent, now.files))):
                continue
            has_same_tensors = all(name in self.verified for name in now.files) and self.main in (None, *before.files)
            if now.data_files and not has_same_tensors:
                why = f"a loader would open {quote(now.files[0])} instead, whose tensors may differ"
                is_other = now.precedence != before.precedence
                why = why if is_other else "a loader may read it"
                yield from ((name, why) for name in before.data_files if is_other or self._is_absent(name))


def choose_download(names: Sequence[str], cached: Collection[str], skipped: Sequence[str]) -> list[str]:
    """Return the files of a repository that a partial download needs: one variant, with everything that it loads.

    Raises:
        OperatingError: VERIFY-06 there are several exports, and nothing says which one is wanted.
    """
    names = [name for name in names if not is_named(name, skipped)]
    # The attestation's reading version is not known yet, so the download has to satisfy each of them.
    return sorted({name for version in list_versions() for name in _choose_files(names, cached, version)})


def _choose_files(names: Sequence[str], cached: Collection[str], version: ReadingVersion) -> set[str]:
    variants = [variant for variant in list_variants(names, version) if find_checkpoint(variant.folder) is None]
    defaults = [variant for loader, variant in find_defaults(variants).items() if not loader[2]]
    wanted = defaults or [variant for variant in variants if all(name in cached for name in variant.files)]
    models = [variant for variant in variants if variant.family != OTHER]
    if not wanted and len({(variant.family, variant.part) for variant in models}) < len(models):
        fact = f"the repository has {len(models)} variants of its weights, and none is a loader's default"
        refuse("VERIFY-06", fact, f"add the file that you want to the address, such as /{models[0].files[0]}")
    present = {name for variant in wanted or models for name in variant.files}
    return present | Download(version, names, present).list_needed().keys()
