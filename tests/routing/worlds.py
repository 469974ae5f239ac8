"""Random networks of random transformations."""

from __future__ import annotations

import zlib
from collections.abc import Iterable
from dataclasses import replace
from datetime import UTC, datetime

from sardonyx import Broker, BrokerSettings, Document, Limits, Subscription
from sardonyx.routing import Network, parts
from sardonyx.routing.parts import Part
from tests.routing.networks import links
from tests.support.generators.pick import Pick
from tests.support.generators.xquery import Path
from tests.support.generators.xquery_documents import NAMESPACES, Vocabulary, bib, book, namespaced
from tests.support.generators.xquery_wide import Wide

SETTINGS = BrokerSettings(threads=1)
NOON = datetime(2026, 5, 1, 12, tzinfo=UTC)
STEPS = (
    "count({})", "sum({})", "max({})", "avg({})", "distinct-values({})", "exists({})", "string-length(({})[1])",
    "substring(string-join({}, ' '), 2, 9)", "contains(({})[last()], 'a')", "min({}/string())",
)  # fmt: skip
TAGS = (
    "<li>{}</li>", "<li>{}</li>", "<li xmlns:z='urn:z' z:k='&lt;&#10;'>{}</li>", "<z:li xmlns:z='urn:other'>{}</z:li>",
    "<li xmlns='urn:d'>{}</li>", "<li xmlns=''>{}<!--é--><?t d?></li>", "<z:li xmlns:z='urn:z' xmlns=''>{}3:(</z:li>",
)  # fmt: skip


class Inside(Wide):
    """Expressions that start from variables."""

    def document(self) -> Path:
        return self.scope[0] if self.scope and self.pick.chance(90) else super().document()


class Family:
    """Transformations with one `for` clause, which take their steps from a few."""

    def __init__(self, pick: Pick, vocabulary: Vocabulary) -> None:
        self.pick, self.wide = pick, Inside(pick, vocabulary)
        items = self.wide.path(self.wide.document(), self.wide.inner())
        self.item = Path("$item", items.kind, single=True, exact=items.exact)
        self.wide.scope.append(self.item)
        self.clause = f"for $item {pick.of(('', '', '', 'at $at'))} in {items.text}"
        self.steps = [self.step() for _ in range(3)]

    def step(self) -> str:
        pick, wide = self.pick, self.wide
        nodes = wide.nodes(1) if pick.chance(30) else wide.leaf(self.item)[0]
        return pick.of(STEPS).format(nodes.text) if pick.chance(85) else wide.number(2)

    def query(self) -> str:
        pick, wide = self.pick, self.wide
        first, *more = self.steps[: 1 + pick.below(3)]
        if pick.chance(35):
            more.append(wide.items(pick.below(3)) if pick.chance(70) else wide.flwr(1))
        where = f"where {wide.condition(self.item, pick.below(2))}" if pick.chance(75) else ""
        order = f"order by {pick.of((wide.any_key(1), f'({first})[1] descending'))}" if pick.chance(15) else ""
        rest = "".join(f"{{{one}}}" for one in more)
        let, result = pick.of(
            (
                ("", f"<r>{{{first}}}{rest}</r>"),
                ("", f'<r k="{{{first}}}">{rest}</r>'),
                ("", f"({', '.join([first, *more])})"),
                (f"let $made := <s>{{{first}}}</s>", f"<r>{{$made}}{rest}</r>"),
                (f"let $value := {first}", f"<r>{{$value, $value instance of xs:double+}}{rest}</r>"),
                ("let $inside := $item", f"<r>{{{first.replace('$item', '$inside')}}}{rest}</r>"),
            )
        )
        query = f"{self.clause} {let} {where} {order} return {result}"
        return f"<all>{{{query}}}</all>" if pick.chance(30) else query


class Constructing(Family):
    """Most of its steps construct nodes."""

    def step(self) -> str:
        return self.loop(self.item, 2) if self.pick.chance(80) else super().step()

    def loop(self, start: Path, depth: int) -> str:
        pick, wide, name = self.pick, self.wide, f"$each{depth}"
        nodes = wide.leaf(start)[0].text if pick.chance(25) else start.text + pick.of(("/*", "/*", "//*", "/node()"))
        each = Path(name, start.kind, single=True, exact=False)
        simple = ("{}", "{}/@*", "{}/node()", "string({})", "count({}/*)", "name({}), 1", "{}/*[1]", "{}/@*, {}/text()")

        def content() -> str:
            if depth and pick.chance(35):
                return self.loop(each, depth - 1)
            return wide.items(1) if pick.chance(12) else pick.of(simple).replace("{}", name)

        element = pick.of(TAGS).format("".join(f"{{{content()}}}" for _ in range(1 + pick.below(2))))
        result = pick.of(
            (element, element, f"if ({name}/*) then {element} else {name}", f"({content()}, {element})",
             f"switch (count({name}/*)) case 0 case 2 return {element} default return {name}",
             f"element {{'n' || local-name({name})}} {{{content()}}}",
             f"({element}, {content()}, text {{{name}/@*}})")
        )  # fmt: skip
        clause = pick.of(("", "", "", f"where {name}/*", f"where {name}/@* != '1'", f"order by string({name})"))
        if pick.chance(15):
            clause += f" group by $key := name({name}) for {name} in {name}[1]"
        return f"(for {name} in {nodes} {clause} return {result})"

    def query(self) -> str:
        query = super().query()
        return self.pick.of(TAGS[:4]).format(f"{{{query}}}") if self.pick.chance(30) else query


def at_any_size(
    payload: bytes, sites: Iterable[str], needs: tuple[frozenset[str], ...], limits: Limits, came: Part | None = None
) -> tuple[bytes, str] | None:
    """`part_of`, but it restructures whenever it can: generated documents are too small for that to pay."""
    ways = parts._ways(needs, came and replace(came, sites=frozenset()), limits)
    turn = 1 + zlib.crc32(payload) % max(1, len(ways) - 1)
    for way in (*ways[turn:], *reversed(ways[:turn])):
        if (part := way.write(payload)) is not None:
            return part, replace(way.part, sites=frozenset(sites)).header()
    return None


class World:
    """A network, and a broker for each site that has the same subscriptions."""

    def __init__(self, pick: Pick, family: type[Family] = Family) -> None:
        write = pick.of((bib, book, namespaced))
        self.pick, self.payloads = pick, [write(pick, pick.chance(70)) for _ in range(4)]
        self.namespaces = NAMESPACES if write is namespaced else {}
        vocabulary = Vocabulary.of(self.payloads, self.namespaces)
        self.families = [family(pick, vocabulary) for _ in range(1 + pick.below(2))]
        self.network = Network(links(pick), SETTINGS, aggregate=pick.chance(50))
        self.sites = tuple(self.network.routers)
        self.one = Broker(SETTINGS)
        self.changed: set[str] = set()
        """The ids that have been registered since it was cleared."""

    def register(self, site: str | None = None) -> None:
        site = site or self.pick.of(self.sites)
        name, query = f"{site}{self.pick.below(2)}", self.pick.of(self.families).query()
        subscription = Subscription(name, query, "xquery", self.namespaces, notify_empty=self.pick.chance(10))
        self.one.register(subscription)
        self.changed.add(name)
        self.network.register(site, subscription)

    def document(self) -> Document:
        return Document("1", self.pick.of(self.payloads), arrival=NOON)

    def shown(self) -> str:
        return "\n".join(f"{name}: {self.one[name].query}" for name in self.one)
