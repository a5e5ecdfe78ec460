"""Every target by name.

Importing this imports the product whole: under atheris that has to come after instrumenting.
"""

from __future__ import annotations

from system.fuzz.target import Target
from system.fuzz.targets import (
    coins,
    connection,
    consensus,
    custody,
    formats,
    http,
    light,
    network,
    node,
    proofs,
    records,
    scitt,
    secrecy,
    values,
    weights,
    witnesses,
)

TARGETS: dict[str, Target] = {
    target.name: target
    for group in (
        values,
        consensus,
        coins,
        proofs,
        records,
        secrecy,
        network,
        node,
        http,
        connection,
        weights,
        custody,
        formats,
        witnesses,
        light,
        scitt,
    )
    for target in group.TARGETS
}
