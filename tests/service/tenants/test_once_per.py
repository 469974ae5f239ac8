"""`once_per` suppresses repeats, and nothing else."""

import json
import re
from datetime import UTC, datetime, timedelta

import pytest
import sqlalchemy as sa

from sardonyx import Document, Subscription, _core
from sardonyx.store import Delivery, Store, once, tables
from sardonyx.store.service.maintenance.counting import count_matches, silent
from tests.service.tenants.conftest import COSTLY, JOIN, on_both, order
from tests.support import manual
from tests.support.formats import FAR, HERE, NEAR, THERE, alert, cancel, refer

CAP = {"streams": {"cap": {"profile": "cap"}}}
SEVERITY = {"stream": "cap", "once_per": "//cap:severity"}
WAYS = {"at-once": {}, "digest": {"delay_seconds": 1e-6}}


def keyed(*keys):
    return f"<a>{''.join(f'<k>{each}</k>' for each in keys)}</a>"


def rows(site, table):
    with site.service.store.reading() as connection:
        return connection.scalar(sa.select(sa.func.count()).select_from(table))


def publish_at(site, name, payload, arrival):
    site.client.portal.call(site.service.publish, Document(name, payload, "shop", arrival=arrival))


@on_both
def test_repeats_are_suppressed_counted_and_explained(site):
    user = site.start()
    user.subscribe("all", "/a")
    user.subscribe("filter", "/a", once_per="//k")
    user.subscribe("digest", "/a", once_per="//k", delay_seconds=1e-6)
    user.subscribe("made", "<b>{/a/k}</b>", once_per="string(//k)", language="xquery", notify_empty=True)
    batch = {"1": keyed("x"), "2": keyed(" x "), "3": keyed(), "4": keyed(""), "5": keyed("y"), "6": keyed("y", "z")}
    assert [each["notifications"] for each in user.publish_many("shop", batch)] == [3, 1, 3, 3, 3, 2]
    site.settle()
    user = site.start()
    user.publish("shop", "7", keyed("y"))
    user.publish("shop", "8", keyed("y", "z"))
    site.settle()
    assert user.told("all") == list("12345678")
    assert user.told("filter") == user.told("digest") == list("13456")
    assert user.told("made") == list("1345")
    counts = {each["subscription_id"]: each["suppressed_count"] for each in user.get("/v1/subscriptions")}
    assert counts == {"all": 0, "filter": 3, "digest": 3, "made": 4}
    assert user.get("/v1/subscriptions/filter")["last_suppressed_at"] is not None

    def explained(document):
        said = site.service.explain("filter", document)
        return said.matched, said.parts[-1].reason

    assert explained(1) == (True, "it is not suppressed; its key is 'x'")
    assert explained(2) == (False, "it is suppressed: '1' had the same key, and has notified already")
    assert explained(3) == (True, "the document has no key, and so is never suppressed")
    assert explained(Document("new", keyed("y"))) == (False, explained(7)[1])
    assert explained(Document("new", keyed("new")))[0]
    assert "Suppressed as a repeat for 3 alerts" in user.get("/documents/2")
    assert "its notification is suppressed" in user.get("/try?document=2&subscription=filter")
    assert "<dt>Repeats suppressed</dt><dd>3, the last" in user.get("/subscriptions/filter")


@on_both
def test_keys_expire_and_are_deleted(site, monkeypatch):
    monkeypatch.setattr(once, "_AT_A_TIME", 2)
    user, start = site.start(), datetime.now(UTC)
    user.subscribe("minute", "/a", once_per="//k", once_per_seconds=60)
    user.subscribe("week", "/a", once_per="//k")
    user.subscribe("removed", "/a", once_per="//k")
    for seconds in (0, 59, 61, 120, 122):  # a repeat does not extend the window
        publish_at(site, str(seconds), keyed("x"), start + timedelta(seconds=seconds))
    publish_at(site, "other", keyed("y"), start)
    assert user.told("minute") == ["0", "61", "122", "other"]
    assert user.told("week") == ["0", "other"]
    user.ok("DELETE", "/v1/subscriptions/removed")
    assert (rows(site, tables.once_key), rows(site, tables.suppressed_total)) == (6, 3)
    site.client.portal.call(site.service.tidy)
    assert (rows(site, tables.once_key), rows(site, tables.suppressed_total)) == (4, 2)
    for later, left in ((timedelta(seconds=130), 3), (timedelta(days=6), 2), (timedelta(days=7), 0)):
        once.delete_expired(site.service.store, start + later)
        assert rows(site, tables.once_key) == left


@on_both
def test_cancellations_pass_and_end_their_keys(site):
    user = site.start(**CAP)
    for name, fields in WAYS.items():
        user.subscribe(name, "//cap:info", area=json.loads(HERE), **SEVERITY, **fields)
    messages = {
        "elsewhere": alert("elsewhere", FAR),
        "a": alert("a", NEAR),
        "u": alert("u", NEAR, kind="Update", references=refer("a")),
    }
    user.publish_many("cap", messages)
    site.settle()
    # It names only the update that was suppressed.
    user.publish_many("cap", {"c": cancel("c", "u"), "again": alert("again", NEAR), "more": alert("more", NEAR)})
    site.settle()
    user.publish("cap", "d", alert("d", NEAR, kind="Cancel", references=refer("again")))
    site.settle()
    user.publish("cap", "overtaking", cancel("overtaking", "late"))
    user.publish("cap", "late", alert("late", NEAR))
    site.settle()
    user.publish("cap", "last", alert("last", NEAR))
    site.settle()
    for name in WAYS:
        assert user.told(name) == ["a", "c", "again", "d", "late", "overtaking", "last"]


@pytest.mark.parametrize("names_all", [False, True])
def test_an_update_that_returns_to_a_former_key_notifies(site, names_all):
    user = site.start(**CAP)
    for name, fields in WAYS.items():
        user.subscribe(name, "//cap:info", **SEVERITY, **fields)
    # The alert b takes the key that a has left, and the further updates of a leave it alone.
    steps = {
        "a1": "Severe",
        "a2": "Severe",
        "a3": "Minor",
        "a4": "Severe",
        "b1": "Minor",
        "a5": "Severe",
        "b2": "Minor",
    }
    messages = {}
    for name, severity in steps.items():
        earlier = [each for each in messages if each[0] == name[0]][0 if names_all else -1 :]
        kind = "Update" if earlier else "Alert"
        messages[name] = alert(name, NEAR, severity=severity, kind=kind, references=refer(*earlier))
    user.publish_many("cap", messages)
    site.settle()
    for name in WAYS:
        assert user.told(name) == ["a1", "a3", "a4", "b1"]


def test_an_exercise_does_not_suppress_the_real_alert(site):
    user = site.start(**CAP)
    for name, fields in WAYS.items():
        user.subscribe(name, "//cap:info", **SEVERITY, **fields)
    statuses = {"e1": "Exercise", "e2": "Exercise", "a1": "Actual", "a2": "Actual"}
    user.publish_many("cap", {name: alert(name, NEAR, status=status) for name, status in statuses.items()})
    site.settle()
    for name in WAYS:
        assert user.told(name) == ["e1", "a1"]


def test_the_guides_key_covers_every_part_of_an_alert(site):
    guide = manual.read("guides/delivery.md", "Suppress repeats")
    user = site.start(**CAP)
    user.subscribe("s", "//cap:info", stream="cap", once_per=re.search("`([^`]*//cap:severity.*?)`", guide)[1])
    for name, severity in (("1", "Minor"), ("2", "Minor"), ("3", "Extreme")):
        second = f"<info><severity>{severity}</severity></info></alert>"
        user.publish("cap", name, alert(name, NEAR).replace("</alert>", second))
    assert user.told("s") == ["1", "3"]


def test_what_a_change_keeps(site):
    user = site.start(**CAP)
    numbers = iter(range(100))

    def notifies(query="//cap:info", **fields):
        user.subscribe("s", query, **(SEVERITY | fields))
        name = str(next(numbers))
        return bool(user.publish("cap", name, alert(name, NEAR, FAR))["notifications"])

    assert notifies()
    assert not notifies("/cap:alert", once_per_seconds=3600)
    assert notifies(once_per_seconds=1e-3)
    assert notifies(once_per=None)
    assert notifies(area=json.loads(THERE))
    assert notifies(once_per="//cap:info/cap:severity")
    assert not notifies(once_per="//cap:info/cap:severity")
    user.ok("DELETE", "/v1/subscriptions/s")
    assert notifies(once_per="//cap:info/cap:severity")
    assert user.get("/v1/subscriptions/s")["suppressed_count"] == 0


@on_both
def test_waiting_documents_keep_the_option_of_their_time(site):
    user = site.start()
    for name in ("removed", "cleared", "immediate", "by-sql"):
        user.subscribe(name, "/a", once_per="//k", delay_seconds=3600)
    user.publish_many("shop", {"1": keyed("x"), "2": keyed("x")})
    user.ok("DELETE", "/v1/subscriptions/removed")
    user.subscribe("cleared", "/a", once_per=None, delay_seconds=3600)
    with site.service.store.writing() as connection:
        connection.exec_driver_sql("UPDATE subscription SET once_per = NULL WHERE subscription_id = 'by-sql'")
    site.service.stages.publishing.follow()
    user.publish("shop", "3", keyed("x"))
    user.subscribe("immediate", "/a", once_per="//k")
    user.publish("shop", "4", keyed("x"))
    with site.service.store.writing() as connection:
        for table in (tables.waiting_document, tables.held_notification):
            connection.execute(sa.update(table).values(due_at=datetime.now(UTC)))
    site.settle()
    assert user.told("removed") == user.told("immediate") == ["1"]
    assert user.told("cleared") == user.told("by-sql") == ["1", "3", "4"]


def test_a_join_is_refused_but_its_stream_can_be_suppressed(site):
    user = site.start()
    assert "a join cannot have once_per" in user.cannot_subscribe(JOIN, language="xscl", once_per="//sku")
    user.subscribe("join", f"{JOIN} PUBLISH pairs", language="xscl")
    user.subscribe("pairs", "/*", stream="pairs", once_per="(//sku)[1]")
    user.publish_many("shop", {name: f"<order n='{name}'><sku>{name[0]}</sku></order>" for name in ("a1", "a2", "b1")})
    user.publish_many("shop", {name: f"<ship><sku>{name}</sku></ship>" for name in "ab"})
    assert (len(user.told("join")), len(user.told("pairs"))) == (3, 2)
    assert user.get("/v1/subscriptions/pairs")["suppressed_count"] == 1


def test_mistakes_are_refused_or_warned_of(site):
    user = site.start()
    for fields, message in (
        ({"once_per": "//k["}, "once_per is no valid XPath 1.0"),
        ({"once_per": ""}, "once_per is no valid XPath 1.0"),
        ({"once_per": "//x:k"}, "once_per is no valid XPath 1.0"),
        ({"once_per": "//k = 1"}, "once_per is a condition"),
        ({"once_per": "k" * 1001}, "more than 1,000 bytes"),
        ({"once_per_seconds": 60}, "once_per_seconds needs once_per"),
    ):
        assert message in user.cannot_subscribe("/a", **fields)
    user.publish("shop", "1", keyed("x"))
    assert user.subscribe("s", "/a", once_per="//k")["warnings"] == []
    assert "once_per finds no key in the 1 document" in user.subscribe("s", "/a", once_per="//key")["warnings"][0]


def test_files_and_the_form_carry_it(site):
    user = site.start()
    table = "id,query,once_per,once_per_seconds\ns,/a,//k,60\nwrong,/a,//k[,\n"
    report = user.ok("POST", "/v1/subscriptions", table, headers={"Content-Type": "text/csv"})
    assert [(each["subscription_id"], each["source"]) for each in report["refused"]] == [
        ("wrong", "subscriptions.csv:3")
    ]

    def options():
        row = json.loads(user.ask("GET", "/v1/subscriptions.jsonl").text)
        return row["once_per"], row["once_per_seconds"]

    user.load([{"id": "s", "query": "/b"}])
    assert options() == ("//k", 60)
    assert user.load([{"id": "s", "query": JOIN, "language": "xscl"}])["refused_count"] == 1
    assert user.load([user.get("/v1/subscriptions/s")])["registered"] == 1
    page = user.get("/try?subscription=s")
    assert 'name="once_per" value="//k"' in page
    assert '<option value="60" selected>' in page
    form = {"query": "/a", "subscription_id": "s", "changes": "s", "do": "save"}
    for given, expected in (
        ({}, ("//k", 60)),
        ({"once_per": "//id", "once_per_seconds": "3600"}, ("//id", 3600)),
        ({"once_per": "", "once_per_seconds": "3600"}, (None, None)),
    ):
        user.ok("POST", "/try", data=form | given)
        assert options() == expected


def test_a_document_is_parsed_once_and_each_expression_read_once(site, monkeypatch):
    user, reads = site.start(), []
    user.load({"id": str(n), "query": "/a", "once_per": "//k" if n % 2 else "/a/k"} for n in range(20))
    read = once.KeyPath.read
    monkeypatch.setattr(once.KeyPath, "read", lambda path, *given: reads.append(path) or read(path, *given))
    before = _core.parse_count()
    user.publish_many("shop", {str(n): keyed(n) for n in range(5)})
    assert (_core.parse_count() - before, len(reads)) == (5, 10)


def test_a_key_beyond_the_budget_suppresses_nothing(site, caplog):
    site.start()
    user = site.tenant("acme", cost_limit=20_000)
    user.subscribe("costly", "/order", once_per=f"{COSTLY} | //sku")
    site.operator.publish_many("shop", {"1": order(60), "2": order(60)})
    assert user.told("costly") == ["1", "2"]
    assert "once_per of '@acme:costly' cannot be evaluated" in caplog.text


def test_keys_count_for_a_tenant_and_a_refused_notification_leaves_none(site):
    operator = site.start()
    user, other = site.tenant("acme", notification_bytes_per_day=600), site.tenant("other")
    assert "quotas.once_per_seconds" in user.cannot_subscribe("/a", once_per="//k", once_per_seconds=10**7)
    for each in (user, other):
        each.subscribe("s", "/a", once_per="//k")
    operator.publish_many("shop", {"1": keyed("x"), "2": keyed("x"), "3": keyed("y"), "4": keyed("z")})
    assert user.told("s") == ["1", "3"]
    assert other.told("s") == ["1", "3", "4"]
    assert site.service.account("acme").suppressed(2) == ["s"]
    assert site.service.tenants.stored_bytes(site.service.store, "acme") > 2 * 222 + 64
    site.tenant("acme")
    operator.publish("shop", "5", keyed("z"))
    assert user.told("s") == ["1", "3", "5"]
    (letter,) = user.get("/v1/dead-letters")
    site.client.portal.call(site.service.account("acme").replay, letter["number"])
    assert user.told("s") == ["1", "3", "5"]


def test_repeats_are_no_silence(site):
    user = site.start()
    user.subscribe("s", "/a", once_per="'always'", expect_every_seconds=3600)
    user.publish("shop", "1", keyed())
    count_matches(site.service.store, 1)
    with site.service.store.writing() as connection:
        connection.execute(sa.update(tables.subscription).values(last_matched_at=datetime.now(UTC) - timedelta(days=1)))
    assert len(silent(site.service.store, datetime.now(UTC), learnt=False)) == 1
    user.publish("shop", "2", keyed())
    assert silent(site.service.store, datetime.now(UTC), learnt=False) == []
    (silence,) = silent(site.service.store, datetime.now(UTC) + timedelta(days=1), learnt=False)
    site.client.portal.call(site.service.stages.publishing.notices.about_silence, silence)
    assert len(user.told("s")) == 2


def test_a_store_without_the_service_refuses_the_matches():
    with Store() as store:
        store.register_many([Subscription("s", "/a")], delivery=Delivery(once_per="//k"))
        report = store.publish([keyed("x"), keyed("x")], store.broker())
    assert len(report) == 0
    assert ["applies once_per" in each.message for each in report.dead_letters] == [True] * 2


def test_a_large_batch(site):
    user = site.start()
    user.subscribe("s", "/a", once_per="//k")
    for start in (0, 300):
        user.publish_many("shop", {str(n): keyed(n % 200) for n in range(start, start + 300)})
    assert user.told("s") == [str(n) for n in range(200)]
