"""Many notifications are written in other ways than few, with the same rows as the outcome."""

from datetime import UTC, datetime
from pathlib import Path

import pyarrow as pa
import pytest
import sqlalchemy as sa

from sardonyx import Document
from sardonyx.inputs.encoding import as_bytes
from sardonyx.inputs.parsed import parsed
from sardonyx.store import Store, notifications, tables
from sardonyx.store.db.components import STORE
from sardonyx.store.fan_outs import FanOutColumns
from sardonyx.store.notifications import Backlog, FanOut
from tests.support.databases import sql
from tests.support.servers import postgresql
from tests.support.servers.pgbouncer import pooled

NAMES = ["plain", "12", "null", 'a"b\\c', "tab\tand\nline", "{a,b}", "é😀", "\\.", *(f"s{n}" for n in range(70))]
TEXTS = pa.large_list(pa.large_string())
COLUMNS = pa.schema({"document_id": pa.large_string(), "subscription_ids": TEXTS, "results": TEXTS})
LOG = "SELECT document, document_id, subscription_id, result, notification_id, details, endpoint FROM notification"


def append(store: Store, rows: list[notifications.Row], fan_outs: list[FanOut]) -> None:
    with store.writing(publishes=True) as connection:
        notifications.append(connection, Backlog.read(connection), rows, fan_outs)


def prepare(store: Store, place: str | Path) -> None:
    store.publish([Document("1", "<a/>"), Document('d"2', "<b/>")], store.broker())
    store.register_many((name, "/a") for name in NAMES)
    sql(place, "UPDATE subscription SET endpoint = 'to ' || subscription_id WHERE subscription_id NOT LIKE 's%'")


@pytest.fixture(params=["sqlite", "postgresql"])
def place(request: pytest.FixtureRequest, tmp_path: Path) -> str | Path:
    return request.getfixturevalue("store_database") if request.param == "postgresql" else tmp_path / "store.db"


def test_rows_and_fan_outs_keep_their_values_order_and_endpoints(place: str | Path) -> None:
    rows: list[notifications.Row] = [(None, "", "plain", "", "id", '{"kind":"absence"}')]
    rows += [(1, "1", name, f"<r>{name}</r>", f"id {name}") for name in NAMES]
    fan_outs = [FanOut(2, 'd"2', NAMES[::-1]), FanOut(1, "1", ["removed", "12"])]
    with Store(place) as store:
        prepare(store, place)
        append(store, rows, fan_outs)
    expected = [(*row, None)[:6] for row in (*rows, *fan_outs[0].rows(), *fan_outs[1].rows())]
    endpoints = {name: f"to {name}" for name in NAMES if name[0] != "s"}
    assert sql(place, f"{LOG} ORDER BY number") == [(*row, endpoints.get(row[2])) for row in expected]


def test_no_way_of_writing_logs_a_subscription_that_was_removed_after_matching(place: str | Path, monkeypatch) -> None:
    with Store(place) as store:
        prepare(store, place)
        store.unregister(["plain", "s1", "s2"])
        store.register_many([("s2", "/a")])
        expected = []
        for names in (["plain"], ["s2"], ["s1", "never stored", "12", "plain"], NAMES):
            rows = [(1, "1", name, "<r/>", None) for name in names]
            matches = pa.record_batch(
                {"document_id": ["1"], "subscription_ids": [names], "results": [[None] * len(names)]}, COLUMNS
            )
            append(store, rows, [])
            append(store, [], [FanOut(1, "1", names)])
            with store.writing(publishes=True) as connection:
                notifications.append_columns(connection, Backlog.read(connection), FanOutColumns(matches).numbered([1]))
            with monkeypatch.context() as patch:
                patch.setattr(notifications, "MANY", 1)
                append(store, [], [FanOut(1, "1", names)])
            while notifications.flush_next(store):
                pass
            expected += [name for name in names if name not in ("plain", "s1")] * 4
    endpoints = {name: f"to {name}" for name in NAMES if name[0] != "s"}
    logged = sql(place, "SELECT subscription_id, endpoint FROM notification ORDER BY number")
    assert logged == [(name, endpoints.get(name)) for name in expected]


def test_a_row_without_its_document_fails_the_transaction(place: str | Path) -> None:
    with Store(place) as store:
        prepare(store, place)
        with pytest.raises(sa.exc.IntegrityError):
            append(store, [], [FanOut(1, "1", NAMES), FanOut(3, "3", NAMES)])
        assert sql(place, LOG) == []
        append(store, [], [FanOut(1, "1", NAMES)])


def test_policies_and_rules_of_the_user_still_apply(database: str) -> None:
    with Store(database) as store:
        prepare(store, database)
    role = f"writer_{sql(database, 'SELECT current_database()')[0][0]}"
    sql(
        database,
        f"CREATE ROLE {role} LOGIN",
        f"GRANT USAGE ON SCHEMA sardonyx TO {role}",
        f"GRANT ALL ON {', '.join(STORE.tables)}, notification_number_seq TO {role}",
        "ALTER TABLE notification ENABLE ROW LEVEL SECURITY",
        "CREATE POLICY everything ON notification USING (true)",
    )
    with Store(database.replace("postgres@", f"{role}@")) as store:
        append(store, [], [FanOut(1, "1", NAMES)])
    sql(
        database,
        "CREATE TABLE audit (name text)",
        "CREATE RULE audited AS ON INSERT TO notification DO ALSO INSERT INTO audit VALUES (NEW.subscription_id)",
    )
    with Store(database) as store:
        append(store, [], [FanOut(2, "2", NAMES)])
    assert (len(sql(database, LOG)), len(sql(database, "TABLE audit"))) == (2 * len(NAMES), len(NAMES))


def test_documents_get_lz4_unless_a_compression_is_chosen() -> None:
    with postgresql.installed() as url:
        if url is None or not sql(url, "SELECT 1 FROM pg_settings WHERE 'lz4' = ANY (enumvals)"):
            pytest.skip("no PostgreSQL with lz4 is installed")
        for name in ("default", "chosen"):
            with Store(url) as store:
                store.publish([Document(name, f"<a>{5000 * 'x'}</a>")], store.broker())
                with store.writing() as connection:
                    assert connection.exec_driver_sql("SHOW default_toast_compression").scalar() == "pglz"
            sql(url, "ALTER DATABASE postgres SET default_toast_compression = pglz")
        assert sql(url, "SELECT pg_column_compression(payload) FROM document ORDER BY number") == [("lz4",), ("pglz",)]


def test_many_rows_through_pgbouncer(database: str) -> None:
    with pooled(database) as url, Store(url) as store:
        prepare(store, database)
        for _ in range(7):  # beyond the threshold at which the driver would prepare a statement
            append(store, [], [FanOut(1, "1", NAMES)])
    assert len(sql(database, LOG)) == 7 * len(NAMES)


def test_many_rows_go_to_the_chosen_schema_and_fire_row_triggers(database: str) -> None:
    sql(database, "CREATE TABLE notification (own text)", "CREATE TABLE audit (place serial, name text)")
    with Store(database, schema="Our Store") as store:
        store.publish([Document("1", "<a/>")], store.broker())
        sql(
            database,
            "CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS "
            "'BEGIN INSERT INTO public.audit (name) VALUES (NEW.subscription_id); RETURN NEW; END'",
            'CREATE TRIGGER noted AFTER INSERT ON "Our Store".notification FOR EACH ROW EXECUTE FUNCTION note()',
        )
        append(store, [], [FanOut(1, "1", NAMES)])
    logged = sql(database, 'SELECT subscription_id FROM "Our Store".notification ORDER BY number')
    assert logged == sql(database, "SELECT name FROM audit ORDER BY place") == [(name,) for name in NAMES]
    assert sql(database, "TABLE notification") == []


def test_the_users_functions_run_with_triggers_on(database: str) -> None:
    with Store(database) as store:
        store.register_many((str(number), "/a") for number in range(1200))
        sql(database, "ALTER TABLE notification ADD role text DEFAULT current_setting('session_replication_role')")
        store.publish([Document("1", "<a/>")], store.broker())
    assert sql(database, "SELECT role, count(*) FROM notification GROUP BY 1") == [("origin", 1200)]


@pytest.mark.parametrize("is_dated", [False, True])
def test_many_documents_keep_their_values_and_order(place: str | Path, is_dated: bool) -> None:
    moments = [datetime(2026, 1, 1, at % 24, tzinfo=UTC) if is_dated and at % 2 else None for at in range(len(NAMES))]
    payloads = [parsed(b"<a/>"), b"<b/>", "<é/>", None] * len(NAMES)
    given = [Document(*each) for each in zip(NAMES, payloads, ["s", None] * len(NAMES), moments, strict=False)]
    with Store(place) as store:
        store.publish(given, store.broker())
        with store.reading() as connection:
            columns = tables.document.c["document_id", "payload", "stream", "timestamp"]
            stored = connection.execute(sa.select(*columns).order_by(tables.document.c.number)).all()
    assert stored == [(it.document_id, as_bytes(it.payload), it.stream or "", it.timestamp) for it in given]
