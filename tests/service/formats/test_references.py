"""Updates and cancellations reach the recipients of their alert."""

import random
from datetime import timedelta
from unittest.mock import patch

import pytest
from fastapi.testclient import TestClient

from sardonyx import Document, Subscription
from sardonyx.service.intake.upgrade import adopt_stored
from sardonyx.store.notifications import MANY
from tests.service.formats.conftest import Driver
from tests.support.formats import FAR, HERE, NEAR, SENDER, SENT, SEVERE, THERE, alert, cancel, edxl, refer

CANCELS = "/cap:alert[cap:msgType = 'Cancel']"
MADE = "for $s in //cap:severity return <s>{$s/text()}</s>"
CHAIN = (alert("a", NEAR), alert("b", FAR, severity="Minor", kind="Update", references=refer("a")), cancel("c", "b"))


@pytest.mark.parametrize("delayed", [False, True])
@pytest.mark.parametrize("way", ["together", "reversed", "restarts"])
def test_a_chain_is_followed(driver: Driver, way: str, delayed: bool) -> None:
    driver.subscribe("here", SEVERE, HERE, delayed=delayed)
    driver.subscribe("there", SEVERE, THERE, delayed=delayed)
    driver.subscribe("made", MADE, HERE, delayed=delayed, language="xquery")
    if way == "restarts":
        for payload in CHAIN:
            driver.post(payload)
            driver.log("here")
            driver.restart()
    else:
        step = 1 if way == "together" else -1
        assert [each.document_id for each in driver.post(*CHAIN[::step])] == ["a", "b", "c"][::step]
    assert (driver.received("here"), driver.received("there")) == (["a", "b", "c"], [])
    assert driver.log("made") == [("a", "<s>Severe</s>"), ("b", "<s>Minor</s>"), ("c", "")]


def test_a_transformation_follows_with_an_empty_result(driver: Driver, caplog) -> None:
    driver.subscribe("made", MADE, language="xquery")
    driver.post(alert("a", NEAR), cancel("c", "a"))
    assert driver.log("made") == [("a", "<s>Severe</s>"), ("c", "")]
    assert driver.service.explain("made", 2).matched
    assert "'made'" not in caplog.text


@pytest.mark.parametrize("delayed", [False, True])
@pytest.mark.parametrize("is_skipped", [False, True])
def test_a_transformation_gets_the_cancellation_after_an_update_without_a_result(driver, delayed, is_skipped):
    """A store of release 0.7.0 has no notification of such an update."""
    query = "for $a in /cap:alert[.//cap:severity = 'Severe' or cap:msgType = 'Cancel'] return $a/cap:msgType"
    driver.subscribe("made", query, HERE, delayed=delayed, language="xquery")
    driver.subscribe("elsewhere", query, '{"type": "Point", "coordinates": [-70, -30]}', language="xquery")
    for payload in CHAIN[:2]:
        driver.post(payload)
    assert driver.received("made") == ["a", "b"]
    if is_skipped:
        with driver.service.store.writing() as connection:
            connection.exec_driver_sql("DELETE FROM notification WHERE document_id = 'b'")
    driver.post(CHAIN[2])
    assert (driver.received("made"), driver.received("elsewhere")) == (["a", "c"] if is_skipped else list("abc"), [])
    assert [driver.service.explain("made", number).matched for number in (1, 2, 3)] == [True, True, True]


def test_the_log_names_a_message_with_more_references_than_are_followed(driver, caplog):
    driver.post(alert("many", kind="Update", references=" ".join(refer(str(n)) for n in range(1001))))
    assert "'many' in 'cap': only the last 1,000 of its 1,001 references are followed" in caplog.text


@pytest.mark.parametrize("order", ["cba", "bca", "cab", "acb"])
def test_messages_that_overtake_their_alert(driver: Driver, order: str) -> None:
    driver.subscribe("here", SEVERE, HERE)
    driver.subscribe("later", SEVERE, HERE, delayed=True)
    driver.subscribe("made", MADE, HERE, language="xquery")
    driver.subscribe("all", "/cap:alert")
    for name in order * 2:
        driver.post(CHAIN["abc".index(name)])
    assert driver.received("here") == driver.received("later") == ["a", "b", "c"]
    assert driver.log("made") == [("a", "<s>Severe</s>"), ("b", "<s>Minor</s>"), ("c", "")]
    assert driver.received("all") == list(order)


def test_a_delayed_alert_commits_with_its_early_cancellation(driver: Driver) -> None:
    driver.subscribe("soon", SEVERE, delayed=True)
    driver.service.register(Subscription("daily", SEVERE, stream="cap"), delay=timedelta(days=1))
    for payload in (cancel("c", "a"), alert("a", NEAR), alert("x", NEAR), cancel("again", "a")):
        driver.post(payload)
    with patch("sardonyx.store.waiting._DOCUMENTS", 1):
        with (
            patch("sardonyx.store.outcomes.DocumentOutcomes.notify", side_effect=MemoryError),
            pytest.raises(MemoryError),
        ):
            driver.log("soon")
        assert driver.service.store.notifications() == []
        assert driver.received("soon") == ["a", "c", "x", "again"]
    assert driver.received("daily") == ["a", "c"]  # held ones would be logged in the order of arrival


def test_a_later_alert_with_a_cancelled_id_is_not_cancelled(driver: Driver) -> None:
    driver.subscribe("s", SEVERE)
    driver.post(cancel("c", "a"))
    driver.post(alert("a", NEAR, sent="2026-03-09T08:00:00+01:00"))
    assert driver.received("s") == ["a"]


def test_ids_of_the_publisher_on_postgresql(database: str, driver: Driver) -> None:
    driver.restart(database)
    driver.subscribe("here", SEVERE, HERE)
    driver.subscribe("later", SEVERE, HERE, delayed=True)
    driver.run(driver.service.publish_many([Document(str(at), each, "cap") for at, each in enumerate(CHAIN)]))
    assert driver.received("here") == driver.received("later") == ["0", "1", "2"]
    driver.service.store.publish([Document("3", cancel("e", "d"), "cap")], driver.service.broker)
    adopt_stored(driver.service.references)
    driver.post(alert("d", NEAR))
    assert driver.received("here")[3:] == driver.received("later")[3:] == ["d", "3"]


def test_a_large_fan_out_is_followed_in_order(driver: Driver) -> None:
    driver.service.register_many([Subscription(str(at), SEVERE, stream="cap") for at in range(MANY + 1)])
    assert [len(driver.post(each)[0].subscriptions) for each in CHAIN] == [MANY + 1] * 3
    assert driver.received("0") == driver.received(str(MANY)) == ["a", "b", "c"]


def test_which_references_count(driver: Driver) -> None:
    for name, area in (("here", HERE), ("there", THERE), ("gone", HERE)):
        driver.subscribe(name, SEVERE, area)
    driver.post(alert("a", NEAR), alert("a", FAR, sender="other"), alert("b", FAR))
    driver.service.unregister("gone")
    cases = {
        cancel("several", "a", "unknown", "b", "a"): ("here", "there"),
        cancel("itself", "itself"): (),
        alert("other", kind="Cancel", references=f"other,a,{SENT}"): ("there",),
        alert("sloppy", kind="Cancel", references=f"{SENDER}, a, noon"): ("here",),
        alert("bare", kind="Cancel", references="a"): ("here",),
        alert("reply", kind="Ack", references=refer("a")): (),
        alert("drill", kind="Cancel", references=refer("a"), status="Exercise"): (),
    }
    assert [each.subscriptions for each in driver.post(*cases)] == list(cases.values())
    driver.restart(follow_references=False)
    assert driver.post(cancel("off", "a"))[0].subscriptions == ()


def test_the_time_chooses_among_reused_identifiers(driver: Driver) -> None:
    driver.subscribe("here", SEVERE, HERE)
    driver.subscribe("there", SEVERE, THERE)
    for name, payload in (("1", alert("a", NEAR)), ("2", alert("a", FAR, sent="2026-03-09T08:00:00+01:00"))):
        driver.run(driver.service.publish(Document(name, payload, "cap")))
    assert driver.post(cancel("c", "a"))[0].subscriptions == ("here",)


def test_a_cancellation_has_the_area_of_its_alert(driver: Driver) -> None:
    driver.subscribe("here", CANCELS, HERE)
    driver.subscribe("there", CANCELS, THERE)
    driver.post(alert("a", FAR), alert("b", kind="Update", references=refer("a")), cancel("chain", "b"))
    driver.post(alert("words", "", kind="Cancel", references=refer("a")), cancel("unknown", "a", "missing"))
    assert (driver.received("here"), driver.received("there")) == (["unknown"], ["chain", "words", "unknown"])


@pytest.mark.combinations_in_soak
@pytest.mark.parametrize("query", [SEVERE, CANCELS])
@pytest.mark.parametrize("ahead", [0, 15])
def test_explain_backtest_and_delays_agree_with_publishing(driver: Driver, query: str, ahead: int) -> None:
    driver.subscribe("s", query, HERE)
    driver.subscribe("later", query, HERE, delayed=True)
    chance, service, draft = random.Random(4), driver.service, Subscription("draft", query, stream="cap")
    for at in range(40):
        payload = alert(
            str(at),
            *chance.choice([(), (NEAR,), (FAR,)]),
            severity=chance.choice(["Severe", "Minor"]),
            kind=chance.choice(["Alert", "Update", "Cancel"]),
            references=refer(*(str(chance.randrange(at + 1 + ahead)) for _ in range(chance.randint(1, 2)))),
        )
        (published,) = driver.post(payload)
        assert published.number is not None
        assert service.explain("s", published.number).matched == bool(published.subscriptions)
        assert service.explain(draft, published.number, area=HERE).matched == bool(published.subscriptions)
    tried = [each.document_id for each in service.backtest(draft, area=HERE).documents]
    for received in (driver.received("s"), driver.received("later")):
        # A message that overtakes its alert is delivered after it, and so out of the order of arrival.
        assert tried[::-1] == (sorted(received, key=int) if ahead else received)
    assert 0 < len(tried) < 40


def test_the_console_shows_references(client: TestClient) -> None:
    for payload in (alert("a", NEAR), cancel("c", "a")):
        number = client.post("/v1/streams/cap/documents", content=payload).json()["number"]
    page = client.get(f"/documents/{number}").text
    assert "<dt>Cancels</dt>" in page
    assert "the area of the documents that it refers to" in page
    fields = {"stream": "cap", "document": number, "query": SEVERE, "area": "47.6,9.3"}
    assert "it updates or cancels a" in client.get("/try", params=fields).text
    assert "about another area" in client.get("/try", params=fields | {"query": CANCELS, "area": "60,20"}).text


@pytest.mark.parametrize("wraps_cancel", [False, True])
@pytest.mark.parametrize("way", ["in order", "together", "reversed", "upgraded"])
def test_envelopes_that_are_stored_whole(driver: Driver, way: str, wraps_cancel: bool) -> None:
    driver.subscribe("now", SEVERE)
    driver.subscribe("later", SEVERE, delayed=True)
    service = driver.service
    documents = [
        Document("envelope", edxl(alert("a", NEAR), alert("b", NEAR)), "cap"),
        Document("other", edxl(cancel("x", "unknown")), "cap"),
        Document("c", edxl(alert("y"), cancel("c", "b")) if wraps_cancel else cancel("c", "b"), "cap"),
    ][:: -1 if way == "reversed" else 1]
    if way == "upgraded":
        service.store.publish([documents.pop(0)], service.broker)
        adopt_stored(service.references)
    for batch in [documents] if way == "together" else [[each] for each in documents]:
        driver.run(service.publish_many(batch))
    assert driver.received("now") == driver.received("later") == ["envelope", "c"]


def test_a_cancellation_without_info_has_a_title(client: TestClient) -> None:
    client.put("/v1/subscriptions/s", json={"query": CANCELS, "stream": "cap"}).raise_for_status()
    headers = {"Content-Type": "application/xml"}
    client.post("/v1/streams/cap/documents", content=cancel("c", "a", "b"), headers=headers).raise_for_status()
    assert "<title>Cancellation of a and 1 more</title>" in client.get("/v1/feed.atom?subscription_id=s").text
