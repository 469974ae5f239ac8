"""The free text of a document, laid out as its sender meant it."""

from __future__ import annotations

import re

from sardonyx._core import displayed_text, has_markup

__all__ = ["laid_out", "with_bullets"]

_BULLET = re.compile(r" (?=\* [A-Z][A-Z /]{1,40}\.\.\.)")


def laid_out(text: str) -> str:
    """Plain text that keeps its line breaks, without indentation. Some senders write HTML into fields for text.

    >>> laid_out("Fire<br />Cox Street"), laid_out("  Wind <b 30\\n\\n\\n  * Stay in.")
    ('Fire\\nCox Street', 'Wind <b 30\\n\\n* Stay in.')
    """
    if has_markup(text, is_expected=False):
        text = displayed_text(text, line_breaks=True, links=True)
    lines = "\n".join(" ".join(line.split()) for line in text.splitlines())
    return with_bullets(re.sub(r"\n{3,}", "\n\n", lines).strip())


def with_bullets(text: str) -> str:
    """A line for each item of a weather bulletin whose sender joined them.

    >>> with_bullets("Gale. * WINDS...2 * 20 knots. * TIMING...Tonight.")
    'Gale.\\n* WINDS...2 * 20 knots.\\n* TIMING...Tonight.'
    """
    return _BULLET.sub("\n", text)
