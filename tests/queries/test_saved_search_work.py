"""Searches from a form with optional fields: the work for a document, and what registration and `explain` say."""

from random import Random

import pytest

from sardonyx import Broker, BrokerSettings, Limits

COUNT = 2_000
CITIES = 5
FLATS = [
    {"city": f"c{number % CITIES}", "rent": 400 + 90 * number, "area": 150 - 9 * number, "kind": f"k{number % 4}"}
    for number in range(10)
]

# The language, the frame of the conditions, and the way to a field.
SPELLINGS = {
    "and": ("xpath", "/ads/flat[{}]", "{}"),
    "predicates": ("xpath", "//flat[{}]", "{}"),
    "attributes": ("xpath", "/ads/flat[{}]", "@{}"),
    "absolute paths": ("xpath", "{}", "/ads/flat/{}"),
    "a condition on the parent": ("xpath", "/ads[@source = 'web']/flat[{}]/text", "{}"),
    "named parameters": ("xpath", "/ads/flat[{}]", "param[@name = '{}']"),
    "xpath3": ("xpath3", "/ads/flat[{}]", "{}"),
}


def search(chance, field):
    """The conditions of one subscriber, each with the test that it stands for."""
    city = f"c{chance.randrange(CITIES)}"
    low = chance.randrange(300, 1500)
    high = chance.randrange(300, 1500)
    kinds = chance.sample(["k0", "k1", "k2", "k3"], chance.randint(1, 3))
    word = chance.choice(["sunny", "quiet", "noisy"])
    optional = [
        (f"{field('rent')} >= {low}", lambda flat: flat["rent"] >= low),
        (f"{field('rent')} < {high}", lambda flat: flat["rent"] < high),
        (f"not({field('area')} > {low // 10})", lambda flat: not flat["area"] > low // 10),
        ("(" + " or ".join(f"{field('kind')} = '{kind}'" for kind in kinds) + ")", lambda flat: flat["kind"] in kinds),
        (f"{field('kind')} != '{kinds[0]}'", lambda flat: flat["kind"] != kinds[0]),
        (f"contains({field('text')}, '{word}')", lambda flat: word != "noisy"),
        (f"not(contains({field('text')}, '{word}'))", lambda flat: word == "noisy"),
    ]
    conditions = chance.sample(optional, chance.randint(2, 5))
    if chance.random() < 0.9:
        conditions.insert(chance.randrange(3), (f"{field('city')} = '{city}'", lambda flat: flat["city"] == city))
    return conditions


def population(spelling, count=COUNT):
    """The rows of the subscriptions, and the tests of each."""
    language, frame, field = SPELLINGS[spelling]
    chance = Random(1)
    searches = [search(chance, field.format) for _ in range(count)]
    separator = "][" if spelling == "predicates" else " and "
    queries = [frame.format(separator.join(text for text, _ in conditions)) for conditions in searches]
    rows = [{"id": str(number), "query": query, "language": language} for number, query in enumerate(queries)]
    return rows, [[test for _, test in conditions] for conditions in searches]


def xml(*flats):
    def record(flat):
        fields = flat | {"text": "a sunny and quiet street"}
        attributes = " ".join(f"{name}='{value}'" for name, value in fields.items())
        elements = (f"<{name}>{value}</{name}><param name='{name}'>{value}</param>" for name, value in fields.items())
        return f"<flat {attributes}>{''.join(elements)}</flat>"

    return f"<ads source='web'>{''.join(map(record, flats))}</ads>"


def expected(tests, *flats):
    return [number for number, own in enumerate(tests) if any(all(test(flat) for test in own) for flat in flats)]


def matches(broker, document):
    return sorted(map(int, broker.match(document)))


@pytest.mark.parametrize("spelling", SPELLINGS)
def test_hardly_any_search_is_evaluated_in_any_spelling(spelling):
    rows, tests = population(spelling)
    broker = Broker()
    assert broker.register_many(rows).warnings == ()
    for flat in FLATS:
        assert matches(broker, xml(flat)) == expected(tests, flat)
    if spelling != "absolute paths":
        assert matches(broker, xml(*FLATS[:3])) == expected(tests, *FLATS[:3])
    stats = broker.stats()
    assert stats["signatures"] > COUNT / 2
    assert stats["verified_rows"] + stats["columnar_rows"] < stats["candidate_rows"] / 100
    assert stats["candidate_rows"] < (len(FLATS) + 3) * COUNT / 3


def test_a_condition_without_a_column_is_evaluated_only_for_the_searches_that_pass_the_others():
    rows, tests = population("and")
    for number, row in enumerate(rows):
        row["query"] += f"[substring(text, {number + 1}) != 'x']"
    broker = Broker()
    broker.register_many(rows)
    passing = expected(tests, FLATS[3])
    assert matches(broker, xml(FLATS[3])) == passing
    stats = broker.stats()
    assert len(passing) <= stats["verified_rows"] + stats["columnar_rows"] < len(passing) + COUNT / 100


def test_a_failed_cast_passes_neither_a_comparison_nor_its_negation():
    broker = Broker()
    for name, condition in {"over": "rent > {}", "not over": "not(rent > {})"}.items():
        queries = (f"/flat[area > {number % 7} and {condition.format(number)}]" for number in range(100))
        broker.register_many(
            {"id": f"{name}/{n}", "query": query, "language": "xpath3"} for n, query in enumerate(queries)
        )
    assert broker.stats()["part_group_members_bytes"] > 0

    def counts(rent):
        names = [name.split("/")[0] for name in broker.match(f"<flat><area>50</area>{rent}</flat>")]
        return names.count("over"), names.count("not over")

    assert counts("<rent>30</rent>") == (30, 70)
    assert counts("") == (0, 100)
    assert counts("<rent>NaN</rent>") == (0, 100)
    assert counts("<rent>on request</rent>") == (0, 0)
    assert counts("<rent>on request</rent><rent>30</rent>") == (30, 0)


def test_costly_conditions_of_other_subscribers_leave_cheap_searches_decided():
    rows, tests = population("and", 500)
    costly = "/ads/flat[rent > {0} and area > {0} and //*[count(preceding::*) = count(following::*) + {1}.5]]"
    rows += [{"id": f"costly {number}", "query": costly.format(number % 8, number // 8)} for number in range(400)]
    broker = Broker(BrokerSettings(limits=Limits(cost_limit=400_000)))
    assert not broker.register_many(rows).refused
    flats = FLATS * 4
    done = broker.match_batch([xml(*flats)])
    undecided = done.errors["subscription_id"].to_pylist()
    assert undecided
    assert all(name.startswith("costly") for name in undecided)
    assert sorted(int(name) for name in done.ids()[0] if name.isdigit()) == expected(tests, *flats)


def test_more_searches_with_one_key_than_a_group_holds():
    count = 70_000
    form = "/flat[city = 'ulm' and rent > {0}.5 and area < 9.{0} and not(flag{1})]"
    broker = Broker()
    broker.register_many((str(number), form.format(number, number % 500)) for number in range(count))
    assert broker.stats()["part_group_members_bytes"] == 4 * count
    for rent in (0, 300, 66_000, count):
        assert matches(broker, f"<flat><city>ulm</city><rent>{rent}</rent><area>5</area></flat>") == list(range(rent))


def test_a_form_of_checkboxes_and_one_bound_forms_groups():
    rents = range(300, 1500, 10)
    ticked = [[box for box in range(4) if number >> box & 1] for number in range(1, 16)]
    searches = [(boxes, rent) for boxes in ticked for rent in rents]
    queries = ["".join(f"[f{box} = 'yes']" for box in boxes) + f"[rent <= {rent}]" for boxes, rent in searches]
    broker = Broker()
    broker.register_many((str(number), f"/flat{query}") for number, query in enumerate(queries))
    assert matches(broker, "<flat><f0>yes</f0><f2>yes</f2><rent>1400</rent></flat>") == [
        number for number, (boxes, rent) in enumerate(searches) if set(boxes) <= {0, 2} and rent >= 1400
    ]
    assert broker.stats()["verified_rows"] + broker.stats()["columnar_rows"] == 0


@pytest.mark.parametrize(("condition", "forms_groups"), [("x#", False), ("not(x#)", True), ("lift or x#", True)])
def test_searches_stay_in_postings_only_if_they_require_a_rare_path(condition, forms_groups):
    form = "/flat[city = 'c{}'][rent <= {}][area >= 9.{}][{}]"
    count = 600
    queries = [
        form.format(number % CITIES, number, number, condition.replace("#", str(number // 3)))
        for number in range(count)
    ]
    broker = Broker()
    broker.register_many((str(number), query) for number, query in enumerate(queries))
    assert broker.stats().get("part_group_members_bytes", 0) == 4 * count * forms_groups
    found = matches(broker, "<flat><city>c0</city><rent>590</rent><area>10</area><x198/></flat>")
    assert found == ([590] if condition == "not(x#)" else [595])


def test_transformations_from_a_form_are_selected_without_evaluation():
    rows, tests = population("and", 500)
    broker = Broker()
    plans = [row | {"query": f"for $f in {row['query']} return $f/rent", "language": "xquery"} for row in rows]
    assert not broker.register_many(plans).refused
    for flat in FLATS:
        assert matches(broker, xml(flat)) == expected(tests, flat)


def test_explain_names_the_key_and_the_condition_that_failed():
    rows, _ = population("and")
    rows[0]["query"] = "/ads/flat[rent >= 300 and city = 'c0' and area < 20]"
    rows[1]["query"] = "/ads/flat[rent >= 300 and area > 20]"
    broker = Broker()
    broker.register_many(rows)
    failed = broker.explain("0", xml(FLATS[0]))
    assert not failed.matched
    assert failed.found_by == ('/ads/flat/city = "c0"',)
    assert failed.evaluation == "decided condition by condition, together with other filters"
    assert "area < 20" in [clause.text for clause in failed.parts if not clause.held]
    without_key = broker.explain("1", xml(FLATS[0]))
    assert without_key.matched
    assert without_key.found_by == ("/ads/flat exists",)


def test_the_header_of_many_records_is_read_once():
    chance = Random(1)
    broker = Broker()
    form = "/ads[head/source = 's{}']/flat[rent > {} and {} < {}]"
    fields = ("area", "floor")
    broker.register_many(
        (str(number), form.format(number % 3, chance.randrange(900), chance.choice(fields), chance.randrange(90)))
        for number in range(300)
    )
    work = []
    for records in (1_000, 4_000):
        before = broker.stats()["filter_work"]
        assert broker.match(
            f"<ads><head><source>s1</source></head>{'<flat><rent>400</rent><area>50</area></flat>' * records}</ads>"
        )
        work.append(broker.stats()["filter_work"] - before)
    assert work[1] < 5 * work[0]
    assert broker.stats()["verified_rows"] == 0


def test_a_long_list_of_exclusions_is_one_column():
    chance = Random(1)
    excluded = [chance.sample(range(400), chance.randint(20, 60)) for _ in range(300)]
    conditions = (" and ".join(f"not(sku = 'a{sku}')" for sku in skus) for skus in excluded)
    broker = Broker()
    report = broker.register_many(
        (str(number), f"/offer[price < {number} and {own}]") for number, own in enumerate(conditions)
    )
    assert report.warnings == ()
    found = matches(broker, "<offer><price>99</price><sku>a7</sku></offer>")
    assert found == [number for number in range(100, 300) if 7 not in excluded[number]]
    assert broker.stats()["verified_rows"] + broker.stats()["columnar_rows"] == 0


def test_many_patterns_are_searched_for_together_although_several_searches_share_each():
    broker = Broker()
    form = r"/ad[matches(text, 'w{}x\d+') and city = 'c{}' and rent > {}]"
    broker.register_many((str(number), form.format(number % 300, number % 7, number)) for number in range(6_000))
    text = "lorem ipsum " * 1_000 + "w3x1"
    found = matches(broker, f"<ad><city>c3</city><rent>9999</rent><text>{text}</text></ad>")
    assert found == list(range(3, 6_000, 2_100))
    # Reading the text once for each of the 300 patterns would cost ten times as much.
    assert broker.stats()["filter_work"] < 30 * len(text) / 16
