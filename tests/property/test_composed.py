"""Composed shapes cover the languages, and their populations get the answers of the oracles."""

from collections import Counter
from functools import cache

import pytest

from sardonyx import _core
from tests.property.profiles import SEED, rounds
from tests.support.drivers.composed import Cost, Population, assert_growth, assert_linear_in_document
from tests.support.generators.composed import LANGUAGES, compose, library
from tests.support.oracles.composed import assert_answers_agree

XPATH = " and ; or ; = ; != ; < ; <= ; > ; >= ; + ; - ; * ; div ; mod ; | ;(-;//;../;ancestor::;-sibling::"
XPATH3 = (
    f"{XPATH}; eq ; ne ; gt ; ge ; is ; << ; >> ; idiv ; to ; union ; intersect ; except ; ! ; || ; => ; cast as "
    "; castable as ; instance of ; treat as ;for $;let $;some $;every $;if ("
)
SYNTAX = {
    "xpath": XPATH,
    "xpath3": XPATH3,
    "xquery": f"{XPATH}; at $; where ;group by;order by;switch (;some $;every $;declare variable;element {{;<hit",
    "xscl": " JOIN{;] FOLLOWED BY;] PRECEDED BY; NEXT{;NOT FOLLOWED;NOT PRECEDED; WHERE ; TO ;INF;->r2;GROUP{; OR ;"
    "count() <;count(distinct;HAVING sum;HAVING avg;QUIET{;SELECT;PUBLISH;xs:date($;xs:dayTimeDuration($",
}


@cache
def queries(language):
    """One query for each feature."""
    return [compose(language, seed).queries(1)[0] for seed in range(len(library.features(language)))]


def is_available(language, name):
    """Whether the language knows a function, whatever its arguments have to be."""
    return any(library.accepts(language, f"{name}({', '.join('.' * arity)})") for arity in library.functions()[name])


@pytest.mark.parametrize("language", LANGUAGES)
def test_shapes_register_and_reach_every_function_and_clause(language):
    for query in queries(language):
        assert _core.Index().register_one("shape", query, language=language) is None, query
    text = "\n".join(queries(language))
    unreached = library.functions().keys() - library.called(text)
    assert {name for name in unreached if language == "xpath3" or is_available(language, name)} == set(library.EXCLUDED)
    assert [syntax for syntax in SYNTAX[language].split(";") if syntax not in text] == []


@pytest.mark.parametrize(
    ("name", "result", "call"),
    [
        ("upper-case", "string", "upper-case(<string>)"),
        ("ends-with", "boolean", "ends-with(<string>, #tag)"),
        ("dateTime", "dateTime", "dateTime(<date>, <time>)"),
    ],
)
def test_the_signature_of_a_function_is_found_from_its_name(name, result, call):
    assert list(library.discover(name)) == [library.Production(result, call)]


@pytest.mark.parametrize("language", LANGUAGES)
def test_a_larger_population_extends_a_smaller_one(language):
    population = compose(language, 1).queries(50)
    assert population[:10] == compose(language, 1).queries(10)
    assert len(set(population)) > 25


@pytest.mark.parametrize("language", LANGUAGES)
@rounds(8, 160, few=3)
def test_populations_for_costs_do_not_match(language, count):
    for seed in range(count):
        cost = Population(shape := compose(language, seed), 4).cost()
        assert not cost.notifications and not cost.errors, f"{shape}\n{cost}"


@pytest.mark.parametrize("language", LANGUAGES)
@rounds(12, 160, few=6)
def test_answers_agree(language, count):
    size = 8 if language == "xscl" else 80
    answers = [assert_answers_agree(compose(language, seed, matching=True), size) for seed in range(SEED, SEED + count)]
    assert sum(len(set(numbers)) > 1 for numbers in answers) >= count / 3, "too few populations partly match"


@pytest.mark.parametrize("language", LANGUAGES)
@pytest.mark.parametrize("phrase", ["-sibling::line", "../line", "sum("])
def test_one_subscription_is_linear_in_the_document(language, phrase):
    """Takes the first shape that relates the lines of an order in this way."""
    shapes = (compose(language, seed) for seed in range(len(library.features(language))))
    assert_linear_in_document(next(shape for shape in shapes if phrase in shape.template))


@pytest.mark.parametrize(
    ("counters", "errors"), [({"filter_work": 311}, []), ({"filter_work": 100}, ["cost_limit"]), ({}, [])]
)
def test_growth_an_exceeded_budget_and_a_missing_counter_are_reported(counters, errors):
    shape, small = compose("xpath", 0), Cost({"filter_work": 100}, 0, 0, Counter())
    assert_growth(shape, small, Cost({"filter_work": 310}, 0, 0, Counter()), factor=3, allowance=10)
    with pytest.raises(AssertionError, match="filter_work"):
        assert_growth(shape, small, Cost(counters, 0, 0, Counter(errors)), factor=3, allowance=10)
