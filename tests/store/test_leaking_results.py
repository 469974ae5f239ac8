"""The upgrade from release 0.7.0 sends no waiting result in which an `except` has left the nodes that it names."""

import sqlalchemy as sa

from sardonyx import Subscription
from sardonyx.store import Store, tables
from tests.support.migrated import BACK_TO_0031

LEAKING = {
    "leaks": ("xquery", "/* except //card"),
    "joins": ("xscl", "SELECT <r>{$a except $a//card}</r> FROM /order->a[@id->k] FOLLOWED BY{k = j, 1 s} /s[@id->j]"),
}


def test_only_the_waiting_results_of_a_refused_query_lose_their_endpoint(store):
    names = [*LEAKING, "redacts"]
    store.register_many([Subscription(name, "/order/* except /order/card", "xquery") for name in names])
    with store.writing() as connection:
        for name, (language, query) in LEAKING.items():
            stored = sa.update(tables.subscription).filter_by(subscription_id=name)
            connection.execute(stored.values(language=language, query=query))
        connection.execute(sa.insert(tables.endpoint).values(endpoint_id="hook", url="", secret="", cursor=1))
        rows = [{"subscription_id": name, "document_id": "d", "endpoint": "hook"} for name in ("leaks", *names)]
        connection.execute(sa.insert(tables.notification), rows)
        for statement in BACK_TO_0031:
            connection.execute(sa.text(statement))

    Store(store.engine.url.render_as_string(hide_password=False)).close()
    with store.reading() as connection:
        logged = connection.execute(sa.text("SELECT subscription_id, endpoint FROM notification ORDER BY number")).all()
        letters = dict(connection.execute(sa.text("SELECT subscription_id, message FROM dead_letter")).all())
    assert logged == [("leaks", "hook"), ("leaks", None), ("joins", None), ("redacts", "hook")]
    assert letters.keys() == LEAKING.keys()
    assert all("not delivered (1)" in message and "sx:without" in message for message in letters.values())
