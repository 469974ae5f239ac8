"""The list of matches and the page of a document, in the API and the console."""

from xml.sax.saxutils import escape

from lxml import html

from sardonyx.profiles import Profile
from sardonyx.service.accounts import matches
from tests.service.tenants.conftest import on_both
from tests.service.tenants.conftest import site as site
from tests.service.tenants.visitor import Visitor, text_of

STREAMS = {"news": {"profile": "rss"}, "bills": {"profile": "ubl"}}
SEARCH = "//item[sx:search(description, 'heron')]"
HOSTILE = '<img src=x onerror=alert(1)> "><script>alert(2)</script>'


def article(title, link="https://example.org/a", text=None, feed="Birds"):
    text = text or f"<p>{30 * 'Nothing stirs. '}</p><p>A <b>heron</b> lands.</p>"
    item = f"<title>{escape(title)}</title><link>{escape(link)}</link><description>{escape(text)}</description>"
    date = "<pubDate>Mon, 04 May 2026 08:00:00 GMT</pubDate>"
    return f"<rss version='2.0'><channel><title>{escape(feed)}</title><item>{item}{date}</item></channel></rss>"


def pages_of(user, query):
    while query:
        response = user.ask("GET", f"/v1/matches{query}")
        yield [each["document_id"] for each in response.json()]
        query = response.links.get("next", {}).get("url")


@on_both
def test_matches_are_read_by_alert_and_by_page(site, monkeypatch):
    operator = site.start(streams=STREAMS)
    user = site.tenant("acme", ["news", "bills"])
    user.subscribe("heron", SEARCH, stream="news", display_name="Herons")
    user.subscribe("invoices", "/*", stream="bills")
    operator.subscribe("theirs", "/*")
    operator.publish_many("news", {f"a{n}": article(f"Day {n}") for n in range(30)})
    operator.publish("bills", "bill", Profile.load("ubl").sample("crane-cii.xml"))
    bill, newest = user.get("/v1/matches?limit=2")
    said = {"title": "Day 29", "source": "Birds", "date": "2026-05-04T08:00:00Z", "link": "https://example.org/a"}
    assert newest.items() >= {**said, "subscription_id": "heron", "subscription_name": "Herons"}.items()
    assert newest["passage"] == "A heron lands."
    assert (bill["source"], bill["link"]) == ("bills", None)
    assert all(bill["fields"][label] in bill["title"] for label in ("Invoice", "Amount"))

    pages = pages_of(user, "?subscription_id=heron&limit=15")
    assert next(pages) == [f"a{n}" for n in range(29, 14, -1)]
    operator.publish("news", "a30", article("Day 30"))
    assert list(pages) == [[f"a{n}" for n in range(14, -1, -1)]]

    visitor = Visitor(site, user.key)
    first = html.fromstring(visitor.get("/matches?subscription=heron").text)
    assert first.xpath("//tbody/tr[1]//mark/text()") == ["heron"]
    second = html.fromstring(visitor.get(first.xpath("//a[@rel = 'next']/@href")[0]).text)
    titles = [each for page in (first, second) for each in page.xpath("//tbody/tr/td[1]/a/text()")]
    assert (titles, second.xpath("//a[@rel = 'next']")) == ([f"Day {n}" for n in range(30, -1, -1)], [])

    monkeypatch.setattr(matches, "_READ_BYTES", 2000)
    short = list(pages_of(user, "?subscription_id=heron"))
    assert (len(short[0]), sum(map(len, short))) == (3, 31)
    monkeypatch.setattr(matches, "_LARGEST_BYTES", 500)
    assert user.get("/v1/matches?limit=1")[0]["title"] == "a30"


def test_a_document_adds_no_markup_and_no_other_links(site):
    user = site.start(streams=STREAMS)
    user.subscribe("all", "/*", display_name=HOSTILE)
    links = [
        "javascript:alert(1)",
        "data:text/html,x",
        'https://example.org/"onclick="x',
        "https://bank.example@example.org/a",
    ]
    for number, link in enumerate(links):
        text = f"<p>{escape(HOSTILE)}</p><a href='javascript:alert(3)'>More</a><script>alert(4)</script>"
        user.publish("news", number, article(escape(HOSTILE), link, text, escape(HOSTILE)))
    user.publish("shop", "order", f"<order><note>{escape(HOSTILE)}</note></order>")
    visitor, outside = Visitor(site, user.key), set()
    site.service.stages.publishing.conditions.about("feed", "news").event("source-loss", HOSTILE)
    paths = [
        "/documents",
        "/matches",
        "/subscriptions",
        "/subscriptions/all",
        "/notices",
        *(f"/documents/{n}" for n in range(1, 6)),
    ]
    paths += [f"/alerts/new?kind={kind}&document=5" for kind in ("filter", "absence", "total")]
    for page in (*map(visitor.get, paths), visitor.post("/alerts/new", words="more", stream="news")):
        (main,) = html.fromstring(page.text).xpath("//main")
        assert HOSTILE[:15] in main.text_content(), page.url  # menus shorten it
        assert main.xpath(".//img | .//script | .//*[@onclick or @onerror]") == []
        outside |= {(each.get("href"), each.text) for each in main.xpath(".//a[not(starts-with(@href, '/'))]")}
    assert {text for _, text in outside} == {"Read at example.org"}
    assert all(link.startswith("https://") for link, _ in outside)
    assert {(each["link"] or "").partition(":")[0] for each in user.get("/v1/matches")} == {"", "https"}


def test_a_page_shows_the_text_before_the_xml(site):
    user = site.start(streams=STREAMS)
    user.publish("news", "a", article("Day 1", text="<p>One.</p><p>Two &amp; three.</p>"))
    user.publish("shop", "bill", Profile.load("ubl").sample("crane-cii.xml"))
    user.publish("shop", "order", "<order id='7'><item>Tea</item></order>")
    visitor = Visitor(site, user.key)
    story, bill, order = (html.fromstring(visitor.get(f"/documents/{number}").text) for number in (1, 2, 3))
    assert story.xpath("//*[@id = 'text']/p/text()") == ["One.", "Two & three."]
    assert order.xpath("//*[@id = 'text']/p/text()") == ["id: 7", "item: Tea"]
    assert {"Invoice", "Amount"} <= set(bill.xpath("//dl[1]//dt/text()"))
    for page in (story, bill, order):
        assert page.xpath("//*[@id = 'text']/following::details[@id = 'source'][not(@open)]/pre")
    assert "Nothing has matched yet" in text_of(visitor.get("/matches"))
