"""A refusal shows what to write instead, and what it shows does what the refused feature would have done."""

import json
import re
from pathlib import Path

import pytest

from sardonyx import Broker, errors
from tests.support.drivers import engine
from tests.support.oracles import saxon

SOURCE = Path(__file__).parents[2] / "rust" / "query" / "src" / "syntax" / "xquery" / "alternatives.rs"
DOCUMENT = b"<r><price>2</price><price>3</price><price>1</price></r>"
SCOPE = "let $x := /r/price[1], $items := /r/price return "
JSON = "serialize(string($x), map {'method': 'json'})"

# Refused queries, each with the meaning of the example in its refusal.
REFUSED = (
    f"declare function local:f($p) {{ $p * 2 }}; {SCOPE}local:f($x)",
    "function($p) { $p * 2 }($x)",
    "try { xs:integer($x) } catch * { 0 }",
    "let $n as xs:integer := count($items) return $n",
    "typeswitch ($x) case element() return 'element' default return 'other'",
    "fn:for-each($items, function($p) { $p * 2 })",
    "filter($items, function($p) { $p > 1 })",
    "format-integer(xs:integer($x), '000')",
    "node-name($x)",
    "string(trace($x, ''))",
    "substring-before($x || 'A', 'a', 'http://www.w3.org/2005/xpath-functions/collation/html-ascii-case-insensitive')",
    "xs:int($x) instance of xs:int",
    "xs:anyURI($x)",
    "xs:token($x)",
    "$x instance of element(price)",
    "``[price: `{$x}`]``",
    "sort($items)",
    JSON,
    "map {'1': 'one', '2': 'two'}(string($x))",
    "array {$x, $items}(2)",
    "let $values := for $i in $items return <v>{$i * 2}</v> return <total>{sum($values/text())}</total>",
    "for $i in $items order by $i count $n return $n * $i",
    "for tumbling window $w in $items start at $n when $n mod 2 = 1 return sum($w)",
    "for $i allowing empty in $items return string($i)",
    "element {QName('urn:example', name($x))} {}",
    "document { $x }",
    f"declare option local:any 'x'; {SCOPE}$x",
)

# The same where Saxon has no answer.
EXPECTED = {
    "format-date(xs:date('2026-03-04'), '[MNn]', 'de', (), ())": "März",
    "format-time(xs:time('12:00:00Z'), '[H01]:[m01]', (), (), 'Africa/Maputo')": "14:00",
    "format-number($x, '#.##0,00', 'german')": "2,00",
    "declare variable $limit external; $limit": "5",
    "copy $c := $x modify delete nodes ($c//*:name, $c//@*:id) return $c": "<price>2</price>",
    "sx:without(<r>{$x}</r>, $x//*:name | $x//comment())": "<r><price>2</price></r>",
}

# What following the advice gives, where it is in words.
IN_WORDS = {"trace": "string($x)", "document": "$x", "option": "$x"}


def _whole(query: str) -> str:
    return query if query.startswith("declare") else SCOPE + query


def _advice(query: str) -> str:
    with pytest.raises(errors.UnsupportedError) as caught:
        Broker().register("q", _whole(query), language="xquery")
    advice = caught.value.message.partition(".md); ")[2]
    assert advice, caught.value.message
    return advice


def _example(query: str) -> str:
    shown = re.findall(r"`([^`]+)`", _advice(query))
    (example,) = shown or [rewritten for word, rewritten in IN_WORDS.items() if word in query]
    return str(example)


@pytest.mark.parametrize("query", [*REFUSED, *EXPECTED])
def test_the_example_does_what_was_refused(query: str) -> None:
    expected = EXPECTED.get(query) or saxon.run(_whole(query), DOCUMENT).text
    broker = Broker()
    assert not broker.register_many([("q", _whole(_example(query)), "xquery")]).refused
    assert broker.transform(DOCUMENT) == {"q": expected}


def test_every_example_is_run() -> None:
    code = "\n".join(line for line in SOURCE.read_text(encoding="utf-8").splitlines() if not line.startswith("//"))
    assert len({_advice(query) for query in [*REFUSED, *EXPECTED] if "`" in _advice(query)}) == code.count("`") // 2


def test_the_example_for_json_escapes_what_it_must() -> None:
    result = engine.evaluate(_whole(_example(JSON)), '<r><price>a "b" \\ &lt;c&gt; &amp;\né</price></r>').text
    assert json.loads(result or "") == 'a "b" \\ <c> & é'


def test_filters_get_no_advice_that_only_xquery_can_follow() -> None:
    with pytest.raises(errors.UnsupportedError, match=r"xpath3\.md\)(?!;)"):
        Broker().register("q", "sort(//a)[1] = 'x'", language="xpath3")
