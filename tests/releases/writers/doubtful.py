"""Saves an index of queries that release 0.7.0 accepts although they mislead, and the answers of that release.

In the repository's root, with the Python of the release: `python -m tests.releases.writers.doubtful FOLDER`.

A later release may refuse to register these queries, or may read them differently, but it must load them.
`backlogs.py` puts the same queries into a store.
"""

import sys
from pathlib import Path

from sardonyx import Broker, Document, Subscription
from tests.releases.archives import write_lists
from tests.releases.writers.deadlines import at
from tests.releases.writers.index import answers

STREAM = "texts"
CONDITIONS = {
    "a literal as an alternative": "/row[s = 'net' or 'dns']",
    "a chain of comparisons": "/row[10 < n < 20]",
    "the order of a date": "/row[@date > '2017-01-01']",
    "a Boolean as text": "/row[active = true()]",
    "a long number": "/row[id = 9007199254740993]",
    "an exponent": "/row[n > 0]",
}
TRANSFORMATIONS = {
    "except that removes nothing": "/order except //card",
    "without": "sx:without(/*[local-name() = 'order'], //card)",
    "without, from the wrong start": "sx:without(/order, card)",
    "without, in any namespace": "sx:without(/*[local-name() = 'order'], //*:card)",
    "a Boolean result": "/row/n > 20",
}
JOINS = {
    "dates in WHERE": "/row[id->a][@date->d] FOLLOWED BY{a = b WHERE e >= d, 1 h} /row[id->b][@date->e]",
    "without in a join": "SELECT <r>{sx:without($o, $o//card)}</r> FROM /*[local-name() = 'order']->o[*[1]->a] "
    "FOLLOWED BY{a = b, 1 h} /row[order->b]",
    "a search in a join": "/text[sx:search(., 'C++')] QUIET{1 s}",
}
SEARCHES = [
    "cat or dog",
    "cat and dog",
    "cat|dog",
    "cat OR dog",
    "stroke in men or women",
    "cat not dog",
    "cat OR -dog",
    "cat OR dog -mouse",
    "C++",
    "C#",
    "CD4",
    "landlord w/5 tenant",
    "landlord /s tenant",
    "landlord % tenant",
    "landlord ADJ3 tenant",
    "landlord NEAR/5 tenant",
    "pyth*",
    '"random* trial"',
    '"machine learn*"',
    "wom?n",
    "title:cat",
    "24/7",
    "東京",
]
"""Each is stored with and without the option `'prefixes'`."""
SUBSCRIPTIONS = [
    *(Subscription(name, query, stream=STREAM) for name, query in CONDITIONS.items()),
    *(Subscription(name, query, "xquery", stream=STREAM) for name, query in TRANSFORMATIONS.items()),
    *(Subscription(name, query, "xscl", stream=STREAM) for name, query in JOINS.items()),
    *(
        Subscription(f"search {number}{title}", f"/text[sx:search(., '{search}'{option})]", stream=STREAM)
        for number, search in enumerate(SEARCHES)
        for title, option in (("", ""), (" with prefixes", ", 'prefixes'"))
    ),
    Subscription("a search in xpath3", "/text[sx:search(., 'cat or dog')]", "xpath3", stream=STREAM),
    Subscription("a search in xquery", "/text[sx:search(., 'cat not dog')]", "xquery", stream=STREAM),
]
TEXTS = [
    "A cat",
    "A dog, and a mouse",
    "A cat or a dog, and not both",
    "Stroke in men",
    "Stroke in men or women",
    "Vitamin C",
    "C++ and C# for CD4+ T cells",
    "The landlord sued the tenant",
    "The landlord w/5 /s ADJ3 NEAR/5 tenant",
    "Python, machine learning and a randomised trial",
    "A random trial, open 24/7, for the title: cat, pyth, machine learn, wom n",
    "A woman in 関東、京都",
    "東京",
]
PAYLOADS = [
    "<order><id>1</id><pay><card>4111</card></pay></order>",
    "<order xmlns='urn:shop'><id>2</id><pay><card>4222</card></pay></order>",
    *(f"<text>{text}</text>" for text in TEXTS),
    "<row date='2018-05-01'><id>9007199254740992</id><s>net</s><n>15</n><active>false</active></row>",
    "<row date='2018-05-02'><id>9007199254740992</id><s>web</s><n>25</n><order>1</order><order>2</order></row>",
    "<row date='2016-05-01'><id>3</id><s>dns</s><n>3.99e-09</n></row>",
]
DOCUMENTS = [Document(f"d{number}", payload, STREAM, at(number / 60)) for number, payload in enumerate(PAYLOADS)]


def main(target: Path) -> None:
    target.mkdir(parents=True, exist_ok=True)
    broker = Broker()
    assert not (refused := broker.register_many(SUBSCRIPTIONS).refused), refused
    broker.save(target / "index.sdx")
    write_lists({"answers": answers(broker, DOCUMENTS)}, target / "expected.json")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
