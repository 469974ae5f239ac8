"""Every connection to PostgreSQL has timeouts, and what the user configured outranks them."""

from contextlib import closing

import pytest

from sardonyx.store import Store
from sardonyx.store.db import engines

OURS = {"connect_timeout": "10", "tcp_user_timeout": "10000", "keepalives_idle": "5", "keepalives_count": "3"}
SOURCES = "SELECT name, source FROM pg_settings WHERE name IN ('tcp_keepalives_idle', 'tcp_user_timeout') ORDER BY 1"


def timeouts(connection):
    given = connection.info.get_parameters()
    return {name: given.get(name) for name in OURS}


def test_pooled_and_private_connections_have_timeouts_at_both_ends(database):
    with Store(database) as store, store.reading() as pooled, closing(engines.private_connection(store.engine)) as own:
        for connection in (pooled.connection.driver_connection, own):
            assert timeouts(connection) == OURS
            assert [source for _, source in connection.execute(SOURCES)] == ["session", "session"]


@pytest.mark.parametrize("names_service", ["url", "environment"])
def test_the_url_the_environment_and_a_service_file_win(database, tmp_path, monkeypatch, names_service):
    (tmp_path / "services").write_text("[shop]\nkeepalives_idle=77\ntcp_user_timeout=1\n")
    monkeypatch.setenv("PGSERVICEFILE", str(tmp_path / "services"))
    monkeypatch.setenv("PGCONNECT_TIMEOUT", "44")
    monkeypatch.setenv("PGOPTIONS", "-c tcp_keepalives_idle=99")
    url = f"{database}&tcp_user_timeout=55000"
    if names_service == "url":
        url += "&service=shop"
    else:
        monkeypatch.setenv("PGSERVICE", "shop")
    engine = engines.create(url, {"connect_timeout": "2", "keepalives_count": "8"})
    with closing(engines.private_connection(engine)) as connection:
        assert list(timeouts(connection).values()) == ["44", "55000", "77", "8"]
        assert [source for _, source in connection.execute(SOURCES)] == ["client", "session"]
