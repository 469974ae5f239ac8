"""The tasks of `sardonyx run --profile` parse a document once. They run here without a JVM."""

from types import SimpleNamespace

import pyarrow as pa
import pytest

from sardonyx import Broker, Limits, Subscription, _core
from sardonyx.profiles import Profile
from tests.support.formats import alert, atom, invoice
from tests.support.prefilter import selection  # noqa: F401

pytest.importorskip("pyspark")

from sardonyx.spark.column.task import MatchTask
from sardonyx.spark.sources.envelopes import _unwrap

ODD = [
    "<rss><channel><item><guid> \xa0</guid></item></channel></rss>",
    "<rss><channel><item><title>Only a title</title></item></channel></rss>",
    "<v:VOEvent xmlns:v='http://www.ivoa.net/xml/VOEvent/v2.0' ivorn='\u2003'/>",
    "<a>",
]


@pytest.mark.parametrize("name", Profile.names())
def test_matching_finds_other_formats_in_the_same_parse(name, caplog):
    profile, broker = Profile.load(name), Broker()
    broker.register("all", "/*")
    samples = [each.sample(sample) for each in map(Profile.load, Profile.names()) for sample in each.samples()]
    payloads = [*samples, *(each.encode() for each in ODD)]
    warnings = [f"{n}: {warning}" for n, each in enumerate(payloads) if (warning := profile.mismatch(each))]
    reference = SimpleNamespace(index=lambda: broker.index, limits=Limits())
    columns = pa.array(payloads), pa.array(map(str, range(len(payloads))))
    before = _core.parse_count()
    rows = [row for part in MatchTask(reference, profile=profile.model_dump())([columns]) for row in part.to_pylist()]
    assert _core.parse_count() - before == len(payloads)
    assert [bool(row["notifications"]) for row in rows] == [each != b"<a>" for each in payloads]
    assert caplog.messages == [f"{warnings[0]} ({len(warnings)} such documents in this batch)"]


def test_unwrapping_parses_no_bare_document():
    batch = pa.record_batch({"document_id": ["a", "b"], "payload": [alert("a").encode(), invoice().encode()]})
    before = _core.parse_count()
    assert list(_unwrap(Profile.load("cap").model_dump(), Limits(), [batch])) == [batch]
    assert _core.parse_count() == before


def test_the_prefilter_parses_each_document_and_envelope_once(selection):  # noqa: F811
    selection.store.register_many([Subscription("b", "/*[*[local-name() = 'identifier'] = 'b']")])
    for payloads, parses in (([alert("a"), alert("b")], 2), ([atom(alert("a")), atom(alert("b"))], 4)):
        before = _core.parse_count()
        assert [row["payload"] for row in selection.rows(*payloads)] == [None, payloads[1].encode()]
        assert _core.parse_count() - before == parses
