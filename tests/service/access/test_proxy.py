"""The service behind a reverse proxy."""

from __future__ import annotations

import asyncio
import html
import re
from pathlib import Path

import pytest

from sardonyx.errors import SettingsError
from sardonyx.service import ServiceSettings, console
from tests.service.conftest import client_of, listening, make

PUBLIC = "https://example.org/apps/xml"
LINK = r'(?:href|src|action|hx-get|hx-post|connect)="(?!https:)([^"#]+)'


@pytest.mark.parametrize("prefix", ["", "/apps/xml"], ids=["stripped", "forwarded"])
def test_everything_stays_under_the_public_url(tmp_path: Path, prefix: str) -> None:
    service = make(tmp_path, public_url="https://Example.org:443/apps/xml/")
    with client_of(service, base_url=f"http://backend{prefix}", follow_redirects=False) as client:
        assert f"{PUBLIC}/v1/streams/" in client.get("/").text
        client.put("/v1/subscriptions/a", json={"query": "/a"})
        client.put("/v1/streams/s/documents/good", content="<a/>")
        client.put("/v1/streams/s/documents/bad", content="<a>")
        pages = ["/"]
        for page in pages:
            response = client.get(page)
            assert response.status_code == 200, page
            for link in re.findall(LINK, response.text) if "html" in response.headers["content-type"] else ():
                assert link.startswith("/apps/xml/"), (page, link)
                path = html.unescape(link).removeprefix("/apps/xml")
                if path not in pages and re.search(f'(href|src)="{re.escape(link)}', response.text):
                    pages.append(path)
        assert {"/documents/1", "/dead-letters/1", "/subscriptions/a", "/documents", "/health"} <= set(pages)
        assert f"{PUBLIC}/v1/feed.atom?" in client.post("/feed-address/a").text
        assert f"{PUBLIC}/documents/1" in client.get("/v1/feed.atom?subscription_id=a").text
        assert f"{PUBLIC}/sign-in?code=" in client.post("/another-browser").text
        assert client.get("/v1/openapi.json").json()["servers"] == [{"url": PUBLIC}]
        assert client.get("/v1/documents/").headers["location"] == f"{PUBLIC}/v1/documents"

        client.headers["Authorization"] = f"Bearer {service.keys.make('reader', ['read'])}"
        assert client.get("/v1/keys").status_code == 403
        del client.headers["Authorization"]
        assert '"/apps/xml/static/' in client.get("/", headers={"Accept": "text/html"}).text
        cookie, *flags = client.get(f"/sign-in?code={service.keys.sign_in_code()}").headers["set-cookie"].split("; ")
        assert {"Secure", "HttpOnly", "Path=/apps/xml"} <= set(flags)
        removed = client.post("/remove-subscription/a", headers={"Cookie": cookie, "Origin": "https://example.org"})
        assert removed.headers["location"] == "/apps/xml/subscriptions"


def test_no_template_links_from_the_root() -> None:
    templates = Path(console.__file__).with_name("templates").iterdir()
    assert [link for path in templates for link in re.findall(LINK, path.read_text()) if link.startswith("/")] == []


@pytest.mark.parametrize(("proxies", "is_secure"), [(None, True), (["127.0.0.0/8"], True), ([], False)])
def test_only_trusted_proxies_set_the_scheme(tmp_path: Path, proxies: list[str] | None, is_secure: bool) -> None:
    async def run() -> str:
        service = make(tmp_path, trusted_proxies=proxies)
        async with listening(service) as client:
            link = f"/sign-in?code={service.keys.sign_in_code()}"
            async with client.get(link, headers={"X-Forwarded-Proto": "https"}, allow_redirects=False) as response:
                return response.headers["Set-Cookie"]

    assert ("; Secure" in asyncio.run(run())) == is_secure


@pytest.mark.parametrize("url", ["example.org", "ftp://a.org", "https://u:p@a.org", "https://a.org?x", "http://a//b"])
def test_bad_public_urls(url: str) -> None:
    with pytest.raises(SettingsError, match="public_url"):
        ServiceSettings(public_url=url)


def test_scopes_hold_below_an_asgi_root_path(tmp_path: Path) -> None:
    service = make(tmp_path)
    with client_of(service, root_path="/xml", base_url="http://backend/xml") as client:
        client.headers["Authorization"] = f"Bearer {service.keys.make('client', ['read', 'publish'])}"
        assert client.get("/v1/keys").status_code == 403
        assert client.put("/v1/streams/s/documents/1", content="<a/>").status_code == 200
        del client.headers["Authorization"]
        assert client.get("/healthz").status_code == 200
        assert client.get("/", headers={"Accept": "text/html"}).headers["WWW-Authenticate"] == "Bearer"
