"""A JSON line gives the same document whether its payload is read as bytes or as text."""

import json

import pytest

from sardonyx.inputs.encoding import as_bytes
from sardonyx.service.api.lines import read_lines
from sardonyx.service.problems import Problem


@pytest.mark.parametrize("ensure_ascii", [False, True])
@pytest.mark.parametrize(
    ("payload", "kind"),
    [
        ("<a>é😀\n</a>", bytes),
        ("<?xml version='1.0' encoding='UTF-8'?><a>é</a>", bytes),
        ('<?xml version="1.0"?><a/>', bytes),
        ("<?xml version='1.0' encoding='latin1'?><a>é</a>", str),
        ("\ufeff<a/>", str),
        ("<\0a\0/\0>\0", str),
        ("<a>\ud800</a>", str),
        (f"<a>{60 * 'é'}</a>", str),
    ],
)
def test_only_payloads_in_utf8_become_bytes(payload: str, kind: type, ensure_ascii: bool) -> None:
    line = json.dumps({"document_id": "é", "payload": payload}, ensure_ascii=ensure_ascii)
    (document,) = read_lines(line.encode("utf-8", "surrogatepass"), "s", 100)
    assert (document.document_id, type(document.payload), as_bytes(document.payload)) == ("é", kind, as_bytes(payload))


@pytest.mark.parametrize(
    "line", ['{"payload": 1}', '{"payload": "<a/>", "document_id": 1}', '{"payload": "<a/>", "x": 1}']
)
def test_wrong_fields_are_refused(line: str) -> None:
    with pytest.raises(Problem):
        list(read_lines(line.encode(), "s", 100))
