"""A site that is rebuilt, moves or breaks: old articles stay quiet, and news does not."""

import asyncio
from datetime import UTC, datetime
from xml.sax.saxutils import escape

from sardonyx.inputs.feeds import read_feed
from sardonyx.service.connectors.feed import source as feed_source
from sardonyx.service.connectors.feed.rebuilds import article_mark
from tests.service.backlogs import LONG_AGO, OLD, following, told
from tests.support.feeds import atom, item, rss, serving

LATER = "2026-01-01T00:00:00Z"
RELEASED_MARKS = {
    "Plain, see https://a.example/b": "entry 1430733600 0deeea45d40da916",
    "<figure>Photo</figure>Storm<section>hits</section>": "entry 1430733600 b4b0cfff1d3da557",
    "<p>St<img src='a.png'>orm</p><template>Resolved</template>": "entry 1430733600 3d79726f6af5cd21",
    "Q&amp A &#10;<x>y<br>z <a href='cut": "entry 1430733600 ad15ec921ce762c1",
}
"""What release 0.3.0 stored for `entries` number 1 with each text."""


def entries(numbers=(1, 2, 3), published=LONG_AGO, updated=LONG_AGO, text="Text", more=""):
    dates = f"<published>{published}</published><updated>{updated}</updated>"
    content = f"<content type='html'>{'Words. ' * 1000}{text}</content>"
    return [f"<id>{number}</id><title>Tip {number}</title>{dates}{content}{more}" for number in numbers]


def marked(updated=LONG_AGO):
    return [entry for text in RELEASED_MARKS for entry in entries([1], updated=updated, text=escape(text))]


def items(site):
    return [item(f"{site}/{n}", f"Tip {n}", f"{site}/{n}", f"{OLD}<comments>{site}/c</comments>") for n in range(3)]


async def poll_each(home, *responses, **source):
    """What has notified, and the source's error after each response. The service restarts between them."""
    errors = []
    async with serving() as site:
        for response in responses:
            site.put("/feed", response)
            async with following(home, feed=f"{site.url}/feed", **source) as (service, reader):
                await reader.look()
                names = await told(service)
                errors += [each.error for each in service.sources()]
    return names, errors


def test_a_rebuild_or_a_move_sends_only_the_new_article(tmp_path, caplog):
    built = atom(*entries()), atom(*entries((4, 1, 2, 3), updated=LATER, text="&lt;b>Text&lt;/b>"))
    assert asyncio.run(poll_each(tmp_path / "built", *built))[0] == ["4"]
    moved = rss(*items("http://old.example")), rss(item("new"), *items("https://new.example"))
    assert asyncio.run(poll_each(tmp_path / "moved", *moved))[0] == ["new"]
    assert caplog.text.count("3 old entries of") == 2
    assert "were missed" not in caplog.text


def test_marks_are_those_of_the_release():
    feed = read_feed(atom(*marked()).encode())
    assert [article_mark(entry) for entry in feed.entries()] == list(RELEASED_MARKS.values())


def test_a_rebuild_at_the_first_poll_after_an_upgrade_repeats_and_loses_nothing(tmp_path, monkeypatch):
    stored = iter(RELEASED_MARKS.values())
    monkeypatch.setattr(feed_source, "article_mark", lambda entry: next(stored, None) or article_mark(entry))
    (news,) = entries([1], updated=LATER, text=escape("<p>St<img src='a.png'>orm</p><template>Open</template>"))
    rebuilt = atom(news.replace("<id>1<", "<id>news<"), *marked(updated=LATER))
    assert asyncio.run(poll_each(tmp_path, atom(*marked()), rebuilt, rebuilt))[0] == ["news"]


def test_a_change_that_may_be_news_notifies(tmp_path):
    today = datetime.now(UTC).isoformat()
    changes = [
        ({}, {"text": "Resolved"}),
        ({"more": "<price>9</price>"}, {"more": "<price>5</price>"}),
        ({"more": "<category term='open'/>"}, {"more": "<category term='closed'/>"}),
        ({}, {"published": LATER}),
        ({"published": today}, {"published": today}),
        ({"published": ""}, {"published": ""}),
    ]
    before, after = entries(["alone"]), entries(["alone"], updated=LATER)
    for number, (old, new) in enumerate(changes):
        names = [f"{number}{letter}" for letter in "abc"]
        before += entries(names, **old)
        after += entries(names, updated=LATER, **new)
    assert len(asyncio.run(poll_each(tmp_path, atom(*before), atom(*after)))[0]) == len(after)


def test_a_source_that_notifies_of_its_backlog_publishes_every_change(tmp_path):
    responses = atom(*entries()), atom(*entries(updated=LATER))
    assert len(asyncio.run(poll_each(tmp_path, *responses, notify_backlog=True))[0]) == 6


def test_a_feed_that_turns_into_an_error_document_is_not_healthy(tmp_path):
    feed, error = rss(item("1")), "<error>The key has expired.</error>"
    _, errors = asyncio.run(poll_each(tmp_path, feed, error, error, feed))
    assert ["was a feed" in (each or "") for each in errors] == [False, True, True, False]
