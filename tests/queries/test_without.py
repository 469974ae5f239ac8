"""`sx:without`, the refusals that point to it, and the refusal of an `except` that was meant to do its job."""

import re
from datetime import UTC, datetime

import pytest

from sardonyx import Broker, BrokerSettings, Document, Limits, Subscription, _core, errors
from tests.support.drivers import engine

RECORD = '<r id="7"><p k="1">to<img>x</img>day<!--c--><?t d?></p><p><name>Ada</name></p></r>'


def refusal(query: str, language: str = "xquery") -> errors.SubscriptionError:
    with pytest.raises(errors.SubscriptionError) as caught:
        Broker().register("q", query, language=language)
    return caught.value


def warnings_of(query: str, language: str = "xquery") -> list[str]:
    report = Broker().register_many([("q", query, language)])
    assert not report.refused
    return list(report.warnings)


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("sx:without(., .//img | .//p/name)", '<r id="7"><p k="1">today<!--c--><?t d?></p><p/></r>'),
        ("sx:without(/r/p[1], //@* | //comment() | //processing-instruction())", "<p>to<img>x</img>day</p>"),
        ("sx:without(/r, (//text(), //p, //p, //img))", '<r id="7"/>'),
        ("sx:without(/, ())", RECORD),
        ("sx:without(/, /r)", ""),
        ("<n>{sx:without(/, /r), /r/@id}</n>", '<n id="7"/>'),
        ("sx:without(//name, /r/p | /r/@id | //img)", "<name>Ada</name>"),
        ("sx:without(/r/p, /r/p[1])", "<p><name>Ada</name></p>"),
        ("sx:without((//name, //img, //name), //img/text())", "<name>Ada</name><img/><name>Ada</name>"),
        ("<n>{sx:without(//@*, //@k)}</n>", '<n id="7"/>'),
        ("string-join(sx:without(/r/p[1]/node(), //img), '|')", "to|day|c|d"),
        ("/r/p[2] => sx:without(//name)", "<p/>"),
        ("sx:without(/, ()) instance of document-node(), sx:without(/r, ()) instance of element()", "true true"),
        ("string(sx:without(/, //img))", "todayAda"),
        ("deep-equal(sx:without(/r/p[1], //img | //@k), <p>today</p>), deep-equal(sx:without(/, ()), /)", "true true"),
        ("for $word in ('', 'x') return sx:search(sx:without(/r, //img[$word]), 'today')", "false true"),
        ("sx:search(sx:without(/r, //name), 'Ada', ''), sx:search(sx:without(/r, //img), 'Ada', '')", "false true"),
        ("sx:without(/nothing, error())", None),
        ("sx:without(/r, /r)", None),
    ],
)
def test_results(query: str, expected: str | None) -> None:
    assert engine.evaluate(query, RECORD).text == (expected or "")
    for strategy in engine.STRATEGIES:
        index = engine.transformations([{"subscription_id": "q", "query": query}], strategy=strategy)
        assert dict(index.transform(RECORD)).get("q") == expected, strategy


@pytest.mark.parametrize(
    ("query", "code"),
    [
        ("sx:without(/r, 'name')", "XPTY0004"),
        ("sx:without(string(/r), //name)", "XPTY0004"),
        ("sx:without(/r, //p[name > 1])", "FORG0001"),
        ("sx:without(/r[p > 1], //name)", "FORG0001"),
        ("sx:without(/r/@id, ())", "SENR0001"),
    ],
)
def test_errors_give_no_result(query: str, code: str) -> None:
    broker = Broker()
    broker.register("q", query, language="xquery")
    with pytest.raises(errors.DynamicError, match=code):
        broker.transform(RECORD)


def test_a_copy_keeps_the_namespace_declarations_as_they_are_written() -> None:
    payload = '<r xmlns="urn:d"><z:a xmlns:z="urn:z" xmlns:b="urn:b" xmlns=""><img/><c z:k="b:v"/></z:a></r>'
    assert engine.evaluate("sx:without(., //img)", payload).text == payload.replace("<img/>", "")


@pytest.mark.parametrize(
    "query",
    [
        "sx:without(/r, //img)/p",
        "let $copy := sx:without(/r, //img) return $copy//name",
        "sx:without(/r/p, //img)[name]",
        "/r/sx:without(., //img)/p",
        "name(sx:without(/r, //img))",
        "sx:without(/r, //img) is /r",
        "sx:without(/r, //img) | /r",
    ],
)
def test_a_copy_cannot_be_inspected(query: str) -> None:
    assert "paths into constructed nodes" in refusal(query).message


@pytest.mark.parametrize(
    "query",
    [
        "sx:without(<all>{/r}</all>, //name)",
        "sx:without(sx:without(/r, //img), //name)",
        "let $name := <name/> return sx:without(/r, $name)",
        "<all>{/r}</all> ! sx:without(., ())",
    ],
)
def test_constructed_arguments_are_refused(query: str) -> None:
    assert "remove all parts in one call" in refusal(query).message


@pytest.mark.parametrize(
    "query",
    [
        "declare function local:copy($n) { element {name($n)} {$n/*[not(self::img)] ! local:copy(.)} }; local:copy(/*)",
        "copy $c := /r modify delete nodes $c//img return $c",
    ],
)
def test_other_ways_to_remove_nodes_point_to_the_function(query: str) -> None:
    refused = refusal(query)
    assert refused.kind == "unsupported"
    assert "sx:without(" in refused.message


def test_copy_is_still_a_name() -> None:
    assert engine.evaluate("for $c in copy return $c/copy", "<copy><copy/></copy>").text == "<copy/>"


@pytest.mark.parametrize(
    ("language", "query"),
    [
        ("xpath", "sx:without(/r, //img)"),
        ("xpath3", "sx:without(/r, //img)"),
        ("xscl", "/r[sx:without(., img)][k->a] JOIN{a = b, 1 h} /s[k->b]"),
    ],
)
def test_conditions_are_told_that_it_needs_xquery(language: str, query: str) -> None:
    assert re.search(r"sx:without\(\).*xquery", refusal(query, language).message, re.IGNORECASE)


def test_the_constructor_of_a_join_may_call_it() -> None:
    broker = Broker()
    query = (
        "SELECT <pair>{sx:without($record, $name | $record//img | $record//@k), sx:without($bill, $bill/@card)}</pair> "
        "FROM /r->record[@id->a][.//name->name] FOLLOWED BY{a = b, 1 h} /bill->bill[@for->b]"
    )
    broker.register("q", query, language="xscl")
    documents = [
        Document(str(minute), payload, timestamp=datetime(2026, 5, 1, 12, minute, tzinfo=UTC))
        for minute, payload in enumerate([RECORD, '<bill for="7" card="4111"/>'])
    ]
    (notification,) = broker.publish_many(documents)
    assert notification.result == '<pair><r id="7"><p>today<!--c--><?t d?></p><p/></r><bill for="7"/></pair>'


def test_explain_names_the_function() -> None:
    explanation = Broker().explain(Subscription("q", "for $p in /r/p return sx:without($p, $p/*)", "xquery"), RECORD)
    assert explanation.matched
    assert re.search(r"evaluate\W+sx:without", str(explanation))


@pytest.mark.parametrize(
    "form",
    [
        "sx:without(/r[@id = '{}'], //img)",
        "sx:without(/r[xs:integer(@id) = {}], //img)",
        "/r[@id = '{}']/sx:without(., .//img)",
        "for $r in /r where $r/@id = '{}' return sx:without($r, $r//img)",
    ],
)
def test_only_plans_with_something_to_copy_run(form: str) -> None:
    index = engine.transformations({"subscription_id": str(n), "query": form.format(n)} for n in range(50))
    assert [key for key, _ in index.transform(RECORD)] == ["7"]
    assert index.profile_transformations([_core.Document.parse(RECORD)])["candidates"] == 1


def transform_within(limits: Limits, query: str, payload: str) -> str:
    broker = Broker(BrokerSettings(limits=limits))
    broker.register("q", query, language="xquery")
    return broker.transform(payload)["q"]


def test_the_deepest_document_is_copied() -> None:
    depth = 65_533
    payload = "<a>" * depth + "x<img/>" + "</a>" * depth
    assert transform_within(Limits(depth=depth + 1), "sx:without(., //img)", payload) == payload.replace("<img/>", "")


@pytest.mark.parametrize(
    "query",
    [
        "sx:without(/r/p, //img)",
        "for $p in /r/p return sx:without($p, $p//img)",
        "for $p in /r/p return sx:without($p, //img | //@k)",
    ],
)
def test_many_records_take_linear_work(query: str) -> None:
    records = 2_000
    payload = f"<r>{'<p>a<img/></p>' * records}</r>"
    assert transform_within(Limits(cost_limit=200 * records), query, payload) == "<p>a</p>" * records


@pytest.mark.parametrize(
    ("limits", "query"),
    [
        (Limits(output_bytes=1_000), "sx:without(., //img)"),
        (Limits(cost_limit=1_000), "sx:without(., //p)"),
        # The copy has no text, so only its nodes can be charged.
        (Limits(cost_limit=500_000), "let $c := sx:without(., //img) return (1 to 1000) ! concat($c, .)"),
    ],
)
def test_limits_apply(limits: Limits, query: str) -> None:
    payload = f"<r><img/>{'<p/>' * 2_000}</r>"
    assert transform_within(Limits(), query, payload)
    with pytest.raises(errors.EvaluationError) as caught:
        transform_within(limits, query, payload)
    assert caught.value.kind == "cost_limit"


@pytest.mark.parametrize(
    ("form", "left", "right"),
    [
        ("{}", "/*", "//name"),
        ("{}", "/*", "//*:name"),
        ("{}", "/r", "//p/name"),
        ("{}", "/r", "/r/p/name"),
        ("{}", ".", ".//name"),
        ("{}", "//p", "//name"),
        ("{}", "/*", "(//name | //@id)"),
        ("{}", "/r/*", "(/r/head, /r/p/name)"),
        ("<all>{{{}}}</all>", "/r", "/r//(name | img)"),
        ("/r/({})", "*", "*/name"),
        ("for $p in //p return {}", "$p", "$p/name"),
        ("for $p in //p return {}", "$p", "//name"),
        ("let $r := /r return {}", "$r", "$r//name"),
    ],
)
def test_except_is_refused_with_advice_that_removes_the_nodes(form: str, left: str, right: str) -> None:
    query = form.format(f"{left} except {right}")
    assert "Ada" in (engine.evaluate(query, RECORD).text or "")
    (advice,) = re.findall(r"write `(sx:without\(.*\))`", refusal(query).message)
    corrected = form.format(advice)
    assert warnings_of(corrected) == []
    result = engine.evaluate(corrected, RECORD).text or ""
    assert "<p" in result
    assert "Ada" not in result


def test_except_is_refused_in_the_constructor_of_a_join() -> None:
    refused = refusal("SELECT <a>{$r except $r//name}</a> FROM /r->r[@id->a] JOIN{a = b, 1 h} /s[k->b]", "xscl")
    assert "write `sx:without($r, $r//name)`" in refused.message


@pytest.mark.parametrize("query", ["/r except p", "/r/(head | p) except //name", "/r/* except /r/@id"])
def test_an_except_that_can_never_remove_a_node_is_refused(query):
    assert "`except` leaves out only whole items" in refusal(query).message


def test_a_stored_except_loads_and_reports_its_refusal_in_place_of_each_result():
    broker = Broker()
    assert not broker.register_many([("q", "/r except //name", "xquery")], stored=True).refused
    report = broker.publish_many([RECORD, "<other/>"])
    (letter,) = report.dead_letters
    assert (len(report), "the query is refused" in letter.message) == (0, True)


@pytest.mark.parametrize(
    "query",
    [
        "* except name",
        ".//* except .//name",
        "//* except //name",
        "/r/(* except name)",
        "/r/(* except (name, id))",
        "/r/(* except .//name)",
        "/r/* except //name",
        "/r/node() except //comment()",
        "/r except //r[cancelled]",
        "/* except /r",
        "/* except //*[@draft]",
        "//p except //section//p",
        "//p except //note//*",
        "//p except //name/..",
        "//p[. except //p[name]]",
        "<r>{/r/(@* except @id)}</r>",
        "for $p in //p return <p>{$p/(@*, node()) except $p/name}</p>",
        "for $p in //p return $p/* except $p//name",
        "for $p in //p return //p except $p",
        "let $all := //section return $all except $all//section",
        "let $all := //* return $all except $all/*",
        "for $s in //section group by $k := $s/@k return $s except $s/*",
        "declare variable $drafts := //book[@draft] | //article[@draft]; //book except $drafts",
    ],
)
def test_a_correct_except_gets_no_warning(query: str) -> None:
    assert warnings_of(query) == []
