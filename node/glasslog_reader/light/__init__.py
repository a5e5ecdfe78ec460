"""A light client that verifies log entries without storing the log (specs/protocol/light-client.md).

It needs only the base installation. Example::

    client = LightClient.open("state", policy="policy")
    client.update("https://log.example")
    entry = client.fetch("https://log.example", 42)
"""

from typing import TYPE_CHECKING

from glasslog.lazy_exports import export_lazily
from glasslog.light.epoch_transitions import Head
from glasslog.light.errors import Claim, EpochError, ForkError, LightError, RollbackError, UnknowableError

if TYPE_CHECKING:
    from glasslog_reader.light.client import LightClient
else:
    __getattr__ = export_lazily(__name__, {"glasslog_reader.light.client": ["LightClient"]})

__all__ = [
    "Claim",
    "EpochError",
    "ForkError",
    "Head",
    "LightClient",
    "LightError",
    "RollbackError",
    "UnknowableError",
]
