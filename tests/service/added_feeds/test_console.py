"""The page of sources, without a browser."""

import html
import re

from tests.service.added_feeds.conftest import add, news, polled
from tests.support.feeds import item, rss

MARKUP = '"><img src=x onerror=alert(1)></title><script>alert(2)</script>'


def post(user, path="/sources", status=200, **fields):
    response = user.ask("POST", path, data=fields)
    assert response.status_code == status, response.text
    return response.text


def test_one_form_finds_previews_and_adds_a_feed(site, web):
    operator = site.start(allowed_networks=())
    web.put("/", "<html>" + "".join(f"<link type=application/rss+xml title={it} href=/{it} >" for it in "ab"))
    web.put("/b", news(1))
    page = post(operator, url=web.url)
    assert re.findall(r'name="choice" value="(.*?)"', page) == [f"{web.url}/a", f"{web.url}/b"]
    assert "several feeds" in post(operator, url=web.url, choice=f"{web.url}/elsewhere")
    page = post(operator, url=web.url, choice=f"{web.url}/b", do="preview")
    assert re.search(r'/b" checked.*Format: RSS feeds · 1 entry · into the stream feeds.*Story 1', page, re.DOTALL)
    assert operator.get("/v1/sources") == []
    assert "deletes its documents after 30 days" in page
    assert re.search(
        "Added News.*deletes them after 30 days.*Next: ", post(operator, url=web.url, choice=f"{web.url}/b"), re.DOTALL
    )
    (source,) = operator.get("/v1/sources")
    assert (polled(operator, source)["withheld_count"], source["notify_backlog"]) == (1, False)
    assert "Stored without notifying: 1 old document" in operator.get("/sources")
    assert "already a source" in post(operator, status=409, url=f"{web.url}/b")
    for action, said in (("pause", "paused"), ("resume", "healthy"), ("remove", "No sources yet")):
        assert said in post(operator, f"/sources/{source['id']}/{action}")


def test_a_file_is_imported(site, web):
    operator = site.start()
    text = f"<opml><outline text='Café' xmlUrl='{web.url}'/>\n<outline text='Old' xmlUrl='x y'/></opml>"
    page = operator.ask("POST", "/sources/import", files={"file": ("a.opml", text.encode("utf-16"))}).text
    assert re.search(r"Added 1 feed, refused 1\..*Line 2, Old: .*Café", page, re.DOTALL)
    web.put("/api", news(1))
    operator.ok("POST", "/v1/sources", {"url": f"{web.url}/api", "stream": "by the API"})
    assert {name: stream.keep_days for name, stream in site.service.streams.items()} == {
        "feeds": 30,
        "by the API": None,
    }
    assert "choose an OPML file" in post(operator, "/sources/import", 422)


def test_the_text_of_a_feed_adds_no_markup(site, web):
    operator = site.start()
    text = html.escape(html.escape(MARKUP))  # still markup once it is read as HTML
    web.put("/feed", rss(item("1", text, more=f"<description>{text}</description>"), title=text))
    links = (f'<link type=application/rss+xml title="{html.escape(MARKUP)}" href="/{it}">' for it in "ab")
    web.put("/", "<html>" + "".join(links))
    opml = "".join(f"<outline text='{text}' xmlUrl='{url}'/>" for url in (f"{web.url}/{text}", text))
    pages = [
        post(operator, url=f"{web.url}/feed", do="preview"),
        post(operator, url=web.url),
        post(operator, status=422, url=MARKUP, stream=MARKUP),
        operator.get(f"/sources?added={add(operator, f'{web.url}/feed', stream=MARKUP)['id']}"),
        operator.ask("POST", "/sources/import", files={"file": f"<opml>{opml}</opml>".encode()}).text,
    ]
    for page in pages:
        assert "&lt;img src=x" in page
        assert not re.search("<img src=x|<script>", page)


def test_only_those_who_may_add_feeds_get_the_forms(site):
    site.start()
    allowed = {"publish_streams": ["shop"], "feeds": 1}
    assert "Add a feed" in site.tenant("a", **allowed).get("/sources")
    assert "needs an API key with the scope admin" in site.tenant("b", scopes=["subscribe"], **allowed).get("/sources")
    assert '<a href="/sources" accesskey="o">Sources' in site.tenant("a", **allowed).get("/")
    assert "has not allowed you" in site.tenant("c").get("/sources")
