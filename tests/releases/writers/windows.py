"""Writes a join state and buckets with chains whose windows state their start.

Run it with release 0.7.0: `python -m tests.releases.writers.windows ARCHIVE`.
"""

import pickle
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from sardonyx import Broker
from tests.releases.archives import pack
from tests.releases.writers.deadlines import event, joins
from tests.releases.writers.shared_joins import BUCKETS, SETTINGS

QUERIES = {
    "zero": "/a[id->a] FOLLOWED BY{a = b, 0 s TO 10 h} /b[id->b] NOT FOLLOWED BY{b = c, 0 s TO 10 h} /z[id->c]",
    "mixed": "/a[id->a] FOLLOWED BY{a = b, 0 s TO 20 h} /b[id->b] FOLLOWED BY{b = c, 20 h} /c[id->c] "
    "FOLLOWED BY{c = e, 0 s TO 10 h} /e[id->e]",
    "strict": "/a[id->a] FOLLOWED BY{a = b, 1 us TO 30 h} /b[id->b] FOLLOWED BY{b = c, 10 h} /e[id->c]",
    "one kind": "/m[id->a][n->x] FOLLOWED BY{a = b WHERE y > x, -5 s TO 30 h} /m[id->b][n->y] "
    "NOT FOLLOWED BY{b = c, 10 h} /z[id->c]",
    "quiet": "/a[id->a] NOT FOLLOWED BY{a = b, 0 s TO 10 h} /z[id->b] QUIET{a, 10 h}",
}
"""Each notifies once after the restart, given a document `e`."""


def main(target: Path) -> None:
    from tests.support.drivers.join_buckets import Cluster

    documents = [event(name, hour, id=1, n=hour) for hour, name in enumerate("abcmma")]
    with TemporaryDirectory() as name:
        folder = Path(name)
        broker = Broker(SETTINGS)
        broker.register_many(joins(QUERIES))
        assert not list(broker.publish_many(documents))
        broker.save_state(folder / "joins.state")
        cluster = Cluster(folder / "buckets", SETTINGS.joins, BUCKETS)
        cluster.change(joins(QUERIES))
        assert not cluster.publish(documents)
        stores = {label: dict(store) for label, store in cluster.stores.items()}
        (folder / "buckets" / "stores.pickle").write_bytes(pickle.dumps((cluster.saved, stores)))
        pack(folder, target)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
