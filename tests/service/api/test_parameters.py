"""A query parameter that looks like a filter or field of a route that lacks it is refused; others are ignored."""

import pytest

from sardonyx.service import api
from sardonyx.service.access.parameters import check_parameters
from sardonyx.service.problems import Problem

XML = {"Content-Type": "application/xml"}


@pytest.fixture
def routes(service):
    return {f"{method} {route.path_format}": route for route in api.routes(service) for method in route.methods}


def test_names_that_would_mislead_are_refused(routes):
    for route, name, advice in [
        ("GET /v1/notifications", "subscription", "did you mean subscription_id?"),
        ("GET /v1/notifications", "subscriptionIds[]", "did you mean subscription_id?"),
        ("GET /v1/feed.atom", "subscripton_id", "did you mean subscription_id?"),
        ("GET /v1/notifications", "stream", "it has subscription_id, after, limit, follow, max_bytes"),
        ("GET /v1/documents", "since", "it has stream, before, limit"),
        ("GET /v1/deadlines", "subscription_id", "it has no parameters"),
        ("PUT /v1/subscriptions/{subscription_id}", "stream", "give stream in the JSON body"),
        ("PUT /v1/subscriptions/{subscription_id}", "display-name", "give display_name in the JSON body"),
        ("DELETE /v1/subscriptions/{subscription_id}", "dry_run", "it has no parameters"),
        ("POST /v1/subscriptions", "language", "it has stream, endpoint, replay"),
        ("POST /v1/streams/{stream}/documents", "id", "it has timestamp, record"),
        ("PUT /v1/streams/{stream}/documents/{document_id}", "record", "it has timestamp"),
    ]:
        with pytest.raises(Problem) as refusal:
            check_parameters(routes[route], ["utm_source", name])
        assert refusal.value.detail == f"this route has no query parameter {name!r}; {advice}"


def test_each_route_takes_its_documented_parameters_and_unrelated_ones(client, routes):
    unrelated, checked = ["key", "_", "t", "v", "utm_source", "utm_medium", "nocache", "ref", "token", "x" * 5000], 0
    for path, operations in client.get("/v1/openapi.json").json()["paths"].items():
        for method, operation in operations.items():
            own = [each["name"] for each in operation.get("parameters", ()) if each["in"] == "query"]
            check_parameters(routes[f"{method.upper()} {path}"], list({*own, *unrelated}))
            checked += len(own)
    assert checked > 40


def test_a_refused_request_changes_nothing(client):
    refused = client.put("/v1/subscriptions/one?stream=another", json={"query": "/order"})
    assert (refused.status_code, client.get("/v1/subscriptions/one").status_code) == (422, 404)
    assert "give stream in the JSON body" in refused.json()["detail"]
    assert client.get("/v1/notifications?subscription_id=a&subscription_id=b").status_code == 422
    assert client.get("/v1/notifications?limit=5&limit=5").status_code == 200
    assert client.head("/v1/notifications?subscription=one").status_code == 422
    assert client.get("/v1/notifications?subscription=one", headers={"Authorization": ""}).status_code == 401


def test_a_sender_may_label_its_documents(client):
    assert client.put("/v1/streams/shop/documents/1?source=erp&status=new", content="<a/>", headers=XML).is_success
