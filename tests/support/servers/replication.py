"""A PostgreSQL primary with a streaming replica, whose roles can be switched."""

from __future__ import annotations

import subprocess
import time
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from urllib.parse import quote

from tests.support.databases import sql
from tests.support.servers.postgresql import Servers

_ON_REPLICA = "SET default_transaction_isolation = 'read committed'"


class ReplicatedPair:
    """`primary` and `replica` are the names of the servers that have these roles now."""

    def __init__(self, servers: Servers) -> None:
        self._servers = servers
        self.primary, self.replica = (uuid.uuid4().hex[:8] for _ in range(2))
        homes = [servers.folder / name for name in (self.replica, self.primary)]
        self.url = f"postgres://postgres@{','.join(quote(str(home), safe='') for home in homes)}/postgres"
        """Names both servers; the first is the replica until the first switchover."""
        servers.url(self.primary, shared_buffers="32MB")
        servers.shut_down(self.primary)
        with open(homes[1] / "data" / "postgresql.conf", "a") as settings:  # a replica refuses this level
            settings.write("default_transaction_isolation = serializable\n")
        subprocess.run(["cp", "-a", homes[1], homes[0]], check=True)
        servers.start(self.primary, shared_buffers="32MB")
        self._start_replica()

    def url_of(self, name: str) -> str:
        """The URL of one server."""
        return self._servers.url(name)

    def catch_up(self) -> None:
        """Wait until the replica is streaming, and has replayed all that is committed now."""
        ((position,),) = sql(self.url_of(self.primary), "SELECT pg_current_wal_flush_lsn()")
        has_replayed = f"pg_last_wal_replay_lsn() >= '{position}'"
        question = f"SELECT 1 FROM pg_stat_wal_receiver WHERE status = 'streaming' AND {has_replayed}"
        while not sql(self.url_of(self.replica), _ON_REPLICA, question):
            time.sleep(0.05)

    def switch_over(self) -> None:
        """Stop the primary in order, promote the replica, and let the former primary follow it."""
        self.catch_up()
        self._servers.shut_down(self.primary)
        assert sql(self.url_of(self.replica), _ON_REPLICA, "SELECT pg_promote(true, 300)") == [(True,)]
        self.primary, self.replica = self.replica, self.primary
        self._start_replica()

    def _start_replica(self) -> None:
        data = self._servers.folder / self.replica / "data"
        (data / "standby.signal").touch()
        with open(data / "postgresql.auto.conf", "a") as settings:
            settings.write(f"primary_conninfo = 'host={self._servers.folder / self.primary} user=postgres'\n")
        self._servers.start(
            self.replica, shared_buffers="32MB", wal_keep_size="256MB", wal_retrieve_retry_interval="100ms"
        )


@contextmanager
def replicated(servers: Servers) -> Iterator[ReplicatedPair]:
    """A new pair among some servers; it is stopped at the end."""
    pair = ReplicatedPair(servers)
    try:
        yield pair
    finally:
        for name in (pair.replica, pair.primary):
            servers.shut_down(name)
