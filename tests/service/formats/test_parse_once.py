"""From the request to the webhook, the core parses an alert once, and its envelope once more."""

import asyncio
import json

import pytest

from sardonyx import _core
from sardonyx.publishing.references import References
from tests.service.conftest import listening, make, soon
from tests.service.formats.conftest import STREAMS
from tests.service.receiver import receiving
from tests.support.databases import sql
from tests.support.formats import FAR, HERE, NEAR, SEVERE, THERE, alert, atom, edxl, refer

PATH = "/v1/streams/cap/documents"
JOIN = "//cap:alert->a[cap:identifier->x] FOLLOWED BY{x = y, 1 h} //cap:alert->b[cap:note->y]"
TRANSFORMATION = {"query": "<r>{//cap:identifier}</r>", "language": "xquery"}
LOOKUP = "/cap:alert[sx:lookup('trusted', cap:sender) = 1]"


def two_areas(name):
    """Severe here, minor there."""
    minor = f"<info><severity>Minor</severity><area>{FAR}</area></info>"
    return alert(name, NEAR).replace("</alert>", f"{minor}</alert>")


def lines(*payloads):
    body = "\n".join(json.dumps({"payload": each}) for each in payloads)
    return {"data": body, "headers": {"Content-Type": "application/x-ndjson"}}


async def ok(client, method, path, **options):
    async with client.request(method, path, **options) as response:
        assert response.status < 300, await response.text()
        return await response.json()


async def subscribe(client, url, more=(), **options):
    """Twenty different queries, half of them for the severe area, and `more`; returns the ids of those to be told."""
    await ok(client, "PUT", "/v1/endpoints/hook", json={"url": url}, **options)
    query = "//cap:info[cap:severity = 'Severe' or cap:event = 'e{}']"
    rows = {str(n): {"query": query.format(n), "area": json.loads(THERE if n % 2 else HERE)} for n in range(20)}
    for name, fields in (rows | dict(more)).items():
        await ok(
            client, "PUT", f"/v1/subscriptions/{name}", json={**fields, "stream": "cap", "endpoint": "hook"}, **options
        )
    return [str(n) for n in range(0, 20, 2)]


async def parses(client, receiver, told, method, path, **options):
    """The parses from a request until the webhook has all its notifications."""
    receiver.taken.clear()
    before = _core.parse_count()
    await ok(client, method, path, **options)
    await soon(lambda: len(receiver.taken) >= len(told))
    assert sorted(each["subscription_id"] for each in receiver.taken) == sorted(told)
    return _core.parse_count() - before


@pytest.mark.parametrize("beside", ["filters", "transformations", "joins", "tenants"])
def test_an_alert_with_areas_is_parsed_once_and_its_envelope_once(tmp_path, beside):
    more = {} if beside == "filters" else {"made": TRANSFORMATION}
    more |= {"join": {"query": JOIN, "language": "xscl"}} if beside in ("joins", "tenants") else {}

    broker = {"limits": {"depth": 50}} if beside == "transformations" else {}

    async def run():
        async with receiving() as receiver, listening(make(tmp_path, streams=STREAMS, broker=broker)) as client:
            told = [*await subscribe(client, receiver.url, more), *more.keys() & {"made"}]
            if beside == "tenants":
                await ok(client, "PUT", "/v1/tenants/acme", json={"streams": ["cap"]})
                key = await ok(client, "POST", "/v1/keys", json={"name": "acme", "scopes": ["admin"], "tenant": "acme"})
                await subscribe(client, receiver.url, more, headers={"Authorization": f"Bearer {key['key']}"})
                told *= 2
            requests = {
                "POST": (1, "POST", PATH, {"data": two_areas("a")}),
                "PUT": (1, "PUT", f"{PATH}/b", {"data": two_areas("b")}),
                "UTF-16": (1, "POST", PATH, {"data": two_areas("c").encode("utf-16")}),
                "lines": (40, "POST", PATH, lines(*(two_areas(f"d{n}") for n in range(40)))),
                "Atom": (1, "POST", PATH, {"data": atom(two_areas("e"))}),
                "EDXL": (1, "POST", PATH, {"data": edxl(two_areas("f"))}),
                "Atom in lines": (1, "POST", PATH, lines(atom(two_areas("j")))),
                "three in one": (3, "POST", PATH, {"data": atom(*map(two_areas, "ghi"))}),
            }
            return {
                name: await parses(client, receiver, told * alerts, method, path, **options)
                for name, (alerts, method, path, options) in requests.items()
            }

    assert asyncio.run(run()) == {
        "POST": 1,
        "PUT": 1,
        "UTF-16": 1,
        "lines": 40,
        "Atom": 2,
        "EDXL": 2,
        "Atom in lines": 2,
        "three in one": 4,
    }


def test_look_ups_parse_only_the_enriched_copy_of_a_candidate(tmp_path):
    sql(
        tmp_path / "app.db",
        "CREATE TABLE sender (name TEXT, ok INT)",
        "INSERT INTO sender VALUES ('desk@lake.example', 1)",
    )
    lookups = {"trusted": {"query": "SELECT name, ok FROM sender", "database": str(tmp_path / "app.db")}}

    async def run():
        async with receiving() as receiver, listening(make(tmp_path, streams=STREAMS, lookups=lookups)) as client:
            told = await subscribe(client, receiver.url, {"trusted": {"query": f"{LOOKUP}[cap:status = 'Actual']"}})
            exercise = two_areas("b").replace("Actual", "Exercise")
            return [
                await parses(client, receiver, [*told, "trusted"], "POST", PATH, data=two_areas("a")),
                await parses(client, receiver, told, "POST", PATH, data=exercise),
            ]

    assert asyncio.run(run()) == [2, 1]


@pytest.mark.parametrize("delayed", [False, True])
def test_ancestors_are_searched_only_for_transformations(driver, monkeypatch, delayed):
    searches, ancestors = [], References.ancestors
    monkeypatch.setattr(References, "ancestors", lambda *given: searches.append(1) or ancestors(*given))
    driver.subscribe("there", SEVERE, THERE, delayed=delayed)
    driver.post(alert("1", NEAR), alert("2", NEAR, kind="Update", references=refer("1")))
    assert (driver.received("there"), searches) == ([], [])
    driver.subscribe("made", TRANSFORMATION["query"], THERE, delayed=delayed, language="xquery")
    driver.post(alert("3", NEAR, kind="Update", references=refer("2")))
    assert (driver.received("made"), searches) == ([], [1])


def test_the_area_is_read_once_for_current_and_changed_delayed_subscriptions(driver, monkeypatch):
    for name in ("kept", "moved"):
        driver.subscribe(name, SEVERE, HERE, delayed=True)
    driver.post(two_areas("1"))
    driver.subscribe("moved", SEVERE, THERE, delayed=True)
    readings, area = [], References.area
    monkeypatch.setattr(References, "area", lambda *given: readings.append(1) or area(*given))
    assert (driver.received("kept"), driver.received("moved"), readings) == (["1"], ["1"], [1])
