"""Ask a member's node whether entries wait for its byte budget, so that the log may lack what was submitted."""

from __future__ import annotations

import json
from contextlib import suppress
from typing import Any, cast

from glasslog_host.errors import OperatingError
from glasslog_host.http.submission_client import read_budget_wait
from glasslog_lab.client import Client


def fetch_budget_wait(client: Client) -> int:
    """Return the seconds until the budget has paid for all waiting entries; 0 if the node does not say."""
    with suppress(OperatingError, ValueError):
        if isinstance(status := json.loads(client.fetch("/v1/status")), dict):
            return read_budget_wait(cast("dict[str, Any]", status))
    return 0
