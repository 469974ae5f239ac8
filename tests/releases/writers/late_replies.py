"""Writes a join state in which late replies have only marked their absences.

It needs a version that writes the format of release 0.5.0: `python -m tests.releases.writers.late_replies FOLDER`.
The stored state comes from a later commit than that release, with the same format and handling of late replies.
"""

import sys
from pathlib import Path

from sardonyx import Broker
from tests.releases.writers.deadlines import event, joins, play

_UNSHIPPED = "/order[id->a][n->p] NOT FOLLOWED BY{a = b, 10 h} /ship[id->b]"
QUERIES = {"same key": _UNSHIPPED + " QUIET{a, 1 h}", "other key": _UNSHIPPED + " QUIET{p, 1 h}"}


def registered() -> Broker:
    play(broker := Broker(), [*joins(QUERIES)])
    if hasattr(broker.joins, "use_clock"):  # up to release 0.7.0
        broker.joins.use_clock()
    return broker


def main(target: Path) -> None:
    orders = [event("order", 0, id=number, n=f"n{number}") for number in (1, 2)]
    play(broker := registered(), [*orders, event("bill", 5, id=0), event("ship", 3, id=1)])
    broker.save_state(target / "joins.state")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
