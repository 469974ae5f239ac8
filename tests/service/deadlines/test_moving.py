"""`sardonyx restore` moves a service from SQLite to PostgreSQL, where it goes on as if it had only been restarted."""

import os
import signal
from contextlib import nullcontext

import pytest
import sqlalchemy as sa
from click.testing import CliRunner

from sardonyx import Document, Subscription
from sardonyx.cli import common, main
from sardonyx.errors import SettingsError
from sardonyx.service.operations.backup import backup, restore
from sardonyx.store import Delivery, Store, tables
from sardonyx.store.service.delivery.log_end import LogEnd
from sardonyx.store.service.maintenance import moving
from tests.service.deadlines.conftest import GRACE, at, order, ship, without_lateness


def rows(url, **options):
    with Store(url, **options) as store, store.reading() as connection:
        own = (each for each in tables.metadata.sorted_tables if each is not tables.fence)
        return {each.name: set(connection.execute(sa.select(each))) for each in own}


def note(name, text):
    return Document(name, f"<note>{text}</note>", "shop", at(0))


def fill(rig):
    rig.start()
    for tenant in ("acme", None):
        rig.become(tenant)
        rig.subscribe()
        rig.account.register(Subscription("notes", "/note", stream="shop"), Delivery(once_per="/note"))
    rig.account.register(Subscription("gone", "/a"))
    rig.account.unregister("gone")
    rig.publish(order("1"), order("2"), note("a", "é"), Document("bad", b"<\xff", "shop", at(0)))
    return rig.service.settings


@without_lateness
@pytest.mark.parametrize("schema", [None, "My%Shop"])
def test_all_goes_on(past, database, tmp_path, schema):
    settings = fill(past)
    past.stop()
    file, named = settings.data / "sardonyx.db", {"schema": schema} if schema else {}
    config = tmp_path / "service.yaml"
    config.write_text(f"data: {settings.data}\nstore: {database}\n" + (f"schema: {schema}" if schema else ""))
    before, command = rows(file), ["restore", str(file), "--config", str(config)]
    result = CliRunner().invoke(main, command)
    assert result.exit_code == 0, result.output
    assert rows(database, **named) == rows(file) == before
    assert "is in use" in CliRunner().invoke(main, command).stderr

    past.store = database
    past.start(**named)
    past.account.register(Subscription("new", "/note"))
    published = past.publish(note("a", "é"), note("b", "é"), note("c", "other"), ship("1", 5))
    assert [each.is_duplicate for each in published] == [True, False, False, False]
    past.idle(70 + GRACE)
    assert past.absent("new") == ["b", "c"]
    for tenant in ("acme", None):
        past.become(tenant)
        assert (past.absent(), past.absent("notes")) == (["o2"], ["a", "c"])


@without_lateness
def test_a_backup_continues_above_all_numbers_since(past, database, tmp_path):
    settings = fill(past)
    backup(settings, tmp_path / "monday.db")
    past.publish(note("b", "lost with the store"))
    last = past.told("notes")[-1].number
    moved = settings.model_copy(update={"store": database})
    past.stop()
    restore(moved, tmp_path / "monday.db")
    past.store = database
    past.start()
    past.publish(note("c", "new"))
    assert past.absent("notes") == ["a", "c"]
    assert past.told("notes")[-1].number > last + 1_000_000


@without_lateness
def test_sources_are_not_read_for_a_store_that_was_left_empty(past, database, tmp_path):
    settings = fill(past)
    past.stop()
    (inbox := tmp_path / "inbox").mkdir()
    past.store = database
    with pytest.raises(SettingsError, match=r"would notify nobody.*sardonyx restore .*sardonyx\.db"):
        past.start(streams={"shop": {"sources": [{"folder": str(inbox)}]}})
    restore(settings.model_copy(update={"store": database}), settings.data / "sardonyx.db")
    past.start()
    assert past.absent("notes") == ["a"]


def move(rig, database):
    settings = rig.service.settings.model_copy(update={"store": database})
    rig.stop()
    restore(settings, settings.data / "sardonyx.db")
    rig.store = database


@without_lateness
def test_deadlines_outlast_their_deleted_documents(past, database, caplog):
    past.start()
    for tenant in ("acme", None):
        past.become(tenant)
        past.subscribe()
    past.account.register(Subscription("notes", "/note"))
    past.publish(order("1"), note("a", "x"))
    past.stop()
    with past.start().store.writing() as connection:
        connection.execute(sa.delete(tables.document).filter_by(document_id="a"))
    move(past, database)
    past.start()
    assert "rebuilding" not in caplog.text
    past.idle(70 + GRACE)
    for tenant in ("acme", None):
        past.become(tenant)
        assert past.absent() == ["o1"]


def test_deleted_notifications_are_no_lost_commits(past, database):
    fill(past)
    move(past, database)
    with Store(database) as store:
        end = LogEnd(store)
        assert end.advance() > 0
        with store.writing() as connection:
            connection.execute(sa.delete(tables.document))
        end.advance()
        assert end.rewound_to is None


@without_lateness
def test_after_an_early_start_with_nul_and_with_lookups(past, database, caplog):
    past.store = database
    past.start()
    past.stop()
    past.store, past.settings = None, {"lookups": {"limits": {"query": "SELECT 1, 2"}}}
    fill(past)
    with past.service.store.writing() as connection:
        connection.execute(sa.update(tables.dead_letter).values(message="a\0b"))
    move(past, database)
    assert "these look-ups now read PostgreSQL: limits" in caplog.text
    with past.start().store.reading() as connection:
        assert set(connection.scalars(sa.select(tables.dead_letter.c.message))) == {"a\ufffdb"}
    assert past.absent("notes") == ["a"]


def test_a_failure_leaves_no_rows_and_no_copy(past, database, tmp_path, monkeypatch):
    settings = fill(past)
    past.stop()
    file, config = settings.data / "sardonyx.db", tmp_path / "service.yaml"
    command = ["restore", str(file), "--config", str(config)]
    absent = sa.make_url(database).set(database="absent", password="hunter2").render_as_string(hide_password=False)
    config.write_text(f"data: {settings.data}\nstore: {absent}")
    said = CliRunner().invoke(main, command).stderr
    assert "the store cannot be restored" in said
    assert "hunter2" not in said

    def terminate(count):
        if count == 6:
            assert signal.getsignal(signal.SIGTERM) != signal.SIG_DFL
            os.kill(os.getpid(), signal.SIGTERM)

    config.write_text(f"data: {settings.data}\nstore: {database}")
    with monkeypatch.context() as patched:
        patched.setattr(moving, "_REPORTED_ROWS", 1)
        patched.setattr(common, "progress", lambda *_: nullcontext(terminate))
        assert "Interrupted" in CliRunner().invoke(main, command).stderr
    assert list(settings.data.glob(".restore-*")) == []
    assert CliRunner().invoke(main, command).exit_code == 0
    assert rows(database) == rows(file)
