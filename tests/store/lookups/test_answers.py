"""Filters with look-ups have the answers of libxml2 with plain SQL."""

from random import Random

import pytest
import sqlalchemy as sa

from sardonyx import Broker, Document, Subscription
from sardonyx.settings import BrokerSettings
from sardonyx.subscriptions.lookups import has_lookup, translate
from tests.store.lookups.conftest import OVER, on_postgresql, on_sqlite, order, published
from tests.support.databases import sql, unchanged
from tests.support.oracles.lookups import NAMESPACES, Oracle, random_filter, random_order


def test_random_filters_have_the_answers_of_the_oracle(shop, opened, asked):
    random, oracle = Random(1), Oracle(shop)
    queries = {f"s{n:03}": random_filter(random) for n in range(200)}
    documents = [Document(f"d{n}", random_order(random)) for n in range(40)]
    with unchanged(shop):
        store = opened()
        rows = [Subscription(name, query, namespaces=NAMESPACES) for name, query in queries.items()]
        assert not store.register_many(rows).refused
        found = published(store, *documents)
    pairs = [(each, name) for each in documents for name in queries]
    expected = [f"{each.document_id}:{name}" for each, name in pairs if oracle.matches(queries[name], each.payload)]
    assert found == (expected, {})
    assert 0.15 < len(expected) / len(pairs) < 0.7
    assert len(asked) == 3
    assert [f"{each.document_id}:{each.subscription_id}" for _, each in store.notifications(limit=20_000)] == expected


@on_sqlite
def test_explain_agrees_with_the_oracle_and_shows_nothing_of_the_translation(shop, opened):
    random, oracle, store = Random(2), Oracle(shop), opened()
    for _ in range(200):
        query, payload = random_filter(random), random_order(random)
        said = store.explain(Subscription("s", query, namespaces=NAMESPACES), payload.encode())
        assert said.matched == oracle.matches(query, payload), query
        assert "sx" not in repr(said).replace("sx:lookup", ""), said
        for node in (node for part in said.parts for node in part.nodes if node.start and node.path[-1] != ")"):
            name = node.path.rpartition("/")[2].partition("[")[0]
            text = payload.encode()[node.start : node.end].decode()
            assert text.startswith(f"{name[1:]}=" if name[0] == "@" else f"<{name}"), (query, node)
            assert text.endswith("'" if name[0] == "@" else f"</{name}>"), (query, node)


def test_explain_shows_the_value(opened):
    store = opened()
    store.register_many([("over", OVER)])
    said = store.explain("over", order("o", total=200))
    assert (said.matched, said.query) == (False, OVER)
    assert 'values seen of sx:lookup("credit", customer): "500"' in str(said)
    assert (said.parts[-1].text, said.parts[-1].reason) == ("look-up credit", "'c1' gives '500'")
    assert store.explain("over", order("o", "c3")).parts[-1].reason == "'c3' gives no value"


@on_sqlite
@pytest.mark.parametrize(
    "call",
    [
        'sx:lookup("credit", ग्राहक/संख्या)',
        'sx:lookup("credit", ग्राहक/@संख्या)',
        'sx:lookup("credit", //@संख्या)',
        'sx:lookup("credit", ग्राहक/@p:id)',
    ],
)
def test_explain_shows_a_call_as_it_was_written(opened, call):
    payload = "<o xmlns:p='urn:p'><ग्राहक संख्या='c1' p:id='c1'><संख्या>c1</संख्या></ग्राहक></o>"
    said = opened().explain(Subscription("s", f"/o[{call} = 1]", namespaces=NAMESPACES), payload)
    assert said.parts[0].text == f"/o[{call} = 1]"
    assert f'values seen of {call}: "500"' in said.parts[0].reason


@pytest.mark.parametrize(
    ("query", "calls"),
    [
        ("/a[b = \"sx:lookup('l', k)]\"]", False),
        ("/a (: sx:lookup('l', k) :)", False),
        ("/a[my-sx:lookup(b)]", False),
        (f"{'(' * 150}'sx:lookup'{')' * 150}", False),
        ("/a[(: it's :) sx:lookup (: here :) ('l', k) = ']']", True),
        ("/a[b = 'it''s' and sx:lookup('l', k)]", True),
    ],
)
def test_only_a_call_is_a_look_up(query, calls):
    assert has_lookup(query, "xpath3") == (translate(query, "xpath3") is not None) == calls


def test_the_data_at_publish_time_counts(shop, opened):
    store = opened()
    store.register_many([("over", OVER)])
    assert published(store, order("1", total=600)) == (["1:over"], {})
    sql(shop, "UPDATE customer SET credit = 1000")
    assert published(store, order("2", total=600), order("3", total=1001)) == (["3:over"], {})


@on_sqlite
def test_changes_of_subscriptions_count_also_in_another_process(opened):
    store, other = opened(), opened()
    steps = [(OVER, True), ("/none", False), (OVER, True), (f"not({OVER})", False), ("/order", True), (OVER, True)]
    for step, (query, is_matched) in enumerate(steps):
        other.register_many([("s", query), ("always", "/order[sx:lookup('tier', customer)]")])
        assert published(store, order(str(step)))[0] == [f"{step}:always", f"{step}:s"][: 1 + is_matched]
    other.unregister("s")
    assert published(store, order("last")) == (["last:always"], {})


@on_sqlite
def test_documents_stay_unchanged_and_nobody_else_sees_values(opened):
    store = opened()
    spies = ["//@*", "//*[contains(., '500')]", "/order[sx:lookup('tier', customer)][//@* = 500 or customer/@node()]"]
    copy = Subscription("copy", "<r>{/order}</r>", "xquery")
    store.register_many([("over", OVER), copy, *((f"spy{n}", query) for n, query in enumerate(spies))])
    document = order("o")
    report = store.publish([document], store.broker())
    assert {each.subscription_id: each.result for each in report} == {
        "over": None,
        "copy": f"<r>{document.payload}</r>",
    }
    with store.reading() as connection:
        assert connection.scalar(sa.text("SELECT payload FROM document")) == document.payload.encode()


@on_sqlite
def test_one_query_serves_many_subscriptions_and_the_rest_stays_indexed(opened, asked):
    store = opened()
    query = "/order[@shop = 's{}' and total > sx:lookup('credit', @customer)]"
    assert store.register_many((f"{n}", query.format(n)) for n in range(5000)).registered == 5000
    documents = [Document(f"d{n}", f"<order shop='s{n}' customer='c1'><total>{n}</total></order>") for n in range(503)]
    unwanted = Document("other", "<order shop='none' customer='c2'/>")
    assert published(store, *documents, unwanted) == (["d501:501", "d502:502"], {})
    assert asked == [["c1"]]
    assert store._with_lookups.broker.stats()["candidate_rows"] <= len(documents)


@on_sqlite
@pytest.mark.parametrize(
    ("query", "fields", "payload"),
    [
        (OVER, {}, "<?xml version='1.0' encoding='UTF-16'?>\r\n{}"),
        (OVER, {}, "\ufeff{}"),
        (
            OVER,
            {"namespaces": {"": "urn:o"}},
            "<order xmlns='urn:o'><customer\n>c1</customer><total>501</total></order>",
        ),
        ("/o[sx:lookup('credit', @q:c) = 500]", {"ignore_namespaces": True}, "<o xmlns:a='u' a:c = 'c1'/>"),
        ("/o[sx:lookup('credit', @q:c) = 500]", {"namespaces": {"q": ["u", "v"]}}, "<o xmlns:a='v' a:c='c&#49;'/>"),
        ("/o[sx:lookup('credit', @xml:lang) = 500]", {}, "<o xml:lang='c1'/>"),
        ("/ग्राहक[sx:lookup('credit', .) = 500]", {}, "<ग्राहक><![CDATA[c1]]></ग्राहक>"),
        ("/or[and and sx:lookup('credit', and) div 5 = 100]", {}, "<or><and>c1</and></or>"),
        ("/o[. = \"sx:lookup('none', a)\"]", {}, "<o>sx:lookup('none', a)</o>"),
        ("/order[xs:decimal(total) gt xs:decimal(sx:lookup('credit', *:customer))]", {"language": "xpath3"}, "{}"),
        ("some $c in //customer satisfies 0 or $c ! sx:lookup('tier', self::customer)", {"language": "xpath3"}, "{}"),
        ("/o[(: it's :) sx:lookup('credit', @*:c) = 500]", {"language": "xpath3"}, "<o xmlns:a='u' a:c='c1'/>"),
        ("/o[sx:lookup('credit', @Q{u:/1}c) = 500]", {"language": "xpath3"}, "<o xmlns:a='u:/1' a:c='c1'/>"),
    ],
)
def test_spellings_of_filters_and_documents(opened, query, fields, payload):
    store, text = opened(), payload.format(order("o").payload)
    assert not store.register_many([Subscription("s", query, **fields)]).refused
    document = Document("o", text.encode("utf-16" if "UTF-16" in text else "utf-8"))
    assert published(store, document) == (["o:s"], {})
    assert store.explain("s", document).matched


@on_sqlite
def test_many_names_of_keys_do_not_use_up_the_budget(opened):
    store = opened()
    store.register_many([("over", OVER), *((f"{n}", f"sx:lookup('tier', //{'k' * 1000}{n})") for n in range(500))])
    broker = store.broker(BrokerSettings(limits={"cost_limit": 100_000}))
    report = store.publish([order("o").payload.replace("<total>", "<i/>" * 100 + "<total>")], broker)
    assert ([each.subscription_id for each in report], report.dead_letters) == (["over"], ())


@on_sqlite
def test_documents_that_joins_publish_are_matched(opened):
    store = opened()
    join = "//order->o[customer->a] JOIN{a = b, 1 h} //ship->s[customer->b] PUBLISH shipped"
    gold = Subscription("gold", "//order[sx:lookup('tier', customer) = 'gold']", stream="shipped")
    store.register_many([Subscription("join", join, "xscl", stream="shop"), gold])
    ship = Document("s", "<ship><customer>c1</customer></ship>", "shop")
    told, joined = store.publish([order("o", stream="shop"), ship], store.broker())
    assert (told.subscription_id, told.document_id) == ("gold", joined.notification_id)


@on_postgresql
def test_types_of_keys_and_values_on_postgresql(shop, opened):
    uuid = "0a0a0a0a-0000-4000-8000-00000000000b"
    cases = {
        (f"'{uuid}'::uuid", "true"): (uuid.upper(), "true"),
        ("'ab'::char(5)", "1e-7::float8"): ("ab", "0.0000001"),
        ("1.50::numeric", "'2026-01-02'::date"): ("1.5", "2026-01-02"),
        ("0.1::float8", "'2026-01-02 03:00+02'::timestamptz"): (".10", "2026-01-02T01:00:00+00:00"),
        ("7::smallint", "12345678901234567890.10"): ("7.0", "12345678901234567890.10"),
        ("'2026-01-02'::date", "E'a\\r\\n\\tb'"): ("2026-01-02", "a\r\n\tb"),
    }
    store = opened(**{f"l{n}": f"SELECT {key}, {value}" for n, (key, value) in enumerate(cases)})
    store.register_many((f"s{n}", f"sx:lookup('l{n}', //k) = '{text}'") for n, (_, text) in enumerate(cases.values()))
    keys = "".join(f"<k>{key}</k>" for key, _ in cases.values())
    assert published(store, Document("d", f"<d>{keys}</d>")) == ([f"d:s{n}" for n in range(len(cases))], {})
    store.register_many([("p", "sx:lookup('price', //n) = 2.5")])
    for type_, told in [("integer", True), ("text", False), ("bigint", True)]:
        sql(shop, f"ALTER TABLE price ALTER sku TYPE {type_} USING sku::{type_}")
        assert published(store, Document(type_, "<n>07</n>")) == ([f"{type_}:p"] * told, {})


def test_a_comment_does_not_change_the_translation():
    random = Random(5)
    odd = ["/a1[b-2 = 3-4 or .5 > 1e3][sx:lookup('l', k) = 'it''s' and\n\"'\"]", 'sx:lookup ("7", a[2]/@b8)']
    for query in [*odd, *(random_filter(random) for _ in range(300))]:
        uses, *texts = translate(f"{query}(::)")
        assert translate(query) == (uses, *(each.removesuffix("(::)") for each in texts))


def test_the_necessary_condition_keeps_what_can_be_indexed():
    call = "sx:lookup('l', k)"
    for query, necessary in {
        f"/a[b = 1][{call}][c = 2]/d[1]": "/a[b = 1][true()][c = 2]/d[1]",
        f"/a[{call}][1][c]": "/a[true()][c]",
        f"/a[(b and not({call})) or c]": "/a[(b and true()) or c]",
        f"not(/a[{call}]) and //b": "true() and //b",
        f"/a[{call}][b = '][1] or ']": "/a[true()][b = '][1] or ']",
    }.items():
        assert translate(query).necessary == necessary
        Broker().register("s", necessary)
    # The `=` of an arrow compares nothing: this predicate is a position.
    assert translate(f"/a[{call}][b => count()]", "xpath3").necessary == "/a[true()]"


@on_postgresql
def test_times_at_the_end_of_the_calendar_fail_no_other_key(opened, monkeypatch):
    monkeypatch.setenv("PGTZ", "America/New_York")
    rows = "('c1', '9999-12-31 23:59:59'::timestamptz), ('c2', 'infinity'), ('c3', '2026-01-02 00:00+00')"
    store = opened(until=f"VALUES {rows}")
    store.register_many([("s", "sx:lookup('until', //customer)")])
    told, undecided = published(store, *(order(each, each) for each in ("c1", "c2", "c3")))
    assert (told, list(undecided)) == (["c1:s", "c3:s"], ["c2:s"])


def test_a_key_may_be_long(shop, opened):
    key = "k" * 2000
    sql(shop, f"UPDATE customer SET id = '{key}' WHERE id = 'c1'")
    store = opened()
    store.register_many([("over", OVER), ("attribute", "/order[sx:lookup('credit', @by) = 500]")])
    unrelated = f"<notes><customer><p>{'text ' * 3000}</p></customer></notes>"
    payload = f"<order by='{key}'><customer>{key}</customer><total>600</total>{unrelated}</order>"
    assert published(store, Document("o", payload)) == (["o:attribute", "o:over"], {})


@pytest.mark.parametrize(
    ("parts", "reason"),
    [
        (f"<part>{'x' * 16_000}</part>", None),
        (f"<p:part xmlns:p='urn:a/b'><part>{'x' * 16_001}</part></p:part>", "more than 16,000 characters"),
        (f"<other part='{'x' * 16_001}'/>", "more than 16,000 characters"),
        (f"{'<part>' * 65}{'x' * 1001}{'</part>' * 65}", "more than 64 keys"),
    ],
    ids=["longest", "element", "attribute", "many"],
)
def test_long_keys_beyond_the_limits_leave_only_their_filter_undecided(opened, asked, parts, reason):
    store = opened()
    store.register_many([("over", OVER), ("long", "not(sx:lookup('credit', //part) or sx:lookup('credit', //@part))")])
    notified, undecided = published(store, Document("o", order("o").payload.replace("<total>", f"{parts}<total>")))
    if reason is None:
        assert (notified, undecided) == (["o:long", "o:over"], {})
    else:
        assert (notified, list(undecided), asked) == (["o:over"], ["o:long"], [["c1"]])
        assert reason in undecided["o:long"]


def test_the_long_keys_of_a_batch_are_bounded(opened, asked):
    store = opened()
    store.register_many([("over", OVER), ("long", "not(sx:lookup('credit', //part))")])
    parts = ("".join(f"<part>{f'{n}-{at}':x<16000}</part>" for at in range(60)) for n in range(6))
    documents = [
        Document(str(n), order("o").payload.replace("<total>", f"{own}<total>")) for n, own in enumerate(parts)
    ]
    notified, undecided = published(store, *documents)
    assert [name for name in notified if name.endswith("over")] == [f"{n}:over" for n in range(6)]
    assert list(undecided) == ["4:long", "5:long"]
    assert sum(map(len, asked[0])) <= 4 * 2**20
