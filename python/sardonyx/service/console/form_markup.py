"""Adds tickets to the forms of a rendered page, and fills a refused form in again.

Templates escape all data, so every tag in a page comes from a template, with its attributes in double quotes.
A password is never filled in, nor is a control with `data-secret`. The value of that attribute is shown instead.
"""

from __future__ import annotations

import re
import secrets
import zlib
from collections import Counter
from collections.abc import Sequence
from html import escape, unescape
from typing import NamedTuple, Self

__all__ = ["TICKET_FIELD", "Refusal", "Ticket", "with_retry", "with_tickets"]

TICKET_FIELD = "form_ticket"
_TICKET = re.compile(r"([0-9a-f]{32}) ([0-9]{1,10}-[0-9]{1,6}) (|/(?![/\\])[!-~]{0,4000})")
_ATTRIBUTES = r'(?:[^>"]|"[^"]*")*+'
_ATTRIBUTE = re.compile(r'\s([^\s=]+)(?:="([^"]*)")?')
_FORM = re.compile(rf"<form\b({_ATTRIBUTES})>(.*?)</form>", re.DOTALL)
_CONTROL = re.compile(rf"<input\b({_ATTRIBUTES})>|<(select|textarea)\b({_ATTRIBUTES})>(.*?)</\2>", re.DOTALL)
_OPTION = re.compile(rf"<option\b({_ATTRIBUTES})>([^<]*)")
_DETAILS = re.compile(r"</?details\b")
_MAIN = re.compile(rf"<main\b{_ATTRIBUTES}>")


class Ticket(NamedTuple):
    """The value of a form's hidden field."""

    nonce: str
    form: str
    """Identifies the form each time its page is rendered."""
    page: str
    """The path and query of the page that has the form; empty if that is unknown, or needs no key."""

    @classmethod
    def parse(cls, value: object) -> Self | None:
        """None unless the value is a ticket whose page is on this site."""
        found = _TICKET.fullmatch(value) if isinstance(value, str) else None
        return None if found is None else cls(*found.groups())


class Refusal(NamedTuple):
    """A form that was not accepted."""

    form: str
    values: Sequence[tuple[str, str]]
    reason: str | None
    """None if the page states the reason already."""


def with_tickets(text: str, page: str, refusal: Refusal | None = None) -> str:
    """A page with a new ticket in each form that is posted. A refused form is opened, and gets its input back."""
    pieces: list[str] = []
    position = 0
    seen = Counter[str]()
    alert = ""
    if refusal is not None and refusal.reason is not None:
        alert = f'<p id="refusal" class="problem" role="alert" tabindex="-1" autofocus>{escape(refusal.reason)}</p>'
    for form in _FORM.finditer(text):
        attributes = _attributes(form[1])
        if attributes.get("method") != "post":
            continue
        action = attributes.get("action", "").partition("?")[0]
        seen[action] += 1
        ticket = Ticket(secrets.token_hex(16), f"{zlib.crc32(action.encode())}-{seen[action]}", page)
        pieces.append(text[position : form.start(2)])
        content = form[2]
        if refusal is not None and refusal.form == ticket.form:
            pieces = [_opened("".join(pieces))]
            content = alert + _filled(content, refusal.values)
            alert = ""
        pieces += [content, _hidden(TICKET_FIELD, " ".join(ticket))]
        position = form.end(2)
    text = "".join(pieces) + text[position:]
    return _MAIN.sub(lambda main: main[0] + alert, text, count=1) if alert else text


def with_retry(text: str, values: Sequence[tuple[str, str]]) -> str:
    """The page of a problem, with a form that sends the same values again."""
    fields = "".join(_hidden(name, value) for name, value in values if name != TICKET_FIELD)
    form = f'<form method="post">{fields}<button class="main">Send your input again</button></form>'
    return text.replace("</main>", f"{form}</main>", 1)


def _hidden(name: str, value: str) -> str:
    return f'<input type="hidden" name="{escape(name)}" value="{escape(value)}">'


def _attributes(text: str) -> dict[str, str]:
    return {name: unescape(value) for name, value in _ATTRIBUTE.findall(text)}


def _tag(name: str, attributes: str, attribute: str, value: str | None) -> str:
    """A start tag with one attribute replaced, or with None removed."""
    others = _ATTRIBUTE.sub(lambda found: "" if found[1] == attribute else found[0], attributes)
    return f"<{name}{others}>" if value is None else f'<{name}{others} {attribute}="{escape(value)}">'


def _opened(before: str) -> str:
    """The text before a form, with the `details` around the form open."""
    ends: list[int] = []
    for tag in _DETAILS.finditer(before):
        ends = ends[:-1] if tag[0].startswith("</") else [*ends, tag.end()]
    for end in reversed(ends):
        if "open" not in _attributes(before[end : before.index(">", end)]):
            before = f"{before[:end]} open{before[end:]}"
    return before


def _filled(content: str, values: Sequence[tuple[str, str]]) -> str:
    by_name: dict[str, list[str]] = {}
    for name, value in values:
        by_name.setdefault(name, []).append(value)

    def fill(control: re.Match[str]) -> str:
        written = control[3] if control[2] else control[1]
        attributes = _attributes(written)
        kind = control[2] or attributes.get("type", "text")
        sent = by_name.get(attributes.get("name", ""), [])
        if kind in ("checkbox", "radio"):
            return _tag("input", written, "checked", "" if attributes.get("value", "on") in sent else None)
        if not sent or kind in ("hidden", "password", "file"):
            return control[0]
        value = sent.pop(0)
        if (hint := attributes.get("data-secret")) is not None:
            return control[0] + (f'<p class="hint">{escape(hint)}</p>' if hint and value.strip() else "")
        if kind == "select":
            return f"<select{written}>{_selected(control[4], value)}</select>"
        if kind == "textarea":
            line_break = "\n" if value.startswith(("\r", "\n")) else ""  # browsers drop the first
            return f"<textarea{written}>{line_break}{escape(value)}</textarea>"
        return _tag("input", written, "value", value)

    return _CONTROL.sub(fill, content)


def _selected(options: str, value: str) -> str:
    def select(option: re.Match[str]) -> str:
        is_chosen = _attributes(option[1]).get("value", unescape(option[2]).strip()) == value
        return _tag("option", option[1], "selected", "" if is_chosen else None) + option[2]

    return _OPTION.sub(select, options)
