"""Documents as JSON lines are read as the standard library reads them."""

from __future__ import annotations

import json
import random
from dataclasses import replace

import pytest

from sardonyx import Document
from sardonyx.inputs.encoding import as_bytes
from sardonyx.publishing.identity import content_id
from sardonyx.publishing.intake.columns import identified
from sardonyx.service.api.lines import count_lines, read_columns, read_lines
from sardonyx.service.problems import Problem


@pytest.mark.parametrize("end", [b"", b"\n", b"\r\n \n"])
@pytest.mark.parametrize(
    "line",
    [
        rb'{"payload": "<a b=\"\u00e4\">\ud83d\ude00\n\/\u0000</a>"}',
        '{"payload": "<ä>\u2028</ä>"}'.encode(),
        rb'{"payload": "<a>\ud800</a>"}',
        b'\xef\xbb\xbf{"payload": "<a/>"}',
        b'{"payload": "<a/>", "payload": "<b/>"}',
    ],
)
def test_payloads_are_those_of_the_standard_library(line: bytes, end: bytes) -> None:
    body = b"\n \t" + line + b"\r\n\n" + line + end
    assert count_lines(body, 10) == 2
    found = [replace(each, payload=as_bytes(each.payload)) for each, _ in read_lines(body, "s", 1000)]
    assert found == [Document("", as_bytes(json.loads(line)["payload"]), "s")] * 2


@pytest.mark.parametrize("line", [b"x", b'{"payload": "<a/>"} 1', b'{"payload": "\xff"}', b"[" * 5000, b"[]"])
def test_a_bad_line_is_named_by_its_number(line: bytes) -> None:
    with pytest.raises(Problem) as raised:
        list(read_lines(b'{"payload": "<a/>"}\n\n' + line, "s", 1000))
    assert raised.value.fields()["line"] == 3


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
    ((document, _),) = read_lines(line.encode("utf-8", "surrogatepass"), "s", 100)
    assert (document.document_id, type(document.payload), as_bytes(document.payload)) == ("é", kind, as_bytes(payload))


def test_columns_have_the_documents_of_the_lines_or_leave_them_alone() -> None:
    draw, taken = random.Random(3), 0
    for _ in range(3000):
        text = "".join(draw.choices('ab"\\/\n\t\r\b\f\0é😀\u2028 ', k=5))
        fields = {"payload": f"<a>{text}</a>", "document_id": draw.choice([text, "", None]), "timestamp": "2026-05-04"}
        chosen = dict(draw.sample(sorted(fields.items()), draw.choice([2, 3])))
        line = json.dumps(chosen, ensure_ascii=draw.random() < 0.5, separators=draw.choice([None, (",", ":")]))
        if draw.random() < 0.5:
            at = draw.randrange(len(line) + 1)
            line = line[:at] + draw.choice(["", *'"\\{},: u+d\n\t\r', r"\ud800"]) + line[at + draw.randrange(2) :]
        body = f'{{"payload": "<b/>"}}\r\n \n{line}'.encode()
        if (read := read_columns(body, "s", 10)) is not None and not read[0].payloads.null_count:
            lines = [replace(each, payload=as_bytes(each.payload)) for each, _ in read_lines(body, "s", 1000)]
            columns = identified(read[0], None, are_events=False)
            assert list(columns) == [replace(it, document_id=it.document_id or content_id(it.payload)) for it in lines]
            taken += 1
    assert 1200 < taken < 2200
    assert read_columns(b'{"payload": "<a/>"}\n' * 3, "s", 2) is None
    assert read_columns(b'{"payload": "<a/>", "payload": "<b/>"}', "s", 2) is None
    body = b"""{"payload": "<?xml version='1.0' encoding='latin1'?><a/>"}\n{"payload": "<b/>"}"""
    assert read_columns(body, "s", 2)[0].payloads.to_pylist() == [None, b"<b/>"]
    assert read_columns(json.dumps({"payload": "<a/>", "document_id": "x" * 2**21}).encode(), "s", 2) is None
