"""Custom headers of webhooks. Their values are credentials: no error or attempt shows them."""

from __future__ import annotations

import re
from collections.abc import Mapping
from urllib.parse import urlsplit

from sardonyx.errors import SettingsError

__all__ = ["check_headers"]

_MOST = 20
_BYTES = 8192
_RESERVED = re.compile(
    r"(webhook|content|proxy)-.*|host|connection|keep-alive|transfer-encoding|te|trailer|upgrade|expect|accept-encoding"
)


def check_headers(headers: Mapping[str, str], url: str) -> None:
    """Raise `SettingsError` for headers that HTTP forbids, or that would change signature, routing or framing."""
    if len(headers) > _MOST or sum(len(name) + len(value) for name, value in headers.items()) > _BYTES:
        raise SettingsError(f"an endpoint may have {_MOST} headers, of {_BYTES:,} bytes together")
    seen: set[str] = set()
    for name, value in headers.items():
        if not re.fullmatch(r"[\w-]+", name, re.ASCII):
            raise SettingsError("the name of a header may have letters, digits, '-' and '_'")
        key = name.lower().replace("_", "-")  # the same to CGI and WSGI
        if _RESERVED.fullmatch(key):
            raise SettingsError(f"the header {name} is reserved")
        if key in seen:
            raise SettingsError(f"the header {name} is given twice")
        if not (value.isascii() and value.isprintable()):
            raise SettingsError(f"the value of the header {name} must be printable ASCII")
        seen.add(key)
    if "authorization" in seen and "@" in urlsplit(url).netloc:
        raise SettingsError("give credentials in the URL or in the header Authorization, not in both")
