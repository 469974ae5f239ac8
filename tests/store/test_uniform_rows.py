"""Migration 0032 rewrites the rows that earlier releases stored in other forms, on both databases."""

import json
import uuid
from datetime import UTC, datetime, timedelta

import pytest
import sqlalchemy as sa

from sardonyx import Document
from sardonyx.errors import SettingsError
from sardonyx.joins.engine import Pause
from sardonyx.publishing.settings import PublishingSettings
from sardonyx.publishing.shared_settings import SharedSettings
from sardonyx.store import Store, shared_settings, sources, tables
from sardonyx.store.joins import join_advances
from sardonyx.store.service import keys, outbox
from tests.support.databases import sql
from tests.support.migrated import BACK_TO_0031

NOW = datetime(2025, 5, 1, tzinfo=UTC)


@pytest.fixture
def migrate(store):
    def run(*statements):
        with store.writing() as connection:
            for statement in (*statements, *map(sa.text, BACK_TO_0031)):
                connection.execute(statement)
        Store(store.engine.url.render_as_string(hide_password=False)).close()

    return run


def test_a_browser_session_gets_a_parent(store, migrate):
    lasting = {"name": "a browser", "scopes": "admin", "made_at": NOW}
    expiring = lasting | {"expires_at": NOW + timedelta(days=1)}
    rows = {"session": expiring, "lasting": lasting, "named": expiring | {"name": "ci"}}
    rows |= {"tenant's": expiring | {"tenant": "acme"}, "signed in": expiring | {"parent": 2}}
    migrate(*(sa.insert(tables.api_key).values(hash=name, **row) for name, row in rows.items()))
    sessions = {name: key.parent for name, key in keys.valid(store, NOW).items() if key.is_session}
    assert sessions == {"session": keys.NO_PARENT, "signed in": 2}


def test_logged_pauses_are_read_as_before(store, migrate):
    pauses = [Pause([(1, 2)], [(None, 3)], ["é]"], [("s", None)], follow, []) for follow in (True, False)]
    pauses += [pauses[0], pauses[1]._replace(separate=["s"]), None]
    with store.writing() as connection:
        join_advances.write(connection, [join_advances.Advance("", 0, (), 0, NOW, 0, each) for each in pauses], None)
    log = sa.update(tables.join_advance)
    migrate(*(log.filter_by(number=at + 1).values(pause=json.dumps(pauses[at][:5])) for at in (0, 1)))
    assert [each.advance.pause for each in join_advances.after(store, 0, 0, None)] == pauses


def test_a_long_item_can_be_replaced_and_removed(store, migrate):
    marks = {"short": "1", "x" * 2594: "at the limit", "y" * 2595: "2", "é" * 500: "3", "\ud800" + "z" * 2600: "4"}
    sources.load(store, "in", "to")
    sources.save(store, "in", "to", {}, {"w" * 3000: "hashed"}, ())
    insert = sa.insert(tables.source_item).values(source_id="in", stream="to")
    migrate(*(insert.values(item=item, mark=mark) for item, mark in marks.items()))
    marks["w" * 3000] = "hashed"
    assert sources.load(store, "in", "to")[1] == marks
    sources.save(store, "in", "to", {}, {"y" * 2595: "new"}, marks)
    assert sources.load(store, "in", "to")[1] == {"y" * 2595: "new"}


def test_a_received_document_with_a_long_id_is_not_sent_back(store, migrate):
    document = Document("é" * 450, "<a/>", "shop")
    unsent = outbox.Outbox(store)
    outbox.note_received(store, [document])
    store.publish([document], store.broker())
    migrate()
    assert [each.is_own for each in unsent.next(10)] == [False]


@pytest.mark.parametrize("broker", [{}, {"limits": {"repair": True}}])
def test_shared_settings_that_were_left_out_are_no_change(store, migrate, broker):
    settings = PublishingSettings(broker=broker, streams={"alerts": {"profile": "cap"}})
    shared = SharedSettings.of(settings, None, "salt", {}, [])
    content = shared.to_json()
    shared.values["streams"]["alerts"]["follow_without_result"] = False
    del shared.values["broker"]["joins"]["time_zone"]
    if not broker:
        del shared.values["broker"]["limits"]["repair"]
    migrate(sa.insert(tables.shared_settings).values(token="1", content=shared.to_json(), is_draining=False))
    assert SharedSettings.from_json(shared_settings.load(store, "1")).overridden(settings) == []
    assert shared_settings.latest(store) == content  # or the service would drain Spark's tasks, and warn of replays


def test_a_reader_cannot_migrate_and_keeps_its_privileges_when_the_owner_does(store_database):
    role = f"test_{uuid.uuid4().hex}"
    url = store_database.replace("postgres@", f"{role}@")
    grant = f"GRANT {{}} ON sardonyx_version, {', '.join(tables.metadata.tables)} TO {role}"
    sql(
        store_database, f"CREATE ROLE {role} LOGIN", f"GRANT USAGE ON SCHEMA sardonyx TO {role}", grant.format("SELECT")
    )
    sql(store_database, *BACK_TO_0031)
    with pytest.raises(SettingsError, match="this role lacks a privilege"):
        Store(url)
    Store(store_database).close()
    assert sql(url, "SELECT * FROM sardonyx_join_period") == []
    assert sql(store_database, "SELECT version_num > '0031' FROM sardonyx_version") == [(True,)]


@pytest.mark.parametrize("is_owner", [False, True])
def test_a_role_that_sees_only_some_rows_is_refused(store_database, is_owner):
    role = f"test_{uuid.uuid4().hex}"
    sql(
        store_database,
        f"CREATE ROLE {role} LOGIN",
        f"GRANT USAGE ON SCHEMA sardonyx TO {role}",
        f"GRANT ALL ON sardonyx_version, {', '.join(tables.metadata.tables)} TO {role}",
        "INSERT INTO api_key (name, hash, scopes, expires_at) VALUES ('a browser', 'session', 'admin', now())",
        "ALTER TABLE api_key ENABLE ROW LEVEL SECURITY",
        "CREATE POLICY of_tenant ON api_key USING (tenant = current_user)",
        *([f"ALTER TABLE api_key OWNER TO {role}, FORCE ROW LEVEL SECURITY"] if is_owner else []),
        *BACK_TO_0031,
    )
    with pytest.raises(SettingsError, match=r"row-level security.*api_key.*as the owner.*BYPASSRLS"):
        Store(store_database.replace("postgres@", f"{role}@"))
    Store(store_database).close()
    assert sql(store_database, "SELECT parent FROM api_key") == [(keys.NO_PARENT,)]
