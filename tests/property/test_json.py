"""JSON documents give the trees and the answers of Python's `json` with lxml, and are refused when `json` refuses."""

import itertools
import json
import re
from datetime import UTC, datetime

import pytest
from lxml import etree

from sardonyx import Broker, BrokerSettings, Document, Limits, Subscription, _core, json_as_xml
from sardonyx.errors import DocumentError
from sardonyx.settings import MatcherName
from tests.property.profiles import SEED, rounds
from tests.support.generators.pick import Pick, RandomPick
from tests.support.oracles.json_mapping import tree_of

JSON = Limits(json_documents=True)
KEYS = ("a", "b", "c", "item", "json", "null", "xmlns", "xml:a", "", "_x_", "@a", "1", "max_x", "k" * 40)
PIECES = (
    *("a", "1", " ", "_", "x", "_x0020", "_x0041_", ":", "&", "<", "]]>", "?>", "é", "\u00b7", "🙂", "word " * 9),
    *("\ufeff", "\uffff", "\U000f0000", "\x7f", "\\n", "\\r", "\\t", "\\b", "\\f", '\\"', "\\\\", "\\/", "\\u0000"),
    *("\\u0061", "\\uFFFE", "\\ud83d", "\\uDE42"),
)
NOISE = (*'{}[],:"\\ \n\x01-+.eE0u&', "NaN", "null", "é", "")
FILTERS = (
    *("/json/a", "//a[b]", "/json[not(a)]", "//*[@null]", "//item/item", "/json/*[2]", "//_x0040_a", "//a[. = '']"),
    *("//*[not(*)][. > 0][. < 1]", "/json[a > 5]", "//b[. = 'true']", "/json[a != b]", "//c[contains(., 'word')]"),
    *("//*[processing-instruction('null') = 'a']", "/json[count(a) > 1]", "//_x_", "//xmlns", "//a[text()]"),
)
OTHERS = (
    Subscription("copy", "<r>{/json/node()}</r>", "xquery"),
    Subscription("modern", "/json[some $a in .//a satisfies number($a) lt 1e-2]", "xpath3"),
    Subscription("join", "/json->x[a->v] FOLLOWED BY{v = w, 1 h} /json->y[b->w]", "xscl"),
)


def random_string(pick: Pick) -> str:
    return '"' + "".join(pick.of(PIECES) for _ in range(pick.below(5))) + '"'


def random_number(pick: Pick) -> str:
    whole = pick.of(("", "-")) + pick.of(("0", "7", "10", "123", "9007199254740993123456789"))
    exponent = pick.of(("e", "E", "e+", "e-", "E-0")) + pick.of(("0", "1", "2", "3", "8", "25", "300"))
    return whole + pick.of(("", "", ".0", ".5", ".050", ".000")) + (exponent if pick.chance(40) else "")


def random_json(pick: Pick, depth: int = 0) -> str:
    def spaced(text: str) -> str:
        return pick.of(("", "", " ", "\r\n\t")) + text + pick.of(("", "", " "))

    def key() -> str:
        return spaced(random_string(pick) if pick.chance(15) else f'"{pick.of(KEYS if pick.chance(30) else "abc")}"')

    kind = pick.below(3) if depth == 0 else pick.below(9) if depth < 4 else 3 + pick.below(6)
    if kind < 3:
        members = [random_json(pick, depth + 1) for _ in range(pick.below(5))]
        inside = ",".join(f"{key()}:{each}" if kind else each for each in members) or spaced("")
        return spaced(f"{{{inside}}}" if kind else f"[{inside}]")
    words = ("true", "false", "null", "null")
    return spaced(random_string(pick) if kind < 5 else random_number(pick) if kind < 8 else pick.of(words))


def canonical(element: etree._Element) -> bytes:
    return etree.tostring(element, method="c14n")


@rounds(1_500, 200_000)
def test_trees_and_refusals_are_those_of_the_oracle(count: int) -> None:
    refused = 0
    for seed in range(SEED, SEED + count):
        pick = RandomPick(seed)
        text = random_json(pick)
        if pick.chance(40):
            at = len(text) - pick.below(len(text.lstrip()))
            text = text[:at] + pick.of(NOISE) + text[at + pick.below(2) :]
        encoding = pick.of((None, "utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be"))
        payload = text if encoding is None else text.encode(encoding)
        assert _core.is_json(payload), seed
        try:
            expected = tree_of(text)
        except ValueError:
            refused += 1
            with pytest.raises(DocumentError):
                json_as_xml(payload)
        else:
            assert canonical(etree.fromstring(json_as_xml(payload))) == canonical(expected), (seed, text)
    assert count / 10 < refused < count / 2


@rounds(200, 20_000)
def test_nodes_stand_where_their_values_do(count: int) -> None:
    for seed in range(SEED, SEED + count):
        text = random_json(RandomPick(seed))
        extents = _core.Document.parse(text, JSON.for_core()).extents("//*")
        for element, extent in zip(tree_of(text).iter("*"), extents, strict=True):
            assert extent is not None
            (alone,) = tree_of(f"[{text[slice(*extent)]}]")
            alone.tag = element.tag
            assert etree.tostring(alone) == etree.tostring(element), (seed, text)


def test_different_keys_have_different_names() -> None:
    pieces = ("_", "x", "0020", "005F", " ", "_x")
    keys = {"".join(each) for length in range(6) for each in itertools.product(pieces, repeat=length)}
    names = re.findall(r"<([^/]+)/>", json_as_xml(json.dumps(dict.fromkeys(keys, ""))).removeprefix("<json>"))
    assert len(set(names)) == len(keys)


@rounds(120, 3_000, few=120)
@pytest.mark.parametrize("matcher", ["inverted", "xpush", "naive"])
def test_answers_are_those_for_the_tree_of_the_oracle(matcher: MatcherName, count: int) -> None:
    ours, theirs = Broker(BrokerSettings(limits=JSON), matcher), Broker(matcher="naive")
    for broker in (ours, theirs):
        assert not broker.register_many([*zip(FILTERS, FILTERS, strict=True), *OTHERS]).refused
    notified = set()
    for seed in range(SEED, SEED + count):
        text, time = random_json(RandomPick(seed)), datetime.fromtimestamp(seed * 60, UTC)
        tree = tree_of(text)
        found = list(ours.publish(Document(str(seed), text.encode(), timestamp=time)))
        as_xml = Document(str(seed), etree.tostring(tree, encoding="unicode"), timestamp=time)
        assert found == list(theirs.publish(as_xml)), (seed, text)
        ids = {each.subscription_id for each in found}
        assert ids.intersection(FILTERS) == {query for query in FILTERS if tree.xpath(query)}, (seed, text)
        assert all(etree.fromstring(each.result) is not None for each in found if each.result)
        notified |= ids
    assert notified == set(ours)
