"""The service refuses a new query that cannot mean what it says, and keeps a stored one editable."""

from fastapi.testclient import TestClient

from sardonyx import Broker, BrokerSettings
from sardonyx.service import Service

WRONG = "/e[active = true()]"
NEVER = "//e[@date > '2017-01-01']"


def test_an_author_is_refused_and_an_import_keeps_what_works(client: TestClient) -> None:
    response = client.put("/v1/subscriptions/s", json={"query": WRONG})
    assert response.status_code == 422
    assert "write `active = 'true'`" in response.text
    table = f"id,query\nwrong,{WRONG}\nnever,{NEVER}\n"
    report = client.post("/v1/subscriptions", content=table, headers={"Content-Type": "text/csv"}).json()
    assert [each["subscription_id"] for each in report["refused"]] == ["never"]
    assert "write `active = 'true'`" in report["warnings"][0]


def test_a_stored_query_can_be_paused_resumed_and_moved(
    service: Service, client: TestClient, refusing_address: str
) -> None:
    allowing = BrokerSettings(limits={"allow_misleading_queries": True})
    service.store.register_many([("s", NEVER)], judge=lambda: Broker(allowing).index)
    client.put("/v1/endpoints/hook", json={"url": f"http://{refusing_address}/"}).raise_for_status()
    for edit in ({"paused": True}, {"paused": False}, {"endpoint": "hook"}):
        client.put("/v1/subscriptions/s", json={"query": NEVER, **edit}).raise_for_status()
    assert client.get("/v1/subscriptions/s").json()["endpoint"] == "hook"
    assert client.get("/subscriptions/s").status_code == 200
    assert client.put("/v1/subscriptions/s", json={"query": WRONG}).status_code == 422
