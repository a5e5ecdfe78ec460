"""Re-export the light client, ``glasslog_reader.light``, at its original path."""

from glasslog_reader.light import (
    Claim,
    EpochError,
    ForkError,
    Head,
    LightClient,
    LightError,
    RollbackError,
    UnknowableError,
)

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
