"""Streams of joins: composite, multi-valued and hot keys, chains, late documents, changing subscriptions."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from random import Random

from sardonyx import Document, JoinSettings, Subscription

START = datetime(2024, 1, 1, tzinfo=UTC)
SETTINGS = JoinSettings(lateness=timedelta(seconds=4))

JOINS = {
    "plain": "/order[id->a] FOLLOWED BY{a = b, 25 s} /ship[id->b]",
    "normalised": "/order[tag->a] JOIN{lower-case(a) = b, 8 s} /bill[id->b]",
    "composite": "/order[id->a][tag->s] JOIN{a = b AND s = t, 40 s} /ship[id->b][tag->t]",
    "crossed": "/order[id->a][tag->s] JOIN{a = t AND s = b, 40 s} /ship[id->b][tag->t]",
    "by tag": "/order[tag->s] JOIN{s = t, 3 s} /ship[tag->t]",
    "tag as id": "/order[tag->s] JOIN{s = b, 3 s} /ship[id->b]",
    "id as tag": "/order[id->a] JOIN{a = t, 3 s} /ship[tag->t]",
    "by line": "/order->o[line[@id->a][@n->s]] JOIN{a = b AND s = t, INF} //line[@id->b][@n->t]",
    "self": "EU/bill[tag->a] JOIN{a = b, 5 s} /bill[tag->b]",
    "projected": "SELECT <r>{$o/id}</r> FROM /order->o[id->a] JOIN{a = b, 9 s} //line[@id->b]",
    "one block": "/bill/line->x",
    "chain": "/order[id->a] FOLLOWED BY{a = b, 25 s} /ship[id->b] JOIN{a = c, 9 s} /bill[id->c]",
    "long chain": "/order[id->a] JOIN{a = b, 6 s} /ship[id->b] JOIN{b = c, 6 s} /bill[id->c] "
    "JOIN{a = d, 3 s} //line[@id->d]",
    "turning chain": "/order[id->a] JOIN{a = b, 6 s} /ship[id->b][tag->s] FOLLOWED BY{s = t, 9 s} /bill[tag->t]",
    "reader": "billed/result[order/tag->s] JOIN{s = t, 9 s} /ship[tag->t]",
}
FIXED = [
    Subscription("publisher", "/order[id->a] JOIN{a = b, 4 s} /bill[id->b] PUBLISH billed", "xscl"),
    Subscription("derived filter", "/result[bill/line]"),
    Subscription("filter", "/order[line]"),
]


def mixed_stream(seed, batches, size):
    """For each batch, its subscriptions and its documents."""
    random = Random(seed)

    def value():
        return "hot" if random.random() < 0.12 else random.choice("kkkK") + str(random.randrange(14))

    active, recent = set(random.sample(sorted(JOINS), 12)), []
    for batch in range(batches):
        if random.random() < 0.5:
            active ^= set(random.sample(sorted(JOINS), 3))
            recent = []
        documents = []
        for number in range(batch * size, (batch + 1) * size):
            name = random.choice(["order", "order", "ship", "ship", "bill", "other"])
            fields = [f"<{tag}>{value()}</{tag}>" for tag in ("id", "tag") for _ in range(random.choice([0, 1, 1, 3]))]
            fields += [f'<line id="{value()}" n="{random.randrange(3)}"/>' for _ in range(random.choice([0, 0, 1, 3]))]
            time = START + timedelta(seconds=number // 3 - random.randrange(8))
            recent.append(
                Document(f"d{number}", f"<{name}>{''.join(fields)}</{name}>", random.choice(["EU", None]), time)
            )
            documents += [recent[-1], *random.sample(recent[-15:], random.random() < 0.08)]
        yield [*FIXED, *(Subscription(name, JOINS[name], "xscl") for name in sorted(active))], documents


READERS = {f"EU {name}": query.replace("/order", "EU/order") for name, query in JOINS.items() if name != "reader"}
"""Joins that run in one task once `PUBLISHER` is there."""
PUBLISHER = "SELECT <order>{$s/*}</order> FROM /ship->s[id->a] JOIN{a = b, 2 s} /bill[id->b] PUBLISH EU"
CHANGING = (
    JOINS | READERS | {f"{name}, published": f"{READERS[name]} PUBLISH other" for name in ("EU plain", "EU chain")}
)


def replayed_stream(seed, batches, size):
    """As `mixed_stream`, with a publisher that comes and goes, and replays, some of them with other content."""
    random, active, earlier = Random(seed), set(), []
    for number, (_, documents) in enumerate(mixed_stream(seed, batches, size)):
        if number == 0 or random.random() < 0.7:
            active ^= set(random.sample(sorted(CHANGING), 8))
        queries = {name: CHANGING[name] for name in sorted(active)} | ({"EU": PUBLISHER} if number % 5 >= 3 else {})
        replays = [
            replace(one, payload=random.choice(documents).payload) if random.random() < 0.3 else one
            for one in random.sample(earlier, min(len(earlier), size // 2))
        ]
        earlier = [*earlier, *documents][-2 * size :]
        yield [*FIXED, *(Subscription(name, query, "xscl") for name, query in queries.items())], documents + replays
