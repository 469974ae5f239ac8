"""Entities from a DTD that the user names.

The declarations that a document uses are copied into its internal subset. So it stands alone wherever it goes next, and
the parser expands them within its usual limits.
"""

from __future__ import annotations

import codecs
import os
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property

import pyarrow as pa

from sardonyx import _core
from sardonyx.errors import SettingsError
from sardonyx.inputs.dtd import load, load_lxml

__all__ = ["Entities"]

_DECLARATION = re.compile(r"""<!ENTITY\s+([^\s%<]+)\s+(?:"([^"]*+)"|'([^']*+)')?""")
_WIDE = {codecs.BOM_UTF16_LE: "utf-16-le", b"<\0": "utf-16-le", codecs.BOM_UTF16_BE: "utf-16-be", b"\0<": "utf-16-be"}


@dataclass(frozen=True)
class Entities:
    """The internal general entities of a DTD.

    >>> Entities.read('<!ENTITY uuml "ü"> <!ENTITY auml "ä">').declare(b"<a>K&uuml;ste</a>")
    b'<!DOCTYPE a [<!ENTITY uuml "&#252;">]><a>K&uuml;ste</a>'
    """

    texts: Mapping[str, str]
    """The replacement text of each name."""
    missing: tuple[str, ...] = field(default=(), compare=False)
    """The files that the DTD includes, and that could not be opened."""

    @classmethod
    def read(cls, dtd: str | os.PathLike[str]) -> Entities:
        """Read a file with the local files that it includes, or text. Raises `SettingsError`, `MissingExtraError`."""
        try:
            tree, missing = load(dtd)
        except SettingsError as error:
            raise SettingsError(f"dtd: {error.message}") from None
        # lxml lists parameter entities among the others; only its serialisation tells them apart.
        written = _DECLARATION.findall(load_lxml().tostring(tree, encoding="unicode"))
        general = {(name, double or single) for name, double, single in written}
        declared = tree.docinfo.internalDTD.iterentities()
        return cls({each.name: each.content for each in declared if (each.name, each.orig) in general}, missing)

    def declare(self, payload: bytes) -> bytes:
        """A document with the declarations that it uses and lacks. Its encoding and line numbers stay."""
        if not self.texts or b"&" not in payload:
            return payload
        if (encoding := _WIDE.get(payload[:2])) is None:
            return self._compiled.declare(payload) or payload
        try:
            declared = self._compiled.declare(payload.decode(encoding).encode())
        except UnicodeDecodeError:
            return payload  # the parser reports it
        return payload if declared is None else declared.decode().encode(encoding)

    def declare_each(self, records: pa.BinaryArray) -> pa.BinaryArray:
        """The same for records in UTF-8."""
        return self._compiled.declare_each(records) if self.texts else records

    @cached_property
    def _compiled(self) -> _core.Entities:
        return _core.Entities(list(self.texts.items()))

    def __reduce__(self) -> tuple[type[Entities], tuple[Mapping[str, str], tuple[str, ...]]]:
        """Another process compiles the texts again."""
        return Entities, (self.texts, self.missing)
