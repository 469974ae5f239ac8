"""A site that is rebuilt, moves or breaks: old articles stay quiet, and news does not."""

import asyncio
from datetime import UTC, datetime

from sardonyx import _core
from tests.service.backlogs import LONG_AGO, OLD, following, told
from tests.support.feeds import atom, item, rss, serving

LATER = "2026-01-01T00:00:00Z"


def entries(numbers=(1, 2, 3), published=LONG_AGO, updated=LONG_AGO, text="Text", more=""):
    dates = f"<published>{published}</published><updated>{updated}</updated>"
    content = f"<content type='html'>{'Words. ' * 1000}{text}</content>"
    return [f"<id>{number}</id><title>Tip {number}</title>{dates}{content}{more}" for number in numbers]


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


def test_the_marks_of_a_release_that_read_html_otherwise_are_renewed(tmp_path, monkeypatch):
    async def upgraded():
        async with serving() as site:
            for number, response in enumerate(
                (atom(*entries()), atom(*entries((4, 1, 2, 3))), atom(*entries((4, 1, 2, 3), updated=LATER)))
            ):
                site.put("/feed", response)
                monkeypatch.setattr(_core, "displayed_text", current if number else str.upper)
                async with following(tmp_path, feed=f"{site.url}/feed") as (service, reader):
                    await reader.look()
                    names = await told(service)
        return names

    current = _core.displayed_text
    assert asyncio.run(upgraded()) == ["4"]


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
