"""The ``[witnessing]`` table of a configuration file, which both a node and the reader's witness feed load."""

from __future__ import annotations

from typing import Annotated, Self
from urllib.parse import urlsplit

from pydantic import AfterValidator, BaseModel, ConfigDict, Field, model_validator

from glasslog.codec import is_name
from glasslog.errors import DecodeError
from glasslog.identity import VerifierKey
from glasslog.policy import WITNESS_TYPES

WITNESSES_MAX = 16  # with two keys each, and a quorum of the largest network, they fit a note that stock clients read
KEYS_MAX = 2


def check_name(value: str) -> str:
    """Return a member's name unchanged, or refuse it (specs/log.md, names)."""
    if not is_name(value):
        raise ValueError("a member name is 1 to 63 of a-z, 0-9, '.', '-', not at either end")
    return value


def _check_url(value: str) -> str:
    try:
        parts = urlsplit(value)
        whole = parts.scheme in ("http", "https") and parts.hostname and not parts.query and not parts.fragment
        whole = whole and (parts.port is None or parts.port > 0)
    except ValueError:
        whole = False
    if not whole or not value.isascii() or not value.isprintable() or " " in value:
        raise ValueError("not an http or https address, without query or fragment")
    return value.rstrip("/")


def _check_key(value: str) -> str:
    try:
        key = VerifierKey.parse(value)
    except DecodeError as error:
        raise ValueError(error.fact) from None
    if key.type not in WITNESS_TYPES:
        raise ValueError("a key for notes, not for cosignatures (0x04 or 0x06)")
    return value


Name = Annotated[str, AfterValidator(check_name)]
Prefix = Annotated[str, AfterValidator(_check_url)]
Vkey = Annotated[str, AfterValidator(_check_key)]


class Section(BaseModel):
    """An immutable configuration table that rejects unknown keys."""

    model_config = ConfigDict(extra="forbid", frozen=True, strict=True)


class WitnessSettings(Section):
    """One witness."""

    url: Prefix = Field(description="its submission prefix: add-checkpoint lies below it")
    keys: Annotated[list[Vkey], Field(min_length=1, max_length=KEYS_MAX)] = Field(
        description="its verifier keys (C2SP vkeys), as its operator publishes them"
    )
    monitoring_url: Prefix | None = Field(default=None, description="its monitoring prefix, where it is another")

    @property
    def verifier_keys(self) -> tuple[VerifierKey, ...]:
        """The keys, read."""
        return tuple([VerifierKey.parse(key) for key in self.keys])


class Witnessing(Section):
    """Public witnesses that this log's checkpoints are offered to by ``glasslog witness feed``."""

    witnesses: dict[Name, WitnessSettings] = Field(
        default_factory=dict, max_length=WITNESSES_MAX, description="by a name of your choice"
    )
    quorum: Annotated[int, Field(ge=1, le=WITNESSES_MAX)] | None = Field(
        default=None, description="a witnessed checkpoint is served once so many cosigned it; default: most of them"
    )
    interval_ms: Annotated[int, Field(ge=100, le=86_400_000)] = Field(
        default=10_000, description="at least this between two checkpoints that one witness is asked for"
    )

    @property
    def needed(self) -> int:
        """How many distinct witnesses make a witnessed checkpoint."""
        return self.quorum or len(self.witnesses) // 2 + 1

    @model_validator(mode="after")
    def _counts_each_once(self) -> Self:
        keys = [key.key for witness in self.witnesses.values() for key in witness.verifier_keys]
        if len(set(keys)) < len(keys):
            raise ValueError("one key is listed twice: its witness would count twice")
        if self.witnesses and self.needed > len(self.witnesses):
            raise ValueError("the quorum is more than there are witnesses")
        return self
