"""Tell a pinner how to record the names and references that an unchanged pin lacks (pins.md, PN5 and PN9).

An unchanged source is never logged again unless the pinner asks for that, because scripts rely on it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress

from glasslog.predicates._source_names import list_former_sources
from glasslog.predicates.pin import HUB_PREFIX, Pin, digest_source
from glasslog_api.pin.source_files import SourceFiles
from glasslog_api.pin.targets import Target, is_selected
from glasslog_api.verify.search.pinned_references import list_pinned_references
from glasslog_artifacts.hub.hub_addresses import DEFAULT_BRANCH
from glasslog_artifacts.weights.loader_references import format_address
from glasslog_host.errors import OperatingError
from glasslog_host.shell_commands import format_command


def describe_unrecorded(
    pin: Pin, target: Target, present: str, files: SourceFiles, find_present_name: Callable[[str], str | None]
) -> Iterator[str]:
    """Yield a note if a new pin of the same commit would record more. ``present`` is the Hub's name for the source."""
    recorded = set(map(digest_source, (pin.source, *list_former_sources(pin.evidence))))
    sources = {digest_source(each): each for each in (target.source, present)}
    missing = [f"the name {each.removeprefix(HUB_PREFIX)}" for key, each in sources.items() if key not in recorded]
    short = present.rpartition("/")[2]
    # The pin is intact, so a Hub that does not answer is no error. `--all` does not ask, to spare its rate limit.
    with suppress(OperatingError):
        is_unknown = digest_source(HUB_PREFIX + short) not in {*recorded, *sources}
        redirected = find_present_name(short) if is_unknown and not target.is_watched else None
        if redirected is not None and digest_source(HUB_PREFIX + redirected) == digest_source(present):
            missing.append(f"the name {short}")
    with suppress(OperatingError):
        pinned = {name for name in files.names if is_selected(name, pin.include)}
        if not any(list_pinned_references(pin)) and files.read_pointers(pinned).references:
            missing.append("the model's references")
    if missing:
        what = " and ".join(missing)
        # A pin without its tag or branch would make the commit one that the plain name can mean.
        revision = target.revision if pin.revision in (None, DEFAULT_BRANCH) else pin.revision
        address = format_address(target.source.removeprefix(HUB_PREFIX), revision)
        command = format_command("pin", address, include=target.include, description=f"Records {what}")
        yield f"The pin does not record {what}. To log a pin that does, run `{command}`."
