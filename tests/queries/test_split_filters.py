"""The work that rules with alternatives, other spellings and documents with many records take."""

from random import Random

import pytest

from sardonyx import Broker

COUNT = 1_000
ORDER = "<order><status>s1</status><buyer>b1</buyer><zip>4711</zip><total>50</total></order>"


def registered(queries, language="xpath"):
    broker = Broker()
    report = broker.register_many((str(number), query, language) for number, query in enumerate(queries))
    assert not report.refused and not report.warnings
    return broker


def varied_rules():
    random = Random(1)

    def pair():
        rare = random.choice(
            [
                f"buyer = 'b{random.randrange(COUNT)}'",
                f"starts-with(zip, '{random.randrange(1000, 9999)}')",
                f"total > {random.randrange(1000, 9999)}",
            ]
        )
        common = random.choice([f"status = 's{random.randrange(2)}'", f"total > {random.randrange(40)}"])
        return " and ".join(random.sample([rare, common], 2))

    return [[pair() for _ in range(random.randint(2, 4))] for _ in range(COUNT)]


@pytest.mark.parametrize("language", ["xpath", "xpath3"])
@pytest.mark.parametrize(
    "spelling",
    [
        lambda pairs: "/order[" + " or ".join(f"({pair})" for pair in pairs) + "]",
        lambda pairs: " | ".join(f"/order[{pair}]" for pair in pairs),
        lambda pairs: "/order[status != 's0' and (" + " or ".join(f"({pair})" for pair in pairs) + ")]",
    ],
    ids=["or", "union", "nested"],
)
def test_rules_of_many_shapes_are_not_verified_one_by_one(spelling, language):
    rules = varied_rules()
    broker = registered(map(spelling, rules), language)
    found = broker.match(ORDER)
    holding = ("buyer = 'b1'", "starts-with(zip, '4711')")
    expected = [
        str(number)
        for number, pairs in enumerate(rules)
        if any(rare in pair and "'s0'" not in pair for pair in pairs for rare in holding)
    ]
    assert sorted(found) == sorted(expected) != []
    assert broker.stats()["verified_rows"] <= 10


def test_a_split_filter_keeps_its_whole_query(tmp_path):
    queries = [f"/order[buyer = 'b{n}' and status = 's1' or starts-with(zip, '{n}') and total > 5]" for n in range(50)]
    registered(queries).save(tmp_path / "rules.sdx")
    broker = Broker.load(tmp_path / "rules.sdx")
    assert (len(broker), broker.stats()["rows"], broker.stats()["signatures"]) == (50, 50, 1)
    assert broker["47"].query == queries[47].replace("'", '"')
    explanation = str(broker.explain("47", ORDER))
    assert queries[47].replace("'", '"') in explanation
    assert 'found by /order/buyer = "b47" or starts-with(/order/(string(zip)), "47")' in " ".join(explanation.split())
    assert sorted(broker.match(ORDER)) == ["1", "4", "47"]


def test_an_alternative_that_is_tried_one_by_one_is_reported():
    queries = [
        f"/order[buyer = 'b{n}' and status = 's1' or string-length(translate(zip, '{n}', '')) = 9]" for n in range(200)
    ]
    [warning] = Broker().register_many(dict(enumerate(queries))).warnings
    assert "200 queries have this form" in str(warning)


@pytest.mark.parametrize(
    ("language", "spelling", "found_by"),
    [
        ("xpath", "/*[local-name() = 'order']/*['buyer' = local-name(.)] = 'b1'", '/*:order/*:buyer = "b1"'),
        ("xpath3", "/*[local-name() eq 'order']/*[local-name() = 'buyer' and . = 'b1']", '/*:order/*:buyer = "b1"'),
        ("xpath", "/*[namespace-uri() = '' and local-name() = 'order']/buyer = 'b1'", '/order/buyer = "b1"'),
        ("xpath3", "/*[local-name() = 'order'][namespace-uri(.) eq '']/buyer = 'b1'", '/order/buyer = "b1"'),
        ("xpath", "/*[name() = 'order']/*[name() = 'buyer'] = 'b1'", '/*:order/*:buyer = "b1"'),
        ("xpath", "/order[substring(zip, 1, 2) = '47']", 'starts-with(/order/zip, "47")'),
        ("xpath3", "/order/zip['47' eq substring(., 1, 2)]", 'starts-with(/order/zip, "47")'),
    ],
)
def test_other_spellings_are_looked_up_like_plain_ones(language, spelling, found_by):
    broker = registered([spelling], language)
    assert broker.match(ORDER) == ["0"]
    assert f"found by {found_by}" in str(broker.explain("0", ORDER))


@pytest.mark.parametrize(
    ("language", "condition", "children"),
    [
        ("xpath3", "not(rent > {n})", "<rent>ask</rent>"),
        ("xpath3", "not(xs:decimal(rent) > {n})", "<rent>ask</rent>"),
        (
            "xpath",
            "offer[qty > 5 and price < {n}]",
            "<offer><qty>9</qty><price>5000</price></offer><offer><qty>1</qty><price>-1</price></offer>",
        ),
    ],
)
def test_columns_decide_records_with_unreadable_numbers_or_repeated_children(language, condition, children):
    queries = [
        f"/ads/flat[city = 'c{n % 5}' and rooms >= {n % 3} and area > {n % 7} and {condition.format(n=n)}]"
        for n in range(COUNT)
    ]
    queries += [f"/ads/flat[kind = 'k{n % 5}' and rooms >= {n % 3} and area > {100 + n}]" for n in range(COUNT)]
    broker = registered(queries, language)
    flats = "".join(f"<flat><city>c{n % 5}</city><rooms>2</rooms><area>50</area>{children}</flat>" for n in range(50))
    assert broker.match(f"<ads>{flats}</ads>") == []
    assert broker.stats()["verified_rows"] == broker.stats()["columnar_rows"] == 0


def test_many_alternatives_are_evaluated_together():
    queries = [f"/o[a = 'k{n}' and b * c > {n} or d = 'k{n}' and e * f > {n}]" for n in range(2_000)]
    keys = "".join(f"<a>k{n}</a>" for n in range(0, 2_000, 3))
    found = registered(queries).match(f"<o>{keys}<b>10</b><c>100</c></o>")
    assert sorted(map(int, found)) == list(range(0, 1_000, 3))


@pytest.mark.parametrize(("language", "form"), [("xpath", "{}"), ("xquery", "for $o in {} return $o/a")])
def test_the_alternatives_of_one_query_count_as_one(language, form):
    slow = " or ".join(f"string-length(translate(a, '{n}', '')) = 9 and b > 1" for n in range(150))
    registered([form.format(f"/o[{slow}]")] + [form.format(f"/o[z = '{n}']") for n in range(100)], language)
    unindexed = [f"not(/o/a = {n}) and not(/o/b = 1) or not(/o/c = {n}) and not(/o/d = 2)" for n in range(30)]
    assert registered(unindexed).stats()["always_candidates"] == 30


@pytest.mark.parametrize("uri", ["*", "u*", "u}"])
def test_a_namespace_that_reads_like_a_wildcard_stays_a_condition(uri):
    broker = registered([f"/*[namespace-uri() = '{uri}' and local-name() = 'a'] = 'x'"])
    assert (broker.match("<a xmlns='u'>x</a>"), broker.match(f"<a xmlns='{uri}'>x</a>")) == ([], ["0"])
    assert "Q{" not in str(broker.explain("0", "<a/>"))


@pytest.mark.parametrize("sequence", ["//(b | a)", "/r/(a | b)", "(//b | //a)", "/r/b | /r/a", "/*/(a | *:b | none)"])
def test_a_loop_over_a_union_of_names_is_a_plan_in_document_order(sequence):
    broker = registered([f"for $x at $n in {sequence} return concat($n, $x)"], "xquery")
    broker.register("1", f"for $x in {sequence} where $x/@k = '1' return string($x)", language="xquery")
    document = "<r><a k='1'>u</a><c k='1'>v</c><b k='1'>w</b><a>x</a></r>"
    assert broker.transform(document) == {"0": "1u 2w 3x", "1": "u w"}
    assert "no operator for it" not in str(broker.explain("1", document))
