"""What a standby does, and does not do, while it waits."""

import asyncio
import signal
import socket

import aiohttp
import psycopg
import pytest
from click.testing import CliRunner

from sardonyx.cli import main
from sardonyx.errors import SardonyxError, SettingsError
from sardonyx.service import ServiceSettings
from sardonyx.service.operations.server import run
from sardonyx.store import Store
from sardonyx.store.db.namespace import Lock, Namespace
from tests.service.standby.node import nodes
from tests.support.databases import sql, unchanged


def holding(database):
    """The lock, as another service holds it."""
    connection = psycopg.connect(database, autocommit=True, application_name="earlier")
    connection.execute(f"SELECT pg_advisory_lock({Namespace('sardonyx').lock(Lock.DELIVERY)})")
    return connection


def test_it_writes_nothing_and_outlasts_an_outage(server, database, tmp_path):
    name = psycopg.conninfo.conninfo_to_dict(database)["dbname"]

    async def check_answers(node):
        async with aiohttp.ClientSession(node.url) as client:
            for path in ("/healthz", "/alerts/healthz"):
                assert (await client.get(path)).status == 200
            for method, path in (("GET", "/readyz"), ("HEAD", "/"), ("PUT", "/v1/streams/s/documents/1")):
                async with client.request(method, path) as response:
                    assert (response.status, response.headers["Retry-After"]) == (503, "1")
            reconnecting = await client.get("/v1/events", headers={"Accept": "text/event-stream", "Last-Event-ID": "7"})
            assert reconnecting.status == 200
            assert (await reconnecting.text()).startswith("retry: 1000\nid: 7\nevent: unavailable\ndata: {")

    async def wait(start):
        with holding(database):
            node = start()
            await node.says("another process serves the store (earlier)")
            await check_answers(node)
            ended = f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = '{name}'"
            sql(server, f"ALTER DATABASE {name} ALLOW_CONNECTIONS false", f"{ended} AND application_name <> 'earlier'")
            await node.says("not currently accepting connections")
            await check_answers(node)
            sql(server, f"ALTER DATABASE {name} ALLOW_CONNECTIONS true")
            await node.says("another process serves the store", times=2)
            assert await node.ends(signal.SIGTERM) == 0
        first, *lines, last = node.output.splitlines()
        assert "is starting" in first and last.endswith("has stopped")
        assert all(line.startswith("Standing by at http://127.0.0.1:") for line in lines)
        assert [path.name for path in node.data.iterdir()] == ["lock"]

    with (
        unchanged(database, may_add=False),
        nodes(tmp_path, store=database, public_url="http://127.0.0.1/alerts") as start,
    ):
        asyncio.run(wait(start))


def test_ctrl_c_frees_the_port(database, tmp_path, monkeypatch):
    monkeypatch.setattr("sardonyx.service.operations.standby.end_within", lambda _seconds: None)
    addresses = []

    def interrupt(address, _reason):
        addresses.append(address)
        signal.raise_signal(signal.SIGINT)

    with holding(database):
        run(ServiceSettings(data=tmp_path, store=database, port=0), pytest.fail, interrupt)
    (address,) = addresses
    socket.create_server(("127.0.0.1", int(address.rpartition(":")[2]))).close()


def test_without_the_flag_a_second_process_is_refused_before_it_writes(database, tmp_path, monkeypatch):
    monkeypatch.setattr("sardonyx.store.service.delivery.lock._PATIENCE_SECONDS", 0.1)
    with holding(database), unchanged(database, may_add=False), pytest.raises(SettingsError, match="--standby"):
        run(ServiceSettings(data=tmp_path, store=database, port=0), pytest.fail)


def test_what_would_fail_at_the_takeover_fails_at_the_start(database, tmp_path):
    def stand_by(**settings):
        run(ServiceSettings(data=tmp_path, store=database, port=0, **settings), pytest.fail, pytest.fail)

    Store(database).close()
    with holding(database):
        with pytest.raises(SardonyxError, match="no-such-profile"):
            stand_by(streams={"s": {"profile": "no-such-profile"}})
        with pytest.raises(SettingsError, match="broken"):
            stand_by(channels={"broken": {"url": "no-such-service://127.0.0.1/{recipient}"}})
        sql(database, "UPDATE sardonyx_version SET version_num = '9999'")
        with pytest.raises(SettingsError, match="the store has the version 9999"):
            stand_by()
        (tmp_path / "key").write_text("mine")
        with pytest.raises(SettingsError, match="is not a Sardonyx API key"):
            stand_by()


def test_sqlite_is_refused(tmp_path):
    result = CliRunner().invoke(main, ["serve", "--standby", "--data", str(tmp_path / "data")])
    assert result.exit_code == 2
    assert "set `store` to a postgresql:// URL" in result.output
    assert not (tmp_path / "data").exists()
