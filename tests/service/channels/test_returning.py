"""An endpoint is owed nothing from the time in which it was unsubscribed."""

import pytest

from sardonyx import Document
from sardonyx.store import Store, notifications
from sardonyx.store.service.delivery import confirmations, deleted, endpoints
from sardonyx.store.subscriptions import Delivery


@pytest.fixture
def store(tmp_path):
    with Store(tmp_path / "store.db") as store:
        own = {"url": "", "secret": "", "channel": "mail", "recipient": "ana@example.org", "unsubscribe_token": "t"}
        endpoints.write(store, {"ana": own}, {})
        store.register_many([("all", "/a")], delivery=Delivery(endpoint="ana"))
        yield store


@pytest.mark.parametrize("state", ["pending", "unsubscribed"])
@pytest.mark.parametrize("way", ["confirming", "another address"])
def test_only_a_first_confirmation_is_waited_for(store, state, way):
    endpoints.update(store, "ana", confirmation=state, gap_up_to=1)
    store.publish([Document("logged", "<a/>")], store.broker())
    with store.writing() as connection:
        connection.exec_driver_sql(
            """INSERT INTO notification_batch (document, subscription_ids) VALUES (1, '["b"]')"""
        )
    if way == "confirming":
        confirmations.answer(store, "ana", unsubscribe_token="t", confirmation="confirmed", mailbox="")
    else:
        endpoints.write(store, {}, {"ana": {"recipient": "Ana@example.org", "confirmation": "unsent"}})
    notifications.flush_next(store)
    (row,) = endpoints.load(store)
    assert (row.cursor, row.gap_up_to) == ((0, 1) if state == "pending" else (2, None))


@pytest.mark.parametrize(("state", "losses"), [(None, {"ana": 1}), ("pending", {}), ("unsubscribed", {})])
def test_retention_reports_no_loss_for_a_recipient_who_has_left(store, state, losses):
    endpoints.update(store, "ana", confirmation=state)
    with store.writing() as connection:
        assert deleted.note(connection, [deleted.LastDeleted("all", "ana", 1)]) == losses
