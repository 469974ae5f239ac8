"""A service whose week passes in seconds, and the sites that it follows."""

import re
import sqlite3
import sys
from collections import Counter
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from email.utils import format_datetime
from pathlib import Path
from xml.sax.saxutils import escape

import sqlalchemy as sa
from anyio.from_thread import start_blocking_portal
from lxml import etree, html

from sardonyx.profiles import Profile
from sardonyx.service.joins.time import timekeeper
from tests.service.clock import SimulatedClock
from tests.service.conftest import listening, make, soon, stop_jobs
from tests.support.feeds import item, rss, serving
from tests.support.shared_data import DATA, IS_GENERATED

STEP = timedelta(minutes=30)
DAYS = ("Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun")
# In the past, since a timestamp ahead of the machine's clock does not move the time of joins.
_TODAY = datetime.now(UTC).replace(hour=0, minute=0, second=0, microsecond=0)
MONDAY = _TODAY - timedelta(days=_TODAY.weekday() + 7)


def at(text):
    """The moment of a text like `Tue 09:30`."""
    day, hours, minutes = re.split("[ :]", text)
    return MONDAY + timedelta(days=DAYS.index(day), hours=int(hours), minutes=int(minutes))


def written(moment):
    return f"{DAYS[moment.weekday()]} {moment:%H:%M}"


def twelve_invoices():
    """Ids and payloads in UBL. The fourth is large, as are some others."""
    if not IS_GENERATED:
        files = sorted((DATA / "docs" / "invoices-xrechnung").glob("*_ubl.xml"))[:12]
        return [(each.stem, each.read_bytes()) for each in files]
    sample = Profile.load("ubl").sample("machine.xml")
    return [
        (f"invoice-{n}", sample.replace(b"0815", b"%d" % n).replace(b"23800", b"%d" % (500 + n % 2 * 1000 + n)))
        for n in range(12)
    ]


@dataclass(frozen=True)
class Article:
    title: str
    link: str
    description: str
    date: datetime

    @property
    def heading(self):
        """Some real titles are HTML."""
        return html.fromstring(f"<div>{self.title}</div>").text_content()

    @property
    def words(self):
        text = html.fromstring(f"<div>{self.title} {self.description}</div>").itertext()
        return set(re.findall(r"\w+", " ".join(text).lower()))

    def xml(self, footer):
        more = f"<pubDate>{format_datetime(self.date)}</pubDate>"
        more += f"<description>{escape(self.description + footer)}</description>"
        return item(escape(self.link), escape(self.title), escape(self.link), more)


class Feed:
    """The entries of a real feed with new dates: eight are old, and the others appear through the week."""

    def __init__(self, title, name, stand_in):
        folder = DATA / "docs" / "feeds-news"
        files = [each for each in sorted(folder.iterdir()) if each.read_bytes().startswith(b"<rss")]
        items = etree.parse(files[stand_in] if IS_GENERATED else folder / name).findall("channel/item")[:26]
        gap = STEP * (timedelta(days=6) // STEP // (len(items) - 8))
        dates = [MONDAY - timedelta(days=days) for days in range(16, 0, -2)]
        dates += [at("Mon 10:00") + stand_in * STEP + number * gap for number in range(len(items) - 8)]
        self.title, self.path, self.footer, self.is_dead = title, f"/{name}", "", False
        self.articles = [
            Article(" ".join(each.findtext("title").split()), each.findtext("link"), each.findtext("description"), date)
            for each, date in zip(items, dates, strict=True)
        ]

    def common_word(self):
        """A word of the titles that most of the week's articles have."""
        titles = {word for each in self.articles for word in re.findall(r"\b[a-z]{5,}\b", each.title.lower())}
        counts = Counter(word for each in self.articles for word in sorted(each.words & titles))
        return counts.most_common(1)[0][0]

    def show(self, site, now):
        shown = [each.xml(self.footer) for each in reversed(self.articles) if each.date <= now][:15]
        body = rss(*shown, title=self.title)
        site.put(self.path, *(("Not found", 404) if self.is_dead else (body,)), ETag=f'"{hash(body)}{self.is_dead}"')


class Week:
    """Does at each step of its clock what the service does by the machine's timers."""

    def __init__(self, folder, portal, site, feeds):
        self.folder, self.portal, self.site, self.feeds = folder, portal, site, feeds
        self.clock, self.running, self.service = SimulatedClock(), ExitStack(), None
        self.clock.move(at("Mon 08:00") - self.clock.now())
        self._worked_at = self.clock.now()
        self._show()

    def start(self):
        self.service = make(self.folder, self.clock)
        self.client = self.running.enter_context(self.portal.wrap_async_context_manager(listening(self.service)))
        self.url = self.service.stages.channels.base_url
        self.portal.call(self._work)

    def stop(self):
        self.running.close()
        self.service = None

    def publish(self, stream, name, payload):
        """A request of a program."""

        async def put():
            (await self.client.put(f"/v1/streams/{stream}/documents/{name}", data=payload)).raise_for_status()
            await self.service.fire_deadlines()  # or the time since this document would count only from the next step
            await self._delivered()

        self.portal.call(put)

    def until(self, text):
        while self.clock.now() < at(text):
            self.portal.call(self.clock.move, STEP)
            self._show()
            if self.service is not None:
                self.portal.call(self._work)

    def revive(self, feed):
        feed.is_dead = False
        self._show()

    def settle(self):
        self.portal.call(self._delivered)

    def _show(self):
        for feed in self.feeds:
            feed.show(self.site, self.clock.now())

    async def _work(self):
        service, now = self.service, self.clock.now()
        await self._delivered(since=self._worked_at)
        self._worked_at = now
        for runner in service.stages.supervisor.runners:
            if runner.memory is None or (runner.memory.due_at or now) <= now:
                await runner.poll_now()
        await service.fire_deadlines()
        await service.report_conditions()
        if (now - MONDAY) % timedelta(hours=6) == timedelta():
            await service.tidy()
        await self._delivered()

    async def _delivered(self, since=None):
        """Wait for what is sent at once, and for the digests whose time has come `since` a moment."""
        now = self.clock.now()
        times = {f"{now - steps * STEP:%H:%M}" for steps in range((now - (since or now)) // STEP)}

        def rests(endpoint):
            is_held = endpoint.digest_at and times.isdisjoint(endpoint.digest_at)
            return not endpoint.waiting or endpoint.paused_at or is_held

        await soon(lambda: all(map(rests, self.service.endpoints())))


@contextmanager
def _as_the_only_time(clock, monkeypatch):
    """The store and the pages ask the machine or SQLite for the time, and not the service's clock."""

    class AnyMoment(type):
        def __instancecheck__(cls, value):
            return isinstance(value, datetime)

    class Moment(datetime, metaclass=AnyMoment):
        @classmethod
        def now(cls, tz=None):
            return clock.now().astimezone(tz)

    for name, module in list(sys.modules.items()):
        is_own = name.startswith("sardonyx.") and vars(module).get("datetime") is datetime
        if is_own and "datetime.now(" in Path(module.__file__).read_text(encoding="utf-8"):
            monkeypatch.setattr(module, "datetime", Moment)

    def connected(connection, _record):
        if isinstance(connection, sqlite3.Connection):
            connection.create_function("current_timestamp", 0, lambda: f"{clock.now():%Y-%m-%d %H:%M:%S}")

    sa.event.listen(sa.Engine, "connect", connected)
    try:
        yield
    finally:
        sa.event.remove(sa.Engine, "connect", connected)


@contextmanager
def simulated(folder, monkeypatch, feeds):
    """A `Week` whose service has no settings file, and is not started."""
    stop_jobs(monkeypatch, "firing deadlines", "reporting conditions", "counting matches", "retention and saving state")
    monkeypatch.setattr(timekeeper, "_MIN_DOWNTIME", STEP)  # or each step would count as downtime
    with start_blocking_portal() as portal, portal.wrap_async_context_manager(serving()) as site:
        week = Week(folder, portal, site, feeds)
        with _as_the_only_time(week.clock, monkeypatch), week.running:
            yield week
