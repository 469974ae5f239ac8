"""A feed follows HTTP: validators belong to one URL, weak dates hide no change, and URLs are sent as they are."""

import pytest

from sardonyx.service.sources.memory import Memory
from tests.support.feeds import item, rss, run, stored

NOON = "Fri, 01 May 2026 12:00:00 GMT"
EARLIER = "Fri, 01 May 2026 11:00:00 GMT"
SIGNED = "/files/a%40b.xml?response-content-type=application%2Fxml&Signature=a%2Bb%7E"


def entries(service):
    return [document.document_id.partition("#")[0] for document in stored(service)]


@pytest.mark.parametrize("validator", [{"ETag": '"1"'}, {"Last_Modified": NOON}], ids=["tag", "date"])
def test_a_redirect_to_another_file_is_not_conditional(tmp_path, validator):
    async def test(service, reader, site):
        site.put("/a", rss(item("a")), **validator)
        site.put("/b", rss(item("b")), **validator)
        for target in ("/a", "/a", "/b", "/b"):
            site.put("/feed", "", 302, Location=target)
            await reader.look()
        assert entries(service) == ["a", "b"]
        assert site.asked[1::2] == [("/a", 200), ("/a", 304), ("/b", 200), ("/b", 304)]

        restarted = Memory(service.store, service.clock, reader.memory.source_id, "s")
        assert (restarted.etag, restarted.last_modified) == (None, None)
        site.put("/feed", rss(item("own")), **validator)
        await reader.look()
        assert entries(service) == ["a", "b", "own"]

    run(tmp_path, test)


@pytest.mark.parametrize("sent", [NOON, EARLIER], ids=["in the same second", "in the future"])
def test_a_date_that_is_not_before_its_response_hides_no_change(tmp_path, sent):
    async def test(service, reader, site):
        for guid in "ab":
            site.put("/feed", rss(item(guid)), Last_Modified=NOON, Date=sent)
            await reader.look()
        assert entries(service) == ["a", "b"]

    run(tmp_path, test)


def test_a_feed_that_a_proxy_has_transformed_is_read(tmp_path):
    async def test(service, reader, site):
        site.put("/feed", rss(item("a")), 203)
        await reader.look()
        assert (entries(service), reader.memory.failures) == (["a"], 0)

    run(tmp_path, test)


def test_signed_urls_are_sent_as_they_are(tmp_path):
    async def test(service, reader, site):
        site.put("/feed", "", 302, Location=SIGNED)
        site.put("/files/a@b.xml", rss(item("a")))
        await reader.look()
        assert (entries(service), site.targets) == (["a"], ["/feed?key=a%2Fb", SIGNED])

    run(tmp_path, test, query="?key=a%2Fb")
