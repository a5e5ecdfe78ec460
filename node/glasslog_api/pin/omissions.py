"""Say which files of a model ``--include`` leaves out of a pin although a loader may read them."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from glob import escape

from glasslog.text.plurals import count_of
from glasslog_api.publish.unintended_files import list_secrets
from glasslog_api.verify.files.absent_files import Download
from glasslog_artifacts.weights.reading_versions import newest_version
from glasslog_artifacts.weights.weight_variants import is_weights_file, list_variants
from glasslog_host.shell_commands import join_words
from glasslog_host.text_files import quote

_LISTED = 12


def lacks_weights(names: Collection[str], pinned: Collection[str]) -> bool:
    """Return whether a source with the files ``names`` has weights, and none of them are pinned."""
    weights = {name for variant in list_variants(names, newest_version()) for name in variant.data_files}
    return bool(weights) and weights.isdisjoint(pinned)


def describe_omissions(names: Collection[str], pinned: Collection[str], targets: Collection[str]) -> Iterator[str]:
    """Yield a note for the weights and for the other files that are left out. ``targets`` are as in ``Pointers``."""
    # Whichever variant of the weights is pinned is the approved one, so it need not equal a loader's default.
    needed = sorted(Download(newest_version(), names, pinned, targets, verified=pinned).list_needed())
    secrets = list_secrets(needed)
    needed = [name for name in needed if name not in secrets]  # Leaving those out is what `pin` advises.
    if lacks_weights(names, pinned):
        files = ", ".join(quote(name) for name in sorted(filter(is_weights_file, set(names) - set(pinned)))[:_LISTED])
        yield f"--include leaves out all of the model's weights. Add a pattern for those that you load, among {files}."
        needed = [name for name in needed if not is_weights_file(name)]
    if not needed:
        return
    fact = f"--include leaves out {count_of(len(needed), 'file')} that a loader may read"
    if len(needed) > _LISTED:
        files = ", ".join(map(quote, sorted(needed, key=lambda name: name.count("/"))[:_LISTED]))
        yield f"{fact}, such as {files}. Add patterns for those that you load, or pin the model without --include."
    else:
        options = join_words(word for name in needed for word in ("--include", escape(name)))
        yield f"{fact}. If yours does, run the same command with `{options}` as well."
