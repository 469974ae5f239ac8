"""Saves an index whose queries have words, patterns and large integers: `python constants.py FOLDER`.

An index stores such constants in compiled form, which depends on the release's rules for words and numbers.
`expected.json` records the subscriptions and what the release answered. The tests import the documents from here.
"""

import json
import sys
from dataclasses import asdict
from datetime import UTC, datetime
from pathlib import Path

from sardonyx import Broker, Document, Subscription

WORDS = {
    "plain": "new york",
    "folded": "Straße",
    "subscript": "CO₂",
    "thai": "น้ำ",
    "turkish": "İstanbul",
    "japanese": "日本",
}
MODERN = {
    "alternatives": "/a[sx:contains-words(., ('rust', 'CO₂', 'ırmak'))]",
    "lowered": "sx:contains-words(lower-case(/a), 'İstanbul')",
    "pattern in let": "let $p := '^[A-Z]{2}\\d+$' return /a[matches(., $p)]",
    "tokens": "/a[tokenize(., '\\s+') = 'york']",
    "largest integer": "/n[xs:integer(.) = 9223372036854775807]",
    "smallest integer": "/n[xs:integer(.) < -9223372036854775807]",
    "beyond a double": "/n[xs:integer(.) = 9007199254740993]",
    "remainder": "/n[xs:integer(.) mod 97 = 1]",
    "sum of constants": "/n[xs:integer(.) > 9223372036854775807 + 1]",
    "large decimal": "/n[xs:decimal(.) >= 12345678901234567890123.5]",
}
INVALID_PATTERN = Subscription("invalid pattern", "let $p := '(x)\\1' return /a[matches(., $p)]", "xpath3")
"""Release 9a070ee accepted it, although patterns have no back-references."""
SUBSCRIPTIONS = [
    *(Subscription(name, f"/a[sx:contains-words(., '{words}')]") for name, words in WORDS.items()),
    *(Subscription(name, query, "xpath3") for name, query in MODERN.items()),
    Subscription("pattern", "/a[matches(., '^new\\s+YORK', 'i')]"),
    Subscription("replaced", "/a[replace(., '(\\d+)', '[$1]') = 'DE[89]']"),
    Subscription("large number", "/n[. > 123456789012345678901234567890]"),
    Subscription("report", "for $a in /a[sx:contains-words(., 'CO₂')] return <gas>{string($a)}</gas>", "xquery"),
    Subscription("answer", "/a->x[sx:contains-words(., 'น้ำ')][@k->a] JOIN{a = b, 1 h} /reply[@k->b]", "xscl"),
    INVALID_PATTERN,
]

NOON = datetime(2026, 1, 5, 12, tzinfo=UTC)
TEXTS = ["New York city", "new york", "STRASSE 5", "CO₂ level", "น้ำ", "İSTANBUL", "日本語", "DE89", "rust", "xx"]
NUMBERS = [2**63 - 1, -(2**63), 2**53 + 1, 2**53, 98]
DOCUMENTS = [
    *(Document(text, f"<a k='1'>{text}</a>", timestamp=NOON) for text in TEXTS),
    *(Document(str(number), f"<n>{number}</n>", timestamp=NOON) for number in NUMBERS),
]
REPLY = Document("reply", "<reply k='1'/>", timestamp=NOON)
"""Completes the join that is open in the saved state."""


def matches(broker: Broker, documents: list[Document]) -> dict[str, list[str]]:
    """The sorted ids of the subscriptions that each document notifies."""
    return {
        each.document_id: sorted(one.subscription_id for one in broker.publish(each).notifications)
        for each in documents
    }


def main(folder: Path) -> None:
    """Write the fixtures into a new folder."""
    broker = Broker()
    refused = broker.register_many(SUBSCRIPTIONS).refused
    assert not refused, refused
    folder.mkdir(parents=True)
    broker.save(folder / "index.sdx")
    expected = {"subscriptions": [asdict(broker[name]) for name in sorted(broker)]}
    expected["matches"] = matches(broker, DOCUMENTS)
    broker.save_state(folder / "joins.state")
    text = json.dumps(expected, ensure_ascii=False).replace("}, {", "},\n{").replace("], ", "],\n")
    (folder / "expected.json").write_text(text + "\n", encoding="utf-8")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
