"""Filters with `sx:lookup` by libxml2, with one plain SQL statement for each key; and random filters and orders."""

from __future__ import annotations

import re
from functools import cache
from random import Random
from typing import Any

from lxml import etree

from tests.support.databases import Database, sql

TABLES = [
    "CREATE TABLE customer (id TEXT PRIMARY KEY, credit INTEGER, tier TEXT)",
    "INSERT INTO customer VALUES ('c1', 500, 'gold'), ('c2', 100, 'a \"<&'' é'), ('c3', NULL, NULL), ('c''4', 0, '')",
    "CREATE TABLE price (sku INTEGER, amount NUMERIC)",
    "INSERT INTO price VALUES (7, 2.5), (8, 10), (8, 30), (9, NULL)",
]
LOOKUPS = {
    "credit": "SELECT id, credit FROM customer",
    "tier": "SELECT id, tier FROM customer WHERE id LIKE 'c%' -- all of them",
    "price": "SELECT sku, amount FROM price;",
}
NAMESPACES = {"p": "urn:p"}
_PLAIN = {
    "credit": "SELECT credit FROM customer WHERE id = '{}'",
    "tier": "SELECT tier FROM customer WHERE id = '{}'",
    "price": "SELECT amount FROM price WHERE sku = {} ORDER BY 1",
}


class Oracle:
    """For tables that do not change."""

    def __init__(self, database: Database) -> None:
        self._rows = cache(lambda statement: sql(database, statement))

    def _lookup(self, _context: Any, name: str, nodes: list[Any]) -> list[Any]:
        values = etree.Element("values")
        for node in nodes:
            key = node if isinstance(node, str) else node.xpath("string()")
            if name != "price" or re.fullmatch(r" *\d+(\.\d*)? *", key):
                for (value,) in self._rows(_PLAIN[name].format(key.replace("'", "''"))):
                    if value is not None:
                        etree.SubElement(values, "value").text = str(value)
        return list(values)

    def matches(self, query: str, payload: str) -> bool:
        """Whether a document satisfies a filter."""
        extensions = {("urn:sx", "lookup"): self._lookup}
        ask = etree.XPath(f"boolean({query})", namespaces={"sx": "urn:sx", **NAMESPACES}, extensions=extensions)
        return bool(ask(etree.fromstring(payload)))


def random_order(random: Random) -> str:
    """Keys are missing, repeated, unknown, NULL, and numbers in several spellings."""
    pick = random.choice

    def customer() -> str:
        return pick(["c1", "c1", "c2", "c3", "c'4", "c9", "C1", " c1", "", "c<!-- -->2"])

    def item() -> str:
        skus = ["7", "007", " 8 ", "8.0", "8", "9", "7.5", "x", "99999999999999999999"]
        attributes = "".join(f" {name}='{pick(skus)}'" for name in ("sku", "p:sku") if random.random() < 0.7)
        return f"<item{attributes}><cost>{pick([1, 5, 20, 40])}</cost></item>"

    customers = "".join(f"<customer>{customer()}</customer>" for _ in range(pick([0, 1, 1, 1, 2])))
    items = "\n".join(item() for _ in range(random.randrange(4)))
    region, total = pick(["n", "s"]), pick([50, 200, 900])
    return f"<order xmlns:p='urn:p' region='{region}'><!--é--><total>{total}</total>{customers}{items}</order>"


_OF_ORDER = [
    "total > sx:lookup('credit', customer)",
    "total * 2 <= sum(sx:lookup( 'credit' , customer[1] ))",
    "sx:lookup('tier', customer) = 'gold'",
    "sx:lookup('tier', ./customer) != 'gold'",
    "sx:lookup('tier', /order/customer)",
    "sx:lookup('tier', customer)[contains(., '\"<&')]",
    "customer[sx:lookup('credit', .) < 200]",
    "count(sx:lookup('price', item/@sku)) > 1",
    "sx:lookup('price', item[sx:lookup('price', @p:sku) > 5]/@sku) < 5",
    "@region = 'n'",
    "total > 100",
    "count(//@*) < 5",
    "count(customer/attribute::node()) = 0",
    "not(contains(., 'gold'))",
]
_OF_ITEM = [
    "cost < sx:lookup('price', @sku)",
    "cost > sx:lookup('price', attribute::p:sku)",
    "@sku[sx:lookup('price', .) = 10]",
    "cost * 10 > sx:lookup('credit', ../customer)",
    "sx:lookup('price', preceding-sibling::item/@sku) = 2.5",
    "count(sx:lookup('price', @sku))",
    "1",
    "2",
    "last()",
    "position() > 1",
    "cost > 4",
    "@*[2]",
    "count(@p:*) = 1",
]


def random_filter(random: Random) -> str:
    """With look-ups under negations, in unions, and before and after positions."""

    def condition(atoms: list[str], depth: int) -> str:
        form = random.randrange(9) if depth else 9
        if form < 3:
            return f"{condition(atoms, depth - 1)} {random.choice(['and', 'and', 'or'])} {condition(atoms, depth - 1)}"
        if form < 5:
            return f"{['not', ''][form - 3]}({condition(atoms, depth - 1)})"
        if form < 7 and atoms is _OF_ORDER:
            return random.choice(["{}", "{}", "({})[1]/cost > 4", "{} | none"]).format(items())
        return random.choice(atoms)

    def items() -> str:
        return "item" + "".join(f"[{condition(_OF_ITEM, 1)}]" for _ in range(random.randint(1, 3)))

    def whole() -> str:
        if random.random() < 0.3:
            return f"//{items()}"
        return "/order" + "".join(f"[{condition(_OF_ORDER, 2)}]" for _ in range(random.randint(1, 2)))

    return next(query for query in iter(whole, None) if "sx:lookup" in query)
