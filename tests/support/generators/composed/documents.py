"""Orders, shipments and payments. The root and its lines are *records*, which all have the same fields."""

import re
from datetime import UTC, datetime, timedelta
from email.utils import format_datetime
from functools import cache
from itertools import product
from random import Random

from sardonyx import Document

NOW = datetime(2026, 3, 2, 10, tzinfo=UTC)
KINDS = ("order", "shipment", "payment")
LINES = 32
"""The lines of a document of 10 kB."""
WORDS = ["".join(parts) for parts in product(("ba", "cor", "den", "fi", "gal", "hu"), repeat=3)]
STATUSES = ("open", "sent", "held")
COUNTRIES = ("DE", "FR", "IT", "ES")


def _record(random: Random, name: str, key: int, content: str = "") -> str:
    price, sent = random.uniform(100, 200), NOW - timedelta(random.randrange(20), random.randrange(7200))
    tags = "".join(f"<tag>t{tag}</tag>" for tag in random.sample(range(10), random.randint(2, 3)))
    return (
        f'<{name} status="{random.choice(STATUSES)}"><code>{"ABC"[key % 3]}-{1000 + key * 2377 % 9000}</code>'
        f"<title>{' '.join(random.sample(WORDS, 3)).capitalize()} new</title><cat>c{random.randrange(8)}</cat>"
        f"<price>{price:.2f}</price><list>{price * random.uniform(1, 1.3):.2f}</list><qty>{random.randint(1, 9)}</qty>"
        f"<due>{NOW.date() + timedelta(random.randrange(45))}</due><sent>{sent:%Y-%m-%dT%H:%M:%SZ}</sent>"
        f"<lead>PT{random.randint(60, 6000)}M</lead><seen>{format_datetime(sent, usegmt=True)}</seen>"
        f"{tags}{content}</{name}>"
    )


@cache
def document(number: int, lines: int = LINES, kind: str = "order", key: int = 0) -> str:
    """A document. The `code` of a record depends only on the key and the record's position."""
    random = Random(number)
    header = f"<country>{random.choice(COUNTRIES)}</country><limit>{random.randint(500, 600)}</limit>"
    body = "".join(_record(random, "line", key * 100 + line + 1) for line in range(lines))
    return _record(random, kind, key * 100, header + body).replace(" ", ' xml:lang="en" ', 1)


def order_of_each_country(lines: int) -> list[str]:
    """Orders of which at least one passes a condition on the country."""
    return [re.sub("(?<=<country>)..", country, document(number, lines)) for number, country in enumerate(COUNTRIES)]


def events(count: int, lines: int, keys: int, gap: timedelta) -> list[Document]:
    """An order, a shipment and a payment for each key in turn."""
    return [
        Document(
            f"d{number:06}", document(number, lines, KINDS[number % 3], number // 3 % keys), "S", NOW + number * gap
        )
        for number in range(count)
    ]


def damaged(number: int) -> str:
    """A short order in which some fields are missing, repeated, empty or malformed."""
    random = Random(number)

    def damage(field: re.Match[str]) -> str:
        faults = ("", field[0] * 2, f"<{field[1]}/>", f"<{field[1]}>n/a</{field[1]}>")
        return random.choice(faults) if random.random() < 0.12 else field[0]

    return re.sub(r"<(\w+)>[^<]*</\1>", damage, document(number, 5))
