"""Edits, table updates, heartbeats, restarts and documents take turns at random on a chain of sites with shards."""

from __future__ import annotations

import json
import time
from collections import Counter, defaultdict, deque
from itertools import pairwise
from random import Random

import pytest

from sardonyx import Broker, BrokerSettings, Document, Subscription
from sardonyx.kafka.records import Received
from sardonyx.routing import Router, Sites
from sardonyx.routing.capping import aggregator_of
from sardonyx.routing.entries import for_site
from sardonyx.routing.heartbeats import Watermark
from sardonyx.routing.interests import conditions
from sardonyx.routing.records import Arrival, arrivals
from sardonyx.routing.versions import Registered, Versions, held_version
from sardonyx.subscriptions import tabular
from tests.property.profiles import SEED, rounds

SETTINGS = BrokerSettings(threads=1)
NAMES = "abcd"
SITES = Sites(pairwise(NAMES))
CONDITIONS = ("", "where $o/@n = '1'", "where $o/city = 'c1'", "where $o/@n > 0 and $o/name")
RESULTS = (
    "$o/name", "$o/city", "<r>{$o/name, $o/city}</r>", "sum($o/line/price)", "count($o/line)",
    "<r>{count($o/line), $o/name}</r>", "<ul>{for $l in $o/line where $l/price > 28 return <li>{$l/price}</li>}</ul>",
)  # fmt: skip


def subscription(random, name):
    if random.random() < 0.15:  # these need whole documents
        return Subscription(name, "/orders[order[note][@n = 1]]", random.choice(("xpath", "xquery")))
    query = f"for $o in /orders/order {random.choice(CONDITIONS)} return {random.choice(RESULTS)}"
    return Subscription(name, query, "xquery")


def orders(random, name):
    rest = "".join(f"<line><price>{n}</price></line>" for n in range(30)) + f"<note>{'x' * 900}</note>"
    order = "<order n='{0}'><name>n{0}</name><city>c{1}</city>{2}</order>"
    both = "".join(order.format(random.randrange(3), random.randrange(3), rest) for _ in range(2))
    return Document(name, f"<orders>{both}</orders>".encode())


class Site:
    """Documents travel towards `d`, and tables towards `a`. The log and the table outlive a restart."""

    def __init__(self, name, upstream, shard_count, most_queries):
        self.name, self.upstream, self.shard_count = name, upstream, shard_count
        self.downstream = chr(ord(name) + 1)
        self.aggregator = aggregator_of(name, SITES, SETTINGS.limits, most_queries)
        self.log, self.table, self.watermarks = [], {}, {}
        self.documents, self.control = deque(), deque()
        self.restart()

    def restart(self):
        self.router, *self.shards = (
            Router(self.name, SITES, Broker(SETTINGS), Broker(SETTINGS)) for _ in range(1 + self.shard_count)
        )
        self.router.watermarks = self.watermarks
        self.router.table.learn_link(self.downstream, self.table)
        self.router.table.withdrawn_at = dict.fromkeys(NAMES, time.time())
        for shard in self.shards:
            shard.versions = Versions()
        for record, owner in self.log:
            self.apply(record, owner)

    def apply(self, record, owner):
        for number, shard in enumerate(self.shards):
            shard.versions.note(record, held_version(shard.broker, record.name), is_own=number == owner)
            if number == owner:
                shard.broker.register(record.subscription)
            else:
                shard.broker.unregister(record.name)

    def register(self, one):
        record = Registered(Watermark(time.time(), len(self.log)), one.subscription_id, one)
        self.log.append((record, len(one.query) % self.shard_count))
        self.apply(*self.log[-1])
        self.aggregator.register(conditions(tabular.table_of([one])))
        self.announce()

    def announce(self):
        if self.upstream is not None:
            changed = {key: for_site(value, self.upstream.name) for key, value in self.aggregator.changes().items()}
            watermarks = self.watermarks | {self.name: Watermark(time.time(), len(self.log))}
            self.upstream.control += [(changed, {}), ({}, watermarks)]

    def learn(self, count):
        for _ in range(min(count, len(self.control))):
            changed, watermarks = self.control.popleft()
            self.table |= changed
            self.router.table.learn_link(self.downstream, changed)
            self.aggregator.learn(self.downstream, changed)
            self.watermarks |= watermarks
        self.announce()


class Chain:
    def __init__(self, random, shard_count):
        self.sites, site, most_queries = {}, None, random.choice((None, None, 2))
        for name in NAMES:
            site = self.sites[name] = Site(name, site, shard_count, most_queries)
        self.known, self.seen = {}, Counter()
        self.waiting = defaultdict(dict)
        """By site and id, the documents that have not reached the site, with its offset as `a` knew it."""

    def publish(self, document):
        first = self.sites["a"]
        for name, mark in first.watermarks.items():
            self.waiting[name][document.document_id] = document, mark.offset
        first.documents.append(Arrival(document))
        self.route(first)

    def route(self, site):
        arrived, site.documents = list(site.documents), deque()
        for record in site.router.route(arrived):
            received = Received(*record[1:], 0, 0, None, site.name)
            self.sites[site.downstream].documents += arrivals([received], site.downstream, {})[0]
        told = defaultdict(list)
        for record in (record for shard in site.shards for record in shard.route(arrived)):
            assert record.topic != "dead-letters" or b"changed after" in record.value
            if record.topic == "notifications":
                news = json.loads(record.value)
                told[news["document_id"], news["subscription_id"]].append(news["result"])
        for arrival in arrived if site.upstream else ():
            self.seen["restructured"] += '"steps"' in (arrival.parts or "")
            self.check(site, *self.waiting[site.name].pop(arrival.document.document_id), told)

    def check(self, site, document, offset, told):
        """Each subscription has the answer of the version that `a` knew, or of a later one."""
        candidates = defaultdict(list)
        for record, _ in site.log:
            if record.at.offset < offset:
                candidates[record.name].clear()
            candidates[record.name].append(record.subscription)
        for name, versions in candidates.items():
            answers = [self.answer(one, document) for one in versions]
            found = told.get((document.document_id, name), [])
            assert found in answers, (document, versions)
            self.seen["former"] += bool(found) and found != answers[-1]

    def answer(self, version, document):
        if version not in self.known:
            self.known[version] = Broker(SETTINGS)
            self.known[version].register(version)
        return [news.result for news in self.known[version].publish_many([document])]


@rounds(4, 400, few=2)
@pytest.mark.parametrize("shard_count", [1, 3])
def test_every_document_gets_the_answer_of_one_version(count, shard_count):
    seen = Counter()
    for number in range(count):
        random = Random(SEED * 1_000_003 + number)
        chain = Chain(random, shard_count)
        names = ["d0", *random.sample(["d1", "d2", "c0", "b0"], random.randrange(3))]
        for name in names:
            chain.sites[name[0]].register(subscription(random, name))
        for site in reversed(chain.sites.values()):
            site.learn(len(site.control))
        for step in range(100):
            site, name = chain.sites[random.choice(NAMES)], random.choice(names)
            match random.choices(("edit", "publish", "route", "learn", "restart"), (3, 5, 6, 12, 1))[0]:
                case "edit":
                    chain.sites[name[0]].register(subscription(random, name))
                case "publish":
                    chain.publish(orders(random, str(step)))
                case "route":
                    chain.route(site)
                case "learn":
                    site.learn(random.choice((1, 3, 100)))
                case "restart":
                    site.restart()
        for site in chain.sites.values():
            chain.route(site)
            for document, offset in chain.waiting[site.name].values():
                chain.check(site, document, offset, {})
        seen += chain.seen
    assert seen["former"] > count and seen["restructured"] > count, seen
