"""Saved searches as search forms produce them: each subscriber fills in some fields and leaves the others empty.

A `Workload` holds the searches and the documents as plain values, so that they can be written as XPath and XML, as
rules and events of Event Ruler, or as the columns of `benchmarks.peers.numpy_columns`. The same arguments always give
the same workload, and its documents do not depend on the number of searches.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cache
from random import Random
from typing import Any, NamedTuple

from lxml import etree

from benchmarks.quotes import FIELDS, VALUES, Quotes

__all__ = ["ORDERS", "Condition", "Search", "Values", "Workload", "flats", "invoices", "padded", "stock"]

ORDERS = (">=", ">", "<=", "<")

Values = dict[str, list[Any]]
"""The numbers or strings of each field of one document. The list of a missing field is empty."""


class Condition(NamedTuple):
    """One filled field of a form."""

    field: str
    test: str
    """One of `ORDERS` with an integer, `in` with a tuple of strings, or `has` or `lacks` with a substring."""
    constant: Any


class Search(NamedTuple):
    """One filled form."""

    key: str | None
    """The value that the workload's key field must have, if the subscriber chose one."""
    conditions: tuple[Condition, ...]


_condition = cache(Condition)
"""Equal conditions are one object, which saves most of the memory of a million searches."""


@dataclass(frozen=True, slots=True)
class Workload:
    """Searches from one form, and documents for them."""

    context: str
    """The path of the element that the fields belong to."""
    key_field: str
    searches: list[Search]
    documents: list[bytes]
    values: list[Values]
    """The fields of each document."""
    paths: Mapping[str, str] = field(default_factory=dict)
    """The path from the context to each field that is not simply a child of that name."""
    repeated: frozenset[str] = frozenset()
    """The text fields of which a document may have several."""
    namespaces: Mapping[str, str] = field(default_factory=dict)

    def first(self, count: int) -> Workload:
        """The same workload with only the first searches."""
        return replace(self, searches=self.searches[:count])

    def queries(self) -> list[str]:
        """The searches as filters in the language `xpath`."""
        written = cache(self._xpath)
        predicates = (" and ".join(map(written, self._with_key(search))) for search in self.searches)
        return [f"{self.context}[{predicate}]" if predicate else self.context for predicate in predicates]

    def rules(self) -> list[dict[str, list[Any]]] | None:
        """The searches as rules of Event Ruler over `values`, or None if it cannot express them.

        The patterns of one field are alternatives in Event Ruler, so a rule cannot require one word of a text and
        exclude another. A rule also needs at least one field.
        """
        searches = [self._with_key(search) for search in self.searches]
        if not all(searches) or any(each.test == "lacks" for conditions in searches for each in conditions):
            return None
        return [_rule(conditions) for conditions in searches]

    def _with_key(self, search: Search) -> tuple[Condition, ...]:
        if search.key is None:
            return search.conditions
        return (_condition(self.key_field, "in", (search.key,)), *search.conditions)

    def _xpath(self, condition: Condition) -> str:
        name, test, constant = condition
        path = self.paths.get(name, name)
        if test in ORDERS:
            return f"{path} {test} {constant}"
        if test == "in":
            alternatives = " or ".join(f"{path} = '{value}'" for value in constant)
            return alternatives if len(constant) == 1 else f"({alternatives})"
        found = f"{path}[contains(., '{constant}')]" if name in self.repeated else f"contains({path}, '{constant}')"
        return found if test == "has" else f"not({found})"


def _rule(conditions: Sequence[Condition]) -> dict[str, list[Any]]:
    rule: dict[str, list[Any]] = {}
    for name, test, constant in conditions:
        if test in ORDERS:
            rule.setdefault(name, [{"numeric": []}])[0]["numeric"] += [test, constant]
        else:
            rule[name] = list(constant) if test == "in" else [{"wildcard": f"*{constant}*"}]
    return rule


_DOCUMENTS = 200
_FLAT_RANGES = {"rent": (300, 3_000), "area": (20, 200), "rooms": (1, 7), "floor": (0, 12), "built": (1900, 2025)}
_FLAT_OPTIONS = {
    name: [f"{name}-{number}" for number in range(count)]
    for name, count in (("kind", 6), ("heating", 5), ("district", 30))
}
_FLAT_FLAGS = ("balcony", "lift", "pets")
_FLAT_WORDS = [f"term{number:03}" for number in range(300)]
_WORDS_OF_A_FLAT = 40


def _some_of(name: str, options: Sequence[str], random: Random) -> Condition:
    return _condition(name, "in", tuple(random.sample(options, random.randint(1, 3))))


def _flat_conditions(random: Random, lists: bool, words: bool) -> Iterator[Condition]:
    for name, (lowest, highest) in _FLAT_RANGES.items():
        ideal = random.uniform(lowest, highest)
        tolerance = (highest - lowest) / 10
        for test, bound in ((">=", ideal - tolerance), ("<=", ideal + tolerance)):
            if random.random() < 0.5:
                yield _condition(name, test, int(bound))
    if lists:
        yield from (_some_of(name, options, random) for name, options in _FLAT_OPTIONS.items() if random.random() < 0.4)
        yield from (_condition(name, "in", ("yes",)) for name in _FLAT_FLAGS if random.random() < 0.25)
    if words:
        for test in ("has", "lacks"):
            if random.random() < 0.3:
                yield _condition("text", test, random.choice(_FLAT_WORDS))


def _flat(random: Random, cities: Sequence[str]) -> Values:
    return {
        "city": [random.choice(cities)],
        **{name: [random.randint(*limits)] for name, limits in _FLAT_RANGES.items()},
        **{name: [random.choice(options)] for name, options in _FLAT_OPTIONS.items()},
        **{name: [random.choice(("yes", "no"))] for name in _FLAT_FLAGS},
        "text": [" ".join(random.sample(_FLAT_WORDS, _WORDS_OF_A_FLAT))],
    }


def _flat_xml(values: Values) -> bytes:
    children = "".join(f"<{name}>{value}</{name}>" for name, own in values.items() for value in own)
    return f"<flat>{children}</flat>".encode()


def flats(count: int, *, cities: int = 50, lists: bool = True, words: bool = True, anywhere: float = 0) -> Workload:
    """Searches for flats to rent: a city, and any of ten bounds on five numbers.

    With `lists`, the form also has three lists and three flags. With `words`, it has a wanted and an excluded word.
    `anywhere` is the share of the searches that leave the city empty.
    """
    random = Random(1)
    names = [f"city-{number}" for number in range(cities)]
    values = [_flat(random, names) for _ in range(_DOCUMENTS)]
    searches = []
    for _ in range(count):
        city = None if random.random() < anywhere else random.choice(names)
        searches.append(Search(city, tuple(_flat_conditions(random, lists, words))))
    return Workload("/flat", "city", searches, [_flat_xml(each) for each in values], values)


_SYMBOLS = 100
_MATCHING_SHARE = 0.01
"""A quote matches this share of the subscriptions to its symbol."""


def stock(count: int) -> Workload:
    """The workload of `benchmarks.quotes`: a symbol, and a threshold on four of six fields."""
    quotes = Quotes.draw(count, _DOCUMENTS, _DOCUMENTS * count / _SYMBOLS * _MATCHING_SHARE, _SYMBOLS)
    searches = []
    for predicates, constants in zip(quotes.predicates, quotes.constants, strict=True):
        pairs = zip(predicates[1:].tolist(), constants[1:].tolist(), strict=True)
        conditions = tuple(_condition(FIELDS[each // 2 - 1], "><"[each % 2], bound) for each, bound in pairs)
        searches.append(Search(f"S{constants[0]}", conditions))
    # `Quotes.draw` gives other messages for each number of subscriptions.
    messages = Quotes.draw(1, _DOCUMENTS, 1, _SYMBOLS)
    values: list[Values] = [
        {"symbol": [f"S{symbol}"], **{name: [number] for name, number in zip(FIELDS, numbers, strict=True)}}
        for symbol, *numbers in messages.values.tolist()
    ]
    return Workload("/stock", "symbol", searches, list(messages.documents()), values)


def padded(quotes: Workload) -> Workload:
    """A `stock` workload whose searches all have twelve thresholds. The added ones hold for every quote."""
    neutral = [_condition(name, test, bound) for name in FIELDS for test, bound in ((">", -1), ("<", VALUES))]
    searches = []
    for symbol, conditions in quotes.searches:
        chosen = {(each.field, each.test): each for each in conditions}
        searches.append(Search(symbol, tuple(chosen.get((each.field, each.test), each) for each in neutral)))
    return replace(quotes, searches=searches)


_UBL = "urn:oasis:names:specification:ubl:schema:xsd:"
_INVOICE_NAMESPACES = {
    "ubl": f"{_UBL}Invoice-2",
    "cac": f"{_UBL}CommonAggregateComponents-2",
    "cbc": f"{_UBL}CommonBasicComponents-2",
}
_INVOICE_NUMBERS = {
    "total": "cac:LegalMonetaryTotal/cbc:PayableAmount",
    "price": "cac:InvoiceLine/cac:Price/cbc:PriceAmount",
    "quantity": "cac:InvoiceLine/cbc:InvoicedQuantity",
    "rate": "cac:TaxTotal/cac:TaxSubtotal/cac:TaxCategory/cbc:Percent",
}
_INVOICE_TEXTS = {
    "buyer": "cbc:BuyerReference",
    "seller": "cac:AccountingSupplierParty/cac:Party/cac:PartyLegalEntity/cbc:RegistrationName",
    "type": "cbc:InvoiceTypeCode",
    "payment": "cac:PaymentMeans/cbc:PaymentMeansCode",
    "unit": "cac:InvoiceLine/cbc:InvoicedQuantity/@unitCode",
    "item": "cac:InvoiceLine/cac:Item/cbc:Name",
}
_INVOICE_BOUNDS = (
    ("total", ">=", 0.6),
    ("total", "<=", 0.4),
    ("price", ">", 0.3),
    ("quantity", ">", 0.2),
    ("rate", "<", 0.15),
)
"""The field and the test of each bound, and the share of the searches that have it."""
_INVOICE_LISTS = (("seller", 40, 0.5), ("type", 4, 0.3), ("payment", 6, 0.3), ("unit", 10, 0.2))
"""The field of each list, the least number of its options, and the share of the searches that have it."""
_BUYERS = 50


def _invoice_values(invoice: etree._Element) -> Values:
    def texts(path: str) -> list[str]:
        nodes = invoice.xpath(path, namespaces=_INVOICE_NAMESPACES)
        return [str(node) if isinstance(node, str) else "".join(node.itertext()) for node in nodes]

    numbers: Values = {name: [float(text) for text in texts(path)] for name, path in _INVOICE_NUMBERS.items()}
    return numbers | {name: texts(path) for name, path in _INVOICE_TEXTS.items()}


def invoices(count: int, corpus: Sequence[bytes]) -> Workload:
    """Searches of an invoice portal over the UBL invoices of a corpus: a buyer, bounds, lists and a word of an item.

    The constants come from the invoices, and made-up options complete the lists. Some fields occur in every line of
    an invoice, and some may be missing.
    """
    roots = {document: etree.fromstring(document) for document in corpus}
    documents = [document for document, root in roots.items() if root.tag == f"{{{_INVOICE_NAMESPACES['ubl']}}}Invoice"]
    values = [_invoice_values(roots[document]) for document in documents]
    seen = {name: sorted({value for each in values for value in each[name]}) for name in values[0]}

    def options(name: str, least: int) -> list[str]:
        real = [value for value in seen[name] if "'" not in value]
        return real + [f"{name}-{number}" for number in range(len(real), least)]

    random = Random(1)
    buyers = options("buyer", _BUYERS)
    lists = [(name, options(name, least), share) for name, least, share in _INVOICE_LISTS]
    words = sorted(set(re.findall(r"[^\W\d_]{4,}", " ".join(seen["item"]))))

    def conditions() -> Iterator[Condition]:
        amounts = {name: abs(random.choice(seen[name])) for name in _INVOICE_NUMBERS if seen[name]}
        for name, test, share in _INVOICE_BOUNDS:
            if name in amounts and random.random() < share:
                # A lower bound stays below the upper bound of the same search.
                bound = amounts[name] * (random.uniform(0.5, 1) if test[0] == ">" else random.uniform(1, 2))
                yield _condition(name, test, int(bound) + (test[0] == "<"))
        yield from (_some_of(name, own, random) for name, own, share in lists if random.random() < share)
        if random.random() < 0.3:
            yield _condition("item", "has", random.choice(words))

    searches = [Search(random.choice(buyers), tuple(conditions())) for _ in range(count)]
    copies = max(1, _DOCUMENTS // len(documents))
    return Workload(
        "/ubl:Invoice",
        "buyer",
        searches,
        documents * copies,
        values * copies,
        paths=_INVOICE_NUMBERS | _INVOICE_TEXTS,
        repeated=frozenset({"item"}),
        namespaces=_INVOICE_NAMESPACES,
    )
