"""Finds the invoices that a payment names. A join with `sx:mentions` decides; keys in the store find its candidates."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Iterable
from datetime import UTC, datetime
from xml.sax.saxutils import escape

from sardonyx.broker import QuietBroker
from sardonyx.errors import LimitError
from sardonyx.model import Document
from sardonyx.service.rules.invoices.facts import Name, Remittance

__all__ = ["mentions", "name_key", "plain_form", "text_keys"]

_JOIN = """SELECT <named/> FROM /name->n FOLLOWED BY{
sx:mentions(p/text, n/text, p/structured) OR sx:reference(p/reference) = sx:reference(n/reference), INF
} /payment->p"""
_TIME = datetime(2000, 1, 1, tzinfo=UTC)
_WORD = re.compile(r"[^\W_]+")
_KEY_CHARACTERS = 16


def mentions(names: Collection[Name], remittances: Iterable[Remittance]) -> dict[Remittance, list[Name]]:
    """The names that each remittance mentions, in their order. Raises `LimitError` if the join cannot decide.

    >>> mentions([Name("R-1", False), Name("R-14", False)], [Remittance(("Invoice r-1, thanks",))]).popitem()[1]
    [Name(text='R-1', is_payment_reference=False)]
    """
    name_keys = {name: name_key(name.text) for name in sorted(names)}
    known = set(name_keys.values())
    shared = {remittance: text_keys(remittance) & known for remittance in set(remittances)} if known else {}
    wanted = set[str]().union(*shared.values())
    asked = [name for name, key in name_keys.items() if key in wanted]
    candidates = [remittance for remittance, keys in shared.items() if keys]
    if not candidates:
        return {}
    broker = QuietBroker()
    broker.register("mentions", _JOIN, language="xscl")
    broker.joins.logs_warnings = False
    payloads = [*map(_name_as_xml, asked), *map(_remittance_as_xml, candidates)]
    report = broker.publish_many(Document(str(number), text, None, _TIME) for number, text in enumerate(payloads))
    for letter in report.dead_letters:
        raise LimitError(f"the texts of payments cannot be compared with the numbers of invoices: {letter.message}")
    found = defaultdict[Remittance, list[Name]](list)
    for name, payment in sorted(tuple(map(int, pair.documents)) for pair in report):
        found[candidates[payment - len(asked)]].append(asked[name])
    return dict(found)


def plain_form(name: Name) -> str:
    """The form that the spellings of one reference share.

    >>> plain_form(Name("00 RF-47", True))
    'rf47'
    """
    return "".join(_words(name.text)).lstrip("0")


def name_key(name: str) -> str:
    """The last letters and digits of a name. Each remittance that mentions the name has this among its `text_keys`.

    >>> name_key("+++090/9337/55493+++")
    '90933755493'
    """
    return "".join(_words(name))[-_KEY_CHARACTERS:].lstrip("0")


def text_keys(remittance: Remittance) -> set[str]:
    """The `name_key` of each run of words in a remittance.

    >>> sorted(text_keys(Remittance(("Re R-01",))))
    ['1', 'r', 'r01', 're', 'rer', 'rer01']
    """
    keys = set()
    for words in map(_words, {text for texts in remittance for text in texts}):
        for last in range(len(words)):
            run = ""
            for first in range(last, -1, -1):
                run = words[first] + run
                keys.add(run[-_KEY_CHARACTERS:].lstrip("0"))
                if len(run) >= _KEY_CHARACTERS:
                    break
    return keys


def _words(text: str) -> list[str]:
    return _WORD.findall(text.upper().casefold())


def _elements(name: str, texts: Iterable[str]) -> str:
    return "".join(f"<{name}>{escape(text)}</{name}>" for text in texts)


def _name_as_xml(name: Name) -> str:
    references = [name.text] if name.is_payment_reference else []
    return f"<name>{_elements('text', [name.text])}{_elements('reference', references)}</name>"


def _remittance_as_xml(remittance: Remittance) -> str:
    return f"<payment>{''.join(map(_elements, ('text', 'structured', 'reference'), remittance, strict=True))}</payment>"
