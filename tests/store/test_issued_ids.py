"""Migration 0036 keeps the ids that the service and other readers have issued, on both databases."""

import json

import pytest
import sqlalchemy as sa

from sardonyx import Broker, Document
from sardonyx.notification_ids import notification_id
from sardonyx.store import Store, tables
from sardonyx.store.details import Details
from sardonyx.store.reading.pages import NOTIFICATIONS, read_page
from sardonyx.store.service.maintenance.opening import start_id_rule
from tests.support.migrated import BACK_TO_0031

PLAIN, OF_JOIN = notification_id("d", "s"), "0" * 32
WITH_STREAM = notification_id("shop", PLAIN)
REORDERED = Details("match", document=1, stream="shop", is_reordered=True).json()
ROWS = {
    "filter": ({"document": 1}, WITH_STREAM),
    "filter with a stored id": ({"document": 1, "notification_id": PLAIN}, WITH_STREAM),
    "pair": ({"document": 1, "notification_id": OF_JOIN}, notification_id("shop", OF_JOIN)),
    "reordered pair": ({"notification_id": OF_JOIN, "details": REORDERED}, notification_id("shop", OF_JOIN)),
    "absence": ({"notification_id": OF_JOIN, "details": Details("absence", document=1, stream="shop").json()}, OF_JOIN),
    "filter of a derived document": ({}, PLAIN),
}
"""The columns of a row, and the id that the service of release 0.7.0 gave it by default."""


def log(store, *rows):
    with store.writing() as connection:
        for columns in rows:
            connection.execute(sa.insert(tables.notification).values(document_id="d", subscription_id="s", **columns))


def issued(store):
    start_id_rule(store, records=True)
    with store.reading() as connection:
        page = read_page(connection, store.notification_ids, NOTIFICATIONS.order_by(tables.notification.c.number))
    return [each.notification_id for each in page.notifications]


@pytest.fixture
def upgraded(store):
    def run(history=None):
        with store.writing() as connection:
            connection.execute(sa.update(tables.store).values(notification_id_rules=history and json.dumps(history)))
            for statement in BACK_TO_0031:
                connection.exec_driver_sql(statement)
        Store(store.engine.url.render_as_string(hide_password=False)).close()

    store.publish([Document("d", "<a/>", "shop")], Broker())
    with store.writing() as connection:
        derived = {"document_id": "d", "stream": "made", "payload": b"<b/>"}
        connection.execute(sa.insert(tables.derived_document).values(**derived))
    return run


def test_logged_rows_keep_their_ids_and_new_rows_get_those_of_the_library(store, upgraded):
    log(store, *(columns for columns, _ in ROWS.values()))
    upgraded()
    log(store, {"document": 1}, {"document": 1, "notification_id": "1" * 32}, {})
    new_ids = [WITH_STREAM, "1" * 32, notification_id("made", PLAIN)]
    assert issued(store) == [expected for _, expected in ROWS.values()] + new_ids
    stored_ids = [columns.get("notification_id", PLAIN) for columns, _ in ROWS.values()]
    assert [each.notification_id for _, each in store.notifications()] == stored_ids + new_ids


def test_only_the_rows_of_the_former_default_are_fixed(store, upgraded):
    pairs = [{"document": 1, "notification_id": digit * 32} for digit in "123"]
    log(store, pairs[0], pairs[1], {"document": 1}, pairs[2])
    upgraded([[1, "without_stream"], [3, None]])
    assert issued(store) == [notification_id("shop", "1" * 32), "2" * 32, PLAIN, notification_id("shop", "3" * 32)]
