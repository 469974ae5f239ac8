"""`sardonyx restore` moves a service from SQLite to PostgreSQL, where it goes on as if it had only been restarted."""

import pytest
import sqlalchemy as sa
from click.testing import CliRunner

from sardonyx import Document, Subscription
from sardonyx.cli import main
from sardonyx.errors import SettingsError
from sardonyx.service.operations.backup import backup, restore
from sardonyx.store import Delivery, Store, tables
from tests.service.deadlines.conftest import GRACE, at, order, ship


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
