"""`Charset`: which characters the text columns of a database can hold."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from functools import lru_cache, partial
from weakref import WeakKeyDictionary, proxy

import sqlalchemy as sa

__all__ = ["MOVE_TO_UTF8", "Charset", "charset_of", "detect", "json_parameter"]

MOVE_TO_UTF8 = "move the store to a UTF8 database with pg_dump and pg_restore"
_SINGLE_BYTE = re.compile(r"LATIN\d+|ISO_8859_\d|WIN\d+|KOI8[RU]")
"""Encodings of PostgreSQL whose characters are exactly those of Python's codec."""
_NEVER_HELD = re.compile("[\0\ud800-\udfff]")
_CACHED_CHARACTERS = 65_536


class Charset:
    r"""The repertoire of a server encoding. Thread-safe.

    >>> [Charset(name).escaped("é€\0") for name in ("LATIN1", "WIN1252", "KOI8R", "UTF8")]
    ['é\\u20ac\\u0000', 'é€\\u0000', '\\u00e9\\u20ac\\u0000', 'é€\\u0000']
    """

    def __init__(self, name: str, ask_server: Callable[[str], bool] = lambda _character: True) -> None:
        """`ask_server` decides on a character of a multibyte encoding, for which Python's codecs differ."""
        self.name = name
        self.is_limited = name not in ("UTF8", "SQL_ASCII")
        """Whether it lacks characters of XML. SQL_ASCII keeps the bytes of UTF-8 as they are."""
        if _SINGLE_BYTE.fullmatch(name):
            ask_server = partial(_is_encodable, name.replace("WIN", "cp").replace("KOI8", "koi8_"))
        self._has = lru_cache(_CACHED_CHARACTERS)(ask_server)

    def missing(self, text: str) -> set[str]:
        """The characters of a text that the database cannot hold."""
        if text.isascii() and "\0" not in text:
            return set()
        found = set(_NEVER_HELD.findall(text))
        if self.is_limited:
            found.update(character for character in set(text) - found if character > "~" and not self._has(character))
        return found

    def escaped(self, text: str) -> str:
        """A text with JSON's escapes in place of the `missing` characters. JSON keeps its meaning."""
        missing = self.missing(text)
        return (
            text.translate({ord(character): json.dumps(character)[1:-1] for character in missing}) if missing else text
        )

    def refusal(self, what: str, text: str | None) -> str | None:
        """The message of a dead letter, if a text has a character that only this encoding lacks."""
        if not (self.is_limited and text and (missing := self.missing(text))):
            return None
        character = f"U+{ord(min(missing)):04X}"
        return f"{what} has the character {character}, which the database's encoding {self.name} lacks; {MOVE_TO_UTF8}"


_UNICODE = Charset("UTF8")
_detected: WeakKeyDictionary[sa.Dialect, Charset] = WeakKeyDictionary()
"""Each engine has its own dialect object, which is all that a column's type gets to see."""


def detect(connection: sa.Connection) -> None:
    """Note the encoding of a PostgreSQL database, for `charset_of` its engine."""
    name = connection.exec_driver_sql("SHOW server_encoding").scalar_one()
    _detected[connection.dialect] = Charset(name, partial(_is_accepted, proxy(connection.engine)))


def charset_of(dialect: sa.Dialect) -> Charset:
    """The charset of a store, given the dialect of its engine or connection."""
    return _detected.get(dialect, _UNICODE)


def json_parameter(connection: sa.Connection, value: object) -> str:
    """JSON for the database to take apart. In SQL_ASCII, PostgreSQL refuses the escapes of non-ASCII characters."""
    return json.dumps(value) if charset_of(connection.dialect).name == "UTF8" else json.dumps(value, ensure_ascii=False)


def _is_encodable(codec: str, character: str) -> bool:
    return bool(character.encode(codec, "ignore"))


def _is_accepted(engine: sa.Engine, character: str) -> bool:
    """Ask on another connection, since a refusal would abort the caller's transaction."""
    try:
        with engine.connect().execution_options(reads=True) as connection:
            return bool(connection.exec_driver_sql("SELECT %s::text", (character,)).scalar() == character)
    except sa.exc.DataError:
        return False
