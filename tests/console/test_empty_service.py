"""The console before there are settings or data."""

import json
import re
import subprocess

import pytest
from fastapi.testclient import TestClient

from sardonyx.service import Service, ServiceSettings, console, create_app
from tests.service.process import serving


@pytest.mark.parametrize(
    "streams", [{}, {"shop": {}}, {"alerts": {"profile": "cap"}}, {"shop": {"profile": "./without-samples"}}], ids=str
)
def test_every_page_and_form(streams, tmp_path, monkeypatch, repository):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "without-samples").mkdir()
    profile = (repository / "examples/service/orders/profile.yaml").read_text()
    (tmp_path / "without-samples/profile.yaml").write_text(profile)
    service = Service(ServiceSettings(streams=streams))
    pages = set()
    with TestClient(create_app(service), headers={"sec-fetch-site": "same-origin"}) as client:
        for route in console.routes(service):
            for method in getattr(route, "methods", ()):
                client.get("/sign-in", params={"code": service.keys.sign_in_code()})
                path = re.sub(r"\{.*?\}", "1", route.path)
                response = client.request(method, path)
                assert response.status_code < 500, (method, path)
                if method == "GET" and response.status_code == 200:
                    pages.add(path)
    assert pages >= {
        "/",
        "/alerts/new",
        "/live",
        "/try",
        "/subscriptions",
        "/endpoints",
        "/dead-letters",
        "/notices",
        "/health",
        "/keys",
        "/tenants",
    }


def test_the_first_page_shows_a_command_that_works(browser, tmp_path):
    with serving(tmp_path / "Ann's folder") as service:
        browser.open(service.sign_in)
        browser.wait_for("No documents received yet")
        assert browser.errors() == []
        response = subprocess.check_output(browser.find("#publish-command").text, shell=True)
        assert json.loads(response)["document_id"] == "order-1"
        browser.open(service.url)
        browser.wait_for("Newest documents")
