"""The work of filters with operations that columns cannot evaluate."""

import pytest

from sardonyx import Broker, BrokerSettings, Limits
from tests.support.drivers.composed import assert_shared
from tests.support.generators.composed import compose

COUNT, LINES = 1500, 40
DOCUMENT = "<o>" + "".join(f"<l n='{n}' c='c{n % 2}'><s>A-{1000 + n}</s></l>" for n in range(LINES)) + "</o>"
EVALUATION = 60
"""More than the units that one evaluation of these operations costs."""


def measure(form):
    """The matches and the work of `COUNT` filters, in which `n` is unique, `few` has 75 values, and `side` has 3."""
    broker = Broker()
    queries = (form.format(n=n, few=n % 75, side=n % 3) for n in range(COUNT))
    assert not broker.register_many((str(n), query, "xpath3") for n, query in enumerate(queries)).refused
    return len(broker.match(DOCUMENT)), broker.stats()["filter_work"]


@pytest.mark.parametrize(
    "form",
    [
        "//l[concat(s, '{n}') != @c and @n * {n} < -@n]",
        "//l[concat(s, '{n}') != @c][@n * {n} < -@n]",
        "//l[concat(s, '{n}') != @c]/@n[. * {n} < -.]",
        "count(//l[concat(s, '{n}') != @c]) > 100 + {n}",
        "avg(//l[concat(s, '{n}') != @c]/@n) > 100 + {n}",
        "min(//l[concat(s, '{n}') != @c]/(@n * 0.{few})) > 100 + {n}",
        "min(//l[concat(s, '{n}') != @c]/@n) > 100 + {n}",
    ],
)
def test_a_cheap_condition_goes_first_wherever_it_stands(form):
    matches, work = measure(form)
    assert matches == 0
    assert work < 10 * COUNT


@pytest.mark.parametrize(
    ("form", "expected", "evaluations"),
    [
        pytest.param("//l[concat(s, '{few}') = @c and @n != {n}]", 0, 75 * LINES, id="equal constants"),
        pytest.param("//l[concat(s, '{few}') = 'A-1007{n}']", 75, 75 * LINES, id="a value for a column"),
        pytest.param("//l[concat(@c, '{n}') = @c]", 0, 2 * COUNT, id="equal inputs"),
        pytest.param("//l[concat(s, '{n}') = @c and @n + @n = @n + {few}]", 0, COUNT, id="one node for each row"),
        pytest.param("//l[concat(s, '{n}') != @c]", COUNT, COUNT, id="the first node decides"),
        pytest.param("//l[not(matches(s, '^[A-C]-[0-9]{{4}}|x{n}'))]", 0, 5 * LINES, id="patterns"),
        pytest.param("//l[substring-after(s, '-{n}') = '7']", 4, 20 * LINES, id="substrings"),
        pytest.param("//l[not(matches(substring(s, {side}), '0|x{n}'))]", 0, 10 * LINES, id="patterns in few texts"),
        pytest.param(
            "//l[not(matches(replace(s, 'y{few}', ''), '0|x{n}'))]", 0, 150 * LINES, id="patterns in many texts"
        ),
        pytest.param("//l[round(@n * 0.{n}, {side}) > 100 + @n]", 0, 5 * LINES, id="few precisions"),
        pytest.param("//l[sx:search(head((data(t), s)), '{n}')]", LINES, 20 * LINES, id="a search in any items"),
        pytest.param("//l[sx:contains-words(data(s), '{n}')]", LINES, 20 * LINES, id="words in any items"),
    ],
)
def test_the_evaluator_runs_once_for_each_case(form, expected, evaluations):
    matches, work = measure(form)
    assert matches == expected
    assert work < EVALUATION * evaluations


@pytest.mark.parametrize("limit", [300_000, 600_000, 1_000_000])
def test_a_small_budget_decides_as_much_as_the_naive_matcher(limit):
    undecided = []
    for matcher in ("inverted", "naive"):
        broker = Broker(BrokerSettings(matcher=matcher, limits=Limits(cost_limit=limit)))
        broker.register_many((str(n), f"//l[concat(s, '{n}') = @c]", "xpath3") for n in range(200))
        undecided.append(broker.match_batch([DOCUMENT]).errors.num_rows)
    assert undecided[0] <= undecided[1]


def test_patterns_that_occur_are_evaluated_only_for_the_rows_that_other_conditions_leave():
    matches, work = measure("//l[(@n + 1) * {n} < @n + 3 and replace(s, '-10{few}|A.{{{few}}}|x{n}', '') = @c]")
    assert matches == 0
    assert work < 30 * COUNT


def test_a_pattern_is_not_preceded_by_a_search_for_each_of_its_literals():
    form = "//l[matches(s, '[w-{last}]{{{{2,1{{few}}}}}}') or @n * {{n}} < -@n]"
    with_literals, without = (measure(form.format(last=last))[1] for last in "z~")
    assert with_literals < 1.5 * without


def test_a_text_that_is_shorter_than_any_match_is_not_searched():
    work = []
    for length in (1, 150):
        broker = Broker()
        broker.register("long", "/s[matches(., '[a-z]{200,210}$')]")
        assert not broker.match(f"<s>{'a' * length}</s>")
        work.append(broker.stats()["filter_work"])
    assert work[1] < work[0] + 150
    assert [len(broker.match(f"<s>é{'a' * length}</s>")) for length in (199, 200, 300)] == [0, 1, 1]


def test_only_the_limit_of_a_count_divides_a_form_by_the_size_of_its_numbers():
    broker, form = Broker(), "/o[contains(l, 'A') and l/@n > {} and count(x) = {}]"
    broker.register_many((f"{a} {b}", form.format(a, b)) for a in (0.5, 2) for b in (0, 2))
    assert broker.stats()["signatures"] == 2
    assert sorted(broker.match_batch([DOCUMENT]).ids()[0]) == ["0.5 0", "2 0"]


def test_a_small_table_is_not_searched_row_by_row_at_every_node():
    broker = Broker()
    broker.register_many((str(n), f"//l[ends-with(s, '7{n}') or @n * {n} < -@n]") for n in range(200))
    assert not broker.match(DOCUMENT)
    assert broker.stats()["filter_work"] < 100 * LINES


def test_few_candidates_do_not_search_the_strings_of_all_rows():
    broker, form = Broker(), "/o[@k = 'k{few}']/l[ends-with('x{n}y', @c) or @n * {n} < -@n]"
    broker.register_many((str(n), form.format(n=n, few=n % 75), "xpath3") for n in range(COUNT))
    assert not broker.match("<o k='k1'>" + "".join(f"<l n='{n}' c='x'/>" for n in range(400)) + "</o>")
    assert broker.stats()["filter_work"] < 150 * 400


def test_one_large_precision_does_not_send_all_rows_to_the_evaluator():
    broker, form = Broker(), "//l[round(@n * 1.{}, {}) > @n + {}]"
    broker.register_many((str(n), form.format(n % 3, n % 2 if n else 18, n), "xpath3") for n in range(COUNT))
    assert sorted(broker.match_batch([DOCUMENT]).ids()[0]) == ["1", "2", "5"]
    assert broker.stats()["filter_work"] < EVALUATION * 50 * LINES


def test_signatures_share_the_results_of_a_common_subexpression():
    form = "//l[sum(string-to-codepoints(string-join((1 to 20) ! '-', s))) * {n} < -@n + count(x%s)]"
    one, three = (measure(form % name)[1] for name in ("", "{side}"))
    assert three < 2 * one


def test_a_condition_on_the_parent_is_evaluated_once_for_all_children():
    matches, work = measure("//l[count(../l[@n > {n}]) > 38]")
    assert matches == 1
    assert work < 100 * LINES


def test_lists_of_allowed_values_are_tested_once_for_each_value():
    matches, work = measure("//l[not(@c = ('x{n}', 'c0', 'c{few}'))]")
    assert matches == COUNT - COUNT // 75
    assert work < 3 * COUNT


@pytest.mark.parametrize(("language", "seed"), [("xpath", 0), ("xpath3", 0), ("xpath3", 1)])
def test_generated_shapes_share_their_work(language, seed):
    assert_shared(compose(language, seed))
