"""The states of alerts, and the faults on the page Health."""

import shutil
from datetime import UTC, datetime, timedelta

import sqlalchemy as sa
from lxml import html

from sardonyx.service.console import alert_list, consent, digests, faults
from sardonyx.store import tables
from tests.service.channels.alerts import until
from tests.service.channels.conftest import mailbox
from tests.service.conftest import stop_jobs
from tests.service.tenants.conftest import on_both, site
from tests.support.invoices import dated_invoice

__all__ = ["mailbox", "site"]

NOON = datetime(2026, 5, 1, 12, tzinfo=UTC)


def texts(user, path, xpath):
    return [" ".join(node.text_content().split()) for node in html.fromstring(user.get(path)).xpath(xpath)]


def change(site, table, where, **values):
    with site.service.store.writing() as connection:
        connection.execute(sa.update(table).filter_by(**where).values(values))


def test_the_links_of_a_mail_say_that_the_database_is_away(site, monkeypatch):
    def fail(*_):
        raise sa.exc.TimeoutError

    user = site.start()
    monkeypatch.setattr(consent, "alert_to_stop", fail)
    monkeypatch.setattr(digests, "open_match", fail)
    for method, path in (("GET", "/digest/match-1"), ("GET", "/unsubscribe/alert-1"), ("POST", "/unsubscribe/alert-1")):
        response = user.ask(method, path)
        assert response.status_code == 503
        assert "cannot use its database" in html.fromstring(response.text).xpath("string(//main)")


def test_a_running_join_shows_only_its_own_counts(site):
    user = site.start()
    query = "/order[@id->a] NOT FOLLOWED BY{a = b, 1 d} /shipment[@id->b]"
    user.publish("shop", "earlier", "<order id='1'/>")
    user.subscribe("late", query, language="xscl")
    user.publish("shop", "later", "<order id='2'/>")
    assert texts(user, "/subscriptions/late", "//*[@id = 'pending' or @class = 'past']") == ["1 open deadline"]


def test_the_state_of_an_alert_includes_delivery(site):
    site.start()
    user = site.tenant("acme")
    endpoints = {
        "✓active": {},
        "✕not delivered": {"paused_at": NOON, "paused_reason": "it answered 410"},
        "✕delivery failing": {"attempts": 2},
        "!delivery paused": {"paused_at": NOON, "paused_reason": "a user paused it"},
        "…awaiting confirmation": {"confirmation": "pending"},
        "✕confirmation not sent": {"confirmation": "unsent"},
        "!unsubscribed": {"confirmation": "unsubscribed"},
    }
    for number, values in enumerate(endpoints.values()):
        user.ok("PUT", f"/v1/endpoints/e{number}", {"url": f"http://127.0.0.1:9/{number}?token=x"})
        user.subscribe(f"s{number}", "/b", endpoint=f"e{number}")
        change(site, tables.endpoint, {"endpoint_id": f"@acme:e{number}"}, cursor=0, **values)
    user.subscribe("s7", "/b", endpoint="e1", paused=True)
    user.subscribe("s8", "<n>{xs:integer(/a)}</n>", language="xquery")
    site.operator.publish("shop", "a", "<a>x</a>")
    user.ok("PUT", "/v1/endpoints/e9", {"url": "http://127.0.0.1:9/9"})
    user.subscribe("s9", "/b", endpoint="e9")
    change(site, tables.subscription, {"subscription_id": "@acme:s9"}, silence_told_at=NOON)
    states = [*endpoints, "○paused", "!recent errors", "!silent"]
    assert texts(user, "/", "//td[2]") == states
    assert texts(user, "/", "//td[3]")[::8] == ["127.0.0.1:9", "nobody"]
    assert [texts(user, f"/subscriptions/s{number}", "//h1/../span")[0] for number in range(10)] == states
    assert texts(site.tenant("other"), "/health", "//h3") == []


def test_each_fault_is_shown_once_with_a_remedy(site):
    user = site.start()
    assert texts(user, "/", "//nav/a") == ["Alerts", "Documents", "Sources", "Health", "Settings"]
    user.ok("PUT", "/v1/endpoints/erp", {"url": "http://127.0.0.1:9/erp"})
    change(site, tables.endpoint, {}, paused_at=NOON, failing_since=NOON, paused_reason="it answered 410")
    now = datetime.now(UTC)  # retention deletes old attempts
    attempt = {"first_notification": 1, "last_notification": 1, "attempted_at": now, "duration_ms": 1, "status": 503}
    with site.service.store.writing() as connection:
        connection.execute(sa.insert(tables.source).values(source_id="in", stream="s", error="it is gone", failures=1))
        connection.execute(sa.insert(tables.attempt), 24 * [{"endpoint": "erp", **attempt}])
    user.refused(422, "PUT", "/v1/streams/s/documents/a", "<a>")
    about = site.service.stages.publishing.conditions.about
    about("erp").begin("endpoint-unreachable", "it answered 410", cause="endpoint-paused")
    about("in", "s").begin("source-failing", "it is gone")
    about().event("dead-letters", "a tag is open", cause="not_well_formed")
    about("erp").event("endpoint-repeat", "no response")
    for path in ("/health", "/notices"):
        assert texts(user, path, "//li[a]/div[p[not(@class)]]/h3") == [
            "Messages do not reach 127.0.0.1:9",
            "The source in cannot be read",
            "Documents are not well formed XML",
        ]
    (page,) = texts(user, "/health", "//main")
    assert [page.count(text) for text in ("it answered 410", "it is gone", "not_well_formed")] == [1, 1, 0]
    assert "3 problems need attention" in user.get("/")
    (line,) = texts(user, "/endpoints/erp", "//*[@class = 'attempts']/li")
    assert "24 times" in line


def test_an_alert_is_not_active_if_its_first_message_could_not_leave(site, mailbox, monkeypatch):
    stop_jobs(monkeypatch, "reporting conditions")
    operator, user = site.start(channels={"mail": {"url": mailbox.url(), "tenants": ["*"]}}), site.tenant("acme")
    user.ok("PUT", "/v1/endpoints/e", {"url": "http://127.0.0.1:9"})
    user.subscribe("s", "/b", endpoint="e")
    change(site, tables.endpoint, {}, channel="mail", recipient="ana@example.org")
    assert texts(user, "/", "//td[2]") == ["✓active"]
    service = site.service.stages.publishing.conditions.about()
    service.begin("delivery-held", "a transaction is open")
    assert texts(user, "/", "//td[2]") == ["✕delivery held"]
    service.end("delivery-held")
    site.start(channels={"mail": {"url": mailbox.url(), "tenants": []}})
    assert texts(user, "/", "//td[2]") == texts(operator, "/", "//td[2]") == ["✕no channel"]
    assert texts(user, "/endpoints/e", "//h1/../span") == ["✕no channel"]
    assert texts(user, "/health", "//h3") == ["The channel mail cannot be used"]
    assert texts(operator, "/health", "//h3") == ["The channel mail cannot be used by acme", "Tenants lack a grant"]
    assert texts(site.tenant("other"), "/health", "//h3") == []
    site.start()
    assert texts(operator, "/health", "//h3") == ["The channel mail cannot be used"]


@on_both
def test_a_refusal_is_shown_until_the_next_match(site, monkeypatch):
    monkeypatch.setattr(alert_list, "RECENT", -timedelta(hours=1))
    user = site.start()
    user.subscribe("s", "/a")
    user.publish("shop", "a", "<a/>")
    with site.service.store.writing() as connection:
        letter = {"subscription_id": "s", "kind": "refused_by_endpoint", "message": "too large"}
        connection.execute(sa.insert(tables.dead_letter).values(letter))
    assert texts(user, "/", "//td[2]") == ["✕message refused"]
    change(site, tables.dead_letter, {}, refused_at=datetime.now(UTC) - timedelta(hours=1))
    assert texts(user, "/", "//td[2]") == ["✓active"]


def test_an_alert_whose_deadlines_wait_says_so(site, tmp_path):
    (folder := tmp_path / "in").mkdir()
    user = site.start(streams={"bank": {"sources": [{"folder": folder, "every_seconds": 1}]}})
    user.subscribe("late", "shop/bill->a NOT FOLLOWED BY{a = b, 1 h} bank/paid->b", language="xscl")
    user.subscribe("other", "/bill", stream="shop")
    shutil.rmtree(folder)
    folder.write_text("not a folder")
    until(lambda: texts(user, "/", "//td[2]") == ["!waiting for a source", "✓active"])


def test_dead_letters_stay_on_the_page_when_they_are_gone_or_displaced(site, monkeypatch):
    user = site.start()
    user.refused(422, "PUT", "/v1/streams/s/documents/a", "<a>")
    site.service.stages.publishing.conditions.about().event("dead-letters", "it has 9 GB", cause="limit")
    assert texts(user, "/health", "//details//h3") == ["Documents are too large"]
    monkeypatch.setattr(faults, "MANY", 1)
    assert texts(user, "/health", "//main/ul//h3") == ["Documents are not well formed XML", "Documents are too large"]


def test_an_open_deadline_has_the_title_of_its_document(site):
    user = site.start()
    user.subscribe("late", "shop/*/*[1]->a NOT FOLLOWED BY{a = b, 1 h} bank/paid->b", language="xscl")
    user.publish("shop", "3f9a", dated_invoice("R-17", 1))
    (title,) = texts(user, "/subscriptions/late", "//*[@id = 'pending']/..//a[@href = '/documents/1']")
    assert "R-17" in title
