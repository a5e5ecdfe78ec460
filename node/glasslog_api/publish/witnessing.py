"""Get the cosignatures of a node's witnesses from within a command, for a log without a feeder (witnessing.md, N9)."""

from __future__ import annotations

import time
from collections.abc import Mapping
from contextlib import closing, nullcontext
from pathlib import Path

import structlog
import trio

from glasslog.codes import find_next_step
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.signed_note import Note
from glasslog.errors import ProtocolError, UndecidedError
from glasslog.trust.policy import Policy
from glasslog.trust.witness_protocol import check_witnesses
from glasslog_host.errors import OperatingError, StoreError, refuse
from glasslog_host.files.checked_folder import CheckedFolder
from glasslog_host.files.static_log_files import LogFolder
from glasslog_host.node_address import ConfiguredNode
from glasslog_node.config import load_config
from glasslog_reader.sources import Upstream
from glasslog_reader.sources.http_log import LogAddress
from glasslog_reader.witnessing.feeder import Feeder, RefusedError
from glasslog_reader.witnessing.published_log import Log, read_note
from glasslog_store.witness_config import Witnessing

_FEEDER_SECONDS = 20.0
_POLL_SECONDS = 0.1
_AGAIN = "then run the same command again; it logs nothing twice"
_STEPS = {  # the usual steps for these codes are for a feeder that keeps trying
    "WITNESS-04": "check the witness's URL or contact its operator",
    "WITNESS-08": "check that this is the log's newest store and not a restored or copied one",
}


def feed_witnesses(config: Path, policy: Policy) -> bool:
    """Submit a running node's checkpoint to the witnesses that it names. Return False if another process is doing so.

    Raises:
        OperatingError: WITNESS-10 the configuration lacks the policy's witnesses; WITNESS-nn too few cosigned.
        ForkedError: WITNESS-05 the log does not extend a checkpoint that a witness cosigned.
    """
    settings, url = load_config(config), ConfiguredNode.read(config).url
    folder = CheckedFolder(settings.witnessed)
    add = f'add them to {config} as [witnessing.witnesses."NAME"], {_AGAIN}'
    log = Log(str(settings.data), lambda: closing(LogAddress(url)), slow=True)
    if (fed := _feed(log, settings.witnessing, folder)) is None:
        return False
    if not settings.witnessing.witnesses:  # only now, because a feeder may run with a configuration of its own
        refuse("WITNESS-10", f"your trust policy requires witnesses, but {config} names none", add)
    (is_witnessed, refusals), note = fed, folder.note("checkpoint")
    try:
        if is_witnessed and note is not None:
            check_witnesses(note, policy)
            return True
    except UndecidedError as error:
        if not refusals:
            refuse("WITNESS-10", f"{config} does not name the witnesses of your trust policy: {error.fact}", add)
    code = next(iter(refusals.values())).code
    return refuse(code, _describe_refusals(refusals), f"{_STEPS.get(code) or find_next_step(code)}, {_AGAIN}")


def witness_export(config: Path, store: Upstream) -> str | None:
    """Submit an open store's checkpoint to the witnesses in its node's configuration. Return a warning if that fails.

    The export goes on in any case, because it may carry a withdrawal.
    """
    try:
        settings = load_config(config)
        if not settings.witnessing.witnesses:
            return None
        folder = CheckedFolder(settings.witnessed)
        log = Log(store.label, lambda: nullcontext(store), slow=False)
        cause = _submit_once(log, settings.witnessing, folder)
    except (OperatingError, ProtocolError) as error:
        cause = f"{error.code} {error.fact}"
    if cause is None:
        return None
    effect = "Readers who require witnesses honour its withdrawals, but accept no new approval until it is cosigned"
    return f"the exported checkpoint is not witnessed: {cause}. {effect}. Next: check the witnesses, and export again"


def _submit_once(log: Log, witnessing: Witnessing, folder: LogFolder) -> str | None:
    """Return why a log's checkpoint is not witnessed; None if it is. A running feeder gets some time to do the work."""
    size, deadline = Checkpoint.parse(Note.parse(read_note(log) or b"").text).size, time.monotonic() + _FEEDER_SECONDS
    while (fed := _feed(log, witnessing, folder)) is None:
        if (note := folder.note("checkpoint")) is not None and Checkpoint.parse(note.text).size >= size:
            return None
        if time.monotonic() >= deadline:
            return f"another process is contacting the witnesses, and got no answer within {_FEEDER_SECONDS:g} s"
        time.sleep(_POLL_SECONDS)
    is_witnessed, refusals = fed
    return None if is_witnessed else _describe_refusals(refusals)


def _feed(log: Log, witnessing: Witnessing, folder: LogFolder) -> tuple[bool, dict[str, RefusedError]] | None:
    """Return whether a quorum cosigned, and the refusals by witness; None if another process is feeding them."""
    quiet = structlog.wrap_logger(structlog.ReturnLogger())  # the caller reports what the feeder would log
    try:
        with folder.locked():
            feeder = Feeder(log, witnessing, folder, quiet)
            is_witnessed = _run_once(feeder)
    except StoreError as error:
        if error.code != "MIRROR-07":
            raise
        return None
    return is_witnessed, {state.name: state.trouble for state in feeder.standings if state.trouble is not None}


def _describe_refusals(refusals: Mapping[str, RefusedError]) -> str:
    return "; ".join(f"the witness {name} did not cosign: {refusal}" for name, refusal in refusals.items())


def _run_once(feeder: Feeder) -> bool:
    try:
        return trio.run(feeder.run_once)
    except ExceptionGroup as group:  # each witness has its own task
        raise group.exceptions[0] from None
