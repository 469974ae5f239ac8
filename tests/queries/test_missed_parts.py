"""`sx:without` gives no result if its parts miss a node only because of a namespace or the start of a path."""

from datetime import UTC, datetime

import pytest

from sardonyx import Broker, BrokerSettings, Document, errors
from tests.support.drivers import engine

NAMESPACES = {"pay": "urn:pay", "shop": "urn:shop"}
PLAIN = "<o><item/><pay><card n='4111'>4111</card></pay></o>"
IN_SHOP = PLAIN.replace("<o>", "<o xmlns='urn:shop'>")
IN_PAY = PLAIN.replace("<card ", "<card xmlns='urn:pay' ")
NEWER = PLAIN.replace("<card ", "<card xmlns='urn:pay:2' ")
TWO_CARDS = "<o><card xmlns='urn:pay'>4111</card><card xmlns='urn:points'>7</card></o>"


def published(query, payload, strategy):
    broker = Broker(BrokerSettings(strategy=strategy), namespaces=NAMESPACES)
    broker.register("q", query, language="xquery")
    return broker.publish(payload)


@pytest.mark.parametrize(
    ("query", "payload"),
    [
        ("sx:without(/*, //card)", IN_SHOP),
        ("sx:without(., //card | //*:cvv)", IN_PAY),
        ("sx:without(/*, //card)", "<o><card>1</card><card xmlns='urn:pay'>4111</card></o>"),
        ("sx:without(/*, //pay/*:card)", IN_SHOP),
        ("sx:without(/*, //*[card])", IN_PAY),
        ("sx:without(/*, //card/text())", IN_PAY),
        ("sx:without(/*, //(cvv | element(card)))", IN_PAY),
        ("sx:without(/*, //pay:card)", NEWER),
        ("sx:without(/*, //pay:card)", PLAIN),
        ("declare default element namespace 'urn:pay'; sx:without(/*, //card)", NEWER),
        ("sx:without(/*, //@card)", "<o xmlns:p='urn:pay' p:card='4111'/>"),
        ("sx:without(/*, //@pay:card)", "<o card='4111'/>"),
        ("sx:without(/*, card)", "<o><card>4111</card></o>"),
        ("sx:without(/*, /card)", PLAIN),
        ("sx:without(., pay/card)", IN_SHOP),
        ("sx:without(/o, @card)", "<o card='4111'/>"),
        ("sx:without(/*, /o/pay/card)", f"<envelope>{PLAIN}</envelope>"),
        ("for $p in //pay return sx:without($p, card)", PLAIN),
        ("sx:without(/shop:o, shop:pay/shop:card)", IN_SHOP),
        ("declare default element namespace 'urn:shop'; sx:without(/o, pay/card)", IN_SHOP),
        ("sx:without(/*, @*)", "<o card='4111'/>"),
        ("sx:without(/*, comment())", "<!--a--><o><!--4111--></o>"),
        ("sx:without(/*, */card)", PLAIN),
        ("sx:without(/*, ./(pay | cvv))", PLAIN),
        ("for $c in //card return sx:without($c, text())", PLAIN),
        ("/o/sx:without(., o/pay/card)", PLAIN),
        ("for $o in /o return sx:without($o, $o/o/pay/card)", PLAIN),
        ("sx:without(/*, for $c in card return $c)", PLAIN),
        ("let $c := //card for $p in /* group by $k := 1 return sx:without($p, $c)", IN_SHOP),
        ("/o/sx:without(pay, card)", PLAIN),
        ("for $p in //*:pay return sx:without($p, $p/card)", IN_SHOP),
        ("let $private := //card return sx:without(/*, $private)", IN_SHOP),
        ("let $private := card return /*/sx:without(., $private)", PLAIN),
        ("let $pay := //pay let $all := ($pay/cvv, $pay/*:card) return sx:without(/*, $all)", IN_SHOP),
        ("declare variable $private := //card; sx:without(/*, $private)", IN_SHOP),
        ("sx:without(/*, for $c in //card let $n := $c/@n where $n return $c)", IN_SHOP),
        ("sx:without(/*, if (//vip) then () else //card)", IN_SHOP),
        ("<text>{string(sx:without(/*, //card))}</text>", IN_SHOP),
    ],
)
def test_a_missed_part_is_a_dead_letter(query, payload):
    for strategy in engine.STRATEGIES:
        report = published(query, payload, strategy)
        (letter,) = report.dead_letters
        assert not report.notifications
        assert "only because of a namespace or the start of a path" in letter.message
        assert "4111" not in letter.message


@pytest.mark.parametrize(
    ("query", "payload", "result"),
    [
        ("sx:without(/*, //card)", PLAIN, "<o><item/><pay/></o>"),
        ("sx:without(/*, //*:card)", IN_PAY, "<o><item/><pay/></o>"),
        ("sx:without(/*, //card | /o/cvv | pin)", "<o><item/></o>", "<o><item/></o>"),
        ("sx:without(/*, //pay:card | //pay:*)", "<o><item/></o>", "<o><item/></o>"),
        ("sx:without(/*, //pay:card)", TWO_CARDS, '<o><card xmlns="urn:points">7</card></o>'),
        ("sx:without(/*/*[2], //pay:card)", TWO_CARDS, '<card xmlns="urn:points">7</card>'),
        ("sx:without(/*, //card | //pay:card)", IN_PAY, "<o><item/><pay/></o>"),
        ("sx:without(/*, //card | //pay)", IN_PAY, "<o><item/></o>"),
        ("sx:without(/*, //@id)", "<o id='1' xml:id='a'/>", '<o xml:id="a"/>'),
        ("sx:without(/*, */card)", "<o><card/><gift><card/></gift></o>", "<o><gift><card/></gift></o>"),
        ("sx:without(/o/item, //card)", IN_PAY, "<item/>"),
        ("sx:without(/o, /o/card)", "<o><card/><gift><card/></gift></o>", "<o><gift><card/></gift></o>"),
        ("/o/sx:without(., card)", "<o><card/><gift><card/></gift></o>", "<o><gift><card/></gift></o>"),
        ("sx:without(/o, //card[@n = 1])", "<o><card n='2'/></o>", '<o><card n="2"/></o>'),
        ("sx:without(/o, //*:card[namespace-uri() = ''])", "<o><card xmlns='u'/></o>", '<o><card xmlns="u"/></o>'),
    ],
)
def test_other_documents_pass(query, payload, result):
    for strategy in engine.STRATEGIES:
        report = published(query, payload, strategy)
        assert ([each.result for each in report], report.dead_letters) == ([result], ())


@pytest.mark.parametrize(
    ("parts", "payload"), [("$o//card", IN_SHOP), ("$o//pay:card", NEWER), ("$o//pay:card", IN_PAY)]
)
def test_the_select_of_a_join(parts, payload):
    broker = Broker(namespaces=NAMESPACES)
    query = f"SELECT <r>{{sx:without($o, {parts})}}</r> FROM /*->o[.//@n->a] FOLLOWED BY{{a = b, 1 h}} /s[@m->b]"
    broker.register("q", query, language="xscl")
    at = datetime(2026, 5, 1, tzinfo=UTC)
    report = broker.publish_many([Document("o", payload, None, at), Document("s", "<s m='4111'/>", None, at)])
    results = ["<r><o><item/><pay/></o></r>"] if payload == IN_PAY else []
    assert ([each.result for each in report], len(report.dead_letters)) == (results, 1 - len(results))


@pytest.mark.parametrize(
    ("query", "payload", "result"),
    [
        ("/o/* except //card", PLAIN, None),
        ("<o>{/o/(@* | *) except //card}</o>", PLAIN, None),
        ("for $o in /* return <o>{$o/* except $o/pay}</o>", IN_SHOP, None),
        ("/o/(* except .//card)", "<o><item/><card>4111</card></o>", "<item/>"),
        ("/o/(* except card)", "<o><card/><gift><card/></gift></o>", "<gift><card/></gift>"),
        ("count(/o/* except //card)", PLAIN, "2"),
        ("//s except //s//s", "<s><s/></s>", "<s><s/></s>"),
    ],
)
def test_except_gives_no_child_that_holds_a_node_which_it_names(query, payload, result):
    for strategy in engine.STRATEGIES:
        report = published(query, payload, strategy)
        assert [each.result for each in report] == ([result] if result else [])
        assert ["use sx:without" in letter.message for letter in report.dead_letters] == ([] if result else [True])


def test_a_filter_may_have_any_except():
    broker = Broker()
    broker.register_many([("new", "/o except //card", "xpath3")])
    broker.register_many([("stored", "/o except //card", "xpath3")], stored=True)
    assert broker.match(PLAIN) == ["new", "stored"]


def test_parts_that_grow_with_each_variable_are_refused():
    variables = "".join(f"let $v{n + 1} := ($v{n}, $v{n}, $v{n}) " for n in range(14))
    with pytest.raises(errors.SubscriptionError, match="too many `let` variables"):
        Broker().register("q", f"let $v0 := //card {variables} return sx:without(/*, $v14)", language="xquery")
