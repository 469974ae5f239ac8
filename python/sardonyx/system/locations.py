"""Tells local paths from URIs, so that `s3a://bucket/x` never becomes the local directory `./s3a:/bucket/x`."""

from __future__ import annotations

import os
import re
import sys
from pathlib import Path
from urllib.parse import unquote

from sardonyx.errors import SettingsError

__all__ = ["is_postgresql_url", "is_remote", "local_path", "path_of_uri", "redacted", "uri_scheme"]

# One slash is enough, because `pathlib` collapses two. One letter is a Windows drive.
_SCHEME = re.compile(r"([A-Za-z][A-Za-z0-9+.-]+):(?:/|$)")
_LOCAL_FILE = re.compile(r"file:(?://(?:localhost)?|(?!//))(/.*)", re.IGNORECASE | re.DOTALL)


def uri_scheme(value: str | os.PathLike[str]) -> str | None:
    """The scheme of a URI in lower case, or `None` for a path.

    >>> uri_scheme("s3a://bucket/x"), uri_scheme(Path("s3a://bucket/x")), uri_scheme("runs/10:30")
    ('s3a', 's3a', None)
    """
    found = _SCHEME.match(os.fspath(value))
    return found[1].lower() if found else None


def is_remote(value: object) -> bool:
    """Whether a value is a URI other than `file:`."""
    return isinstance(value, str | os.PathLike) and uri_scheme(value) not in (None, "file")


def is_postgresql_url(location: str) -> bool:
    """Whether a location has one of libpq's two schemes, or that of a PostgreSQL driver of SQLAlchemy."""
    return re.match(r"postgres(?:ql(?:\+\w+)?)?://", location) is not None


def redacted(location: str) -> str:
    """A path as it is, or a URI without credentials and query, for messages.

    It hides more than `public_url` in `inputs/feeds/links.py`, whose results are the stored names of sources.
    `urlsplit` would take a password with a slash for a part of the path.

    >>> redacted("postgresql://ann:a/secret@db/shop?sslpassword=secret"), redacted("what?.db")
    ('postgresql://***@db/shop', 'what?.db')
    """
    if uri_scheme(location) is None:
        return location
    # An `@` in a secret parameter would otherwise be taken for the end of the credentials.
    location = re.sub(r"([?&])\w*(?:password|secret|_key)=.*", r"\1", location, flags=re.DOTALL)
    return re.sub(r"(:/+)[^/]*:[^@]*@(?:[^/?]*@)?", r"\1***@", location, count=1).partition("?")[0]


def path_of_uri(quoted: str) -> Path:
    """The file that the path of a `file:` URI names. On Windows, that of `file:///C:/data` is `C:/data`."""
    path = unquote(quoted)
    return Path(re.sub("^/(?=[A-Za-z]:)", "", path) if sys.platform == "win32" else path)


def local_path(value: str | os.PathLike[str], what: str) -> Path:
    """`value`, a path or a `file:` URI, as a path. Does not touch the file system; thread-safe.

    Args:
        value: What the user gave. Pass it before resolving it or joining it to a directory, which hides a scheme.
        what: The setting, flag or argument, as the error message should name it.

    Raises:
        SettingsError: `value` is any other URI, or a `file:` URI of another host.

    >>> local_path("file:///data/my%20index", "--index").as_posix()
    '/data/my index'
    """
    text = os.fspath(value)
    if uri_scheme(text) is None:
        return Path(text)
    if local := _LOCAL_FILE.fullmatch(text):
        return path_of_uri(local[1])
    shown = redacted(text)
    raise SettingsError(
        f"{what} must be a local path, but {shown!r} is a URI: give a path on a local or mounted file system "
        "(an absolute one, if a directory really has such a name)"
    )
