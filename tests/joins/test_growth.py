"""The work for a document grows neither with the documents of its key nor with the number of subscriptions."""

from collections.abc import Callable, Iterator
from functools import cache
from itertools import product

import pyarrow as pa
import pytest

from sardonyx import Broker, BrokerSettings, Document, JoinSettings
from tests.joins.readings import at, broker_with
from tests.support.drivers.composed import assert_flat_on_busy_key
from tests.support.generators.composed import compose

VALUES: dict[str, Callable[[int], object]] = {
    "number": lambda n: n,
    "decimal": lambda n: n / 4,
    "date": lambda n: at(n // 3 * 86_400).date(),
    "dateTime": lambda n: at(n).isoformat(),
    "time": lambda n: at(n).time(),
    "duration": lambda n: f"PT{n}M",
    "months": lambda n: f"P{n}M",
    "text": lambda n: ("open", "held", "sent")[n % 3],
    "code": lambda n: f"Item-{n * 7919 % 1000}",
    "scattered": lambda n: n * 7919 % 1009,
    "serial": lambda n: f"urn:example:shop:orders:2026:{n:06}",
}
NEVER = {
    "number": "new < old - # or not(new <= old + 9#000)",
    "decimal": "xs:decimal(new) < xs:decimal(old) - 0.# or abs(new - old) > 9#000",
    "date": "xs:date(new) < xs:date(old) or xs:date(new) < xs:date(old) - xs:yearMonthDuration('P#M')",
    "dateTime": "xs:dateTime(new/../@v) < xs:dateTime(old) - xs:dayTimeDuration('PT#H')",
    "time": "xs:time(old) - xs:time(new) > xs:dayTimeDuration('PT#S') or xs:time(new) > xs:time('23:00:00.#')",
    "duration": "xs:dayTimeDuration(new) < xs:dayTimeDuration(old) * 0.#",
    "months": "xs:yearMonthDuration(old) - xs:yearMonthDuration(new) > xs:yearMonthDuration('P#M')",
    "text": "lower-case(old) = 'lost#' or new = 'void#' and contains(old, 'e#')",
    "code": "lower-case(old) = lower-case(new) or string-length(new) > string-length(old) + 2# or old = 'Item-#x'",
    "scattered": "abs(new - old) < 0.0#",
    "serial": "new lt old or compare(upper-case(old), upper-case(new)) >= #",
}
"""For each type, a condition that no earlier and later value satisfy. `#` stands for a subscriber's own constant."""
WINDOWS = ("1 h", "0 s TO 1 h", "40 s TO 1 h")
OPERATORS = {"FOLLOWED BY": WINDOWS, "NOT FOLLOWED BY": WINDOWS} | dict.fromkeys(
    ("JOIN", "NEXT", "PRECEDED BY", "NOT PRECEDED BY"), ("1 h",)
)
QUIET = " QUIET{a, 1 h}"


@cache
def readings(kind: str, start: int, stop: int) -> pa.Table:
    """One reading a second, from the sides `l` and `r` in turn."""
    seconds = range(start, stop)
    payloads = [f"<{'lr'[n % 2]} k='A' v='{VALUES[kind](n)}'/>" for n in seconds]
    return pa.table({"document_id": list(map(str, seconds)), "payload": payloads, "timestamp": list(map(at, seconds))})


def work(broker: Broker, kind: str, start: int, stop: int) -> float:
    """Publishes readings, and returns the mean work for one."""
    before = broker.stats()["join_work"]
    assert not len(broker.publish_batch(readings(kind, start, stop)).dead_letters)
    return (broker.stats()["join_work"] - before) / (stop - start)


def join(operator: str, condition: str, window: str) -> str:
    left, right = ("new", "old") if "PRECEDED" in operator else ("old", "new")
    where = f" WHERE {condition}" if condition else ""
    return f"/l[@k->a][@v->{left}] {operator}{{a = b{where}, {window}}} /r[@k->b][@v->{right}]"


def assert_flat(kind: str, *queries: str) -> None:
    broker = broker_with(*queries)
    _, early, _, late = (work(broker, kind, *span) for span in ((0, 130), (130, 162), (162, 450), (450, 482)))
    assert late < 1.5 * early, queries
    assert all(warning.kind != "hot_key" for warning in broker.joins.for_owners), queries


def rules(operator: str, kind: str) -> Iterator[str]:
    """Rules whose number of notifications does not grow with the key."""
    never = NEVER[kind]
    for window, quiet in product(OPERATORS[operator], ("", QUIET)):
        # `JOIN` also pairs the values the other way round, so the condition holds for half of its pairs.
        if operator != "JOIN" or quiet or kind == "text":
            yield join(operator, never, window) + quiet
        if quiet:
            yield join(operator, f"not({never})", window) + quiet


def combinations(*operators: str) -> pytest.MarkDecorator:
    """Every operator with every type. Outside the soak, each type has one operator."""
    cases = [
        pytest.param(operator, kind, marks=() if operator == operators[position % len(operators)] else pytest.mark.soak)
        for (position, kind), operator in product(enumerate(VALUES), operators)
    ]
    return pytest.mark.parametrize(("operator", "kind"), cases)


@combinations(*OPERATORS)
def test_no_operator_is_quadratic_on_a_busy_key(operator: str, kind: str) -> None:
    for rule in rules(operator, kind):
        assert_flat(kind, rule.replace("#", "1"))


@pytest.mark.parametrize("operator", ["FOLLOWED BY", "NOT FOLLOWED BY"])
def test_a_partner_before_the_lower_bound_is_not_visited(operator: str) -> None:
    assert_flat("number", *(join(operator, "", window) for window in ("3 s", "30 min TO 1 h", "20 min TO 2 h")))


def test_suppressed_pairs_are_skipped_beside_other_rules() -> None:
    pair = join("FOLLOWED BY", "new > old + #", "1 h")
    selected = f'SELECT <up from="{{$old}}">to {{string($new)}}</up> FROM {pair}'
    assert_flat("number", *(rule.replace("#", step) + QUIET for rule in (pair, selected) for step in ("2", "9999")))


@pytest.mark.parametrize(
    "rule",
    [
        join("NOT FOLLOWED BY", "", "1 h").replace("/r", "/r[@v > #]"),
        join("NOT FOLLOWED BY", "new > old + #", "1 h"),
        join("NOT PRECEDED BY", "new > old + #", "1 h"),
        join("NEXT", "", "1 h").replace("/r", "/r[@v > #]"),
    ],
)
def test_a_partner_that_settles_only_some_subscriptions_visits_few_watches(rule: str) -> None:
    assert_flat("number", *(rule.replace("#", limit) for limit in ("1", "9", "9999")), join("NEXT", "", "1 h"))


def test_a_key_that_many_patterns_share_has_an_index() -> None:
    rule = join("FOLLOWED BY", "new < old", "1 h")
    assert_flat("number", *(rule.replace("/l", f"/l[@k != 'x{n}']") for n in range(20)))


def test_a_rare_partner_is_found_without_walking_the_other_documents_of_its_key() -> None:
    assert_flat("number", join("JOIN", "", "1 h").replace("/l", "/l[@v = '0']"))


def test_constants_on_both_sides_of_all_values_rule_them_out() -> None:
    assert_flat("number", *(join("FOLLOWED BY", f"old + 9 = {limit}", "1 h") for limit in (1, 9999)))


@pytest.mark.parametrize(
    "rule",
    [
        join("FOLLOWED BY", "", "1 h") + " QUIET{a, old, 1 h}",
        join("JOIN", "", "1 h").replace("a = b", "lower-case(a) = lower-case(b)") + QUIET,
        f"SELECT <up>{{number($new) - number($old), upper-case($a)}}</up> FROM {join('JOIN', '', '1 h')}{QUIET}",
    ],
)
def test_suppressed_pairs_are_skipped_with_several_keys_and_calculations(rule: str) -> None:
    assert_flat("text", rule)


@pytest.mark.parametrize(
    ("kind", "band"),
    [
        ("scattered", "new > old - 0.# and new < old + 0.#"),
        ("scattered", "new - old = 0.# or new = 'void'"),
        ("code", "abs(number(substring(new, 6)) - number(substring(old, 6))) < 0.#"),
    ],
)
def test_a_narrow_band_is_searched_in_the_order_of_values(kind: str, band: str) -> None:
    assert_flat(kind, *(join("JOIN", band.replace("#", width), "1 h") for width in "15"))


def test_a_narrow_band_leaves_room_in_the_cache_for_other_joins() -> None:
    broker = Broker(BrokerSettings(joins=JoinSettings(state_bytes=3_000_000)))
    band = "/t[@k->a][@v->old] FOLLOWED BY{a = b WHERE abs(new - old) < 0.1, 1 h} /t[@k->b][@v->new]"
    broker.register("band", band, language="xscl")
    broker.register("texts", join("FOLLOWED BY", "lower-case(old) = lower-case(new)", "1 h"), language="xscl")
    broker.publish_many(
        Document(f"t{n}", f"<t k='B' v='{VALUES['scattered'](n)}'/>", timestamp=at(n - 500)) for n in range(500)
    )
    early, late = work(broker, "code", 0, 200), work(broker, "code", 200, 500)
    assert late < 1.5 * early


@pytest.mark.parametrize(
    ("kind", "first", "rest"),
    [
        ("code", "FOLLOWED BY", "FOLLOWED BY{a = c WHERE v = 'void', 1 h}"),
        ("code", "FOLLOWED BY", "FOLLOWED BY{a = c WHERE v = old, 1 h}"),
        ("code", "FOLLOWED BY", "JOIN{b = c WHERE lower-case(v) = lower-case(new), 1 h}"),
        ("number", "JOIN", "FOLLOWED BY{a = c WHERE 2 * v < old + new, 1 h}"),
        ("number", "PRECEDED BY", "PRECEDED BY{a = c WHERE v > new + 5, 1 h}"),
        ("number", "JOIN", "FOLLOWED BY{a = c, 30 min TO 1 h}"),
        ("number", "FOLLOWED BY", "FOLLOWED BY{a = c, 0.5 s}"),
        ("scattered", "FOLLOWED BY", "FOLLOWED BY{a = c WHERE abs(v - old) < 0.1, 1 h}"),
        ("number", "FOLLOWED BY", "FOLLOWED BY{a = d, 1 h} /r[@k->d] FOLLOWED BY{a = c WHERE v < old, 1 h}"),
    ],
)
def test_a_last_step_that_rejects_its_documents_needs_no_pairs(kind: str, first: str, rest: str) -> None:
    broker = broker_with(f"{join(first, '', '1 h')} {rest} /l[@k->c][@v->v]")
    work(broker, kind, 0, 100)
    units = broker.stats()["join_state_units"]
    early, late = work(broker, kind, 100, 300), work(broker, kind, 300, 900)
    assert late < 1.5 * early
    assert broker.stats()["join_state_units"] <= units + 2 * 800


@pytest.mark.parametrize("seed", [28, 58, 70, 78, 79])
def test_generated_joins_are_flat_on_a_busy_key(seed: int) -> None:
    assert_flat_on_busy_key(compose("xscl", seed))


@pytest.mark.parametrize(
    ("rule", "reason"),
    [
        (join("JOIN", "contains(new, old) and new > old + 5", "1 h"), None),
        (join("NEXT", "contains(new, old)", "1 h"), None),
        (join("JOIN", NEVER["code"].replace("#", "1"), "1 h") + QUIET, None),
        (f"SELECT <up>{{$new - $old}}</up> FROM {join('JOIN', '', '1 h')}{QUIET}", "SELECT may fail"),
        (join("FOLLOWED BY", "", "1 h") + " QUIET{old, 1 h}", "more than 8 values"),
        (join("FOLLOWED BY", "", "1 h") + " QUIET{new, 1 h}", None),
    ],
)
def test_registration_warns_of_a_join_that_needs_every_pair(rule: str, reason: str | None) -> None:
    warnings = Broker().register_many([("q", rule, "xscl")]).warnings
    assert [reason and reason in warning for warning in warnings] == [True] * bool(reason), warnings


def test_suppressed_pairs_are_skipped_after_next() -> None:
    steps = ("FOLLOWED BY", "PRECEDED BY")
    assert_flat("number", *(f"{join('NEXT', '', '1 h')} {step}{{b = c, 1 h}} /l[@k->c]{QUIET}" for step in steps))


@pytest.mark.parametrize(
    "rule",
    [
        join("NOT FOLLOWED BY", "ends-with(new, old)", "1 h"),
        join("NOT PRECEDED BY", "ends-with(new, old)", "1 h"),
        join("JOIN", "contains(new, old) or new > old + 5", "1 h"),
        join("FOLLOWED BY", "", "270 s") + " QUIET{old, 1 h}",
        join("FOLLOWED BY", "", "270 s") + " NOT FOLLOWED BY{a = c, 1 h} /end[@k->c]",
        join("FOLLOWED BY", "", "270 s") + " NEXT{a = c, 1 h} /end[@k->c]",
        join("FOLLOWED BY", "", "270 s") + " FOLLOWED BY{old = c, 1 h} /end[@k->c]",
    ],
)
def test_only_the_join_that_is_slow_on_a_busy_key_is_warned_of(rule: str, caplog: pytest.LogCaptureFixture) -> None:
    indexed = (join(operator, "new = old", "1 h") for operator in ("FOLLOWED BY", "NOT FOLLOWED BY", "NEXT"))
    broker = broker_with(rule, *indexed)
    work(broker, "code", 0, 200)
    assert not [warning for warning in broker.joins.for_owners if warning.kind == "hot_key"]
    work(broker, "code", 200, 300 if "270 s" in rule else 640)
    assert {subject for kind, subject in broker.joins.for_owners if kind == "hot_key"} == {"q0"}
    assert caplog.text.count("Add an equality to the key") == 1


def costs(rule: str, kind: str, count: int) -> tuple[float, int]:
    """The work for a reading, and the size of the state."""
    broker = broker_with(*(rule.replace("#", str(n + 1)) for n in range(count)))
    work(broker, kind, 0, 12)
    return work(broker, kind, 12, 20), broker.stats()["join_state_bytes"]


@combinations("FOLLOWED BY", "NEXT", "NOT FOLLOWED BY")
def test_conditions_with_any_constants_are_shared(operator: str, kind: str) -> None:
    rule = join(operator, NEVER[kind], "1 h")
    assert costs(rule, kind, 200)[0] < 3 * costs(rule, kind, 20)[0]


@pytest.mark.parametrize(
    "rule",
    [
        "/l[@k->a] QUIET{a, # h}",
        "/l[@v > -#][@k->a] QUIET{a, 1 h}",
        "SELECT <v>{xs:integer($v)}</v> FROM /l[@v > -#][@v < 99#][@v->v] QUIET{# h}",
        join("FOLLOWED BY", "", "1 h") + " QUIET{a, # h}",
        join("NOT FOLLOWED BY", "new < old", "2 s") + " QUIET{a, # h}",
        "/l[@k->a] GROUP{a, 1 s} HAVING count() > 0 QUIET{a, # h}",
    ],
)
def test_a_suppressed_result_costs_the_same_for_any_number_of_subscribers(rule: str) -> None:
    assert costs(rule, "number", 200) == costs(rule, "number", 2)


@pytest.mark.parametrize("operator", OPERATORS)
@pytest.mark.parametrize(
    ("left", "where", "window"),
    [
        ("/l[@v > -#]", "", "2 s"),
        ("/l", "new > old - 99#", "2 s"),
        ("/l", "new > old - 99# or new = 'w#'", "2 s"),
        ("/l[@k != 'k#']", "xs:decimal(new) > -# and new != -#", "2.# s"),
    ],
)
def test_suppressed_results_are_found_and_stored_once_for_all_constants(
    operator: str, left: str, where: str, window: str
) -> None:
    if operator.startswith("NOT"):
        where, window = f"not({where or 'true()'})", "2 s"
    rule = join(operator, where, window).replace("/l", left) + QUIET
    (few, small), (many, large) = costs(rule, "number", 40), costs(rule, "number", 400)
    assert many < 2 * few and large < 1.2 * small


@pytest.mark.parametrize("having", ["sum(v) > 0.#", "avg(v) > 0.# or min(v) < -#"])
def test_totals_with_any_constants_share_their_quiet_periods(having: str) -> None:
    rule = f"/l[@k->a][@v->v] GROUP{{a, 1 s}} HAVING {having}{QUIET}"
    broker = broker_with(*(rule.replace("#", str(n + 1)) for n in range(200)))
    work(broker, "number", 0, 20)
    assert broker.stats()["join_state_quiet_periods"] == 1


@pytest.mark.parametrize("having", ["count() < 1", "avg(v) > 99#", "count() < 99#", "max(v) < -# or sum(v) > 9999#"])
def test_totals_with_windows_of_their_own_share_a_series(having: str) -> None:
    rule = f"/l[@k->a][@v->v] GROUP{{a, 5.# s}} HAVING {having}"
    (few, small), (many, large) = costs(rule, "number", 20), costs(rule, "number", 200)
    assert many < 2 * few and large < 2 * small


def test_averages_that_are_registered_one_by_one_are_searched_together() -> None:
    broker, spent = broker_with(), []
    for n in range(100):
        broker.register(f"q{n}", f"/l[@v->v] GROUP{{1 h}} HAVING avg(v) > {1000 + n}", language="xscl")
        spent.append(work(broker, "number", 2 * n, 2 * n + 2))
    assert spent[-1] < 1.5 * spent[10]
