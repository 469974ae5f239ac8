"""A large batch is screened by signature, and gives the warnings and replacements of single registrations."""

import pyarrow as pa
import pytest

from sardonyx import Broker

FORMS = [
    ("/a[b > {n}]", "xpath"),
    ("/a[b > '{number}']", "xpath"),
    ("/a/b[{position}]", "xpath"),
    ("/a[contains(lower-case(b), '{word}')]", "xpath"),
    ("/a[sx:contains-words(b, '{phrase}')]", "xpath"),
    ("/a[b{n} = true()]", "xpath"),
    ("/a[b gt {n}]", "xpath3"),
    ("/a[sx:contains-words(b, ('x', '{phrase}'))][upper-case(c) = '{n}']", "xpath3"),
    ("/a[xs:date(b) > {n}]", "xpath3"),
]


def rows_of(count):
    """Every seventh round has constants that mislead or never match."""
    for n in range(count):
        odd = n % 7 == 3
        constants = {"number": f"x{n}" if odd else n, "position": 0 if odd else n + 1}
        constants |= {"word": f"W{n}" if odd else f"w{n}", "phrase": f"c++ {n}" if odd else f"c {n}"}
        for at, (form, language) in enumerate(FORMS):
            yield {"id": f"{at}-{n}", "query": form.format(n=n, **constants), "language": language}


@pytest.mark.parametrize(("question", "expected"), [("never_matching", 2 * 10 - 1), ("warnings", 3 * 10 + 3 * 70 - 1)])
@pytest.mark.allows_misleading
def test_a_batch_gets_the_warnings_of_its_single_subscriptions(question, expected):
    rows, broker = list(rows_of(70)), Broker()
    broker.register_many(rows[:600])
    broker.register_many([*rows[600:], {"id": "3-3", "query": "/a"}])
    broker.unregister("1-3")
    ids, ask = [row["id"] for row in rows], getattr(broker.index, question)
    singly = [(place, reason) for place, name in enumerate(ids) for _, reason in ask(pa.array([name]))]
    assert len(singly) == expected
    assert ask(pa.array(ids)) == singly
    assert ask(pa.array(ids[:40])) == [each for each in singly if each[0] < 40]


def test_a_large_batch_replaces_subscriptions_with_its_ids():
    broker = Broker()
    broker.register_many((str(n), "/old") for n in range(30_000))
    broker.register_many((str(n), "/new") for n in range(27_000, 32_000))
    assert set(broker.match("<old/>")) == set(map(str, range(27_000)))
    assert len(broker) == 32_000
