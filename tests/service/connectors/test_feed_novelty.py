"""A site that is rebuilt, moves, gets a footer or breaks: old articles stay quiet, and news does not."""

import asyncio
import re
from collections import Counter
from contextlib import AsyncExitStack, aclosing, nullcontext
from datetime import UTC, datetime, timedelta
from email.utils import format_datetime
from xml.sax.saxutils import escape

import pytest

from sardonyx import Subscription
from sardonyx.inputs.feeds import Entry, read_feed
from sardonyx.profiles import Profile
from sardonyx.service.connectors.feed import sorting
from sardonyx.service.connectors.feed.articles import Article, may_be_warning
from sardonyx.service.connectors.feed.novelty import Comparison
from sardonyx.service.contracts.sources import SourceSettings
from sardonyx.service.sources.context import Context, Tenancy
from sardonyx.service.sources.memory import Memory
from sardonyx.store import seen, tables
from sardonyx.store.once import digest_of
from tests.service.backlogs import LONG_AGO, OLD, following, told
from tests.service.clock import SimulatedClock
from tests.service.conftest import make
from tests.support.feeds import Poller, atom, item, reported, rss, run, serving, stored
from tests.support.shared_data import DATA, needs_data

NOW = datetime.now(UTC)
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


def post(name, days_old, text="Text.", title=None, more=""):
    date = "" if days_old is None else f"<pubDate>{format_datetime(NOW - timedelta(days=days_old))}</pubDate>"
    title = title or f"Post {name}"
    return item(
        name, title, f"https://blog.example/{name}", f"<description>{text.format(title)}</description>{date}{more}"
    )


def archive(count=10, text="Text.", **fields):
    return [post(f"old{n}", 1100 + n, f"Part {n}. {text}", **fields) for n in range(count)]


def as_released(service):
    """Cut the marks to what release 0.3.0 stored."""
    with service.store.writing() as connection:
        for row in connection.execute(tables.source_item.select()).all():
            mark = "entry" if row.mark.startswith("entry -") else " ".join(row.mark.split()[:3])
            connection.execute(tables.source_item.update().filter_by(item=row.item).values(mark=mark))
        connection.execute(tables.source.update().values(first_polled_at=None))


async def poll_each(home, *responses, is_upgraded=False, **source):
    """What has notified, and the source's error after each response. The service restarts between them."""
    errors = []
    async with serving() as site:
        for response in responses:
            site.put("/feed", response, ETag=f'"{hash(response)}"')
            async with following(home, feed=f"{site.url}/feed", **source) as (service, reader):
                await reader.look()
                names = await told(service)
                assert "source-loss replaced" not in reported(service)
                if is_upgraded and not errors:
                    as_released(service)
                errors += [each.error for each in service.sources()]
    return names, errors


def news(home, *versions, **options):
    return sorted(asyncio.run(poll_each(home, *(rss(*each) for each in versions), **options))[0])


@pytest.mark.parametrize("is_upgraded", [False, True])
@pytest.mark.parametrize("later", [archive(text="Text. Copyright 2027"), archive(50)], ids=["footer", "longer"])
def test_old_entries_stay_quiet_beside_new_articles(tmp_path, later, is_upgraded):
    later = [post("new", 0), *later[:5], post("backdated", 1104.5), *later[5:]]
    assert news(tmp_path, archive(), later, later, is_upgraded=is_upgraded) == ["backdated", "new"]


@pytest.mark.parametrize("is_upgraded", [False, True])
def test_a_footer_hides_no_update(tmp_path, is_upgraded):
    def feed(footer, level, comments):
        counter, twice = f"<views>{comments}</views>", f"<summary>Again. {footer.format('Post twice')}</summary>"
        return [
            post("fresh", 0, f"Text. {footer}"),
            post("undated", None, f"Text. {footer}"),
            post("text", 20, f"The level is {level}. {footer}"),
            post("title", 21, f"Text. {footer}", f"A {level} warning"),
            post("date", 22 if level == "low" else 0, f"Text. {footer}"),
            post("twice", 23, f"Text. {footer}", more=twice),
            post("read", 24, f"Text. {footer}", more=counter),
            *archive(5, f"Text. {footer}"),
        ]

    first, later = feed("", "low", 1), feed("&lt;p>The post {} appeared first on Blog.&lt;/p>", "high", 2)
    assert news(tmp_path, first, first, later, is_upgraded=is_upgraded) == ["date", "text", "title"]


@needs_data
def test_a_footer_on_real_feeds_sends_hardly_any_entry():
    counts = Counter()
    for path in sorted([*DATA.glob("*/feeds-blogs/*"), *DATA.glob("*/feeds-news/Rss20[FJ]*")]):
        if feed := read_feed(path.read_bytes()):
            profile, before = Profile.load(feed.format), list(feed.entries())
            edited = (Entry(f"new{at}", (with_footer(each.payload),)) for at, each in enumerate(before))
            after = {each.fingerprint: each for each in edited}
            former = [Article(name="has left the feed"), *map(Article.of, before)]
            comparison = Comparison({key: Article.of(it) for key, it in after.items()}, (), former, NOW)
            quiet = comparison.with_common_edit(lambda key: may_be_warning(after[key], profile), ())  # noqa: B023
            counts.update(entries=len(after), sent=len(after) - len(quiet))
    assert counts["entries"] > 400
    assert counts["sent"] < counts["entries"] / 20


def with_footer(entry):
    text = entry if isinstance(entry, str) else entry.decode()
    return re.sub(r"</(description|content|summary|content:encoded)>", r" Copyright 2027\g<0>", text)


def test_warnings_that_change_together_notify(tmp_path):
    place = "<point xmlns='http://www.georss.org/georss'>1 2</point>"
    kinds = {
        "fresh": (0.5, "{}", ""),
        "undated": (None, "{}", ""),
        "placed": (30, "{}", place),
        "own": (30, "{}{}", ""),
    }

    def feed(level):
        return [
            post(f"{kind}{n}", days and days + n / 100, text.format(level, n), more=more)
            for kind, (days, text, more) in kinds.items()
            for n in range(10)
        ]

    assert len(news(tmp_path, feed("Minor"), feed("Extreme"))) == 40


@pytest.mark.parametrize(
    ("count", "days", "expected"),
    [
        (2, 8, (2, ["source-repeat common edit"])),
        (9, 2, (9, ["source-repeat common edit"])),
        (10, 2, (0, ["source-loss common edit"])),
        (3, 8, (0, [])),
    ],
)
def test_an_edit_of_recent_entries_is_never_withheld_silently(tmp_path, count, days, expected):
    async def go():
        async with serving() as site, following(tmp_path, feed=f"{site.url}/feed") as (service, reader):
            for level in ("yellow", "red"):
                site.put("/feed", rss(*(post(f"river{n}", days + n / 100, level) for n in range(count))))
                await reader.look()
            return len(await told(service)), reported(service)

    assert asyncio.run(go()) == expected


def test_a_footer_on_undated_articles_hides_no_news_and_is_reported(tmp_path):
    async def go():
        async with serving() as site, following(tmp_path, feed=f"{site.url}/feed") as (service, reader):
            for footer, new in (("", []), ("Copyright 2027", [post("new", None)])):
                edited = post("edited", None, f"The level is {len(new)}. {footer}")
                site.put("/feed", rss(*new, edited, *(post(f"p{n}", None, f"Story {n}. {footer}") for n in range(10))))
                await reader.look()
            return sorted(await told(service)), reported(service)

    assert asyncio.run(go()) == (["edited", "new"], ["source-loss common edit"])


def test_a_fixed_list_of_undated_states_that_change_together_notifies(tmp_path):
    def lines(state):
        return [post(f"line{n}", None, f"From station {n} to the harbour: {state}") for n in range(10)]

    assert sorted(news(tmp_path, lines("good service"), lines("suspended"))) == [f"line{n}" for n in range(10)]


def test_a_footer_on_entries_without_titles_and_ids_is_reported(tmp_path):
    """Such entries may be warnings, so they are not withheld."""

    async def go():
        async with serving() as site, following(tmp_path, feed=f"{site.url}/feed") as (service, reader):
            for footer, names in (("", range(10)), ("Copyright 2027", ["new", *range(10)])):
                site.put("/feed", rss(*(f"<item><description>Story {n}. {footer}</description></item>" for n in names)))
                await reader.look()
            return len(await told(service)), reported(service)

    assert asyncio.run(go()) == (11, ["source-repeat common edit"])


@needs_data
def test_a_footer_on_a_real_feed_without_titles_is_withheld_or_reported(tmp_path):
    feed = next((DATA / "docs").rglob("Rss092FullSample.xml")).read_bytes()

    async def go():
        async with serving() as site, following(tmp_path, feed=f"{site.url}/feed") as (service, reader):
            for footer in (b"", b" Copyright 2027"):
                site.put("/feed", feed.replace(b"</description>", footer + b"</description>"))
                await reader.look()
            return len(await told(service)), reported(service)

    count, notices = asyncio.run(go())
    assert count == 0 or "source-repeat common edit" in notices


def test_feeds_that_replace_others_in_the_settings_lose_no_news_and_send_no_backlog(tmp_path):
    def feed(word, *days):
        return rss(*(post(str(len(days) - at), old, title=f"{word} {old}") for at, old in enumerate(days)))

    async def run_with(site, days_ago, *paths):
        sources = [{"feed": site.url + path, "notify_backlog": False} for path in paths]
        (clock := SimulatedClock()).move(timedelta(days=-days_ago))
        service = make(tmp_path, clock, streams={"s": {"sources": sources}})
        async with AsyncExitStack() as stack:
            stack.push_async_callback(service.close)
            service.register(Subscription("all", "/*"))
            service.stages.supervisor.retire_others()
            async with aclosing(service.stages.supervisor.shared):
                for each in service.settings.streams["s"].sources:
                    await Poller(service, "s", each).look()
            await service.write_batches()
            return [service.document(each.document).payload for each in service.notifications()]

    async def go():
        async with serving() as site:
            site.put("/dead", feed("Moved", 30, 31, 32))
            site.put("/news/a", feed("Dropped", 40, 41, 42))
            await run_with(site, 8, "/dead", "/news/a")
            site.put("/dead", "", 404)
            await run_with(site, 0, "/dead", "/news/a")
            site.put("/news/b", feed("Moved", 4, 30, 31, 32))  # its address is more like that of the other feed
            site.put("/other", feed("Unrelated", 50, 51, 52))
            return await run_with(site, 0, "/news/b", "/other")

    assert [re.search(rb"<title>(\w+ \d+)<", each)[1] for each in asyncio.run(go())] == [b"Moved 4"]


@pytest.mark.parametrize(("tenant", "kept"), [(False, 3), (True, 2)])
def test_only_some_former_entries_of_a_tenants_feed_are_kept(tmp_path, monkeypatch, tenant, kept):
    async def test(service, reader, _site):
        shared = service.stages.supervisor.shared
        memory = Memory(service.store, service.clock, "feed", "s")
        context = Context(shared, memory, nullcontext(), Tenancy("@acme:", None) if tenant else None)
        sorter = sorting.Sorter(context, notify_backlog=False, ignore_counters=True, has_links=False)
        for name in "abc":
            service.clock.move(timedelta(hours=1))
            sorter.remember({name: "entry 1430733600"})
        assert seen.find(service.store, ("feed", "s"), "", map(digest_of, "abc")).keys() == set(
            map(digest_of, "abc"[-kept:])
        )

    monkeypatch.setattr(sorting, "_MOST_OF_A_TENANT", 2)
    run(tmp_path, test, clock=SimulatedClock())


def test_only_what_was_there_before_the_first_poll_is_old_at_the_end_of_a_feed(tmp_path):
    first = [post("a", 0.1), post("b", 0.2)]
    assert news(tmp_path, first, [*first, post("c", 0.3), post("d", None), post("e", 2)]) == ["c", "d"]


def test_a_feed_that_appends_grows_old_at_its_beginning(tmp_path):
    first = archive(3)[::-1]
    assert news(tmp_path, first, [post("older", 2000), *first, post("appended", 1500)]) == ["appended"]


def test_new_articles_of_one_old_issue_notify_after_an_upgrade(tmp_path):
    first, later = ([post(f"{letter}{n}", 30) for n in range(10)] for letter in "ab")
    assert len(news(tmp_path, first, [*later, first[0]], is_upgraded=True)) == 10


def test_the_first_poll_of_a_second_address_swallows_no_news(tmp_path):
    async def go():
        async with serving() as site:
            site.put("/a", rss(*archive()))
            async with following(tmp_path, feed=f"{site.url}/a") as (service, reader):
                await reader.look()
                for path in ("/a", "/b"):
                    site.put(path, rss(post("new", 0), *archive()))
                await Poller(service, "s", SourceSettings(feed=f"{site.url}/b", notify_backlog=False)).look()
            for _ in range(2):
                async with following(tmp_path, feed=f"{site.url}/a") as (service, reader):
                    await reader.look()
                    assert await told(service) == ["new"]

    asyncio.run(go())


def test_a_dated_entry_that_returns_after_retention_is_not_published_again(tmp_path):
    async def test(service, reader, site):
        service.stages.publishing.population.keep_days["s"] = 30
        both = [post("dated", 3), post("undated", None)]
        for entries in (both, [], [], both):
            site.put("/feed", rss(*entries))
            service.clock.move(timedelta(days=40))
            await service.tidy()
            await reader.look()
        assert [each.document_id.partition("#")[0] for each in stored(service)] == ["undated"]

    run(tmp_path, test, clock=SimulatedClock())


def test_a_rebuild_or_a_move_sends_only_the_new_article(tmp_path, caplog):
    built = atom(*entries()), atom(*entries((4, 1, 2, 3), updated=LATER, text="&lt;b>Text&lt;/b>"))
    assert asyncio.run(poll_each(tmp_path / "built", *built))[0] == ["4"]
    moved = rss(*items("http://old.example")), rss(item("new"), *items("https://new.example"))
    assert asyncio.run(poll_each(tmp_path / "moved", *moved))[0] == ["new"]
    assert caplog.text.count("3 old entries of") == 2


def test_marks_are_those_of_the_release():
    feed = read_feed(atom(*marked()).encode())
    assert [re.match(r"\S+ \S+ \S+", Article.of(each).mark)[0] for each in feed.entries()] == list(
        RELEASED_MARKS.values()
    )


def test_a_rebuild_at_the_first_poll_after_an_upgrade_repeats_and_loses_nothing(tmp_path):
    (update,) = entries([1], updated=LATER, text=escape("<p>St<img src='a.png'>orm</p><template>Open</template>"))
    rebuilt = atom(update.replace("<id>1<", "<id>news<"), *marked(updated=LATER))
    assert asyncio.run(poll_each(tmp_path, atom(*marked()), rebuilt, rebuilt, is_upgraded=True))[0] == ["news"]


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
