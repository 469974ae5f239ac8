"""The repair of character and entity references, for feeds and all other documents."""

from __future__ import annotations

import re
from html.entities import html5

__all__ = ["FORBIDDEN_CHARACTERS", "NAME", "SECTION", "ReferenceRepair"]

FORBIDDEN_CHARACTERS = re.compile("[\0-\x08\x0b\x0c\x0e-\x1f\ud800-\udfff\ufffe\uffff]")
"""The characters that XML 1.0 allows nowhere."""

_LETTERS = (
    "A-Za-z_\xc0-\xd6\xd8-\xf6\xf8-\u02ff\u0370-\u037d\u037f-\u1fff\u200c\u200d\u2070-\u218f\u2c00-\u2fef"
    "\u3001-\ud7ff\uf900-\ufdcf\ufdf0-\ufffd\U00010000-\U000effff"
)
NAME = f"[{_LETTERS}][-.0-9{_LETTERS}\xb7\u0300-\u036f\u203f\u2040]*+"
"""The pattern of a name without a prefix."""
SECTION = r"<!--.*?(?:-->|\Z)|<!\[CDATA\[.*?(?:\]\]>|\Z)|<\?.*?(?:\?>|\Z)|<!DOCTYPE[^<>\[]*+\[.*?(?:\]\s*+>|\Z)"
"""The pattern of the markup inside which nothing is escaped. It needs `re.DOTALL`."""

_REFERENCE = re.compile(
    rf"&(?!(?:amp|lt|gt|quot|apos);)(?:(?:#0*([0-9]{{1,8}})|#[xX]0*([0-9a-fA-F]{{1,8}})|({NAME}));)?"
)
_SURROGATES = re.compile("&#(5[56][0-9]{3}|xd[89ab][0-9a-f]{2});&#(5[67][0-9]{3}|xd[c-f][0-9a-f]{2});", re.IGNORECASE)


class ReferenceRepair:
    """Repairs the references in the texts of one document, and adds the kinds of its repairs to `kinds`."""

    def __init__(self, kinds: set[str], entities: set[str], forbidden: str = "", *, has_dtd: bool = False) -> None:
        """`entities` are declared, and `forbidden` replaces a reference to a forbidden character.

        If the document `has_dtd` that is not read, an unknown entity may stand for data, and is not escaped.
        """
        self._kinds, self._forbidden, self._has_dtd = kinds, forbidden, has_dtd
        self._entities = entities

    def __call__(self, text: str) -> str:
        """The text with its references repaired."""
        return _REFERENCE.sub(self._reference, _SURROGATES.sub(self._surrogates, text)) if "&" in text else text

    def _surrogates(self, references: re.Match[str]) -> str:
        """Some programs write an emoji as references to its two UTF-16 code units."""
        high, low = (int(unit[1:], 16) if unit[0] in "xX" else int(unit) for unit in references.groups())
        if not 0xD800 <= high < 0xDC00 <= low < 0xE000:
            return references[0]
        self._kinds.add("control_character")
        return f"&#{0x10000 + (high - 0xD800) * 0x400 + low - 0xDC00};"

    def _reference(self, reference: re.Match[str]) -> str:
        decimal, hexadecimal, name = reference.groups()
        if decimal or hexadecimal:
            code = int(decimal) if decimal else int(hexadecimal, 16)
            if code > 0x10FFFF or FORBIDDEN_CHARACTERS.match(chr(code)):
                self._kinds.add("control_character")
                return self._forbidden
            if "X" in reference[0]:
                self._kinds.add("html_entity")
            return reference[0].replace("X", "x")
        if name in self._entities:
            return reference[0]
        if name and f"{name};" in html5:
            self._kinds.add("html_entity")
            return "".join(f"&#{ord(character)};" for character in html5[f"{name};"])
        if name and self._has_dtd:
            return reference[0]
        self._kinds.add("bare_ampersand")
        return f"&amp;{reference[0][1:]}"
