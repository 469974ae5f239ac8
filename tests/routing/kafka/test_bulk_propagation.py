"""Records that are handled in bulk give what they give one by one."""

from __future__ import annotations

import hashlib
import json
import random
from itertools import product

import pyarrow as pa
import pytest

from sardonyx import Broker, Subscription
from sardonyx.routing import Sites, entries
from sardonyx.routing.changes import SubscriptionChanges
from sardonyx.routing.interests import QUERIES
from sardonyx.routing.kafka.control import following, registrations
from sardonyx.routing.kafka.control.registrations import Registration
from sardonyx.routing.kafka.control.tables import SealedTable
from tests.routing.aggregated import held, line
from tests.routing.kafka.control_records import DEEP, SITE, Record

VALID = [
    None,
    b'{"query": "/a"}',
    b'{"subscription_id": "other", "query": "/\\u00e4", "language": null, "stream": "", "notify_empty": null}',
    b'{"query": "/p:a", "language": "xquery", "namespaces": {"p": ["u", "v"]}, "notify_empty": true}',
    b'{"query": "/a", "namespaces": {}, "ignore_namespaces": true, "query": "/b"}',
]
INVALID = [
    b"", b"null", b"[]", b"{}", b"\xff", b'["query"]', b'{"query": null}', b'{"query": 1}', b'{"query": "\\ud800"}',
    b'{"query": "/a"}, {"query": "/b"}', b'{"query": "/a", "colour": null}', b'{"query": "/a", "notify_empty": 1}',
    b'{"query": "/a", "namespaces": "{}"}', b'{"query": "/a", "namespaces": {"p": 1}}', b"[" * 5_000,
]  # fmt: skip
TEXTS = ["/a", '/a[b = "\\"]', "/ä€", "\U0001f600", "\n\t", "\x01\x7f", "", '", "roots": "0:1"}', ', "for": []']
RING = Sites([("a", "b"), ("b", "c"), ("c", "d"), ("d", "e"), ("e", "a")])


def by_id(changed):
    changes = SubscriptionChanges.of(changed)
    return changes.table.sort_by("subscription_id").to_pylist(), sorted(changes.gone)


def test_the_last_record_of_an_id_counts():
    for values in product(VALID, repeat=3):
        keys = [b"subscription/1", "subscription/ä/2".encode(), b"subscription/1"]
        singly = {one.name: one.registered for one in map(Registration.of, keys, values, strict=False)}
        assert by_id(registrations.subscription_changes(keys, values)) == by_id(singly)


@pytest.mark.parametrize(
    ("key", "value"),
    [*(("subscription/bad", value) for value in INVALID), ("subscription/", VALID[1]), ("other/bad", VALID[1])],
    ids=lambda given: repr(given)[:50],
)
def test_each_bad_record_is_logged_and_stops_no_other(key, value, caplog):
    records = [Record("subscription/1", VALID[1]), Record(key, value)] * 2
    assert SubscriptionChanges.of(following.registrations(records, {})).ids() == ["1"]
    assert caplog.text.count("is skipped") == 2


def test_subscriptions_of_a_broker_have_to_keep_the_limits_of_the_site(monkeypatch):
    written = []
    monkeypatch.setattr(registrations, "_write", lambda _, records: written.append(list(records)))
    monkeypatch.setattr(registrations, "_CHECKED_AT_ONCE", 2)
    given = [
        Subscription("filter", "/p:a", namespaces={"p": ["u", "v"]}, stream="s"),
        Subscription("deep", DEEP, "xquery"),
        Subscription("transformation", "<r>{/a}</r>", "xquery", notify_empty=True),
    ]
    broker = Broker()
    assert broker.register_many(given).refused == ()
    assert [letter.subscription_id for letter in registrations.register_held(SITE, broker, broker)] == ["deep"]
    registrations.register(SITE, given)
    assert sorted(written[0]) == sorted(written[1])


def routing_queries():
    rng = random.Random(1)
    sharper = [None, None, json.dumps({"query": "/ä", "language": "xpath3"}), '{"query": "/a", "later": 1}']
    return [
        {name: rng.choice([None] * 20 + TEXTS) for name in ("namespaces", "stream", "needs", "steps")}
        | {name: rng.choice([None, False, True]) for name in ("ignore_namespaces", "notify_empty")}
        | {"query": rng.choice(TEXTS), "language": rng.choice([None, "xpath", "xpath3"])}
        | {"sharper": rng.choice(sharper)}
        for _ in range(300)
    ]


def test_a_table_is_spelled_as_its_rows_are():
    rows = [*routing_queries(), {"query": "a" * 800_000}, {"query": "/a", "sharper": "a" * 800_000}]
    assert entries.texts_of(pa.Table.from_pylist(rows, QUERIES)) == list(map(entries.text_of, rows))


def test_the_spelling_of_an_entry_does_not_matter():
    scopes = [entries.scope(roots, "b", RING) for roots in (-1, *map(RING.bit, "ace"))] + [', "roots": [1]']
    for row, scope in product(routing_queries(), scopes):
        usual = f"{entries.text_of(row)[:-1]}{scope}}}".encode()
        own = entries.for_site(usual, "a")
        assert own == entries.for_site(b" " + usual, "a")
        if own is not None:
            fields, roots = entries.read(own, "a", "b", RING)
            text, bits = entries.read_text(own, RING)
            assert (text, bits & RING.roots("a", "b")) == (entries.text_of(fields), roots)


def test_seals_have_the_hash_that_releases_expect():
    rng, written, read = random.Random(1), SealedTable(), SealedTable()
    for generation in range(200):
        for key in rng.choices(["", *"abc"], k=rng.randrange(4)):  # what a former leader has left
            value = rng.choice([None, b"1", b"2"])
            written.take(key, value)
            read.take(key, value)
        wanted = {key: rng.choice([b"1", b"2"]) for key in rng.sample("abc", rng.randrange(4))}
        records = written.update(written.replacing(wanted), generation, always=True)
        for record in records.items():
            read.take(*record)
        expected = 0
        for key, value in wanted.items():
            expected ^= int(hashlib.blake2b(key.encode() + b"/" + value).hexdigest()[:32], 16)
        assert json.loads(records[""]) == {"generation": generation, "hash": f"{expected:x}"}
        assert read.entries == written.entries == wanted


def test_a_coverer_that_has_gone_covers_no_later_query_of_a_known_form():
    network = line(2)
    network.register("s1", "wide", "/order[total > 1]")
    network.register("s1", "first", "/order[total = 2]")
    network.unregister("s1", ["wide", "first"])
    network.register("s1", "second", "/order[total = 3]")
    assert held(network, "s0") == ["/order[total = 3]"]
