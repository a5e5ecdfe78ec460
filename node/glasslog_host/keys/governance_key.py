"""Open the location of a governance key: a folder, or a PKCS#11 token from which it cannot be extracted."""

from __future__ import annotations

from collections.abc import Generator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

from glasslog_host.errors import OperatingError
from glasslog_host.install_hints import advise_extra
from glasslog_host.keys.pkcs11_uri import TokenUri, is_uri

if TYPE_CHECKING:
    from glasslog_host.keys.pkcs11_keys import Token

type Governance = Path | Token


@contextmanager
def open_governance(named: str | Path) -> Generator[Governance]:
    """Yield the folder or token that ``--governance`` names, and log out of a token afterwards.

    Raises:
        OperatingError: PKCS11-01 the URI is invalid, EXTRA-01 python-pkcs11 is not installed.
    """
    if isinstance(named, Path) or not is_uri(named):
        yield Path(named)
        return
    with open_token(TokenUri.parse(named)) as token:
        yield token


@contextmanager
def open_token(uri: TokenUri, logins: Path | None = None, *, retries_pin: bool = False) -> Generator[Token]:
    """Yield a token, and log out of it afterwards. The arguments are those of ``Token``.

    Raises:
        OperatingError: EXTRA-01, python-pkcs11 is not installed.
    """
    try:
        from glasslog_host.keys.pkcs11_keys import Token
    except ModuleNotFoundError as error:
        fact = "a key in a token needs the Python package python-pkcs11"
        raise OperatingError("EXTRA-01", fact, advise_extra("pkcs11")) from error
    with closing(Token(uri, logins, retries_pin=retries_pin)) as token:
        yield token


def describe_token_key(token: Token) -> str:
    """Describe which token has a member's governance key, and whether the key was just created."""
    return f"{token.uri}: the governance key, {'made in' if token.has_made_key else 'found in'} {token}"
