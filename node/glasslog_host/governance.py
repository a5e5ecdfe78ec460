"""Where an institute's governance key lies: in a folder, or in a PKCS#11 token that never gives it out."""

from __future__ import annotations

from collections.abc import Generator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, TypeAlias

from glasslog_host.errors import OperatingError
from glasslog_host.installation import advise_extra
from glasslog_host.pkcs11_uri import TokenUri, is_uri

if TYPE_CHECKING:
    from glasslog_host.pkcs11_keys import Token

Governance: TypeAlias = "Path | Token"


@contextmanager
def open_governance(named: str | Path) -> Generator[Governance]:
    """Yield the folder or token that ``--governance`` names. Nobody stays logged in to a token afterwards.

    Raises:
        OperatingError: PKCS11-01 the URI is none, EXTRA-01 the package that speaks to tokens is not installed.
    """
    if isinstance(named, Path) or not is_uri(named):
        yield Path(named)
        return
    uri = TokenUri.parse(named)
    try:
        from glasslog_host.pkcs11_keys import Token
    except ModuleNotFoundError as error:
        fact = "a key in a token needs the Python package python-pkcs11"
        raise OperatingError("EXTRA-01", fact, advise_extra("pkcs11")) from error
    with closing(Token(uri)) as token:
        yield token


def describe_token_key(token: Token) -> str:
    """Return the line that says where a key lies that was just taken for a member."""
    return f"{token.uri}: the governance key, {'made in' if token.has_made_key else 'found in'} {token}"
