"""Ask each reader about a generated log, and return its answer in the oracle's terms."""

import json
import os
from functools import cache
from pathlib import Path
from typing import NamedTuple
from unittest.mock import patch

import glasslog
from glasslog.audit import audit
from glasslog.claims import Claims
from glasslog.claims.index.claim_store import MemoryClaimStore
from glasslog.claims.verdict.release_status import release_status
from glasslog_api.monitor import runner
from glasslog_api.monitor.watchlist import Watchlist, read_watches
from glasslog_api.publish.plan import ReleasePlan
from glasslog_host.errors import OperatingError
from glasslog_reader.auditing.auditor import measure_software

NEVER_STALE = 10**10  # the log's clock is fixed
_measure_software_once = cache(measure_software)


class Verdict(NamedTuple):
    """What `verify` said. `index` is that of the release that it compared the files with, if it found one."""

    status: int
    index: int | None
    objections: set
    reasons: set
    warnings: set


def read_objections(values):
    """Return JSON objections as pairs of a code and indices."""
    return {(value["code"], tuple(value["indices"])) for value in values}


def read_statuses(values):
    """Return the objections in a JSON `release_status` by the log index of their release."""
    return {value["index"]: read_objections(value["objections"]) for value in values}


def audit_world(world):
    """Return the claims of a published log."""
    claims = Claims(MemoryClaimStore())
    report = audit(world.source(), world.policy, listener=claims)
    assert report.findings.kept == []
    return claims


def list_objections(claims, index, trusted_as=None):
    """Return the JSON objections of the verdict function to the release at a log index."""
    status = release_status(claims, claims.with_publishers.at(index), trusted_as)
    return [objection.to_value() for objection in status.objections]


def run_verify(folder, publisher, site, policy, *, strict=False):
    # Generated logs share an origin and keys, so `verify` would take one for a fork of the last that it saw.
    state = {"XDG_STATE_HOME": str(Path(site).absolute().with_name(f"{Path(site).name}.state"))}
    try:
        with patch.dict(os.environ, state):
            model = glasslog.verify(
                folder, publisher=publisher, log=site, policy=policy, strict=strict, max_age=NEVER_STALE
            )
    except glasslog.VerificationError as error:
        index = None if error.release is None else error.release.log_index
        reasons = {reason.code for reason in error.reasons}
        return Verdict(error.status, index, read_objections(error.objections), reasons, set())
    warnings = {warning.code for warning in model.warnings}
    return Verdict(0, model.release.log_index, read_objections(model.objections), set(), warnings)


def run_monitor(site, policy, state, watched):
    """Run the monitor once on pairs of an author and weights, and return the new alerts."""
    depends_on = [f"{author}={weights.hex()}" for author, weights in watched]
    watchlist = Watchlist(*read_watches((), (), depends_on, None))
    options = runner.MonitorOptions([str(site)], policy, state, watchlist, NEVER_STALE)
    alerts, notes = [], []
    sinks = {"output": lambda queued: alerts.append(json.loads(queued.line))}
    # Hashing glasslog's own source, at each start, would take longer than the rest of the run.
    with (
        patch.object(runner, "measure_software", _measure_software_once),
        runner.open_monitor(options, sinks, notes.append) as monitor,
    ):
        monitor.run_once()
        assert monitor.is_healthy, notes
        assert not monitor.halted
    return alerts


def read_alerts(alerts, weights):
    """Return the objections in the alerts about some weights."""
    details = [alert["details"] for alert in alerts if alert["details"].get("objection")]
    return read_objections(each["objection"] for each in details if each["watched"]["root"] == weights.hex())


def is_refused_by_publish(own_entries, download):
    """Return whether `publish` refuses a download because its author withdrew the weights."""
    plan = ReleasePlan("new-name", "1", "MIT", download.measured, own_entries, print, ())
    try:
        plan.check_not_withdrawn()
    except OperatingError as error:
        if error.code != "PUBLISH-05":
            raise
        return True
    return False
