"""What a subscription is told never depends on which others there are."""

from __future__ import annotations

from collections.abc import Callable
from datetime import timedelta
from hashlib import sha256

import pytest

from sardonyx import Broker, BrokerSettings, Document, Subscription
from sardonyx.relational import install
from sardonyx.relational.expressions import standalone
from sardonyx.store import Store, match_waiting
from tests.relational.conftest import ALONE, Open
from tests.relational.waiting import SOON, make
from tests.support.stored_documents import insert, letters, notified

LONG = "n" + "".join(sha256(str(number).encode()).hexdigest() for number in range(100))
"""A name that does not become short when it is compressed: an index of PostgreSQL has no room for it."""

OTHERS = [
    # Behind the first slash libxml2 takes only letters of ASCII.
    Subscription("umlaut", "/Übersicht[not(storniert)]"),
    Subscription("no-umlaut", "not(/Übersicht)"),
    Subscription("combining", "/a[not(हिन्दी)]"),
    Subscription("first", "position() = 1 and last() = 1"),
    Subscription("late-name", "not(/\U00010400x)"),
    Subscription("long", f"/{LONG}"),
    Subscription("long-or-a", f"/a/{LONG}/b or /a/b"),
    Subscription("long-namespace", "/p:a[p:b or p:c]", namespaces={"p": f"urn:{LONG}"}),
    Subscription("any", "/p:*[not(b)]", namespaces={"p": "urn:p"}, ignore_namespaces=True),
]
DOCUMENTS = ["<a/>", "<a><b/></a>", "<Übersicht/>", f"<{LONG}/>", f"<a xmlns='urn:{LONG}'><c/></a>"]


@pytest.mark.parametrize("engine", ["sqlite", "postgresql", "duckdb", ALONE])
def test_odd_queries(engine: str, opened: Open) -> None:
    """Queries that a database has no room for, or that libxml2 refuses, are answered, and so are all others."""
    store, matcher = opened()
    given = [Subscription("plain", "/a"), Subscription("checked", "/a[not(b)]"), *OTHERS]
    oracle = Broker(BrokerSettings(matcher="naive"))
    for one in (store, oracle):
        assert one.register_many(given).refused == ()
    # The names of the last documents exceed a broker's limits, which PostgreSQL alone does not have.
    documents = DOCUMENTS[: 3 if engine == ALONE else None]
    assert matcher.match_batch(documents).ids() == oracle.match_batch(documents).ids()


def test_very_long_queries_are_not_for_libxml2() -> None:
    """Its old versions would overflow their stack, and take the whole server down."""
    for part in ("/a", "[b]", "|a", " or a"):
        assert standalone(f"a{part * 3000}") is not None
        assert standalone(f"a{part * 5000}") is None
    assert standalone("p:a", {"p": [f"urn:{number}" for number in range(5000)]}) is None
    assert standalone(f"a = '{'/' * 10_000}'") is not None


@pytest.mark.parametrize("delay", [None, SOON])
def test_an_error_of_one_is_its_own(postgresql_store: Store, delay: timedelta | None) -> None:
    """If libxml2 refuses a query, this subscription has a dead letter, and all others are notified."""
    store = postgresql_store
    store.register_many([("plain", "/a"), ("checked", "/a[not(b)]"), ("failing", "/a[not(c)]")], delay=delay)
    install(store)
    with store.writing() as connection:
        # So one document fails as a whole.
        connection.exec_driver_sql("ALTER TABLE tag_path ADD CHECK (length(text) < 1000)")
        connection.exec_driver_sql(
            "UPDATE verification SET xpath = 'boolean(/a[$x])' "
            "WHERE number = (SELECT number FROM subscription WHERE subscription_id = 'failing')"
        )
        connection.exec_driver_sql(
            "INSERT INTO document (document_id, payload) VALUES "
            "('1', '<a/>'), ('2', '<a><b/></a>'), ('3', '<b/>'), ('4', '<a>'), ('5', %s)",
            (f"<{LONG}/>".encode(),),
        )
    if delay is not None:
        make(store)
    assert notified(store) == {"1": ["checked", "plain"], "2": ["plain"]}
    found = sorted(letters(store), key=str)
    assert found == [
        ("evaluation", "failing"),
        ("evaluation", "failing"),
        ("evaluation", None),
        ("not_well_formed", None),
    ]


@pytest.mark.parametrize("matches", [match_waiting, make])
def test_a_document_about_to_be_deleted_stops_no_others(
    postgresql_store: Store, matches: Callable[[Store], object]
) -> None:
    """Those that wait are matched without it; it is matched if it stays."""
    store = postgresql_store
    store.register_many([("late", "/a")], delay=SOON)
    install(store)
    insert(store, [Document("1", "<a/>"), Document("2", "<a/>")])
    with store.writing() as other:
        other.exec_driver_sql("SELECT FROM document WHERE document_id = '1' FOR UPDATE")
        matches(store)
        assert notified(store) == {"2": ["late"]}
    matches(store)
    assert notified(store) == {"1": ["late"], "2": ["late"]}
