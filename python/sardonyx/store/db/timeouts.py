"""Timeouts and TCP keepalives for every connection to PostgreSQL.

A host that vanishes, as in a failover, closes no connection. By default Linux then waits about 15 minutes for an
acknowledgement, and two hours on an idle connection. A statement that the server has received may still run, or wait
for a lock, for any time. But `tcp_user_timeout` also ends a connection whose peer reads nothing while more is to be
sent (a zero window, see tcp(7)). So a large write fails, and is rolled back, if it waits for a lock for that long.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import sqlalchemy as sa

__all__ = ["client_parameters", "limit_idle_time", "set_on_server"]

_CLIENT = {
    "connect_timeout": "10",
    "tcp_user_timeout": "10000",
    "keepalives_idle": "5",
    "keepalives_interval": "2",
    "keepalives_count": "3",
}
_SERVER = {
    "tcp_user_timeout": "30000",
    "tcp_keepalives_idle": "15",
    "tcp_keepalives_interval": "5",
    "tcp_keepalives_count": "3",
}


def client_parameters(url: sa.URL, defaults: Mapping[str, str]) -> dict[str, str | None]:
    """The parameters of libpq to add to a URL: from the environment or a service file, else `defaults`, else ours."""
    given = _configured(url)
    if given.get("target_session_attrs") == "any":  # libpq's default
        del given["target_session_attrs"]
    wanted = {"target_session_attrs": None, **_CLIENT, **defaults}
    return {name: given.get(name, value) for name, value in wanted.items() if name not in url.query}


def _configured(url: sa.URL) -> dict[str, str]:
    """What libpq finds in the environment and in the service file."""
    from psycopg import conninfo, pq  # slow to import, and SQLite does not need it

    service: Any = url.query.get("service")
    # libpq reads both first. It then refuses this `sslmode`, and so opens no connection.
    attempt = pq.PGconn.connect_start(conninfo.make_conninfo(service=service, sslmode="none").encode())
    try:
        return {each.keyword.decode(): each.val.decode(errors="replace") for each in attempt.info if each.val}
    finally:
        attempt.finish()


def set_on_server(connection: Any) -> None:
    """Let the server end this session if the client is gone, unless somebody has configured how it notices that.

    Otherwise a transaction that the client gave up during a network failure would keep its locks for hours.
    """
    wanted = ", ".join(f"('{name}', '{value}')" for name, value in _SERVER.items())
    connection.execute(
        f"SELECT pg_catalog.set_config(name, value, false) FROM (VALUES {wanted}) AS wanted (name, value) "
        "JOIN pg_catalog.pg_settings USING (name) WHERE source = 'default'"
    )


def limit_idle_time(connection: sa.Connection, seconds: int) -> None:
    """Have the server end this transaction if its client is silent for so long."""
    connection.exec_driver_sql(f"SET LOCAL idle_in_transaction_session_timeout = '{seconds}s'")
