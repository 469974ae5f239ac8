"""Queries that relate the records of one large document to each other, and a shop's export to ask them of.

The twenty of `EVERYDAY` were chosen for what people ask, before any was measured. `JOINS` spells one join in many ways.
"""

from __future__ import annotations

from dataclasses import dataclass
from random import Random

from benchmarks.everyday_shapes import amount, city, day, word

__all__ = ["EVERYDAY", "JOINS", "RecordShape", "shop"]


@dataclass(frozen=True, slots=True)
class RecordShape:
    """A transformation, or a filter that selects some items."""

    name: str
    language: str
    query: str

    def subscription(self, count: int | None = None) -> tuple[str, str, str]:
        """A filter counts its items, so that it cannot stop at the first; it holds for `count`, or for any."""
        test = "mod 2 < 2" if count is None else f"= {count}"
        return self.name, self.query if self.language == "xquery" else f"count({self.query}) {test}", self.language


def shop(orders: int) -> bytes:
    """So many orders of one to three lines, a quarter as many customers and products, and sections 30 deep."""
    random, others = Random(orders), orders // 4
    prices = [amount(random, 1, 500) for _ in range(others + 2)]
    customers = "".join(
        f'<customer id="c{n}" no="{n:06}"><name>{word(random).title()}</name><city>{city(random)}</city>'
        f"<email>{random.choice('uU')}ser{random.randrange(5 * others)}@example.org</email></customer>"
        for n in range(others)
    )
    products = "".join(
        f'<product sku="s{n}"><name>{word(random)} {word(random)}</name><price>{prices[n]}</price></product>'
        for n in range(others)
    )

    def line() -> str:
        product = random.randrange(others + 2)
        price = prices[product] if random.random() < 0.98 else "0.99"
        return f'<line sku="s{product}" qty="{random.randint(1, 9)}" price="{price}"/>'

    def order(number: int) -> str:
        buyer, lines = random.randrange(others), "".join(line() for _ in range(random.randint(1, 3)))
        return (
            f'<order id="o{number - (number % 97 == 0)}" no="{number - 2 * (number % 89 == 0)}" customer="c{buyer}">'
            f"<buyer>{buyer}</buyer><date>{day(number // 20)}</date><total>{amount(random, 5, 900)}</total>{lines}"
            "</order>"
        )

    def sections() -> str:
        starts = (f'<section hidden="{int(random.random() < 0.02)}"><title>{word(random)}</title>' for _ in range(30))
        return "".join(starts) + "</section>" * 30

    return (
        f"<shop><customers>{customers}</customers><products>{products}</products>"
        f"<orders>{''.join(order(n + 1) for n in range(orders))}</orders>"
        f"<catalog>{''.join(sections() for _ in range(orders // 100))}</catalog></shop>"
    ).encode()


EVERYDAY = [
    RecordShape("references to nothing", "xpath", "//line[not(@sku = //product/@sku)]"),
    RecordShape("gaps in the numbering", "xpath", "//order[@no != count(preceding-sibling::order) + 1]"),
    RecordShape("the largest, without max", "xpath", "//order[not(total < ../order/total)]"),
    RecordShape("less than the one before", "xpath", "//order[@no < preceding-sibling::order[1]/@no]"),
    RecordShape("positions in nested steps", "xpath", "//order[line[last()]/@qty > line[position() < last()]/@qty]"),
    RecordShape("deep ancestors", "xpath", "//title[count(ancestor::section) > 9][not(ancestor::*[@hidden = 1])]"),
    RecordShape(
        "duplicates in any case",
        "xpath3",
        "//customer[lower-case(email) = preceding-sibling::customer/lower-case(email)]",
    ),
    RecordShape("near the maximum", "xpath3", "//order[total > 0.99 * max(../order/total)]"),
    RecordShape("duplicates by index-of", "xpath3", "let $ids := //order/@id return $ids[index-of($ids, .)[2]]"),
    RecordShape(
        "all except some",
        "xpath3",
        "//order[total > 800] except //order[@customer = //customer[starts-with(city, 'Ba')]/@id]",
    ),
    RecordShape(
        "frequent values",
        "xpath3",
        "for $c in distinct-values(//order/@customer) return if (count(//order[@customer = $c]) > 6) then $c else ()",
    ),
    RecordShape(
        "prices that differ from the list",
        "xpath3",
        "for $l in //line return $l[@price != //product[@sku = $l/@sku]/price]",
    ),
    RecordShape(
        "running total",
        "xquery",
        "for $o in //order return <sum>{round(sum($o/preceding-sibling::order/total) + $o/total)}</sum>",
    ),
    RecordShape(
        "numbers by count(preceding::)",
        "xquery",
        'for $l in //line[@qty = 9] return <line n="{count($l/preceding::line) + 1}">{$l/@sku}</line>',
    ),
    RecordShape(
        "group by and order by",
        "xquery",
        "for $l in //line group by $sku := string($l/@sku) let $sold := sum($l/@qty) order by $sold descending, $sku"
        ' return <sold sku="{$sku}">{$sold}</sold>',
    ),
    RecordShape(
        "rank",
        "xquery",
        "for $p in //product return <rank>{count(//product[number(price) > number($p/price)]) + 1}</rank>",
    ),
    RecordShape(
        "a table by string-join",
        "xquery",
        "string-join(for $o in //order return string-join(($o/@id, $o/date, $o/line/@sku), ','), ';')",
    ),
    RecordShape(
        "share of the total",
        "xquery",
        "let $all := //order for $o in $all return <ppm>{round(100000 * $o/total div sum($all/total))}</ppm>",
    ),
    RecordShape(
        "not in a list",
        "xquery",
        "let $buyers := distinct-values(//order/@customer) for $c in //customer where not($c/@id = $buyers)"
        " return $c/name",
    ),
    RecordShape(
        "moving average",
        "xquery",
        "let $totals := //order/total for $t at $i in $totals"
        " return <avg>{round(avg($totals[position() > $i - 3 and position() <= $i]))}</avg>",
    ),
]

_PAIR = "return <o>{$o/@id, $c/name}</o>"

JOINS = [
    RecordShape("where", "xquery", f"for $o in //order, $c in //customer where $o/@customer = $c/@id {_PAIR}"),
    RecordShape("predicate", "xquery", f"for $o in //order, $c in //customer[@id = $o/@customer] {_PAIR}"),
    RecordShape("let", "xquery", f"for $o in //order let $c := //customer[@id eq $o/@customer] {_PAIR}"),
    RecordShape(
        "variables",
        "xquery",
        "let $shop := /shop, $known := $shop/customers/customer for $o in $shop/orders/order, $c in $known"
        f" where $o/total > 100 and $c/@id = $o/@customer {_PAIR}",
    ),
    RecordShape(
        "nested",
        "xquery",
        "for $c in //customer return <c>{for $o in //order where $o/@customer = $c/@id return $o/total}</c>",
    ),
    RecordShape(
        "some",
        "xquery",
        "for $c in //customer where some $o in //order satisfies ($o/@customer = $c/@id and $o/total > 800)"
        " return $c/name",
    ),
    RecordShape(
        "some, in a filter",
        "xpath3",
        "//customer[some $o in //order satisfies ($o/@customer = @id and $o/total > 800)]",
    ),
    RecordShape(
        "numbers", "xquery", f"for $o in //order, $c in //customer where number($c/@no) = number($o/buyer) {_PAIR}"
    ),
    RecordShape(
        "integers in a predicate",
        "xquery",
        f"for $o in //order let $c := //customer[@no = xs:integer($o/buyer)] {_PAIR}",
    ),
    RecordShape(
        "three lists",
        "xquery",
        "for $c in //customer, $o in //order, $l in $o/line, $p in //product"
        " where $c/@id = $o/@customer and $l/@sku = $p/@sku and $l/@qty = 9 return <b>{$c/@id, $p/@sku}</b>",
    ),
    RecordShape(
        "with itself",
        "xquery",
        "for $o in //order where $o/@id = $o/preceding-sibling::order/@id return <again>{$o/@id}</again>",
    ),
    RecordShape(
        "with later siblings",
        "xquery",
        "for $o in //order, $p in $o/following-sibling::order where $p/@id = $o/@id return <again>{$p/@no}</again>",
    ),
]
