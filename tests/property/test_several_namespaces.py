"""Prefixes that stand for several namespaces: a query answers as with the alternatives written out."""

import re
from collections.abc import Mapping, Sequence

from lxml import etree

from tests.property.profiles import PROFILE, SEED
from tests.support.drivers import engine
from tests.support.generators import documents
from tests.support.generators.expressions import Expressions
from tests.support.generators.pick import RandomPick
from tests.support.oracles import libxml2

BINDINGS: tuple[Mapping[str, str | Sequence[str]], ...] = (
    {"p": ["urn:1", "urn:2"], "q": "urn:2", "r": "urn:1*", "z": ["urn:1/"]},
    {"p": "urn:*", "q": ["", "urn:2"], "r": ["urn:2", "urn:1", "urn:1"], "z": "*"},
    {"p": "urn:1", "q": ["urn:1/*", "urn:2"], "r": "urn:1/", "z": ["urn:3", "urn:1*", "urn:1"]},
    {"p": "urn:1", "q": "urn:2", "r": "urn:1", "z": "urn:1/"},
    {"p": [""], "q": "urn:2", "r": ["", "urn:1"], "z": [""]},
)
NAME = re.compile(r"\b([pqrz]):(?!:)(\*|[\w.-]+)")


def written_out(query: str, namespaces: Mapping[str, str | Sequence[str]]) -> str:
    """The query with conditions in place of its prefixes."""

    def test(name: re.Match[str]) -> str:
        bound = namespaces[name[1]]
        uris = [bound] if isinstance(bound, str) else bound
        alternatives = " or ".join(
            f"starts-with(namespace-uri(), '{uri[:-1]}')" if uri.endswith("*") else f"namespace-uri() = '{uri}'"
            for uri in uris
        )
        local = "" if name[2] == "*" else f"[local-name() = '{name[2]}']"
        return f"*{local}[{alternatives}]"

    return NAME.sub(test, query)


def test_alternatives_are_written_out() -> None:
    """All matchers answer as libxml2 does with conditions on `namespace-uri()`, whoever else is registered."""
    compared = found = 0
    for round_ in range(PROFILE.populations * 8):
        pick = RandomPick(SEED + 70_000 + round_)
        document = documents.generate(pick)
        try:
            oracle = libxml2.Oracle(libxml2.mapped(document.text).encode(document.encoding))
        except etree.XMLSyntaxError:
            continue
        generator = Expressions(pick)
        rows, expected = [], []
        for _ in range(30):
            expression = generator.any(2)
            if not NAME.search(expression.text()) or libxml2.deviates(expression, document.text):
                continue
            for namespaces in BINDINGS:
                name = str(len(rows))
                rows.append({"subscription_id": name, "query": expression.text(), "namespaces": namespaces})
                if oracle.boolean(written_out(libxml2.mapped(expression.text()), namespaces)):
                    expected.append(name)
        if not rows:
            continue
        index = engine.index([])
        assert index.register(engine.table(rows)) == []
        for matcher in engine.MATCHERS:
            answered = index.match(document.payload, matcher=matcher)
            wrong = [rows[int(at)] for at in set(answered) ^ set(expected)]
            assert wrong == [], f"{matcher} on {document.text}"
        compared, found = compared + len(rows), found + len(expected)
    assert compared > 500
    assert 0.1 < found / compared < 0.9


TRANSFORMATIONS = (
    "for $x in //p:a return <r>{$x/@q:k, $x/r:b/text()}</r>",
    "<r>{count(//z:*), //p:*[@k = '7']/name()}</r>",
    "for $x in /p:*/q:a where $x/p:b = 'x' or $x/@k > 2 return $x",
    "<r>{for $x in //r:a order by string($x) return local-name($x/..)}</r>",
    "if (//q:b[p:a]) then <y/> else <n>{//p:c[1]}</n>",
)


def test_transformations_with_alternatives() -> None:
    """All strategies give what the exact evaluator gives with the alternatives written out."""
    compared = 0
    rows = [
        {"subscription_id": f"{query}{binding}", "query": text, "namespaces": namespaces, "notify_empty": True}
        for query, text in enumerate(TRANSFORMATIONS)
        for binding, namespaces in enumerate(BINDINGS)
    ]
    indexes = [engine.transformations(rows, strategy=strategy) for strategy in engine.STRATEGIES]
    for round_ in range(PROFILE.populations * 4):
        document = documents.generate(RandomPick(SEED + 80_000 + round_))
        expected = {}
        for row in rows:
            outcome = engine.evaluate(written_out(row["query"], row["namespaces"]), document.payload)
            if outcome.text is not None:
                expected[row["subscription_id"]] = outcome.text
        for index, strategy in zip(indexes, engine.STRATEGIES, strict=True):
            results, _ = engine.transformed(index, document.payload)
            assert dict(results) == expected, f"{strategy} on {document.text}"
        compared += len(expected)
    assert compared > 200
