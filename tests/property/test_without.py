"""`sx:without` on random documents: against a recursive function in Saxon, in shared plans, and across sites."""

from collections import Counter
from datetime import UTC, datetime

from sardonyx import Broker, BrokerSettings, Document, Subscription
from sardonyx.routing import Network
from tests.property.profiles import SEED, rounds
from tests.routing.hops import told_by, travel
from tests.support.drivers import engine
from tests.support.generators.pick import Pick, RandomPick
from tests.support.oracles import saxon

NAMESPACES = {"p": "urn:p"}
RECURSIVE_FUNCTION = """
declare copy-namespaces preserve, no-inherit;
declare function local:without($nodes as node()*, $removed as node()*) as node()* {
    for $node in $nodes
    where empty($node intersect $removed)
    return typeswitch ($node)
        case document-node() return document { local:without($node/node(), $removed) }
        case element() return element { node-name($node) } {
            for $prefix in in-scope-prefixes($node)
            return namespace { $prefix } { namespace-uri-for-prefix($prefix, $node) },
            local:without(($node/@*, $node/node()), $removed)
        }
        default return $node
};
declare function local:checked($nodes as node()*, $removed as node()*, $loose as node()*, $own as xs:boolean) {
    if (some $node in $nodes satisfies
        let $inside := $node/descendant-or-self::node()/(. | @*)
        let $gone := $removed intersect $inside
        return exists((($loose | $nodes/@*[$own]) intersect $inside)[empty(ancestor-or-self::node() intersect $gone)]))
    then error() else local:without($nodes, $removed)
};
"""

NAMES = ("a", "b", "img", "p:a", "p:img", "q:b")
DECLARATIONS = ("xmlns='urn:d'", "xmlns=''", "xmlns:p='urn:other'", "xmlns:q='urn:p'", "xmlns:unused='urn:unused'")
ATTRIBUTES = ("k='1'", "id='x &amp; y'", "p:id='2'", "xml:lang='en'")
LEAVES = ("one", "two ", " ", "&lt;é&amp;", "<![CDATA[<c>]]>", "<!--note-->", "<?target data?>")

ORIGINALS = ("/*", "/*/*", "//*:a", "//b", "//p:a", "/*/*[@k = '1']", "//*[*:img]", "/*/*/node()", "/nothing")
# Each of these follows a variable or the context item.
REMOVED = (
    "//img",
    "//*:img",
    "//p:*",
    "/*[1]",
    "//*:a/*:b",
    "//*[@k = '1']",
    "//*[not(node())]",
    "//@id",
    "//@*:id",
    "/@*",
    "//text()",
    "//text()[2]",
    "//comment()",
    "//processing-instruction()",
    "//node()[last()]",
    "//(*:b | @k)",
    "/self::*[@id]",
    "/..",
    "/following::*:img",
)
FORMS = (
    "sx:without(., {from_context})",
    "sx:without({originals}, {from_context})",
    "sx:without(reverse(({originals}, /*/*)), {from_context})",
    "{originals}/sx:without(., {from_context})",
    "for $n in {originals} return sx:without($n, {from_variable})",
    "for $n in {originals} return sx:without($n, {from_context})",
    "for $n in {originals} return <r xmlns:q='urn:r'>a{{sx:without($n, {from_variable})}}b</r>",
    "for $n in {originals} return <r>{{sx:without(($n/@*, $n/node()), {from_variable})}}</r>",
    "for $n in {originals} let $copy := sx:without($n, {from_variable}) return <r text='{{$copy}}'>{{$copy}}</r>",
    "for $n in {originals} where contains(sx:without($n, {from_variable}), 'one') return name($n)",
    "for $n in {originals} return deep-equal(sx:without($n, {from_variable}), $n)",
    "for $n in {originals} order by string(sx:without($n, {from_variable})) return name($n)",
)


def random_element(pick: Pick, levels: int) -> str:
    name = pick.of(NAMES)
    declaration = pick.of(DECLARATIONS) if pick.chance(25) else ""
    attributes = " ".join(attribute for attribute in ATTRIBUTES if pick.chance(30))
    children = (
        random_element(pick, levels - 1) if levels and pick.chance(55) else pick.of(LEAVES)
        for _ in range(pick.below(5))
    )
    return f"<{name} {declaration} {attributes}>{''.join(children)}</{name}>"


def random_document(pick: Pick) -> str:
    prolog = pick.of(("", "<!--before-->", "<?target before?>"))
    default_namespace = pick.of(("", "xmlns='urn:d'"))
    content = " ".join(random_element(pick, 3) for _ in range(3))
    return f"{prolog}<root xmlns:q='urn:q' xmlns:p='urn:p' {default_namespace} id='0'>{content}</root>"


def random_query(pick: Pick, *, for_saxon: bool = False) -> str:
    """For Saxon, a call also gets its parts in every namespace, and whether `./@*` means those of the copied nodes."""
    paths = [pick.of(REMOVED) for _ in range(1 + pick.below(3))]
    separator = pick.of((" | ", ", "))

    def parts(start):
        exact = f"({separator.join(start + path for path in paths)})"
        loose = exact.replace("//img", "//*:img").replace("@id", "@*:id")
        return f"{exact}, {loose}, {str(start == '.' and '/@*' in paths).lower()}()" if for_saxon else exact

    return pick.of(FORMS).format(originals=pick.of(ORIGINALS), from_context=parts("."), from_variable=parts("$n"))


@rounds(300, 10_000)
def test_it_equals_a_recursive_function_in_saxon(count: int) -> None:
    shortened_results = missed_parts = 0
    for seed in range(SEED, SEED + count):
        pick = RandomPick(seed)
        query = random_query(pick)
        # After `/`, the order of nodes from different trees depends on the implementation. After `!`, it is defined.
        body = random_query(RandomPick(seed), for_saxon=True).replace("/sx:without", " ! sx:without")
        body = body.replace("sx:without", "local:checked")
        recursive = saxon.Query(RECURSIVE_FUNCTION + body, NAMESPACES)
        for payload in (random_document(pick) for _ in range(4)):
            ours = engine.evaluate(query, payload, NAMESPACES)
            theirs = recursive.run(payload)
            if (ours.error, theirs.error) == ("SXDY0001", "FOER0000"):
                missed_parts += 1
                continue
            assert ours.text is not None and theirs.text is not None, (query, payload, ours, theirs)
            assert saxon.same(ours.text, theirs.text, scopes=True), (query, payload, ours, theirs)
            shortened_results += 0 < len(ours.text) < len(payload)
    assert shortened_results > count > missed_parts > 0


@rounds(10, 500)
def test_all_strategies_give_the_results_of_the_evaluator(count: int) -> None:
    for seed in range(SEED, SEED + count):
        pick = RandomPick(seed)
        queries = {f"q{number}": random_query(pick) for number in range(40)}
        rows = [Subscription(key, query, "xquery", NAMESPACES) for key, query in queries.items()]
        brokers = {strategy: Broker(BrokerSettings(strategy=strategy)) for strategy in engine.STRATEGIES}
        assert not any(broker.register_many(rows).refused for broker in brokers.values())
        for payload in (random_document(pick) for _ in range(4)):
            expected = {
                key: engine.evaluate(query, payload, NAMESPACES).text
                for key, query in queries.items()
                if engine.evaluate(f"exists({query})", payload, NAMESPACES).text == "true"
            }
            failing = {key for key, query in queries.items() if engine.evaluate(query, payload, NAMESPACES).error}
            assert expected
            for strategy, broker in brokers.items():
                report = broker.publish(payload)
                assert {each.subscription_id: each.result for each in report} == expected, (seed, strategy)
                assert {letter.subscription_id for letter in report.dead_letters} == failing, (seed, strategy)


@rounds(120, 10_000, few=60)
def test_sites_give_the_results_of_one_broker(count: int) -> None:
    forms: Counter[str] = Counter()
    for seed in range(SEED, SEED + count):
        pick = RandomPick(seed)
        broker = Broker()
        network = Network([("a", "b"), ("b", "c"), ("b", "d")], aggregate=pick.chance(50))
        subscriptions = [Subscription(site, random_query(pick), "xquery", NAMESPACES) for site in "cd"]
        for subscription in subscriptions:
            broker.register(subscription)
            network.register(subscription.subscription_id, subscription)
        # Large images make it worthwhile to send less than the whole document.
        payload = random_document(pick).replace("</img>", "R0lG" * 300 + "</img>")
        document = Document("1", payload.encode(), arrival=datetime(2026, 5, 1, tzinfo=UTC))
        journey = travel(network, "a", document)
        assert journey.told == told_by(broker, [document]), (subscriptions, payload)
        for site in journey.links:
            forms["restructured" if journey.steps(site) else "projected" if journey.part(site) else "whole"] += 1
    assert forms.keys() == {"whole", "projected", "restructured"}, forms
