"""`LogEnd`: how far the notification log may be delivered, also after PostgreSQL has lost commits."""

from __future__ import annotations

import logging
import threading

from sardonyx.store import Store
from sardonyx.store.db import engines
from sardonyx.store.db.catalog import Execute
from sardonyx.store.db.namespace import Namespace
from sardonyx.store.horizon import Horizon, sequence_sql
from sardonyx.store.service.delivery.log import number_before

__all__ = ["LogEnd", "skip_numbers"]

_logger = logging.getLogger("sardonyx")

# Every row up to `end` existed at `seen_at`, so one that was created later has a reissued number.
_INSPECT = """
SELECT coalesce((SELECT number FROM {table} WHERE number <= {end} AND extract(epoch FROM notified_at) <= '{seen_at}'
        ORDER BY number DESC LIMIT 1), 0),
    (SELECT coalesce(max(number), 0) FROM {table} WHERE number <= {end}),
    coalesce(pg_sequence_last_value({sequence}), 0),
    extract(epoch FROM greatest(clock_timestamp(), (SELECT max(notified_at) FROM {table} WHERE number = {next_end})))
"""


def skip_numbers(namespace: Namespace, execute: Execute) -> None:
    """Continue a restored log above every number issued since the dump, which clients may hold as cursors.

    As on SQLite, the next number is the Unix time in microseconds.
    """
    ((sequence, may_set, start),) = execute(
        "SELECT quote_literal(name), has_sequence_privilege(name, 'UPDATE'), "
        "greatest(pg_sequence_last_value(name), (extract(epoch FROM clock_timestamp()) * 1e6)::bigint) "
        f"FROM (SELECT {sequence_sql(namespace)} AS name) AS numbers"
    )
    if may_set:
        execute(f"SELECT setval({sequence}, {start})")
        _logger.info("the store was restored from a dump, so notification numbers continue after %d", start)
    else:
        _logger.warning(
            "the store was restored from a dump, and programs that poll for notifications may miss some, because this "
            "role may not advance their numbers. As the owner of the store's tables, run SELECT setval(%s, %d)",
            sequence,
            start,
        )


class LogEnd:
    """The number up to which the log is complete. Thread-safe.

    It decreases only if a failover or restore set PostgreSQL's sequence back: then to the last surviving notification.
    """

    def __init__(self, store: Store) -> None:
        self.horizon = Horizon(store.namespace)
        self.rewound_to: int | None = None
        """Set when commits were lost. The end stays there until the caller has moved its cursors and cleared this."""
        self._store = store
        self._table, self._sequence = store.namespace.qualified("notification"), sequence_sql(store.namespace)
        self._advancing = threading.Lock()
        self._end = self._seen_at = 0
        self._horizon_start: int | None = None

    def advance(self) -> int:
        """The end now; does not wait for other transactions."""
        engine = self._store.engine
        if engine.dialect.name == "sqlite":  # its single writer commits in order
            return number_before(self._store, None)
        with self._advancing, engines.autocommit(engine) as execute:
            if self.rewound_to is None:
                self._advance(execute)
            return self._end

    def _advance(self, execute: Execute) -> None:
        if self._horizon_start is None:
            # What an earlier run has counted is complete, whoever is writing now.
            counted = f"SELECT counted_up_to FROM {self._store.namespace.qualified('store')}"
            self._restart(execute(f"SELECT max(number) FROM {self._table} WHERE number <= ({counted})")[0][0] or 0)
        end = self.horizon.advance(execute)
        known = {"table": self._table, "sequence": self._sequence, "end": self._end, "seen_at": self._seen_at}
        ((surviving, highest, drawn, now),) = execute(_INSPECT.format(**known, next_end=end))
        if highest > surviving or max(drawn, surviving) < self._end:
            # Use up the lost numbers, which clients may hold as cursors. Unlike setval this cannot race with writers.
            execute(f"SELECT max(nextval({self._sequence})) FROM generate_series(1, {self._end - drawn})")
            self._end = self.rewound_to = surviving
            self._restart(surviving)
        elif surviving not in (self._end, self._horizon_start):
            # The last rows were deleted or lost. If lost, an open transaction may hold their numbers.
            self._restart(surviving)
            self._advance(execute)
        elif end > self._end:
            self._end, self._seen_at = end, now

    def _restart(self, number: int) -> None:
        self.horizon, self._horizon_start = Horizon(self._store.namespace, number), number
