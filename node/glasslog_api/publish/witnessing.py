"""Get the cosignatures of a node's witnesses from within a command, for a log without a feeder (witnessing.md, N9)."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import structlog
import trio

from glasslog.codes import find_next_step
from glasslog.errors import UndecidedError
from glasslog.policy import Policy
from glasslog.witness_protocol import check_witnesses
from glasslog_host.errors import StoreError, refuse
from glasslog_host.node_address import ConfiguredNode
from glasslog_host.static_log_files import LogFolder
from glasslog_node.config import load_config
from glasslog_reader._sources.http_log import LogAddress
from glasslog_reader._witnessing.feeder import Feeder
from glasslog_reader._witnessing.published_log import Log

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
    folder, add = LogFolder(settings.witnessed), f'add them to {config} as [witnessing.witnesses."NAME"], {_AGAIN}'
    quiet = structlog.wrap_logger(structlog.ReturnLogger())  # the error below reports what the feeder would log
    try:
        with folder.locked():
            if not settings.witnessing.witnesses:
                refuse("WITNESS-10", f"your trust policy requires witnesses, but {config} names none", add)
            log = Log(str(settings.data), lambda: closing(LogAddress(url)), slow=True)
            feeder = Feeder(log, settings.witnessing, folder, quiet)
            is_witnessed, note = _run_once(feeder), folder.note("checkpoint")
    except StoreError as error:
        if error.code != "MIRROR-07":
            raise
        return False
    refusals = {state.name: state.trouble for state in feeder.standings if state.trouble is not None}
    try:
        if is_witnessed and note is not None:
            check_witnesses(note, policy)
            return True
    except UndecidedError as error:
        if not refusals:
            refuse("WITNESS-10", f"{config} does not name the witnesses of your trust policy: {error.fact}", add)
    code = next(iter(refusals.values())).code
    fact = "; ".join(f"the witness {name} did not cosign: {refusal}" for name, refusal in refusals.items())
    return refuse(code, fact, f"{_STEPS.get(code) or find_next_step(code)}, {_AGAIN}")


def _run_once(feeder: Feeder) -> bool:
    try:
        return trio.run(feeder.run_once)
    except ExceptionGroup as group:  # each witness has its own task
        raise group.exceptions[0] from None
