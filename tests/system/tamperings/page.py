"""Render the table as ``tamperings.md``, which ``python -m system.tamperings`` writes and a test checks."""

from __future__ import annotations

from typing import Any

from support.paths import SPECS
from system.tamperings.catalogue import ORIGINALS
from system.tamperings.row import Original, Tampering

PAGE = SPECS / "reference/tamperings.md"
HEAD = """# What an audit catches

This page lists {count} ways to alter a log, or what is made of one, and how each is found.
You need it to judge what a clean audit means.
Read [auditing](../protocol/auditing.md) first for the verdicts.

The test suite does each of these things to something honest, which passes as long as nobody touches it.
It asks that exactly this rule names exactly this place.
What is found as a consequence is left out here: another leaf makes another tile, another root, another checkpoint.

An audit ends with status 1, *broken*, unless the row says otherwise.
Status 2 means that something is missing or cannot be read, and 3 that the log is whole but nobody vouches for it.

*Found by* is the rule or code that is printed.
`replay` says that a report, made again, is another one.

| rule or code | page about it |
|---|---|
| AUDIT, CLOCK | [auditing](../protocol/auditing.md) |
| rules with a name, such as `step-gap` | [claims](../protocol/claims.md) |
| BUNDLE, PROOF, NOTE, POLICY | [the log](../protocol/log.md), *Checkpoints* and *Proofs* |
| SEAL | [secrecy](../protocol/secrecy.md) |
| STEP, RECORD | [custody](../protocol/custody.md) |
| RECEIPT | [receipts](../protocol/receipts.md) |
| MIRROR | [mirror](../protocol/mirror.md) |
| REPORT | [report](../protocol/report.md) |
| LIGHT | [light client](../protocol/light-client.md) |

*At* is a leaf's index in the log of the test, or the words by which the message names the place.
In a history it is what is stated there.

## What is not here, because no audit can find it

- A statement that is untrue and contradicts nothing in the log.
- What was never stated, such as a training that nobody logged.
- An older copy of a log, whole and rightly signed.
  It is what it says, as of then: compare its time with today's.
- Another history that was shown to somebody else, as long as nobody compares the two (`audit --against`).
- Who held a key that signed.
"""


def render() -> str:
    """Return the page."""
    count = sum(len(original.rows) for original in ORIGINALS)
    return "\n".join([HEAD.format(count=count), *map(_section, ORIGINALS)])


def _section(original: Original[Any]) -> str:
    rows = "\n".join(map(_row, original.rows))
    return f"## {original.title}\n\n{original.about}\n\n| what is done | found by | at |\n|---|---|---|\n{rows}\n"


def _row(row: Tampering[Any]) -> str:
    ends = "" if row.status == 1 else f"; status {row.status}"
    return f"| {row.what} | `{row.code}` | {row.shown or row.at}{ends} |"
