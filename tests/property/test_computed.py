"""Values that many subscriptions compute alike, against the naive matcher: each shape with many constants."""

import re

from sardonyx import _core
from tests.property.profiles import PROFILE, SEED
from tests.support.drivers import engine
from tests.support.generators import documents
from tests.support.generators.documents import VALUES
from tests.support.generators.expressions import NAMESPACES, Expressions, literal
from tests.support.generators.pick import Pick, RandomPick

COMPUTED = (
    "//{n}[normalize-space(.)={s}]",
    "//{n}[normalize-space({m})={s}]",
    "//{n}[contains(translate({m},'ab','AB'),{s})]",
    "//{n}[starts-with(normalize-space(.),{s}) and @{t}]",
    "//*[local-name()={s}]",
    "//*[local-name()='{n}' and .={s}]",
    "//*[name()={s}]/{m}",
    "//@*[local-name()='{t}'][.={s}]",
    "//{n}[string-length(.)>{i}]",
    "//{n}[string-length({m})={i}]",
    "//{n}[substring(.,1,2)={s}]",
    "//{n}[substring(.,{i},2)={s}]",
    "//{n}[concat(@{t},':',{m})={s}]",
    "//{n}[{m} * 2 > {i}]",
    "//{n}[{m} + @{t} = {i}]",
    "//{n}[number(.)={i}]",
    "//{n}[count({m})={i}]",
    "//{n}[count({m})>={i}]/@{t}",
    "count(//{n})={i}",
    "sum(//{n}/@{t})>{i}",
    "string(//{n})={s}",
    "string-length(//{n})<{i}",
    "contains(/,{s})",
    "contains(//{n},{s})",
    "(//{n}|//{m})={s}",
    "//{n}[({m}|@{t})={s}]",
    "//{n}[{m}[1]={s}]",
    "//{n}[{m}[last()]/@{t}={s}]",
    "//{n}[{i}]",
    "//{n}/{m}[{i}]",
    "//{n}[{i}][{m}={s}]",
    "//{n}[{m}={s}][{i}]",
    "/*/*[{i}]/{m}",
    "//{n}[../@{t}={s}]",
    "//{n}[ancestor::{m}/@{t}={s}]",
    "//{n}/following-sibling::{m}[.={s}]",
    "//{n}[.={s}]/following-sibling::{m}[@{t}={i} and .={s}]",
    "//{n}/../{m}[{m}>{i}]",
    "//{n}/parent::*/preceding::{m}[.={s}]/@{t}",
    "//{n}[preceding-sibling::{m}={s} or {m}={s}]",
    "//{n}[not(normalize-space(.)={s})]",
    "//{n}[namespace::*={s}]",
    "//text()[normalize-space(.)={s}]",
    "//{n}[{m}=//{m}/@{t} and normalize-space(.)={s}]",
)
ROWS = 12
"""Of each shape: few rows alone would not be worth a value of their own."""

_LITERAL = re.compile(r"""'[^']*'|"[^"]*"|(?<![\w.'"-])\d+(?:\.\d+)?(?![\w.])""")


def _shape(pick: Pick) -> str:
    if pick.chance(30):
        return Expressions(pick).any(2).text()
    names = ("a", "b", "c", "d")
    text = pick.of(COMPUTED)
    return text.format(n=pick.of(names), m=pick.of(names), t=pick.of(("a", "b", "k")), s="'x'", i="1")


def _varied(pick: Pick, shape: str) -> str:
    """The same shape with other constants, some of them."""

    def other(found: re.Match[str]) -> str:
        if pick.chance(30):
            return found.group()
        return literal(pick.of((*VALUES, "a", "b", ""))).text() if found.group()[0] in "'\"" else str(pick.below(4))

    return _LITERAL.sub(other, shape)


def test_computed_values_are_those_of_the_exact_evaluator() -> None:
    """Mixed shapes in one index, registered in two parts and merged later."""
    matched = 0
    for round_ in range(PROFILE.populations * 2):
        pick = RandomPick(SEED * 1_000_003 + round_)
        queries = [_varied(pick, shape) for shape in [_shape(pick) for _ in range(12)] for _ in range(ROWS)]
        rows = [
            {"subscription_id": str(at), "query": query, "namespaces": NAMESPACES} for at, query in enumerate(queries)
        ]
        index = _core.Index()
        half = len(rows) // 2 if round_ % 2 else len(rows)
        refused = {key for part in (rows[:half], rows[half:]) for _, key, _ in index.register(engine.table(part))}
        assert len(refused) < len(rows) / 2
        payloads = [documents.generate(pick).payload for _ in range(8)]
        for merged in (False, True):
            if merged:
                index.compact()
            found, failures = engine.match_batch(index, payloads)
            expected, _ = engine.match_batch(index, payloads, matcher="naive")
            assert not failures
            for payload, own, right in zip(payloads, found, expected, strict=True):
                differ = sorted(set(own) ^ set(right))
                assert not differ, f"{queries[int(differ[0])]} on {payload!r}"
                matched += len(own)
    assert matched > 0, "nothing matched"
