"""Updates and cancellations reach the recipients of their alert."""

import random

import pytest
from fastapi.testclient import TestClient

from sardonyx import Document, Subscription
from sardonyx.store.notifications import MANY
from tests.service.formats.conftest import Driver
from tests.support.formats import FAR, HERE, NEAR, SENDER, SENT, SEVERE, THERE, alert, cancel, refer

CANCELS = "/cap:alert[cap:msgType = 'Cancel']"
CHAIN = (alert("a", NEAR), alert("b", FAR, severity="Minor", kind="Update", references=refer("a")), cancel("c", "b"))


@pytest.mark.parametrize("delayed", [False, True])
@pytest.mark.parametrize("way", ["together", "reversed", "restarts"])
def test_a_chain_is_followed(driver: Driver, way: str, delayed: bool) -> None:
    driver.subscribe("here", SEVERE, HERE, delayed=delayed)
    driver.subscribe("there", SEVERE, THERE, delayed=delayed)
    driver.subscribe(
        "made", "for $s in //cap:severity return <s>{$s/text()}</s>", HERE, delayed=delayed, language="xquery"
    )
    if way == "restarts":
        for payload in CHAIN:
            driver.post(payload)
            driver.log("here")
            driver.restart()
    else:
        step = 1 if way == "together" else -1
        assert [each.document_id for each in driver.post(*CHAIN[::step])] == ["a", "b", "c"][::step]
    assert (driver.received("here"), driver.received("there")) == (["a", "b", "c"], [])
    assert driver.log("made") == [("a", "<s>Severe</s>"), ("b", "<s>Minor</s>"), ("c", None)]


def test_ids_of_the_publisher_on_postgresql(database: str, driver: Driver) -> None:
    driver.restart(database)
    driver.subscribe("here", SEVERE, HERE)
    driver.subscribe("later", SEVERE, HERE, delayed=True)
    driver.run(driver.service.publish_many([Document(str(at), each, "cap") for at, each in enumerate(CHAIN)]))
    assert driver.received("here") == driver.received("later") == ["0", "1", "2"]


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


@pytest.mark.parametrize("query", [SEVERE, CANCELS])
def test_explain_backtest_and_delays_agree_with_publishing(driver: Driver, query: str) -> None:
    driver.subscribe("s", query, HERE)
    driver.subscribe("later", query, HERE, delayed=True)
    chance, service, draft = random.Random(4), driver.service, Subscription("draft", query, stream="cap")
    for at in range(40):
        payload = alert(
            str(at),
            *chance.choice([(), (NEAR,), (FAR,)]),
            severity=chance.choice(["Severe", "Minor"]),
            kind=chance.choice(["Alert", "Update", "Cancel"]),
            references=refer(*(str(chance.randrange(at + 2)) for _ in range(chance.randint(1, 2)))),
        )
        (published,) = driver.post(payload)
        assert published.number is not None
        assert service.explain("s", published.number).matched == bool(published.subscriptions)
        assert service.explain(draft, published.number, area=HERE).matched == bool(published.subscriptions)
    tried = [each.document_id for each in service.backtest(draft, area=HERE).documents]
    assert tried[::-1] == driver.received("s") == driver.received("later")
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
