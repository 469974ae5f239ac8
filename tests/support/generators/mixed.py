"""Histories of mixed populations: filters, transformations and joins that ask for nearly the same, and their documents.

All languages use the same few names, and constants of a small pool in many spellings, so that much of what an index
could share is shared, and what only looks equal stands side by side.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import MISSING, dataclass, fields, replace
from datetime import UTC, datetime, timedelta
from xml.sax.saxutils import escape, quoteattr

from sardonyx import Document, Subscription
from tests.support.generators import documents as wild_documents
from tests.support.generators.expressions import Expressions, literal
from tests.support.generators.joins import Schema, join_over
from tests.support.generators.pick import Pick, RandomPick
from tests.support.generators.populations import FORMS
from tests.support.generators.reduce import fewer, shorter_texts, smaller_documents
from tests.support.generators.xquery import Brokering
from tests.support.generators.xquery_documents import Vocabulary
from tests.support.generators.xquery_wide import Wide

URI = "urn:1"
NAMES = ("a", "a", "b", "b", "c", "c", "d")
ATTRIBUTES = ("k", "k", "m")
STREAMS = ("S", "T")
STEP = timedelta(seconds=1)
LATENESS = 3 * STEP
NOON = datetime(2026, 5, 1, 12, tzinfo=UTC)

SCHEMA = Schema(
    ("a", "b"),
    {"a": (("b", 2), ("c", 2)), "b": (("c", 1), ("d", 1))},
    {"a": ("k",), "b": ("k", "m"), "c": ("k",), "d": ("k",)},
)
"""The documents as the generator of joins sees them."""

# What documents have, how queries may write it or something that is easily taken for it, and how XQuery alone may.
SPELLINGS = (
    (
        ("10", "10", "10.0", "1e1", " 10 ", "010"),
        ("10", "10.0", "10.", "010", "'10'", '"10"', "' 10 '", "'10.0'", "number('10')", "'1e1'"),
        ("1e1", "1.0E1"),
    ),
    (("0", "0", "-0"), ("0", "-0", "0.0", "-0.0", "'0'", "'-0'", "00"), ("0e0", "-0e0")),
    (("2", "7.5", "7.5"), ("2", "2.0", "'2'", "7.5", "7.50", "'7.5'"), ("2e0", "75e-1")),
    (("NaN", "x", "", "INF"), ("'x'", '"x"', "''", "number('x')", "'NaN'", "0 div 0", "'INF'"), ("0e0 div 0",)),
)
VALUES = tuple(value for values, _, _ in SPELLINGS for value in values)
OPERATORS = ("=", "=", "=", "=", "!=", "<", ">", "<=", ">=")

# {n}, {m} elements; {t}, {u} attributes; {p}, {q} conditions on an element, {v} one on the variable $x.
TRANSFORMATIONS = (
    "for $x in //{n} where {v} return <hit/>",
    "for $x in //{n} where {v} return $x",
    "for $x in //{n} where {v} return <r k='{{$x/@{t}}}'>{{$x/{m}}}</r>",
    "<out>{{for $x in /{n} where {v} return $x/{m}/text()}}</out>",
    "<out>{{for $x in //{n} where {v} and {w} return $x/{m}}}</out>",
    "for $x in //{n} where {v} or {w} return <r/>",
    "for $x in //{n} where not({v}) return <not/>",
    "for $x in //{n} where {v} return <r>{{for $y in $x/{m} where {w} return $y}}</r>",
    "for $x in //{n}[{p}] return $x/{m}",
    "for $x in //{n}, $y in //{m} where $x/@{t} = $y/@{u} return <p>{{$x/@{t}}}</p>",
    "for $x in //{n} let $y := $x/{m} where {v} return count($y)",
    "for $x in //{n} where {v} order by $x/@{t} return string($x)",
    "let $n := count(//{n}) where $n > 1 return <many>{{$n}}</many>",
    "let $x := //{n} where {v} return <all>{{$x/{m}}}</all>",
    "<n>{{count(//{n}[{p}])}}</n>",
    "//{n}[{p}]",
    "//{n}[{p}]/{m}[{q}]",
    "//{n}, <t/>",
    "for $x in //{n} where {v} return <r/>, <t/>",
    "if (//{n}[{p}]) then <yes/> else ()",
    "<some>{{some $x in //{n} satisfies {v}}}</some>",
    "(for $x in //{n} where {v} return $x)[1]",
)
# {c} an XPath condition, {l} a window, {s} and {r} streams with nothing, or a name, before the path.
JOINS = (
    "{s}//{n}->x JOIN{{x = y, {l}}} {r}//{m}->y",
    "{s}//{n}[{p}]->x FOLLOWED BY{{x = y, {l}}} {r}//{m}->y",
    "{s}//{n}->x[@{t}->v] JOIN{{v = w, {l}}} {r}//{m}->y[@{u}->w]",
    "{s}//{n}->x[.//{m}->v] JOIN{{v = w, {l}}} {r}//{n}->y[{p}][@{t}->w]",
    "{s}//{n}->x[@{t}->v] JOIN{{v = w, {l}}} {r}//{m}->y[@{t}->w]",
    "{s}//{n}->x[@{t}->v] FOLLOWED BY{{v = w, {l}}} {r}//{n}->y[@{t}->w]",
    "{s}//{n}->x[@{t}->v and {p}] FOLLOWED BY{{v = w AND x = y, {l}}} {r}//{n}->y[@{t}->w]",
    'SELECT <o k="{{$v}}">{{$x}}</o> FROM {s}//{n}->x[@{t}->v] JOIN{{v = y, {l}}} {r}//{m}->y',
    "{s}//{n}[{p}]->x",
    "{s}//{n}->x JOIN{{normalize-space(x) = normalize-space(y), {l}}} {r}//{m}[{q}]->y",
    "{s}//@{t}->x FOLLOWED BY{{x = y, 3}} {r}//{m}->y JOIN{{y = z, 3}} //{n}->z",
)
WINDOWS = ("9", "9 s", "9000 ms", "PT9S", "2.5", "2500 ms", "0", "INF")
REFUSED = (("xpath", "//a["), ("xquery", "for $x in"), ("xscl", "S//a->x JOIN{x = , 1}"), ("xquery", "<a>{//a}</b>"))
MOMENTS = 4
CALLS = {
    "register": "",
    "register_many": "broker.register_many({})",
    "unregister": "broker.unregister({})",
    "compact": "broker.compact()",
    "save_state": 'broker.save_state("state")',
    "restore_state": 'broker.restore_state("state")',
    "load": 'broker.save("index"); broker = Broker.load("index", broker.settings)',
    "move": 'broker.save("index"); broker.save_state("state"); broker = Broker.load("index", broker.settings)\n'
    'broker.restore_state("state")',
    "publish": "",
    "publish_many": "broker.publish_many({}, together=False)",
    "together": "broker.publish_many({}, together=True)",
}
LANGUAGES = ("xpath", "xquery", "xscl")
DECLARATION = re.compile(r"^<\?xml .*?\?>")


@dataclass(frozen=True)
class Action:
    """Something that happens to a broker, with what it is about; `CALLS` has every kind."""

    kind: str
    subscriptions: tuple[Subscription, ...] = ()
    ids: tuple[str, ...] = ()
    documents: tuple[Document, ...] = ()

    def __str__(self) -> str:
        """The calls as Python."""
        given = self.subscriptions or self.ids or self.documents
        shown = [repr(one) if isinstance(one, str) else _constructed(one) for one in given]
        if self.kind in ("register", "publish"):
            return "\n".join(f"broker.{self.kind}({one})" for one in shown)
        return CALLS[self.kind].format(f"[{', '.join(shown)}]")


def _constructed(value: Subscription | Document) -> str:
    """A subscription or document as it is constructed, defaults left out."""
    given = [(item, getattr(value, item.name)) for item in fields(value)]
    texts = [f"{item.name}={what!r}" for item, what in given if item.default is MISSING or what != item.default]
    return f"{type(value).__name__}({', '.join(texts)})".replace("datetime.datetime", "datetime").replace(
        "datetime.timezone.utc", "UTC"
    )


@dataclass(frozen=True)
class History:
    """What happens to one broker, and its matcher and strategy."""

    seed: int
    matcher: str
    strategy: str
    actions: tuple[Action, ...]

    def __str__(self) -> str:
        """The history as Python."""
        settings = f"matcher={self.matcher!r}, strategy={self.strategy!r}, joins=JOINS"
        return "\n".join([f"broker = Broker(BrokerSettings({settings}))", *map(str, self.actions)])


def smaller(made: History) -> Iterator[History]:
    """Histories with something less: calls, subscriptions and documents, then parts of these."""
    actions = made.actions
    for some in fewer(actions):
        yield replace(made, actions=some)
    for cut in (_fewer_things, _smaller_things):
        for at, action in enumerate(actions):
            for less in cut(action):
                yield replace(made, actions=(*actions[:at], less, *actions[at + 1 :]))


def _fewer_things(action: Action) -> Iterator[Action]:
    for name in ("subscriptions", "ids", "documents"):
        for some in fewer(getattr(action, name)):
            yield replace(action, **{name: some})
    simpler = {"register_many": "register", "together": "publish_many", "publish_many": "publish"}.get(action.kind)
    if simpler is not None:
        yield replace(action, kind=simpler)


def _smaller_things(action: Action) -> Iterator[Action]:
    for at, document in enumerate(action.documents):
        before, after = action.documents[:at], action.documents[at + 1 :]
        assert isinstance(document.payload, str)
        for payload in smaller_documents(document.payload):
            if len(payload) < len(document.payload):
                yield replace(action, documents=(*before, replace(document, payload=payload), *after))
        if document.stream is not None:
            yield replace(action, documents=(*before, replace(document, stream=None), *after))
    for at, one in enumerate(action.subscriptions):
        plainer = [{"query": query} for query in shorter_texts(one.query)]
        plain = {"namespaces": None, "stream": None, "ignore_namespaces": False, "notify_empty": False}
        plainer += [{name: value} for name, value in plain.items() if getattr(one, name) != value]
        for change in plainer:
            less = replace(one, **change)
            yield replace(action, subscriptions=(*action.subscriptions[:at], less, *action.subscriptions[at + 1 :]))


class Mixed:
    """Draws subscriptions and documents over the common vocabulary; most populations use only a little of it."""

    def __init__(self, pick: Pick) -> None:
        self.pick = pick
        self.names, self.attributes, spellings = NAMES, ATTRIBUTES, SPELLINGS
        if pick.chance(70):
            self.names = (pick.of(NAMES), pick.of(NAMES))
            self.attributes = (pick.of(ATTRIBUTES),)
            spellings = (pick.of(SPELLINGS[:3]),)
        self.values = tuple(value for values, _, _ in spellings for value in values)
        common = tuple(text for _, texts, _ in spellings for text in texts)
        self.constants = {"xpath": common, "xquery": (*common, *(text for _, _, texts in spellings for text in texts))}
        self.payloads = tuple(self.payload() for _ in range(8))
        self.vocabulary = Vocabulary.of([text.encode() for text in self.payloads], {"p": URI})

    # Documents

    def payload(self) -> str:
        """A small document, in the namespace or in none; now and then one with everything that XML has."""
        pick = self.pick
        if pick.chance(8):
            return DECLARATION.sub("", wild_documents.generate(pick, 8).text)
        prefix, declared = pick.of((*(("", ""),) * 4, ("", f' xmlns="{URI}"'), ("o:", f' xmlns:o="{URI}"')))
        return self._element(prefix, declared, self.values, pick.of(("a", "a", "b", "r")), 3)

    def _element(self, prefix: str, declared: str, values: Sequence[str], name: str, depth: int) -> str:
        pick = self.pick
        given = "".join(f" {key}={quoteattr(pick.of(values))}" for key in ("k", "m") if pick.chance(60))
        inner = SCHEMA.children.get(name, (("a", 2), ("b", 2)) if name == "r" else ())
        content = "".join(
            self._element(prefix, "", values, child, depth - 1)
            for child, most in inner
            for _ in range((0, 1, 1, most)[pick.below(4)] if depth > 0 else 0)
        )
        if not content:
            content = escape(pick.of(values))
        return f"<{prefix}{name}{declared}{given}>{content}</{prefix}{name}>"

    # Subscriptions

    def subscription(self, name: str) -> Subscription:
        """A subscription in any language under that id; a few are refused."""
        pick = self.pick
        if pick.chance(2):
            language, query = pick.of(REFUSED)
            return Subscription(name, query, language)
        language = pick.of(LANGUAGES)
        namespaces, prefix = pick.of(
            (
                *(({"p": URI}, ""),) * 5,
                ({"p": URI}, "p:"),
                ({"p": "urn:2", "q": URI}, "q:"),
                ({"": URI}, ""),
                ({"p": ["urn:2", URI]}, "p:"),
                ({"p": ["", "urn:*"]}, "p:"),
            )
        )
        query = {"xpath": self.filter, "xquery": self.transformation, "xscl": self.join}[language](prefix)
        return Subscription(
            name,
            query,
            language,
            {"p": URI, "q": "urn:2", "r": URI, "z": "urn:1/", **namespaces},
            pick.of(STREAMS) if pick.chance(15) else None,
            ignore_namespaces=language == "xpath" and pick.chance(8),
            notify_empty=language == "xquery" and pick.chance(12),
        )

    def filter(self, prefix: str) -> str:
        """A filter: mostly one of the forms that an index shares."""
        pick = self.pick
        if pick.chance(10):
            return Expressions(pick).any(2).text()
        if pick.chance(30):
            return f"//{prefix}{pick.of(self.names)}[{self.condition('xpath', prefix)}]"
        low, high = sorted((pick.of(("2", "2.0", "0", "-0")), pick.of(("10", "10.0", "010", "7.5"))), key=float)
        form = pick.of(FORMS)
        own = "" if "p:" in form else prefix
        return form.format(
            n=own + pick.of(self.names),
            m=own + pick.of(self.names),
            t=pick.of(self.attributes),
            s=literal(pick.of(self.values)).text(),
            u=literal(pick.of(self.values)).text(),
            i=low,
            j=high,
        )

    def transformation(self, prefix: str) -> str:
        """A transformation: mostly a short one of the forms above."""
        pick = self.pick
        if pick.chance(12):
            return (Wide if pick.chance(40) else Brokering)(pick, self.vocabulary).query().text
        return pick.of(TRANSFORMATIONS).format(
            v=self.condition("xquery", prefix, "$x"),
            w=self.condition("xquery", prefix, "$x"),
            **self._parts("xquery", prefix),
        )

    def join(self, prefix: str) -> str:
        """A join: one of the forms above, or any that its own generator makes; none publishes."""
        pick = self.pick
        if pick.chance(30):
            return join_over(pick.below(1 << 30), SCHEMA, VALUES, (*STREAMS, None), prefix.rstrip(":"))
        return pick.of(JOINS).format(
            l=pick.of(WINDOWS),
            s=pick.of(("", "", "", *STREAMS)),
            r=pick.of(("", "", "", *STREAMS)),
            **self._parts("xpath", prefix),
        )

    def _parts(self, language: str, prefix: str) -> dict[str, str]:
        pick = self.pick
        return {
            "n": prefix + pick.of(self.names),
            "m": prefix + pick.of(self.names),
            "t": pick.of(self.attributes),
            "u": pick.of(self.attributes),
            "p": self.condition(language, prefix),
            "q": self.condition(language, prefix),
        }

    def condition(self, language: str, prefix: str, variable: str = "") -> str:
        """A comparison of something at a variable or the context node with a constant, either side first."""
        pick = self.pick
        node, lead = variable or ".", variable and f"{variable}/"
        name, attribute = prefix + pick.of(self.names), f"{lead}@{pick.of(self.attributes)}"
        path = pick.of((attribute, attribute, attribute, lead + name, lead + name, f"{node}//{name}", node))
        sides = [path, pick.of(self.constants[language])]
        if pick.chance(25):
            sides.reverse()
        return f"{sides[0]} {pick.of(OPERATORS)} {sides[1]}"


class _Historian:
    """Writes a history: it knows who is registered, so that most calls have something to do."""

    def __init__(self, pick: Pick, size: int) -> None:
        self.pick, self.size = pick, size
        self.mixed = Mixed(pick)
        self.known: dict[str, Subscription] = {}
        self.documents = 0

    def one(self) -> Subscription:
        """A new subscription, or what another one asks under an id of its own."""
        name = f"s{self.pick.below(self.size + 1 + self.size // 4)}"
        if self.known and self.pick.chance(20):
            made = replace(self.pick.of(tuple(self.known.values())), subscription_id=name)
        else:
            made = self.mixed.subscription(name)
        self.known[name] = made
        return made

    def several(self, most: int) -> tuple[Subscription, ...]:
        return tuple(self.one() for _ in range(1 + self.pick.below(most)))

    def published(self) -> Action:
        """Up to five documents; they come out of order, but none too late for joins."""
        pick, made = self.pick, []
        for _ in range(1 + pick.below(5)):
            self.documents += 1
            moment = NOON + self.documents * STEP - pick.below(3) * STEP
            stream = pick.of((*STREAMS, *STREAMS, None))
            made.append(Document(f"d{self.documents}", pick.of(self.mixed.payloads), stream, moment))
        return Action(pick.of(("publish", "publish_many", "together")), documents=tuple(made))

    def change(self) -> Action:
        """Anything else that can happen to a population."""
        pick = self.pick
        choice = pick.below(20)
        if choice < 5:
            return Action("register", self.several(4))
        if choice < 8:
            return Action("register_many", self.several(2 + self.size // 5))
        if choice < 12:
            drawn = [pick.of((*self.known, "nobody")) for _ in range(1 + pick.below(1 + self.size // 5))]
            names = tuple(dict.fromkeys(drawn))
            for name in names:
                self.known.pop(name, None)
            return Action("unregister", ids=names)
        if choice < 17:
            return Action(("save_state", "save_state", "load", "move", "move")[choice - 12])
        return Action("restore_state" if choice < 19 else "compact")

    def actions(self) -> tuple[Action, ...]:
        first = tuple(self.one() for _ in range(self.size))
        actions = [Action("register_many" if self.size > 20 or self.pick.chance(50) else "register", first)]
        for _ in range(MOMENTS):
            actions.append(self.published())
            actions += [self.change() for _ in range(self.pick.below(4))]
        return (*actions, self.published())


def history(seed: int, size: int, matcher: str, strategy: str) -> History:
    """The history of a seed: about `size` subscriptions that come and go, and documents at several moments."""
    return History(seed, matcher, strategy, _Historian(RandomPick(seed), size).actions())
