"""Payloads for every rule that gives a document its id, and a service that receives them round by round.

`issued.yaml` has the ids that they get. Receivers deduplicate by them, so a change needs an upgrade step.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

import yaml

from sardonyx.inputs.shown_urls import shown_url
from sardonyx.service import Service
from tests.service.conftest import make
from tests.support.formats import HEADER, NEAR, alert, atom, edxl, invoice, sbdh, statement

ISSUED = {
    (origin, case): expected
    for case, outcomes in yaml.safe_load(Path(__file__).with_name("issued.yaml").read_text()).items()
    for expected, origins in outcomes.items()
    for origin in origins
}
LIMITS = {"document_bytes": 20_000}


class Step(NamedTuple):
    """One payload, and the settings of its stream at that time."""

    payload: str
    settings: Mapping[str, Any]
    given: str
    """The publisher's id, for the origins that have one."""


def steps(*payloads: str, given: str = "given", **settings: Any) -> list[Step]:
    return [Step(each, settings, given) for each in payloads]


ORDER, OTHER_ORDER = "<order><n>1</n></order>", "<order><n>2</n></order>"
ALERT, CORRECTED = alert("a"), alert("a", NEAR)

CASES = {
    "no profile": steps(ORDER),
    "no profile, twice": steps(ORDER, ORDER),
    "no profile, changed": steps(ORDER, OTHER_ORDER),
    "no profile, envelope": steps(edxl(ALERT)),
    "other format": steps(ORDER, profile="cap"),
    "stated id": steps(ALERT, profile="cap"),
    "stated id, twice": steps(ALERT, ALERT, profile="cap"),
    "stated id, reused": steps(ALERT, CORRECTED, profile="cap"),
    "stated id, other sender": steps(invoice(), invoice(supplier="farm"), profile="ubl", clock="document"),
    "stated id, given too": steps(invoice(), invoice(supplier="farm"), given="1", profile="ubl", clock="document"),
    "stated id, profile added": steps(ALERT) + steps(ALERT, profile="cap"),
    "stated id of 990 bytes": steps(alert("x" * 990), alert("x" * 990, NEAR), profile="cap"),
    "stated id of 1200 bytes": steps(alert("x" * 1200), profile="cap"),
    "given id of 990 bytes": steps(ALERT, CORRECTED, given="x" * 990, profile="cap"),
    "given id of 1000 bytes, envelope": steps(edxl(ALERT, alert("b")), given="x" * 1000, profile="cap", unwrap=True),
    "envelope": steps(edxl(ALERT, alert("b")), profile="cap"),
    "envelope, unwrap false": steps(edxl(ALERT, alert("b")), profile="cap", unwrap=False),
    "envelope, unwrapped later": steps(edxl(ALERT), profile="cap", unwrap=False)
    + steps(edxl(ALERT), profile="cap", unwrap=True),
    "envelope, changed": steps(edxl(ALERT, alert("b")), edxl(CORRECTED, alert("b")), profile="cap"),
    "envelope, no stated id": steps(edxl(alert(""), alert("b")), profile="cap"),
    "envelope, id of 1200 bytes": steps(edxl(alert("x" * 1200)), profile="cap"),
    "envelope, other format": steps(edxl(ORDER), profile="cap"),
    "atom envelope": steps(atom(ALERT, alert("b")), profile="cap"),
    "peppol envelope": steps(sbdh(invoice()), profile="ubl", clock="document"),
    "header": steps(HEADER + statement(), profile="camt", clock="document"),
    "malformed": steps(ALERT[:-3], profile="cap"),
    "malformed envelope": steps(edxl(ALERT)[:-3], profile="cap"),
    "too large": steps(alert("a", NEAR * 1000), profile="cap"),
}
RETURNING = {"returns to earlier content": steps(ALERT, CORRECTED, ALERT, profile="cap")}
"""A polled source derives the last id from a document's number, so nothing else may be published meanwhile."""


def rounds(cases: Mapping[Any, list[Step]]) -> Iterator[dict[Any, Step]]:
    """The first step of each case, then the second, and so on."""
    for number in range(max(map(len, cases.values()))):
        yield {name: own[number] for name, own in cases.items() if number < len(own)}


def stream_of(origin: str, case: str) -> str:
    return re.sub(r"\W+", "-", f"{origin} {case}")


def service_of(folder: Path, streams: Mapping[str, Any], limits: Mapping[str, int] = LIMITS, **more: Any) -> Service:
    return make(folder, streams=streams, broker={"limits": limits}, **more)


def outcomes(service: Service, url: str = "http://") -> defaultdict[str | None, str]:
    """Each stream's ids, oldest first; `@` marks a document with a timestamp. Dead letters follow, as `id!kind`."""
    words = defaultdict(list)
    for each in reversed(service.documents(limit=1000)):
        words[each.stream].append(each.document_id + ("@" if each.timestamp else ""))
    for letter in reversed(service.dead_letters(limit=1000)):
        if letter.document_id:
            words[letter.stream].append(f"{letter.document_id}!{letter.kind}")
    texts = defaultdict(str)
    for stream, own in words.items():
        polled = f"{url}/{stream}"
        text = " ".join(own).replace(shown_url(polled), "URL").replace(f"{polled}/linked", "URL/linked")
        texts[stream] = abridged(text)
    return texts


def abridged(text: str) -> str:
    """With short forms of long ids, and without the offsets of records, which depend on the order of the cases."""
    text = re.sub(r"issued-ids-0-\d+", "issued-ids-0-N", text)
    return re.sub("x{100,}", lambda found: f"x*{len(found[0])}", text)


def assert_issued(found: Mapping[str | None, str], tables: Mapping[str, Iterable[str]]) -> None:
    """Compare the `outcomes` of each origin's cases with those of the release."""
    pairs = [(origin, case) for origin, cases in tables.items() for case in cases]
    wrong = {pair: (ids, ISSUED[pair]) for pair in pairs if (ids := found[stream_of(*pair)]) != ISSUED[pair]}
    assert not wrong, f"found and issued: {wrong}"
