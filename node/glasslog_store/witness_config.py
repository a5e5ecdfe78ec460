"""The ``[witnessing]`` table of a configuration file, which both a node and the reader's witness feed load."""

from __future__ import annotations

from typing import Annotated, Self
from urllib.parse import urlsplit

from pydantic import AfterValidator, BaseModel, ConfigDict, Field, model_validator

from glasslog.crypto.identity import VerifierKey
from glasslog.encoding.codec import is_name
from glasslog.errors import DecodeError
from glasslog.trust.policy import WITNESS_TYPES

WITNESSES_MAX = 16  # so that two keys each, plus 33 validators, fit in a checkpoint that standard clients accept (N4)
KEYS_MAX = 2


def check_name(value: str) -> str:
    """Validate and return a member name (specs/protocol/log.md, names)."""
    if not is_name(value):
        raise ValueError(
            "a member name has 1 to 63 of a-z, 0-9, '.' and '-', and starts and ends with a letter or digit"
        )
    return value


def _check_url(value: str) -> str:
    try:
        parts = urlsplit(value)
        is_valid = parts.scheme in ("http", "https") and parts.hostname and not parts.query and not parts.fragment
        is_valid = is_valid and (parts.port is None or parts.port > 0)
    except ValueError:
        is_valid = False
    if not is_valid or not value.isascii() or not value.isprintable() or " " in value:
        raise ValueError("not an http or https URL without a query or fragment")
    return value.rstrip("/")


def _check_key(value: str) -> str:
    try:
        key = VerifierKey.parse(value)
    except DecodeError as error:
        raise ValueError(error.fact) from None
    if key.type not in WITNESS_TYPES:
        raise ValueError("not a cosignature key (type 0x04 or 0x06)")
    return value


Name = Annotated[str, AfterValidator(check_name)]
Prefix = Annotated[str, AfterValidator(_check_url)]
Vkey = Annotated[str, AfterValidator(_check_key)]


class Section(BaseModel):
    """An immutable configuration table that rejects unknown keys."""

    model_config = ConfigDict(extra="forbid", frozen=True, strict=True)


class WitnessSettings(Section):
    """The address and keys of one witness."""

    url: Prefix = Field(description="URL prefix of the witness's add-checkpoint endpoint")
    keys: Annotated[list[Vkey], Field(min_length=1, max_length=KEYS_MAX)] = Field(
        description="the witness's verifier keys (C2SP vkeys), as its operator publishes them"
    )
    monitoring_url: Prefix | None = Field(
        default=None, description="the witness's monitoring URL prefix, if it differs from `url`"
    )

    @property
    def verifier_keys(self) -> tuple[VerifierKey, ...]:
        """The parsed verifier keys."""
        return tuple([VerifierKey.parse(key) for key in self.keys])


class Witnessing(Section):
    """The public witnesses to which ``glasslog log witness feed`` sends this log's checkpoints."""

    witnesses: dict[Name, WitnessSettings] = Field(
        default_factory=dict, max_length=WITNESSES_MAX, description="witnesses, under names of your choice"
    )
    quorum: Annotated[int, Field(ge=1, le=WITNESSES_MAX)] | None = Field(
        default=None, description="cosignatures needed before a witnessed checkpoint is served; default: a majority"
    )
    interval_ms: Annotated[int, Field(ge=100, le=86_400_000)] = Field(
        default=10_000, description="minimum time between two requests to the same witness"
    )

    @property
    def needed(self) -> int:
        """The number of distinct witnesses that must cosign a checkpoint."""
        return self.quorum or len(self.witnesses) // 2 + 1

    @model_validator(mode="after")
    def _counts_each_once(self) -> Self:
        keys = [key.key for witness in self.witnesses.values() for key in witness.verifier_keys]
        if len(set(keys)) < len(keys):
            raise ValueError("a key is listed twice, so its witness would count twice")
        if self.witnesses and self.needed > len(self.witnesses):
            raise ValueError("the quorum exceeds the number of witnesses")
        return self
