"""Everyday filters against the naive matcher: texts of children, string functions, and a second condition."""

import random
import re
import warnings

import pyarrow as pa
import pytest

from sardonyx import Broker, BrokerSettings, Limits
from tests.property.profiles import PROFILE, SEED

SHAPES = (
    "//{p}[{f} = {s}]",
    "//{p}[{f} = {s} or {f} = {s}]",
    "//{p}[{f} > {n}]",
    "//{p}[starts-with({f}, {s})]",
    "//{p}[contains({f}, {s})]/{f}",
    "//{p}[contains({f}, {s}) or starts-with({f}, {s})]",
    "//{p}[contains({f}, {s})][{f} = {s}]",
    "//{p}[not({p}[starts-with({f}, {s})])]",
    "//{p}[{c}({f}) = {s}]",
    "//{p}[{c}({c}({f})) = {s}]",
    "//{p}[{c}({f}) {o} {n}]",
    "//{p}[contains({c}({f}), {s})]",
    "//{p}[starts-with({c}({f}), {s})][{f} != {s}]",
    "//{p}[sx:contains-words({f}, {s})]",
    "//{p}[matches({f}, {s}, 'i')]",
    "//{p}[{f} = {s} and not({c}({f}) = {s})]",
    "/*[.//{p}/{f} = {s}][.//{p}/{f} != {s}]",
    "/*[.//{p}/{f} = {s}][.//{p}/{f} {o} {n}]",
    "/*[.//{p}/{f} = {s} and not(.//{p}/{f} = {s})]",
    "//{p}[{f} = {s}][{f} != {s}]",
    "//{p}[{f} = {n}][{f} {o} {n}][{f} {o} {n}]",
    "//{p}[{f} = {s}][.//{p}/{f} {o} {n}]/{p}[{f} != {s}]",
    "//{p}[{f} = {s}][{f} {o} {n}][not({f} = {s})]",
    "//{p}/{f} = {s} and //{p}/{f} {o} {n}",
)
FORMS = {
    "p": ("a", "b", "c", "*"),
    "f": ("a", "b", "c", "@k", "@m", "a/@k", "b/c", "*/@m", "text()", "a/text()", "@*", "."),
    "c": ("lower-case", "upper-case", "normalize-space", "string"),
    "o": ("<", "<=", ">", ">=", "!="),
}
NUMBERS = ("0", "1", "2", "2.5", "-1", "10")
WORDS = ("x", "X", "xy", " x  y ", "x y", "Xyz", "xyzxyzxyz", "xyzxyzxyzX", "ÄΣ", "äς", " x ", "-0", " 1 ", "01", "")
VALUES = (*NUMBERS, *WORDS, " " * 300 + "x", "Xy " * 100)


def _element(pick: random.Random, depth: int) -> str:
    name = pick.choice(("a", "b", "c", "n:a"))
    attributes = "".join(f" {key}='{pick.choice(VALUES)}'" for key in ("k", "n:k", "m") if pick.random() < 0.4)
    content = [_element(pick, depth - 1) for _ in range(pick.randint(0, 2) + depth // 2 if depth else 0)]
    content += pick.choices(("<!--x-->", "<?k x?>", *VALUES), k=pick.choice((0, 1, 1, 2)))
    pick.shuffle(content)
    return f"<{name} xmlns:n='urn:n'{attributes}>{''.join(content)}</{name}>"


def _population(pick: random.Random) -> list[str]:
    """Each shape on some fields, with enough constants for computed values, or with too few."""

    def constant(found: re.Match[str]) -> str:
        return pick.choice(NUMBERS) if found[1] == "n" else f"'{pick.choice((*NUMBERS, *WORDS))}'"

    shapes = [re.sub(r"{([pfco])}", lambda found: pick.choice(FORMS[found[1]]), shape) for shape in SHAPES * 2]
    return [re.sub(r"{([sn])}", constant, shape) for shape in shapes for _ in range(pick.choice((1, 6, 12, 30)))]


def _broker(queries: list[str], matcher: str = "inverted", cost_limit: int = 100_000_000, **fields: object) -> Broker:
    broker = Broker(BrokerSettings(matcher=matcher, limits=Limits(cost_limit=cost_limit)))
    rows = [{"subscription_id": str(number), "query": query, **fields} for number, query in enumerate(queries)]
    with warnings.catch_warnings(action="ignore"):
        assert len(broker.register_many(pa.Table.from_pylist(rows)).refused) < len(queries) / 4
    broker.compact()
    return broker


@pytest.mark.parametrize("language", ["xpath", "xpath3"])
def test_random_populations_have_the_answers_of_the_naive_matcher(language: str) -> None:
    matched = 0
    for round_ in range(PROFILE.populations):
        pick = random.Random(SEED * 1_000_003 + round_)
        queries, documents = _population(pick), [_element(pick, pick.randint(1, 3)) for _ in range(12)]
        fields = {"language": language, "ignore_namespaces": round_ % 2 == 1}
        found = _broker(queries, **fields).match_batch(documents).ids()
        expected = _broker(queries, "naive", **fields).match_batch(documents).ids()
        for document, own, right in zip(documents, found, expected, strict=True):
            differing = set(own) ^ set(right)
            assert not differing, f"{queries[int(min(differing))]} with {fields} on {document}"
            assert len(own) == len(right)
            matched += len(own)
    assert matched > 1_000


@pytest.mark.parametrize("cost_limit", [40, 400, 4_000, 40_000])
def test_what_a_small_budget_cannot_cover_is_undecided_and_never_wrong(cost_limit: int) -> None:
    pick = random.Random(SEED + cost_limit)
    queries, documents = _population(pick), [_element(pick, 3) for _ in range(6)]
    report = _broker(queries, cost_limit=cost_limit).match_batch(documents)
    expected = _broker(queries, "naive").match_batch(documents).ids()
    for number, (own, right) in enumerate(zip(report.ids(), expected, strict=True)):
        undecided = {error["subscription_id"] for error in report.errors.to_pylist() if error["document"] == number}
        assert set(own) == set(right) - undecided


@pytest.mark.parametrize(
    "shape",
    [
        "//item[starts-with(name, 'N{0}:')]",
        "//item[contains(lower-case(name), 'n{0}:')]",
        "//item[normalize-space(code/@v) = 'c {0}']",
        "//item[id = '{0}'][price > {0}]",
        "//item[id = '{0}'][name != 'other {0}']",
        "/*[.//id = '{0}'][.//price <= {0}.5]",
    ],
)
def test_everyday_shapes_are_decided_without_evaluating_rows(shape: str) -> None:
    item = "<item><id>{0}</id><name>N{0}: x</name><code v=' c  {0}'/><price>{0}.5</price></item>"
    broker = _broker([shape.format(number) for number in range(100)])
    assert sorted(broker.match(f"<list>{item.format(3)}<item/>{item.format(7)}</list>")) == ["3", "7"]
    stats = broker.stats()
    assert (stats["decided_rows"], stats["verified_rows"], stats["columnar_rows"]) == (2, 0, 0)


def test_an_element_with_more_converted_children_than_one_pass_reads() -> None:
    queries = [f"/r[lower-case(f{field}) = 'v{value}']" for field in range(150) for value in range(10)]
    document = "<r>" + "".join(f"<f{field}>V{field % 10}</f{field}>" for field in range(150)) + "</r>"
    assert sorted(map(int, _broker(queries).match(document))) == [10 * field + field % 10 for field in range(150)]


def test_a_value_that_many_paths_search() -> None:
    paths = ("//a", "/r/a", "/*/a", "/r/*", "//*", "/r//a")
    queries = [
        f"{path}[{test}(., 'w{number}')]" for number, path in enumerate(paths) for test in ("contains", "starts-with")
    ]
    assert sorted(map(int, _broker(queries).match("<r><a>w1 w4</a><b>w0 w3</b></r>"))) == [2, 3, 6, 8]


def test_a_check_of_more_nodes_than_joins_look_at() -> None:
    broker = _broker(["//a[@k = 'x'][b != '1']", "/r[a/@k = 'x'][.//b > 1]", "/r[a/@k = 'x'][.//b > 2]"])
    assert sorted(broker.match("<r><a k='x'><b>2</b>" + "<b>1</b>" * 5_000 + "</a><a/></r>")) == ["0", "1"]


@pytest.mark.parametrize("count", [3, 200, 9_000])
def test_constants_of_every_length_that_resemble_the_value_everywhere(count: int) -> None:
    pick = random.Random(SEED + count)
    constants = ["".join(pick.choices("aaabcé", k=pick.randint(1, 16))) for _ in range(count)]
    constants += ["a" * length for length in range(1, count // 100)]
    values = [*pick.sample(constants, 3), "".join(pick.choices("aaabcé", k=300)), "a" * 2_000 + "b"]
    for test, holds in (("contains", str.__contains__), ("starts-with", str.startswith)):
        broker = _broker([f"/r[{test}(v, '{constant}')]" for constant in constants])
        for value in values:
            expected = [number for number, constant in enumerate(constants) if holds(value, constant)]
            assert sorted(map(int, broker.match(f"<r><v>{value}</v></r>"))) == expected


def test_converted_texts_of_every_length_do_not_depend_on_the_text_after_them() -> None:
    values = ["A" * length + end for length in range(67) for end in ("B", "B  c", "B\tc ", "Ä", "ß中")]
    for function, convert in (("lower-case", str.lower), ("normalize-space", lambda text: " ".join(text.split()))):
        constants = sorted(set(map(convert, values)))
        broker = _broker([f"/r[{function}(v) = '{constant}']" for constant in constants])
        for following in ("", "  Z" * 20):
            found = broker.match_batch([f"<r><v>{value}</v>{following}</r>" for value in values]).ids()
            assert [[constants[int(number)] for number in ids] for ids in found] == [[convert(text)] for text in values]
        assert broker.stats()["verified_rows"] == 0
