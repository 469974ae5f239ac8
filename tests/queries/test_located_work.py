"""Filters with alternatives cost what the records cost in which they were found, however many others there are."""

import random

import pytest

from sardonyx import Broker, BrokerSettings, Limits

FILTERS, RECORDS = 400, 800
PAIRED = "<r>{}</r>".format(
    "".join(f"<i><t>w{n} news</t><d>v{n + n % 2} story</d><k>k{n}</k><p>{n}</p></i>" for n in range(RECORDS))
)
"""Every record has a word in each of two fields; their numbers are equal where they are even."""


def limited(queries: list[str], cost_limit: int) -> Broker:
    broker = Broker(BrokerSettings(limits=Limits(cost_limit=cost_limit)))
    report = broker.register_many((str(number), query) for number, query in enumerate(queries))
    assert (report.refused, report.warnings) == ((), ())
    return broker


@pytest.mark.parametrize(
    ("form", "evaluates"),
    [
        ("//i[sx:search(t | d, '(w{n} OR x{n}) (y{n} OR v{n} OR z{n}) -u{n}')]", False),
        ("//i[sx:search(t | d, 'w{n} -v{m}')]", False),
        ("//i[sx:search(t, 'w{n} OR x{n}') and sx:search(d, 'v{n} OR y{n}')]/k", False),
        ("//i[(k = 'k{n}' or k = 'x{n}') and (d = 'v{n} story' or t = 'y{n}')]", False),
        ("/r[i]/i[.//k[. = 'k{n}' or . = 'x{n}']][not(d = 'v{m} story' or t = 'y{n}')]", False),
        ("//i[k = 'k{n}' and (d = 'v{n} story' or not(p))]", False),
        ("//i[(k = 'k{n}' or t = 'x{n}') and substring(d, 2, {length}) = p]", True),
        ("//i[sx:search(t, 'w{n} OR x{n}')][p mod 2 < 0.{n}1]", True),
    ],
)
def test_a_candidate_is_judged_only_where_it_was_found(form: str, evaluates: bool) -> None:
    """Evaluating every filter on every record would cost several times the limit."""
    broker = limited([form.format(n=n, m=n + 1, length=len(str(n))) for n in range(FILTERS)], 1_600_000)
    assert sorted(map(int, broker.match(PAIRED))) == list(range(0, FILTERS, 2))
    assert (broker.stats()["verified_rows"], broker.stats()["columnar_rows"]) == (FILTERS * evaluates, 0)
    how = "evaluated only" if evaluates else "decided by"
    assert f"then {how} where the index finds its conditions" in str(broker.explain("0", "<r/>"))


def test_searches_of_any_structure_are_decided_without_reading_a_text_again() -> None:
    chance, words = random.Random(1), [f"w{number}" for number in range(150)]
    items = [set(chance.sample(words, 12)) for _ in range(40)]
    searches = [
        ([chance.sample(words, chance.randint(1, 6)) for _ in range(chance.randint(2, 4))], chance.sample(words, n % 3))
        for n in range(500)
    ]
    texts = (
        " ".join([f"({' OR '.join(group)})" for group in groups] + [f"-{word}" for word in excluded])
        for groups, excluded in searches
    )
    broker = limited([f"//item[sx:search(title, '{text}')]" for text in texts], 200_000)
    found = broker.match(
        "<rss>" + "".join(f"<item><title>{' '.join(item)}</title></item>" for item in items) + "</rss>"
    )
    assert sorted(map(int, found)) == [
        number
        for number, (groups, excluded) in enumerate(searches)
        if any(item.isdisjoint(excluded) and not any(map(item.isdisjoint, groups)) for item in items)
    ]
    assert broker.stats()["verified_rows"] == 0


def test_common_words_with_rare_exclusions_are_decided_by_their_hits() -> None:
    """The items matter only for the few searches whose excluded word occurs somewhere in the document."""
    chance = random.Random(1)
    searches = [(chance.sample(range(60), 2), chance.sample(range(60, 5_000), 2)) for _ in range(3_000)]
    items = [{chance.randrange(60), chance.randrange(60, 5_000)} for _ in range(40)]
    form = "//item[sx:search(title, '(w{} OR w{}) -w{} -w{}')]"
    broker = limited([form.format(*wanted, *excluded) for wanted, excluded in searches], 10_000)
    found = broker.match("<r>{}</r>".format("".join("<item><title>w{} w{}</title></item>".format(*i) for i in items)))
    assert sorted(map(int, found)) == [
        number
        for number, (wanted, excluded) in enumerate(searches)
        if any(item.isdisjoint(excluded) and not item.isdisjoint(wanted) for item in items)
    ]
    assert (broker.stats()["verified_rows"], broker.stats()["columnar_rows"]) == (0, 0)


def test_columns_compare_the_ages_that_go_with_one_word() -> None:
    form = "/i[sx:contains-words(t, 'w{}') and xs:dateTime(at) > current-dateTime() - xs:dayTimeDuration('P{}D')]"
    broker = Broker()
    broker.register_many((str(n), form.format(n % 1000, n + 1), "xpath3") for n in range(30_000))
    assert len(broker.match("<i><t>w7 news</t><at>9000-01-01T00:00:00Z</at></i>")) == 30
    assert broker.stats()["columnar_rows"] > 20


def test_columns_judge_many_rows_that_are_found_in_the_same_records() -> None:
    form = "//i[(k = 'a' or k = 'b') and (p - {0}) * (p - {0}) < 0.01]"
    broker = limited([form.format(number / 2) for number in range(2_000)], 400_000)
    document = "<r>" + "".join(f"<i><k>a</k><p>{number}</p></i>" for number in range(300)) + "</r>"
    assert sorted(map(int, broker.match(document))) == list(range(0, 600, 2))
    assert broker.stats()["columnar_rows"] > 1_900


def test_a_filter_that_its_posting_decides_has_no_further_step() -> None:
    assert limited(["//i[k = 'a' or k = 'b']"], 1_000).explain("0", "<r/>").evaluation is None


@pytest.mark.parametrize("search", ["({often}) ({rare})", "({rare}) ({often})", "({often}) ({rare}) (w1 OR w2)"])
def test_a_search_waits_for_the_group_that_few_others_have(search: str) -> None:
    """Looking at every search would cost more than the limit."""
    texts = (search.format(often=f"w{n % 20} OR w{n % 30}", rare=f"x{n} OR y{n} OR z{n}") for n in range(2_000))
    broker = limited([f"//item[sx:search(title, '{text}')]" for text in texts], 1_000)
    assert broker.match(f"<item><title>{' '.join(f'w{n}' for n in range(30))} y7</title></item>") == ["7"]
