"""Decode the percent escapes of URLs (RFC 3986). The protocol may not import ``urllib``, which can also do I/O."""

import re

_ESCAPE = re.compile(rb"%([0-9A-Fa-f]{2})")


def unquote_bytes(data: bytes) -> bytes:
    """Replace each escape by its byte. A percent sign without two hexadecimal digits is kept."""
    return _ESCAPE.sub(lambda escape: bytes([int(escape[1], 16)]), data)


def unquote(text: str) -> str:
    """Decode the escapes as UTF-8, with U+FFFD for what is malformed."""
    return unquote_bytes(text.encode(errors="surrogatepass")).decode(errors="replace") if "%" in text else text
