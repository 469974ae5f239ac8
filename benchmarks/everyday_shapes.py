"""Twenty queries that subscribers write with constants of their own, and documents for them.

The queries were chosen for what people ask, without regard to how the index works. Their constants are such that
few subscriptions match a document, although each could. Documents have 20 records and 3 to 4 KB.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from datetime import date, timedelta
from random import Random

RECORDS = 20
SYLLABLES = ["ba", "cor", "den", "fi", "gal", "hu", "ken", "lo", "mar", "ne", "pol", "ri", "sta", "tu", "vel", "wo"]
CURRENCIES = ["EUR", "USD", "GBP", "CHF"]


def word(random: Random) -> str:
    """One of 65,536 words."""
    return "".join(random.choices(SYLLABLES, k=4))


def day(offset: int) -> str:
    """The date some days after the orders were placed."""
    return (date(2026, 5, 4) + timedelta(offset)).isoformat()


def amount(random: Random, low: float, high: float) -> str:
    """A number with two decimals."""
    return f"{random.uniform(low, high):.2f}"


def sku(random: Random) -> str:
    """An article number such as `AK-01234`."""
    return f"{random.choice('ABCDEFGH')}{random.choice('KLMNPRST')}-{random.randrange(100_000):05}"


def city(random: Random) -> str:
    """One of 256 cities."""
    return "".join(random.choices(SYLLABLES, k=2)).title()


def order(random: Random) -> str:
    """An order whose lines cost 5 to 500, up to 20 % below the list price, and are due within 30 days."""
    lines, total = [], 0.0
    for _ in range(RECORDS):
        listed = random.uniform(6.25, 500)
        price, quantity = round(listed * random.uniform(0.8, 1), 2), random.randint(1, 20)
        total += price * quantity
        lines.append(
            f'<line cat="c{random.randrange(40)}"><sku>{sku(random)}</sku><name>{word(random)} {word(random)}</name>'
            f"<price>{price:.2f}</price><list>{listed:.2f}</list><qty>{quantity}</qty>"
            f"<due>{day(random.randint(1, 30))}</due></line>"
        )
    return (
        f'<order id="o{random.randrange(10**9)}" currency="{random.choice(CURRENCIES)}" placed="{day(0)}">'
        f"<customer>k{random.randrange(100_000)}</customer><email>{word(random)}@{word(random)}.example</email>"
        f"<total>{total:.2f}</total>{''.join(lines)}</order>"
    )


def flats(random: Random) -> str:
    """Flats of 25 to 140 square metres at 9 to 25 for each, between 36 and 60 degrees north."""
    records = []
    for _ in range(RECORDS):
        area = random.randint(25, 140)
        records.append(
            f'<flat lat="{random.uniform(36, 60):.3f}" lon="{random.uniform(-9, 30):.3f}"><city>{city(random)}</city>'
            f"<rent>{area * random.uniform(9, 25):.0f}</rent><fees>{random.randint(40, 300)}</fees><area>{area}</area>"
            f"<rooms>{1 + area // 30}</rooms><tags>{word(random)},{word(random)}</tags></flat>"
        )
    return f"<flats>{''.join(records)}</flats>"


def order_or_payment(random: Random) -> str:
    """An order, or a bank statement with payments of up to 5,000, some of them by the customers of orders."""
    if random.random() < 0.5:
        return order(random)
    payments = "".join(
        f"<payment><payer>k{random.randrange(100_000)}</payer><amount>{amount(random, 5, 5000)}</amount>"
        f"<iban>DE{random.randrange(10**20):020}</iban><booked>{day(0)}</booked><text>{word(random)}</text></payment>"
        for _ in range(RECORDS)
    )
    return f"<statement>{payments}</statement>"


@dataclass(frozen=True)
class EverydayShape:
    """A query with a subscriber's constants, and the documents that it is asked of."""

    name: str
    language: str
    is_range: bool
    """Whether the constants only bound, or equal, values that can be computed from the document alone."""
    document: Callable[[Random], str]
    query: Callable[[Random], str]


def _map_window(random: Random) -> str:
    south, west = random.uniform(36, 60), random.uniform(-9, 30)
    return (
        f"//flat[@lat >= {south:.3f} and @lat <= {south + 0.1:.3f} and @lon >= {west:.3f} and @lon <= {west + 0.15:.3f}"
        f" and rent <= {random.randint(500, 2500)}]"
    )


def _holiday(random: Random) -> str:
    first = random.randint(30, 400)
    return f"/order/line[xs:date(due) >= xs:date('{day(first)}') and xs:date(due) <= xs:date('{day(first + 14)}')]"


EVERYDAY_SHAPES = [
    EverydayShape(
        "discount of at least a percentage",
        "xpath",
        True,
        order,
        lambda r: f"/order/line[price <= list * (1 - {amount(r, 19.9, 70)} div 100)]",
    ),
    EverydayShape(
        "total in the subscriber's currency",
        "xpath",
        False,
        order,
        lambda r: f"/order[@currency = 'USD' and total * {r.uniform(0.85, 0.95):.4f} > {r.randint(65_000, 500_000)}]",
    ),
    EverydayShape(
        "large quantity or high price",
        "xpath",
        True,
        order,
        lambda r: f"/order/line[qty > {r.randint(20, 500)} or price > {amount(r, 490, 5000)}]",
    ),
    EverydayShape(
        "article numbers from and to",
        "xpath",
        True,
        order,
        lambda r: (
            f"/order/line[substring-before(sku, '-') = '{sku(r)[:2]}' and substring-after(sku, '-') >= "
            f"{(first := r.randrange(99_900))} and substring-after(sku, '-') < {first + 100}]"
        ),
    ),
    EverydayShape(
        "mail domain, except one sender",
        "xpath",
        False,
        order,
        lambda r: (
            f"/order[ends-with(lower-case(email), '@{word(r)}.example') and not(starts-with(email, '{word(r)}@'))]"
        ),
    ),
    EverydayShape("map window and rent", "xpath", True, flats, _map_window),
    EverydayShape(
        "rent with fees for each square metre",
        "xpath",
        True,
        flats,
        lambda r: f"//flat[(rent + fees) div area < {amount(r, 5, 9.8)} and rooms >= {r.randint(1, 5)}]",
    ),
    EverydayShape(
        "weighted score",
        "xpath",
        False,
        flats,
        lambda r: f"//flat[area * {amount(r, 8, 12)} + rooms * {r.randint(20, 80)} - rent > {r.randint(650, 1500)}]",
    ),
    EverydayShape("due during a holiday", "xpath3", True, order, _holiday),
    EverydayShape(
        "lead time above a duration",
        "xpath3",
        True,
        order,
        lambda r: f"/order/line[xs:date(due) > xs:date(../@placed) + xs:dayTimeDuration('PT{r.randint(715, 9000)}H')]",
    ),
    EverydayShape(
        "price near a target",
        "xpath3",
        True,
        order,
        lambda r: (
            f"/order/line[@cat = 'c{r.randrange(40)}' and abs(price - {amount(r, 5, 500)}) <= {amount(r, 0.1, 1)}]"
        ),
    ),
    EverydayShape(
        "limit that depends on the currency",
        "xpath3",
        True,
        order,
        lambda r: (
            f"/order[xs:decimal(total) > (if (@currency = 'EUR') then {r.randint(65_000, 500_000)}"
            f" else {r.randint(70_000, 600_000)})]"
        ),
    ),
    EverydayShape(
        "one of several tags",
        "xpath3",
        True,
        flats,
        lambda r: (
            f"//flat[some $tag in tokenize(tags, ',') satisfies $tag = ('{word(r)}', '{word(r)}', '{word(r)}')]"
            f"[rent < {r.randint(500, 2500)}]"
        ),
    ),
    EverydayShape(
        "far below the average of the others",
        "xpath3",
        True,
        flats,
        lambda r: f"/flats[min(flat/rent) < {r.uniform(0.01, 0.13):.4f} * avg(flat/rent)]",
    ),
    EverydayShape(
        "three cheapest flats of a city",
        "xquery",
        True,
        flats,
        lambda r: (
            f"subsequence(for $f in //flat where $f/city = '{city(r)}' and $f/rent + $f/fees <= {r.randint(300, 600)}"
            " order by number($f/rent) return <offer>{$f/rent, $f/area}</offer>, 1, 3)"
        ),
    ),
    EverydayShape(
        "categories over budget",
        "xquery",
        True,
        order,
        lambda r: (
            "for $c in distinct-values(/order/line/@cat)"
            " let $spent := sum(for $l in /order/line[@cat = $c] return $l/price * $l/qty)"
            f' where $spent > {r.randint(15_000, 200_000)} return <over cat="{{$c}}">{{$spent}}</over>'
        ),
    ),
    EverydayShape(
        "summary if any line is late",
        "xquery",
        True,
        order,
        lambda r: (
            f"let $late := /order/line[xs:date(due) > xs:date('{day(r.randint(29, 700))}')][qty >= {r.randint(5, 50)}]"
            ' return if (exists($late)) then <late count="{count($late)}">{$late/sku}</late> else ()'
        ),
    ),
    EverydayShape(
        "watched word with a converted price",
        "xquery",
        False,
        order,
        lambda r: (
            f"for $l at $n in /order/line let $name := upper-case($l/name) where contains($name, '{word(r).upper()}')"
            f' return <hit line="{{$n}}" price="{{round($l/price * {r.uniform(0.5, 2):.3f})}}">{{$name}}</hit>'
        ),
    ),
    EverydayShape(
        "large order, then a payment in a band",
        "xscl",
        True,
        order_or_payment,
        lambda r: (
            f"/order->o[total > {r.randint(30_000, 90_000)}][customer->c] FOLLOWED BY{{c = p, {r.randint(1, 72)} h}}"
            f" /statement/payment->m[amount >= {(low := r.randint(5, 4900))} and amount < {low + 100}][payer->p]"
        ),
    ),
    EverydayShape(
        "article ordered again, cheaply",
        "xscl",
        True,
        order,
        lambda r: (
            f"SELECT <again>{{$b/sku, $b/price}}</again> FROM /order/line->a[@cat = 'c{r.randrange(40)}']"
            f"[qty >= {r.randint(2, 20)}] FOLLOWED BY{{a/sku = b/sku, {r.randint(5, 600)} min}}"
            f" /order/line->b[price < {amount(r, 10, 300)}]"
        ),
    ),
]
