"""Lists of feeds, as feed readers write them."""

import pytest

from sardonyx.errors import NotWellFormedError
from sardonyx.inputs.feeds.opml import read_opml
from tests.service.added_feeds.conftest import add, news, polled, told
from tests.support.feeds import rss

FILE = """<?xml version="1.0" encoding="{}"?>
<opml version="1.0"><head><title>Mine</title></head><body>
<outline text="News"><outline text="Local">
  <outline type="rss" text="Café" xmlUrl="https://a.example/rss?x=1&amp;y=2" htmlUrl="https://a.example/"/>
</outline></outline>
</body></opml>"""


@pytest.mark.parametrize(
    ("declared", "codec"),
    [("UTF-8", "utf-8"), ("UTF-8", "utf-8-sig"), ("UTF-16", "utf-16"), ("UTF-8", "utf-16"), ("UTF-16", "utf-8"),
     ("ISO-8859-1", "latin-1"), ("UTF-8", "cp1252")],
)  # fmt: skip
@pytest.mark.parametrize("newline", ["\n", "\r\n", "\r"])
def test_encodings_and_line_ends(declared, codec, newline):
    (found,) = read_opml(FILE.format(declared).replace("\n", newline).encode(codec))
    assert (found.title, found.url, found.line) == ("Café", "https://a.example/rss?x=1&y=2", 4)


@pytest.mark.parametrize(
    ("outline", "title", "url"),
    [
        ('text="Q&A <3" xmlUrl="http://a/?a=1&region=2"/>', "Q&A <3", "http://a/?a=1&region=2"),
        ("XMLURL = ' http://a/ '\n TITLE='It&apos;s&nbsp;so'>", "It's\xa0so", "http://a/"),
        ('text="A &amp;amp; B" type="link" url="http://a/"/>', "A & B", "http://a/"),
        ('text="The "best" blog" xmlUrl="http://a/"></outline>', "The", "http://a/"),
        ('description="see xmlUrl=\'x\'" xmlUrl="http://a/"/><!-- <outline xmlUrl="b"/> -->', None, "http://a/"),
    ],
)
def test_outlines_that_are_not_well_formed(outline, title, url):
    assert [each[:2] for each in read_opml(f"\n<opml><outline {outline}</opml>".encode())] == [(url, title)]


@pytest.mark.parametrize(("text", "said"), [(rss(), "not OPML"), ("", "not OPML"), (FILE[:-30], "cut off")])
def test_other_files_are_refused(text, said):
    with pytest.raises(NotWellFormedError, match=said):
        list(read_opml(text.format("UTF-8").encode()))


def test_an_import_reports_each_feed_that_it_leaves_out(site, web):
    operator = site.start(allowed_networks=["127.0.0.1/32"])
    operator.subscribe("all", "/*")
    for number in (1, 2):
        web.put(f"/{number}", news(number))
    add(operator, f"{web.url}/1")
    urls = [f"{web.url}/1", f"{web.url}/2", f"{web.url}/2#x", "", "file:///a.rss", "not an address", "/rss", "http://"]
    urls += [f"{web.url}/3?token=***1a2b3c4d", web.url.replace("127.0.0.1", "127.0.0.2")]
    text = "".join(f"\n<outline type='rss' text='Feed {at}' xmlUrl='{url}'/>" for at, url in enumerate(urls, 2))
    report = operator.ok("POST", "/v1/sources.opml", f"<opml><body>{text}</body></opml>")
    assert (report["added"], report["duplicates"]) == (1, 2)
    reasons = ["has no xmlUrl", *4 * ["is not the address"], "is hidden", "has an internal address"]
    for line, (refused, reason) in enumerate(zip(report["refused"], reasons, strict=True), 5):
        assert (refused["line"], refused["title"], reason in refused["reason"]) == (line, f"Feed {line}", True)
    (new,) = (each for each in operator.get("/v1/sources") if each["title"] == "Feed 3")
    assert (polled(operator, new)["withheld_count"], new["every_seconds"], told(operator)) == (1, 900, ["n1"])


def test_an_export_can_be_imported_elsewhere(site, web, tmp_path):
    web.put("/feed", rss(title='A &amp; "B" &lt; C'))
    operator = site.start(streams={"own": {"sources": [{"feed": f"{web.url}/feed"}]}})
    add(operator, f"{web.url}/feed", profile="rss")
    add(operator, f"{web.url}/feed?alerts", profile="cap")
    before, exported = operator.get("/v1/sources"), operator.get("/v1/sources.opml")
    site.folder = tmp_path / "other"
    operator = site.start()
    assert operator.ok("POST", "/v1/sources.opml", exported) == {"added": 3, "duplicates": 0, "refused": []}
    after = operator.get("/v1/sources")
    assert [(it["address"], it["stream"]) for it in after] == [(it["address"], it["stream"]) for it in before]
    assert {each["title"] for each in after} == {'A & "B" < C', None}
    assert site.service.profile("cap").name == "cap"


def test_a_tenants_import_keeps_to_its_streams_and_its_quota(site, web):
    site.start()
    acme = site.tenant("acme", publish_streams=["news"], feeds=2)
    text = f"<outline xmlUrl='{web.url}/0' sardonyx:stream='shop'/>"
    text += "".join(f"<outline xmlUrl='{web.url}/{number}'/>" for number in range(1, 4))
    report = acme.ok("POST", "/v1/sources.opml", f"<opml>{text}</opml>")
    assert [each["reason"][:19] for each in report["refused"]] == ["you may not publish", "too many feeds: quo"]
    assert [each["stream"] for each in acme.get("/v1/sources")] == ["news", "news"]


@pytest.mark.parametrize(
    "comment",
    [
        '<outline isComment="true" xmlUrl="x"/>',
        '<outline isComment="TRUE" xmlUrl="x"></outline>',
        '<outline isComment="true" xmlUrl="x">',
        '<outline text="<br/>" isComment="true"><outline><outline xmlUrl="x"/></outline><outline url="y"/></outline>',
    ],
)
def test_comments_and_their_descendants_are_not_followed(comment):
    file = f'<opml><body><outline xmlUrl="a"/>{comment}<outline isComment="false" xmlUrl="b"/></body></opml>'
    assert [each.url for each in read_opml(file.encode())] == ["a", "b"]
