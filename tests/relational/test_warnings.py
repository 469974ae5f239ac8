"""What matching in SQL cannot do, or may get wrong, is a dead letter or a warning at the time."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from contextlib import closing
from datetime import timedelta
from typing import Any

import psycopg
import pytest

from sardonyx import Broker, BrokerSettings, Document, Limits, Subscription
from sardonyx.relational import Matcher, install, listen, update
from sardonyx.store import Store
from sardonyx.store.db.database import rounding_in_database
from tests.support.databases import sql
from tests.support.stored_documents import notified

INSERT = "INSERT INTO document (document_id, stream, payload) VALUES (%s, 'shop', %s)"
LETTERS = "SELECT document_id, stream, subscription_id, kind FROM dead_letter ORDER BY number"

SOON = timedelta(microseconds=1)
Warnings = Callable[..., list[str]]


@pytest.fixture
def installed(postgresql_store: Store) -> Store:
    postgresql_store.register_many([("all", "/a")])
    install(postgresql_store)
    return postgresql_store


@pytest.fixture
def warnings_of(installed: Store, database: str) -> Iterator[Warnings]:
    """Runs a statement as an application would, and returns PostgreSQL's warnings."""
    found: list[str] = []
    with psycopg.connect(database, autocommit=True) as connection:
        connection.add_notice_handler(lambda notice: found.append(f"{notice.severity} {notice.message_primary}"))

        def run(statement: str, *parameters: Any) -> list[str]:
            found.clear()
            connection.execute(statement, parameters or None)
            return list(found)

        yield run


def test_json_is_refused_with_the_remedy(warnings_of: Warnings, database: str) -> None:
    for name, payload in (("object", b'{"a": 1}'), ("array", b"\xef\xbb\xbf\r\n [1]")):
        (warning,) = warnings_of(INSERT, name, payload)
        assert "in-database matching reads only XML" in warning and "limits.json_documents" in warning
    assert sql(database, LETTERS) == [(name, "shop", None, "not_well_formed") for name in ("object", "array")]


def test_dead_letters_name_their_documents(installed: Store, warnings_of: Warnings, database: str) -> None:
    installed.register_many([Subscription("later", "<r>{/a}</r>", "xquery")], delay=SOON)
    update(installed)
    assert warnings_of(INSERT, "good", b"<a/>") == []
    (warning,) = warnings_of("INSERT INTO document (document_id, payload) VALUES ('bad', '<a>'), ('worse', '')")
    assert warning.startswith("WARNING sardonyx: new dead letters: 2; the first is of document 'bad': ")
    sql(database, "SELECT match_waiting()")
    assert sql(database, LETTERS) == [
        ("bad", "", None, "not_well_formed"),
        ("worse", "", None, "not_well_formed"),
        ("good", "shop", "later", "unsupported"),
    ]
    (warning,) = warnings_of("SELECT notifications_of(number) FROM document WHERE document_id = 'good'")
    assert warning.endswith("undecided for document number 1, and left out: 1, such as 'later'")


@pytest.mark.parametrize(("delay", "is_removed"), [(None, False), (SOON, False), (SOON, True)])
@pytest.mark.parametrize("field", ["area", "once_per"])
def test_an_area_or_once_per_is_not_ignored(
    installed: Store, warnings_of: Warnings, database: str, delay: timedelta | None, is_removed: bool, field: str
) -> None:
    value = json.dumps({"type": "Point", "coordinates": [10, 50]}) if field == "area" else "/a/@id"
    installed.register_many([("near", "/a"), ("other", "/b")], delay=delay)
    sql(database, f"UPDATE subscription SET {field} = '{value}' WHERE subscription_id <> 'all'")
    update(installed)
    warnings_of(INSERT, "alert", b"<a/>")
    if is_removed:
        installed.unregister("near")
        update(installed)
    sql(database, "SELECT match_waiting()")
    assert notified(installed) == {"alert": ["all"]}
    assert sql(database, LETTERS) == [("alert", "shop", "near", "unsupported")]


def test_a_payload_cannot_be_changed(warnings_of: Warnings, database: str) -> None:
    upsert = f"{INSERT} ON CONFLICT (stream, document_id) DO UPDATE SET payload = excluded.payload"
    assert [warnings_of(upsert, "d", b"<b/>") for _ in range(2)] == [[], []]
    with pytest.raises(psycopg.errors.FeatureNotSupported, match="payload of document 'd' cannot be changed"):
        warnings_of(upsert, "d", b"<a/>")
    assert sql(database, "SELECT payload FROM document") == [(b"<b/>",)]


def test_documents_that_may_be_misread_are_reported(warnings_of: Warnings) -> None:
    latin = "<?xml version='1.0' encoding='ISO-8859-1'?><a>é</a>"
    assert warnings_of(INSERT, "latin", latin.encode("latin-1")) == []
    assert warnings_of(INSERT, "utf-8", latin.replace("ISO-8859-1", "UTF-8").encode()) == []
    assert "'converted' looks like UTF-8" in warnings_of(INSERT, "converted", latin.encode())[0]


def test_a_dtd_gives_the_answers_of_a_broker_or_a_dead_letter(
    installed: Store, warnings_of: Warnings, database: str
) -> None:
    queries = {
        "all": "/a",
        "attribute": "/*[@b = 'c']",
        "quotes": "/a[contains(@b, '\"')]",
        "namespace": "/*[namespace-uri() = 'urn:x']",
        "text": "/a[text() = 'xé&y']",
    }
    matched = [
        "<!DOCTYPE a [<!ATTLIST a b CDATA #IMPLIED c (x | y) #IMPLIED>]><a/>",
        "<!DOCTYPE a [<!ATTLIST a b CDATA 'd'><!ATTLIST absent b CDATA 'c'>]><a b='c'/>",
        "<!DOCTYPE a [<!-- <!ATTLIST a b CDATA 'c'> -->]><a/>",
        "<!DOCTYPE a [<!ATTLIST a xmlns CDATA #FIXED 'urn:x'>]><a/>",
        "<!DOCTYPE a [<!ENTITY e '&#233;&amp;'><!ENTITY unused '<b>&other;</b>'>]><a>x&e;<![CDATA[y]]></a>",
        """<!DOCTYPE a [<!ENTITY e '"'>]><a b="&e;"/>""",
    ]
    refused = {
        "<!DOCTYPE a [<!ATTLIST a b CDATA 'c'>]><a/>": "unsupported",
        """<!DOCTYPE a [<!ATTLIST a z CDATA ">"\n b (c | d) #FIXED "c">]><a z=''/>""": "unsupported",
        "<!DOCTYPE a [<!ENTITY e '<b/>'>]><a>&e;</a>": "unread_entity",
        "<!DOCTYPE a [<!ENTITY e '&#60;b/>'>]><a>&e;</a>": "unread_entity",
        "<!DOCTYPE a [<!ENTITY e 'x'>]><a>&e;<![CDATA[&e;]]></a>": "unread_entity",
    }
    broker = Broker()
    for each in (broker, installed):
        each.register_many(list(queries.items()))
    assert [warnings_of(INSERT, payload, payload.encode()) for payload in matched] == [[]] * len(matched)
    for payload in refused:
        assert "use Store.publish" in warnings_of(INSERT, payload, payload.encode())[0]
    assert notified(installed) == {payload: broker.match(payload) for payload in matched}
    assert {name for names in notified(installed).values() for name in names} == set(queries)
    assert sql(database, LETTERS) == [(payload, "shop", None, kind) for payload, kind in refused.items()]


def test_text_and_entities_are_read_as_a_broker_reads_them(
    installed: Store, warnings_of: Warnings, database: str
) -> None:
    queries = {
        "all": "/a",
        "equal": "/a[text() = 'xy']",
        "contains": "/a[contains(text(), 'x <&]]')]",
        "one node": "/a[count(text()) = 1]",
        "verified": "/a[. = 'xy'][not(c)]",
        "attribute": "/a[@b = ']]>']",
        "number": "/a[. > 5]",
    }
    payloads = [
        "<a>x<![CDATA[y]]></a>",
        "<a b=']]>'>\n  <![CDATA[x <&]]]]>>\n</a>",
        "<?xml version='1.0'?><!-- c --><a><![CDATA[x]]><![CDATA[y]]><?p ]]>?></a>",
        "<a><![CDATA[<![CDATA[x <&]]]]></a>",
        "<!-- <![CDATA[ --><a><![CDATA[xy]]></a>",
        f"<a>{' ' * 300}7</a>",
        "<!DOCTYPE a SYSTEM 'a.dtd'><a>gar&ccedil;on</a>",
        "<!DOCTYPE a SYSTEM 'a.dtd'><a b='&ccedil;'/>",
        "<!DOCTYPE a SYSTEM 'a.dtd'><a>&lt;&#231;<![CDATA[&ccedil;]]><!-- &x; --><?p &y;?></a>",
        "<!DOCTYPE a [<!ENTITY e 'z'>]><a><b>&e;</b></a>",
        "<!DOCTYPE a [<!ENTITY e SYSTEM 'e.txt'>]><a>&e;</a>",
    ]
    broker = Broker()
    for each in (broker, installed):
        each.register_many(list(queries.items()))
    update(installed)
    for payload in payloads:
        warnings_of(INSERT, payload, payload.encode())
    report = broker.publish_many([Document(payload, payload) for payload in payloads])
    found = {(payload, name) for payload, names in notified(installed).items() for name in names}
    assert found == {(each.document_id, each.subscription_id) for each in report}
    assert {name for _, name in found} == set(queries)
    refused = [(letter.document_id, "shop", None, "unread_entity") for letter in report.dead_letters]
    assert (sql(database, LETTERS), len(refused)) == (refused, 3)


def test_a_listener_hears_of_deleted_notifications(
    installed: Store, warnings_of: Warnings, database: str, caplog: pytest.LogCaptureFixture
) -> None:
    for name in "abc":
        warnings_of(INSERT, name, b"<a/>")
    first, second, _ = (position for position, _ in listen(installed, timeout=0))
    # As the service's retention does.
    sql(database, "DELETE FROM document WHERE document_id < 'c'", "UPDATE store SET deleted_up_to = 2")
    for after in ((), (second,)):
        assert [each.document_id for _, each in listen(installed, *after, timeout=0)] == ["c"]
    assert "deleted" not in caplog.text
    assert [each.document_id for _, each in listen(installed, first, timeout=0)] == ["c"]
    assert caplog.text.count("between the numbers 2 and 2 were deleted before they were read") == 1


@pytest.mark.parametrize("copy", [None, "duckdb"])
def test_a_matcher_names_what_it_leaves_out(copy: str | None, caplog: pytest.LogCaptureFixture) -> None:
    with Store() as store:
        join = Subscription("pair", "/a[b->x] JOIN{x = y, 1 h} /c[b->y]", "xscl")
        store.register_many([join, ("long", "/a[not(a-rather-long-name)]"), ("short", "/a[not(b)]")])
        with closing(Matcher(store, copy, BrokerSettings(limits=Limits(query_bytes=20)))) as matcher:
            for _ in range(2):
                assert matcher.match_batch(["<a/>"]).ids() == [["short"]]
    assert caplog.text.count("joins that a Matcher leaves out: 1, such as 'pair'") == 1
    assert caplog.text.count("cannot verify, and never matches: 1; the first is 'long'") == 1


@pytest.mark.parametrize("payload", ["<a>x<b/>y</a>", "<a><!--c-->xy</a>", "<a>xy<b/></a>", "<a><b>xy</b></a>"])
def test_a_comparison_that_libxml2_gets_wrong_is_never_silent(installed, warnings_of, payload):
    installed.register_many([("element", "/a[. = 'xy'][not(c)]"), ("text", "/a[string(.) = 'xy'][not(c)]")])
    update(installed)
    warnings = warnings_of(INSERT, "d", payload.encode())
    found = notified(installed)["d"]
    assert "text" in found
    assert ["markup before its second character" in each for each in warnings] == ([] if "element" in found else [True])


def test_text_is_a_number_only_where_xpath_says_so(installed: Store, warnings_of: Warnings, database: str) -> None:
    tests = [
        "v > 5", "5 < v", "v = 1000", "v != 1000", "1000 != v", "v <= 0", "v < w", "v >= '7'", "w < '1e3'", "@v = 7",
        "string(v) = 1000", "string(v) != 0", "v + 1 > 0", "-v < 0", "- - v * 2 = 2000", "2 - v div 1 mod 7 < 3",
        "sum(v | w) >= 0", "number(v) = 0", "v[number() > 5]", "round(v) > 0", "floor(v) = ceiling(v)", "v = true()",
        "v > false()", "string(v) > false()", "substring('abcdefgh', v) = 'gh'", "substring('abc', 1, v) = 'abc'",
        "v/text() > 5", "(v)[1] > 5", "v = '1e3'", "v[. != 7] != 1000", "v > 5 = (w > 5)", "concat(w, 'e1') > 5",
    ]  # fmt: skip
    # `not` and `or` leave the decision to libxml2.
    queries = {"all": "/a"} | {test: f"/a[not(not({test})) or not(w)]" for test in tests}
    texts = ["1e3", "1000", "7e", "7", "1E+3", "-", " - ", "-e", "-0", " 7\n", "", "x", "|7", "-|", ".", "5 - 3"]
    documents = [Document(repr(text), f"<a v='{text}'>  <v>{text}</v><w>8</w></a>") for text in texts]
    broker = Broker(BrokerSettings(matcher="naive"))
    for each in (broker, installed):
        assert not each.register_many(list(queries.items())).refused
    update(installed)
    for document in documents:
        assert warnings_of(INSERT, document.document_id, document.payload.encode()) == []
    assert sql(database, "SELECT count(xpath) FROM verification")[0][0] >= len(tests) - 2
    assert notified(installed) == {each.document_id: broker.match(each) for each in documents}


def test_a_filter_whose_numbers_libxml2_may_round_gets_a_warning(installed, warnings_of, caplog):
    rounding = [
        "v * 100 > 114", "sum(v) * 100 > 114", "w[../v - 1 > 0.14]", "string-length(count(v) div 3) = 18",
        "concat(number(w), '') = '1000000000000'", "v = 1.1399999999999999",
    ]  # fmt: skip
    exact = ["v = 1.14", "-v < -1.13", "round(v) = 1", "string(count(v) + 1) = '2'", "w[position() mod 2 = 1]"]
    queries = {test: f"/a[not(not({test})) or not(w)]" for test in (*rounding, *exact)}
    broker, document = Broker(BrokerSettings(matcher="naive")), Document("d", "<a><v>1.14</v><w>1000000000000</w></a>")
    for each in (broker, installed):
        assert not each.register_many([("all", "/a"), *queries.items()]).refused
    update(installed)
    assert f"(and {len(rounding) - 1} more): in-database matching may answer it wrongly" in caplog.text
    assert rounding_in_database(installed) == sorted(rounding)
    assert warnings_of(INSERT, "d", document.payload.encode()) == []
    differing = set(notified(installed)["d"]) ^ set(broker.match(document))
    assert {"v * 100 > 114", "concat(number(w), '') = '1000000000000'"} <= differing <= set(rounding)


def test_a_long_fraction_gets_a_warning_where_libxml2_reads_it(installed, warnings_of):
    long = b"<a v='1.1399999999999999'/>"
    installed.register_many([("text", "/a[not(@v = 'x')]"), ("indexed", "/a[@v > 1]")])
    update(installed)
    assert warnings_of(INSERT, "as text", long) == []
    installed.register_many([("number", "/a[not(@v < 1.14)]")])
    update(installed)
    assert warnings_of(INSERT, "short", b"<a v='1.13999999999999' id='123456789012345678'/>") == []
    (warning,) = warnings_of(INSERT, "long", long)
    assert "document 'long' has a fraction of over 15 digits" in warning
