"""Saves join states with open deadlines and totals, and how the release continues from them.

In the repository's root, with the Python of the release: `python -m tests.releases.writers.deadlines FOLDER`.

For the scenarios that release 0.7.0 has added, `reported.json` has the notifications from before the state was saved.
"""

import sys
import tempfile
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, NamedTuple

from sardonyx import Broker, BrokerSettings, Document, JoinSettings, Limits, PublishReport, Subscription, __version__
from tests.releases.archives import pack, write_lists

START = datetime(2025, 5, 1, tzinfo=UTC)
UNSHIPPED = "/order[id->a] NOT FOLLOWED BY{a = b, 10 h} /ship[id->b]"
SPENT = "/payment[card->c][amount->v] GROUP{c, 20 h} HAVING sum(v) > 100"
QUERIES = {
    "unshipped": UNSHIPPED,
    "longer": UNSHIPPED.replace("10 h", "30 h"),
    "large": UNSHIPPED.replace("/order", "/order[n > 5]"),
    "incomplete": "SELECT <r>{$a}</r> FROM /order[id->a][n->p] NOT FOLLOWED BY{a = b WHERE q >= p, 30 h} "
    "/ship[id->b][n->q]",
    "unbilled": UNSHIPPED.replace("NOT ", "") + " NOT FOLLOWED BY{b = c, 30 h} /bill[id->c]",
    "too few": "/order[id->a][n->p] FOLLOWED BY{a = b WHERE q < p, 30 h} /ship[id->b][n->q]",
    "changed": "/train[id->a][track->p] NEXT{a = b WHERE p != q, 30 h} /train[id->b][track->q]",
    "spent": SPENT,
    "spent more": SPENT.replace("100", "200"),
    "ever": "SELECT <r card='{$c}'>{$total}</r> FROM /payment[card->c] GROUP{lower-case(c), INF} HAVING count() >= 4",
    "shops": "/payment[card->c][shop->s] GROUP{c, 20 h} HAVING count(distinct s) >= 3",
    "publisher": "SELECT <lost>{$p}</lost> FROM /order[id->a][n->p] NOT FOLLOWED BY{a = b, 10 h} /ship[id->b] "
    "PUBLISH lost",
    "reader": "lost/lost[n->k] GROUP{k, 30 h} HAVING count() >= 3",
}
PAYMENT = "/payment[card->c][amount->v]"
SINCE_0_4 = {
    "average": f"{PAYMENT} GROUP{{c, 20 h}} HAVING avg(v) > 45",
    "spread": f"SELECT <r avg='{{$avg}}' min='{{$min}}' max='{{$max}}'>{{$count}}</r> FROM {PAYMENT} GROUP{{c, 20 h}} "
    "HAVING min(v) <= 30 and max(v) >= 100 or avg(v) < 10",
    "rare": "/payment[card->c] GROUP{c, 13 h} HAVING count() < 3",
    "turnover": f"{PAYMENT} GROUP{{20 h}} HAVING sum(v) > 300",
    "large payments": "/payment[xs:decimal(amount) > 35][card->c] GROUP{c, 20 h} HAVING count() >= 2",
    "no bill": "/train[id->a] NOT FOLLOWED BY{5 h} /bill",
    "quiet pairs": "/payment[card->a] FOLLOWED BY{a = b, 20 h} /payment[card->b] QUIET{a, 4 h}",
    "quiet absences": UNSHIPPED + " QUIET{2 h}",
    "quiet average": f"{PAYMENT} GROUP{{c, 20 h}} HAVING avg(v) > 40 QUIET{{c, 20 h}}",
    "not at once": "/order[id->a] FOLLOWED BY{a = b, 7 h TO 30 h} /ship[id->b]",
    "overtaken": "/ship[id->a] FOLLOWED BY{a = b, -7 h TO 1 h} /order[id->b]",
}
"""Averages, quiet periods, lower bounds, and the other joins that release 0.4.0 has added."""
BILLED = "/order[id->a] NEXT{a = b, 10 h} /ship[id->b] FOLLOWED BY{b = c, 30 h} /bill[id->c]"


def at(hours: float) -> datetime:
    return START + timedelta(hours=hours)


def event(name: str, hours: float, **children: Any) -> Document:
    """A document with a child element for each value, or for each item of a list."""
    values = [(tag, each) for tag, given in children.items() for each in (given if type(given) is list else [given])]
    content = "".join(f"<{tag}>{value}</{tag}>" for tag, value in values)
    return Document(f"{name} {values[0][1]} at {hours}", f"<{name}>{content}</{name}>", "shop", at(hours))


def joins(queries: dict[str, str]) -> list[Subscription]:
    return [Subscription(name, query, "xscl") for name, query in queries.items()]


BATCHES = [
    [
        event("order", 0, id=1, n=4),
        event("payment", 1, card="K", amount="40.25", shop="a"),
        event("order", 2, id=2, n=4),
        event("train", 3, id=1, track=1),
        event("order", 4, id=[3, 4], n=9),
        event("order", 5, id=5, n=4),
    ],
    [
        event("ship", 6, id=3, n=2),
        event("order", 7, id=6, n=4),
        event("payment", 8, card="L", amount=150, shop="a"),
        event("payment", 10, card="K", amount=30, shop="b"),
    ],
    [
        event("order", 11, id="é", n=7),
        event("train", 11, id=1, track=2),
        event("payment", 12, card="K", amount=30, shop="b"),
    ],
    [
        event("ship", 13, id=6, n=4),
        event("train", 14, id=1, track=3),
        event("payment", 15, card="K", amount=100, shop="c"),
        event("payment", 16, card="L", amount=1, shop="a"),
        event("bill", 17, id=6),
        event("ship", 18, id=1, n=1),
        event("payment", 30, card="L", amount=100, shop="a"),
        event("bill", 99, id=0),
    ],
]
"""The second and the third batch end exactly at a deadline, which only an advance or a later document fires."""

Step = Subscription | Document | datetime
"""What to register or publish, or the time to advance to."""


class Scenario(NamedTuple):
    """The steps before and after the state is saved."""

    settings: BrokerSettings
    before: list[Step]
    after: list[Step]


_BEFORE: list[Step] = [*joins(QUERIES), *BATCHES[0], *joins({"newer": UNSHIPPED, "newer total": SPENT})]
_BEFORE += [*BATCHES[1], at(10.5), *BATCHES[2]]
_LATENESS = JoinSettings(lateness=timedelta(hours=5))
SCENARIOS = {
    "in order": Scenario(BrokerSettings(), _BEFORE, [BATCHES[2][-1], at(12.5), *BATCHES[3]]),
    # Documents arrive behind the advance, and between a train and what was its next report.
    "out of order": Scenario(
        BrokerSettings(joins=_LATENESS),
        _BEFORE,
        [
            event("payment", 8, card=["M", "L"], amount=5, shop="b"),
            event("train", 10.75, id=1, track=5),
            event("ship", 9, id=2, n=4),
            event("ship", 6, id=5, n=4),
            at(99),
        ],
    ),
    # The newer subscription has not seen the nearest partner.
    "two partners": Scenario(
        BrokerSettings(joins=_LATENESS),
        [
            *joins({"older": BILLED}),
            event("ship", 2, id=1),
            *joins({"newer": BILLED}),
            event("order", 1, id=1),
            event("ship", 3, id=1),
            event("bill", 9, id=0),
        ],
        [event("bill", 10, id=1)],
    ),
    # A state near its limit packs the tuples that only wait.
    "packed": Scenario(
        BrokerSettings(joins=JoinSettings(state_bytes=40_000)),
        [*joins({"unshipped": UNSHIPPED}), *(event("order", number / 10, id=number) for number in range(40))],
        [*(event("ship", 5, id=number) for number in range(40) if number % 8), at(99)],
    ),
    # A possible partner and a possible summand have exceeded their budget.
    "undecided": Scenario(
        BrokerSettings(limits=Limits(cost_limit=20_000)),
        [
            *joins({"unshipped": UNSHIPPED, "spent": SPENT}),
            event("order", 0, id=1),
            event("payment", 1, card="K", amount=60),
            event("ship", 2, id=list(range(2_000))),
            event("payment", 2, card=list(range(2_000)), amount=1),
            event("order", 3, id=2),
        ],
        [event("payment", 4, card="K", amount=60), at(99)],
    ),
}
SCENARIOS_SINCE_0_4 = {
    # The state holds a quiet period that suppresses a later result, and results that wait for the time to pass them.
    "quiet periods and averages": Scenario(
        BrokerSettings(),
        [*joins(SINCE_0_4), *BATCHES[0], *BATCHES[1], at(10.5), *BATCHES[2]],
        [at(12.5), *BATCHES[3]],
    ),
    # The stream `shop` is ahead, which makes no document of `depot` late. A reply has the time of its request.
    "two clocks": Scenario(
        BrokerSettings(),
        [
            *joins({"shop": "shop" + SPENT, "depot": UNSHIPPED.replace("/", "depot/")}),
            event("payment", 50, card="K", amount=60),
            *(replace(event(name, 1, id=1), stream="depot") for name in ("order", "ship")),
        ],
        [
            *(replace(event(name, hours, id=2), stream="depot") for name, hours in (("order", 2), ("ship", 20))),
            event("payment", 51, card="K", amount=60),
            at(99),
        ],
    ),
}


def _form(number: int) -> str:
    """The conditions on a payment that one subscriber has filled in, out of three optional ones."""
    optional = [
        f"[shop = ('b', '{'ac'[number // 8]}')]",
        f"[amount > {5 + number}]",
        f"[card != '{'LM'[number // 8]}']",
    ]
    return "".join(condition for bit, condition in enumerate(optional) if number >> bit & 1)


_FROM_A_FORM = {
    "again": "/payment#[card->a] FOLLOWED BY{a = b, 20 h} /payment[card->b]",
    "last": "/payment#[card->a] NOT FOLLOWED BY{a = b, 4 h} /payment[amount > 99][card->b]",
    "spent": "/payment#[card->c][amount->v] GROUP{c, 20 h} HAVING sum(v) > 1000",
    "turnover": "SELECT <r>{$total}</r> FROM /payment#[amount->v] GROUP{20 h} HAVING sum(v) > 1000",
}
_NAMED = "/order#[id->a] FOLLOWED BY{sx:mentions(t, a), 15 h} /note[text->t]"
SINCE_0_6 = {
    **{
        f"{name} {number}": query.replace("#", _form(number))
        for name, query in _FROM_A_FORM.items()
        for number in (0, 1, 2, 5, 7, 9, 10, 13, 15)
    },
    "busy a or c": "/payment[shop = ('a', 'c')] GROUP{20 h} HAVING count() >= 4",
    "busy b or c": "/payment[shop = ('b', 'c')] GROUP{20 h} HAVING count() >= 5",
    "busy ever": "/payment[shop = ('a', 'c')] GROUP{INF} HAVING count() >= 5",
    "named": _NAMED.replace("#", ""),
    "small and named": _NAMED.replace("#", "[n = (3, 4)]"),
    "unnamed": _NAMED.replace("#", "").replace("FOLLOWED", "NOT FOLLOWED"),
    "named before": "/note[text->t] FOLLOWED BY{sx:mentions(t, a), 15 h} /ship[id->a]",
}
"""Subscribers who fill in different fields of a form, totals without a key, and names in a text."""
_ADDITIONS = [
    [],
    [event("note", 5.5, id=7, text="Orders 1 and 4, not 2/2025"), event("payment", 9, card="N", amount=700, shop="b")],
    [event("note", 11, id=8, text="See Nr.6")],
    [event("note", 13, id=9, text="É, 2 and 12"), event("payment", 14, card="N", amount=600, shop="b")],
]
BATCHES_SINCE_0_6 = [
    sorted(batch + added, key=lambda document: document.timestamp)
    for batch, added in zip(BATCHES, _ADDITIONS, strict=True)
]
"""With notes that mention orders, and with payments that pass every form."""
SCENARIOS_SINCE_0_6 = {
    "forms, keyless totals and names": Scenario(
        BrokerSettings(),
        [*joins(SINCE_0_6), *BATCHES_SINCE_0_6[0], *BATCHES_SINCE_0_6[1], at(10.5), *BATCHES_SINCE_0_6[2]],
        [at(12.5), *BATCHES_SINCE_0_6[3]],
    ),
}


def moment(time: str) -> datetime:
    return datetime.fromisoformat(f"{START.date()}T{time}Z")


def timed(name: str, time: str, **children: Any) -> Document:
    """An `event` at a time of the first day. It also states that time, without a zone, in the child `at`."""
    document = event(name, 0, **children, at=f"{START.date()}T{time}")
    return replace(document, document_id=document.document_id.removesuffix("0") + time, timestamp=moment(time))


def with_local_times(documents: list[Document]) -> list[Document]:
    return [replace(document, timestamp=None) for document in documents]


PLAIN_WINDOWS = {
    "shipped": "/order[id->a] FOLLOWED BY{a = b, 1 h} /ship[id->b]",
    "unshipped": "/order[id->a] NOT FOLLOWED BY{a = b, 1 h} /ship[id->b]",
    "unordered": "/ship[id->a] NOT PRECEDED BY{a = b, 1 h} /order[id->b]",
    "silent": "/beat[id->a] NOT FOLLOWED BY{a = b, 10 min} /beat[id->b]",
    "gap": "/beat[id->a][n->p] NOT FOLLOWED BY{a = b WHERE q = p + 1, 10 min} /beat[id->b][n->q]",
    "next beat": "/beat[id->a] NEXT{a = b, 10 min} /beat[id->b]",
    "busy": "/order[shop->s] GROUP{s, 1 h} HAVING count() >= 3",
    "first of an hour": "/order[shop->s] QUIET{s, 1 h}",
    "redacted": "SELECT <r>{sx:without($o, $o/card)}</r> FROM /order->o[id->a] FOLLOWED BY{a = b, 1 h} /ship[id->b]",
    "unpaid": "/order[reference->r] NOT FOLLOWED BY{sx:reference(r) = sx:reference(t), 1 h} /pay[reference->t]",
}
"""Joins as users write them, without a lower bound in their windows."""
LAST_MINUTE = [
    timed("order", "09:59:40", id=4, shop="a", card=4444, reference="RF-0004"),
    timed("beat", "09:59:50", id="pump", n=3),
    timed("ship", "10:00:05", id=9),
    timed("order", "10:00:20", id=5, shop="a"),
    timed("beat", "10:00:30", id="fan", n=1),
]
"""Each of the absences, totals, quiet periods and `NEXT` has reported in this minute."""
MINUTE_BATCHES = [
    [
        timed("order", "09:00:00", id=1, shop="b", reference="RF-0001"),
        timed("order", "09:00:45", id=2, shop="b", reference="RF-0002"),
        timed("order", "09:30:00", id=3, shop="c", card=3333, reference="RF-0003"),
        timed("order", "09:40:00", id=7, shop="a"),
        timed("beat", "09:50:10", id="pump", n=1),
        timed("beat", "09:50:15", id="valve", n=1),
    ],
    LAST_MINUTE,
    [
        timed("ship", "10:00:50", id=4),
        timed("beat", "10:01:00", id="pump", n=4),
        timed("order", "10:02:00", id=6, shop="c"),
        timed("pay", "10:03:00", id=1, reference="rf 0003"),
        timed("order", "10:04:00", id=8, shop="c"),
        timed("ship", "10:20:00", id=3),
        timed("ship", "10:21:00", id=10),
        timed("memo", "12:00:00", id=1),
        timed("beat", "12:00:01", id="end", n=1),
    ],
]
"""The state is saved after the second batch. The deadlines of order 2 are then 15 seconds away."""
_UNTIL_SAVED = MINUTE_BATCHES[0] + LAST_MINUTE
_END = moment("13:00:00")
LOCAL_TIMES = {"timestamps": {"shop": "/*/at"}}
SCENARIOS_SINCE_0_7 = {
    "plain windows": Scenario(BrokerSettings(), [*joins(PLAIN_WINDOWS), *_UNTIL_SAVED], [*MINUTE_BATCHES[2], _END]),
    "the last minute again": Scenario(
        BrokerSettings(), [*joins(PLAIN_WINDOWS), *_UNTIL_SAVED], [*LAST_MINUTE, *MINUTE_BATCHES[2], _END]
    ),
    # An advance has reported deadlines that the watermark has not reached.
    "advanced": Scenario(
        BrokerSettings(),
        [*joins(PLAIN_WINDOWS), *_UNTIL_SAVED, moment("10:00:48")],
        [moment("10:00:48"), *MINUTE_BATCHES[2], _END],
    ),
    "local times": Scenario(
        BrokerSettings(joins=JoinSettings(**LOCAL_TIMES)),
        [*joins(PLAIN_WINDOWS), *with_local_times(_UNTIL_SAVED)],
        [*with_local_times(MINUTE_BATCHES[2]), _END],
    ),
    "local times with a zone": Scenario(
        BrokerSettings(joins=JoinSettings(**LOCAL_TIMES, time_zone="Europe/Berlin")),
        [*joins(PLAIN_WINDOWS), *with_local_times(_UNTIL_SAVED)],
        [*with_local_times(MINUTE_BATCHES[2]), _END],
    ),
    # Shipment 1 is saved with its order, and shipment 2 comes after the restart.
    "replies in the second of their requests": Scenario(
        BrokerSettings(),
        [
            *joins(PLAIN_WINDOWS),
            *(timed(name, "09:00:00", id=1) for name in ("order", "ship")),
            *(timed("beat", "09:00:10", n=number, id="pump") for number in (1, 2)),
            timed("order", "09:00:30", id=2),
        ],
        [timed("ship", "09:00:30", id=2), _END],
    ),
    # The joins name no stream, and the stream `office` has none of their documents.
    "an unrelated stream": Scenario(
        BrokerSettings(),
        [*joins(PLAIN_WINDOWS), *_UNTIL_SAVED, replace(timed("memo", "10:00:47", id=2), stream="office")],
        [*MINUTE_BATCHES[2], _END],
    ),
}
"""With the default settings, apart from the places and zones of times."""
ALL_SCENARIOS = SCENARIOS | SCENARIOS_SINCE_0_4 | SCENARIOS_SINCE_0_6 | SCENARIOS_SINCE_0_7
SCENARIOS_BY_VERSION = {
    "0.3.0": SCENARIOS,
    "0.4.0": SCENARIOS | SCENARIOS_SINCE_0_4,
    "0.5.0": SCENARIOS | SCENARIOS_SINCE_0_4,
    "0.6.0": SCENARIOS | SCENARIOS_SINCE_0_4 | SCENARIOS_SINCE_0_6,
    "0.7.0": ALL_SCENARIOS,
}


def rows_of(report: PublishReport) -> list[list[Any]]:
    """Notifications and dead letters as JSON values."""
    return [
        [
            one.subscription_id, one.kind, one.notification_id, list(one.documents), str(one.due), one.result,
            list(one.key), one.uncertainty,
        ]
        for one in report.notifications
    ] + [[one.subscription_id or "", one.kind, one.document_id] for one in report.dead_letters]  # fmt: skip


def play(broker: Broker, steps: list[Step]) -> list[list[Any]]:
    """What the steps report; each row begins with the number of its step."""
    found = []
    for number, step in enumerate(steps):
        if isinstance(step, Subscription):
            broker.register(step)
        else:
            report = broker.publish(step) if isinstance(step, Document) else broker.advance(step)
            found += [[number, *row] for row in sorted(rows_of(report))]
    return found


def main(target: Path) -> None:
    expected, reported = {}, {}
    with tempfile.TemporaryDirectory() as folder:
        for name, (settings, before, after) in SCENARIOS_BY_VERSION[__version__].items():
            broker = Broker(settings)
            reported[name] = play(broker, before)
            broker.save(Path(folder, f"{name}.sdx"))
            broker.save_state(Path(folder, f"{name}.state"))
            expected[name] = play(broker, after)
        pack(Path(folder), target / "states.tar.xz")
    write_lists(expected, target / "expected.json")
    if __version__ == "0.7.0":
        write_lists({name: reported[name] for name in SCENARIOS_SINCE_0_7}, target / "reported.json")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
