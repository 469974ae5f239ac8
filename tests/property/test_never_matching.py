"""What registering warns about never matches: held against `naive` on random documents."""

from collections import Counter

import pyarrow as pa

from tests.property.profiles import PROFILE, SEED
from tests.support.drivers import engine
from tests.support.generators import documents
from tests.support.generators.expressions import NAMESPACES, Expressions
from tests.support.generators.pick import RandomPick

FORMS = (
    "//{n}[{m} {o} '{v}']", "//{n}[{i}][{j}]", "/{n}[{i}]", "//@{n}/{m}", "//{n}[{m}[{i}] and {i}]", "//{n}/text()/{x}",
    "({n}|//{m})[{i}]/{x}", "//{n}[position() = {i}][{j}]", "//{n} {o} number('{v}')", "count(//{n}) {o} '{v}'",
    "//{x}/{x}/{x}", "//{n}[{x} {o} {i}]", "//{n}/{x} {o} true()", "not(//{x}/{x})", "//{n}[{x}/{x} {o} '{v}']",
)  # fmt: skip
STEPS = (
    "@k", "@*", "text()", "comment()", "..", ".", "a", "*", "node()", "following-sibling::*", "ancestor::node()",
    "self::a", "self::node()", "preceding::text()", "namespace::*", "descendant-or-self::a", "following::node()",
)  # fmt: skip


def _query(pick: RandomPick) -> str:
    if pick.chance(40):
        return Expressions(pick).any(3).text()
    text = pick.of(FORMS)
    while "{x}" in text:
        text = text.replace("{x}", pick.of(STEPS), 1)
    return text.format(
        n=pick.of(documents.NAMES[:14]),
        m=pick.of(("a", "b", "@k", "*", "text()")),
        o=pick.of(("=", "!=", "<", "<=", ">", ">=")),
        v=pick.of(("7", "x", "", "2017-01-01", "1e3", " 7 ")),
        i=pick.of(("1", "2", "0", "1.5", "-1", "last()")),
        j=pick.of(("1", "2", "last()", "0")),
    )


def test_warnings_are_right() -> None:
    """No document satisfies a filter that is said to match none; and most of those that never do are told of."""
    counts: Counter[str] = Counter()
    for round_ in range(PROFILE.populations):
        pick = RandomPick(SEED + 90_000 + round_)
        rows = [{"subscription_id": str(at), "query": _query(pick), "namespaces": NAMESPACES} for at in range(300)]
        index = engine.index([])
        refused = {row for row, _, _ in index.register(engine.table(rows))}
        ids = pa.array([row["subscription_id"] for row in rows])
        hopeless = {str(row): reason for row, reason in index.never_matching(ids)}
        assert not refused & {int(name) for name in hopeless}
        for _ in range(40):
            document = documents.generate(pick)
            for name in index.match(document.payload, matcher="naive"):
                counts["matches"] += 1
                said = hopeless.get(name)
                assert said is None, f"{rows[int(name)]['query']}: {said}; on {document.text}"
        counts["hopeless"] += len(hopeless)
    assert counts["hopeless"] > 20 * PROFILE.populations
    assert counts["matches"] > 1000
