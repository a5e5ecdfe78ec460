"""Parse the option ``--expires``."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta

from glasslog_host.errors import refuse


def parse_expiry(text: str) -> datetime:
    """Return the future time that a duration or a date names, or raise ``OperatingError`` CONFIG-05."""
    now = datetime.now(UTC).replace(microsecond=0)
    try:
        span = re.fullmatch(r"([0-9]{1,5})([dh])", text)
        hours = 0 if span is None else int(span[1]) * (24 if span[2] == "d" else 1)
        moment = now + timedelta(hours=hours) if span else datetime.fromisoformat(text)
        moment = moment.astimezone(UTC) if moment.tzinfo else moment.replace(tzinfo=UTC)
    except ValueError, OverflowError:
        refuse("CONFIG-05", f"--expires {text[:40]!r} is neither a duration nor a date", "use --expires 90d")
    if moment <= now:
        refuse("CONFIG-05", f"--expires {text} is not in the future", "use --expires 90d")
    return moment
