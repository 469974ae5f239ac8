"""A profile reads of a batch what it reads of each document."""

import sys

import pyarrow as pa
import pytest

from sardonyx.inputs.envelopes import envelope_rows, root_name
from sardonyx.inputs.parsed import parse_batch
from sardonyx.profiles import Profile
from sardonyx.profiles.columns import stated_ids
from sardonyx.publishing.identity import _origin, _read_facts
from sardonyx.settings import Limits
from tests.support.formats import alert, atom, edxl, invoice, sbdh
from tests.support.shared_data import DATA

SPACES = [each for each in map(chr, range(0x20, sys.maxunicode)) if each.isspace()] + ["\u180e", "\u200b", "\ufeff"]


@pytest.fixture(scope="module")
def payloads():
    found = [profile.sample(name) for profile in map(Profile.load, Profile.names()) for name in profile.samples()]
    for folder in ("invoices-xrechnung", "iso20022", "voevent"):
        found += [path.read_bytes() for path in sorted((DATA / "docs" / folder).rglob("*.xml"))[:40]]
    texts = [invoice(f"{each}a{each}{each}b{each}", each) for each in SPACES] + [invoice(each) for each in SPACES]
    texts += ["<a>", "", '{"a": 1}', sbdh(invoice()), f"<!-- <a> -->\n<?x ?>{edxl(alert('a'))}", atom(alert("b"))]
    return [*found, *(each.encode() for each in texts), sbdh(invoice()).encode("utf-16"), b"\xef\xbb\xbf<feed/>"]


@pytest.mark.parametrize("name", Profile.names())
def test_stated_ids(name, payloads):
    profile, column = Profile.load(name), pa.array(payloads, pa.large_binary())
    trees = parse_batch(column, Limits())
    trees[::2] = [None] * len(trees[::2])
    found = zip(*(each.to_pylist() for each in stated_ids(profile, column, trees)[:3]), strict=True)
    facts = [_read_facts(each, profile) for each in payloads]
    assert list(found) == [(it and it.document_id, _origin(it), bool(it and it.is_recognised)) for it in facts]
    assert any(each and each.document_id for each in facts)


@pytest.mark.parametrize("name", ["cap", "ubl"])
def test_no_envelope_is_overlooked(name, payloads):
    envelopes = Profile.load(name).envelopes
    rows = envelope_rows(pa.array([*payloads, None]), envelopes)
    roots = {each.root for each in envelopes}
    expected = {row for row, each in enumerate(payloads) if root_name(each) in roots}
    assert expected
    assert expected <= set(rows)
    assert len(rows) <= len(expected) + 5
