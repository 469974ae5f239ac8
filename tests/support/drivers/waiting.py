"""Makes all other calls while one is in the core: `python -m tests.support.drivers.waiting CALL`.

CALL is the long one: `match` of a costly filter, `transform` of a costly transformation, `match_batch` of both, or
`publish_many` with a costly join. It would take hours, so a call that waits for it, or for its GIL, never returns.
"""

import faulthandler
import os
import sys
import tempfile
import threading
import time
from collections.abc import Callable

from sardonyx import Broker, BrokerSettings, Document, Limits

CONDITION = "count(//a[count(preceding::*) > 1000000]) > 3"
COSTLY = {
    "xpath": CONDITION,
    "xquery": f"for $r in /r where {CONDITION} return $r",
    "xscl": f"S//r[{CONDITION}]->x",
}
LONG = {"match": ("xpath",), "transform": ("xquery",), "match_batch": ("xpath", "xquery"), "publish_many": ("xscl",)}
TRANSFORMATIONS = 5_000
SMALL = "<q><b1/></q>"
LARGE = f"<r>{'<a/>' * 1_000_000}</r>"


def _broker(call: str) -> Broker:
    """Subscriptions of all languages, and what makes that call take long on large documents."""
    broker = Broker(BrokerSettings(limits=Limits(cost_limit=10**15)))
    rows = [(f"t{number}", f"for $b in /q/b{number} return $b", "xquery") for number in range(TRANSFORMATIONS)]
    rows += [("filter", "//b1", "xpath"), ("join", "//q->x JOIN{x = y, 1 h} //z->y", "xscl")]
    rows += [(f"costly {language}", COSTLY[language], language) for language in LONG[call]]
    assert not broker.register_many(rows).refused
    return broker


def _long(broker: Broker, call: str) -> None:
    if call in ("match", "transform"):
        getattr(broker, call)(LARGE)
    else:
        getattr(broker, call)([Document("long", LARGE, "S")], threads=1)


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


def _spend(seconds: float, thread: threading.Thread) -> None:
    """Let the long call use so much more CPU time."""
    goal = time.process_time() + seconds
    while thread.is_alive() and time.process_time() < goal:
        time.sleep(0.01)


def main(call: str, folder: str) -> str:
    """Whether the long call was still running after all others had returned."""
    broker = _broker(call)
    others = _others(broker, folder)
    for name in ("match_batch", "publish", "ids"):  # the first call of its kind loads modules
        others[name]()
    long = threading.Thread(target=_long, args=(broker, call), daemon=True)
    long.start()
    _spend(1, long)
    if call == "publish_many":
        # Joins are serial, so this one may wait; but not with the GIL.
        threading.Thread(target=others.pop("publish"), daemon=True).start()
        _spend(0.1, long)
    for other in others.values():
        other()
    return "running" if long.is_alive() else "ended"


if __name__ == "__main__":
    faulthandler.dump_traceback_later(120, exit=True)
    with tempfile.TemporaryDirectory() as scratch:
        print(main(sys.argv[1], scratch), flush=True)
    os._exit(0)
