"""Equivalent spellings of a filter have the same answers and cost about the same work."""

from dataclasses import dataclass

import pytest

from sardonyx import Broker, _core
from tests.property.profiles import SEED, rounds
from tests.support.generators import spellings
from tests.support.generators.pick import RandomPick

SUBSCRIPTIONS = 300
DOCUMENTS = 40
SPELLINGS = 8
FACTOR = 3
ALLOWANCE = 2 * DOCUMENTS
"""Two rows for each document. A spelling that is not looked up has `SUBSCRIPTIONS` for each."""


@dataclass(frozen=True)
class Work:
    """What the subscriptions of one spelling answer, and how many rows that takes."""

    spelling: str
    answers: list[list[str]]
    candidates: int
    verified: int


def registered(spelling: str, language: str, numbers: list[tuple[int, int]]) -> Broker:
    broker = Broker()
    queries = (spelling.format_map(spellings.constants(*pair)) for pair in numbers)
    report = broker.register_many({"id": str(at), "query": one, "language": language} for at, one in enumerate(queries))
    assert [str(letter) for letter in report.refused[:1]] == [], spelling
    assert not [warning for warning in report.warnings if "one by one" in warning], spelling
    return broker


def work(spelling: str, language: str, numbers: list[tuple[int, int]], documents: list[str]) -> Work:
    broker = registered(spelling, language, numbers)
    answers = broker.match_batch(documents, threads=1).ids()
    counters = broker.stats()
    return Work(f"{language} {spelling}", answers, counters["candidate_rows"], counters["verified_rows"])


def works(seed: int) -> list[Work]:
    pick = RandomPick(seed)
    meaning, documents = spellings.meaning(pick), [spellings.document(pick) for _ in range(DOCUMENTS)]
    numbers = [(first, first if pick.chance(50) else pick.below(spellings.VALUES)) for first in range(SUBSCRIPTIONS)]
    languages = [pick.of(("xpath", "xpath3")) for _ in range(SPELLINGS)]
    return [work(meaning.spelling(pick, language), language, numbers, documents) for language in languages]


def _is_row_by_row(spelling: str) -> bool:
    """Whether a word that columns cannot test is an alternative to a range, whose candidates are then verified."""
    has_opaque_word = "matches(" in spelling or "translate(p, '{WORD" in spelling
    has_range, is_alternative = ">=" in spelling or " ge " in spelling, " or " in spelling or "not(not(" in spelling
    return has_opaque_word and has_range and is_alternative


@rounds(10, 200, few=5)
def test_equivalent_spellings_cost_the_same(count: int) -> None:
    """Where the best spelling is decided without verification, the others may still verify what matches."""
    for number in range(count):
        found = works(SEED * 1_000_003 + number)
        matches = sum(map(len, found[0].answers))
        assert matches > 0
        candidates = min(one.candidates for one in found)
        verified = max(matches, min(one.verified for one in found))
        for one in found:
            assert one.answers == found[0].answers, f"{one.spelling} against {found[0].spelling}"
            assert one.candidates <= FACTOR * candidates + ALLOWANCE, one.spelling
            most = one.candidates if _is_row_by_row(one.spelling) else FACTOR * verified + ALLOWANCE
            assert one.verified <= most, one.spelling


@pytest.mark.parametrize("function", ["sx:contains-words", "sx:search"])
def test_words_in_a_sequence_of_paths_are_looked_up_as_in_a_union(function):
    pick = RandomPick(SEED)
    documents = [spellings.document(pick) for _ in range(DOCUMENTS)]
    numbers = [(number, number) for number in range(SUBSCRIPTIONS)]
    union, sequence = (
        work(f"(/r/i {sign} /r/j)[{function}((t, s), '{{word0}}')]", "xpath3", numbers, documents) for sign in "|,"
    )
    assert sequence.answers == union.answers
    assert 0 < sequence.candidates <= union.candidates + ALLOWANCE


@pytest.mark.parametrize(
    "condition",
    [
        "#c = '{code0}'",
        "#c eq '{code0}'",
        "#c = ('{code0}', 'x')",
        "#n = {number0}",
        "xs:date(#y) eq xs:date('{day0}')",
        "contains(lower-case(#p), '{word0}')",
        "matches(#p, '{word0}', 'i')",
        "sx:contains-words((#t, #s), '{word0}')",
    ],
)
def test_a_transformation_is_looked_up_like_a_filter(condition: str) -> None:
    pick = RandomPick(SEED)
    documents = [spellings.document(pick) for _ in range(DOCUMENTS)]
    numbers, own = [(number, number) for number in range(SUBSCRIPTIONS)], condition.replace("#", "")
    expected = work(f"/r/i[{own}]", "xpath3", numbers, documents)
    for clauses in (f"/r/i[{own}]", f"/r/i where {condition.replace('#', '$i/')}"):
        broker = registered(f"for $i in {clauses} return <found/>", "xquery", numbers)
        assert broker.match_batch(documents, threads=1).ids() == expected.answers
        profile = broker.index.profile_transformations([_core.Document.parse(one.encode()) for one in documents])
        assert profile["candidates"] <= FACTOR * expected.candidates + ALLOWANCE
