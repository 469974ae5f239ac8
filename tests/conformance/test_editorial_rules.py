"""Rules of the kind that journals check JATS articles with: patterns at every word, and the whole text per figure."""

import pytest

from sardonyx import Broker, BrokerSettings, Limits
from tests.support.shared_data import DATA, needs_data

pytestmark = [needs_data, pytest.mark.filterwarnings("ignore::UserWarning")]

_ENDINGS = "|".join(rf"\.{ending}/" for ending in ("info", "biz", "name", "museum", "aero", "coop"))
_ADDRESS = rf"^s?ftps?://(ftp\.)?[\-a-zA-Z0-9:%._~=]{{2,256}}\.[a-z]{{2,6}}[\-a-zA-Z0-9:;%_.~?/=]*|^urn:.|{_ENDINGS}"
_PHRASES = "|".join(
    f"({who} (has|have|had) (not )?(yet )?(checked|revised|added) (the|this|that) {what})"
    for who in ("we", "the editor")
    for what in ("draft", "placeholder", "template")
)
PATTERN_RULES = {
    "address": f"//(p | td | th)[some $word in tokenize(., ' ') satisfies matches($word, '{_ADDRESS}')]",
    "phrase": rf"//(p | td | th | title | xref | bold | italic | sub)[matches(lower-case(.), '(^|\s)({_PHRASES})')]",
}
UNCITED = """//(fig | table-wrap)[label][
    let $text := string-join(
        for $e in ancestor::article/(body | back)//*
        return if ($e/self::label or $e/ancestor::ref-list or $e/ancestor::sub-article or $e/self::xref) then ()
        else $e/text(), '')
    return matches($text, concat('see also ', replace(label[1], '[.()]', '')))]"""
ARTICLES = [DATA / "docs" / "jats-elife" / f"elife{number}.xml" for number in ("00007", "05031")]


@pytest.mark.parametrize("name", PATTERN_RULES)
def test_a_pattern_at_every_word_takes_a_small_part_of_the_budget(name: str) -> None:
    broker = Broker(BrokerSettings(limits=Limits(cost_limit=Limits().cost_limit // 50)))
    broker.register(name, PATTERN_RULES[name], language="xpath3")
    for article in ARTICLES:
        assert broker.match(article.read_bytes()) == []


def test_a_large_rule_set_gets_all_answers_by_default() -> None:
    rules = {
        f"{name} {at}": rule.replace("|", f"|x{at}|", 1) for name, rule in PATTERN_RULES.items() for at in range(15)
    }
    rules |= {"uncited": UNCITED, "cited": UNCITED.replace("see also ", "").replace(" or $e/self::xref", "")}
    cheap = {f"{at}": f"//sec[@id = 'none{at}']" for at in range(1_600)}
    broker = Broker()
    assert not broker.register_many((name, rule, "xpath3") for name, rule in (rules | cheap).items()).refused
    for article in ARTICLES:
        report = broker.match_batch([article.read_bytes()])
        assert report.errors.num_rows == 0
        assert report.ids() == [["cited"]]
