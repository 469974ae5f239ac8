"""An ordinary day, for runners on which nothing is set but the path of the time.

Three publishers send documents with whole seconds, each up to 30 seconds late. No join is about the two other streams,
whose times are half an hour ahead and two days behind.
"""

from collections import Counter
from functools import lru_cache
from itertools import count
from random import Random

from tests.support.simulator.model import CLOCK_SKEW, Event, Query, World, moment
from tests.support.simulator.oracle import Oracle

TIME_PATH = "/*/@at"
STREAMS = ("shop", "depot", "hosts", "forecasts", "archive")
_DISORDER = 30
_AFTER_ALL_WINDOWS = 600

_ORDER = "/order[@id->a]"
_SHIP = "/ship[@id->b]"
_NUMBERED = "/beat[@n > 0][@host->a][@n->x] NOT PRECEDED BY{a = b WHERE y = x - 1, 20 s} /beat[@host->b][@n->y]"
QUERIES = (
    Query("shipped", f"shop{_ORDER} FOLLOWED BY{{a = b, 40 s}} depot{_SHIP}"),
    Query("unshipped", f"shop{_ORDER} NOT FOLLOWED BY{{a = b, 40 s}} depot{_SHIP}"),
    Query("shipped-anywhere", f"{_ORDER} FOLLOWED BY{{a = b, 40 s}} {_SHIP}"),
    Query("unshipped-anywhere", f"{_ORDER} NOT FOLLOWED BY{{a = b, 40 s}} {_SHIP}"),
    Query("unordered", f"{_SHIP} NOT PRECEDED BY{{b = a, 40 s}} {_ORDER}"),
    Query("next", "shop/order[@customer->c] NEXT{c = d, 40 s} shop/order[@customer->d]"),
    Query("often", "/order[@customer->c] GROUP{c, 10 s} HAVING count() >= 3"),
    Query("quiet", "SELECT <r>{string($c)}</r> FROM shop/order[@customer->c] QUIET{c, 10 s}"),
    Query("silent", "SELECT <r>{string($a)}</r> FROM /beat[@host->a] NOT FOLLOWED BY{a = b, 5 s} /beat[@host->b]"),
    Query("gap", _NUMBERED),
)


def generate(seed, seconds):
    """A world whose last events move time past all windows."""
    random = Random(seed)
    numbers = count()
    events = []

    def write(stream, second, element, **attributes):
        stated = second + CLOCK_SKEW[stream]
        attributes["at"] = moment(stated).isoformat()
        xml = f"<{element} " + " ".join(f'{name}="{value}"' for name, value in attributes.items()) + "/>"
        events.append(Event(f"e{next(numbers)}", stream, stream, stated, second + random.randint(0, _DISORDER), xml))

    beat_counts = Counter()
    for second in range(seconds):
        if random.random() < 0.8:
            write("shop", second, "order", id=second, customer=random.randrange(4))
        if random.random() < 0.8:
            write("depot", second + random.choice([0, 0, 1, 20, 40, 41]), "ship", id=second)
        for host in ("a", "b"):
            for _ in range(0 if second % 40 > 32 else random.choice([0, 1, 1, 2])):
                if random.random() < 0.95:
                    write("hosts", second, "beat", host=host, n=beat_counts[host])
                beat_counts[host] += 1
        if second % 5 == 0:
            write("forecasts", second, "weather")
            write("archive", second, "letter")
    for stream in STREAMS:
        write(stream, seconds + _AFTER_ALL_WINDOWS, "end")
    random.shuffle(events)
    events.sort(key=lambda event: event.written)
    return World(lateness=None, inputs=(), events=tuple(events), queries=QUERIES)


@lru_cache(maxsize=1)
def _answers(world):
    return Oracle(world).answers()


def check(world, outcome, names_all_documents=True):
    """Assert that a runner has given the notifications of the sorted whole, and no dead letter."""
    expected = _answers(world)
    assert {answer.query for answer in expected} == {query.id for query in QUERIES}
    if not names_all_documents:
        expected = Counter(answer.with_last_document() for answer in expected.elements())
    found = Counter(answer for _, answer in outcome.answers(world))
    uncertain = [notified for notified in outcome.notifications if notified.is_uncertain]
    assert not outcome.dead_letters, outcome.dead_letters
    assert found == expected, f"missing: {list(expected - found)}; false: {list(found - expected)}"
    assert not uncertain, uncertain
