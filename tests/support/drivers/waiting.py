"""What waits while one call takes seconds, in a child process: `python -m tests.support.drivers.waiting CALL SECONDS`.

CALL is the long one: `match` of a costly filter, `transform` of a costly transformation, `match_batch` of both, or
`publish_many` with a costly join. The output is JSON: how long that call took, how long each of the others took that
were started meanwhile, which of them ended after it, and the longest time in which no Python ran at all.
"""

import faulthandler
import json
import os
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from itertools import count

from sardonyx import Broker, BrokerSettings, Document, Limits

CONDITION = "count(//a[count(preceding::a) > 1000000]) > 3"
COSTLY = {
    "xpath": CONDITION,
    "xquery": f"for $r in /r where {CONDITION} return $r",
    "xscl": f"S//r[{CONDITION}]->x",
}
LONG = {"match": ("xpath",), "transform": ("xquery",), "match_batch": ("xpath", "xquery"), "publish_many": ("xscl",)}
SAMPLE = 2_000  # elements of the documents by which the time is estimated
TRANSFORMATIONS = 5_000
SMALL = "<q><b1/></q>"


def _document(elements: int) -> str:
    return f"<r>{'<a/>' * elements}</r>"


def _broker(call: str) -> Broker:
    """Subscriptions of all languages, and what makes that call take long on large documents."""
    broker = Broker(BrokerSettings(limits=Limits(cost_limit=10**12)))
    rows = [(f"t{number}", f"for $b in /q/b{number} return $b", "xquery") for number in range(TRANSFORMATIONS)]
    rows += [("filter", "//b1", "xpath"), ("join", "//q->x JOIN{x = y, 1 h} //z->y", "xscl")]
    rows += [(f"costly {language}", COSTLY[language], language) for language in LONG[call]]
    assert not broker.register_many(rows).refused
    return broker


def _long(broker: Broker, call: str, seconds: float) -> Callable[[], object]:
    """A call that takes about so many seconds: its time grows with the square of the size of a document."""
    names = (f"long{number}" for number in count())

    def run(elements: int) -> float:
        text = _document(elements)
        started = time.perf_counter()
        if call in ("match", "transform"):
            getattr(broker, call)(text)
        else:
            getattr(broker, call)([Document(next(names), text, "S") for _ in range(4)], threads=1)
        return time.perf_counter() - started

    elements = int(SAMPLE * (seconds / min(run(SAMPLE) for _ in range(3))) ** 0.5)
    return lambda: run(elements)


def _others(broker: Broker, folder: str) -> dict[str, Callable[[], object]]:
    """All other calls, each of which takes milliseconds if it does not wait; first those that change something."""
    return {
        "register a filter": lambda: broker.register("new1", "//b"),
        "register a transformation": lambda: broker.register("new2", "for $b in //b return $b", language="xquery"),
        "register a join": lambda: broker.register("new3", "//b->x JOIN{x = y, 1 h} //c->y", language="xscl"),
        "replace a transformation by a filter": lambda: broker.register("t1", "//b"),
        "register_many": lambda: broker.register_many(
            [("m1", "//c"), ("m2", "//c", "xquery"), ("m3", "//c->x", "xscl")]
        ),
        "unregister": lambda: broker.unregister("t2"),
        "unregister half": lambda: broker.unregister([f"t{number}" for number in range(0, TRANSFORMATIONS, 2)]),
        "compact": broker.compact,
        "match": lambda: broker.match(SMALL),
        "match_batch": lambda: broker.match_batch([SMALL]),
        "transform": lambda: broker.transform(SMALL),
        "explain": lambda: broker.explain("filter", SMALL),
        "len": lambda: len(broker),
        "in": lambda: "filter" in broker,
        "ids": lambda: list(broker),
        "stats": broker.stats,
        "save": lambda: broker.save(os.path.join(folder, "index")),
        "save_state": lambda: broker.save_state(os.path.join(folder, "state")),
        "publish": lambda: broker.publish(Document("small", SMALL, "T")),
    }


class Beat(threading.Thread):
    """Runs all the time, and notes how long it could not."""

    longest = 0.0

    def run(self) -> None:
        """Until the process ends."""
        last = time.perf_counter()
        while True:
            time.sleep(0.005)
            now = time.perf_counter()
            self.longest = max(self.longest, now - last)
            last = now


def main(call: str, seconds: float) -> dict[str, object]:
    """Measure."""
    broker = _broker(call)
    times: dict[str, tuple[float, float]] = {}

    def start(name: str, what: Callable[[], object]) -> threading.Thread:
        def timed() -> None:
            started = time.perf_counter()
            what()
            times[name] = (started, time.perf_counter())

        thread = threading.Thread(target=timed, daemon=True)
        thread.start()
        return thread

    others = _others(broker, tempfile.mkdtemp())
    for name in ("match_batch", "publish", "ids"):  # the first call of its kind loads modules
        others[name]()
    threads = [start("long", _long(broker, call, seconds))]
    time.sleep(0.2)
    beat = Beat(daemon=True)
    beat.start()
    for name, what in others.items():
        threads.append(start(name, what))
        time.sleep(0.02)
    for thread in threads:
        thread.join()
    begun, ended = times.pop("long")
    return {
        "long": ended - begun,
        "others": {name: end - start for name, (start, end) in times.items()},
        "after": [name for name, (_, end) in times.items() if end > ended],
        "pause": beat.longest,
    }


if __name__ == "__main__":
    faulthandler.dump_traceback_later(20 + 5 * float(sys.argv[2]), exit=True)
    print(json.dumps(main(sys.argv[1], float(sys.argv[2]))), flush=True)
