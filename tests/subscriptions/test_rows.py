"""Cursors, their rows and dicts as sources of subscriptions."""

import sqlite3
from contextlib import closing
from types import SimpleNamespace
from typing import NamedTuple

import psycopg
import pyarrow as pa
import pytest
import sqlalchemy as sa

from sardonyx import Broker, BrokerSettings, Subscription
from sardonyx.store import Store
from sardonyx.subscriptions.tabular import FIELDS, Defaults

TABLE = """
SELECT 1 AS id, '/s:order' AS query, 'sales' AS owner, 'shop' AS stream, '{"s": "urn:shop"}' AS namespaces,
       0 AS ignore_namespaces
UNION ALL SELECT 2, '/order', 'billing', NULL, NULL, 1
"""
EXPECTED = [
    Subscription("1", "/s:order", namespaces={"s": "urn:shop"}, stream="shop"),
    Subscription("2", "/order", ignore_namespaces=True),
]


def subscriptions_of(broker):
    return [broker[name] for name in sorted(broker)]


def named_tuple(names, values):
    return NamedTuple("Row", [(name, object) for name in names])(*values)


@pytest.fixture
def sqlite():
    with closing(sqlite3.connect(":memory:")) as connection:
        yield connection


@pytest.fixture(params=["sqlite3", "sqlite3.Row", "dict", "Row", "RowMapping", "namedtuple", "duckdb"])
def execute(request, sqlite):
    """A function that runs a statement, and returns its rows in one of the forms that drivers have."""
    if request.param in ("Row", "RowMapping"):
        with sa.create_engine("sqlite://", poolclass=sa.NullPool).connect() as connection:
            is_mapping = request.param == "RowMapping"
            yield (
                lambda sql: (
                    connection.execute(sa.text(sql)).mappings() if is_mapping else connection.execute(sa.text(sql))
                )
            )
    elif request.param == "duckdb":
        with pytest.importorskip("duckdb").connect() as connection:
            yield connection.execute
    else:
        sqlite.row_factory = {
            "sqlite3": None,
            "sqlite3.Row": sqlite3.Row,
            "dict": lambda cursor, row: dict(sqlite3.Row(cursor, row)),
            "namedtuple": lambda cursor, row: named_tuple([column[0] for column in cursor.description], row),
        }[request.param]
        yield sqlite.execute


@pytest.mark.parametrize(
    "columns",
    [
        "*",
        "owner, ignore_namespaces, namespaces, stream, query, id AS subscription_id",
        "id AS ID, query AS QUERY, stream AS STREAM, namespaces AS NAMESPACES, ignore_namespaces AS IGNORE_NAMESPACES",
        "id AS name, query AS xpath, NULL AS a, namespaces AS b, stream AS c, ignore_namespaces AS d",
    ],
)
def test_a_cursor_is_read_by_name_or_else_by_position(execute, columns, caplog):
    sql = f"SELECT {columns} FROM ({TABLE})"
    if "AS name," in columns and hasattr(execute(sql).fetchone(), "items"):
        assert Broker().register_many(execute(sql)).registered == 0  # a mapping has no positions
        return
    expected = subscriptions_of(Broker.open(EXPECTED))
    assert subscriptions_of(Broker.open(execute(sql))) == expected
    broker = Broker(BrokerSettings(register_rows=1))
    assert broker.register_many(execute(sql)).warnings == ()
    assert subscriptions_of(broker) == expected
    assert caplog.messages == []


def test_fetched_rows_keep_their_names(sqlite):
    sqlite.row_factory = sqlite3.Row
    rows = sqlite.execute(f"SELECT owner, query, id FROM ({TABLE}) WHERE id = 2").fetchall()
    assert subscriptions_of(Broker.open(rows)) == [Subscription("2", "/order")]


@pytest.mark.parametrize("factory", ["tuple_row", "dict_row", "namedtuple_row"])
@pytest.mark.parametrize("name", ["", "on_the_server"])
def test_the_cursors_of_psycopg(database, factory, name):
    sql = """SELECT 'sales' AS owner, '/s:order' AS query, 1 AS id, '{"s": "urn:shop"}'::jsonb AS namespaces"""
    with (
        psycopg.connect(database, row_factory=getattr(psycopg.rows, factory)) as connection,
        connection.cursor(name) as cursor,
    ):
        assert Broker.open(cursor.execute(sql)).match("<order xmlns='urn:shop'/>") == ["1"]


def test_open_reads_an_iterator_once():
    generator = ((number, "/order") for number in range(3))
    iterator = iter([Subscription("object", "/order")])
    batch = pa.record_batch({"id": ["batch"], "query": ["/order"]})
    broker = Broker.open(generator, iterator, batch, {"item": "/order"}.items())
    assert broker.match("<order/>") == ["0", "1", "2", "batch", "item", "object"]


def test_a_tuple_that_is_valid_by_position_keeps_that_meaning(sqlite, caplog):
    rule = named_tuple(["id", "query", "lang"], [1, "string(/a)", "xquery"])
    assert Broker.open([rule])["1"].language == "xquery"
    assert caplog.messages == []
    sql = "SELECT 1 AS id, '/a' AS query, NULL AS language, NULL AS namespaces, 'shop' AS topic"
    assert Broker.open(sqlite.execute(sql))["1"].stream == "shop"
    (message,) = caplog.messages
    assert message.startswith("the column 'topic' is read as stream, because of its position")
    assert Broker().register_many(sqlite.execute(sql.replace("topic", "stream"))).warnings == ()


def test_a_dict_may_have_further_keys(caplog):
    row = {"id": 1, "query": "/a", "owner": "sales", "language_id": 7, "query2": "/b", 5: None}
    row |= {"lang": "en", "type": "xpath", "upstream": "a", "team": "b", "endpoint": None, "area": ""}
    assert subscriptions_of(Broker.open([row])) == [Subscription("1", "/a")]
    assert list(Broker.open({"big": {"query": "/a", "owner": "sales"}})) == ["big"]
    assert caplog.messages == []


@pytest.mark.parametrize(
    ("key", "meant"),
    [
        ("languge", "language"),
        ("namespace", "namespaces"),
        *((key, "stream") for key in ("Steam", "steam", "straem", "streem")),
    ],
)
def test_a_key_that_looks_like_a_misspelt_field_is_refused(key, meant):
    (letter,) = Broker().register_many([{"id": 1, "query": "/a", key: "x"}]).refused
    assert (letter.subscription_id, letter.message) == ("1", f"unknown field {key!r}; did you mean {meant!r}?")


@pytest.mark.parametrize(
    ("key", "value", "effect"),
    [
        ("lang", "XQuery", "the subscription '1' is read as xpath and not as XQuery"),
        ("dialect", "xpath3", "the subscription '1' is read as xpath and not as xpath3"),
        ("endpoint", "sales", "it does not affect the notifications of subscriptions such as '1'"),
    ],
)
def test_an_ignored_value_that_would_change_notifications_gets_one_warning(key, value, effect, caplog):
    rows = [{"id": number, "query": "/a", key: value if number else None} for number in range(3)]
    with Store() as store:
        for register in (Broker.open, Broker().register_many, store.register_many):
            caplog.clear()
            register(rows)
            (message,) = caplog.messages
            assert f"the column {key!r} is ignored, so {effect}" in message
            assert "warnings about queries" not in message


def test_a_language_in_another_column_is_silent_beside_the_field():
    assert Broker().register_many([{"id": 1, "query": "/a", "language": "xpath", "topic": "xquery"}]).warnings == ()


@pytest.mark.parametrize("enabled", [0, 1])
def test_a_switch_is_not_read_as_the_flag_at_its_position(sqlite, enabled):
    cursor = sqlite.execute(f"SELECT 1 AS rule_id, '/a' AS query, NULL, NULL, NULL, {enabled} AS enabled")
    assert subscriptions_of(Broker.open(cursor)) == [Subscription("1", "/a")] * enabled


def test_every_field_is_read_by_name_and_by_position():
    values = ("1", "<r>{/s:a}</r>", "xquery", {"s": "urn:shop"}, "shop", False, True)
    for row in (values, dict(zip(FIELDS, values, strict=True))):
        assert subscriptions_of(Broker.open([row])) == subscriptions_of(Broker.open([Subscription(*values)]))


def test_the_rows_of_a_driver_need_only_a_length_and_items():
    class Row:
        def __len__(self):
            return 2

        def __getitem__(self, position):
            return ("/a", 1)[position]

    rows = iter([Row(), None])
    cursor = SimpleNamespace(description=[("query",), ("id",)], fetchone=lambda: next(rows))
    assert subscriptions_of(Broker.open(cursor)) == [Subscription("1", "/a")]


def test_a_dict_without_an_id_or_a_query_is_refused_with_its_keys():
    report = Broker().register_many([{"id": 1, "xpath": "/a"}, {"name": "big", "query": "/a"}])
    assert [(letter.subscription_id, letter.message) for letter in report.refused] == [
        ("1", "there must be one column 'query'; the columns are 'id', 'xpath'"),
        (None, "there must be one column 'subscription_id' or 'id'; the columns are 'name', 'query'"),
    ]


def test_an_ambiguous_row_is_refused(sqlite):
    (letter,) = Broker().register_many(sqlite.execute("SELECT 1 AS id, '/a' AS query, 2 AS id")).refused
    assert letter.message == "there must be one column 'id', and there are several"
    (letter,) = Broker().register_many(sqlite.execute("SELECT '/a' AS query")).refused
    assert "it needs columns named 'id' and 'query'" in letter.message


@pytest.mark.parametrize(
    "pair", [("é", "/é"), (7, "/b"), ("b", "/b["), ("", "/b"), (True, "/b"), ("b", None), ("\ud800", "/b"), ("a", "/b")]
)
@pytest.mark.parametrize("defaults", [None, Defaults(stream="shop", namespaces={"s": "urn:shop"})])
def test_pairs_are_read_like_other_rows(pair, defaults):
    outcomes = []
    for row_type in (tuple, list):
        broker = Broker()
        report = broker.register_many([row_type(("a", "/a")), row_type(pair)], defaults=defaults)
        outcomes.append((report.registered, report.refused, report.warnings, subscriptions_of(broker)))
    assert outcomes[0] == outcomes[1]
