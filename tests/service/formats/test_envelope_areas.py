"""An envelope that stays whole has the areas of the alerts in it."""

import json
from pathlib import Path

import pytest

from sardonyx import Document
from tests.service.conftest import client_of, make
from tests.service.formats.conftest import Driver
from tests.support.formats import FAR, HERE, NEAR, SEVERE, THERE, alert, atom, cancel, edxl, refer

AREAS = {"here": HERE, "there": THERE, "south": '{"type": "Point", "coordinates": [-70, -30]}'}
EVERYWHERE = " ".join(AREAS)
ALERTS = "//cap:alert"
CANCELS = "//cap:alert[cap:msgType = 'Cancel']"
MADE = f"for $i in {SEVERE} return $i/cap:severity"
MINOR_THERE = alert("b", FAR, severity="Minor")
TWO_BLOCKS = alert("a", NEAR).replace("</alert>", f"<info><severity>Minor</severity><area>{FAR}</area></info></alert>")
BEDS = "<beds xmlns='urn:b'/>"
INDEX_ENTRY = "<entry><polygon xmlns='urn:oasis:names:tc:emergency:cap:1.2'>59,19 61,19 60,22 59,19</polygon></entry>"


def update(name: str, earlier: str, *areas: str) -> str:
    return alert(name, *areas, kind="Update", references=refer(earlier))


def subscribe(driver: Driver, query: str) -> None:
    language = "xquery" if query == MADE else "xpath"
    for name, area in AREAS.items():
        driver.subscribe(name, query, area, language=language)
        driver.subscribe(f"{name}-delayed", query, area, delayed=True, language=language)


def publish(driver: Driver, *payloads: str, together: bool = False) -> str:
    """Publish under ids of our own, and name the areas that get the last document."""
    documents = [Document(f"p{at}", payload, "cap") for at, payload in enumerate(payloads)]
    for batch in [documents] if together else [[each] for each in documents]:
        last = driver.run(driver.service.publish_many(batch))[-1]
    told = [name for name in AREAS if last.document_id in driver.received(name)]
    assert [name for name in AREAS if last.document_id in driver.received(f"{name}-delayed")] == told
    assert [name for name in AREAS if driver.service.explain(name, last.number).matched] == told
    return " ".join(told)


CASES = {
    "one alert": (ALERTS, [atom(alert("a", NEAR))], "here"),
    "EDXL": (ALERTS, [edxl(alert("a", NEAR), MINOR_THERE)], "here there"),
    "the root": ("/*", [atom(alert("a", NEAR), MINOR_THERE)], "here there"),
    "the selected alert": ("//cap:alert[cap:identifier = 'b']", [atom(TWO_BLOCKS, MINOR_THERE)], "there"),
    "the selected block": (SEVERE, [edxl(MINOR_THERE, TWO_BLOCKS)], "here"),
    "a transformation": (MADE, [atom(MINOR_THERE, TWO_BLOCKS)], "here"),
    "beside the blocks": ("//cap:identifier", [atom(alert("a", NEAR), MINOR_THERE)], "here there"),
    "an alert without an area": (SEVERE, [atom(alert("a", NEAR), alert("b"))], EVERYWHERE),
    "an unreadable area": (ALERTS, [atom(alert("a", NEAR), alert("b", "<polygon>x</polygon>"))], EVERYWHERE),
    "other content": (SEVERE, [edxl(BEDS, alert("a", NEAR))], "here"),
    "other content, selected": ("//*[local-name() = 'beds']", [edxl(BEDS, alert("a", NEAR))], EVERYWHERE),
    "an index entry": (
        "//cap:polygon",
        [atom(alert("a", NEAR)).replace("</feed>", f"{INDEX_ENTRY}</feed>")],
        EVERYWHERE,
    ),
    "nested envelopes": (SEVERE, [edxl(edxl(alert("a", NEAR)), MINOR_THERE)], EVERYWHERE),
    "a wrapped cancellation": (CANCELS, [alert("a", NEAR), atom(MINOR_THERE, cancel("c", "a"))], "here"),
    "a wrapped alert": (CANCELS, [atom(alert("a", NEAR), MINOR_THERE), cancel("c", "b")], "there"),
    "a chain": (CANCELS, [edxl(update("u", "a"), alert("a", NEAR), MINOR_THERE), atom(cancel("c", "u"))], "here"),
    "in one envelope": (CANCELS, [atom(cancel("c", "b"), alert("a", NEAR), MINOR_THERE)], "there"),
    "an unknown alert": (CANCELS, [atom(alert("a", NEAR), cancel("c", "lost"))], EVERYWHERE),
    "a circle of references": (CANCELS, [atom(cancel("c", "d"), cancel("d", "c"), MINOR_THERE)], EVERYWHERE),
    "an update that moves": (SEVERE, [atom(alert("a", NEAR)), atom(update("u", "a", FAR))], "here there"),
    "a cancellation follows": (SEVERE, [atom(alert("a", NEAR)), atom(cancel("c", "a"))], "here"),
}


@pytest.mark.parametrize(("query", "payloads", "told"), CASES.values(), ids=list(CASES))
def test_the_areas_that_get_an_envelope(driver: Driver, query: str, payloads: list[str], told: str) -> None:
    subscribe(driver, query)
    assert publish(driver, *payloads) == told


def test_a_cancellation_inherits_within_one_batch(driver: Driver) -> None:
    subscribe(driver, CANCELS)
    assert publish(driver, atom(alert("a", NEAR)), atom(cancel("c", "a")), together=True) == "here"


def test_a_stream_that_neither_unwraps_nor_follows(driver: Driver) -> None:
    driver.restart(unwrap=False, follow_references=False)
    subscribe(driver, SEVERE)
    (published,) = driver.post(atom(MINOR_THERE, TWO_BLOCKS))
    assert [driver.received(name) for name in AREAS] == [[published.document_id], [], []]


def test_any_alert_counts_where_a_limit_hides_the_blocks(driver: Driver, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sardonyx.publishing.areas.parts._COPIES_CHARACTERS", 1)
    subscribe(driver, MADE)
    assert publish(driver, atom(alert("a", NEAR), MINOR_THERE)) == "here there"


def test_references_that_are_not_followed_lose_nothing(driver: Driver, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sardonyx.publishing.references._REFERENCES", 1)
    subscribe(driver, SEVERE)
    assert publish(driver, alert("a", NEAR), atom(update("u", "a", FAR), update("v", "x", FAR))) == EVERYWHERE


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16"])
def test_an_envelope_that_is_put(tmp_path: Path, encoding: str) -> None:
    payload = atom(MINOR_THERE, TWO_BLOCKS).encode(encoding)
    drafts = [{"draft": {"query": SEVERE, "stream": "cap"}, "area": json.loads(area)} for area in AREAS.values()]
    with client_of(make(tmp_path, streams={"cap": {"profile": "cap", "unwrap": False}})) as client:
        answer = client.put("/v1/streams/cap/documents/mine", content=payload).json()
        assert answer["document_id"] == "mine"
        assert "it goes whole to the areas of its documents" in answer["warning"]
        assert [client.post("/v1/backtest", json=draft).json()["matched"] for draft in drafts] == [1, 0, 0]
